//! The replicas that have to be set aside and rebuilt, until that is handled.

use std::collections::BTreeMap;

use ottla_log::Loss;
use ottla_model::TopicIdPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Each replica with the reason, and with the records that only it has. Bounded by the number of
/// partitions.
#[derive(Debug, Default)]
pub struct DamageFound {
    found: Mutex<BTreeMap<TopicIdPartition, Loss>>,
    added: Notify,
}

impl DamageFound {
    /// Never blocks, so it may be called from anywhere.
    pub fn add(&self, id: TopicIdPartition, loss: Loss) {
        self.found.lock().entry(id).or_insert(loss);
        self.added.notify_one();
    }

    /// A log directory has failed.
    pub fn wake(&self) {
        self.added.notify_one();
    }

    /// Takes what was found since the last call.
    pub fn take(&self) -> BTreeMap<TopicIdPartition, Loss> {
        std::mem::take(&mut self.found.lock())
    }

    /// Waits until something was added since the last call.
    pub async fn wait(&self) {
        self.added.notified().await;
    }
}
