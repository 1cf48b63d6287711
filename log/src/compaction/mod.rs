//! Compaction: rewrites the sealed segments of a log and keeps only the last record of each key
//! (Kafka's `cleanup.policy=compact`, KIP-58, KIP-534). Offsets never change.
//!
//! A pass first reads the records that were not compacted yet and collects the last offset of each
//! key, until the table of keys is full. It then rewrites the sealed segments from the start,
//! several small ones into one, and swaps each result in through the journal. These stay:
//!
//! - every record that no later record of its key replaces;
//! - tombstones, for `delete.retention.ms`;
//! - the last batches of idempotent producers, the first batch of each leader epoch, and the last
//!   batch of each rewritten segment, at least as headers. The first batches of epochs let replicas
//!   find where their logs diverge, also a replica that was refilled from this one;
//! - a batch that cannot be unpacked;
//! - the marker of a transaction of which a record stays, and any other for `delete.retention.ms`.
//!
//! Records of aborted transactions go. Tombstones and markers also stay while another replica may
//! still hold the records that they refer to.
//!
//! This module knows nothing of high watermarks or topics. The caller gives the offset below which
//! everything is committed.

mod clean;
mod cleaner;
mod key_table;
mod output;
pub(crate) mod pace;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_model::batch::{BatchHeader, next_batch};
use ottla_model::{Offset, TimestampMs};

use crate::disk::DiskFile;
use crate::error::{LogError, ReadError};
use crate::partition::{Cleanable, PartitionLog};
use crate::segment::{Segment, log_path, read_batches};
use crate::shared::Shared;
pub use cleaner::{Cleaner, Fate, KnownProducers};
pub(crate) use output::Output;

/// The size of a read, in bytes. A larger batch is read whole.
const READ_BYTES: usize = 256 * 1024;

/// How much a log needs compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CompactionNeed {
    /// Whether a record has waited longer than `max.compaction.lag.ms`.
    pub is_overdue: bool,
    /// The share of bytes that were not compacted yet, in thousandths.
    pub dirty_permille: u32,
}

/// The result of a pass.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Compacted {
    /// The number of replaced segments, and the number of segments that replaced them.
    pub replaced: usize,
    pub by: usize,
    pub bytes_before: u64,
    pub bytes_after: u64,
    /// Batches that could not be unpacked and were left unchanged.
    pub unreadable_batches: u64,
    /// The markers that were removed, ascending.
    pub markers: Vec<Offset>,
    /// Whether everything was compacted. If not, the table of keys was full, and the next pass
    /// continues.
    pub is_complete: bool,
    /// The log was truncated or its start moved, and the pass ended early.
    pub is_cancelled: bool,
}

/// Compacts the logs of one store, one at a time.
#[derive(Debug)]
pub struct Compactor {
    shared: Arc<Shared>,
}

/// The state of a pass over one log.
#[derive(Debug)]
struct Pass<'a> {
    log: &'a PartitionLog,
    seen: Cleanable,
    cleaner: Cleaner,
}

impl PartitionLog {
    /// How much this log needs compaction below `bound`; `None` if its settings do not call for a
    /// pass. Segments that no checkpoint contains yet count, although a pass skips them.
    pub fn compaction_need(
        &self,
        now: TimestampMs,
        bound: Offset,
    ) -> Result<Option<CompactionNeed>, LogError> {
        let Some(settings) = self.settings().compaction else {
            return Ok(None);
        };
        let Some(found) = self.cleanable(now, bound, false)? else {
            return Ok(None);
        };
        let (mut clean, mut dirty) = (0u64, 0u64);
        let mut oldest = None;
        for (index, segment) in found.segments.iter().enumerate() {
            if found.end_of(index) <= found.dirty_from {
                clean += segment.bytes;
            } else {
                dirty += segment.bytes;
                let first = Some(segment.first_timestamp);
                oldest = oldest.or(first.filter(|first| *first != TimestampMs::NONE));
            }
        }
        let is_overdue =
            oldest.is_some_and(|oldest| now.0.saturating_sub(oldest.0) > settings.max_lag_ms);
        let need = CompactionNeed {
            is_overdue,
            dirty_permille: (dirty.saturating_mul(1000) / (clean + dirty).max(1)) as u32,
        };
        let is_due = is_overdue || need.dirty_permille > settings.min_dirty_permille;
        Ok((dirty > 0 && is_due).then_some(need))
    }
}

impl Compactor {
    pub(crate) fn new(shared: Arc<Shared>) -> Compactor {
        Compactor { shared }
    }

    /// Compacts a log below `bound`, where everything is committed and all transactions have ended.
    /// Blocks for a long time, at the configured rate. `None` if there is nothing new to compact;
    /// sealed segments may have to wait for a checkpoint.
    ///
    /// # Errors
    /// The log stays unchanged if its segments cannot be read or the disk is full. Once the store
    /// is closed, [`LogError::Closed`] or [`LogError::Failed`].
    pub fn compact(
        &mut self,
        log: &PartitionLog,
        now: TimestampMs,
        bound: Offset,
        producers: &KnownProducers,
    ) -> Result<Option<Compacted>, LogError> {
        let Some(settings) = log.settings().compaction else {
            return Ok(None);
        };
        let Some(_claim) = log.claim_segments() else {
            return Ok(None);
        };
        let Some(seen) = log.cleanable(now, bound, true)? else {
            return Ok(None);
        };
        if seen.end <= seen.dirty_from {
            return Ok(None);
        }
        let (dirty, bytes) = (
            seen.dirty_from..seen.end,
            self.shared.config.compaction_memory_bytes,
        );
        let mut cleaner = Cleaner::new(
            seen.log_start,
            dirty,
            bytes,
            now,
            settings.delete_retention_ms,
        );
        (cleaner.epochs, cleaner.producers) = (log.epochs(), producers.clone());
        let mut pass = Pass { log, seen, cleaner };
        let mut done = Compacted::default();
        done.is_cancelled = match self.rewrite(&mut pass, &mut done) {
            Ok(is_finished) => !is_finished,
            // Its files were removed or truncated during the pass, which is no failure.
            Err(_) if log.has_changed(&pass.seen)? => true,
            Err(error) => return Err(error),
        };
        if done.is_cancelled {
            return Ok(Some(done));
        }
        log.note_cleaned(&pass.seen, pass.cleaner.known_to);
        let counters = &self.shared.counters;
        counters.compactions.fetch_add(1, Ordering::Relaxed);
        let saved = done.bytes_before.saturating_sub(done.bytes_after);
        counters
            .compacted_away_bytes
            .fetch_add(saved, Ordering::Relaxed);
        Ok(Some(done))
    }

    /// Rewrites the segments of a pass; false if the log has changed and the pass ended early.
    fn rewrite(&mut self, pass: &mut Pass<'_>, done: &mut Compacted) -> Result<bool, LogError> {
        self.learn_keys(pass)?;
        done.is_complete = pass.cleaner.known_to >= pass.seen.end;
        for group in self.groups(pass) {
            if !self.clean_group(pass, group, done)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Collects the last offset of each key in the records that were not compacted yet, until the
    /// table is full.
    fn learn_keys(&mut self, pass: &mut Pass<'_>) -> Result<(), LogError> {
        let from = pass.seen.dirty_from;
        for index in 0..pass.seen.segments.len() {
            let end = pass.seen.end_of(index);
            if end <= from {
                continue;
            }
            let segment = pass.seen.segments[index].clone();
            let mut has_room = true;
            self.read_segment(pass.log, &segment, end, &mut |header, batch| {
                has_room = pass.cleaner.learn(header, batch);
                Ok(has_room)
            })?;
            if !has_room {
                return Ok(());
            }
            pass.cleaner.known_to = end;
        }
        Ok(())
    }

    /// Groups neighbouring segments that together are no larger than one segment may be. Segments
    /// above the known keys are left out.
    fn groups(&self, pass: &Pass<'_>) -> Vec<std::ops::Range<usize>> {
        let most = pass.log.settings().segment_bytes.min(i32::MAX as u64);
        let mut groups: Vec<std::ops::Range<usize>> = Vec::new();
        let mut bytes = 0;
        for (index, segment) in pass.seen.segments.iter().enumerate() {
            if segment.base >= pass.cleaner.known_to {
                break;
            }
            bytes += segment.bytes;
            let joins = groups.last().is_some_and(|group| {
                let base = pass.seen.segments[group.start].base;
                bytes <= most && pass.seen.end_of(index) - base <= i64::from(i32::MAX)
            });
            match groups.last_mut() {
                Some(group) if joins => group.end = index + 1,
                _ => {
                    bytes = segment.bytes;
                    groups.push(index..index + 1);
                }
            }
        }
        groups
    }

    /// Calls `visit` with the verified batches of a segment, which ends at `end` at most, until it
    /// returns false.
    fn read_segment(
        &mut self,
        log: &PartitionLog,
        segment: &Segment,
        end: Offset,
        visit: &mut dyn FnMut(&BatchHeader, &bytes::Bytes) -> Result<bool, LogError>,
    ) -> Result<(), LogError> {
        let path = log_path(log.dir(), segment.base);
        let unreadable = |source: ReadError| LogError::Read {
            id: log.id(),
            source: Box::new(source),
        };
        let file = log.open_segment(segment).map_err(unreadable)?;
        let (mut position, mut next) = (0, segment.base);
        while position < segment.bytes {
            let (range, all) = (position..segment.bytes, Offset(i64::MAX));
            let chunk = read_batches(&*file as &dyn DiskFile, &path, range, next, all, READ_BYTES);
            let chunk = chunk.map_err(unreadable)?;
            pace::spend(&self.shared, chunk.len() as u64)?;
            let mut rest: &[u8] = &chunk;
            while let Ok((header, batch, behind)) = next_batch(rest) {
                let place = log.check_place(&path, position, &header, next..end);
                place.map_err(unreadable)?;
                next = header.next_offset();
                position += batch.len() as u64;
                if !visit(&header, &chunk.slice_ref(batch))? {
                    return Ok(());
                }
                rest = behind;
            }
        }
        Ok(())
    }
}
