//! Converts the commits of tiered storage.

use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, ObjectId, TierChange, TierRequest};
use ottla_model::{ClusterId, LeaderEpoch, MetadataOffset, Offset, TimestampMs};

use crate::admin::id_bytes;
use crate::convert::{topic_id, topic_id_partition};
use crate::mirror::missing;
use crate::v1::TierChangeRequest;
use crate::v1::tier_change_request::Upload;

pub(crate) fn encode(request: &TierRequest) -> TierChangeRequest {
    match *request {
        TierRequest::Purged(topic, before) => TierChangeRequest {
            topic_id: id_bytes(topic),
            purged_before: Some(before.0),
            ..Default::default()
        },
        TierRequest::Change(change) => change_wire(&change),
    }
}

pub(crate) fn decode(wire: &TierChangeRequest) -> Result<TierRequest, ApiError> {
    Ok(match wire.purged_before.map(MetadataOffset) {
        Some(before) => TierRequest::Purged(topic_id(&wire.topic_id, "topic_id")?, before),
        None => TierRequest::Change(change(wire)?),
    })
}

pub(crate) fn change_wire(change: &TierChange) -> TierChangeRequest {
    TierChangeRequest {
        topic_id: id_bytes(change.id.topic),
        partition: change.id.partition.0,
        leader_epoch: change.leader_epoch.0,
        start_offset: change.start.0,
        upload: change.upload.map(|(manifest, end)| Upload {
            cluster_id: manifest.id.cluster.as_bytes().to_vec().into(),
            version: manifest.id.version.0,
            nonce: manifest.id.nonce,
            size_bytes: manifest.bytes,
            last_epoch: manifest.last_epoch.0,
            newest_batch_ms: manifest.newest_batch.0,
            compactions: manifest.compactions,
            is_inherited: manifest.is_inherited,
            end_offset: end.0,
            origin_topic_id: manifest.id.origin.map(id_bytes),
            holds_points: manifest.holds_points,
        }),
        purged_before: None,
    }
}

pub(crate) fn change(wire: &TierChangeRequest) -> Result<TierChange, ApiError> {
    let upload = |it: &Upload| {
        let id = ObjectId {
            cluster: ClusterId::from_slice(&it.cluster_id).ok_or_else(|| missing("cluster_id"))?,
            version: MetadataOffset(it.version),
            nonce: it.nonce,
            origin: it
                .origin_topic_id
                .as_ref()
                .map(|it| topic_id(it, "origin_topic_id"))
                .transpose()?,
        };
        let manifest = ManifestRef {
            id,
            bytes: it.size_bytes,
            last_epoch: LeaderEpoch(it.last_epoch),
            newest_batch: TimestampMs(it.newest_batch_ms),
            compactions: it.compactions,
            is_inherited: it.is_inherited,
            holds_points: it.holds_points,
        };
        Ok::<_, ApiError>((manifest, Offset(it.end_offset)))
    };
    Ok(TierChange {
        id: topic_id_partition(&wire.topic_id, wire.partition, "topic_id")?,
        leader_epoch: LeaderEpoch(wire.leader_epoch),
        start: Offset(wire.start_offset),
        upload: wire.upload.as_ref().map(upload).transpose()?,
    })
}
