//! The remote part of a partition changed.

use ottla_model::tier::{ManifestRef, ObjectId, Tier};
use ottla_model::{
    ClusterId, LeaderEpoch, MetadataOffset, Offset, PartitionIndex, TimestampMs, TopicId,
    TopicIdPartition,
};

use super::RecordError;
use super::wire::{WireRecord, uuid};

/// The remote part of a partition changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierChanged {
    pub id: TopicIdPartition,
    pub tier: Tier,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(bytes = "vec", tag = "1")]
    topic: Vec<u8>,
    #[prost(int32, tag = "2")]
    partition: i32,
    #[prost(int64, tag = "3")]
    generation: i64,
    #[prost(int64, tag = "4")]
    version: i64,
    #[prost(int64, tag = "5")]
    start: i64,
    #[prost(int64, tag = "6")]
    end: i64,
    #[prost(message, optional, tag = "7")]
    manifest: Option<Manifest>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Manifest {
    #[prost(int64, tag = "1")]
    version: i64,
    #[prost(fixed64, tag = "2")]
    nonce: u64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
    #[prost(int32, tag = "4")]
    last_epoch: i32,
    #[prost(int64, tag = "5")]
    newest_batch_ms: i64,
    #[prost(bytes = "vec", tag = "6")]
    cluster: Vec<u8>,
    #[prost(uint64, tag = "7")]
    compactions: u64,
    #[prost(bool, tag = "8")]
    is_inherited: bool,
    #[prost(bytes = "vec", optional, tag = "9")]
    origin: Option<Vec<u8>>,
    #[prost(bool, tag = "10")]
    holds_points: bool,
}

impl WireRecord for TierChanged {
    const ID: u32 = 21;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        let tier = &self.tier;
        Wire {
            topic: self.id.topic.as_bytes().to_vec(),
            partition: self.id.partition.0,
            generation: tier.generation.0,
            version: tier.version.0,
            start: tier.start.0,
            end: tier.end.0,
            manifest: tier.manifest.map(|it| Manifest {
                version: it.id.version.0,
                nonce: it.id.nonce,
                bytes: it.bytes,
                last_epoch: it.last_epoch.0,
                newest_batch_ms: it.newest_batch.0,
                cluster: it.id.cluster.as_bytes().to_vec(),
                origin: it.id.origin.map(|it| it.as_bytes().to_vec()),
                holds_points: it.holds_points,
                compactions: it.compactions,
                is_inherited: it.is_inherited,
            }),
        }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<TierChanged, RecordError> {
        let topic = uuid(Self::ID, "topic", TopicId::from_slice, &wire.topic)?;
        let manifest = |it: Manifest| {
            let origin = |it: Vec<u8>| uuid(Self::ID, "origin", TopicId::from_slice, &it);
            Ok(ManifestRef {
                id: ObjectId {
                    cluster: uuid(Self::ID, "cluster", ClusterId::from_slice, &it.cluster)?,
                    version: MetadataOffset(it.version),
                    nonce: it.nonce,
                    origin: it.origin.map(origin).transpose()?,
                },
                holds_points: it.holds_points,
                bytes: it.bytes,
                last_epoch: LeaderEpoch(it.last_epoch),
                newest_batch: TimestampMs(it.newest_batch_ms),
                compactions: it.compactions,
                is_inherited: it.is_inherited,
            })
        };
        Ok(TierChanged {
            id: TopicIdPartition::new(topic, PartitionIndex(wire.partition)),
            tier: Tier {
                generation: MetadataOffset(wire.generation),
                version: MetadataOffset(wire.version),
                start: Offset(wire.start),
                end: Offset(wire.end),
                manifest: wire.manifest.map(manifest).transpose()?,
            },
        })
    }
}
