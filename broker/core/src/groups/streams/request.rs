//! The heartbeat of a member, and its response.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_model::ErrorCode;

use super::record::{Endpoint, MemberValue};
use super::tasks::{Task, TaskOffsets, Tasks};
use super::topology::{InternalTopic, Topology};
use crate::groups::consumer::{LEAVES_FOR_A_WHILE, Refused};
use crate::groups::limits::{self, member_bytes};
use crate::groups::record::{Name, Partitions};
use crate::groups::request::ClientName;

const TAG_BYTES_MAX: usize = 64 << 10;

/// `None` means as before.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Heartbeat {
    pub group: Name,
    pub member: Name,
    /// 0 to join, -1 to leave, -2 to leave for a while as a static member.
    pub epoch: i32,
    /// That of the last response.
    pub endpoints_epoch: i32,
    pub instance: Option<Name>,
    pub rack: Option<Name>,
    pub client: ClientName,
    pub rebalance_timeout_ms: Option<i32>,
    pub topology: Option<Arc<Topology>>,
    pub active_tasks: Option<BTreeSet<Task>>,
    pub standby_tasks: Option<BTreeSet<Task>>,
    pub warmup_tasks: Option<BTreeSet<Task>>,
    pub process: Option<Name>,
    pub endpoint: Option<Endpoint>,
    pub tags: Option<BTreeMap<Name, Name>>,
    pub task_offsets: Option<TaskOffsets>,
    pub task_end_offsets: Option<TaskOffsets>,
    /// Asks all members to shut down.
    pub shutdown: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Response {
    pub epoch: i32,
    pub statuses: Vec<Status>,
    /// `None` if they are as before.
    pub tasks: Option<Tasks>,
    pub endpoints_epoch: i32,
    /// `None` if they are as before.
    pub endpoints: Option<Vec<EndpointPartitions>>,
    /// Internal topics to create on the member's behalf.
    pub missing_topics: Vec<InternalTopic>,
}

/// A member that answers interactive queries, with the input partitions of its tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointPartitions {
    pub endpoint: Endpoint,
    pub active: Partitions,
    pub standby: Partitions,
}

/// A condition that a member is told with each response while it lasts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub code: StatusCode,
    pub detail: String,
}

/// With Kafka's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

impl Heartbeat {
    /// Refuses a heartbeat that no group would take.
    pub(super) fn check(&self) -> Result<(), Refused> {
        if let Some(fault) = self.fault() {
            return Err((ErrorCode::InvalidRequest, fault.to_owned()));
        }
        let checked = self.topology.as_ref().map_or(Ok(()), |it| it.check());
        checked.map_err(|why| (ErrorCode::StreamsInvalidTopology, why))
    }

    fn fault(&self) -> Option<&'static str> {
        let ids = [&self.group, &self.member].into_iter();
        let mut ids = ids.chain(&self.instance).chain(&self.rack);
        let host = self.endpoint.iter().map(|it| &it.host);
        let tags = self.tags.iter().flatten().flat_map(|(key, it)| [key, it]);
        let lists = [&self.active_tasks, &self.standby_tasks, &self.warmup_tasks];
        let mut subtopologies = self.topology.iter().flat_map(|it| &it.subtopologies);
        let joins = self.epoch == 0;
        Some(if !ids.all(|it| limits::is_group_id(it)) {
            "the ids of group, member, instance and rack must have 1 to 32767 bytes"
        } else if !limits::fit(host.chain(&self.process)) {
            "the process id and the endpoint's host may have 32767 bytes"
        } else if member_bytes(tags, &[]) > TAG_BYTES_MAX {
            "the client tags exceed 64 KiB"
        } else if self.epoch < LEAVES_FOR_A_WHILE {
            "the member epoch must be at least -2"
        } else if self.epoch == LEAVES_FOR_A_WHILE && self.instance.is_none() {
            "only a member with an instance id can leave with epoch -2"
        } else if joins && self.rebalance_timeout_ms.is_none() {
            "a member must join with a rebalance timeout"
        } else if joins && self.owned().is_none_or(|it| !it.is_empty()) {
            "a member must join with empty lists of tasks"
        } else if lists.iter().any(|it| it.is_some() != lists[0].is_some()) {
            "active, standby and warm-up tasks must be sent together"
        } else if joins != self.topology.is_some() {
            "a member must send its topology when it joins, and only then"
        } else if subtopologies.any(|it| !it.source_patterns.is_empty()) {
            "group.protocol=streams does not support patterns of source topics"
        } else {
            return None;
        })
    }

    /// The tasks that the member has now. A warm-up task is a kind of standby task.
    pub(super) fn owned(&self) -> Option<Tasks> {
        Some(Tasks {
            active: self.active_tasks.clone()?,
            standby: self.standby_tasks.as_ref()? | self.warmup_tasks.as_ref()?,
        })
    }

    /// What is recorded of the member after this heartbeat.
    pub(super) fn member_value(&self, known: Option<&MemberValue>) -> MemberValue {
        let known = known.filter(|_| self.epoch != 0);
        let known = known.cloned().unwrap_or_default();
        let topology_epoch = self.topology.as_ref().map(|it| it.epoch);
        MemberValue {
            instance: self.instance.clone().or(known.instance),
            rack: self.rack.clone().or(known.rack),
            client: self.client.clone(),
            rebalance_timeout_ms: self
                .rebalance_timeout_ms
                .unwrap_or(known.rebalance_timeout_ms),
            topology_epoch: topology_epoch.unwrap_or(known.topology_epoch),
            process: self.process.clone().unwrap_or(known.process),
            endpoint: self.endpoint.clone().or(known.endpoint),
            tags: self.tags.clone().unwrap_or(known.tags),
        }
    }
}
