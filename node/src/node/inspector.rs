//! Reads the state of a running node, for its latency monitor and for the simulation's invariants.

use std::sync::{Arc, Weak};

use ottla_broker::BrokerNode;
use ottla_controller::feed::Feed;
use ottla_metadata::MetadataImage;

use super::Node;

/// Keeps no part of the node alive.
pub struct Inspector {
    broker: Weak<BrokerNode>,
    feed: Weak<Feed>,
}

impl Inspector {
    pub(super) fn of(node: &Node) -> Inspector {
        let feed = node.controller.as_ref().map(|it| it.feed());
        Inspector {
            broker: node.broker.as_ref().map(Arc::downgrade).unwrap_or_default(),
            feed: feed.as_ref().map(Arc::downgrade).unwrap_or_default(),
        }
    }

    pub fn broker(&self) -> Option<Arc<BrokerNode>> {
        self.broker.upgrade()
    }

    /// The newer metadata of the two roles. A hung disk may hold up either.
    pub fn image(&self) -> Option<Arc<MetadataImage>> {
        let of_broker = self.broker().and_then(|it| it.image());
        let of_controller = self.feed.upgrade().map(|it| it.current().image);
        let both = of_controller.into_iter().chain(of_broker);
        both.max_by_key(|it| it.offset)
    }
}
