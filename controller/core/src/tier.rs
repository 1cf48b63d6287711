//! Commits the remote parts of partitions. An upload counts only from the current leader, and only
//! on top of the version that it read, so uploads never overlap. Start and end only rise.

use ottla_metadata::{
    ConfigChanged, ConfigResource, MetadataImage, TierChanged, TierPurged, TopicImage,
};
use ottla_model::admin::{AdminReply, CreateTopic};
use ottla_model::config::{REMOTE_STORAGE, TopicConfig};
use ottla_model::error::ApiError;
use ottla_model::tier::{Tier, TierChange, TierRequest};
use ottla_model::{ErrorCode, TopicId};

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
    if !image.topic(id.topic).is_some_and(TopicImage::is_uploaded) {
        return outdated("the topic is deleted, or no longer uploaded");
    }
    if image.partition(id).map(|it| it.leader_epoch) != Some(change.leader_epoch) {
        return outdated("the partition has another leader epoch");
    }
    let first = Tier::empty(image.offset, change.start);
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

/// A promoted topic counts as a new topic. It stays as it is if its settings contradict tiering.
pub(crate) fn apply_default(draft: &mut Draft, id: TopicId) -> Result<(), ApiError> {
    let image = draft.image();
    let can_be_tiered = image.topic(id).is_some_and(|topic| {
        let config = TopicConfig {
            is_tiered: true,
            ..TopicConfig::clone(&topic.config)
        };
        !topic.configs.contains_key(REMOTE_STORAGE) && check_change(topic, &config).is_ok()
    });
    if !can_be_tiered || !image.cluster_config().tiers_new_topics {
        return Ok(());
    }
    draft.push(ConfigChanged {
        resource: ConfigResource::Topic(id),
        name: REMOTE_STORAGE.to_owned(),
        value: Some("true".to_owned()),
    })
}

/// Programs that know nothing of tiering unset every setting that they have not set. Where the
/// cluster or a restore may have tiered the topic, only the value `false` turns tiering off.
pub(crate) fn keeping_tiering(
    image: &MetadataImage,
    topic: &TopicImage,
    unset: &[String],
) -> Vec<String> {
    let config = &topic.config;
    let stays = config.is_tiered
        && !config.deletes_on_disable
        && (image.cluster_config().tiers_new_topics || config.wants_backup);
    unset
        .iter()
        .filter(|name| !stays || *name != REMOTE_STORAGE)
        .cloned()
        .collect()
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
