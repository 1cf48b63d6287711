//! The stored progress of share groups. Leaders read and write it, and administrators replace it
//! while the group has no members.

use ottla_model::mirror::GroupOutcome;
use ottla_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition};

use super::{ShareGroup, ShareRecord};
use crate::groups::consumer::Refused;
use crate::groups::{Context, Effects, Group, Groups, Name, NewOffset, Topics, limits};
use crate::share::{Progress, WriteStamp};

/// What is stored for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareState {
    pub topic: Name,
    /// Random, and new whenever the progress is set from outside. It fences leaders that have the
    /// earlier one, also after the group was deleted and created again.
    pub state_epoch: i64,
    /// Of the last call of a leader.
    pub stamp: WriteStamp,
    /// `None` until a leader has applied `share.auto.offset.reset`.
    pub progress: Option<Progress>,
}

/// A leader reads the state, or writes progress for the state epoch that it has read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateCall {
    pub id: TopicIdPartition,
    pub stamp: WriteStamp,
    pub write: Option<(i64, Progress)>,
}

/// The state epoch, and for a read the progress.
pub type StateReply = Result<(i64, Option<Progress>), ErrorCode>;

impl ShareGroup {
    fn reset(
        &mut self,
        context: &Context<'_>,
        topic: &Name,
        id: TopicIdPartition,
        start: Option<Offset>,
        effects: &mut Effects,
    ) {
        let state = ShareState {
            topic: topic.clone(),
            state_epoch: context.random as i64,
            stamp: self.states.get(&id).map_or(
                WriteStamp {
                    leader_epoch: LeaderEpoch(0),
                    serial: 0,
                },
                |it| it.stamp,
            ),
            progress: start.map(Progress::at),
        };
        self.write(ShareRecord::State(id, Some(state)), effects);
    }

    /// Gives the partitions of a topic a state. One that was added since the group began to read
    /// the topic starts at its first record, which `latest` would skip.
    pub(super) fn initialize(
        &mut self,
        context: &Context<'_>,
        name: &Name,
        topic: TopicId,
        count: i32,
        effects: &mut Effects,
    ) {
        let id = |index| TopicIdPartition::new(topic, PartitionIndex(index));
        let known = self
            .current
            .topics
            .get(&topic)
            .copied()
            .filter(|_| self.states.contains_key(&id(0)));
        for index in 0..count {
            if !self.states.contains_key(&id(index)) {
                let start = known.filter(|it| index >= *it).map(|_| Offset::ZERO);
                self.reset(context, name, id(index), start, effects);
            }
        }
    }

    /// Returns whether there were any.
    pub(super) fn delete_states(
        &mut self,
        mut deletes: impl FnMut(TopicId) -> bool,
        effects: &mut Effects,
    ) -> bool {
        let ids = Vec::from_iter(self.states.keys().copied().filter(|it| deletes(it.topic)));
        for id in &ids {
            self.write(ShareRecord::State(*id, None), effects);
        }
        !ids.is_empty()
    }

    /// A read is a write, too: it fences earlier leaders, and a replaced coordinator cannot commit
    /// it.
    fn call(&mut self, call: StateCall, effects: &mut Effects) -> StateReply {
        let known = self
            .states
            .get(&call.id)
            .ok_or(ErrorCode::FencedStateEpoch)?;
        if call.stamp < known.stamp {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        let (progress, read) = match call.write {
            Some((epoch, _)) if epoch != known.state_epoch => {
                return Err(ErrorCode::FencedStateEpoch);
            }
            Some((_, progress)) => (Some(progress), None),
            None => (known.progress.clone(), known.progress.clone()),
        };
        let (topic, state_epoch) = (known.topic.clone(), known.state_epoch);
        let state = ShareState {
            topic,
            state_epoch,
            stamp: call.stamp,
            progress,
        };
        self.write(ShareRecord::State(call.id, Some(state)), effects);
        Ok((state_epoch, read))
    }
}

impl Groups {
    pub fn share_state(
        &mut self,
        name: &Name,
        calls: Vec<StateCall>,
        effects: &mut Effects,
    ) -> Vec<StateReply> {
        match self.share_mut(name, false, effects) {
            Ok(group) => calls
                .into_iter()
                .map(|it| group.call(it, effects))
                .collect(),
            Err(_) => vec![Err(ErrorCode::FencedStateEpoch); calls.len()],
        }
    }

    fn empty_share_group(
        &mut self,
        name: &Name,
        may_create: bool,
        effects: &mut Effects,
    ) -> Result<&mut ShareGroup, Refused> {
        if !limits::is_group_id(name) {
            return Err((
                ErrorCode::InvalidGroupId,
                "a group id must have 1 to 32767 bytes".to_owned(),
            ));
        }
        let group = self.share_mut(name, may_create, effects)?;
        match group.members.is_empty() {
            true => Ok(group),
            false => Err((
                ErrorCode::NonEmptyGroup,
                format!("group {name} has members; stop them first"),
            )),
        }
    }

    /// Sets start offsets, and forgets what was delivered. -1 applies `share.auto.offset.reset`
    /// anew. One result for each.
    pub fn alter_share_offsets(
        &mut self,
        context: &Context<'_>,
        name: &Name,
        offsets: &[(Name, i32, i64)],
        effects: &mut Effects,
    ) -> Result<Vec<Result<(), ErrorCode>>, Refused> {
        let group = self.empty_share_group(name, true, effects)?;
        let results = offsets.iter().map(|(topic, index, offset)| {
            let known = context
                .topics
                .by_name(topic)
                .filter(|(_, count)| (0..*count).contains(index));
            let (id, _) = known.ok_or(ErrorCode::UnknownTopicOrPartition)?;
            if *offset < -1 {
                return Err(ErrorCode::InvalidRequest);
            }
            let start = (*offset >= 0).then_some(Offset(*offset));
            group.reset(
                context,
                topic,
                TopicIdPartition::new(id, PartitionIndex(*index)),
                start,
                effects,
            );
            Ok(())
        });
        let results = Vec::from_iter(results);
        let count = results.iter().flatten().count();
        if count > 0 {
            effects.note(
                name,
                group.epoch(),
                format!("{count} of its start offsets were set from outside"),
            );
        }
        Ok(results)
    }

    /// Takes the start offsets of a restore point.
    pub fn restore_share_offsets(
        &mut self,
        context: &Context<'_>,
        name: &Name,
        offsets: Vec<NewOffset>,
        effects: &mut Effects,
    ) -> GroupOutcome {
        let offsets = Vec::from_iter(
            offsets
                .into_iter()
                .map(|it| (it.topic, it.partition, it.offset)),
        );
        let failed = match self.alter_share_offsets(context, name, &offsets, effects) {
            Ok(results) => results.into_iter().find_map(Result::err),
            Err((ErrorCode::NonEmptyGroup, _)) => return GroupOutcome::HasMembers,
            Err((code, _)) => Some(code),
        };
        failed.map_or(GroupOutcome::Synced, GroupOutcome::Failed)
    }

    /// One result for each topic.
    pub fn delete_share_offsets(
        &mut self,
        context: &Context<'_>,
        name: &Name,
        topics: &[Name],
        effects: &mut Effects,
    ) -> Result<Vec<Result<(), ErrorCode>>, Refused> {
        let group = self.empty_share_group(name, false, effects)?;
        let results = topics.iter().map(|topic| {
            let id = context.topics.by_name(topic).map(|(id, _)| id);
            match group.delete_states(|it| Some(it) == id, effects) {
                true => Ok(()),
                false => Err(ErrorCode::UnknownTopicOrPartition),
            }
        });
        Ok(results.collect())
    }

    pub(in crate::groups) fn delete_share_states_of_deleted_topics(
        &mut self,
        topics: &dyn Topics,
        effects: &mut Effects,
    ) {
        for (name, group) in &mut self.groups {
            if let Group::Share(group) = group {
                let mut last = None;
                let is_deleted = |id| {
                    last.take_if(|(known, _)| *known != id);
                    last.get_or_insert_with(|| (id, topics.name_of(id).is_none()))
                        .1
                };
                effects.set_group(name);
                group.delete_states(is_deleted, effects);
            }
        }
    }
}
