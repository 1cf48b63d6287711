//! A streams group as people and interactive queries see it.

use super::assignor::ASSIGNOR;
use super::record::MemberValue;
use super::request::EndpointPartitions;
use super::tasks::{TaskOffsets, Tasks};
use super::topology::{Layout, Topology};
use super::{Member, StreamsGroup};
use crate::groups::partitions::union;
use crate::groups::record::{Name, Partitions};
use crate::groups::request::{
    GroupDescription, GroupState, GroupSummary, HistoryEntry, MemberDescription, Topics,
};
use crate::groups::{Group, Groups};

/// A group with its tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    pub state: GroupState,
    pub epoch: i32,
    pub assignment_epoch: i32,
    /// Once it is ready, its internal topics have their numbers of partitions.
    pub topology: Topology,
    pub members: Vec<DescribedMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMember {
    pub id: Name,
    pub epoch: i32,
    pub value: MemberValue,
    pub assigned: Tasks,
    pub target: Tasks,
    pub task_offsets: TaskOffsets,
    pub task_end_offsets: TaskOffsets,
}

impl Groups {
    /// `None` if there is no streams group of this name.
    pub fn describe_streams(&self, name: &str, topics: &dyn Topics) -> Option<Description> {
        let Some(Group::Streams(group)) = self.groups.get(name) else {
            return None;
        };
        let mut topology = group.topology.as_deref().cloned().unwrap_or_default();
        if let Ok(layout) = topology.layout(topics) {
            for it in &mut topology.subtopologies {
                for topic in it
                    .repartition_sources
                    .iter_mut()
                    .chain(&mut it.changelog_topics)
                {
                    topic.partitions = layout.partitions_of(&topic.name);
                }
            }
        }
        let members = group.members.iter().map(|(id, it)| DescribedMember {
            id: id.clone(),
            epoch: it.current.epoch,
            value: it.value.clone(),
            assigned: it.current.assigned.clone(),
            target: it.target.clone(),
            task_offsets: it.task_offsets.clone(),
            task_end_offsets: it.task_end_offsets.clone(),
        });
        Some(Description {
            state: group.state(),
            epoch: group.value.epoch,
            assignment_epoch: group.target_epoch,
            topology,
            members: members.collect(),
        })
    }
}

impl StreamsGroup {
    pub fn state(&self) -> GroupState {
        let is_settled =
            |it: &Member| it.current.epoch == self.target_epoch && it.current.assigned == it.target;
        if self.is_empty() {
            GroupState::Empty
        } else if self.value.tasks.is_none() {
            GroupState::NotReady
        } else if self.target_epoch < self.value.epoch {
            GroupState::Assigning
        } else if self.members.values().all(is_settled) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    /// The partitions that the active ones of these tasks read.
    fn read_by(&self, tasks: &Tasks, topics: &dyn Topics) -> Partitions {
        let read = self
            .topology
            .as_ref()
            .map(|it| it.partitions(&tasks.active, topics));
        read.unwrap_or_default()
    }

    /// The partitions that members read.
    pub fn held(&self, topics: &dyn Topics) -> Partitions {
        let each = self
            .members
            .values()
            .map(|it| self.read_by(&it.current.assigned, topics));
        each.fold(Partitions::new(), |all, it| union(all, &it))
    }

    /// The group as one of consumers, whose partitions are those that their active tasks read.
    pub fn describe(
        &self,
        summary: GroupSummary,
        history: Vec<HistoryEntry>,
        topics: &dyn Topics,
    ) -> GroupDescription {
        let members = self.members.iter().map(|(id, it)| MemberDescription {
            id: id.clone(),
            instance: it.value.instance.clone(),
            rack: it.value.rack.clone(),
            client: it.value.client.clone(),
            epoch: it.current.epoch,
            assigned: self.read_by(&it.current.assigned, topics),
            target: self.read_by(&it.target, topics),
            ..MemberDescription::default()
        });
        let topology = self
            .topology
            .as_ref()
            .filter(|_| summary.state == GroupState::NotReady);
        let not_ready = topology.and_then(|it| it.layout(topics).err());
        GroupDescription {
            not_ready_reason: not_ready.map(|it| it.status.detail),
            summary,
            epoch: self.value.epoch,
            assignment_epoch: self.target_epoch,
            protocol: Name::from(ASSIGNOR),
            members: members.collect(),
            history,
        }
    }

    /// Stands for the result of [`StreamsGroup::endpoints`]; 0 if that is empty. Clients only echo
    /// it, so it can be a hash, which means the same to every coordinator.
    pub(super) fn endpoints_epoch(&self, layout: Option<&Layout>) -> i32 {
        if self.endpoints_hash == 0 {
            return 0;
        }
        let partitions = layout.iter().flat_map(|it| it.partitions.values());
        let sum = partitions.fold(self.endpoints_hash as i32, |sum, it| sum.wrapping_add(*it));
        (sum & i32::MAX).max(1)
    }

    pub(super) fn endpoints(&self, topics: &dyn Topics) -> Vec<EndpointPartitions> {
        let each = self.members.values().filter_map(|it| {
            let (topology, assigned) = (self.topology.as_ref()?, &it.current.assigned);
            Some(EndpointPartitions {
                endpoint: it.value.endpoint.clone()?,
                active: topology.partitions(&assigned.active, topics),
                standby: topology.partitions(&assigned.standby, topics),
            })
        });
        each.collect()
    }
}
