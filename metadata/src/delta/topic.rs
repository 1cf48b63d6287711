//! What the records of topics, partitions and settings change.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use ottla_model::{LeaderEpoch, PartitionEpoch, TopicId, TopicIdPartition};

use super::{MetadataDelta, ReplayError};
use crate::image::{PartitionImage, TopicImage, put_config};
use crate::record::{
    ConfigChanged, ConfigResource, PartitionChanged, PartitionCreated, TopicCreated, TopicDeleted,
};

impl MetadataDelta {
    pub(super) fn topic_created(&mut self, record: &TopicCreated) -> Result<(), ReplayError> {
        let topics = &self.image.topics;
        if topics.get(record.topic).is_some() || topics.colliding_with(&record.name).is_some() {
            return Err(ReplayError::TopicExists {
                topic: record.topic,
            });
        }
        let configs = OrdMap::new();
        let config = Arc::new(self.image.resolve_config(&configs));
        self.image.topics.insert(TopicImage {
            id: record.topic,
            name: record.name.clone(),
            partitions: Vector::new(),
            configs,
            config,
            mirrored: None,
        });
        self.changed_topics.insert(record.topic);
        Ok(())
    }

    pub(super) fn topic_deleted(&mut self, record: &TopicDeleted) -> Result<(), ReplayError> {
        let id = record.topic;
        let topic = self
            .image
            .topics
            .remove(id)
            .ok_or(ReplayError::NoSuchTopic { topic: id })?;
        for (partition, state) in topic.iter() {
            self.image.indexes.change(partition, Some(state), None);
            self.changed_partitions.remove(&partition);
        }
        self.changed_topics.remove(&id);
        self.drop_tiers(id);
        if let Some(mirrored) = &topic.mirrored
            && let Some(mirror) = self.image.mirror_mut(&mirrored.mirror)
        {
            mirror.topics.remove(&id);
        }
        if self.base.topic(id).is_some() {
            self.deleted_topics.insert(id, topic.name.clone());
        } else {
            self.short_lived_topics.insert(id);
        }
        Ok(())
    }

    pub(super) fn partition_created(
        &mut self,
        record: &PartitionCreated,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), ReplayError> {
        let id = TopicIdPartition::new(record.topic, record.partition);
        let topic = self.image.topic(id.topic);
        let partitions = topic
            .ok_or(ReplayError::NoSuchTopic { topic: id.topic })?
            .partition_count();
        if usize::try_from(id.partition.0) != Ok(partitions) {
            return Err(ReplayError::NotTheNextPartition { id, partitions });
        }
        let state = PartitionImage {
            replicas: record.replicas.clone(),
            isr: record.isr.clone(),
            elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
            catching_up: Vec::new(),
            leader: Some(record.leader),
            handover: None,
            is_pinned: record.is_pinned,
            unclean_epoch: None,
            leader_epoch,
            partition_epoch: PartitionEpoch(0),
        };
        self.put_partition(id, state)?;
        self.changed_topics.insert(id.topic);
        Ok(())
    }

    pub(super) fn partition_changed(
        &mut self,
        record: &PartitionChanged,
    ) -> Result<(), ReplayError> {
        let id = record.id();
        let old = self.image.partition(id);
        let old = old.ok_or(ReplayError::NoSuchPartition { id })?;
        let mut state = old.clone();
        let fields = [
            (&record.replicas, &mut state.replicas),
            (&record.isr, &mut state.isr),
            (&record.elr, &mut state.elr),
            (&record.adding, &mut state.adding),
            (&record.removing, &mut state.removing),
        ];
        for (new, field) in fields {
            if let Some(new) = new {
                field.clone_from(new);
            }
        }
        if let Some(change) = record.leader {
            state.leader = change.leader();
            state.leader_epoch = state.leader_epoch.next();
            state.handover = None;
        }
        if record.cause == crate::Cause::UncleanElection {
            state.unclean_epoch = Some(state.leader_epoch);
        }
        if let Some(begins) = record.handover {
            state.handover = begins.then_some(record.cause);
        }
        state.is_pinned = record.is_pinned.unwrap_or(state.is_pinned);
        state.partition_epoch = state.partition_epoch.next();
        let added = (state.replicas.iter()).filter(|node| !old.replicas.contains(node));
        let added = added.map(|node| (*node, state.partition_epoch));
        let catching_up = old.catching_up.iter().copied().chain(added);
        state.catching_up = catching_up
            .filter(|(node, _)| state.replicas.contains(node) && !state.isr.contains(node))
            .collect();
        self.put_partition(id, state)?;
        if record.cause == crate::Cause::UncleanElection {
            self.restart_backup(id);
        }
        Ok(())
    }

    pub(super) fn config_changed(&mut self, record: &ConfigChanged) -> Result<(), ReplayError> {
        let (name, value) = (&record.name, record.value.as_deref());
        match &record.resource {
            ConfigResource::Topic(id) => {
                let topic = self.image.topics.get_mut(*id);
                let topic = topic.ok_or(ReplayError::NoSuchTopic { topic: *id })?;
                put_config(&mut topic.configs, name, value);
                self.resolve_topic(*id);

                self.changed_topics.insert(*id);
            }
            ConfigResource::Group(group) => self.image.put_group_config(group, name, value),
            ConfigResource::Broker(id) => self.image.put_broker_config(*id, name, value),
            ConfigResource::Cluster => {
                self.image.put_cluster_config(name, value);
                self.resolve_all_topics();
            }
            ConfigResource::Static => {
                self.image.put_static_config(name, value);
                self.resolve_all_topics();
            }
        }
        Ok(())
    }

    fn resolve_all_topics(&mut self) {
        self.configs_changed = true;
        for id in self.image.topics.ids() {
            self.resolve_topic(id);
        }
    }

    /// Brings the effective settings of a topic up to date.
    fn resolve_topic(&mut self, id: TopicId) {
        let Some(topic) = self.image.topic(id) else {
            return;
        };
        let config = self.image.resolve_config(&topic.configs);
        if *topic.config != config
            && let Some(topic) = self.image.topics.get_mut(id)
        {
            // A backup lags behind trims, so its objects cannot become a tier of the log.
            let changes_tiering = topic.config.is_tiered != config.is_tiered;
            topic.config = Arc::new(config);
            self.changed_topics.insert(id);
            if changes_tiering || !topic.is_uploaded() {
                self.drop_tiers(id);
            }
        }
    }

    fn put_partition(
        &mut self,
        id: TopicIdPartition,
        state: PartitionImage,
    ) -> Result<(), ReplayError> {
        if let Some(reason) = state.violation() {
            return Err(ReplayError::InvalidPartition { id, reason });
        }
        self.image.put_partition(id, state);
        self.changed_partitions.insert(id);
        Ok(())
    }
}
