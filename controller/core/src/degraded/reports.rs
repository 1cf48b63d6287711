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

    /// What is wrong with each degraded node, and with each slow node that cannot step aside.
    pub fn reasons(&self, now: Instant, image: &MetadataImage) -> BTreeMap<NodeId, String> {
        let mut reasons = BTreeMap::new();
        for node in self.0.keys().filter(|it| image.has_node(**it)) {
            let slow =
                (self.of(now, *node).iter()).filter(|it| self.stands_out(now, image, *node, it));
            let slow = Vec::from_iter(slow.map(Degradation::from));
            if !slow.is_empty() {
                let state = "the node has not stepped aside, because too few others are faster";
                reasons.insert(*node, format!("{}; {state}", reason(&slow)));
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
        let peers = self.peers(now, image, node, kind);
        let count =
            |counts: &dyn Fn(&Peer) -> bool| peers.iter().flatten().filter(|it| counts(it)).count();
        let faster = count(&|it| it.is_far_faster_than(own));
        let alike = count(&|it| it.is_sound && it.latency.sustained * 2 >= own);
        match () {
            () if own >= limit && faster * 2 > peers.len() => Speed::Degraded,
            () if own >= HUNG_AFTER => Speed::Undecided,
            () if peers.is_empty() || alike * 2 > count(&|it| it.is_sound) => Speed::Usual,
            () => Speed::Undecided,
        }
    }

    /// Whether a resource hangs, or is far slower than that of at least one other node.
    fn stands_out(
        &self,
        now: Instant,
        image: &MetadataImage,
        node: NodeId,
        own: &Measurement,
    ) -> bool {
        let (kind, own) = (own.resource.kind, own.latency.sustained);
        let peers = || self.peers(now, image, node, kind).into_iter().flatten();
        own >= HUNG_AFTER
            || (own >= kind.limit(image.cluster_config())
                && peers().any(|it| it.is_far_faster_than(own)))
    }

    /// The other nodes that use this kind of resource; `None` for each node that does not report.
    fn peers(
        &self,
        now: Instant,
        image: &MetadataImage,
        node: NodeId,
        kind: ResourceKind,
    ) -> Vec<Option<Peer>> {
        let brokers = image.brokers.keys().filter(|_| kind.is_used_by_broker());
        let controllers = (image.controllers.keys()).filter(|_| kind.is_used_by_controller());
        let others = BTreeSet::from_iter(brokers.chain(controllers).filter(|it| **it != node));
        Vec::from_iter(
            others
                .into_iter()
                .map(|it| self.slowest(now, image, *it, kind)),
        )
    }

    /// The slowest resource of a node that is like this kind. A degraded resource counts only if
    /// the node has no other.
    fn slowest(
        &self,
        now: Instant,
        image: &MetadataImage,
        node: NodeId,
        kind: ResourceKind,
    ) -> Option<Peer> {
        let users = |it: ResourceKind| (it.is_used_by_broker(), it.is_used_by_controller());
        let is_sound = |it: &Measurement| {
            (image.degradations(node).iter()).all(|known| known.resource != it.resource)
        };
        let alike = (self.of(now, node).iter()).filter(|it| users(it.resource.kind) == users(kind));
        let latencies = alike.map(|it| Peer {
            is_sound: is_sound(it),
            latency: it.latency,
        });
        latencies.max_by_key(|it| (it.is_sound, it.latency.peak))
    }
}

/// The resource of another node that a resource is compared with.
struct Peer {
    /// It is not degraded.
    is_sound: bool,
    latency: Latency,
}

impl Peer {
    /// The peer's worst against a node's best, so that a common stall is no node's fault.
    fn is_far_faster_than(&self, sustained: Duration) -> bool {
        self.latency.peak * DEGRADED_FACTOR <= sustained
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Speed {
    Usual,
    /// Between the two others. The resource keeps its state, so that it does not flap.
    Undecided,
    Degraded,
}
