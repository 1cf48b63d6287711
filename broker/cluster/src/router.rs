//! Where a call is served: here, or at another broker. Every call to a leader or a coordinator is
//! routed here. A coordinator is the leader of a partition of an internal topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_broker_base::Caller;
use ottla_metadata::MetadataImage;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId, TopicIdPartition};
use ottla_shell::Dialer;

use crate::image::{ImageStore, shown};
use crate::peers::{Peer, Peers};

/// The broker that serves a call.
pub enum Place {
    Here,
    At(Peer),
}

/// Finds leaders and coordinators, and has the connections to other brokers.
pub struct Router {
    node_id: NodeId,
    image: Arc<ImageStore>,
    peers: Peers,
}

impl Router {
    pub fn new(node_id: NodeId, image: Arc<ImageStore>, dialer: Dialer) -> Router {
        Router {
            node_id,
            image,
            peers: Peers::new(dialer),
        }
    }

    /// The leader of a partition. A request that another broker forwards is served here or not at
    /// all, so that it never travels in circles.
    pub fn to_leader(&self, id: TopicIdPartition, caller: &Caller) -> Result<Place, ApiError> {
        let image = self.image.current();
        let Some(leader) = leader_of(&image, id) else {
            let message = format!("{} has no leader now", shown(&image, id));
            return Err(ApiError::new(ErrorCode::LeaderNotAvailable, message));
        };
        match caller.is_forwarded() {
            true => Ok(Place::Here),
            false => self.to_broker(Some(leader), caller),
        }
    }

    /// A broker by its id, or a leader as [`by_leader`] names it.
    pub fn to_broker(&self, node: Option<NodeId>, caller: &Caller) -> Result<Place, ApiError> {
        match node == Some(self.node_id) {
            true => Ok(Place::Here),
            false => self.connect(node, caller).map(Place::At),
        }
    }

    /// Like [`Router::to_broker`], with the error that a coordinator's clients retry.
    pub fn to_coordinator(&self, node: Option<NodeId>, caller: &Caller) -> Result<Place, ApiError> {
        self.to_broker(node, caller).map_err(no_coordinator)
    }

    /// A broker over the network, also if it is this broker.
    pub fn connect(&self, node: Option<NodeId>, caller: &Caller) -> Result<Peer, ApiError> {
        let unavailable = |message| ApiError::new(ErrorCode::LeaderNotAvailable, message);
        let node = node.ok_or_else(|| unavailable("a leader is being elected".to_owned()))?;
        let image = self.image.current();
        match image.broker(node) {
            Some(broker) => Ok(self.peers.get(broker, caller, image.level())),
            None => Err(unavailable(format!("broker {node} is not registered"))),
        }
    }
}

/// Turns the error about a missing leader into that about a missing coordinator.
pub fn no_coordinator(error: ApiError) -> ApiError {
    let message = format!("there is no coordinator: {}", error.message);
    ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
}

/// The leader of a partition; `None` if the partition has no leader or does not exist.
pub fn leader_of(image: &MetadataImage, id: TopicIdPartition) -> Option<NodeId> {
    image.partition(id)?.leader
}

/// Groups items by the leaders of their partitions, and keeps their order within each group.
pub fn by_leader<T>(
    image: &MetadataImage,
    items: impl IntoIterator<Item = T>,
    partition: impl Fn(&T) -> TopicIdPartition,
) -> BTreeMap<Option<NodeId>, Vec<T>> {
    let mut groups = BTreeMap::<_, Vec<T>>::new();
    for item in items {
        let leader = leader_of(image, partition(&item));
        groups.entry(leader).or_default().push(item);
    }
    groups
}

#[cfg(test)]
mod tests {
    use ottla_broker_base::Listener;
    use ottla_model::PartitionIndex;

    use super::*;
    use crate::fixture::{TOPIC, caller, lone_image};

    const LED_BY_1: TopicIdPartition = TopicIdPartition::new(TOPIC, PartitionIndex(0));
    const UNKNOWN: TopicIdPartition = TopicIdPartition::new(TOPIC, PartitionIndex(7));

    /// Whether the call stays here, or why it has no place.
    fn is_here(place: Result<Place, ApiError>) -> Result<bool, ErrorCode> {
        let is_here = place.map(|place| matches!(place, Place::Here));
        is_here.map_err(|error| error.code)
    }

    #[tokio::test]
    async fn a_call_travels_to_the_leader_at_most_once() {
        let (_dir, image) = lone_image();
        let router = |node| Router::new(NodeId(node), Arc::clone(&image), Dialer::default());
        let forwarded = Caller {
            listener: Listener::Internal,
            ..caller()
        };
        assert_eq!(is_here(router(1).to_leader(LED_BY_1, &caller())), Ok(true));
        assert_eq!(is_here(router(2).to_leader(LED_BY_1, &caller())), Ok(false));
        assert_eq!(is_here(router(2).to_leader(LED_BY_1, &forwarded)), Ok(true));
    }

    #[tokio::test]
    async fn a_missing_leader_or_coordinator_is_an_error_that_clients_retry() {
        let (_dir, image) = lone_image();
        let router = Router::new(NodeId(1), image, Dialer::default());
        let no_leader = Err(ErrorCode::LeaderNotAvailable);
        assert_eq!(is_here(router.to_leader(UNKNOWN, &caller())), no_leader);
        for node in [None, Some(NodeId(8))] {
            assert_eq!(is_here(router.to_broker(node, &caller())), no_leader);
            assert_eq!(
                is_here(router.to_coordinator(node, &caller())),
                Err(ErrorCode::CoordinatorNotAvailable)
            );
        }
    }

    #[test]
    fn items_are_grouped_by_leader_in_their_order() {
        let (_dir, image) = lone_image();
        let items = [(LED_BY_1, 'b'), (UNKNOWN, 'c'), (LED_BY_1, 'a')];
        let groups = by_leader(&image.current(), items, |item| item.0);
        assert_eq!(groups[&Some(NodeId(1))], [items[0], items[2]]);
        assert_eq!(groups[&None], [items[1]]);
    }
}
