//! The numbered batches that retention or a trim has deleted. Their calls can still be repeated,
//! and no replica can read them from its log. So each replica stores this part of the producer
//! state with its log start, and a follower that begins at the leader's log start gets it from the
//! leader.

use std::cmp::Reverse;

use bytes::Bytes;
use ottla_model::Offset;

use super::saved::{BATCH_BYTES, PRODUCER_BYTES};
use super::{Producers, numbered};

/// The limit for one partition, because every checkpoint holds the state of all partitions.
/// The most recent producers are kept.
const BYTES_MAX: usize = 256 * 1024;

impl Producers {
    /// Empty if no numbered batch below `log_start` is remembered.
    pub(crate) fn encode_deleted(&self, log_start: Offset) -> Bytes {
        let all = self.by_id.range(numbered::IDS);
        let mut producers =
            Vec::from_iter(all.filter(|it| it.1.batches[0].last_offset < log_start));
        if producers.is_empty() {
            return Bytes::new();
        }
        producers.sort_by_key(|(_, producer)| Reverse(producer.last().last_offset));
        let mut deleted = Producers {
            is_past_barrier: self.is_past_barrier,
            ..Producers::default()
        };
        let mut bytes = 0;
        for (id, producer) in producers {
            let count = producer
                .batches
                .partition_point(|it| it.last_offset < log_start);
            bytes += PRODUCER_BYTES + count * BATCH_BYTES;
            if bytes > BYTES_MAX {
                break;
            }
            for batch in producer.batches.range(..count) {
                deleted.remember(*id, producer.epoch, *batch);
            }
        }
        deleted.encode().into()
    }

    /// The state of a log before its first batch. `encoded` may be that of a later log start.
    pub fn at_log_start(encoded: &[u8], log_start: Offset) -> Producers {
        let deleted = Producers::decode(encoded).map(|it| it.below(log_start));
        deleted.filter(|it| !it.is_empty()).unwrap_or_default()
    }
}
