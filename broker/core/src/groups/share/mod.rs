//! Share groups at their coordinator (KIP-932): the members, which partitions each reads, and the
//! progress that the partitions' leaders store. Members share partitions, so nothing is revoked.

mod assignor;
mod members;
mod state;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ottla_model::{ErrorCode, Instant, TopicId, TopicIdPartition};

use super::consumer::Refused;
use super::{ClientName, Effects, Group, Groups, Name, Partitions, Record, partitions};
pub use members::ShareHeartbeat;
pub use state::{ShareState, StateCall, StateReply};

/// A change of a share group. A missing value deletes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareRecord {
    Group(Option<ShareEpoch>),
    Member(Name, Option<ShareMember>),
    State(TopicIdPartition, Option<ShareState>),
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShareEpoch {
    pub epoch: i32,
    /// The subscribed topics in this epoch, with their numbers of partitions.
    pub topics: BTreeMap<TopicId, i32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShareMember {
    pub rack: Option<Name>,
    pub client: ClientName,
    /// Ascending.
    pub topics: Vec<Name>,
    /// It gets all partitions of its topics, whatever other members get.
    pub takes_all: bool,
    pub epoch: i32,
    pub previous_epoch: i32,
    pub assigned: Partitions,
}

#[derive(Debug, Clone, Default)]
pub struct ShareGroup {
    current: ShareEpoch,
    members: BTreeMap<Name, ShareMember>,
    session_ends: BTreeMap<Name, Instant>,
    /// The assignments of the current epoch, once a heartbeat has needed them.
    targets: Option<BTreeMap<Name, Partitions>>,
    states: BTreeMap<TopicIdPartition, ShareState>,
}

impl ShareGroup {
    pub fn epoch(&self) -> i32 {
        self.current.epoch
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    pub fn states(&self) -> &BTreeMap<TopicIdPartition, ShareState> {
        &self.states
    }

    fn replay(&mut self, record: &ShareRecord) {
        match record.clone() {
            ShareRecord::Group(value) => {
                (self.current, self.targets) = (value.unwrap_or_default(), None);
            }
            ShareRecord::Member(id, Some(value)) => drop(self.members.insert(id, value)),
            ShareRecord::Member(id, None) => {
                self.members.remove(&id);
                self.session_ends.remove(&id);
            }
            ShareRecord::State(id, Some(value)) => drop(self.states.insert(id, value)),
            ShareRecord::State(id, None) => drop(self.states.remove(&id)),
        }
    }

    fn write(&mut self, record: ShareRecord, effects: &mut Effects) {
        self.replay(&record);
        effects.record(Record::Share {
            group: effects.group(),
            record,
        });
    }

    /// Every member has an epoch and a session, and the target assignment has exactly the
    /// partitions of the subscribed topics.
    pub(super) fn check_invariants(&self) {
        assert!(
            self.session_ends.keys().eq(self.members.keys()),
            "the sessions are not those of the members"
        );
        for (id, member) in &self.members {
            assert!(member.epoch > 0, "member {id} has no epoch");
            assert!(member.topics.is_sorted(), "the topics of {id} are unsorted");
        }
        if let Some(targets) = &self.targets {
            let targeted = BTreeSet::from_iter(targets.values().flat_map(partitions::iter));
            let topics = self.current.topics.iter();
            let all = topics.flat_map(|(topic, count)| (0..*count).map(|index| (*topic, index)));
            assert_eq!(targeted, all.collect(), "the target assignment is stale");
        }
    }

    /// Deletes a group without members.
    pub(super) fn write_end(mut self, name: &Name, effects: &mut Effects) {
        effects.set_group(name);
        self.delete_states(|_| true, effects);
        self.write(ShareRecord::Group(None), effects);
    }
}

impl Groups {
    /// After compaction the records of a group come in any order, so each value creates it.
    pub(super) fn replay_share(&mut self, name: &Name, record: &ShareRecord) {
        let known = self.groups.get_mut(name);
        match (known, record) {
            (Some(Group::Share(_)), ShareRecord::Group(None)) => drop(self.groups.remove(name)),
            (Some(Group::Share(group)), _) => group.replay(record),
            (
                _,
                ShareRecord::Group(None)
                | ShareRecord::Member(_, None)
                | ShareRecord::State(_, None),
            ) => {}
            _ => {
                let mut group = ShareGroup::default();
                group.replay(record);
                self.groups.insert(name.clone(), Group::Share(group));
            }
        }
    }

    pub fn share_group(&self, name: &str) -> Option<&ShareGroup> {
        match self.groups.get(name) {
            Some(Group::Share(group)) => Some(group),
            _ => None,
        }
    }

    pub(super) fn share_groups(&self) -> impl Iterator<Item = (&Name, &ShareGroup)> {
        self.groups
            .keys()
            .filter_map(|name| Some((name, self.share_group(name)?)))
    }

    /// The share group that a step is about. It is created only if no other group has the name.
    fn share_mut(
        &mut self,
        name: &Name,
        may_create: bool,
        effects: &mut Effects,
    ) -> Result<&mut ShareGroup, Refused> {
        effects.set_group(name);
        let is_free = !self.groups.contains_key(name)
            && self.offsets.of(name).is_none()
            && self.unstable.of(name).next().is_none();
        if is_free && may_create {
            let mut group = ShareGroup::default();
            group.write(ShareRecord::Group(Some(ShareEpoch::default())), effects);
            self.groups.insert(name.clone(), Group::Share(group));
        }
        match self.groups.get_mut(name) {
            Some(Group::Share(group)) => Ok(group),
            _ if is_free => Err((
                ErrorCode::GroupIdNotFound,
                format!("there is no share group {name}"),
            )),
            _ => Err((
                ErrorCode::GroupIdNotFound,
                format!("group {name} is not a share group"),
            )),
        }
    }
}
