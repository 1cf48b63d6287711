//! Who may commit which offsets, and how they are read back.

use ottla_model::ErrorCode;

use super::effects::Effects;
use super::history::set_from_outside;
use super::limits;
use super::record::{CommittedOffset, Name, Record};
use super::request::{Commit, NamedPartitions, NewOffset};
use super::{Context, Group, Groups, ListedOffset};

impl NewOffset {
    /// The offset as it is stored, if the partition exists.
    pub(super) fn checked(&self, context: &Context<'_>) -> Result<CommittedOffset, ErrorCode> {
        if self.metadata.len() > context.settings.cluster().offset_metadata_bytes_max {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        let known = context.topics.by_name(&self.topic);
        if known.is_none_or(|(_, count)| !(0..count).contains(&self.partition)) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        Ok(CommittedOffset {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.clone(),
            committed_at: context.wall,
            topic_id: known.map(|(id, _)| id),
        })
    }
}

impl Commit {
    /// The results of a commit that its group refuses. As in Kafka, an unknown partition says so.
    pub(super) fn refused(
        &self,
        context: &Context<'_>,
        code: ErrorCode,
    ) -> Vec<Result<(), ErrorCode>> {
        let results = self.offsets.iter().map(|new| match new.checked(context) {
            Err(unknown @ ErrorCode::UnknownTopicOrPartition) => Err(unknown),
            _ => Err(code),
        });
        results.collect()
    }
}

impl Groups {
    /// Commits offsets of a member, or of a client that assigns its partitions itself.
    pub fn commit(
        &mut self,
        context: &Context<'_>,
        commit: &Commit,
        effects: &mut Effects,
    ) -> Vec<Result<(), ErrorCode>> {
        // A repeated acknowledgement succeeds, although the first may have released the partition.
        let is_repeated = !commit.offsets.is_empty()
            && commit
                .offsets
                .iter()
                .all(|it| self.is_acknowledged(commit, it));
        if !is_repeated && let Err(code) = self.check_commit(context, commit, false) {
            return commit.refused(context, code);
        }
        let name = &commit.at.group;
        let results = commit.offsets.iter().map(|new| {
            let value = new.checked(context)?;
            if self.is_acknowledged(commit, new) {
                return Ok(());
            } else if self.overtakes_transaction(commit, new) {
                return Err(ErrorCode::UnstableOffsetCommit);
            }
            self.write_offset(name, &new.topic, new.partition, Some(value), effects);
            Ok(())
        });
        let results: Vec<_> = results.collect();
        if let Some(what) = self.set_from_outside(commit, &results) {
            effects.note(name, self.epoch(name), what);
        }
        results
    }

    /// Which offsets a commit set for somebody who is no member, in words. `None` for a client that
    /// assigns its partitions itself: it uses a group that never had members.
    pub fn set_from_outside(
        &self,
        commit: &Commit,
        results: &[Result<(), ErrorCode>],
    ) -> Option<String> {
        let is_from_outside =
            commit.at.member.is_empty() && self.groups.contains_key(&commit.at.group);
        let set = commit.offsets.iter().zip(results);
        let set: Vec<_> = set.filter(|(_, result)| result.is_ok()).collect();
        let is_told = is_from_outside && !set.is_empty();
        is_told.then(|| set_from_outside(set.into_iter().map(|(new, _)| new)))
    }

    /// Whether this client may commit offsets of the group now.
    pub(super) fn check_commit(
        &mut self,
        context: &Context<'_>,
        commit: &Commit,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        limits::check_commit(commit)?;
        let at = &commit.at;
        match self.groups.get_mut(&at.group) {
            Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            // Older producers do not say which member they commit for.
            _ if is_transactional && at.generation < 0 && at.member.is_empty() => Ok(()),
            Some(Group::Classic(group)) => group.check_commit(context.now, at, is_transactional),
            Some(Group::Consumer(group)) => group.check_commit(context.topics, commit),
            Some(Group::Streams(group)) => group.check_commit(commit),
            None if at.generation >= 0 && self.offsets.of(&at.group).is_some() => {
                Err(ErrorCode::UnknownMemberId)
            }
            None if commit.at.generation >= 0 => Err(ErrorCode::IllegalGeneration),
            None => Ok(()),
        }
    }

    pub(super) fn write_offset(
        &mut self,
        group: &Name,
        topic: &Name,
        partition: i32,
        value: Option<CommittedOffset>,
        effects: &mut Effects,
    ) {
        let record = Record::Offset {
            group: group.clone(),
            topic: topic.clone(),
            partition,
            value,
        };
        self.replay(&record);
        effects.record(record);
    }

    /// The committed offsets of a group: of these partitions, or of all that have one. A member
    /// says its epoch.
    pub fn offsets(
        &self,
        group: &str,
        member: Option<(&Name, i32)>,
        wanted: Option<&NamedPartitions>,
    ) -> Result<Vec<ListedOffset>, ErrorCode> {
        if let Some((member, epoch)) = member.filter(|(_, epoch)| *epoch >= 0) {
            match self.groups.get(group) {
                Some(Group::Consumer(group)) => group.check_member_epoch(member, epoch)?,
                Some(Group::Streams(group)) => group.check_member_epoch(member, epoch)?,
                _ => {}
            }
        }
        let listed = self.offsets.listed(group, wanted).into_iter();
        let listed = listed.map(|(topic, partition, offset)| (topic, partition, Ok(offset)));
        Ok(listed.collect())
    }
}
