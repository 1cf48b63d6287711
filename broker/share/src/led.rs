//! A share partition in one leader epoch: its core, and how much of that is stored.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_broker_cluster::image::ImageStore;
use ottla_broker_cluster::peers::share::{InFlight, STORE_TIMEOUT};
use ottla_broker_core::groups::Name;
use ottla_broker_core::share::{Counts, DeadLetterBatch, Now, SharePartition, Span, State};
use ottla_broker_replicas::replica::{Replica, Waiters};
use ottla_model::config::GroupConfig;
use ottla_model::{ErrorCode, Instant, LeaderEpoch, MetadataOffset, TopicIdPartition};
use ottla_shell::Clock;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::GroupLoad;
use crate::ShareGroups;

/// Assumed until a read shows the size of a partition's records.
const RECORD_BYTES_AT_FIRST: usize = 1_024;

/// What the partitions of a group share with its task.
pub(super) struct LedGroup {
    pub name: Name,
    clock: Clock,
    image: Arc<ImageStore>,
    config: Mutex<Option<(MetadataOffset, Arc<GroupConfig>)>>,
    counts: Arc<Mutex<Counts>>,
    pub unloaded: Mutex<Vec<Weak<Led>>>,
    pub has_unloaded: Notify,
    /// Partitions with changes that are not being stored yet.
    pub dirty: Mutex<BTreeSet<TopicIdPartition>>,
    pub has_dirty: Notify,
    pub has_backoffs: Notify,
    pub has_dead_letters: Notify,
}

impl LedGroup {
    pub fn new(broker: &ShareGroups, name: &Name) -> LedGroup {
        LedGroup {
            name: name.clone(),
            clock: broker.clock,
            image: Arc::clone(&broker.image),
            config: Mutex::default(),
            counts: Arc::clone(&broker.shares.counts),
            unloaded: Mutex::default(),
            has_unloaded: Notify::new(),
            dirty: Mutex::default(),
            has_dirty: Notify::new(),
            has_backoffs: Notify::new(),
            has_dead_letters: Notify::new(),
        }
    }

    pub fn config(&self) -> Arc<GroupConfig> {
        let (image, mut known) = (self.image.current(), self.config.lock());
        known.take_if(|(offset, _)| *offset != image.offset);
        let resolve = || (image.offset, Arc::new(image.group_config(&self.name)));
        Arc::clone(&known.get_or_insert_with(resolve).1)
    }

    pub fn now<'a>(&self, config: &'a GroupConfig) -> Now<'a> {
        Now {
            time: self.clock.now(),
            wall: self.clock.wall(),
            config,
        }
    }

    pub fn mark_dirty(&self, ids: impl IntoIterator<Item = TopicIdPartition>) {
        self.dirty.lock().extend(ids);
        self.has_dirty.notify_one();
    }

    /// Records may have begun to wait for a back-off, or for their dead letters.
    pub fn note_failures(&self, config: &GroupConfig) {
        if !config.backoff.is_zero() {
            self.has_backoffs.notify_one();
        }
        if config.dead_letter_topic.is_some() {
            self.has_dead_letters.notify_one();
        }
    }
}

pub(super) struct Led {
    pub group: Arc<LedGroup>,
    pub replica: Arc<Replica>,
    pub leader_epoch: LeaderEpoch,
    pub inner: Mutex<Inner>,
    /// The version that the coordinator has committed, or why this has ended.
    stored: watch::Sender<Result<u64, ErrorCode>>,
    /// Held from a read until its records are acquired, so that members take turns.
    pub turn: tokio::sync::Mutex<()>,
    pub waiters: Waiters,
}

pub(super) struct Inner {
    /// `None` before the state is loaded, and after the end.
    pub core: Option<SharePartition>,
    pub state_epoch: i64,
    /// The version at which the last new member came.
    pub joined_at: u64,
    pub used_at: Instant,
    /// The mean size of the records that were read last.
    pub record_bytes: usize,
    pub dead_letter_error: Option<String>,
    /// The dead letters that were sent last.
    pub last_batch: Option<DeadLetterBatch>,
}

impl Led {
    pub fn new(
        group: &Arc<LedGroup>,
        replica: Arc<Replica>,
        leader_epoch: LeaderEpoch,
    ) -> Arc<Led> {
        let inner = Inner {
            core: None,
            state_epoch: 0,
            joined_at: 0,
            used_at: group.clock.now(),
            record_bytes: RECORD_BYTES_AT_FIRST,
            dead_letter_error: None,
            last_batch: None,
        };
        let led = Arc::new(Led {
            group: Arc::clone(group),
            replica,
            leader_epoch,
            inner: Mutex::new(inner),
            stored: watch::channel(Ok(0)).0,
            turn: tokio::sync::Mutex::default(),
            waiters: Waiters::default(),
        });
        group.unloaded.lock().push(Arc::downgrade(&led));
        group.has_unloaded.notify_one();
        led
    }

    pub fn id(&self) -> TopicIdPartition {
        self.replica.id
    }

    pub fn is_current(&self, replica: &Arc<Replica>, epoch: LeaderEpoch) -> bool {
        Arc::ptr_eq(&self.replica, replica) && self.leader_epoch >= epoch && self.stored().is_ok()
    }

    /// Steps the core, if it is loaded. Returns the version that has to be stored before a client
    /// learns the result. Waiting members are woken after the core is released.
    pub fn step<T>(
        &self,
        step: impl FnOnce(&mut SharePartition, Now<'_>) -> T,
    ) -> Option<(T, u64)> {
        let config = self.group.config();
        let mut inner = self.inner.lock();
        let core = inner.core.as_mut()?;
        let before = core.version();
        let result = step(core, self.group.now(&config));
        let (version, has_news, counts) = (
            core.version(),
            core.take_news(),
            std::mem::take(&mut core.counts),
        );
        drop(inner);
        if version > before {
            self.group.mark_dirty([self.id()]);
        }
        if has_news {
            self.waiters.wake();
        }
        if counts != Counts::default() {
            *self.group.counts.lock() += counts;
        }
        if counts.released + counts.rejected + counts.lock_expired > 0 {
            self.group.note_failures(&config);
        }
        Some((result, version))
    }

    pub fn stored(&self) -> Result<u64, ErrorCode> {
        *self.stored.borrow()
    }

    pub fn set_stored(&self, version: u64) {
        let mut before = version;
        self.stored.send_modify(|stored| {
            if let Ok(stored) = stored {
                before = std::mem::replace(stored, version);
            }
        });
        if before < self.inner.lock().joined_at {
            self.waiters.wake();
        }
    }

    pub async fn await_stored(&self, version: u64) -> Result<(), ErrorCode> {
        let mut stored = self.stored.subscribe();
        let done = stored.wait_for(|it| it.is_err() || it.is_ok_and(|it| it >= version));
        match timeout(STORE_TIMEOUT, done).await {
            Ok(Ok(stored)) => stored.map(drop),
            _ => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }

    /// Drops the state, with all locks. The first reason stays.
    pub fn end(&self, reason: ErrorCode) {
        let mut inner = self.inner.lock();
        inner.core = None;
        self.stored.send_modify(|it| *it = it.and(Err(reason)));
        drop(inner);
        self.waiters.wake();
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
        Some(
            self.inner
                .lock()
                .core
                .as_ref()?
                .spans()
                .map(shown)
                .collect(),
        )
    }

    pub fn add_to(&self, load: &mut GroupLoad) {
        let inner = self.inner.lock();
        load.blocked += i64::from(inner.dead_letter_error.is_some());
        for span in inner.core.iter().flat_map(SharePartition::spans) {
            *match span.state {
                State::Available { .. } => &mut load.available,
                State::Acquired { .. } => &mut load.acquired,
                State::Archiving(_) => &mut load.archiving,
            } += span.records();
        }
    }
}
