//! A group of Kafka Streams whose tasks the coordinator assigns (KIP-1071).
//!
//! Epochs and reconciliation are as in a consumer group, with tasks instead of partitions. The
//! tasks follow from the topology that the first member brings, once its topics exist. An active
//! task has one owner, and a process has at most one copy of a task.

mod assignment;
mod assignor;
mod heartbeat;
mod record;
mod request;
mod tasks;
#[cfg(test)]
mod tests;
mod topology;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use ottla_model::config::GroupConfig;
use ottla_model::{ErrorCode, Instant};

use super::consumer::LEAVES_FOR_A_WHILE;
use super::effects::Effects;
use super::record::{Name, Record};
use super::request::Commit;
use super::{Group, Groups};
pub use assignor::ASSIGNOR;
pub use record::{CurrentValue, Endpoint, GroupValue, MemberValue, StreamsRecord};
pub use request::{EndpointPartitions, Heartbeat, Response, Status, StatusCode};
pub use tasks::{Task, TaskCounts, TaskOffsets, Tasks};
pub use topology::{CopartitionGroup, InternalTopic, Subtopology, Topology};
pub use view::{DescribedMember, Description};

#[derive(Debug, Clone, Default)]
struct Member {
    value: MemberValue,
    current: CurrentValue,
    target: Tasks,
    /// As the member last reported them. They are not recorded.
    task_offsets: TaskOffsets,
    task_end_offsets: TaskOffsets,
    session_end: Instant,
    /// When the member must have given up the tasks that others are to have.
    revoke_until: Option<Instant>,
    /// When this coordinator took over, until the member sends it a heartbeat.
    inherited_at: Option<Instant>,
}

impl Member {
    /// Whether it is a static member that has left and may return.
    fn is_away(&self) -> bool {
        self.current.epoch == LEAVES_FOR_A_WHILE
    }

    /// Starts the rebalance timeout if the member has tasks to give up.
    fn await_revocation(&mut self, now: Instant) {
        let timeout = u64::try_from(self.value.rebalance_timeout_ms).unwrap_or(0);
        let until = now + Duration::from_millis(timeout);
        self.revoke_until = (!self.current.revoking.is_empty()).then_some(until);
    }

    fn held(&self) -> impl Iterator<Item = &Task> {
        (self.current.assigned.iter()).chain(self.current.revoking.iter())
    }

    fn holds_active(&self, task: &Task) -> bool {
        self.current.assigned.active.contains(task) || self.current.revoking.active.contains(task)
    }

    /// A hash of what other members learn of it for interactive queries; 0 without an endpoint.
    fn endpoint_hash(&self) -> u64 {
        self.value.endpoint.as_ref().map_or(0, |endpoint| {
            let mut hasher = DefaultHasher::new();
            (endpoint, &self.current.assigned).hash(&mut hasher);
            hasher.finish()
        })
    }
}

/// The state of one group.
#[derive(Debug, Clone, Default)]
pub(super) struct StreamsGroup {
    value: GroupValue,
    target_epoch: i32,
    topology: Option<Arc<Topology>>,
    members: BTreeMap<Name, Member>,
    /// The members that have each task, in any role.
    holders: BTreeMap<Task, BTreeSet<Name>>,
    /// The sum of the members' endpoint hashes.
    endpoints_hash: u64,
    /// No target assignment is computed before this time.
    assign_from: Instant,
}

impl Groups {
    pub(super) fn replay_streams(&mut self, name: &Name, record: &StreamsRecord) {
        match (self.groups.get_mut(name), record) {
            (Some(Group::Streams(_)), StreamsRecord::Group(None)) => drop(self.groups.remove(name)),
            (Some(Group::Streams(group)), _) => group.replay(record),
            // A tombstone creates no group: compaction may have removed everything else of it.
            _ if record.is_tombstone() => {}
            _ => {
                let mut group = StreamsGroup::default();
                group.replay(record);
                self.groups.insert(name.clone(), Group::Streams(group));
            }
        }
    }
}

impl StreamsGroup {
    pub fn epoch(&self) -> i32 {
        self.value.epoch
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// After compaction, records come in any order: each of a member's records adds the member.
    fn replay(&mut self, record: &StreamsRecord) {
        let adds = !record.is_tombstone();
        match record.clone() {
            StreamsRecord::Group(value) => self.value = value.unwrap_or_default(),
            StreamsRecord::Topology(topology) => self.topology = topology,
            StreamsRecord::TargetEpoch(epoch) => self.target_epoch = epoch.unwrap_or(0),
            StreamsRecord::Member(id, None) => drop(self.take(&id)),
            StreamsRecord::Member(id, Some(value)) => self.change(id, adds, |it| it.value = value),
            StreamsRecord::Target(id, tasks) => {
                self.change(id, adds, |it| it.target = tasks.unwrap_or_default());
            }
            StreamsRecord::Current(id, value) => {
                self.change(id, adds, |it| it.current = value.unwrap_or_default());
            }
        }
    }

    /// Takes a member out of the group and its indexes.
    fn take(&mut self, id: &Name) -> Option<Member> {
        let member = self.members.remove(id)?;
        self.endpoints_hash = self.endpoints_hash.wrapping_sub(member.endpoint_hash());
        for task in member.held() {
            let mut holders = self.holders.remove(task).unwrap_or_default();
            holders.remove(id);
            if !holders.is_empty() {
                self.holders.insert(task.clone(), holders);
            }
        }
        Some(member)
    }

    fn change(&mut self, id: Name, adds: bool, change: impl FnOnce(&mut Member)) {
        let Some(mut member) = self.take(&id).or_else(|| adds.then(Member::default)) else {
            return;
        };
        change(&mut member);
        self.endpoints_hash = self.endpoints_hash.wrapping_add(member.endpoint_hash());
        for task in member.held() {
            self.holders
                .entry(task.clone())
                .or_default()
                .insert(id.clone());
        }
        self.members.insert(id, member);
    }

    fn write(&mut self, record: StreamsRecord, effects: &mut Effects) {
        self.replay(&record);
        let group = effects.group();
        effects.record(Record::Streams { group, record });
    }

    /// Begins a new epoch with this value. It is written before the change that it is for, so a log
    /// that ends between the two still leads to a new assignment.
    fn raise_epoch(&mut self, mut value: GroupValue, why: String, effects: &mut Effects) {
        value.epoch = self.value.epoch.max(self.target_epoch) + 1;
        effects.note(&effects.group(), value.epoch, why);
        self.write(StreamsRecord::Group(Some(value)), effects);
    }

    /// Writes the tombstones of a member.
    fn remove(&mut self, id: &Name, effects: &mut Effects) {
        self.write(StreamsRecord::Current(id.clone(), None), effects);
        self.write(StreamsRecord::Target(id.clone(), None), effects);
        self.write(StreamsRecord::Member(id.clone(), None), effects);
    }

    /// Writes the tombstones of a group without members.
    pub fn write_end(name: &Name, effects: &mut Effects) {
        use StreamsRecord::{Group, TargetEpoch, Topology};
        for record in [TargetEpoch(None), Topology(None), Group(None)] {
            let group = name.clone();
            effects.record(Record::Streams { group, record });
        }
    }

    /// Begins the sessions of all members, under a new coordinator.
    pub fn take_over(&mut self, now: Instant, config: &GroupConfig) {
        for member in self.members.values_mut() {
            member.session_end = now + config.streams_session_timeout;
            member.await_revocation(now);
            member.inherited_at = Some(now);
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        let members = self.members.values();
        let ends = members.flat_map(|it| it.revoke_until.into_iter().chain([it.session_end]));
        ends.min()
    }

    /// Removes members whose session or rebalance timeout has passed.
    pub fn tick(&mut self, now: Instant, effects: &mut Effects) {
        let gone = self.members.iter().filter_map(|(id, member)| {
            let why = match member.revoke_until {
                _ if member.session_end <= now => "was not heard in time",
                Some(until) if until <= now => "did not give up its tasks in time",
                _ => return None,
            };
            Some((id.clone(), why))
        });
        for (id, why) in gone.collect::<Vec<_>>() {
            self.raise_epoch(self.value.clone(), format!("member {id} {why}"), effects);
            self.remove(&id, effects);
        }
    }

    /// The topics that members read.
    pub fn subscribed(&self) -> BTreeSet<Name> {
        let topology = self.topology.iter().filter(|_| !self.is_empty());
        let subtopologies = topology.flat_map(|it| &it.subtopologies);
        subtopologies
            .flat_map(Subtopology::inputs)
            .cloned()
            .collect()
    }

    /// Whether a member may commit offsets. An earlier epoch holds for the active tasks that it has
    /// had since then (KIP-1251).
    pub fn check_commit(&self, commit: &Commit) -> Result<(), ErrorCode> {
        let epoch = commit.at.generation;
        if let Some(member) = self.members.get(&commit.at.member)
            && let Some(topology) = &self.topology
            && epoch < member.current.epoch
        {
            let all = topology.subtopologies.iter();
            let readers = all.flat_map(|it| it.inputs().map(move |topic| (topic, &it.id)));
            let readers: BTreeMap<_, _> = readers.collect();
            if commit.offsets.iter().all(|it| {
                let task = readers
                    .get(&it.topic)
                    .map(|id| (Name::clone(id), it.partition));
                let since = task.and_then(|task| member.current.assignment_epochs.get(&task));
                since.is_some_and(|since| *since <= epoch)
            }) {
                return Ok(());
            }
        }
        self.check_member_epoch(&commit.at.member, epoch)
    }

    /// Whether a member asks with its current epoch, or a client of a group without members.
    pub fn check_member_epoch(&self, member: &Name, epoch: i32) -> Result<(), ErrorCode> {
        match self.members.get(member) {
            None if epoch < 0 && self.is_empty() => Ok(()),
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.current.epoch == epoch => Ok(()),
            Some(_) => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    /// No task is active twice.
    pub fn check_invariants(&self) {
        for (task, holders) in &self.holders {
            let active = holders
                .iter()
                .filter(|id| self.members[*id].holds_active(task));
            assert!(
                active.count() <= 1,
                "{task:?} is active in several of {holders:?}"
            );
        }
    }

    /// `holders` has what the members hold, after any sequence of records.
    pub fn check_indexes(&self) {
        let held: usize = self
            .members
            .values()
            .map(|it| BTreeSet::from_iter(it.held()).len())
            .sum();
        assert_eq!(
            held,
            self.holders.values().map(BTreeSet::len).sum::<usize>()
        );
    }
}
