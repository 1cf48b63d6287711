//! What the partitions of a share group on this broker have in common with the group's task.

use std::sync::{Arc, Weak};

use ottla_broker_cluster::image::ImageStore;
use ottla_broker_core::groups::Name;
use ottla_broker_core::share::{Counts, StateWriter, WriterEffect, WriterInput};
use ottla_model::config::GroupConfig;
use ottla_model::{Instant, MetadataOffset, TopicIdPartition};
use ottla_shell::Clock;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::ShareGroups;
use crate::partition_handle::SharePartitionHandle;

pub(crate) struct ShareGroupHandle {
    pub name: Name,
    pub clock: Clock,
    image: Arc<ImageStore>,
    config: Mutex<Option<(MetadataOffset, Arc<GroupConfig>)>>,
    pub counts: Arc<Mutex<Counts>>,
    /// Partitions whose load has not begun.
    pub unloaded: Mutex<Vec<Weak<SharePartitionHandle>>>,
    pub has_unloaded: Notify,
    pub writer: Mutex<StateWriter>,
    pub needs_write: Notify,
    pub needs_tick: Notify,
    pub needs_dead_letters: Notify,
}

impl ShareGroupHandle {
    pub fn new(shares: &ShareGroups, name: &Name) -> ShareGroupHandle {
        ShareGroupHandle {
            name: name.clone(),
            clock: shares.clock,
            image: Arc::clone(&shares.image),
            config: Mutex::default(),
            counts: Arc::clone(&shares.counts),
            unloaded: Mutex::default(),
            has_unloaded: Notify::new(),
            writer: Mutex::default(),
            needs_write: Notify::new(),
            needs_tick: Notify::new(),
            needs_dead_letters: Notify::new(),
        }
    }

    pub fn config(&self) -> Arc<GroupConfig> {
        let (image, mut known) = (self.image.current(), self.config.lock());
        known.take_if(|(offset, _)| *offset != image.offset);
        let resolve = || (image.offset, Arc::new(image.group_config(&self.name)));
        Arc::clone(&known.get_or_insert_with(resolve).1)
    }

    pub fn request_write(&self, now: Instant, id: TopicIdPartition) {
        let effect = self.writer.lock().step(now, WriterInput::Changed(id));
        if effect == Some(WriterEffect::Wake) {
            self.needs_write.notify_one();
        }
    }
}
