//! Turns the metadata image into what the core's state machines know of a mirror.

use std::sync::Arc;

use ottla_broker_core::mirror::{MirrorTopicView, MirrorView, tombstone_limit};
use ottla_metadata::MetadataImage;

/// `None` if the mirror does not exist.
pub fn view_of(image: &MetadataImage, name: &str) -> Option<Arc<MirrorView>> {
    let mirror = image.mirror(name)?;
    let topics = image.topics_of(mirror).filter_map(|(topic, _)| {
        let view = MirrorTopicView {
            id: topic.id,
            name: topic.name.clone(),
            partition_count: topic.partition_count(),
            mirrored: topic.mirrored.clone()?,
            tombstone_limit: tombstone_limit(&topic.config, &mirror.config),
        };
        Some((topic.id, view))
    });
    Some(Arc::new(MirrorView {
        name: name.to_owned(),
        is_paused: mirror.definition.is_paused,
        config: mirror.config.clone(),
        topics: topics.collect(),
        has_released_topics: !mirror.released.is_empty(),
    }))
}
