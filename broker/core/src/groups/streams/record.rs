//! What a coordinator writes of a streams group.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::tasks::{Task, TaskCounts, Tasks};
use super::topology::Topology;
use crate::groups::record::Name;
use crate::groups::request::ClientName;

/// A change of one group. Names are ids of members. A missing value deletes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamsRecord {
    Group(Option<GroupValue>),
    Topology(Option<Arc<Topology>>),
    /// The epoch for which the target assignments were computed.
    TargetEpoch(Option<i32>),
    Member(Name, Option<MemberValue>),
    /// The tasks that a member is to have.
    Target(Name, Option<Tasks>),
    /// The tasks that a member has.
    Current(Name, Option<CurrentValue>),
}

impl StreamsRecord {
    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            StreamsRecord::Group(None)
                | StreamsRecord::Topology(None)
                | StreamsRecord::TargetEpoch(None)
                | StreamsRecord::Member(_, None)
                | StreamsRecord::Target(_, None)
                | StreamsRecord::Current(_, None)
        )
    }
}

/// The epoch of a group, and what is assigned in it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupValue {
    pub epoch: i32,
    /// `None` while topics are missing or wrongly partitioned.
    pub tasks: Option<TaskCounts>,
    pub standby_replicas: usize,
    /// The member that asked all others to shut down.
    pub shutdown_by: Option<Name>,
}

/// What a member says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberValue {
    pub instance: Option<Name>,
    pub rack: Option<Name>,
    pub client: ClientName,
    pub rebalance_timeout_ms: i32,
    pub topology_epoch: i32,
    /// The members of one process share their state directory.
    pub process: Name,
    pub endpoint: Option<Endpoint>,
    pub tags: BTreeMap<Name, Name>,
}

/// Where a process answers interactive queries.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Endpoint {
    pub host: Name,
    pub port: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CurrentValue {
    /// -2 while a static member is away.
    pub epoch: i32,
    /// The epoch that the member still has if it missed a response.
    pub previous_epoch: i32,
    pub assigned: Tasks,
    /// Tasks that the member still has to give up.
    pub revoking: Tasks,
    /// For each active task of both sets, the member epoch in which it was assigned.
    pub assignment_epochs: BTreeMap<Task, i32>,
}
