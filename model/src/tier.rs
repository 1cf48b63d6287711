//! What the cluster knows of a partition's records in the object store.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    ClusterId, LeaderEpoch, MetadataOffset, Offset, TimestampMs, TopicId, TopicIdPartition,
};

/// Identifies an object, which never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId {
    /// Whose folder has it. A restored cluster begins with the objects of its source.
    pub cluster: ClusterId,
    /// The [`Tier::version`] that its writer knew. Only an upload on top of that can commit it.
    pub version: MetadataOffset,
    pub nonce: u64,
    /// The topic whose folder has it, if that is not the topic which lists it. A restored topic
    /// begins with the objects of the topic that it was restored from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<TopicId>,
}

impl ObjectId {
    /// Whether it is in the folder of the topic that lists it, in this cluster.
    pub fn is_own(&self, cluster: ClusterId) -> bool {
        self.cluster == cluster && self.origin.is_none()
    }

    /// The reverse of `to_string`.
    pub fn parse(cluster: ClusterId, text: &str) -> Option<ObjectId> {
        let (version, nonce) = text.split_once('-')?;
        let id = ObjectId {
            cluster,
            version: MetadataOffset(version.parse().ok()?),
            nonce: u64::from_str_radix(nonce, 16).ok()?,
            origin: None,
        };
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:016x}", self.version.0, self.nonce)
    }
}

/// The manifest of a partition, and what replicas must know of it without reading it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ManifestRef {
    pub id: ObjectId,
    /// The size of the object's first section.
    pub bytes: u64,
    /// The leader epoch of the last batch; [`LeaderEpoch::NONE`] if that only fills a gap.
    pub last_epoch: LeaderEpoch,
    /// The largest base timestamp of an idempotent batch. A later batch repeats none of them.
    pub newest_batch: TimestampMs,
    /// Counts the completed passes of compaction, and the repairs.
    pub compactions: u64,
    /// Whether it may list objects of another cluster or topic.
    pub is_inherited: bool,
    /// Whether it may list objects that only a restore point keeps. No point expires meanwhile.
    pub holds_points: bool,
}

/// The remote part of a partition. Replicas delete records only below its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tier {
    /// Its first metadata record. Within a generation, only compaction changes batches.
    pub generation: MetadataOffset,
    /// The offset of the metadata record of its last upload.
    pub version: MetadataOffset,
    /// The log start offset of the partition, over both tiers.
    pub start: Offset,
    /// The first offset that is not uploaded.
    pub end: Offset,
    /// Present exactly if `start` is below `end`.
    pub manifest: Option<ManifestRef>,
}

impl Tier {
    /// A new generation that begins with this metadata record.
    pub fn empty(generation: MetadataOffset, start: Offset) -> Tier {
        Tier {
            generation,
            version: generation,
            start,
            end: start,
            manifest: None,
        }
    }
}

/// What a broker asks the controller to commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TierRequest {
    Change(TierChange),
    /// The objects that a topic had before this metadata offset are deleted.
    Purged(TopicId, MetadataOffset),
}

/// A leader begins a tier, raises its start, or extends it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TierChange {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    /// Has no effect if it is below the current start.
    pub start: Offset,
    /// A new manifest, and the offset after its last batch.
    pub upload: Option<(ManifestRef, Offset)>,
}

impl TierChange {
    /// The first offset that a tier with only this change lacks.
    pub fn end(&self) -> Offset {
        self.upload
            .map_or(self.start, |(_, end)| end.max(self.start))
    }
}
