//! What a restored cluster must have: all that was acknowledged before its restore point, and all
//! of each transaction of which it has a part.

use std::collections::{BTreeMap, BTreeSet};

use super::{Records, TransactionId};
use crate::check::{Partition, TopicKind};
use crate::world::trace::{self, require};

impl Records {
    /// The log continues at `end`, after markers that the source did not have.
    pub fn restore(&mut self, partition: Partition, end: i64) {
        let log = self.logs.entry(partition).or_default();
        log.records.split_off(&end);
        log.batches.clear();
    }

    /// `read` has the offsets of each backed-up partition's committed records. Adds to `visible`
    /// the transactions that must be whole.
    pub fn check_restored(
        &self,
        read: &BTreeMap<Partition, Vec<i64>>,
        point_ms: u64,
        visible: &mut BTreeSet<TransactionId>,
    ) {
        let at = |partition, offset| self.get(self.logs[partition].records[offset]);
        for (partition, offsets) in read {
            visible.extend(
                offsets
                    .iter()
                    .filter_map(|it| at(partition, it).transaction),
            );
        }
        visible.extend(
            self.committed_at
                .iter()
                .filter(|(_, at)| **at < point_ms)
                .map(|(id, _)| id),
        );
        for record in &self.records {
            let partition = &record.partition;
            let Some((offset, offsets)) = record.offset.zip(read.get(partition)) else {
                continue;
            };
            let is_due = match record.transaction {
                Some(id) => visible.contains(&id),
                None => record.known_at < point_ms || offsets.last() > Some(&offset),
            };
            if !is_due
                && offsets.last() > Some(&offset)
                && record
                    .transaction
                    .is_some_and(|it| self.committed_at.contains_key(&it))
            {
                trace::count("open transaction aborted by a restore");
            }
            if !is_due || offsets.binary_search(&offset).is_ok() {
                continue;
            }
            let may_miss = match partition.kind {
                TopicKind::Retained => true,
                TopicKind::Compacted => match offsets
                    .iter()
                    .rfind(|it| at(partition, it).key == record.key)
                {
                    Some(last) => *last > offset,
                    None => self.records.iter().any(|it| {
                        (it.partition, it.key, it.value_bytes) == (*partition, record.key, None)
                            && it
                                .offset
                                .is_none_or(|it| (offset..self.end(*partition)).contains(&it))
                    }),
                },
                _ => offset < self.logs[partition].trimmed_to,
            };
            require!(
                "I14",
                may_miss,
                "the restore point of {point_ms} ms lacks {record:?}"
            );
        }
    }
}
