//! One mirror as the metadata knows it.

use std::sync::Arc;

use imbl::OrdSet;
use ottla_access::Access;
use ottla_model::TopicId;
use ottla_model::config::{MirrorConfig, Overrides};
use ottla_model::mirror::MirroredTopic;

use super::{MetadataImage, TopicImage};
use crate::MirrorDefinition;

/// A mirror, its topics, and what it has copied.
#[derive(Debug, Clone, PartialEq)]
pub struct MirrorImage {
    pub definition: MirrorDefinition,
    /// The effective settings.
    pub config: MirrorConfig,
    /// Its topics, also the writable ones.
    pub topics: OrdSet<TopicId>,
    /// The names of the topics that became writable. They are not mirrored again, even if they are
    /// deleted here.
    pub released: OrdSet<String>,
    /// The ACLs and quotas that it has added.
    pub copied: Arc<Access>,
}

impl MirrorDefinition {
    pub fn overrides(&self) -> Overrides<'_> {
        let pairs = self.configs.iter();
        pairs.map(|(name, value)| (&**name, &**value)).collect()
    }
}

impl MetadataImage {
    pub fn mirror(&self, name: &str) -> Option<&MirrorImage> {
        self.mirrors.get(name).map(Arc::as_ref)
    }

    /// The topics of a mirror, in order of id.
    pub fn topics_of<'a>(
        &'a self,
        mirror: &'a MirrorImage,
    ) -> impl Iterator<Item = (&'a TopicImage, &'a MirroredTopic)> {
        let topics = mirror.topics.iter().filter_map(|id| self.topic(*id));
        topics.filter_map(|topic| Some((topic, topic.mirrored.as_deref()?)))
    }

    pub(crate) fn mirror_mut(&mut self, name: &str) -> Option<&mut MirrorImage> {
        self.mirrors.get_mut(name).map(Arc::make_mut)
    }

    /// Creates a mirror, or replaces its definition.
    pub(crate) fn put_mirror(&mut self, name: &str, definition: &MirrorDefinition) {
        let config = MirrorConfig::resolve(&definition.overrides());
        let before = self.mirror(name);
        let mirror = MirrorImage {
            definition: definition.clone(),
            config,
            topics: before.map(|it| it.topics.clone()).unwrap_or_default(),
            released: before.map(|it| it.released.clone()).unwrap_or_default(),
            copied: before.map(|it| Arc::clone(&it.copied)).unwrap_or_default(),
        };
        self.mirrors.insert(name.to_owned(), Arc::new(mirror));
    }

    /// Sets the state of a topic. `None` if the topic or the mirror does not exist.
    pub(crate) fn put_mirrored(&mut self, id: TopicId, mirrored: &MirroredTopic) -> Option<()> {
        let name = self.topic(id)?.name.to_string();
        let mirror = self.mirror_mut(&mirrored.mirror)?;
        mirror.topics.insert(id);
        if mirrored.state.is_writable() {
            mirror.released.insert(name);
        }
        self.topics.get_mut(id)?.mirrored = Some(Arc::new(mirrored.clone()));
        Some(())
    }
}
