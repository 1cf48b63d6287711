//! Converts the commits of tiered storage.

use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, ObjectId, TierChange, TierRequest};
use ottla_model::{
    LeaderEpoch, MetadataOffset, Offset, PartitionIndex, TimestampMs, TopicIdPartition,
};

use crate::admin::id_bytes;
use crate::convert::topic_id;
use crate::v1::TierChangeRequest;
use crate::v1::tier_change_request::Upload;

pub(crate) fn encode(request: &TierRequest) -> TierChangeRequest {
    match *request {
        TierRequest::Purged(topic, before) => TierChangeRequest {
            topic_id: id_bytes(topic),
            purged_before: Some(before.0),
            ..Default::default()
        },
        TierRequest::Change(change) => TierChangeRequest {
            topic_id: id_bytes(change.id.topic),
            partition: change.id.partition.0,
            leader_epoch: change.leader_epoch.0,
            start_offset: change.start.0,
            upload: change.upload.map(|(manifest, end)| Upload {
                version: manifest.id.version.0,
                nonce: manifest.id.nonce,
                size_bytes: manifest.bytes,
                last_epoch: manifest.last_epoch.0,
                newest_batch_ms: manifest.newest_batch.0,
                end_offset: end.0,
            }),
            purged_before: None,
        },
    }
}

pub(crate) fn decode(wire: &TierChangeRequest) -> Result<TierRequest, ApiError> {
    let topic = topic_id(&wire.topic_id, "topic_id")?;
    if let Some(before) = wire.purged_before {
        return Ok(TierRequest::Purged(topic, MetadataOffset(before)));
    }
    let manifest = |it: Upload| ManifestRef {
        id: ObjectId {
            version: MetadataOffset(it.version),
            nonce: it.nonce,
        },
        bytes: it.size_bytes,
        last_epoch: LeaderEpoch(it.last_epoch),
        newest_batch: TimestampMs(it.newest_batch_ms),
    };
    Ok(TierRequest::Change(TierChange {
        id: TopicIdPartition::new(topic, PartitionIndex(wire.partition)),
        leader_epoch: LeaderEpoch(wire.leader_epoch),
        start: Offset(wire.start_offset),
        upload: wire.upload.map(|it| (manifest(it), Offset(it.end_offset))),
    }))
}
