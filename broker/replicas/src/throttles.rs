//! The replication throttles in effect on this broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::MetadataImage;
use ottla_model::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::replication::RefillLimit;

/// What this broker may copy to replicas that are far behind, and between its log directories.
#[derive(Debug, Default)]
pub struct Throttles {
    leader: Arc<RefillLimit>,
    /// `None` while moves between directories share the leader's throttle.
    log_dirs: Mutex<Option<Arc<RefillLimit>>>,
    /// This leader's share of each follower's throttle.
    followers: Mutex<BTreeMap<NodeId, RefillLimit>>,
}

impl Throttles {
    pub(crate) fn follow(&self, image: &MetadataImage, me: NodeId) {
        let config = image.broker_config(me);
        self.leader.set(config.refill_rate);
        match config.log_dirs_rate {
            None => *self.log_dirs.lock() = None,
            rate => self.log_dirs.lock().get_or_insert_default().set(rate),
        }
        let rates = image
            .brokers
            .keys()
            .filter_map(|id| Some((*id, image.refill_rate_to(*id)?)));
        let rates: BTreeMap<_, _> = rates.collect();
        let mut followers = self.followers.lock();
        followers.retain(|id, _| rates.contains_key(id));
        for (id, rate) in rates {
            followers.entry(id).or_default().set(Some(rate));
        }
    }

    pub fn of_log_dirs(&self) -> Arc<RefillLimit> {
        Arc::clone(self.log_dirs.lock().as_ref().unwrap_or(&self.leader))
    }

    /// How many bytes may be sent to a follower now, or when to ask again.
    pub(crate) fn room(&self, follower: NodeId, now: Instant) -> Result<usize, Instant> {
        let own = self
            .followers
            .lock()
            .get(&follower)
            .map_or(Ok(usize::MAX), |it| it.room(now));
        Ok(own?.min(self.leader.room(now)?))
    }

    pub(crate) fn sent(&self, follower: NodeId, bytes: usize) {
        self.leader.sent(bytes);
        if let Some(limit) = self.followers.lock().get(&follower) {
            limit.sent(bytes);
        }
    }
}
