//! Share groups (`docs/adr/0039-share-groups.md`). A partition's leader hands out its records, and
//! stores the progress at the group's coordinator before any client learns of it.
//!
//! The decisions are in `ottla_broker_core::share`. This crate reads the log, calls the coordinator
//! and holds responses back.

mod acknowledge;
mod acquire;
pub mod coordinator;
mod dead_letters;
mod group_handle;
mod group_task;
mod partition_handle;
pub mod receive;
pub mod sessions;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_core::groups::Name;
use ottla_broker_core::share::{Counts, LeaderInput, Sessions};
use ottla_broker_replicas::replica::Replica;
use ottla_broker_service::DataPlane;
use ottla_broker_service::lookup::{PartitionError, PartitionRef, TopicRef, not_leader, shown};
use ottla_model::batch::Record;
use ottla_model::config::GroupConfig;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicIdPartition};
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::sync::Notify;

use group_handle::ShareGroupHandle;
use partition_handle::SharePartitionHandle;

/// The share groups of a broker.
pub struct ShareGroups {
    data: Arc<DataPlane>,
    /// The groups that read a partition which this broker leads.
    active: Mutex<BTreeMap<Name, ActiveGroup>>,
    /// Groups whose task has yet to start.
    new_groups: Mutex<Vec<Arc<ShareGroupHandle>>>,
    has_new_groups: Notify,
    sessions: Mutex<Sessions>,
    /// Numbers the calls to coordinators.
    serial: AtomicI64,
    counts: Arc<Mutex<Counts>>,
}

impl ShareGroups {
    pub fn new(data: &Arc<DataPlane>) -> Arc<ShareGroups> {
        Arc::new(ShareGroups {
            data: Arc::clone(data),
            active: Mutex::default(),
            new_groups: Mutex::default(),
            has_new_groups: Notify::new(),
            sessions: Mutex::default(),
            serial: AtomicI64::new(0),
            counts: Arc::default(),
        })
    }

    /// The task that runs the groups, for the life of the broker.
    pub fn task(self: &Arc<Self>) -> Task {
        Task::lasting("share-groups", group_task::run(Arc::clone(self)))
    }
}

impl Deref for ShareGroups {
    type Target = DataPlane;

    fn deref(&self) -> &DataPlane {
        &self.data
    }
}

/// A group, and those of its partitions that are read here.
struct ActiveGroup {
    group: Arc<ShareGroupHandle>,
    partitions: BTreeMap<TopicIdPartition, Arc<SharePartitionHandle>>,
}

/// The unfinished records of a group in the partitions that are read here.
#[derive(Debug, Default)]
pub struct GroupLoad {
    pub available: i64,
    pub acquired: i64,
    pub archiving: i64,
    /// Partitions whose dead letters cannot be written.
    pub blocked: i64,
}

impl ShareGroups {
    pub fn counts(&self) -> Counts {
        *self.counts.lock()
    }

    pub fn session_count(&self) -> usize {
        self.sessions.lock().count()
    }

    pub fn loads(&self) -> Vec<(Name, GroupLoad)> {
        let names = Vec::from_iter(self.active.lock().keys().cloned());
        let loads = names.into_iter().map(|name| {
            let mut load = GroupLoad::default();
            self.partitions_of(&name)
                .iter()
                .for_each(|it| it.add_to(&mut load));
            (name, load)
        });
        loads.collect()
    }

    fn partitions_of(&self, group: &str) -> Vec<Arc<SharePartitionHandle>> {
        let groups = self.active.lock();
        groups
            .get(group)
            .into_iter()
            .flat_map(|it| it.partitions.values().cloned())
            .collect()
    }

    fn known(&self, group: &str, id: TopicIdPartition) -> Option<Arc<SharePartitionHandle>> {
        self.active.lock().get(group)?.partitions.get(&id).cloned()
    }
}

/// Refuses a caller that may not be a member of the group.
fn permit_member(shares: &ShareGroups, caller: &Caller, group: &str) -> Result<(), ApiError> {
    shares.permit(caller, Operation::Read, Resource::group(group))
}

/// The bytes of a record's key, value and headers.
fn record_bytes(record: &Record) -> usize {
    let length = |it: &Option<bytes::Bytes>| it.as_ref().map_or(0, |it| it.len());
    let headers = record
        .headers
        .iter()
        .map(|it| it.key.len() + length(&it.value));
    length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

fn at(id: TopicIdPartition) -> PartitionRef<'static> {
    PartitionRef {
        topic: TopicRef::Id(id.topic),
        partition: id.partition,
    }
}

impl ShareGroups {
    /// The settings of a group. They are resolved only once for one that is read here.
    fn share_config(&self, group: &str) -> Arc<GroupConfig> {
        let known = self
            .active
            .lock()
            .get(group)
            .map(|it| Arc::clone(&it.group));
        known.map_or_else(
            || Arc::new(self.image.current().group_config(group)),
            |it| it.config(),
        )
    }

    /// The replica of a partition that this broker leads and the caller may read, and its epoch.
    fn leader_replica(
        &self,
        caller: &Caller,
        id: TopicIdPartition,
    ) -> Result<(Arc<Replica>, ottla_model::LeaderEpoch), PartitionError> {
        self.permit_topic(caller, Operation::Read, at(id).topic)?;
        let image = self.image.current();
        let replica = self.replica(&image, at(id))?;
        match replica.fetch_bounds(None) {
            Ok(bounds) if replica.is_writable() => Ok((replica, bounds.leader_epoch)),
            _ => Err(self.share_error(id, ErrorCode::NotLeaderOrFollower)),
        }
    }

    /// The share partition of the current leader epoch. A new one begins to load its state.
    fn share_partition(
        &self,
        caller: &Caller,
        group: &Name,
        id: TopicIdPartition,
    ) -> Result<Arc<SharePartitionHandle>, PartitionError> {
        let (replica, epoch) = self.leader_replica(caller, id)?;
        let mut groups = self.active.lock();
        let active = groups.entry(group.clone()).or_insert_with(|| {
            let group = Arc::new(ShareGroupHandle::new(self, group));
            self.new_groups.lock().push(Arc::clone(&group));
            self.has_new_groups.notify_one();
            ActiveGroup {
                group,
                partitions: BTreeMap::new(),
            }
        });
        if let Some(known) = active.partitions.get(&id) {
            if known.is_current(&replica, epoch) {
                return Ok(Arc::clone(known));
            }
            known.step(LeaderInput::Resign);
        }
        let leader = SharePartitionHandle::new(&active.group, replica, epoch);
        active.partitions.insert(id, Arc::clone(&leader));
        Ok(leader)
    }

    /// Explains why a share partition has ended, or why its state was not stored.
    fn share_error(&self, id: TopicIdPartition, code: ErrorCode) -> PartitionError {
        let partition = shown(&self.image.current(), id);
        let message = match code {
            ErrorCode::NotLeaderOrFollower => not_leader(&partition, None),
            ErrorCode::FencedStateEpoch => {
                format!("{partition}: the group's offsets were altered or deleted")
            }
            ErrorCode::UnknownTopicOrPartition => {
                format!("{partition}: no member of the share group has subscribed to it")
            }
            _ => format!("{partition}: the group's coordinator has not stored the state in time"),
        };
        self.explained(id, ApiError::new(code, message))
    }
}
