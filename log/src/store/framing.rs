//! Which appends reach the disk once.
//!
//! The appends of a group to one log share a frame of the journal. A large frame in a retained file
//! becomes an extent of the log's segment. All other batches are copied to their segment, so that a
//! segment of small appends is read in one piece. A small frame among large frames counts as large:
//! its copy would take a block of the segment's file and a read of its own.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::entry::{Op, encoded_bytes};
use crate::shared::Queued;

/// Appends join a frame only up to this fraction of a file, because the end of a file stays empty
/// if the next frame does not fit.
const FRAMES_PER_FILE_MIN: u64 = 4;
const JOINED_BYTES_MAX: u64 = 1024 * 1024;
/// The surplus of a log is at most this many times the minimum of an extent.
const SURPLUS_EXTENTS_MAX: usize = 4;
/// The mix of appends is judged after each such fraction of a file.
const SAMPLES_PER_FILE: u64 = 4;
/// Retaining begins when at most this fraction of the bytes is outside of large frames. Those bytes
/// are garbage in a retained file.
const SMALL_TO_BEGIN: u64 = 8;
/// It ends above this fraction. The gap keeps the journal from leaving many files half empty.
const SMALL_TO_END: u64 = 4;
/// After this many groups without a large frame, the journal returns to recycled files, which sync
/// faster.
const SMALL_GROUPS_MAX: u32 = 256;

/// One entry of the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Frame {
    /// The indexes of its changes: one change, or several appends to one log.
    pub changes: Range<usize>,
    /// The size of its batches, if they are enough for an extent.
    pub large_bytes: Option<usize>,
}

/// Divides a group into frames. If the group may have a large frame, it is sorted by log first.
pub(super) fn frames(group: &mut [Queued], extent_bytes_min: usize, file_bytes: u64) -> Vec<Frame> {
    let joins = group.iter().map(|it| encoded_bytes(&it.op)).sum::<usize>() >= extent_bytes_min;
    if joins {
        group.sort_by_key(|it| it.log.id());
    }
    let most = (file_bytes / FRAMES_PER_FILE_MIN).min(JOINED_BYTES_MAX) as usize;
    let batch_bytes = |it: &Queued| match &it.op {
        Op::Append { batches, .. } if joins => Some(batches.bytes.len()),
        _ => None,
    };
    let mut frames: Vec<Frame> = Vec::with_capacity(group.len());
    for (index, change) in group.iter().enumerate() {
        match (frames.last_mut(), batch_bytes(change)) {
            (
                Some(Frame {
                    changes,
                    large_bytes: Some(bytes),
                }),
                Some(more),
            ) if *bytes + more <= most && Arc::ptr_eq(&group[index - 1].log, &change.log) => {
                (changes.end, *bytes) = (index + 1, *bytes + more);
            }
            (_, large_bytes) => frames.push(Frame {
                changes: index..index + 1,
                large_bytes,
            }),
        }
    }
    for frame in &mut frames {
        let surplus = &group[frame.changes.start].log.extent_surplus;
        frame.large_bytes.take_if(|bytes| {
            let left = surplus_after(surplus.load(Ordering::Relaxed), *bytes, extent_bytes_min);
            surplus.store(left.unwrap_or(0), Ordering::Relaxed);
            left.is_none()
        });
    }
    frames
}

/// The surplus of a log after a frame of this size. `None` if the frame is small, because the
/// log's recent extents would then fall below the minimum on average.
pub(crate) fn surplus_after(
    surplus: usize,
    bytes: usize,
    extent_bytes_min: usize,
) -> Option<usize> {
    let left = (surplus + bytes).checked_sub(extent_bytes_min)?;
    Some(left.min(extent_bytes_min.saturating_mul(SURPLUS_EXTENTS_MAX)))
}

/// The recent share of large frames, which decides whether the journal retains its next files.
#[derive(Debug, Default)]
pub(super) struct AppendMix {
    bytes: u64,
    large_bytes: u64,
    small_groups: u32,
    retains: bool,
}

impl AppendMix {
    /// Adds a group with `bytes` of batches, of which `large_bytes` are in large frames. Returns
    /// whether to retain files.
    pub fn add(&mut self, bytes: u64, large_bytes: u64, file_bytes: u64) -> bool {
        self.bytes += bytes;
        self.large_bytes += large_bytes;
        self.small_groups = match large_bytes {
            0 => self.small_groups.saturating_add(1),
            _ => 0,
        };
        if self.bytes >= file_bytes / SAMPLES_PER_FILE {
            let fraction = if self.retains {
                SMALL_TO_END
            } else {
                SMALL_TO_BEGIN
            };
            self.retains = self.bytes - self.large_bytes <= self.bytes / fraction;
            (self.bytes, self.large_bytes) = (0, 0);
        }
        self.retains &= self.small_groups < SMALL_GROUPS_MAX;
        self.retains
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE_BYTES: u64 = 4_000_000;

    fn retains_after(mix: &mut AppendMix, groups: usize, bytes: u64, large_bytes: u64) -> bool {
        (0..groups).fold(false, |_, _| mix.add(bytes, large_bytes, FILE_BYTES))
    }

    #[test]
    fn only_a_few_small_frames_after_a_large_frame_become_extents() {
        let extents = |first| {
            let next = |surplus: &usize| surplus_after(*surplus, 100, 4_000);
            std::iter::successors(surplus_after(0, first, 4_000), next).count()
        };
        assert_eq!([3_999, 4_000, 7_900, 1 << 20].map(extents), [0, 1, 2, 5]);
    }

    #[test]
    fn retaining_begins_at_seven_eighths_of_large_frames_and_ends_below_three_quarters() {
        let mix = &mut AppendMix::default();
        assert!(!retains_after(mix, 125, 8_000, 6_999));
        assert!(!retains_after(mix, 124, 8_000, 7_000));
        assert!(retains_after(mix, 1, 8_000, 7_000));
        assert!(retains_after(mix, 125, 8_000, 6_000));
        assert!(!retains_after(mix, 125, 8_000, 5_999));
    }

    #[test]
    fn a_trickle_of_small_appends_ends_retaining_long_before_the_file_is_full() {
        let mix = &mut AppendMix::default();
        assert!(retains_after(mix, 1, 1_000_000, 1_000_000));
        assert!(retains_after(mix, 255, 100, 0));
        assert!(!retains_after(mix, 1, 100, 0));
        assert!(!retains_after(mix, 1, 10_000, 10_000));
    }
}
