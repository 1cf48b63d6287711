//! Keeps this controller out of a cluster that runs below the oldest supported feature level.
//!
//! The active controller raises the level of old data, and that cannot be undone. So a controller
//! ends, with nothing changed, if it finds such data and a running node of another version.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use ottla_metadata::{BrokerRegistration, MetadataImage};
use ottla_model::NodeId;
use tokio::time::sleep;

use crate::error::FatalError;
use crate::feed::Feed;
use crate::liveness::Prober;
use crate::quorum::Quorum;

const GREET_TIMEOUT: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub struct OldLevelGuard {
    quorum: Arc<Quorum>,
    feed: Arc<Feed>,
    prober: Prober,
    version: String,
}

impl OldLevelGuard {
    pub fn new(quorum: &Arc<Quorum>, feed: &Arc<Feed>, prober: &Prober, version: &str) -> Self {
        OldLevelGuard {
            quorum: Arc::clone(quorum),
            feed: Arc::clone(feed),
            prober: prober.clone(),
            version: version.to_owned(),
        }
    }

    /// Checks as a standby, so that a rolling upgrade fails at its first node and not at its last.
    pub async fn run(self) {
        while self.feed.current().image.level() < ottla_metadata::LEVEL_OLDEST {
            // A controller that is catching up passes through levels that the cluster has left.
            if self.quorum.has_applied_all_commits() {
                self.check().await;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Ends the node, and never returns, if this controller must not take part. All committed
    /// records must be applied.
    pub async fn check(&self) {
        let image = self.feed.current().image;
        let Some(reason) = image.level_too_old() else {
            return;
        };
        if let Some(node) = self.node_of_another_version(&image).await {
            let guard = self.quorum.guard();
            guard.fatal(FatalError::OldLevel { node, reason });
            std::future::pending().await
        }
    }

    async fn node_of_another_version(&self, image: &MetadataImage) -> Option<NodeId> {
        let me = self.quorum.guard().identity().node_id;
        let others = image.controllers.keys().filter(|id| **id != me);
        let controllers = others.map(async |id| {
            let greeting = self.quorum.greet(*id, GREET_TIMEOUT).await.ok()?;
            (greeting.version != self.version).then_some(*id)
        });
        let is_other = |broker: &&BrokerRegistration| broker.version != self.version;
        let brokers = image.brokers.values().filter(is_other).map(async |broker| {
            let is_running = self.prober.finds_alive(broker).await;
            is_running.then_some(broker.broker)
        });
        let (controllers, brokers) = tokio::join!(join_all(controllers), join_all(brokers));
        controllers.into_iter().chain(brokers).flatten().next()
    }
}
