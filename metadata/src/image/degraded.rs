//! Which nodes and replicas are degraded, and what follows from that for the ISR.

use ottla_model::drill::{DELAY, FaultKind};
use ottla_model::error::ApiError;
use ottla_model::latency::{Degradation, ResourceKind};
use ottla_model::{ErrorCode, NodeId, TopicIdPartition};

use super::MetadataImage;
use crate::record::DegradationChanged;

impl MetadataImage {
    /// Whether nodes measure their latencies, and the active controller compares them.
    pub fn detects_degraded_nodes(&self) -> bool {
        self.cluster_config().detects_degraded_nodes
    }

    /// Refuses the fault of a drill if no node would step aside for it.
    pub fn check_fault(&self, kind: FaultKind) -> Result<(), ApiError> {
        let (resource, setting) = match kind {
            FaultKind::SlowLink => (ResourceKind::Link, "degraded.link.latency.ms"),
            _ => (ResourceKind::DataDir, "degraded.disk.latency.ms"),
        };
        let need = match () {
            () if !kind.degrades() => return Ok(()),
            () if !self.detects_degraded_nodes() => "degraded.node.detection.enable=true".into(),
            () if kind != FaultKind::HungDisk && resource.limit(self.cluster_config()) > DELAY => {
                format!("a {setting} of at most {}", DELAY.as_millis())
            }
            () => return Ok(()),
        };
        let message = format!("no node would step aside: this drill needs {need}");
        Err(ApiError::new(ErrorCode::PolicyViolation, message))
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
