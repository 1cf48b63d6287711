//! The leader of one share partition in one leader epoch. It loads the state from the group's
//! coordinator, has every change stored there, and ends when it is fenced, replaced or idle.
//!
//! **No acknowledgement or delivery is confirmed before its version is stored.** A member's request
//! changes the state at once, and gets an [`Unconfirmed`] result. The response may leave when
//! [`StoredVersion::confirms`] says so. The stored version rises only with the coordinator's reply
//! to a write of this leader, and the coordinator refuses the writes of an earlier leader epoch or
//! state epoch. So a leader that was replaced confirms nothing that its successor does not load.

mod effects;
mod input;
mod load;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ottla_model::{ErrorCode, Instant, LeaderEpoch, Offset, TopicIdPartition};

pub use effects::{LeaderEffects, LeaderWarning, StoredVersion, Unconfirmed};
pub use input::{LeaderInput, ReadableOffsets, WriteOutcome};
use load::LoadPhase;
pub use load::{LoadAnswer, LoadRequest, StartPosition, valid_log_end};

use super::{DeadLetterBatch, Demand, Now, Progress, SharePartition, Span, State, WriteStamp};
use crate::groups::StateCall;

/// The longest time between two ticks. Only a tick notices a lost leadership or a new log start.
pub const TICK_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// The pause after a load or a write has failed.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// A partition that no member has asked for so long leaves the memory. Longer than a fetch waits.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug)]
pub struct SharePartitionLeader {
    id: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    phase: Phase,
    /// When a member last asked for records.
    polled_at: Instant,
    /// The dead letters that were sent last.
    last_dead_letters: Option<DeadLetterBatch>,
    dead_letter_error: Option<String>,
}

#[derive(Debug)]
enum Phase {
    Loading(LoadPhase),
    Serving(Serving),
    /// The state is dropped, with all locks.
    Ended(ErrorCode),
}

#[derive(Debug)]
struct Serving {
    partition: SharePartition,
    state_epoch: i64,
    /// The version that the coordinator has committed.
    stored: u64,
    /// The write whose reply is due, and the version in it.
    writing: Option<(WriteStamp, u64)>,
    /// Whether [`LeaderEffects::needs_write`] was set since the last write began.
    is_write_requested: bool,
    /// The version at which the last new member came.
    joined_at: u64,
    /// The next end of a lock or a back-off, as of the last tick.
    deadline: Option<Instant>,
    /// With debug assertions, the version and the progress of the last write.
    last_write: Option<(u64, Progress)>,
}

/// What a partition has for a member that asks for records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Polled {
    /// The first offset that the member can acquire.
    pub first: Option<Offset>,
    /// The state is being loaded, or a write checks for a new member that it is still valid.
    pub is_loading: bool,
}

impl SharePartitionLeader {
    /// It serves nobody before a [`LeaderInput::Load`] has led to the state.
    pub fn new(now: Instant, id: TopicIdPartition, leader_epoch: LeaderEpoch) -> Self {
        SharePartitionLeader {
            id,
            leader_epoch,
            phase: Phase::Loading(LoadPhase::Waiting),
            polled_at: now,
            last_dead_letters: None,
            dead_letter_error: None,
        }
    }

    pub fn step(&mut self, now: Now<'_>, input: LeaderInput, effects: &mut LeaderEffects) {
        match input {
            LeaderInput::Load { serial } => self.begin_load(serial, effects),
            LeaderInput::LoadAnswered(answer) => self.on_load_answer(now, answer, effects),
            LeaderInput::Write { serial } => self.begin_write(serial, effects),
            LeaderInput::WriteAnswered(outcome) => self.on_write_answer(outcome, effects),
            LeaderInput::Tick { log_start } => self.on_tick(now, log_start, effects),
            LeaderInput::Resign => self.end(ErrorCode::NotLeaderOrFollower, effects),
            LeaderInput::DeadLettersSent(batch) => self.last_dead_letters = Some(batch),
            LeaderInput::DeadLettersCommitted(offsets) => {
                self.change(now, effects, |partition| {
                    for offset in offsets {
                        partition.archived(now.config, offset..offset + 1);
                    }
                });
            }
            LeaderInput::DeadLetterRoundEnded { error } => {
                self.on_dead_letter_round(now, error, effects);
            }
        }
        self.check_invariants();
    }

    /// The step for a member's request. `None` before the state is loaded, and after the end.
    pub fn serve<T>(
        &mut self,
        now: Now<'_>,
        effects: &mut LeaderEffects,
        request: impl FnOnce(&mut SharePartition) -> T,
    ) -> Option<Unconfirmed<T>> {
        let served = self.change(now, effects, request);
        self.check_invariants();
        served
    }

    /// The step for a member that asks for records. `readable` is `None` if the replica no longer
    /// leads in this epoch.
    pub fn poll(
        &mut self,
        now: Now<'_>,
        demand: &Demand,
        readable: Option<ReadableOffsets>,
        effects: &mut LeaderEffects,
    ) -> Polled {
        self.polled_at = now.time;
        let mut polled = Polled {
            first: None,
            is_loading: true,
        };
        if let Phase::Serving(serving) = &mut self.phase {
            polled = serving.poll(now, demand, readable, effects);
        }
        self.check_invariants();
        polled
    }

    /// When a lock or a back-off ends, as of the last tick. A tick is also due after
    /// [`TICK_INTERVAL_MAX`], and after [`LeaderEffects::needs_tick`].
    pub fn next_deadline(&self) -> Option<Instant> {
        self.serving()?.deadline
    }

    pub fn stored(&self) -> StoredVersion {
        match &self.phase {
            Phase::Loading(_) => StoredVersion::UpTo(0),
            Phase::Serving(serving) => StoredVersion::UpTo(serving.stored),
            Phase::Ended(reason) => StoredVersion::Ended(*reason),
        }
    }

    /// `None` before the state is loaded, and after the end.
    pub fn partition(&self) -> Option<&SharePartition> {
        self.serving().map(|serving| &serving.partition)
    }

    /// The records that wait for their dead letters, if there are any. Those are written only once
    /// this is confirmed, so a leader that was replaced writes none.
    pub fn due_dead_letters(&self) -> Option<Unconfirmed<Vec<Span>>> {
        let partition = self.partition()?;
        let is_archiving = |span: &&Span| matches!(span.state, State::Archiving(_));
        let spans = Vec::from_iter(partition.spans().filter(is_archiving).cloned());
        (!spans.is_empty()).then(|| Unconfirmed {
            result: spans,
            version: partition.version(),
        })
    }

    pub fn last_dead_letters(&self) -> Option<&DeadLetterBatch> {
        self.last_dead_letters.as_ref()
    }

    /// Why the last round of dead letters has failed.
    pub fn dead_letter_error(&self) -> Option<&str> {
        self.dead_letter_error.as_deref()
    }

    fn serving(&self) -> Option<&Serving> {
        match &self.phase {
            Phase::Serving(serving) => Some(serving),
            Phase::Loading(_) | Phase::Ended(_) => None,
        }
    }

    fn stamp(&self, serial: i64) -> WriteStamp {
        WriteStamp {
            leader_epoch: self.leader_epoch,
            serial,
        }
    }

    fn change<T>(
        &mut self,
        now: Now<'_>,
        effects: &mut LeaderEffects,
        change: impl FnOnce(&mut SharePartition) -> T,
    ) -> Option<Unconfirmed<T>> {
        let Phase::Serving(serving) = &mut self.phase else {
            return None;
        };
        let result = change(&mut serving.partition);
        serving.collect_effects(now, effects);
        let version = serving.partition.version();
        Some(Unconfirmed { result, version })
    }

    /// A write has the whole progress, so it also makes up for those that have failed.
    fn begin_write(&mut self, serial: i64, effects: &mut LeaderEffects) {
        let stamp = self.stamp(serial);
        let Phase::Serving(serving) = &mut self.phase else {
            return;
        };
        serving.is_write_requested = false;
        let version = serving.partition.version();
        if version == serving.stored {
            return;
        }
        let progress = serving.partition.progress(self.leader_epoch);
        serving.writing = Some((stamp, version));
        serving.last_write = cfg!(debug_assertions).then(|| (version, progress.clone()));
        effects.write = Some(StateCall {
            id: self.id,
            stamp,
            write: Some((serving.state_epoch, progress)),
        });
    }

    fn on_write_answer(&mut self, outcome: WriteOutcome, effects: &mut LeaderEffects) {
        let Phase::Serving(serving) = &mut self.phase else {
            return;
        };
        let answered = serving
            .writing
            .take_if(|(stamp, _)| *stamp == outcome.stamp);
        let Some((_, version)) = answered else {
            return;
        };
        match outcome.reply {
            None => serving.request_write(effects),
            Some(Ok(())) => {
                effects.wakes_members |= serving.stored < serving.joined_at;
                serving.stored = version;
                effects.stored = Some(StoredVersion::UpTo(version));
            }
            Some(Err(ErrorCode::FencedLeaderEpoch)) => {
                self.end(ErrorCode::NotLeaderOrFollower, effects);
            }
            Some(Err(code)) => self.end(code, effects),
        }
    }

    fn on_tick(&mut self, now: Now<'_>, log_start: Offset, effects: &mut LeaderEffects) {
        let is_unused = now.time.since(self.polled_at) > IDLE_TIMEOUT;
        if is_unused && self.serving().is_none_or(Serving::is_settled) {
            self.end(ErrorCode::NotLeaderOrFollower, effects);
        } else if let Phase::Serving(serving) = &mut self.phase {
            serving.partition.trim(now.config, log_start);
            serving.deadline = serving.partition.tick(now);
            serving.collect_effects(now, effects);
        }
    }

    fn on_dead_letter_round(
        &mut self,
        now: Now<'_>,
        error: Option<String>,
        effects: &mut LeaderEffects,
    ) {
        if let Some(error) = &error {
            // Otherwise the attempts would outlive a group that is deleted or reset.
            self.change(now, effects, SharePartition::store_again);
            if self.dead_letter_error.is_none() {
                effects.warning = Some(LeaderWarning::DeadLettersFail(error.clone()));
            }
        }
        self.dead_letter_error = error;
    }

    /// The first reason stays.
    fn end(&mut self, reason: ErrorCode, effects: &mut LeaderEffects) {
        if !matches!(self.phase, Phase::Ended(_)) {
            self.phase = Phase::Ended(reason);
            effects.stored = Some(StoredVersion::Ended(reason));
            effects.wakes_members = true;
        }
    }

    pub fn check_invariants(&self) {
        let Some(serving) = self.serving() else {
            return;
        };
        serving.partition.check_invariants();
        let (stored, version) = (serving.stored, serving.partition.version());
        let sent = serving.writing.map_or(stored, |(_, version)| version);
        assert!(stored <= sent, "version {stored} is stored, {sent} sent");
        assert!(sent <= version, "version {sent} is sent, {version} exists");
        assert!(
            sent == version || serving.is_write_requested,
            "no write is requested for version {version}"
        );
        // Otherwise the confirmation of a version would cover a change that is not stored.
        if let Some((written, progress)) = &serving.last_write
            && *written == version
        {
            let current = serving.partition.progress(self.leader_epoch);
            assert_eq!(current, *progress, "version {version} has changed");
        }
    }
}

impl Serving {
    fn new(partition: SharePartition, state_epoch: i64) -> Serving {
        Serving {
            partition,
            state_epoch,
            stored: 0,
            writing: None,
            is_write_requested: false,
            joined_at: 0,
            deadline: None,
            last_write: None,
        }
    }

    fn poll(
        &mut self,
        now: Now<'_>,
        demand: &Demand,
        readable: Option<ReadableOffsets>,
        effects: &mut LeaderEffects,
    ) -> Polled {
        let partition = &mut self.partition;
        let is_new = partition.attend(now.time, &demand.member);
        let first = readable.and_then(|readable| {
            partition.trim(now.config, readable.log_start);
            let end = readable.end(now.config)?;
            let first = partition.wanted(now, Offset::ZERO, demand);
            first.filter(|first| *first < end)
        });
        if is_new {
            self.joined_at = partition.version();
        }
        self.collect_effects(now, effects);
        let is_loading = self.stored < self.joined_at;
        Polled { first, is_loading }
    }

    /// Turns what has happened in the partition into effects.
    fn collect_effects(&mut self, now: Now<'_>, effects: &mut LeaderEffects) {
        let sent = self.writing.map_or(self.stored, |(_, version)| version);
        if self.partition.version() > sent {
            self.request_write(effects);
        }
        effects.wakes_members |= self.partition.take_news();
        let counts = std::mem::take(&mut self.partition.counts);
        effects.counts += counts;
        if counts.released + counts.rejected + counts.lock_expired > 0 {
            effects.note_failed_records(now.config);
        }
    }

    fn request_write(&mut self, effects: &mut LeaderEffects) {
        effects.needs_write |= !self.is_write_requested;
        self.is_write_requested = true;
    }

    /// Whether a load would bring back all of the state.
    fn is_settled(&self) -> bool {
        let is_available = |span: &Span| matches!(span.state, State::Available { .. });
        self.stored == self.partition.version() && self.partition.spans().all(is_available)
    }
}
