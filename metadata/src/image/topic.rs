//! One topic as the metadata knows it.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use ottla_model::config::TopicConfig;
use ottla_model::mirror::MirroredTopic;
use ottla_model::name::TopicName;
use ottla_model::{PartitionIndex, TopicId, TopicIdPartition};

use super::PartitionImage;

/// A topic, its partitions and its settings.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicImage {
    pub id: TopicId,
    pub name: TopicName,
    /// By index; indexes have no gaps.
    pub partitions: Vector<Arc<PartitionImage>>,
    /// The settings given for this topic itself.
    pub configs: OrdMap<String, String>,
    /// The effective settings, over the cluster's and the built-in defaults.
    pub config: Arc<TopicConfig>,
    /// Present if a mirror that still exists has created it.
    pub mirrored: Option<Arc<MirroredTopic>>,
}

impl TopicImage {
    /// Whether leaders upload its records, for tiered storage or only for the backup.
    pub fn is_uploaded(&self) -> bool {
        self.config.is_tiered || self.backup_gap().is_none()
    }

    /// Why restore points lack its records; `None` if they have all.
    pub fn backup_gap(&self) -> Option<&'static str> {
        match () {
            () if self.name.is_internal() => Some("an internal topic"),
            () if self.read_only().is_some() => Some("a mirror's read-only copy"),
            () => self.config.backup_gap(),
        }
    }

    /// Whether it needs no backup: an operator has said so, or another cluster has the original.
    pub fn is_excluded_from_backup(&self) -> bool {
        let is_opted_out = !self.config.wants_backup
            && self
                .configs
                .contains_key(ottla_model::config::REMOTE_BACKUP);
        self.backup_gap().is_some()
            && (is_opted_out || self.name.is_internal() || self.read_only().is_some())
    }

    /// Its state while it is a read-only copy.
    pub fn read_only(&self) -> Option<&MirroredTopic> {
        let mirrored = self.mirrored.as_deref();
        mirrored.filter(|it| !it.state.is_writable())
    }

    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionImage> {
        let index = usize::try_from(index.0).ok()?;
        self.partitions.get(index).map(Arc::as_ref)
    }

    /// How many partitions the topic has.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// The partitions with their ids, in order.
    pub fn iter(&self) -> impl Iterator<Item = (TopicIdPartition, &PartitionImage)> {
        let topic = self.id;
        (0..)
            .zip(self.partitions.iter())
            .map(move |(index, partition)| {
                let id = TopicIdPartition::new(topic, PartitionIndex(index));
                (id, partition.as_ref())
            })
    }
}
