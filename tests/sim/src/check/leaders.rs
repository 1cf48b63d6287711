//! What brokers and controllers say about leadership: I4 and I6.

use std::collections::BTreeMap;

use ottla_kafka::Id;
use ottla_kafka::messages::cluster::DescribedPartition;

use crate::world::trace::{self, require};

#[derive(Debug, Default)]
pub struct Leaders {
    /// By topic, partition and leader epoch.
    of_partitions: BTreeMap<([u8; 16], i32, i32), i32>,
    of_terms: BTreeMap<i32, i32>,
}

impl Leaders {
    pub fn partition(&mut self, topic: Id, it: &DescribedPartition) {
        let is_replica = |id| it.replica_nodes.contains(id);
        require!(
            "I4",
            it.isr_nodes.iter().all(is_replica),
            "the ISR has a stranger: {it:?}"
        );
        let eligible = it.eligible_leader_replicas.as_deref().unwrap_or_default();
        let is_apart = eligible
            .iter()
            .all(|id| is_replica(id) && !it.isr_nodes.contains(id));
        require!(
            "I4",
            is_apart,
            "the ELR overlaps the ISR, or has a stranger: {it:?}"
        );
        require!(
            "I4",
            eligible.is_empty() || it.isr_nodes.len() < it.replica_nodes.len(),
            "a full ISR has an ELR: {it:?}"
        );
        if !eligible.is_empty() {
            trace::count("partition with an ELR");
        }
        if it.leader_id < 0 {
            return trace::count("partition without a leader");
        }
        require!(
            "I4",
            it.isr_nodes.contains(&it.leader_id),
            "the leader is not in the ISR: {it:?}"
        );
        let known = self
            .of_partitions
            .entry((topic.0, it.partition_index, it.leader_epoch));
        let known = *known.or_insert(it.leader_id);
        require!(
            "I4",
            known == it.leader_id,
            "broker {known} led in the same epoch: {it:?}"
        );
    }

    pub fn controller(&mut self, term: i32, leader: i32) {
        let known = *self.of_terms.entry(term).or_insert(leader);
        require!(
            "I6",
            known == leader,
            "controllers {known} and {leader} were active in term {term}"
        );
    }
}
