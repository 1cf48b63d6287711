//! The corrupt segments of a log, and what is intact in them. The log stays in use: only reads of
//! the corrupt bytes fail, until `rewrite.rs` has replaced their segment.

use std::ops::Range;

use bytes::Bytes;
use ottla_model::batch::{BatchHeader, each_batch};
use ottla_model::{LeaderEpoch, Offset};

use super::{Epochs, PartitionLog};
use crate::disk::DiskFile;
use crate::error::{IoContext as _, ReadError, describe};
use crate::segment::{Salvager, Segment, base_of, log_path};

/// The size of one read of [`PartitionLog::each_intact_header`], in bytes.
const VISIT_BYTES: usize = 1024 * 1024;

/// A segment that needs a repair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CorruptSegment {
    pub offsets: Range<Offset>,
    pub why: String,
}

/// Verified batches, which are all that a log has at these offsets. The first may begin below them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IntactRun {
    pub offsets: Range<Offset>,
    pub batches: Bytes,
}

/// Where the last search for intact batches has ended, so that the next one continues there.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SalvageCursor {
    serial: u64,
    position: u64,
    offset: Offset,
}

impl PartitionLog {
    /// Notes that the segment in which a read has failed needs a repair, if the error is damage.
    pub fn note_corruption(&self, error: &ReadError) {
        let (ReadError::Damaged { path, .. } | ReadError::Io { path, .. }) = error else {
            return;
        };
        if let Some(base) = base_of(path).filter(|_| error.is_damage()) {
            self.note_corrupt_segment(base, describe(error));
        }
    }

    pub(crate) fn note_corrupt_segment(&self, base: Offset, why: String) {
        let mut state = self.lock();
        let exists = state.physical.segments.iter().any(|it| it.base == base);
        if state.gone || !exists || state.corrupt.contains_key(&base) {
            return;
        }
        tracing::error!(partition = %self.id, why, "a segment is corrupt; it will be repaired");
        state.corrupt.insert(base, why);
        drop(state);
        self.shared.corrupt_logs.lock().insert(self.id);
    }

    /// The segments that need a repair, ascending.
    pub fn corrupt_segments(&self) -> Vec<CorruptSegment> {
        let state = self.lock();
        let segment = |(base, why): (&Offset, &String)| {
            let end = state.physical.end_of(state.physical.segment_of(*base)?);
            Some(CorruptSegment {
                offsets: state.log_start.max(*base)..end,
                why: why.clone(),
            })
        };
        state.corrupt.iter().filter_map(segment).collect()
    }

    /// The offsets whose batches have this leader epoch; none if the log does not have that epoch.
    pub fn offsets_of_epoch(&self, epoch: LeaderEpoch) -> Option<Range<Offset>> {
        let state = self.lock();
        let entries = state.epochs.entries();
        let index = entries.iter().position(|entry| entry.0 == epoch)?;
        let end = entries.get(index + 1).map_or(state.log_end, |next| next.1);
        Some(entries[index].1..end)
    }

    /// The first intact batches among the `wanted` offsets of this leader epoch, about `max_bytes`
    /// of them. An offset and an epoch identify a batch on all replicas. Blocks.
    pub fn read_intact(
        &self,
        wanted: Range<Offset>,
        epoch: LeaderEpoch,
        max_bytes: usize,
    ) -> Result<Option<IntactRun>, ReadError> {
        let truncations = self.truncations();
        let Some(held) = self.offsets_of_epoch(epoch) else {
            return Ok(None);
        };
        let (mut from, to) = (wanted.start.max(held.start), wanted.end.min(held.end));
        let mut found = None;
        while from < to && found.is_none() {
            match self.read_blocking(from, to, max_bytes) {
                Ok(batches) => found = Some(run_of(from..to, batches.concat().into())),
                Err(error) if error.is_damage() => {
                    self.note_corruption(&error);
                    (found, from) = self.salvage(from..to, max_bytes)?;
                }
                Err(error) => return Err(error),
            }
        }
        if self.truncations() != truncations {
            return Err(ReadError::Gone);
        }
        Ok(found)
    }

    /// Visits the intact batches at these offsets, until `visit` returns false. Blocks.
    pub fn each_intact_header(
        &self,
        offsets: Range<Offset>,
        visit: &mut dyn FnMut(&BatchHeader) -> bool,
    ) -> Result<(), ReadError> {
        let mut from = offsets.start.max(self.log_start());
        let to = offsets.end.min(self.lock().physical.end);
        while from < to {
            let epoch = self.lock().epochs.at(from);
            let end = self
                .offsets_of_epoch(epoch)
                .map_or(to, |held| held.end.min(to));
            let run = self.read_intact(from..end, epoch, VISIT_BYTES)?;
            if (run.iter()).any(|run| each_batch(&run.batches).any(|(header, _)| !visit(&header))) {
                break;
            }
            from = run.map_or(end, |run| run.offsets.end).max(from.next());
        }
        Ok(())
    }

    /// An offset that lies at least so many bytes before the segment with `offset`, or the log
    /// start.
    pub fn offset_before(&self, offset: Offset, bytes: u64) -> Offset {
        let physical = &self.lock().physical;
        let before = &physical.segments[..physical.segment_of(offset).unwrap_or(0)];
        let mut passed = 0;
        let far_enough = before.iter().rev().find(|segment| {
            passed += segment.bytes;
            passed >= bytes
        });
        far_enough.map_or(physical.log_start, |segment| segment.base)
    }

    /// Searches the segment that has the first wanted offset. Also returns the end of that segment.
    fn salvage(
        &self,
        wanted: Range<Offset>,
        max_bytes: usize,
    ) -> Result<(Option<IntactRun>, Offset), ReadError> {
        let (segment, end, generation) = {
            let state = self.lock();
            let index = state.physical.segment_of(wanted.start).unwrap_or(0);
            let segment = state.physical.segments.get(index).ok_or(ReadError::Gone)?;
            let end = state.physical.end_of(index).max(wanted.start.next());
            (segment.outline(), end, state.physical.generation)
        };
        let found = match self.open_segment(&segment) {
            Ok(file) => self.salvage_in(&*file, (&segment, end), wanted, max_bytes),
            Err(error) if error.is_damage() => Ok(None),
            Err(error) => Err(error),
        };
        if self.lock().physical.generation != generation {
            return Err(ReadError::Gone);
        }
        Ok((found?, end))
    }

    fn salvage_in(
        &self,
        file: &dyn DiskFile,
        (segment, end): (&Segment, Offset),
        wanted: Range<Offset>,
        max_bytes: usize,
    ) -> Result<Option<IntactRun>, ReadError> {
        let path = log_path(&self.dir, segment.base);
        let has_right_epoch = self.epoch_check();
        let (positions, offsets) = (0..segment.bytes, segment.base..end);
        let mut salvager = Salvager::new(file, positions, offsets, &has_right_epoch);
        let cursor = *self.salvage_cursor.lock();
        if cursor.serial == segment.serial && cursor.offset <= wanted.start {
            (salvager.positions.start, salvager.offsets.start) = (cursor.position, cursor.offset);
        }
        let (mut start, mut batches) = (wanted.start, Vec::new());
        while batches.len() < max_bytes.max(1) && salvager.offsets.start < wanted.end {
            let Some(batch) = salvager.next().or_read("read", &path)? else {
                break;
            };
            if !batch.skipped.is_empty() {
                if !batches.is_empty() {
                    break;
                }
                start = start.max(batch.header.base_offset);
            }
            if batch.header.base_offset >= wanted.end {
                break;
            }
            if batch.header.next_offset() > wanted.start {
                batches.extend_from_slice(&batch.bytes);
            }
            *self.salvage_cursor.lock() = SalvageCursor {
                serial: segment.serial,
                position: salvager.positions.start,
                offset: salvager.offsets.start,
            };
        }
        Ok((!batches.is_empty()).then(|| run_of(start..wanted.end, batches.into())))
    }

    /// Tells whether a stored batch has the leader epoch that belongs to its offset.
    pub(super) fn epoch_check(&self) -> impl Fn(&BatchHeader) -> bool + use<> {
        let (epochs, start): (Epochs, _) = {
            let physical = &self.lock().physical;
            (physical.epochs.clone(), physical.log_start)
        };
        move |batch| {
            batch.next_offset() <= start
                || batch.leader_epoch == epochs.at(batch.base_offset.max(start))
        }
    }
}

/// The run of batches that were read from these offsets. Without batches, it covers all of them.
pub(crate) fn run_of(asked: Range<Offset>, batches: Bytes) -> IntactRun {
    let end = each_batch(&batches).last().map(|it| it.0.next_offset());
    IntactRun {
        offsets: asked.start..end.map_or(asked.end, |end| end.min(asked.end)),
        batches,
    }
}
