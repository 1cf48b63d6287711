//! What the records of mirrors change.

use std::sync::Arc;

use ottla_model::mirror::PROMOTED_EPOCH;

use super::{MetadataDelta, ReplayError};
use crate::image::PartitionImage;
use crate::record::{MirrorAccessCopied, MirrorChanged, MirrorTopicChanged};

fn no_mirror(name: &str) -> ReplayError {
    let mirror = name.to_owned();
    ReplayError::NoSuchMirror { mirror }
}

impl MetadataDelta {
    pub(super) fn mirror_changed(&mut self, record: &MirrorChanged) -> Result<(), ReplayError> {
        if let Some(definition) = &record.definition {
            self.image.put_mirror(&record.name, definition);
            return Ok(());
        }
        let mirror = self.image.mirror(&record.name);
        let mirror = mirror.ok_or_else(|| no_mirror(&record.name))?.clone();
        let mut topics = self.image.topics_of(&mirror);
        if let Some((topic, _)) = topics.find(|(_, it)| !it.state.is_writable()) {
            return Err(ReplayError::StillMirrored { topic: topic.id });
        }
        drop(topics);
        for id in mirror.topics {
            if let Some(topic) = self.image.topics.get_mut(id) {
                topic.mirrored = None;
                self.changed_topics.insert(id);
            }
        }
        self.image.mirrors.remove(&record.name);
        Ok(())
    }

    pub(super) fn mirror_topic_changed(
        &mut self,
        record: &MirrorTopicChanged,
    ) -> Result<(), ReplayError> {
        let (id, mirrored) = (record.topic, &record.mirrored);
        let topic = self.image.topic(id).cloned();
        let topic = topic.ok_or(ReplayError::NoSuchTopic { topic: id })?;
        (self.image.put_mirrored(id, mirrored)).ok_or_else(|| no_mirror(&mirrored.mirror))?;
        self.changed_topics.insert(id);
        if topic.read_only().is_some() && mirrored.state.is_writable() {
            for (id, partition) in topic.iter() {
                let state = PartitionImage {
                    leader_epoch: partition.leader_epoch.next().max(PROMOTED_EPOCH),
                    partition_epoch: partition.partition_epoch.next(),
                    ..partition.clone()
                };
                self.image.put_partition(id, state);
                self.changed_partitions.insert(id);
            }
        }
        Ok(())
    }

    pub(super) fn mirror_access_copied(
        &mut self,
        record: &MirrorAccessCopied,
    ) -> Result<(), ReplayError> {
        let mirror = self.image.mirror_mut(&record.mirror);
        let mirror = mirror.ok_or_else(|| no_mirror(&record.mirror))?;
        Arc::make_mut(&mut mirror.copied).apply(&record.change);
        Arc::make_mut(&mut self.image.access).apply(&record.change);
        self.access_changed = true;
        Ok(())
    }
}
