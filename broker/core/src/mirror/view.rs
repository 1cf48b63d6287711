//! What the cluster's metadata says of one mirror at one moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::config::MirrorConfig;
use ottla_model::error::ApiError;
use ottla_model::mirror::{MirrorState, MirroredTopic};
use ottla_model::{ErrorCode, PartitionIndex, TopicId, TopicIdPartition, TopicName};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorView {
    pub name: String,
    pub is_paused: bool,
    pub config: MirrorConfig,
    /// Includes the writable topics.
    pub topics: BTreeMap<TopicId, MirrorTopicView>,
    /// Whether a topic has ever become writable, even if it was deleted since.
    pub has_released_topics: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorTopicView {
    pub id: TopicId,
    pub name: TopicName,
    pub partition_count: usize,
    pub mirrored: Arc<MirroredTopic>,
    /// See [`super::tombstone_limit`].
    pub tombstone_limit: Option<Duration>,
}

impl MirrorTopicView {
    pub fn state(&self) -> MirrorState {
        self.mirrored.state
    }

    pub fn partitions(&self) -> impl Iterator<Item = TopicIdPartition> {
        let indexes = (0..).take(self.partition_count);
        indexes.map(|index| TopicIdPartition::new(self.id, PartitionIndex(index)))
    }
}

impl MirrorView {
    /// The named topics, or with no names all read-only topics. Sorted by name, without repeats.
    pub fn select(&self, names: &[String]) -> Result<Vec<MirrorTopicView>, ApiError> {
        let topics = self.topics.values();
        let mut by_name: BTreeMap<&str, _> =
            topics.map(|topic| (topic.name.as_str(), topic)).collect();
        if names.is_empty() {
            by_name.retain(|_, topic| !topic.state().is_writable());
            return Ok(by_name.into_values().cloned().collect());
        }
        let mut selected = BTreeMap::new();
        for name in names {
            let Some(topic) = by_name.get(name.as_str()) else {
                let message = format!("the mirror '{}' has no topic '{name}'", self.name);
                return Err(ApiError::new(ErrorCode::ResourceNotFound, message).in_field("topics"));
            };
            selected.insert(name, *topic);
        }
        Ok(selected.into_values().cloned().collect())
    }

    pub(super) fn topics_in(&self, state: MirrorState) -> impl Iterator<Item = &MirrorTopicView> {
        let topics = self.topics.values();
        topics.filter(move |topic| topic.state() == state)
    }

    /// Whether the last topic has become writable. From then on, ACLs, quotas and schemas are not
    /// copied, so that the source can be taken apart.
    pub(super) fn is_fully_released(&self) -> bool {
        let mut topics = self.topics.values();
        self.has_released_topics && topics.all(|topic| topic.state().is_writable())
    }

    /// A partition's name for a message.
    pub(super) fn partition_name(&self, id: TopicIdPartition) -> String {
        match self.topics.get(&id.topic) {
            Some(topic) => format!("{}-{}", topic.name, id.partition),
            None => id.to_string(),
        }
    }
}
