//! Share groups (`docs/adr/0039-share-groups.md`). A partition's leader hands out its records, and
//! stores the progress at the group's coordinator before any client learns of it.

mod acknowledge;
mod acquire;
pub mod coordinator;
mod dead_letters;
mod led;
pub mod receive;
pub mod sessions;
mod upkeep;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_core::groups::Name;
use ottla_broker_core::share::{Counts, Sessions};
use ottla_broker_replicas::replica::Replica;
use ottla_broker_service::DataPlane;
use ottla_broker_service::level::require_level;
use ottla_broker_service::lookup::{PartitionError, PartitionRef, TopicRef, not_leader, shown};
use ottla_metadata::LEVEL_0_3;
use ottla_model::batch::Record;
use ottla_model::config::GroupConfig;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicIdPartition};
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::sync::Notify;

use led::{Led, LedGroup};

/// The share groups of a broker.
pub struct ShareGroups {
    data: Arc<DataPlane>,
    pub shares: Shares,
}

impl ShareGroups {
    pub fn new(data: &Arc<DataPlane>) -> Arc<ShareGroups> {
        Arc::new(ShareGroups {
            data: Arc::clone(data),
            shares: Shares::default(),
        })
    }

    /// The task that runs the groups, for the life of the broker.
    pub fn task(self: &Arc<Self>) -> Task {
        Task::lasting("share-groups", Shares::run(Arc::clone(self)))
    }
}

impl Deref for ShareGroups {
    type Target = DataPlane;

    fn deref(&self) -> &DataPlane {
        &self.data
    }
}

/// What this broker has of share groups as a leader.
#[derive(Default)]
pub struct Shares {
    groups: Mutex<BTreeMap<Name, OfGroup>>,
    /// Groups whose task has yet to start.
    new_groups: Mutex<Vec<Arc<LedGroup>>>,
    has_new_groups: Notify,
    sessions: Mutex<Sessions>,
    /// Numbers the calls to coordinators.
    serial: AtomicI64,
    counts: Arc<Mutex<Counts>>,
}

/// A group, and those of its partitions that are read here.
struct OfGroup {
    group: Arc<LedGroup>,
    partitions: BTreeMap<TopicIdPartition, Arc<Led>>,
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

impl Shares {
    pub fn counts(&self) -> Counts {
        *self.counts.lock()
    }

    pub fn session_count(&self) -> usize {
        self.sessions.lock().count()
    }

    pub fn loads(&self) -> Vec<(Name, GroupLoad)> {
        let names = Vec::from_iter(self.groups.lock().keys().cloned());
        let loads = names.into_iter().map(|name| {
            let mut load = GroupLoad::default();
            self.partitions_of(&name)
                .iter()
                .for_each(|it| it.add_to(&mut load));
            (name, load)
        });
        loads.collect()
    }

    fn partitions_of(&self, group: &str) -> Vec<Arc<Led>> {
        let groups = self.groups.lock();
        groups
            .get(group)
            .into_iter()
            .flat_map(|it| it.partitions.values().cloned())
            .collect()
    }

    fn known(&self, group: &str, id: TopicIdPartition) -> Option<Arc<Led>> {
        self.groups.lock().get(group)?.partitions.get(&id).cloned()
    }
}

fn check_level(broker: &ShareGroups) -> Result<(), ApiError> {
    let message =
        "share groups need feature level 3; upgrade every node, then run `ottla cluster upgrade`";
    require_level(broker, LEVEL_0_3, || {
        ApiError::new(ErrorCode::UnsupportedVersion, message)
    })
}

/// Refuses a caller that may not be a member of the group.
fn permit_member(broker: &ShareGroups, caller: &Caller, group: &str) -> Result<(), ApiError> {
    broker.permit(caller, Operation::Read, Resource::group(group))?;
    check_level(broker)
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
            .shares
            .groups
            .lock()
            .get(group)
            .map(|it| Arc::clone(&it.group));
        known.map_or_else(
            || Arc::new(self.image.current().group_config(group)),
            |it| it.config(),
        )
    }

    /// The replica of a partition that this broker leads and the caller may read, and its epoch.
    fn led_replica(
        &self,
        caller: &Caller,
        id: TopicIdPartition,
    ) -> Result<(Arc<Replica>, ottla_model::LeaderEpoch), PartitionError> {
        self.permit_topic(caller, Operation::Read, at(id).topic)?;
        let image = self.image.current();
        let replica = self.replica(&image, at(id))?;
        // A member has an assignment, so a lower level is stale metadata.
        let can_serve = replica.is_writable() && image.level() >= LEVEL_0_3;
        match replica.fetch_bounds(None) {
            Ok(bounds) if can_serve => Ok((replica, bounds.leader_epoch)),
            _ => Err(self.share_error(id, ErrorCode::NotLeaderOrFollower)),
        }
    }

    /// The share partition of the current leader epoch. A new one begins to load its state.
    fn share_partition(
        &self,
        caller: &Caller,
        group: &Name,
        id: TopicIdPartition,
    ) -> Result<Arc<Led>, PartitionError> {
        let (replica, epoch) = self.led_replica(caller, id)?;
        let mut groups = self.shares.groups.lock();
        let of_group = groups.entry(group.clone()).or_insert_with(|| {
            let group = Arc::new(LedGroup::new(self, group));
            self.shares.new_groups.lock().push(Arc::clone(&group));
            self.shares.has_new_groups.notify_one();
            OfGroup {
                group,
                partitions: BTreeMap::new(),
            }
        });
        if let Some(known) = of_group.partitions.get(&id) {
            if known.is_current(&replica, epoch) {
                return Ok(Arc::clone(known));
            }
            known.end(ErrorCode::NotLeaderOrFollower);
        }
        let led = Led::new(&of_group.group, replica, epoch);
        of_group.partitions.insert(id, Arc::clone(&led));
        Ok(led)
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
