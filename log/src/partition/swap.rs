//! Which segments may be compacted, and the swap of a new segment for others. `compaction/` and
//! `rewrite.rs` write the new segment.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_model::{Offset, TimestampMs};

use super::{PartitionLog, Physical, State};
use crate::entry::Op;
use crate::error::{IoContext as _, LogError};
use crate::segment::{Fingerprint, Segment, SegmentIndex, SparseIndex, log_path};
use crate::shared::Done;
use crate::swap::Swap;
use crate::wal::WalPosition;

/// Sealed segments that may be compacted, as they were at one moment.
#[derive(Debug, Clone)]
pub(crate) struct Cleanable {
    /// Oldest first, without their indexes. Each has offsets above the log start.
    pub segments: Vec<Segment>,
    /// The offset after the last of them.
    pub end: Offset,
    /// Nothing from this offset on was compacted yet.
    pub dirty_from: Offset,
    pub log_start: Offset,
    cuts: u64,
}

/// What the journal's entry of a swap leaves out.
#[derive(Debug, Clone)]
pub(crate) struct Replacement {
    pub index: SparseIndex,
    pub fingerprint: Fingerprint,
    pub reason: SwapReason,
}

/// Why a segment is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SwapReason {
    Compaction,
    /// The new segment lacks only the records below the log start.
    Erasure,
    /// The new segment may have records that compaction had removed from the corrupt one.
    Repair,
}

/// The right to replace segments of a log, which one rewrite has at a time.
#[derive(Debug)]
pub(crate) struct SegmentClaim(Arc<PartitionLog>);

impl Drop for SegmentClaim {
    fn drop(&mut self) {
        self.0.is_claimed.store(false, Ordering::Release);
    }
}

impl Cleanable {
    /// The offset after the segment at `index`.
    pub fn end_of(&self, index: usize) -> Offset {
        self.segments
            .get(index + 1)
            .map_or(self.end, |next| next.base)
    }
}

impl PartitionLog {
    /// `None` while another rewrite has the claim.
    pub(crate) fn claim_segments(&self) -> Option<SegmentClaim> {
        let log = self.me.upgrade()?;
        (!self.is_claimed.swap(true, Ordering::AcqRel)).then(|| SegmentClaim(log))
    }

    /// The segment at `base`, if the last checkpoint contains it sealed.
    pub(super) fn checkpointed_segment(&self, base: Offset) -> Option<Cleanable> {
        let state = self.lock();
        let index = state.physical.segment_of(base)?;
        let segment = state.physical.segments[index].outline();
        let is_ready = segment.base == base && base < state.checkpointed && state.pending_cuts == 0;
        is_ready.then(|| Cleanable {
            segments: vec![segment],
            end: state.physical.end_of(index),
            dirty_from: compacted_to(&state),
            log_start: state.log_start,
            cuts: state.cuts,
        })
    }

    /// Everything below this offset is compacted or deleted.
    pub fn compacted_to(&self) -> Offset {
        compacted_to(&self.lock())
    }

    /// Whether the log was truncated or its start moved since `seen`. Fails if it was deleted.
    pub(crate) fn has_changed(&self, seen: &Cleanable) -> Result<bool, LogError> {
        Ok(!is_unchanged(&*self.lock_present()?, seen))
    }

    /// The segments that may be compacted: sealed, below `bound`, and without records that are
    /// younger than the settings allow. With `checkpointed`, only those that the last checkpoint
    /// contains.
    pub(crate) fn cleanable(
        &self,
        now: TimestampMs,
        bound: Offset,
        checkpointed: bool,
    ) -> Result<Option<Cleanable>, LogError> {
        let state = self.lock_present()?;
        let Some(settings) = state.settings.compaction else {
            return Ok(None);
        };
        if state.pending_cuts > 0 {
            return Ok(None);
        }
        // Without a minimum lag, timestamps in the future do not delay compaction.
        let younger_than = match settings.min_lag_ms {
            0 => i64::MAX,
            lag => now.0.saturating_sub(lag),
        };
        let below = match checkpointed {
            true => state.checkpointed,
            false => Offset(i64::MAX),
        };
        let range = cleanable_range(&state, younger_than, bound, below);
        let physical = &state.physical;
        let found = Cleanable {
            segments: physical.outline().segments[range.clone()].to_vec(),
            end: match range.end.checked_sub(1) {
                Some(last) => physical.end_of(last),
                None => state.log_start,
            },
            dirty_from: compacted_to(&state),
            log_start: state.log_start,
            cuts: state.cuts,
        };
        Ok((!found.segments.is_empty()).then_some(found))
    }

    /// Writes the swap to the journal, unless the log was truncated or its start moved in the
    /// meantime, which the swap would undo. The compacted file must be durable.
    pub(crate) fn begin_swap(
        &self,
        seen: &Cleanable,
        swap: Swap,
        new: Replacement,
        done: Done,
    ) -> Result<bool, LogError> {
        let state = self.lock_present()?;
        let is_valid = match new.reason {
            SwapReason::Compaction => is_unchanged(&state, seen),
            // The log start may move more often than a segment can be copied.
            _ => state.cuts == seen.cuts && state.log_start < swap.end,
        };
        if !is_valid || swap.range(&state.physical.segments).is_none() {
            return Ok(false);
        }
        self.enqueue(Op::Swap { swap, new }, Some(done))?;
        Ok(true)
    }

    /// Records that everything below `to` was compacted. The next checkpoint makes this durable. A
    /// crash before it costs only another pass.
    pub(crate) fn note_cleaned(&self, seen: &Cleanable, to: Offset) {
        let mut state = self.lock();
        if is_unchanged(&state, seen) {
            state.physical.cleaned_to = state.physical.cleaned_to.max(to);
        }
    }

    /// A number for the name of a compacted file, different from that of every other swap of this
    /// log in the journal.
    pub(crate) fn swap_token(&self) -> u64 {
        self.lock().physical.applied.0
    }

    /// Replaces segments by a compacted one.
    pub(crate) fn apply_swap(
        &self,
        swap: &Swap,
        replacement: &Replacement,
        applied: WalPosition,
    ) -> Result<(), LogError> {
        let compacting = &self.shared.dirs.compacting;
        let source = compacting.join(swap.file_name(self.id));
        let target = log_path(&self.dir, swap.base());
        if replacement.reason == SwapReason::Repair {
            self.create_dir()?;
        }
        self.discard_indexes(swap.base())?;
        // Batches that continued a state saved below this offset may be gone.
        self.keep_saved_producers(swap.end, Offset(i64::MAX))?;
        let gone = {
            // Under the lock, so that readers see the new segment and the new file at the same
            // moment.
            let mut state = self.lock();
            let range = swap.range(&state.physical.segments);
            assert!(
                range.is_some(),
                "{}: the segments from {} to {} that should be replaced do not exist",
                self.id,
                swap.base(),
                swap.end
            );
            self.shared.discard_extents(&self.dir, swap.base())?;
            let renamed = self.shared.disk.rename(&source, &target);
            renamed.or_log("rename", &source)?;
            self.shared.mark_dir(compacting);
            self.shared.mark_dir(&self.dir);
            let physical = &mut state.physical;
            let new = Segment {
                fingerprint: replacement.fingerprint,
                ..swap.segment(self.shared.next_number())
            };
            let gone: Vec<Segment> = match range {
                Some(range) => physical.segments.splice(range, [new]).collect(),
                None => Vec::new(),
            };
            physical.generation += 1;
            physical.applied = applied;
            if replacement.reason == SwapReason::Repair {
                physical.cleaned_to = physical.cleaned_to.min(swap.base());
            }
            state.saved_at = None;
            (state.corrupt).retain(|base, _| !swap.replaced.contains(base));
            // Removed records must not be read from memory either.
            let (bytes, _) = state.evict(swap.end, u64::MAX);
            self.uncache(bytes);
            gone
        };
        if replacement.reason == SwapReason::Compaction {
            self.shared.removals.note();
        }
        replacement.index.save(&*self.shared.disk, &self.dir)?;
        for segment in &gone {
            self.shared.handles.forget(segment.serial);
            if segment.base != swap.base() {
                self.shared.discard_segment(&self.dir, segment.base)?;
                self.discard_indexes(segment.base)?;
            }
            self.shared.retained.note_released(segment.bytes);
        }
        Ok(())
    }

    /// Called after a checkpoint with the log's state at that time. The checkpoint contains the
    /// segments that were sealed then, unless something was removed since.
    pub(crate) fn was_checkpointed(&self, outline: &Physical) {
        let mut state = self.lock();
        if state.physical.generation == outline.generation
            && let Some(active) = outline.segments.last()
        {
            state.checkpointed = active.base;
        }
    }
}

fn compacted_to(state: &State) -> Offset {
    state.physical.cleaned_to.max(state.log_start)
}

fn is_unchanged(state: &State, seen: &Cleanable) -> bool {
    state.pending_cuts == 0 && state.cuts == seen.cuts && state.log_start == seen.log_start
}

fn cleanable_range(state: &State, younger_than: i64, bound: Offset, below: Offset) -> Range<usize> {
    let physical = &state.physical;
    let count = physical.segments.len();
    // Segments below the log start are deleted, not compacted.
    let first = (0..count).find(|index| physical.end_of(*index) > state.log_start);
    let first = first.unwrap_or(count);
    let behind = (first..count)
        .find(|index| {
            let segment = &physical.segments[*index];
            let is_sealed = *index + 1 < count && matches!(segment.index, SegmentIndex::Files);
            !is_sealed
                || segment.base >= below
                || physical.end_of(*index) > bound
                || segment.max_timestamp.0 > younger_than
        })
        .unwrap_or(count);
    first..behind
}
