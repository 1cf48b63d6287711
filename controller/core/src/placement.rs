//! Chooses the brokers of new partitions.
//!
//! The replicas of a partition are placed on distinct brokers and on as many racks as possible.
//! Leaders and replicas are spread evenly, first within the topic, then within the cluster. The
//! seed breaks ties, so that the partitions of one broker fail over to many others. The same image,
//! request and seed give the same assignment.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ottla_metadata::{MetadataImage, PartitionImage, TopicImage};
use ottla_model::{NodeId, TopicIdPartition};

#[cfg(test)]
mod tests;

/// The brokers that are up: unfenced and not shutting down, in order of id.
pub(crate) fn usable_brokers(image: &MetadataImage) -> Vec<NodeId> {
    let brokers = image.brokers.values();
    let usable = brokers.filter(|broker| broker.is_eligible());
    usable.map(|broker| broker.broker).collect()
}

/// Assignments for `count` new partitions of a topic (whose present ones count as load), each
/// with `replication_factor` replicas, the first of them to lead. There must be that many
/// registered brokers, and one that is up. Those that are not, or are drained or degraded, get
/// replicas only where the others do not suffice.
pub(crate) fn place(
    image: &MetadataImage,
    topic: Option<&TopicImage>,
    count: usize,
    replication_factor: usize,
    seed: u64,
) -> Vec<Vec<NodeId>> {
    let mut candidates = candidates(image, topic);
    assert!(
        replication_factor <= candidates.len(),
        "{replication_factor} replicas on {} brokers",
        candidates.len()
    );
    let first = topic.map_or(0, TopicImage::partition_count);
    let partitions = first..first + count;
    partitions
        .map(|partition| {
            place_one(
                &mut candidates,
                Vec::new(),
                replication_factor,
                seed,
                partition,
            )
        })
        .collect()
}

/// New assignments for the partitions of a topic that have another number of replicas, and do not
/// move. Replicas that stay keep their order.
pub(crate) fn resize(
    image: &MetadataImage,
    topic: &TopicImage,
    replication_factor: usize,
    seed: u64,
) -> Vec<(TopicIdPartition, Vec<NodeId>)> {
    let mut candidates = candidates(image, Some(topic));
    let mut moves = Vec::new();
    for (at, (id, partition)) in topic.iter().enumerate() {
        let mut replicas = partition.replicas.clone();
        if partition.is_reassigning() || replicas.len() == replication_factor {
            continue;
        }
        while replicas.len() > replication_factor {
            remove_one(&mut candidates, partition, &mut replicas);
        }
        moves.push((
            id,
            place_one(&mut candidates, replicas, replication_factor, seed, at),
        ));
    }
    moves
}

/// Removes the replica that is missed least. The leader always stays.
fn remove_one(
    candidates: &mut [Candidate<'_>],
    partition: &PartitionImage,
    replicas: &mut Vec<NodeId>,
) {
    let find = |node: NodeId| candidates.iter().find(|it| it.broker == node);
    let rack = |node: NodeId| find(node).map(|it| it.rack);
    let removed = replicas.iter().copied().max_by_key(|node| {
        (
            partition.leader != Some(*node),
            !partition.isr.contains(node),
            !partition.elr.contains(node),
            replicas
                .iter()
                .filter(|it| rack(**it) == rack(*node))
                .count(),
            find(*node).map(|it| (!it.is_up, it.topic_replicas, it.all_replicas)),
        )
    });
    replicas.retain(|it| Some(*it) != removed);
    for candidate in candidates
        .iter_mut()
        .filter(|it| Some(it.broker) == removed)
    {
        candidate.topic_replicas -= 1;
        candidate.all_replicas -= 1;
    }
}

#[derive(Debug)]
struct Candidate<'a> {
    broker: NodeId,
    is_up: bool,
    is_cordoned: bool,
    is_degraded: bool,
    rack: Option<&'a str>,
    topic_leaders: usize,
    topic_replicas: usize,
    all_leaders: usize,
    all_replicas: usize,
}

fn candidates<'a>(image: &'a MetadataImage, topic: Option<&TopicImage>) -> Vec<Candidate<'a>> {
    let brokers = image.brokers.values();
    let mut candidates: Vec<_> = brokers
        .map(|broker| Candidate {
            broker: broker.broker,
            is_up: broker.is_eligible() && !broker.draining,
            is_cordoned: image.is_cordoned(broker.broker),
            is_degraded: image.is_degraded_broker(broker.broker),
            rack: broker.rack.as_deref(),
            topic_leaders: 0,
            topic_replicas: 0,
            all_leaders: image.leader_count(broker.broker),
            all_replicas: image.replica_count(broker.broker),
        })
        .collect();
    for partition in topic.into_iter().flat_map(|topic| &topic.partitions) {
        for candidate in &mut candidates {
            let leads = partition.preferred_leader() == candidate.broker;
            candidate.topic_leaders += usize::from(leads);
            let holds = partition.replicas.contains(&candidate.broker);
            candidate.topic_replicas += usize::from(holds);
        }
    }
    candidates
}

/// Adds to `replicas` until there are enough.
fn place_one(
    candidates: &mut [Candidate<'_>],
    mut replicas: Vec<NodeId>,
    replication_factor: usize,
    seed: u64,
    partition: usize,
) -> Vec<NodeId> {
    let mut racks: BTreeMap<Option<String>, usize> = BTreeMap::new();
    for kept in candidates.iter().filter(|it| replicas.contains(&it.broker)) {
        *racks.entry(kept.rack.map(str::to_owned)).or_default() += 1;
    }
    while replicas.len() < replication_factor {
        let leads = replicas.is_empty();
        let load = |candidate: &Candidate<'_>| {
            let rack = candidate.rack.map(str::to_owned);
            let leaders = (candidate.topic_leaders, candidate.all_leaders);
            (
                candidate.is_cordoned,
                !candidate.is_up,
                candidate.is_degraded,
                racks.get(&rack).copied().unwrap_or(0),
                if leads { leaders.0 } else { 0 },
                candidate.topic_replicas,
                if leads { leaders.1 } else { 0 },
                candidate.all_replicas,
                lot(seed, partition, candidate.broker),
                Reverse(candidate.broker),
            )
        };
        let free = candidates.iter_mut();
        let free = free.filter(|candidate| !replicas.contains(&candidate.broker));
        let Some(chosen) = free.min_by_key(|candidate| load(candidate)) else {
            break;
        };
        chosen.topic_leaders += usize::from(leads);
        chosen.all_leaders += usize::from(leads);
        chosen.topic_replicas += 1;
        chosen.all_replicas += 1;
        *racks.entry(chosen.rack.map(str::to_owned)).or_default() += 1;
        replicas.push(chosen.broker);
    }
    replicas
}

/// A number that depends on all of seed, partition and broker (the finisher of splitmix64).
fn lot(seed: u64, partition: usize, broker: NodeId) -> u64 {
    let broker = u64::from(broker.0.unsigned_abs());
    let mut z = seed ^ ((partition as u64) << 32) ^ broker.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
