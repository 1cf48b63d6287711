//! The damaged logs that readers have found and that are not handled yet.

use std::collections::BTreeMap;

use ottla_model::TopicIdPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Damage that readers found, until it is handled. Bounded by the number of partitions.
#[derive(Debug, Default)]
pub struct DamageFound {
    found: Mutex<BTreeMap<TopicIdPartition, String>>,
    added: Notify,
}

impl DamageFound {
    /// Never blocks, so it may be called from anywhere.
    pub fn add(&self, id: TopicIdPartition, why: String) {
        self.found.lock().entry(id).or_insert(why);
        self.added.notify_one();
    }

    /// A log directory has failed.
    pub fn wake(&self) {
        self.added.notify_one();
    }

    /// Takes what was found since the last call.
    pub fn take(&self) -> BTreeMap<TopicIdPartition, String> {
        std::mem::take(&mut self.found.lock())
    }

    /// Waits until something was added since the last call.
    pub async fn wait(&self) {
        self.added.notified().await;
    }
}
