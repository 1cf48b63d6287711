//! One replica of one partition, as a leader, a follower, or neither. [`Partition::step`] takes one
//! input and returns the effects that the shell carries out, in order.
//!
//! Follows KIP-101, 279 and 320 (leader epochs), KIP-497, 841 and 903 (ISR changes) and KIP-966 (a
//! high watermark that needs enough in-sync replicas), with durable ends in place of log ends. Logs
//! may have gaps where another replica's compaction removed records. Each push states the range of
//! offsets that it covers, which distinguishes a gap from lost data. Invariants: log start ≤ high
//! watermark ≤ log end; durable end ≤ log end; a leader's high watermark never falls; at most one
//! ISR change is in flight; a leader is in its ISR.

mod committed;
mod describe;
mod effect;
mod follower;
mod handover;
mod high_watermark;
mod input;
mod isr;
mod leader;
mod local_log;
mod mirror;
mod parked;
mod produce;
mod replica_progress;
mod tier;
mod tombstones;
mod transactions;
mod trim;

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_model::{
    BrokerEpoch, ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionEpoch, TimestampMs,
    TopicIdPartition,
};

pub use describe::{FollowerDescription, PartitionDescription};
pub use effect::{Effect, FollowerPosition, ProduceAck, ProduceError, ProduceFault, Stamp};
pub use input::{
    Acks, Assignment, CommittedEnd, Confirmed, FollowerAck, FollowerState, Input, LeaderData,
    LogState, Mirrored, PartitionSetup, Produce, ReplyId, Trim, Writer, Writes,
};
pub use parked::PARKED_PRODUCES_MAX;

use follower::Following;
use leader::Leading;
use local_log::LocalLog;

use crate::producers::Producers;

/// The broker epoch, in an ISR proposal, of a member that has not reported its position in this
/// leader epoch. The controller does not compare it, as in KIP-903.
pub const UNKNOWN_BROKER_EPOCH: BrokerEpoch = BrokerEpoch(-1);
/// How often inactive producers are removed, unless they expire sooner.
const PRODUCER_EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// The current role of this replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower {
        leader: NodeId,
    },
    /// The partition has no leader, or this node does not hold it.
    None,
}

/// The offsets that a consumer may read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchBounds {
    pub log_start: Offset,
    /// Records below are only in the object store.
    pub local_start: Offset,
    /// Records below are committed: the high watermark.
    pub limit: Offset,
    /// The last stable offset: all transactions that begin below have ended. `None` while that is
    /// being read from the log.
    pub stable: Option<Offset>,
    /// Offsets above it are out of range. Between `limit` and here a consumer waits: after a change
    /// of leader, it may have read beyond the new leader's high watermark.
    pub log_end: Offset,
    pub leader_epoch: LeaderEpoch,
    generation: u64,
}

#[derive(Debug)]
enum State {
    Idle,
    Leading(Leading),
    Following(Following),
}

/// The state machine of one replica.
#[derive(Debug)]
pub struct Partition {
    setup: PartitionSetup,
    log: LocalLog,
    high_watermark: Offset,
    /// The high watermark that an earlier run has saved.
    earlier_high_watermark: Offset,
    tombstones_removed_to: Offset,
    has_been_in_sync: bool,
    /// The leader epoch in which this replica led without having been in sync in this run.
    began_as_leader_in: Option<LeaderEpoch>,
    /// The end of the last write that this replica has accepted with `acks=1`.
    leader_acked_end: Offset,
    assignment: Option<Assignment>,
    state: State,
    /// The brokers to which a replication stream is open.
    streams: BTreeSet<NodeId>,
    /// When inactive producers are removed next; `None` while there are no producers.
    expiry_due: Option<Instant>,
    /// The last ticket of a confirmation that a partition belongs to a transaction.
    last_confirmation: u64,
    /// The time of the last step.
    last_step: Instant,
}

impl Partition {
    /// A replica without an assignment. Its high watermark is at the log's start until a leader
    /// reports a higher one, or until this replica leads and derives it.
    pub fn new(setup: PartitionSetup, log: LogState) -> Partition {
        let partition = Partition {
            setup,
            high_watermark: log.log_start,
            earlier_high_watermark: Offset::ZERO,
            tombstones_removed_to: Offset::ZERO,
            has_been_in_sync: false,
            began_as_leader_in: None,
            leader_acked_end: Offset::ZERO,
            log: LocalLog::new(log),
            assignment: None,
            state: State::Idle,
            streams: BTreeSet::new(),
            expiry_due: None,
            last_confirmation: 0,
            last_step: Instant::ZERO,
        };
        partition.check_invariants();
        partition
    }

    /// Takes one input and appends the resulting effects to `effects`.
    pub fn step(&mut self, now: Instant, input: Input, effects: &mut Vec<Effect>) {
        let led = self.led_high_watermark();
        self.last_step = self.last_step.max(now);
        match input {
            Input::Assignment(assignment) => {
                self.on_assignment(now, assignment, effects);
                self.maybe_pass_barrier(now, effects);
            }
            Input::Mirrored(mirrored) => self.on_mirrored(now, mirrored, effects),
            Input::Produce(produce) => self.on_produce(now, produce, effects),
            Input::Flushed { ticket } => self.on_flushed(now, ticket, effects),
            Input::FollowerState(state) => self.on_follower_state(now, &state, effects),
            Input::FollowerAck(ack) => self.on_follower_ack(now, &ack, effects),
            Input::FollowerGone { follower } => self.on_follower_gone(now, follower, effects),
            Input::LeaderConnected { leader } => self.on_leader_connected(leader, effects),
            Input::LeaderDisconnected { leader } => self.on_leader_disconnected(leader),
            Input::LeaderData(data) => self.on_leader_data(now, &data, effects),
            Input::LeaderDeletedBatches {
                leader_epoch,
                encoded,
            } => self.on_leader_deleted_batches(leader_epoch, encoded, effects),
            Input::LeaderDiverged {
                leader_epoch,
                epoch,
                end_offset,
            } => self.on_leader_diverged(now, leader_epoch, epoch, end_offset, effects),
            Input::LeaderRefused { leader_epoch, .. } => self.on_leader_refused(now, leader_epoch),
            Input::AlterPartitionResult {
                partition_epoch,
                result,
            } => self.on_alter_partition_result(now, partition_epoch, result, effects),
            Input::Retain { from } => self.on_retain(now, from, effects),
            Input::Trim(trim) => self.on_trim(now, trim, effects),
            Input::ProducersReloaded(read) => {
                self.log.producers_reloaded(read, effects);
                self.maybe_pass_barrier(now, effects);
            }
            Input::TieredProducers { end, producers } => self.on_tiered_producers(end, &producers),
            Input::Tick { wall_ms } => self.on_tick(now, wall_ms, effects),
        }
        if self.expiry_due.is_none() && self.log.producer_count() > 0 {
            let expiration = Duration::from_millis(self.setup.producer_expiration_ms as u64);
            self.expiry_due = Some(now + expiration.min(PRODUCER_EXPIRY_INTERVAL));
        }
        if let (Some((epoch, before)), Some((now_epoch, after))) = (led, self.led_high_watermark())
        {
            assert!(
                epoch != now_epoch || before <= after,
                "the high watermark of leader epoch {epoch} fell from {before} to {after}"
            );
        }
        self.check_invariants();
    }

    /// Gives up the replica's role after a step that did not finish, so that nothing is served
    /// from a state that may be wrong. The core must get no further input.
    pub fn abandon(&mut self) {
        self.state = State::Idle;
    }

    /// The time of the next tick, if there is no other input before.
    pub fn next_deadline(&self) -> Option<Instant> {
        let of_role = match &self.state {
            State::Idle => None,
            State::Leading(_) => self.leader_deadline(),
            State::Following(following) => following.next_deadline(),
        };
        [of_role, self.expiry_due].into_iter().flatten().min()
    }

    /// Asserts the invariants that hold between any two steps.
    pub fn check_invariants(&self) {
        self.log.check_invariants();
        let (start, end) = (self.log.start(), self.log.end());
        assert!(
            start <= self.high_watermark,
            "log start {start} above high watermark {}",
            self.high_watermark
        );
        assert!(
            self.high_watermark <= end,
            "high watermark {} above log end {end}",
            self.high_watermark
        );
        if let State::Leading(leading) = &self.state {
            assert!(
                leading.isr.is_committed(self.setup.local),
                "leader {} is not in its ISR {:?}",
                self.setup.local,
                leading.isr.committed()
            );
            assert!(
                leading.epoch_start <= end,
                "leader epoch starts at {} above log end {end}",
                leading.epoch_start
            );
            leading.parked.check_invariants();
        }
    }

    pub fn id(&self) -> TopicIdPartition {
        self.setup.id
    }

    pub fn role(&self) -> Role {
        match &self.state {
            State::Idle => Role::None,
            State::Leading(_) => Role::Leader,
            State::Following(following) => Role::Follower {
                leader: following.leader,
            },
        }
    }

    /// The partition's leader, as far as this replica knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.assignment.as_ref()?.leader
    }

    /// The leader epoch of the last assignment, [`LeaderEpoch::NONE`] before the first.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.assignment
            .as_ref()
            .map_or(LeaderEpoch::NONE, |assignment| assignment.leader_epoch)
    }

    /// The partition epoch of the last assignment, -1 before the first.
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.assignment
            .as_ref()
            .map_or(PartitionEpoch(-1), |assignment| assignment.partition_epoch)
    }

    /// The first offset on this disk; clients see [`Partition::earliest_offset`].
    pub fn log_start(&self) -> Offset {
        self.log.start()
    }

    pub fn log_end(&self) -> Offset {
        self.log.end()
    }

    pub fn durable_end(&self) -> Offset {
        self.log.durable_end()
    }

    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The ISR as the metadata has it.
    pub fn isr(&self) -> &[NodeId] {
        self.assignment
            .as_ref()
            .map_or(&[], |assignment| &assignment.isr)
    }

    /// Whether the ISR has at least `min.insync.replicas` members.
    pub fn has_enough_replicas(&self) -> bool {
        self.assignment
            .as_ref()
            .is_some_and(|assignment| assignment.isr.len() >= assignment.min_insync_replicas)
    }

    /// The replicas in assignment order.
    pub fn replicas(&self) -> &[NodeId] {
        self.assignment
            .as_ref()
            .map_or(&[], |assignment| &assignment.replicas)
    }

    /// The offsets that a consumer may read here. Fails with `UnknownTopicOrPartition` before the
    /// first assignment, `NotLeaderOrFollower`, `FencedLeaderEpoch` or `UnknownLeaderEpoch`
    /// (KIP-320).
    pub fn fetch_bounds(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<FetchBounds, ErrorCode> {
        match &self.state {
            State::Leading(_) => self.bounds_in(current_leader_epoch),
            _ if self.assignment.is_none() => Err(ErrorCode::UnknownTopicOrPartition),
            _ => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// The offsets that a consumer of the nearest replica may read here (KIP-392). A follower
    /// serves consumers while it is in sync. Otherwise fails as [`Partition::fetch_bounds`] does.
    pub fn nearest_fetch_bounds(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<FetchBounds, ErrorCode> {
        match &self.state {
            // A batch at the leader's log start may lack the records before that offset.
            State::Following(following)
                if self.isr().contains(&self.setup.local)
                    && self.log.start() >= following.leader_log_start =>
            {
                self.bounds_in(current_leader_epoch)
            }
            _ => self.fetch_bounds(current_leader_epoch),
        }
    }

    fn bounds_in(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<FetchBounds, ErrorCode> {
        let leader_epoch = self.leader_epoch();
        match current_leader_epoch {
            Some(given) if given < leader_epoch => Err(ErrorCode::FencedLeaderEpoch),
            Some(given) if given > leader_epoch => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(FetchBounds {
                log_start: self.earliest_offset(),
                local_start: self.log.start(),
                limit: self.high_watermark,
                stable: self.stable_offset(),
                log_end: self.log.end(),
                leader_epoch,
                generation: self.log.generation,
            }),
        }
    }

    /// Whether this replica still describes what was read from `from` on within these bounds. If
    /// not, the result must be discarded: it may be deleted, uncommitted, or part of an aborted
    /// transaction that is no longer known.
    pub fn is_read_valid(&self, bounds: &FetchBounds, from: Offset) -> bool {
        bounds.generation == self.log.generation && from >= self.log.start()
    }

    /// The bounds for ListOffsets. Fails with `OffsetNotAvailable` while the leader is behind an
    /// earlier run: its metadata may lack the tier that has the first records. Otherwise fails as
    /// [`Partition::fetch_bounds`] does.
    pub fn search_bounds(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<FetchBounds, ErrorCode> {
        let bounds = self.fetch_bounds(current_leader_epoch)?;
        match self.is_behind_earlier_run() {
            true => Err(ErrorCode::OffsetNotAvailable),
            false => Ok(bounds),
        }
    }

    /// The offset after the last committed record. Fails with `OffsetNotAvailable` while a new
    /// leader's high watermark is below the start of its epoch: consumers would go back to offsets
    /// that they have read. Otherwise fails as [`Partition::search_bounds`] does.
    pub fn latest_offset(&self) -> Result<Offset, ErrorCode> {
        let bounds = self.search_bounds(None)?;
        match &self.state {
            State::Leading(leading) if bounds.limit < leading.epoch_start => {
                Err(ErrorCode::OffsetNotAvailable)
            }
            _ => Ok(bounds.limit),
        }
    }

    /// Whether this replica leads by metadata from before a restart, and consumers may have read
    /// beyond its high watermark, which is not stored. That holds until every follower has
    /// confirmed the log's end, also that of an empty log.
    pub fn is_behind_earlier_run(&self) -> bool {
        let (State::Leading(leading), Some(assignment)) = (&self.state, &self.assignment) else {
            return false;
        };
        let mut followers = leading.followers.values();
        assignment.is_from_earlier_run
            && (self.high_watermark < leading.epoch_start
                || followers.any(|it| it.durable_end().is_none()))
    }

    /// The last stable offset; `None` while the transactions are being read from the log.
    pub fn stable_offset(&self) -> Option<Offset> {
        let producers = self.log.producers()?;
        Some(
            producers
                .stable_end(self.high_watermark)
                .max(self.log.start()),
        )
    }

    /// The offset below which all other replicas, in sync or not, are known to have compacted their
    /// logs. `None` if there are no others.
    pub fn others_compacted_to(&self) -> Option<Offset> {
        match &self.state {
            State::Idle => Some(Offset::ZERO),
            State::Following(following) => Some(following.compacted_to),
            State::Leading(leading) => {
                let followers = leading.followers.values();
                followers
                    .map(|it| it.compacted_to.unwrap_or(Offset::ZERO))
                    .min()
            }
        }
    }

    /// The producer state at the log's end; `None` while it is being read from the log.
    pub fn producers(&self) -> Option<&Producers> {
        self.log.producers()
    }

    /// Forgets aborted transactions whose markers were removed, at these offsets, ascending.
    pub fn forget_aborted(&mut self, markers: &[Offset]) {
        self.log.forget_aborted(markers);
    }

    /// The largest epoch of this log up to `epoch`, and where it ends; see
    /// [`crate::LeaderEpochs::end_offset_for`].
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.log.end_offset_for(epoch)
    }

    fn led_high_watermark(&self) -> Option<(LeaderEpoch, Offset)> {
        matches!(self.state, State::Leading(_)).then(|| (self.leader_epoch(), self.high_watermark))
    }

    fn on_assignment(&mut self, now: Instant, given: Assignment, effects: &mut Vec<Effect>) {
        if let Some(known) = &self.assignment {
            let stale = given.partition_epoch < known.partition_epoch
                || given.leader_epoch < known.leader_epoch;
            if stale {
                return;
            }
        }
        if !self.has_been_in_sync && given.leader == Some(self.setup.local) {
            self.began_as_leader_in = Some(given.leader_epoch);
        }
        self.has_been_in_sync |= !given.is_from_earlier_run
            && given.leader.is_some()
            && given.isr.contains(&self.setup.local);
        if self.assignment.is_some() && given.partition_epoch == self.partition_epoch() {
            return self.on_same_assignment(now, given, effects);
        }
        let same_term = given.leader_epoch == self.leader_epoch();
        let role = self.role_in(&given);
        let keeps_role = same_term && role == self.role();
        self.assignment = Some(given);
        if keeps_role {
            if role == Role::Leader {
                self.continue_leading(now, effects);
            }
            return;
        }
        self.resign(effects);
        match role {
            Role::Leader => self.start_leading(now, effects),
            Role::Follower { leader } => self.start_following(leader, effects),
            Role::None => {}
        }
    }

    /// Applies what can change without a new partition epoch: settings, and which brokers are
    /// alive.
    fn on_same_assignment(&mut self, now: Instant, given: Assignment, effects: &mut Vec<Effect>) {
        if let Some(known) = &mut self.assignment {
            known.eligible = given.eligible;
            known.min_insync_replicas = given.min_insync_replicas;
            known.max_message_bytes = given.max_message_bytes;
            known.timestamp_type = given.timestamp_type;
            known.writes = given.writes;
            known.tier = given.tier;
            known.accepts_loss_before = given.accepts_loss_before;
            known.is_from_earlier_run = given.is_from_earlier_run;
        }
        self.fail_if_under_min_isr(effects);
        self.advance(now, effects);
    }

    fn role_in(&self, assignment: &Assignment) -> Role {
        let local = self.setup.local;
        let is_superseded =
            assignment.is_from_earlier_run && self.log.last_epoch() > assignment.leader_epoch;
        match assignment.leader {
            Some(leader) if leader == local && is_superseded => Role::None,
            Some(leader) if leader == local => Role::Leader,
            Some(leader) if assignment.replicas.contains(&local) => Role::Follower { leader },
            _ => Role::None,
        }
    }

    fn on_flushed(&mut self, now: Instant, ticket: u64, effects: &mut Vec<Effect>) {
        if !self.log.flushed(ticket) {
            return;
        }
        match &self.state {
            State::Idle => {}
            State::Leading(_) => {
                self.complete_local(effects);
                self.advance(now, effects);
            }
            State::Following(_) => {
                self.follow_log_start(effects);
                self.acknowledge(effects);
            }
        }
    }

    fn on_tick(&mut self, now: Instant, wall_ms: TimestampMs, effects: &mut Vec<Effect>) {
        if self.expiry_due.is_some_and(|due| now >= due) {
            self.expiry_due = None;
            self.log
                .expire_producers(wall_ms, self.setup.producer_expiration_ms);
        }
        match &self.state {
            State::Idle => {}
            State::Leading(_) => self.leader_tick(now, effects),
            State::Following(_) => self.follower_tick(now, effects),
        }
    }

    /// Raises the high watermark to `to`, as far as the log goes. It never falls here.
    fn raise_high_watermark(&mut self, to: Offset, effects: &mut Vec<Effect>) {
        let to = to.min(self.log.end());
        if to > self.high_watermark {
            self.high_watermark = to;
            effects.push(Effect::HighWatermarkAdvanced { to });
        }
    }
}

#[cfg(test)]
mod tests;
