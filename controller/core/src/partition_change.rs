//! Decides the leader, ISR and ELR of a partition.
//!
//! Fencing, registration, shutdown, ISR changes, elections and changed settings all go through
//! [`decide`]. Its rules follow KIP-966 and Kafka's controller:
//!
//! - A leader stays while it is in the ISR and unfenced. Otherwise the new leader is, in this
//!   order: the first eligible replica of the ISR, in assignment order; the first eligible replica
//!   of the ELR, which becomes the only member of the ISR; if the topic allows unclean elections,
//!   any eligible replica, which becomes the only member of the ISR; none.
//! - A degraded replica is elected only if no other member of the ISR is eligible. It leaves the
//!   ISR only while that has more than `min.insync.replicas` members.
//! - The last in-sync replica stays in the ISR without leading, unless its data is lost.
//! - A replica that leaves the ISR while the ISR is smaller than `min.insync.replicas` joins the
//!   ELR: no record is committed without it from then on. Once the ISR is large enough, the ELR is
//!   emptied.
//!
//! A broker syncs records before it acknowledges them, but after an unclean stop its disk may be an
//! older copy. So it is not elected from the ELR, or as the last in-sync replica, before
//! `best_log.rs` has compared the logs. An unclean election among several replicas waits for that,
//! too.
//!
//! Each record raises the partition epoch, and each record with a leader also raises the leader
//! epoch.

use ottla_metadata::{Cause, LeaderChange, PartitionChanged, PartitionImage};
use ottla_model::{NodeId, TopicIdPartition};

#[cfg(test)]
mod tests;

/// The state of the cluster that the decision depends on.
pub(crate) struct Surroundings<'a> {
    pub min_insync_replicas: usize,
    pub unclean_allowed: bool,
    /// Whether an election that is in doubt waits for a comparison of the logs.
    pub compares_logs: bool,
    pub began_unclean: &'a dyn Fn(NodeId) -> bool,
    /// Whether a broker may be given a leadership.
    pub eligible: &'a dyn Fn(NodeId) -> bool,
    /// Whether a broker may keep a leadership it has: unfenced, even if shutting down.
    pub may_stay: &'a dyn Fn(NodeId) -> bool,
    /// Whether a broker's replica depends on a degraded disk or link.
    pub is_degraded: &'a dyn Fn(NodeId) -> bool,
}

/// The requested change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Wish {
    /// The replicas to be in sync; absent, those that are.
    pub isr: Option<Vec<NodeId>>,
    /// A replica that must neither lead nor stay in the ISR with others.
    pub leaving: Option<NodeId>,
    /// A replica whose data is gone: out of ISR and ELR in any case.
    pub lost: Option<NodeId>,
    /// Whether the preferred replica is to lead if it can.
    pub preferred: bool,
    /// Whether any living replica may lead if none is in sync, whatever the topic's settings say.
    pub unclean: bool,
    /// The replica with the best log. It leads a partition that has no leader.
    pub best: Option<NodeId>,
    /// Whether degraded replicas give up the leadership and leave the ISR, as far as they can.
    pub avoids_degraded: bool,
}

/// The record that makes the change; `None` if nothing changes.
pub(crate) fn decide(
    id: TopicIdPartition,
    partition: &PartitionImage,
    around: &Surroundings<'_>,
    wish: &Wish,
    cause: Cause,
) -> Option<PartitionChanged> {
    let outcome = Outcome::of(partition, around, wish);
    let mut change = PartitionChanged::new(id, cause);
    if outcome.unclean {
        change.cause = Cause::UncleanElection;
    }
    if !same_members(&outcome.isr, &partition.isr) {
        change.isr = Some(outcome.isr);
    }
    if !same_members(&outcome.elr, &partition.elr) {
        change.elr = Some(outcome.elr);
    }
    if outcome.leader != partition.leader {
        change.leader = Some(outcome.leader.map_or(LeaderChange::None, LeaderChange::To));
    }
    let changed = change.isr.is_some() || change.elr.is_some() || change.leader.is_some();
    changed.then_some(change)
}

struct Outcome {
    isr: Vec<NodeId>,
    elr: Vec<NodeId>,
    leader: Option<NodeId>,
    unclean: bool,
}

impl Outcome {
    fn of(partition: &PartitionImage, around: &Surroundings<'_>, wish: &Wish) -> Outcome {
        let mut isr = wished_isr(partition, wish);
        let usable = |node: NodeId| {
            wish.leaving != Some(node) && wish.lost != Some(node) && (around.eligible)(node)
        };
        if let Some(best) = wish
            .best
            .filter(|it| partition.leader.is_none() && usable(*it))
        {
            return Outcome::of_best(partition, around, wish, best);
        }
        let is_trusted =
            |node: NodeId| usable(node) && !(around.compares_logs && (around.began_unclean)(node));
        // Under a leader, a replica has had to catch up to be in the ISR.
        let in_isr: &dyn Fn(NodeId) -> bool = match partition.leader {
            Some(_) => &usable,
            None => &is_trusted,
        };
        if let Some(leader) = leader_within(partition, around, wish, &isr, in_isr) {
            let leaves = |node: &NodeId| *node != leader && (around.is_degraded)(*node);
            while wish.avoids_degraded
                && isr.len() > around.min_insync_replicas
                && let Some(at) = isr.iter().position(leaves)
            {
                isr.remove(at);
            }
            return Outcome::clean(partition, around, wish, isr, Some(leader));
        }
        let of_elr = |node: &NodeId| partition.elr.contains(node) && is_trusted(*node);
        if let Some(leader) = partition.replicas.iter().copied().find(of_elr) {
            return Outcome::clean(partition, around, wish, vec![leader], Some(leader));
        }
        let mut any = partition.replicas.iter().copied().filter(|it| usable(*it));
        match (any.next(), any.next()) {
            (Some(first), second)
                if around.unclean_allowed && (second.is_none() || !around.compares_logs) =>
            {
                Outcome::of_best(partition, around, wish, first)
            }
            _ => Outcome::clean(partition, around, wish, isr, None),
        }
    }

    /// The election is unclean if no candidate runs whose log the leader's was compared with.
    fn of_best(
        partition: &PartitionImage,
        around: &Surroundings<'_>,
        wish: &Wish,
        leader: NodeId,
    ) -> Outcome {
        let is_witness = |node: &NodeId| {
            let is_present = wish.leaving != Some(*node) && wish.lost != Some(*node);
            partition.is_candidate(*node) && is_present && (around.eligible)(*node)
        };
        if partition.replicas.iter().any(is_witness) || !around.unclean_allowed {
            return Outcome::clean(partition, around, wish, vec![leader], Some(leader));
        }
        Outcome {
            isr: vec![leader],
            elr: Vec::new(),
            leader: Some(leader),
            unclean: true,
        }
    }

    fn clean(
        partition: &PartitionImage,
        around: &Surroundings<'_>,
        wish: &Wish,
        isr: Vec<NodeId>,
        leader: Option<NodeId>,
    ) -> Outcome {
        let holds_all = |node: &NodeId| {
            let held = partition.isr.contains(node) || partition.elr.contains(node);
            held && !isr.contains(node) && wish.lost != Some(*node)
        };
        let elr = if isr.len() >= around.min_insync_replicas {
            Vec::new()
        } else {
            let replicas = partition.replicas.iter().copied();
            replicas.filter(holds_all).collect()
        };
        Outcome {
            isr,
            elr,
            leader,
            unclean: false,
        }
    }
}

/// The requested ISR, in assignment order. It is empty only if the data is lost.
fn wished_isr(partition: &PartitionImage, wish: &Wish) -> Vec<NodeId> {
    let wished = wish.isr.as_ref().unwrap_or(&partition.isr);
    let present = |node: &NodeId| wished.contains(node) && wish.lost != Some(*node);
    let replicas = partition.replicas.iter().copied();
    let isr: Vec<NodeId> = replicas.filter(present).collect();
    let staying = isr.iter().copied();
    let staying: Vec<NodeId> = staying.filter(|node| wish.leaving != Some(*node)).collect();
    if staying.is_empty() { isr } else { staying }
}

/// The leader, if the ISR offers one.
fn leader_within(
    partition: &PartitionImage,
    around: &Surroundings<'_>,
    wish: &Wish,
    isr: &[NodeId],
    usable: &dyn Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let preferred = partition.preferred_leader();
    let in_sync = |node: &NodeId| isr.contains(node) && usable(*node);
    let is_fast = |node: &NodeId| in_sync(node) && !(around.is_degraded)(*node);
    if wish.preferred && is_fast(&preferred) {
        return Some(preferred);
    }
    let stays = |node: &NodeId| {
        let wanted = wish.leaving != Some(*node) && wish.lost != Some(*node);
        wanted && isr.contains(node) && (around.may_stay)(*node)
    };
    let replicas = || partition.replicas.iter().copied();
    match partition.leader.filter(stays) {
        Some(leader) if !(wish.avoids_degraded && (around.is_degraded)(leader)) => Some(leader),
        leader => (replicas().find(is_fast).or(leader)).or_else(|| replicas().find(in_sync)),
    }
}

fn same_members(one: &[NodeId], other: &[NodeId]) -> bool {
    one.len() == other.len() && one.iter().all(|node| other.contains(node))
}
