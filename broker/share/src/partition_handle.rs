//! Holds the leader of a share partition, steps it, and carries out its effects.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use ottla_broker_cluster::peers::share::{InFlight, STORE_TIMEOUT};
use ottla_broker_core::share::{
    Counts, Demand, LeaderEffects, LeaderInput, LeaderWarning, Now, Polled, ReadableOffsets,
    SharePartition, SharePartitionLeader, Span, State, StoredVersion, Unconfirmed,
};
use ottla_broker_replicas::replica::{Replica, Waiters};
use ottla_model::{ErrorCode, Instant, LeaderEpoch, TopicIdPartition};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::GroupLoad;
use crate::group_handle::ShareGroupHandle;

/// Assumed until a read shows the size of a partition's records.
const RECORD_BYTES_AT_FIRST: usize = 1_024;

pub(crate) struct SharePartitionHandle {
    pub group: Arc<ShareGroupHandle>,
    pub replica: Arc<Replica>,
    pub leader_epoch: LeaderEpoch,
    core: Mutex<SharePartitionLeader>,
    stored: watch::Sender<StoredVersion>,
    /// Held from a read until its records are acquired, so that members take turns.
    pub turn: tokio::sync::Mutex<()>,
    /// The fetches that wait.
    pub waiters: Waiters,
    /// The mean size of the records that were read last.
    pub record_bytes: AtomicUsize,
}

impl SharePartitionHandle {
    /// The group's task begins to load its state.
    pub fn new(
        group: &Arc<ShareGroupHandle>,
        replica: Arc<Replica>,
        leader_epoch: LeaderEpoch,
    ) -> Arc<SharePartitionHandle> {
        let core = SharePartitionLeader::new(group.clock.now(), replica.id, leader_epoch);
        let handle = Arc::new(SharePartitionHandle {
            group: Arc::clone(group),
            replica,
            leader_epoch,
            stored: watch::channel(core.stored()).0,
            core: Mutex::new(core),
            turn: tokio::sync::Mutex::default(),
            waiters: Waiters::default(),
            record_bytes: AtomicUsize::new(RECORD_BYTES_AT_FIRST),
        });
        group.unloaded.lock().push(Arc::downgrade(&handle));
        group.has_unloaded.notify_one();
        handle
    }

    pub fn id(&self) -> TopicIdPartition {
        self.replica.id
    }

    pub fn end_reason(&self) -> Option<ErrorCode> {
        self.stored.borrow().end_reason()
    }

    pub fn is_current(&self, replica: &Arc<Replica>, epoch: LeaderEpoch) -> bool {
        Arc::ptr_eq(&self.replica, replica)
            && self.leader_epoch >= epoch
            && self.end_reason().is_none()
    }

    /// Reads the leader.
    pub fn inspect<T>(&self, read: impl FnOnce(&SharePartitionLeader) -> T) -> T {
        read(&self.core.lock())
    }

    /// See [`SharePartitionLeader::serve`].
    pub fn serve<T>(
        &self,
        request: impl FnOnce(&mut SharePartition, Now<'_>) -> T,
    ) -> Option<Unconfirmed<T>> {
        self.run(&mut LeaderEffects::default(), |core, now, effects| {
            core.serve(now, effects, |partition| request(partition, now))
        })
    }

    /// See [`SharePartitionLeader::poll`].
    pub fn poll(&self, demand: &Demand) -> Polled {
        let bounds = self.replica.fetch_bounds(Some(self.leader_epoch));
        let readable = bounds.ok().map(ReadableOffsets::from);
        self.run(&mut LeaderEffects::default(), |core, now, effects| {
            core.poll(now, demand, readable, effects)
        })
    }

    pub fn step(&self, input: LeaderInput) -> LeaderEffects {
        self.step_with(|| input)
    }

    /// Makes the input while the leader is held, as one with a serial requires. The caller carries
    /// out the effects `load` and `write`.
    pub fn step_with(&self, input: impl FnOnce() -> LeaderInput) -> LeaderEffects {
        let mut effects = LeaderEffects::default();
        self.run(&mut effects, |core, now, effects| {
            core.step(now, input(), effects);
        });
        effects
    }

    fn run<T>(
        &self,
        effects: &mut LeaderEffects,
        step: impl FnOnce(&mut SharePartitionLeader, Now<'_>, &mut LeaderEffects) -> T,
    ) -> T {
        let config = self.group.config();
        let mut core = self.core.lock();
        let now = Now {
            time: self.group.clock.now(),
            wall: self.group.clock.wall(),
            config: &config,
        };
        let result = step(&mut core, now, effects);
        if let Some(stored) = effects.stored {
            self.stored.send_replace(stored);
        }
        drop(core);
        self.carry_out(now.time, effects);
        result
    }

    fn carry_out(&self, now: Instant, effects: &LeaderEffects) {
        let group = &self.group;
        if effects.needs_write {
            group.request_write(now, self.id());
        }
        if effects.wakes_members {
            self.waiters.wake();
        }
        if effects.counts != Counts::default() {
            *group.counts.lock() += effects.counts;
        }
        if effects.needs_tick {
            group.needs_tick.notify_one();
        }
        if effects.needs_dead_letters {
            group.needs_dead_letters.notify_one();
        }
        if let Some(warning) = &effects.warning {
            self.warn(warning);
        }
    }

    fn warn(&self, warning: &LeaderWarning) {
        let (group, partition) = (&*self.group.name, self.id());
        match warning {
            LeaderWarning::Rewound { from, to } => tracing::warn!(group, %partition, %from, %to,
                "a share group was beyond the end of the log, and goes back"),
            LeaderWarning::DeadLettersFail(error) => tracing::warn!(group, %partition, error,
                "cannot write dead letters; their records stay unfinished"),
        }
    }

    /// Waits until a response with this version may leave.
    pub async fn await_stored(&self, version: u64) -> Result<(), ErrorCode> {
        let mut stored = self.stored.subscribe();
        let decided = stored.wait_for(|stored| stored.confirms(version).is_some());
        let outcome = match timeout(STORE_TIMEOUT, decided).await {
            Ok(Ok(stored)) => stored.confirms(version),
            _ => None,
        };
        outcome.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
    }

    pub fn in_flight(&self) -> Option<Vec<InFlight>> {
        let now = self.group.clock.now();
        let shown = |span: &Span| {
            let (holder, remaining) = match &span.state {
                State::Acquired { member, at, until } => {
                    (Some((member.clone(), *at)), until.since(now))
                }
                State::Available { from } => (None, from.since(now)),
                State::Archiving(_) => (None, Duration::ZERO),
            };
            InFlight {
                offsets: span.offsets.clone(),
                delivery_count: span.delivery_count,
                is_archiving: matches!(span.state, State::Archiving(_)),
                holder,
                remaining,
            }
        };
        self.inspect(|core| Some(core.partition()?.spans().map(shown).collect()))
    }

    pub fn add_to(&self, load: &mut GroupLoad) {
        let core = self.core.lock();
        load.blocked += i64::from(core.dead_letter_error().is_some());
        for span in core.partition().into_iter().flat_map(SharePartition::spans) {
            *match span.state {
                State::Available { .. } => &mut load.available,
                State::Acquired { .. } => &mut load.acquired,
                State::Archiving(_) => &mut load.archiving,
            } += span.records();
        }
    }
}
