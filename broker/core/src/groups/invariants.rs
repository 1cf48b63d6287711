//! What holds for a coordinator of groups. The checks are scans, for builds with debug assertions.
//!
//! A follower replays a compacted log, in which a partition may have two owners until the record of
//! the first one is replaced. So only the indexes are checked during a replay. The rules of the
//! protocols hold once the whole log is applied.

use std::collections::BTreeSet;

use super::{CommittedOffset, Effects, Group, Groups, Name, Record, ShareRecord};

impl Groups {
    /// Checks all groups and offsets of a coordinator that serves.
    pub fn check_invariants(&self) {
        for name in self.groups.keys() {
            self.check_indexes(name);
            self.check_protocol(name);
            self.check_deadline(name);
        }
        for (_, topics) in self.offsets.groups() {
            for (topic, partitions) in topics {
                for offset in partitions.values() {
                    self.check_topic_is_watched(topic, offset);
                }
            }
        }
        assert_eq!(self.deadlines.len(), self.of_groups.len());
    }

    /// Checks what a step has touched.
    pub fn check_step(&self, effects: &Effects) {
        self.check_offsets(&effects.records);
        let mut changed = changed_groups(&effects.records);
        // Members join a classic group without a record.
        let stepped = effects.group();
        if let Some(Group::Classic(_)) = self.groups.get(&stepped) {
            changed.insert(&stepped);
        }
        for name in changed {
            self.check_indexes(name);
            self.check_protocol(name);
            self.check_deadline(name);
        }
        self.check_deadline(&stepped);
        assert_eq!(self.deadlines.len(), self.of_groups.len());
    }

    /// Checks what these records of the log have touched.
    pub fn check_replayed(&self, records: &[Record]) {
        self.check_offsets(records);
        for name in changed_groups(records) {
            self.check_indexes(name);
        }
    }

    fn check_indexes(&self, name: &Name) {
        match self.groups.get(name) {
            Some(Group::Consumer(group)) => group.check_indexes(),
            Some(Group::Streams(group)) => group.check_indexes(),
            Some(Group::Classic(_) | Group::Share(_)) | None => {}
        }
    }

    fn check_protocol(&self, name: &Name) {
        match self.groups.get(name) {
            Some(Group::Classic(group)) => group.check_invariants(),
            Some(Group::Consumer(group)) => group.check_invariants(),
            Some(Group::Share(group)) => group.check_invariants(),
            Some(Group::Streams(group)) => group.check_invariants(),
            None => {}
        }
    }

    /// No timeout is missed. A tick may be early, since a commit renews a session.
    fn check_deadline(&self, name: &Name) {
        let Some(due) = self.groups.get(name).and_then(Group::next_deadline) else {
            return;
        };
        let tick = self.of_groups.get(name).copied();
        let is_planned = |at| at <= due && self.deadlines.contains(&(at, name.clone()));
        assert!(
            tick.is_some_and(is_planned),
            "group {name} is due at {due:?}, and its tick at {tick:?}"
        );
    }

    fn check_offsets(&self, records: &[Record]) {
        for record in records {
            if let Record::Offset {
                group,
                topic,
                partition,
                ..
            } = record
                && let Some(topics) = self.offsets.of(group)
                && let Some(offset) = topics.get(topic).and_then(|all| all.get(partition))
            {
                self.check_topic_is_watched(topic, offset);
            }
        }
    }

    /// Otherwise the offset would outlive its topic.
    fn check_topic_is_watched(&self, topic: &Name, offset: &CommittedOffset) {
        let key = (topic.clone(), offset.topic_id);
        assert!(
            self.committed_topics.contains(&key),
            "an offset of {key:?} is not indexed"
        );
    }
}

/// The groups whose members or assignments these records change.
fn changed_groups(records: &[Record]) -> BTreeSet<&Name> {
    let names = records.iter().filter_map(|record| match record {
        Record::Offset { .. }
        | Record::Unstable { .. }
        | Record::Ended { .. }
        | Record::Event { .. }
        | Record::Share {
            record: ShareRecord::State(..),
            ..
        } => None,
        Record::Classic { group, .. }
        | Record::Epoch { group, .. }
        | Record::Member { group, .. }
        | Record::TargetEpoch { group, .. }
        | Record::Target { group, .. }
        | Record::Current { group, .. }
        | Record::Share { group, .. }
        | Record::Streams { group, .. } => Some(group),
    });
    names.collect()
}
