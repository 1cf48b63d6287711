//! The latencies that the nodes have reported, and how one node compares with the others. Every
//! controller has the reports, so that a new active controller can decide at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_metadata::MetadataImage;
use ottla_model::latency::{Degradation, Latency, Measurement, ResourceKind};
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

    /// The degraded nodes, and the nodes whose disks hang although no faster node can take over.
    pub fn degraded(
        &self,
        now: Instant,
        image: &MetadataImage,
    ) -> BTreeMap<NodeId, Vec<Degradation>> {
        let mut all = BTreeMap::new();
        for node in self.0.keys() {
            let hung = (self.of(now, *node).iter()).filter(|it| it.latency.sustained >= HUNG_AFTER);
            all.insert(*node, Vec::from_iter(hung.map(Degradation::from)));
        }
        all.extend(image.degraded.iter().map(|(node, it)| (*node, it.to_vec())));
        all.retain(|_, degradations| !degradations.is_empty());
        all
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
        let faster = latencies().filter(|it| it.peak * DEGRADED_FACTOR <= own);
        let alike = latencies().filter(|it| it.sustained * 2 >= own);
        match () {
            () if own >= limit && faster.count() * 2 > peers.len() => Speed::Degraded,
            () if alike.count() * 2 >= peers.len() => Speed::Usual,
            () => Speed::Undecided,
        }
    }

    /// The slowest resource of a node that is like this kind, and is not degraded.
    fn slowest(
        &self,
        now: Instant,
        image: &MetadataImage,
        node: NodeId,
        kind: ResourceKind,
    ) -> Option<Latency> {
        let users = |it: ResourceKind| (it.is_used_by_broker(), it.is_used_by_controller());
        let counts = |it: &&Measurement| {
            users(it.resource.kind) == users(kind)
                && (image.degradations(node).iter()).all(|known| known.resource != it.resource)
        };
        let latencies = self.of(now, node).iter().filter(counts);
        latencies.map(|it| it.latency).max_by_key(|it| it.peak)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Speed {
    Usual,
    /// Between the two others. The resource keeps its state, so that it does not flap.
    Undecided,
    Degraded,
}
