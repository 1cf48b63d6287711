//! Which nodes and replicas are degraded, and what follows from that for the ISR.

use ottla_model::latency::Degradation;
use ottla_model::{NodeId, TopicIdPartition};

use super::{LEVEL_0_4, MetadataImage};
use crate::record::DegradationChanged;

impl MetadataImage {
    /// Whether nodes measure their latencies, and the active controller compares them.
    pub fn detects_degraded_nodes(&self) -> bool {
        self.level() >= LEVEL_0_4 && self.cluster_config().detects_degraded_nodes
    }

    /// Whether a broker or a controller is registered with this id.
    pub fn has_node(&self, node: NodeId) -> bool {
        self.brokers.contains_key(&node) || self.controllers.contains_key(&node)
    }

    pub fn degradations(&self, node: NodeId) -> &[Degradation] {
        self.degraded.get(&node).map_or(&[], |it| it)
    }

    pub fn is_degraded_controller(&self, node: NodeId) -> bool {
        (self.degradations(node).iter()).any(|it| it.resource.kind.is_used_by_controller())
    }

    pub fn is_degraded_broker(&self, node: NodeId) -> bool {
        (self.degradations(node).iter()).any(|it| it.resource.kind.is_used_by_broker())
    }

    pub fn is_degraded_replica(&self, node: NodeId, id: TopicIdPartition) -> bool {
        self.degradations(node).iter().any(|it| it.affects(id))
    }

    /// A degraded replica joins the ISR only if `min.insync.replicas` needs it.
    pub fn is_kept_out_of_isr(&self, node: NodeId, id: TopicIdPartition) -> bool {
        self.is_degraded_replica(node, id)
            && (self.topic(id.topic).zip(self.partition(id))).is_some_and(|(topic, it)| {
                !it.isr.contains(&node) && it.isr.len() >= self.min_insync_replicas(topic, it)
            })
    }

    pub(crate) fn put_degradations(&mut self, record: &DegradationChanged) {
        match &record.degradations[..] {
            [] => self.degraded.remove(&record.node),
            some => self.degraded.insert(record.node, some.into()),
        };
    }
}
