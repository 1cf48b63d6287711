//! One partition replica at run time: its core behind a lock, its log, and the requests that wait
//! for it. It makes no decisions: inputs go to the core, and `effects.rs` carries out the effects.

mod alarms;
mod effects;
mod producers;
mod read;
mod storage;
mod waiters;

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_broker_core::partition::{
    Acks, Assignment, Effect, FetchBounds, FollowerState, Input, Mirrored, Partition, Produce,
    ProduceFault, ReplyId, Trim, Writer,
};
use ottla_log::ReadError;
use ottla_model::batch::BatchHeader;
use ottla_model::{
    ErrorCode, Instant, LeaderEpoch, NodeId, Offset, ProducerEpoch, ProducerId, TopicIdPartition,
};
use ottla_shell::Clock;
use ottla_shell::tasks::panic_message;
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::oneshot;

pub use alarms::Alarms;
use alarms::{Alarm, Rung};
pub use producers::load_producers;
pub use read::{FollowerRead, end_of};
use storage::Durability;
pub use storage::{Claim, Stored};
pub use waiters::{Waiter, Waiters};

use ottla_broker_base::traffic::Traffic;
use ottla_broker_base::{Fatal, Measures};

use crate::DamageFound;
use crate::isr::IsrUpdates;
use crate::pending::PendingAppends;
use crate::replication::{FollowerLink, LeaderLinks};

/// The capacity that [`EFFECTS`] keeps.
const EFFECTS_KEPT: usize = 64;

thread_local! {
    /// An empty list for the effects of the next step. A record takes ten steps in a cluster.
    static EFFECTS: Cell<Vec<Effect>> = const { Cell::new(Vec::new()) };
}

/// The parts that all replicas of a broker share.
pub struct ReplicaContext {
    pub clock: Clock,
    pub isr: Arc<IsrUpdates>,
    pub leader_links: Arc<LeaderLinks>,
    pub damage: Arc<DamageFound>,
    pub alarms: Alarms,
    pub(crate) unsaved: crate::high_watermarks::Unsaved,
    pub measures: Arc<Measures>,
    /// Called when storage has failed permanently.
    pub fatal: Fatal,
}

/// A replica of one partition on this broker.
pub struct Replica {
    pub id: TopicIdPartition,
    /// Changed under the lock of the core.
    stored: RwLock<Stored>,
    is_claimed: AtomicBool,
    /// See [`Replica::keep_tombstones_from`].
    tombstones_kept_from: Mutex<Option<Offset>>,
    /// What clients write and read of the topic.
    pub traffic: Arc<Traffic>,
    context: Arc<ReplicaContext>,
    inner: Mutex<Inner>,
    /// Consumers that wait for the high watermark or the leadership to change.
    waiters: Waiters,
    /// Whether this process may append as the leader: only after the controller has registered this
    /// run. In an epoch that an earlier run led, a record that was replicated but not synced here
    /// may be lost. A replica that has it could not detect that another record was written at its
    /// offset.
    writable: AtomicBool,
}

struct Inner {
    core: Partition,
    alarm: Alarm,
    durability: Durability,
    /// Whether the replica is out of use, because its log is damaged or it was removed. Core and
    /// log may then disagree, so all inputs are ignored.
    broken: bool,
    /// It is broken because a truncation or a reload of the producers has met a corrupt segment.
    awaits_repair: bool,
    replies: HashMap<ReplyId, (Arc<PendingAppends>, usize)>,
    trims: HashMap<ReplyId, oneshot::Sender<Result<Offset, ErrorCode>>>,
    next_reply: u64,
    followers: BTreeMap<NodeId, Arc<FollowerLink>>,
    /// Since when the partition has no leader that this broker can reach.
    leaderless_since: Option<Instant>,
}

/// The part of a produce request for one partition.
pub struct ProduceInput {
    pub acks: Acks,
    pub deadline: Instant,
    pub expected_leader_epoch: Option<LeaderEpoch>,
    pub writer: Writer,
    pub header: BatchHeader,
    /// It is stamped in place.
    pub batch: BytesMut,
}

impl Replica {
    pub fn new(
        id: TopicIdPartition,
        stored: Stored,
        core: Partition,
        context: Arc<ReplicaContext>,
    ) -> Replica {
        let inner = Inner {
            core,
            alarm: Alarm::default(),
            durability: Durability::default(),
            broken: false,
            awaits_repair: false,
            replies: HashMap::new(),
            trims: HashMap::new(),
            next_reply: 0,
            followers: BTreeMap::new(),
            leaderless_since: None,
        };
        Replica {
            id,
            stored: RwLock::new(stored),
            is_claimed: AtomicBool::new(false),
            tombstones_kept_from: Mutex::default(),
            traffic: context.measures.traffic.of(id.topic),
            context,
            inner: Mutex::new(inner),
            waiters: Waiters::default(),
            writable: AtomicBool::new(false),
        }
    }

    /// Passes an input to the core and carries out the effects.
    pub fn step(&self, input: Input) {
        let now = self.context.clock.now();
        self.step_with(|_, _| Some(input), now);
    }

    /// Returns false if nothing happened: the replica is broken, or `input` returned `None`.
    fn step_with(
        &self,
        input: impl FnOnce(&mut Inner, Instant) -> Option<Input>,
        now: Instant,
    ) -> bool {
        self.step_producing(&mut None, input, now)
    }

    /// The core decides by a batch's header alone. `produced` is the batch for its empty append.
    fn step_producing(
        &self,
        produced: &mut Option<BytesMut>,
        input: impl FnOnce(&mut Inner, Instant) -> Option<Input>,
        now: Instant,
    ) -> bool {
        let mut inner = self.inner.lock();
        if inner.broken {
            return false;
        }
        let Some(input) = input(&mut inner, now) else {
            return false;
        };
        let mut effects = EFFECTS.take();
        let stepped = catch_unwind(AssertUnwindSafe(|| {
            inner.core.step(now, input, &mut effects);
            self.run_ordered(&mut inner, &mut effects, produced);
        }));
        if let Err(panic) = stepped {
            self.abandon(inner, panic_message(&*panic));
            return false;
        }
        let links = self.links_to_wake(&inner, &effects);
        let replies = Self::take_replies(&mut inner, &effects);
        Self::answer_trims(&mut inner, &effects);
        let wanted = inner.core.next_deadline();
        if let Some(setting) = inner.alarm.want(wanted) {
            self.context.alarms.set(self.id, setting);
        }
        let leader_epoch = inner.core.leader_epoch();
        drop(inner);
        self.run_unordered(effects.drain(..), replies, &links, leader_epoch);
        effects.shrink_to(EFFECTS_KEPT);
        EFFECTS.set(effects);
        true
    }

    /// Takes the replica out of use after a step that panicked, and stops the broker: the core and
    /// the log may disagree, and only recovery makes them agree again.
    #[cold]
    fn abandon(&self, mut inner: MutexGuard<'_, Inner>, reason: &str) {
        inner.broken = true;
        inner.core.abandon();
        drop(inner);
        self.writable.store(false, Ordering::Release);
        let id = self.id;
        (self.context.fatal)(format!(
            "the replica of {id} violated an invariant: {reason}"
        ));
    }

    /// Appends a batch as the leader. The result goes to `pending`. Returns whether the log took
    /// it.
    pub fn produce(
        &self,
        input: ProduceInput,
        pending: &Arc<PendingAppends>,
        index: usize,
    ) -> bool {
        if !self.writable.load(Ordering::Acquire) {
            let error = ErrorCode::NotLeaderOrFollower;
            pending.fail(
                index,
                error,
                "this broker is not registered with the controllers yet",
            );
            return false;
        }
        let now = self.context.clock.now();
        let wall_ms = self.context.clock.wall();
        let mut produced = Some(input.batch);
        let stepped = self.step_producing(
            &mut produced,
            |inner, _| {
                let reply = ReplyId(inner.next_reply);
                inner.next_reply += 1;
                inner.replies.insert(reply, (Arc::clone(pending), index));
                Some(Input::Produce(Produce {
                    reply,
                    acks: input.acks,
                    deadline: input.deadline,
                    wall_ms,
                    expected_leader_epoch: input.expected_leader_epoch,
                    writer: input.writer,
                    header: input.header,
                    batch: Bytes::new(),
                }))
            },
            now,
        );
        if !stepped {
            let error = ErrorCode::NotLeaderOrFollower;
            let message = "the replica on this broker is corrupt or was removed";
            pending.fail(index, error, message);
        }
        produced.is_none()
    }

    /// Appends batches of a mirror's source as the leader.
    pub fn append_mirrored(&self, mirrored: Mirrored) -> Result<(), ProduceFault> {
        let mut checked = Err(ProduceFault::NotLeader);
        let input = |inner: &mut Inner, _| {
            let first = mirrored.headers.first()?;
            checked = (inner.core).check_mirrored(first.leader_epoch, first.base_offset);
            checked.is_ok().then_some(Input::Mirrored(mirrored))
        };
        self.step_with(input, self.context.clock.now());
        checked
    }

    /// Deletes the records below an offset, or below the high watermark, as the leader. The result
    /// comes when no change of leader can bring them back.
    pub fn trim(
        &self,
        to: Option<Offset>,
        expected_leader_epoch: Option<LeaderEpoch>,
        patience: Duration,
    ) -> oneshot::Receiver<Result<Offset, ErrorCode>> {
        let (sender, receiver) = oneshot::channel();
        let now = self.context.clock.now();
        self.step_with(
            |inner, _| {
                let reply = ReplyId(inner.next_reply);
                inner.next_reply += 1;
                inner.trims.insert(reply, sender);
                Some(Input::Trim(Trim {
                    reply,
                    to,
                    expected_leader_epoch,
                    deadline: now + patience,
                }))
            },
            now,
        );
        receiver
    }

    /// Applies the partition's state in the metadata.
    pub fn assign(&self, assignment: Assignment) {
        let writable = !assignment.is_from_earlier_run;
        self.writable.store(writable, Ordering::Release);
        self.measure_election(&assignment);
        self.step(Input::Assignment(assignment));
        self.waiters.wake();
    }

    /// The stream to the partition's leader ended.
    pub fn leader_lost(&self, leader: NodeId) {
        let now = self.context.clock.now();
        self.inner.lock().leaderless_since.get_or_insert(now);
        self.step(Input::LeaderDisconnected { leader });
    }

    /// The stream to the partition's leader is open.
    pub fn leader_found(&self, leader: NodeId) {
        self.inner.lock().leaderless_since = None;
        self.step(Input::LeaderConnected { leader });
    }

    /// Measures how long a partition had no leader. Called before the core learns of the change.
    fn measure_election(&self, assignment: &Assignment) {
        let now = self.context.clock.now();
        let mut inner = self.inner.lock();
        if assignment.leader.is_none() {
            inner.leaderless_since.get_or_insert(now);
        } else if assignment.leader_epoch > inner.core.leader_epoch()
            && let Some(since) = inner.leaderless_since.take()
        {
            self.context.measures.election.observe(now.since(since));
        }
    }

    /// A follower reports its position on a stream. Only its newest stream counts; older ones are
    /// refused.
    pub fn follower_state(&self, link: &Arc<FollowerLink>, state: FollowerState) {
        let now = self.context.clock.now();
        let (follower, leader_epoch) = (state.follower, state.leader_epoch);
        let mut displaced = None;
        self.step_with(
            |inner, _| {
                let known = inner.followers.get(&follower);
                if known.is_some_and(|known| known.is_newer_than(link)) {
                    displaced = Some(Arc::clone(link));
                    return None;
                }
                let before = inner.followers.insert(follower, Arc::clone(link));
                displaced = before.filter(|before| link.is_newer_than(before));
                Some(Input::FollowerState(state))
            },
            now,
        );
        // If the follower still uses that stream, it will report its position again.
        if let Some(other) = displaced {
            other.refused(self.id, leader_epoch, ErrorCode::StaleBrokerEpoch);
        }
    }

    /// A follower's stream ended, or no longer carries this partition. Has no effect if the
    /// follower has opened another one since.
    pub fn follower_gone(&self, link: &Arc<FollowerLink>) {
        let now = self.context.clock.now();
        let follower = link.follower();
        self.step_with(
            |inner, _| {
                let current = inner.followers.get(&follower)?;
                if !Arc::ptr_eq(current, link) {
                    return None;
                }
                inner.followers.remove(&follower);
                Some(Input::FollowerGone { follower })
            },
            now,
        );
    }

    /// The partition leaves this broker: all waiting requests fail.
    pub fn retire(&self) {
        let replies = {
            let mut inner = self.inner.lock();
            inner.broken = true;
            // Their callers see the closed channel.
            inner.trims.clear();
            std::mem::take(&mut inner.replies)
        };
        for (pending, index) in replies.into_values() {
            let error = ErrorCode::NotLeaderOrFollower;
            pending.fail(
                index,
                error,
                "the partition was deleted or moved away from this broker",
            );
        }
        self.writable.store(false, Ordering::Release);
        self.waiters.wake();
    }

    /// The alarm that was set for `at` went off: ticks the core if a tick is due.
    pub fn tick(&self, at: Instant, now: Instant) {
        let mut inner = self.inner.lock();
        match inner.alarm.rings(at, now) {
            Rung::Tick => {
                drop(inner);
                self.tick_always();
            }
            Rung::Again(setting) => self.context.alarms.set(self.id, setting),
            Rung::Nothing => {}
        }
    }

    /// Ticks the core even if it did not ask for it, so that it removes expired state.
    pub fn tick_always(&self) {
        self.step(Input::Tick {
            wall_ms: self.context.clock.wall(),
        });
    }

    /// Returns the result of a read of the log. If it is damage, the segment will be repaired.
    pub fn checked<T>(&self, read: Result<T, ReadError>) -> Result<T, ReadError> {
        read.inspect_err(|error| self.log().note_corruption(error))
    }

    /// Whether the replica is out of use until its log is repaired.
    pub fn awaits_repair(&self) -> bool {
        self.inner.lock().awaits_repair
    }

    /// The offsets that a consumer may read now.
    pub fn fetch_bounds(&self, epoch: Option<LeaderEpoch>) -> Result<FetchBounds, ErrorCode> {
        self.inner.lock().core.fetch_bounds(epoch)
    }

    /// The offsets that a consumer of the nearest replica may read now.
    pub fn nearest_fetch_bounds(
        &self,
        epoch: Option<LeaderEpoch>,
    ) -> Result<FetchBounds, ErrorCode> {
        self.inner.lock().core.nearest_fetch_bounds(epoch)
    }

    /// Called before a batch of a transaction is produced. See [`Partition::begin_confirmation`].
    pub fn begin_confirmation(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        sequence: Option<i32>,
    ) -> Option<u64> {
        let core = &mut self.inner.lock().core;
        core.begin_confirmation(producer, epoch, sequence)
    }

    /// Compaction has removed the markers of these aborted transactions, or committed ones.
    pub fn forget_aborted(&self, markers: &[Offset]) {
        if !markers.is_empty() {
            self.inner.lock().core.forget_aborted(markers);
            // Reads in progress are invalid now, and begin again.
            self.waiters.wake();
        }
    }

    /// Reads the core.
    pub fn with_core<T>(&self, read: impl FnOnce(&Partition) -> T) -> T {
        read(&self.inner.lock().core)
    }

    pub fn high_watermark(&self) -> Offset {
        self.inner.lock().core.high_watermark()
    }

    /// Has `waiter` notified once when the high watermark or the leadership changes. It knows this
    /// replica by `number`.
    pub fn wait_for_change(&self, waiter: &Arc<Waiter>, number: usize) {
        self.waiters.add(waiter, number);
    }

    /// A download for this partition has ended.
    pub fn wake_readers(&self) {
        self.waiters.wake();
    }

    /// Whether the leader epoch is one in which this process may write.
    pub fn is_writable(&self) -> bool {
        self.writable.load(Ordering::Acquire)
    }

    /// The followers' streams that the effects concern.
    fn links_to_wake(&self, inner: &Inner, effects: &[Effect]) -> Vec<Arc<FollowerLink>> {
        let concerns_all = effects.iter().any(|effect| {
            matches!(
                effect,
                Effect::Append { .. }
                    | Effect::HighWatermarkAdvanced { .. }
                    | Effect::LogStartAdvanced { .. }
            )
        });
        if concerns_all {
            return inner.followers.values().cloned().collect();
        }
        effects
            .iter()
            .filter_map(|effect| match effect {
                Effect::StartFollower { follower, .. }
                | Effect::Diverged { follower, .. }
                | Effect::RefuseFollower { follower, .. } => inner.followers.get(follower).cloned(),
                _ => None,
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use ottla_broker_core::partition::Writes;
    use ottla_model::PartitionEpoch;
    use ottla_model::config::TimestampType;

    use super::*;
    use crate::fixture::LoneBroker;

    fn led_by_1(epoch: i32, in_sync: NodeId) -> Assignment {
        Assignment {
            accepts_loss_before: ottla_model::LeaderEpoch::NONE,
            is_handing_over: false,
            leader: Some(NodeId(1)),
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(epoch),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: vec![in_sync],
            min_insync_replicas: 1,
            eligible: BTreeMap::new(),
            max_message_bytes: 1_000,
            timestamp_type: TimestampType::CreateTime,
            writes: Writes::Producers,
            tier: None,
            is_from_earlier_run: false,
        }
    }

    #[tokio::test]
    async fn a_replica_that_violates_an_invariant_is_never_used_again() {
        let lone = LoneBroker::with_replicas_only();
        lone.write(1).await;
        let replica = lone.replica();
        assert!(replica.fetch_bounds(None).is_ok());

        // The leader is not in its own ISR.
        replica.assign(led_by_1(5, NodeId(2)));

        let failures = lone.failures.lock().clone();
        assert!(
            failures[0].contains("violated an invariant"),
            "{failures:?}"
        );
        replica.assign(led_by_1(6, NodeId(1)));
        let refused = Err(ErrorCode::NotLeaderOrFollower);
        assert_eq!(replica.fetch_bounds(None), refused);
        assert_eq!(replica.nearest_fetch_bounds(None), refused);
        let trimmed = replica.trim(None, None, Duration::from_secs(20));
        assert!(trimmed.await.is_err());
    }
}
