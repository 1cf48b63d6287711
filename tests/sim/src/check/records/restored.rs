//! What a restored cluster must have: all that was acknowledged before its restore point, and all
//! of each transaction of which it has a part.

use std::collections::{BTreeMap, BTreeSet};

use super::{Record, Records, TransactionId};
use crate::check::{Partition, TopicKind};
use crate::world::trace::require;

/// What a restore point has of a partition.
pub struct RestoredLog {
    /// The offsets of the committed records, in ascending order.
    pub offsets: Vec<i64>,
    pub end: i64,
}

impl Records {
    /// The log continues at `end`, after markers that the source did not have.
    pub fn restore(&mut self, partition: Partition, end: i64) {
        let log = self.logs.entry(partition).or_default();
        log.records.split_off(&end);
        log.batches.clear();
    }

    /// Adds to `visible` the transactions that must be whole.
    pub fn check_restored(
        &self,
        logs: &BTreeMap<Partition, RestoredLog>,
        point_ms: u64,
        visible: &mut BTreeSet<TransactionId>,
    ) {
        let mut last_of_key = BTreeMap::new();
        for (partition, log) in logs {
            for offset in &log.offsets {
                let record = self.get(self.logs[partition].records[offset]);
                visible.extend(record.transaction);
                last_of_key.insert((*partition, record.key), *offset);
            }
        }
        let committed = self.committed_at.iter().filter(|(_, at)| **at < point_ms);
        visible.extend(committed.map(|(id, _)| id));
        let tombstones = Vec::from_iter(self.records.iter().filter(|it| it.value_bytes.is_none()));
        for (record, offset, log) in self.placed_in(logs) {
            let is_due = match record.transaction {
                Some(id) => visible.contains(&id),
                None => record.known_at < point_ms || log.offsets.last() > Some(&offset),
            };
            if !is_due || log.offsets.binary_search(&offset).is_ok() {
                continue;
            }
            let key = (record.partition, record.key);
            let may_miss = match (record.partition.kind, last_of_key.get(&key)) {
                (TopicKind::Retained, _) => true,
                (TopicKind::Compacted, Some(last)) => *last > offset,
                (TopicKind::Compacted, None) => tombstones.iter().any(|it| {
                    (it.partition, it.key) == key
                        && it.offset.is_none_or(|it| (offset..log.end).contains(&it))
                }),
                _ => offset < self.logs[&record.partition].trimmed_to,
            };
            require!(
                "I14",
                may_miss,
                "the restore point of {point_ms} ms lacks {record:?}"
            );
        }
    }

    /// Whether the point has aborted an open transaction that the source committed later.
    pub fn has_aborted_a_commit(
        &self,
        logs: &BTreeMap<Partition, RestoredLog>,
        visible: &BTreeSet<TransactionId>,
    ) -> bool {
        let is_aborted = |id| self.committed_at.contains_key(&id) && !visible.contains(&id);
        self.placed_in(logs).any(|(record, offset, log)| {
            log.offsets.last() > Some(&offset) && record.transaction.is_some_and(is_aborted)
        })
    }

    /// The records of these partitions whose offsets are known.
    fn placed_in<'a>(
        &'a self,
        logs: &'a BTreeMap<Partition, RestoredLog>,
    ) -> impl Iterator<Item = (&'a Record, i64, &'a RestoredLog)> {
        (self.records.iter()).filter_map(|it| Some((it, it.offset?, logs.get(&it.partition)?)))
    }
}
