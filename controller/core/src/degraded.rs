//! A node whose disk or link is far slower than those of the others steps aside: its replicas give
//! up their leaderships and leave the ISRs. It returns after a probation.

mod reports;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_metadata::{Cause, DegradationChanged, MetadataImage};
use ottla_model::error::ApiError;
use ottla_model::latency::{Degradation, Resource};
use ottla_model::{Instant, MetadataOffset, NodeId};

use crate::draft::Draft;
use crate::election::decide_partition;
use crate::partition_change::Wish;
use crate::quorum::Member;
pub(crate) use reports::LatencyReports;
use reports::{REPORT_TIMEOUT, Speed};

/// A node that is degraded again so soon after its return has twice the probation.
const RELAPSE_WITHIN: Duration = Duration::from_secs(600);

/// What the active controller remembers. A new active controller begins every probation again.
#[derive(Debug, Default)]
pub(crate) struct DegradedNodes {
    probations: BTreeMap<NodeId, Probation>,
    /// The degradations that differ from the metadata.
    undecided: BTreeMap<NodeId, Vec<Degradation>>,
    /// The end of the metadata when the degraded replicas last stepped aside.
    checked_at: Option<MetadataOffset>,
}

#[derive(Debug, Default)]
struct Probation {
    /// Since when each degraded resource has its usual speed.
    usual_since: BTreeMap<Resource, Instant>,
    last_report: Option<Instant>,
    returned_at: Option<Instant>,
    is_relapse: bool,
    /// When another node was last found degraded. That ends a probation: the ISRs need this node.
    needed_at: Option<Instant>,
}

impl DegradedNodes {
    /// Judges the report that a node has just sent.
    pub fn review(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        reports: &LatencyReports,
        node: NodeId,
    ) {
        let (known, measurements) = (image.degradations(node), reports.of(now, node));
        let probation = self.probations.entry(node).or_default();
        probation.on_report(now, known);
        let speed = |it| reports.compare(now, image, node, it);
        let mut wanted = known.to_vec();
        wanted.retain(|it| {
            // A directory that is not measured is offline, or was removed.
            let own = measurements.iter().find(|own| own.resource == it.resource);
            let is_usual = own.is_none_or(|own| speed(own) == Speed::Usual);
            let duration = image.cluster_config().degraded_probation;
            !probation.is_passed(now, &it.resource, is_usual, duration)
        });
        for slow in measurements
            .iter()
            .filter(|it| speed(it) == Speed::Degraded)
        {
            match wanted.iter_mut().find(|it| it.resource == slow.resource) {
                Some(it) => it.partitions.clone_from(&slow.partitions),
                None => {
                    wanted.push(slow.into());
                    let others = self.probations.iter_mut().filter(|(id, _)| **id != node);
                    others.for_each(|(_, it)| it.needed_at = Some(now));
                }
            }
        }
        match wanted != known && image.detects_degraded_nodes() {
            true => self.undecided.insert(node, wanted),
            false => self.undecided.remove(&node),
        };
    }

    /// Whether [`DegradedNodes::decide`] has work. Any change may put a degraded replica into an
    /// ISR, or make it dispensable there.
    pub fn is_due(&self, image: &MetadataImage) -> bool {
        !self.undecided.is_empty()
            || (!image.degraded.is_empty() && self.checked_at != Some(image.offset))
    }

    /// Records the degradations, and has degraded replicas step aside where others can take over.
    pub fn decide(&mut self, draft: &mut Draft, gone: &BTreeSet<NodeId>) -> Result<(), ApiError> {
        let (image, mut changes) = (draft.image(), std::mem::take(&mut self.undecided));
        self.checked_at = Some(image.offset);
        let is_watched = |node: &NodeId| image.detects_degraded_nodes() && image.has_node(*node);
        self.probations.retain(|node, _| is_watched(node));
        changes.retain(|node, _| is_watched(node));
        let unwatched = image.degraded.keys().filter(|node| !is_watched(node));
        changes.extend(unwatched.map(|node| (*node, Vec::new())));
        for (node, degradations) in changes {
            draft.push(DegradationChanged { node, degradations })?;
        }
        let (image, nodes) = (draft.image(), draft.image().degraded.keys());
        let partitions = BTreeSet::from_iter(nodes.flat_map(|it| image.partitions_in_isr_of(*it)));
        let wish = Wish {
            avoids_degraded: true,
            ..Wish::default()
        };
        for id in partitions {
            if let Some(change) = decide_partition(draft.image(), gone, id, &wish, Cause::Degraded)
            {
                draft.push(change)?;
            }
        }
        self.checked_at = Some(draft.image().offset);
        Ok(())
    }

    /// The controller that should take over, if this one is degraded. That need not be committed,
    /// because a degraded controller may be unable to commit.
    pub fn successor(
        &self,
        now: Instant,
        image: &MetadataImage,
        reports: &LatencyReports,
        me: NodeId,
        members: &[Member],
    ) -> Option<NodeId> {
        let is_degraded = |node: NodeId| match self.undecided.get(&node) {
            Some(all) => all
                .iter()
                .any(|it| it.resource.kind.is_used_by_controller()),
            None => image.is_degraded_controller(node),
        };
        let able = members.iter().filter(|it| it.can_take_over(image));
        let mut others = able.map(|it| it.node);
        let successor = others.find(|it| !is_degraded(*it) && !reports.of(now, *it).is_empty());
        successor.filter(|_| is_degraded(me))
    }
}

impl Probation {
    fn on_report(&mut self, now: Instant, known: &[Degradation]) {
        // The time in which a node was silent proves nothing.
        let last = self.last_report.replace(now);
        let is_continuous = last.is_some_and(|at| now < at + REPORT_TIMEOUT);
        let is_known = |resource: &Resource| known.iter().any(|it| it.resource == *resource);
        self.usual_since
            .retain(|it, _| is_continuous && is_known(it));
        if known.is_empty() {
            self.is_relapse = self.returned_at.is_some_and(|at| now < at + RELAPSE_WITHIN);
        }
    }

    fn is_passed(
        &mut self,
        now: Instant,
        resource: &Resource,
        is_usual: bool,
        duration: Duration,
    ) -> bool {
        if !is_usual {
            self.usual_since.remove(resource);
            return false;
        }
        let since = *self.usual_since.entry(resource.clone()).or_insert(now);
        let is_passed = self.needed_at > Some(since)
            || now.since(since) >= duration * (1 + u32::from(self.is_relapse));
        if is_passed {
            self.returned_at = Some(now);
        }
        is_passed
    }
}
