//! How offsets and groups end: on request, by expiry, or with their topic.

use std::collections::BTreeSet;

use ottla_model::{ErrorCode, TimestampMs};

use super::effects::Effects;
use super::offsets::last_commit;
use super::record::{CommittedOffset, Name};
use super::request::{NamedPartitions, Topics};
use super::{Context, Group, Groups};

/// Expiry pauses after the group with which a step reaches this many records.
const EXPIRED_AT_ONCE: usize = 1_000;

impl Groups {
    /// Deletes the offsets of deleted topics, also of those whose name is in use again. It is
    /// called before any other step with new metadata, which is never older than that of a record.
    pub fn delete_offsets_of_deleted_topics(&mut self, topics: &dyn Topics, effects: &mut Effects) {
        self.delete_share_states_of_deleted_topics(topics, effects);
        let id_of = |name: &Name| topics.by_name(name).map(|(id, _)| id);
        let before = self.committed_topics.len();
        self.committed_topics
            .retain(|(name, id)| id.is_some() && *id == id_of(name));
        if self.committed_topics.len() == before {
            return;
        }
        let mut deleted = BTreeSet::new();
        let all = self.offsets.iter_mut().chain(self.unstable.iter_mut());
        for (group, topic, partition, value) in all {
            let current = id_of(topic);
            // An offset that was stored without an id belongs to the topic that has its name now.
            value.topic_id = value.topic_id.or(current);
            if current.is_some() && value.topic_id == current {
                self.committed_topics.insert((topic.clone(), current));
            } else {
                deleted.insert((group.clone(), topic.clone(), partition));
            }
        }
        for (group, topic, partition) in deleted {
            self.write_offset(&group, &topic, partition, None, effects);
        }
    }

    /// The topics that members subscribe to; `None` if the members' protocol does not tell.
    fn subscribed(&self, context: &Context<'_>, group: &Name) -> Option<BTreeSet<Name>> {
        match self.groups.get(group) {
            Some(Group::Classic(group)) => group.subscribed(context.format),
            Some(Group::Consumer(group)) => Some(group.subscribed(context.topics)),
            Some(Group::Share(_)) | None => Some(BTreeSet::new()),
        }
    }

    fn has_members(&self, group: &Name) -> bool {
        match self.groups.get(group) {
            Some(Group::Classic(group)) => !group.is_empty(),
            Some(Group::Consumer(group)) => !group.is_empty(),
            Some(Group::Share(group)) => group.member_count() > 0,
            None => false,
        }
    }

    /// Deletes groups and offsets that are unused for long. Returns whether there may be more.
    pub(super) fn expire(&mut self, context: &Context<'_>, effects: &mut Effects) -> bool {
        let kept_from =
            TimestampMs(context.wall.0 - context.settings.cluster().offsets_retention_ms);
        let with_offsets = self.offsets.groups().map(|(name, _)| name);
        let known = with_offsets
            .chain(self.histories.groups())
            .chain(self.groups.keys());
        for name in known.cloned().collect::<BTreeSet<_>>() {
            if self.has_members(&name) {
                self.expire_unsubscribed(context, &name, kept_from, effects);
            } else if self.last_use(&name) < Some(kept_from)
                && self.unstable.of(&name).next().is_none()
                // As in Kafka, the progress of a share group does not expire.
                && self.share_group(&name).is_none_or(|it| it.states().is_empty())
            {
                self.delete_group(&name, effects);
            }
            if effects.records.len() >= EXPIRED_AT_ONCE {
                return true;
            }
        }
        false
    }

    fn last_use(&self, name: &Name) -> Option<TimestampMs> {
        let since = match self.groups.get(name) {
            Some(Group::Classic(group)) => Some(group.since),
            _ => None,
        };
        let committed = self.offsets.of(name).and_then(last_commit);
        since.max(committed).max(self.histories.last(name))
    }

    fn expire_unsubscribed(
        &mut self,
        context: &Context<'_>,
        group: &Name,
        kept_from: TimestampMs,
        effects: &mut Effects,
    ) {
        // The member that reads a topic may be about to join.
        if matches!(self.groups.get(group), Some(Group::Classic(it)) if !it.is_stable()) {
            return;
        }
        let Some(subscribed) = self.subscribed(context, group) else {
            return;
        };
        let is_old = |value: CommittedOffset| value.committed_at < kept_from;
        for (topic, partition, value) in self.offsets.listed(group, None) {
            if value.is_some_and(is_old)
                && !subscribed.contains(&topic)
                && !self.unstable.has(group, &topic, partition)
            {
                self.write_offset(group, &topic, partition, None, effects);
            }
        }
    }

    /// Deletes offsets of topics that the group does not read now.
    pub fn delete_offsets(
        &mut self,
        context: &Context<'_>,
        group: &Name,
        wanted: &NamedPartitions,
        effects: &mut Effects,
    ) -> Result<Vec<Result<(), ErrorCode>>, ErrorCode> {
        let subscribed = self.subscribed(context, group);
        let is_used = |topic: &str| subscribed.as_ref().is_none_or(|it| it.contains(topic));
        let is_known = self.groups.contains_key(group) || self.offsets.of(group).is_some();
        if !is_known || self.share_group(group).is_some() {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let mut results = Vec::new();
        let mut unused = Vec::new();
        for (topic, partitions) in wanted {
            let result = match is_used(topic) {
                true => Err(ErrorCode::GroupSubscribedToTopic),
                false => Ok(()),
            };
            results.extend(partitions.iter().map(|_| result));
            if result.is_ok() {
                unused.push((topic, partitions));
            }
        }
        for (topic, partitions) in unused {
            for partition in partitions {
                let known = self
                    .offsets
                    .of(group)
                    .and_then(|it| it.get(topic)?.get(partition));
                if known.is_some() || self.unstable.has(group, topic, *partition) {
                    self.write_offset(group, topic, *partition, None, effects);
                }
            }
        }
        Ok(results)
    }

    /// Deletes a group without members, and its offsets.
    pub fn delete(&mut self, group: &Name, effects: &mut Effects) -> Result<(), ErrorCode> {
        if !self.groups.contains_key(group) && self.offsets.of(group).is_none() {
            return Err(ErrorCode::GroupIdNotFound);
        }
        if self.has_members(group) {
            return Err(ErrorCode::NonEmptyGroup);
        }
        self.delete_group(group, effects);
        Ok(())
    }

    fn delete_group(&mut self, group: &Name, effects: &mut Effects) {
        for (topic, partition, _) in self.offsets.listed(group, None) {
            self.write_offset(group, &topic, partition, None, effects);
        }
        for (topic, partition) in self.unstable.of(group).collect::<Vec<_>>() {
            self.write_offset(group, &topic, partition, None, effects);
        }
        self.histories.delete(group, effects);
        self.write_end(group, effects);
        self.set_deadline(group);
    }
}
