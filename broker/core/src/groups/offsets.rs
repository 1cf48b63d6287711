//! The committed offsets of groups.

use std::collections::BTreeMap;

use ottla_model::TimestampMs;

use super::record::{CommittedOffset, Name};
use super::request::NamedPartitions;

/// The offsets of one group, by topic and partition.
pub type GroupOffsets = BTreeMap<Name, BTreeMap<i32, CommittedOffset>>;

/// The committed offsets of all groups.
#[derive(Debug, Clone, Default)]
pub struct Offsets(BTreeMap<Name, GroupOffsets>);

impl Offsets {
    pub fn set(
        &mut self,
        group: &Name,
        topic: &Name,
        partition: i32,
        value: Option<CommittedOffset>,
    ) {
        if let Some(value) = value {
            let topics = self.0.entry(group.clone()).or_default();
            topics
                .entry(topic.clone())
                .or_default()
                .insert(partition, value);
            return;
        }
        let Some(topics) = self.0.get_mut(group) else {
            return;
        };
        if let Some(partitions) = topics.get_mut(topic) {
            partitions.remove(&partition);
            if partitions.is_empty() {
                topics.remove(topic);
            }
        }
        if topics.is_empty() {
            self.0.remove(group);
        }
    }

    pub fn of(&self, group: &str) -> Option<&GroupOffsets> {
        self.0.get(group)
    }

    pub fn groups(&self) -> impl Iterator<Item = (&Name, &GroupOffsets)> {
        self.0.iter()
    }

    /// Each offset with its group, topic and partition.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&Name, &Name, i32, &mut CommittedOffset)> {
        self.0.iter_mut().flat_map(|(group, topics)| {
            topics.iter_mut().flat_map(move |(topic, partitions)| {
                partitions
                    .iter_mut()
                    .map(move |(partition, value)| (group, topic, *partition, value))
            })
        })
    }

    /// The offsets of these partitions, or of all that have one.
    pub fn listed(
        &self,
        group: &str,
        wanted: Option<&NamedPartitions>,
    ) -> Vec<(Name, i32, Option<CommittedOffset>)> {
        let known = self.0.get(group);
        let Some(wanted) = wanted else {
            let all = known.into_iter().flatten().flat_map(|(topic, partitions)| {
                partitions
                    .iter()
                    .map(|(partition, value)| (topic.clone(), *partition, Some(value.clone())))
            });
            return all.collect();
        };
        let find = |topic: &Name, partition: i32| known?.get(topic)?.get(&partition).cloned();
        let listed = wanted.iter().flat_map(|(topic, partitions)| {
            partitions
                .iter()
                .map(move |partition| (topic.clone(), *partition, find(topic, *partition)))
        });
        listed.collect()
    }
}

/// When a group's last offset was committed.
pub fn last_commit(offsets: &GroupOffsets) -> Option<TimestampMs> {
    let all = offsets.values().flat_map(BTreeMap::values);
    all.map(|value| value.committed_at).max()
}
