//! Orders restore points, and creates the topics of a restore. Every request may be repeated.

use ottla_metadata::{BackupChanged, MetadataImage, PartitionRestored, TierChanged};
use ottla_model::admin::{AdminReply, AdminRequest};
use ottla_model::backup::{BackupRequest, PointId, RESTORING, Restore, RestoredTopic};
use ottla_model::config::{Scope, TopicConfig};
use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, Tier, TierChange};
use ottla_model::{ErrorCode, LeaderEpoch, MetadataOffset, TimestampMs};

use crate::draft::Draft;
use crate::placement::place;
use crate::settings::Changes;
use crate::{tier, topic};

/// More elections than a partition had after its restore point. Clients ignore lower epochs.
const EPOCH_MARGIN: i32 = 10_000;

fn refuse<T>(message: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::PolicyViolation, message.into()))
}

pub(crate) fn decide(
    draft: &mut Draft,
    random: u128,
    request: BackupRequest,
) -> Result<AdminReply, ApiError> {
    let image = draft.image();
    let mut backup = image.backup;
    match request {
        BackupRequest::BeginPoint(_) if backup.is_restoring() => refuse(RESTORING)?,
        BackupRequest::BeginPoint(time) => {
            let offset = image.offset;
            backup.last_begun = image.cluster_id.map(|cluster| PointId {
                cluster,
                offset,
                time,
            });
        }
        BackupRequest::KeepPoints { last_begun, kept } => {
            let moves_back = backup
                .kept
                .zip(kept)
                .is_some_and(|(old, new)| new.oldest < old.oldest || new.newest < old.newest);
            let expires = backup
                .kept
                .is_some_and(|old| kept.is_none_or(|new| new.oldest != old.oldest));
            if backup.last_begun != Some(last_begun)
                || moves_back
                || (expires && image.holds_points())
            {
                return refuse("the restore points have changed meanwhile");
            }
            (backup.kept, backup.last_begun) = (kept, kept.and(backup.last_begun));
        }
        BackupRequest::Restore(restore) => {
            image.check_restore(restore.source).or_else(refuse)?;
            let is_complete =
                restore.is_complete || backup.restore.is_some_and(|it| it.is_complete);
            backup.restore = Some(Restore {
                is_complete,
                ..restore
            });
        }
        BackupRequest::RestoreTopic(it) if backup.is_restoring() => {
            restore_topic(draft, random, it)?
        }
        // A late one must not bring a deleted topic back.
        BackupRequest::RestoreTopic(_) => {}
        BackupRequest::RestoreSingleTopic { topic, .. } if image.topic(topic.id).is_some() => {}
        BackupRequest::RestoreSingleTopic {
            point,
            mut topic,
            validate_only,
        } => {
            topic.configs = check_single_topic(image, point, &topic)?;
            if !validate_only {
                restore_topic(draft, random, topic)?;
            }
        }
        BackupRequest::IssueToken(new) => {
            if backup
                .ownership
                .is_some_and(|old| old != new && old.issued.sequence >= new.issued.sequence)
            {
                return refuse("another broker has renewed the ownership of the object store");
            }
            backup.ownership = Some(new);
        }
    }
    if backup != draft.image().backup {
        draft.push(BackupChanged(Box::new(backup)))?;
    }
    Ok(AdminReply::Done)
}

/// Until a restore is complete, only it creates topics and partitions, and none is deleted.
pub(crate) fn check_change(image: &MetadataImage, request: &AdminRequest) -> Result<(), ApiError> {
    use AdminRequest::{CreatePartitions, CreateTopic, DeleteTopic, Mirror};
    match request {
        CreateTopic(_) | CreatePartitions(_) | DeleteTopic(_) | Mirror(_)
            if image.backup.is_restoring() =>
        {
            refuse(RESTORING)
        }
        _ => Ok(()),
    }
}

/// Returns the topic's checked settings.
fn check_single_topic(
    image: &MetadataImage,
    point: PointId,
    restored: &RestoredTopic,
) -> Result<Vec<(String, String)>, ApiError> {
    if image.backup.is_restoring() {
        return refuse(RESTORING);
    }
    let is_kept = image.backup.kept.is_some_and(|kept| kept.oldest <= point);
    if image.cluster_id == Some(point.cluster) && !is_kept {
        return refuse(format!("the restore point {point} has expired"));
    }
    topic::check_name(image, &restored.name)?;
    topic::check_replication_factor(image, restored.replication_factor)?;
    topic::check_record_count(1 + restored.configs.len() + restored.partitions.len())?;
    let configs = Changes::check(image, Scope::Topic, &restored.configs, &[])?;
    let config = TopicConfig::inherit(&configs.values().collect(), &image.cluster_overrides());
    if !config.is_tiered {
        return refuse("a restored topic needs remote.storage.enable=true to read its records");
    }
    tier::check_new(&config)?;
    Ok(configs
        .values()
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect())
}

fn restore_topic(draft: &mut Draft, random: u128, mut it: RestoredTopic) -> Result<(), ApiError> {
    if draft.image().topic(it.id).is_none() {
        let configs = it.configs.iter().map(|(name, value)| (&**name, &**value));
        topic::write_topic(draft, it.id, it.name, configs, Vec::new())?;
    }
    let (image, factor) = (draft.image(), it.replication_factor);
    it.partitions.retain(|it| image.partition(it.id).is_none());
    topic::check_replication_factor(image, factor)?;
    let topic = image.topic(it.id);
    let is_tiered = topic.is_some_and(|it| it.config.is_tiered);
    let assignments = place(
        image,
        topic,
        it.partitions.len(),
        factor,
        topic::seed(random),
    );
    for (source, replicas) in it.partitions.iter().zip(assignments) {
        let (id, tier) = (source.id, inherited(source, draft.image().offset));
        draft.push(PartitionRestored {
            created: topic::new_partition(draft.image(), id, replicas)?,
            leader_epoch: LeaderEpoch(source.leader_epoch.0.saturating_add(EPOCH_MARGIN)),
            tier: is_tiered.then(|| Box::new(TierChanged { id, tier })),
        })?;
    }
    Ok(())
}

/// The source's producers are not restored, so no batch repeats one of theirs.
fn inherited(source: &TierChange, version: MetadataOffset) -> Tier {
    let upload = source.upload.filter(|(_, end)| *end > source.start);
    Tier {
        generation: version,
        version,
        start: source.start,
        end: source.end(),
        manifest: upload.map(|(it, _)| ManifestRef {
            is_inherited: true,
            newest_batch: TimestampMs(i64::MIN),
            ..it
        }),
    }
}

#[cfg(test)]
mod tests;
