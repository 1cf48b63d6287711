//! Commits the remote parts of partitions. An upload counts only from the current leader, and only
//! on top of the version that it read, so uploads never overlap. Start and end only rise.

use ottla_metadata::{MetadataImage, TierChanged, TierPurged, TopicImage};
use ottla_model::ErrorCode;
use ottla_model::admin::{AdminReply, CreateTopic};
use ottla_model::config::{REMOTE_STORAGE, TopicConfig};
use ottla_model::error::ApiError;
use ottla_model::tier::{Tier, TierChange, TierRequest};

use crate::draft::Draft;
use crate::settings::invalid;

pub(crate) fn decide(draft: &mut Draft, request: TierRequest) -> Result<AdminReply, ApiError> {
    let image = draft.image();
    match request {
        TierRequest::Change(change) => {
            let (id, tier) = (change.id, changed(image, &change)?);
            if image.tiers.get(&id).is_none_or(|it| **it != tier) {
                draft.push(TierChanged { id, tier })?;
            }
        }
        TierRequest::Purged(topic, before) => {
            if image.dropped_tiers.get(&topic) == Some(&before) {
                draft.push(TierPurged { topic, before })?;
            }
        }
    }
    Ok(AdminReply::Done)
}

fn changed(image: &MetadataImage, change: &TierChange) -> Result<Tier, ApiError> {
    let id = change.id;
    let outdated = |message| Err(ApiError::new(ErrorCode::FencedLeaderEpoch, message));
    if !image.topic(id.topic).is_some_and(|it| it.config.is_tiered) {
        return outdated("the topic is deleted, or no longer tiered");
    }
    if image.partition(id).map(|it| it.leader_epoch) != Some(change.leader_epoch) {
        return outdated("the partition has another leader epoch");
    }
    let first = Tier {
        generation: image.offset,
        version: image.offset,
        start: change.start,
        end: change.start,
        manifest: None,
    };
    let mut tier = image.tiers.get(&id).map_or(first, |it| **it);
    // A repeated request finds its own manifest.
    if let Some((manifest, end)) = change.upload.filter(|it| Some(it.0) != tier.manifest) {
        if manifest.id.version != tier.version {
            return outdated("another upload was committed first");
        }
        (tier.version, tier.end, tier.manifest) = (image.offset, end, Some(manifest));
    }
    tier.start = tier.start.max(change.start);
    if tier.start >= tier.end {
        (tier.end, tier.manifest) = (tier.start, None);
    }
    Ok(tier)
}

/// The default is copied to the topic, so that changing it later deletes nothing.
pub(crate) fn with_default(image: &MetadataImage, mut topic: CreateTopic) -> CreateTopic {
    let is_set = topic.configs.iter().any(|(name, _)| name == REMOTE_STORAGE);
    if image.cluster_config().tiers_new_topics && !is_set {
        topic
            .configs
            .push((REMOTE_STORAGE.to_owned(), "true".to_owned()));
    }
    topic
}

/// Checks the settings of a new topic.
pub(crate) fn check_new(config: &TopicConfig) -> Result<(), ApiError> {
    let checked = config.check_tiering(false);
    checked.map_err(|message| invalid(REMOTE_STORAGE, message))
}

/// Checks the settings that a topic is about to get.
pub(crate) fn check_change(topic: &TopicImage, config: &TopicConfig) -> Result<(), ApiError> {
    let checked = match config.is_tiered {
        true if topic.name.is_internal() => Err("an internal topic cannot be tiered".into()),
        true if topic.read_only().is_some() => Err("promote the mirror before tiering".into()),
        _ => config.check_tiering(topic.config.is_tiered),
    };
    checked.map_err(|why| invalid(REMOTE_STORAGE, format!("topic {}: {why}", topic.name)))
}

#[cfg(test)]
mod tests;
