//! When the objects of a partition are compacted, and how the remaining batches become a new one.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use ottla_model::batch::{BatchHeader, empty_batches};
use ottla_model::config::TopicConfig;
use ottla_model::{LeaderEpoch, Offset, TimestampMs};
use serde::{Deserialize, Serialize};

use super::{Entry, SegmentBuilder};
use crate::producers::Aborted;

/// The most segments that become one, so that uploads do not wait long for their turn.
const MERGED_MAX: usize = 32;

/// Whether compaction makes one object of the neighbours in `group` and `next`, which follows them.
pub fn can_merge(group: &[Entry], next: &Entry, object_bytes: usize) -> bool {
    let bytes = group.iter().chain([next]).map(|it| it.bytes).sum::<u64>();
    group.len() < MERGED_MAX && bytes <= object_bytes as u64
}

/// The last complete pass over a partition's objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastPass {
    pub compacted_to: Offset,
    pub began: TimestampMs,
    /// The end of the first batch with a tombstone or a marker that has yet to expire.
    pub first_expiring: Option<Offset>,
}

impl LastPass {
    /// Whether tombstones call for a pass without new records. They expire only once they have left
    /// the disks, where older values may be.
    pub fn has_expiring(
        &self,
        config: &TopicConfig,
        local_start: Offset,
        now: TimestampMs,
        interval_min: Duration,
    ) -> bool {
        let interval = config
            .delete_retention_ms
            .max(interval_min.as_millis() as i64);
        let reach = local_start.min(self.compacted_to);
        self.first_expiring.is_some_and(|it| it <= reach)
            && now.0.saturating_sub(self.began.0) >= interval
    }
}

/// The segments that no pass has seen, as far as they may be compacted.
#[derive(Debug, Clone)]
pub struct Dirty {
    pub offsets: Range<Offset>,
    bytes: u64,
    clean_bytes: u64,
    is_overdue: bool,
}

impl Dirty {
    pub fn new(from: Offset) -> Dirty {
        Dirty {
            offsets: from..from,
            bytes: 0,
            clean_bytes: 0,
            is_overdue: false,
        }
    }

    /// Takes the next segment. False if it is too young, which ends the range.
    pub fn add(&mut self, segment: &Entry, config: &TopicConfig, now: TimestampMs) -> bool {
        let age = now.0.saturating_sub(segment.dated.0).max(0);
        if age < config.min_compaction_lag_ms {
            return false;
        }
        if self.bytes == 0 {
            self.clean_bytes = segment.total_bytes - segment.bytes;
        }
        self.is_overdue |= age > config.max_compaction_lag_ms;
        (self.offsets.end, self.bytes) = (segment.end, self.bytes + segment.bytes);
        true
    }

    pub fn is_due(&self, config: &TopicConfig) -> bool {
        let permille = self.bytes.saturating_mul(1000) / (self.clean_bytes + self.bytes).max(1);
        self.is_overdue || permille > u64::from(config.min_cleanable_dirty_permille)
    }
}

/// Collects batches into chunks, and fills the offsets of those that are removed.
#[derive(Debug)]
pub struct Rewriter {
    builder: SegmentBuilder,
    chunk_bytes: usize,
    chunk: Vec<u8>,
    aborted: Vec<Aborted>,
    /// Removed offsets that have no filler yet. It gets the epoch of their last batch: an earlier
    /// one would look like a truncation to consumers.
    gap: (Range<Offset>, LeaderEpoch),
}

impl Rewriter {
    pub fn new(builder: SegmentBuilder, chunk_bytes: usize) -> Rewriter {
        let gap = (builder.end()..builder.end(), LeaderEpoch(0));
        Rewriter {
            builder,
            chunk_bytes,
            chunk: Vec::new(),
            aborted: Vec::new(),
            gap,
        }
    }

    pub fn remove(&mut self, header: &BatchHeader) {
        self.gap.0.end = header.next_offset();
        self.gap.1 = self.gap.1.max(header.leader_epoch);
    }

    /// `aborted` are those of the chunk that the batch comes from.
    pub fn keep(&mut self, header: &BatchHeader, batch: &[u8], aborted: &[Aborted]) {
        self.chunk.extend(empty_batches(
            self.gap.0.start,
            header.base_offset,
            self.gap.1,
        ));
        if self.chunk.len() + batch.len() > self.chunk_bytes {
            self.flush();
        }
        self.chunk.extend(batch);
        self.aborted
            .extend(aborted.iter().find(|it| it.contains(header)));
        self.gap = (
            header.next_offset()..header.next_offset(),
            header.leader_epoch,
        );
    }

    fn flush(&mut self) {
        if !self.chunk.is_empty() {
            self.builder
                .push(vec![Bytes::copy_from_slice(&self.chunk)], &self.aborted);
            self.chunk.clear();
            self.aborted.clear();
        }
    }

    pub fn finish(mut self) -> SegmentBuilder {
        self.chunk
            .extend(empty_batches(self.gap.0.start, self.gap.0.end, self.gap.1));
        self.flush();
        self.builder
    }
}
