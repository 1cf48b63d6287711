//! The latencies that the nodes have reported, and how one node compares with the others. Every
//! controller has the reports, so that a new active controller can decide at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_metadata::MetadataImage;
use ottla_model::latency::{Degradation, Latency, Measurement, ResourceKind, reason};
use ottla_model::units::show_measured;
use ottla_model::{Instant, NodeId};

/// An older report does not count.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// A resource is degraded if it is so many times slower than those of most other nodes.
const DEGRADED_FACTOR: u32 = 5;
/// A disk that waits so long is shown as degraded, whatever the other nodes report.
const HUNG_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct LatencyReports(BTreeMap<NodeId, (Instant, Vec<Measurement>)>);

impl LatencyReports {
    pub fn insert(&mut self, now: Instant, node: NodeId, measurements: Vec<Measurement>) {
        self.0.retain(|_, (at, _)| now < *at + REPORT_TIMEOUT);
        self.0.insert(node, (now, measurements));
    }

    /// Empty if the node has not reported lately.
    pub fn of(&self, now: Instant, node: NodeId) -> &[Measurement] {
        let report = self.0.get(&node);
        let report = report.filter(|(at, _)| now < *at + REPORT_TIMEOUT);
        report.map_or(&[], |(_, measurements)| measurements)
    }

    /// What is wrong with each degraded node, and with each node whose disk hangs although no
    /// faster node can take over.
    pub fn reasons(&self, now: Instant, image: &MetadataImage) -> BTreeMap<NodeId, String> {
        let mut reasons = BTreeMap::new();
        for node in self.0.keys().filter(|it| image.has_node(**it)) {
            let hung = (self.of(now, *node).iter()).filter(|it| it.latency.sustained >= HUNG_AFTER);
            let hung = Vec::from_iter(hung.map(Degradation::from));
            if !hung.is_empty() {
                let state = "the node has not stepped aside, because too few others are faster";
                reasons.insert(*node, format!("{}; {state}", reason(&hung)));
            }
        }
        for (node, all) in &image.degraded {
            let report = self.of(now, *node);
            let slow = report.iter().filter(|it| {
                all.iter().any(|known| known.resource == it.resource)
                    && self.compare(now, image, *node, it) != Speed::Usual
            });
            let state = match slow.map(|it| it.latency.sustained).max() {
                Some(latency) => format!("they take {} or more now", show_measured(latency)),
                None if report.is_empty() => "the node does not report now".to_owned(),
                None => "the node is fast again, and returns after its probation".to_owned(),
            };
            reasons.insert(*node, format!("{}; {state}", reason(all)));
        }
        reasons
    }

    /// Compares a resource of a node with those of the other nodes that have the same role.
    pub(super) fn compare(
        &self,
        now: Instant,
        image: &MetadataImage,
        node: NodeId,
        own: &Measurement,
    ) -> Speed {
        let (kind, own) = (own.resource.kind, own.latency.sustained);
        let limit = kind.limit(image.cluster_config());
        if own < limit / 2 {
            return Speed::Usual;
        }
        let brokers = image.brokers.keys().filter(|_| kind.is_used_by_broker());
        let controllers = (image.controllers.keys()).filter(|_| kind.is_used_by_controller());
        let peers: BTreeSet<_> = brokers
            .chain(controllers)
            .filter(|it| **it != node)
            .collect();
        let latencies = || {
            peers
                .iter()
                .filter_map(|it| self.slowest(now, image, **it, kind))
        };
        // The best of this node against the worst of the others, so that a common stall is no
        // node's fault.
        let faster = latencies().filter(|(_, it)| it.peak * DEGRADED_FACTOR <= own);
        let alike = latencies().filter(|(is_sound, it)| *is_sound && it.sustained * 2 >= own);
        match () {
            () if own >= limit && faster.count() * 2 > peers.len() => Speed::Degraded,
            () if alike.count() * 2 >= peers.len() => Speed::Usual,
            () => Speed::Undecided,
        }
    }

    /// The slowest resource of a node that is like this kind, and whether it is sound. A degraded
    /// resource counts only if the node has no other.
    fn slowest(
        &self,
        now: Instant,
        image: &MetadataImage,
        node: NodeId,
        kind: ResourceKind,
    ) -> Option<(bool, Latency)> {
        let users = |it: ResourceKind| (it.is_used_by_broker(), it.is_used_by_controller());
        let is_sound = |it: &Measurement| {
            (image.degradations(node).iter()).all(|known| known.resource != it.resource)
        };
        let alike = (self.of(now, node).iter()).filter(|it| users(it.resource.kind) == users(kind));
        let latencies = alike.map(|it| (is_sound(it), it.latency));
        latencies.max_by_key(|(is_sound, it)| (*is_sound, it.peak))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Speed {
    Usual,
    /// Between the two others. The resource keeps its state, so that it does not flap.
    Undecided,
    Degraded,
}
