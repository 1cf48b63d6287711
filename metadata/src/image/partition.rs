//! One partition as the metadata knows it.

use ottla_model::replicas::is_under_replicated;
use ottla_model::{LeaderEpoch, NodeId, PartitionEpoch};

use crate::record::Cause;

/// The replicas, ISR and leader of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionImage {
    /// In assignment order: the first is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// The replicas that hold everything committed and follow in time.
    pub isr: Vec<NodeId>,
    /// The replicas outside the ISR that still hold everything committed, because the ISR has
    /// been smaller than `min.insync.replicas` since they left (KIP-966).
    pub elr: Vec<NodeId>,
    /// Replicas that a reassignment under way adds.
    pub adding: Vec<NodeId>,
    /// Replicas that a reassignment under way removes.
    pub removing: Vec<NodeId>,
    /// The replicas that were added and have not been in sync since, each with the partition epoch
    /// that added it. No committed record depends on their logs.
    pub catching_up: Vec<(NodeId, PartitionEpoch)>,
    pub leader: Option<NodeId>,
    /// Why the leader is about to be replaced, during a planned move. The leader then acknowledges
    /// only what all in-sync replicas have, and tells the controller when they have caught up.
    pub handover: Option<Cause>,
    /// Whether the replicas were assigned by hand, so that the balancer leaves them alone.
    pub is_pinned: bool,
    /// The leader epoch that the last unclean election began. It gave up committed records of
    /// earlier epochs.
    pub unclean_epoch: Option<LeaderEpoch>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
}

impl PartitionImage {
    /// Whether another replica than this one has all committed records.
    pub fn is_complete_without(&self, replica: NodeId) -> bool {
        self.isr.iter().chain(&self.elr).any(|it| *it != replica)
    }

    /// Whether this replica is in the ISR or the ELR, and so should have all committed records.
    pub fn is_candidate(&self, replica: NodeId) -> bool {
        self.isr.contains(&replica) || self.elr.contains(&replica)
    }

    /// The preferred leader: the first replica.
    pub fn preferred_leader(&self) -> NodeId {
        self.replicas[0]
    }

    /// The number of replicas that the partition should have. While it is reassigned, the lower one
    /// of before and after.
    pub fn replica_count(&self) -> usize {
        let moving = self.adding.len().max(self.removing.len());
        self.replicas.len().saturating_sub(moving).max(1)
    }

    /// Whether a replica is not in sync. Those that a reassignment adds do not count.
    pub fn is_under_replicated(&self) -> bool {
        is_under_replicated(&self.replicas, &self.isr, &self.adding)
    }

    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Whether this replica is catching up, and was added after an `earlier` state.
    pub fn is_added_since(&self, node: NodeId, earlier: Option<&PartitionImage>) -> bool {
        let known = earlier.map(|it| it.partition_epoch);
        let mut catching_up = self.catching_up.iter();
        catching_up.any(|(it, added)| *it == node && Some(*added) > known)
    }

    /// The first violated invariant, if any.
    pub fn violation(&self) -> Option<&'static str> {
        let subset = |part: &[NodeId]| part.iter().all(|node| self.replicas.contains(node));
        let distinct = |list: &[NodeId]| {
            let repeated = |(at, node): (usize, &NodeId)| list[..at].contains(node);
            !list.iter().enumerate().any(repeated)
        };
        let led = |leader: NodeId| self.isr.contains(&leader);
        match () {
            () if self.replicas.is_empty() => Some("it has no replicas"),
            () if !distinct(&self.replicas) => Some("a replica is listed twice"),
            () if !distinct(&self.isr) => Some("an in-sync replica is listed twice"),
            () if !subset(&self.isr) => Some("the ISR is not within the replicas"),
            () if !distinct(&self.elr) => Some("an eligible leader replica is listed twice"),
            () if !subset(&self.elr) => Some("the ELR is not within the replicas"),
            () if self.elr.iter().any(|node| self.isr.contains(node)) => {
                Some("the ELR overlaps the ISR")
            }
            () if !subset(&self.adding) => Some("a replica being added is not among the replicas"),
            () if !subset(&self.removing) => {
                Some("a replica being removed is not among the replicas")
            }
            () if !self.leader.is_none_or(led) => Some("the leader is not in the ISR"),
            () => None,
        }
    }
}
