//! The partitions that move between brokers, and how far they are.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use ottla_broker_base::Caller;
use ottla_broker_cluster::router::Place;
use ottla_model::{NodeId, TopicIdPartition};

use super::Broker;

/// A partition that is being reassigned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moving {
    pub id: TopicIdPartition,
    pub topic: String,
    /// All replicas while the partition moves.
    pub replicas: Vec<NodeId>,
    pub adding: Vec<NodeId>,
    pub removing: Vec<NodeId>,
    /// What the new replicas have to copy in all, and what they have. `None` if a broker does not
    /// tell.
    pub progress: Option<(u64, u64)>,
}

type Sizes = BTreeMap<TopicIdPartition, u64>;

/// The sizes of this broker's replicas, or only of those that are part of a reassignment.
pub fn sizes(broker: &Broker, only_moving: bool) -> Sizes {
    let image = broker.image.current();
    let moves = |id| image.partition(id).is_some_and(|it| it.is_reassigning());
    let replicas = broker.manager.all();
    let replicas = replicas.iter().filter(|it| !only_moving || moves(it.id));
    replicas.map(|it| (it.id, it.log().size_bytes())).collect()
}

/// All partitions that move.
pub async fn moving(broker: &Broker) -> Vec<Moving> {
    let image = broker.image.current();
    let partitions = image.topics.iter().flat_map(|topic| topic.iter());
    let partitions: Vec<_> = partitions.filter(|(_, it)| it.is_reassigning()).collect();
    let involved = partitions.iter().flat_map(|(_, it)| &it.replicas);
    let involved: BTreeSet<NodeId> = involved.copied().collect();
    let asked = involved.into_iter().map(async |node| {
        let is_fenced = image.broker(node).is_none_or(|known| known.fenced);
        let sizes = match broker
            .router
            .to_broker(Some(node), &Caller::this_broker("sizes"))
        {
            Ok(Place::Here) => Some(sizes(broker, true)),
            Ok(Place::At(peer)) if !is_fenced => peer.moving_sizes().await,
            _ => None,
        };
        (node, sizes)
    });
    let sizes: BTreeMap<NodeId, Option<Sizes>> = join_all(asked).await.into_iter().collect();
    let size_of = |node: NodeId, id| {
        let sizes = sizes.get(&node)?.as_ref()?;
        Some(sizes.get(&id).copied().unwrap_or(0))
    };
    let moving = partitions.into_iter().map(|(id, partition)| {
        let topic = image.topic(id.topic).map(|topic| topic.name.to_string());
        let whole = partition.leader.and_then(|leader| size_of(leader, id));
        let copied = partition.adding.iter().map(|node| size_of(*node, id));
        let copied: Option<Vec<u64>> = copied.collect();
        Moving {
            id,
            topic: topic.unwrap_or_default(),
            replicas: partition.replicas.clone(),
            adding: partition.adding.clone(),
            removing: partition.removing.clone(),
            progress: whole.zip(copied).map(|(whole, copied)| {
                let copied = copied.iter().map(|it| whole.min(*it)).sum();
                (whole * partition.adding.len() as u64, copied)
            }),
        }
    });
    moving.collect()
}
