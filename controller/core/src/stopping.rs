//! Whether a node can stop without making partitions or the metadata unavailable. Asked before each
//! step of a rolling restart.

use ottla_metadata::MetadataImage;
use ottla_model::{NodeId, TopicIdPartition};

/// A controller with a vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Voter {
    pub node: NodeId,
    /// Whether it follows the active controller closely.
    pub is_current: bool,
}

/// Why the node should not stop now; empty if it can.
pub fn obstacles(image: &MetadataImage, voters: &[Voter], node: NodeId) -> Vec<String> {
    let mut reasons = Vec::new();
    if let Some(reason) = lacks_majority(image, voters, node) {
        reasons.push(reason);
    }
    let mut needing = image
        .partitions_in_isr_of(node)
        .filter(|id| needs(image, *id, node));
    if let Some(first) = needing.next() {
        let count = 1 + needing.count();
        let example = name(image, first);
        reasons.push(match count {
            1 => format!("without it, partition {example} would have too few in-sync replicas"),
            _ => format!(
                "without it, {count} partitions would have too few in-sync replicas, such as \
                 {example}"
            ),
        });
    }
    reasons
}

fn name(image: &MetadataImage, id: TopicIdPartition) -> String {
    let topic = image.topic(id.topic).map(|topic| topic.name.to_string());
    format!("{}-{}", topic.unwrap_or_default(), id.partition)
}

/// Whether the partition waits for this replica to be replaced. One that can never do without a
/// replica does not hold up a restart. A degraded replica is no replacement.
fn needs(image: &MetadataImage, id: TopicIdPartition, node: NodeId) -> bool {
    let (Some(topic), Some(partition)) = (image.topic(id.topic), image.partition(id)) else {
        return false;
    };
    let needed = image.min_insync_replicas(topic, partition);
    let possible = needed.min(partition.replica_count() - 1);
    let others = partition
        .isr
        .iter()
        .filter(|it| **it != node && !image.is_degraded_replica(**it, id));
    others.count() < possible
}

fn lacks_majority(image: &MetadataImage, voters: &[Voter], node: NodeId) -> Option<String> {
    let has_vote = voters.iter().any(|voter| voter.node == node);
    let others = voters.iter().filter(|it| it.node != node && it.is_current);
    // A controller whose disk hangs still answers, and an idle quorum shows no lag.
    let others = others.filter(|it| !image.is_degraded_controller(it.node));
    let (others, all) = (others.count(), voters.len());
    // One or two can never do without one of them, and have to be restarted all the same.
    let needed = (all / 2 + 1).min(all.saturating_sub(1));
    (has_vote && others < needed).then(|| {
        format!("without it, only {others} of {all} controllers are in sync, which is no majority")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    fn voters(current: &[bool]) -> Vec<Voter> {
        let numbered = (1..).zip(current);
        let voters = numbered.map(|(node, is_current)| Voter {
            node: NodeId(node),
            is_current: *is_current,
        });
        voters.collect()
    }

    #[test]
    fn a_broker_may_stop_while_its_partitions_can_do_without_it() {
        let mut fixture = Fixture::with_brokers(3);
        let topic = fixture.topic("t", &[1, 2, 3], &[]);
        fixture.topic("alone", &[1], &[]);
        let asked = |fixture: &Fixture, node| obstacles(fixture.image(), &[], NodeId(node));
        assert_eq!(asked(&fixture, 1), Vec::<String>::new());
        fixture.alter(topic, &[1, 2]).unwrap();
        assert_eq!(
            asked(&fixture, 1),
            ["without it, partition t-0 would have too few in-sync replicas"]
        );
        assert_eq!(asked(&fixture, 3), Vec::<String>::new());
    }

    #[test]
    fn a_controller_may_stop_while_a_majority_stays() {
        let fixture = Fixture::founded();
        let may = |current: &[bool], node| {
            obstacles(fixture.image(), &voters(current), NodeId(node)).is_empty()
        };
        assert!(may(&[true, true, true], 1));
        assert!(!may(&[true, true, false], 1));
        assert!(may(&[true, true, false], 3));
        assert!(may(&[true, true, false], 7));
        // Restarts of one or two controllers interrupt the metadata in any case.
        assert!(may(&[true], 1));
        assert!(may(&[true, true], 1));
        assert!(!may(&[true, false], 1));
    }
}
