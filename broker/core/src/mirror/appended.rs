//! What a copier appends from one fetch response: the source's batches at their offsets, and empty
//! batches in the gaps.

use bytes::{Bytes, BytesMut};
use ottla_model::batch::{BatchHeader, empty_batches, skipped_batches, stamp};
use ottla_model::{LeaderEpoch, Offset};

use super::compare::batches_in;
use super::{LocalCopy, StopReason};
use crate::partition::Mirrored;

/// The longest gap. It takes a batch for every 2³¹ offsets.
pub(super) const GAP_MAX: i64 = 1 << 46;

pub(super) fn check_gap(at: Offset, to: Offset) -> Result<(), StopReason> {
    match to - at > GAP_MAX {
        true => Err(StopReason::GapTooLong { at }),
        false => Ok(()),
    }
}

/// Batches with the leader's epoch, and fillers between them.
pub(super) struct Appended {
    from: Offset,
    end: Offset,
    epoch: LeaderEpoch,
    headers: Vec<BatchHeader>,
    bytes: BytesMut,
    /// Whether compaction has removed something.
    pub has_gap: bool,
    /// Whether the first gap is of records that are deleted or not wanted.
    pub skips: bool,
}

impl Appended {
    pub fn new(local: LocalCopy, capacity: usize) -> Appended {
        Appended {
            from: local.end,
            end: local.end,
            epoch: local.epoch,
            headers: Vec::new(),
            bytes: BytesMut::with_capacity(capacity),
            has_gap: false,
            skips: false,
        }
    }

    pub fn fill_to(&mut self, to: Offset) -> Result<(), StopReason> {
        if to > self.end {
            check_gap(self.from, to)?;
            let fillers = Bytes::from(match self.skips && self.headers.is_empty() {
                true => skipped_batches(self.end, to, self.epoch),
                false => empty_batches(self.end, to, self.epoch),
            });
            self.headers.extend(batches_in(&fillers).map(|it| it.0));
            self.bytes.extend_from_slice(&fillers);
            (self.end, self.has_gap) = (to, true);
        }
        Ok(())
    }

    pub fn push(&mut self, mut header: BatchHeader, batch: &[u8]) -> Result<(), StopReason> {
        let at = header.base_offset;
        if at < self.end {
            return Err(StopReason::Diverged { at });
        }
        self.fill_to(at)?;
        let from = self.bytes.len();
        self.bytes.extend_from_slice(batch);
        stamp(&mut self.bytes[from..], at, self.epoch, None);
        header.leader_epoch = self.epoch;
        self.has_gap |= header.record_count <= header.last_offset_delta;
        self.end = header.next_offset();
        self.headers.push(header);
        Ok(())
    }

    pub fn finish(self) -> Option<Mirrored> {
        let (headers, batches) = (self.headers, self.bytes.freeze());
        (!headers.is_empty()).then_some(Mirrored { headers, batches })
    }
}

/// Asserts that an append continues the log without a gap, in the leader's epoch, and ends where
/// the next fetch begins.
pub(super) fn check_append(append: &Mirrored, local: LocalCopy, position: Offset) {
    let first = append.headers.first().map(|header| header.base_offset);
    assert_eq!(first, Some(local.end), "an append begins at the log end");
    let end = append.headers.last().map(BatchHeader::next_offset);
    assert_eq!(end, Some(position), "an append ends at the fetch position");
    if cfg!(debug_assertions) {
        let mut next = local.end;
        for header in &append.headers {
            assert_eq!(header.base_offset, next, "an append has no gap");
            assert_eq!(
                header.leader_epoch, local.epoch,
                "an append has the leader's epoch"
            );
            next = header.next_offset();
        }
    }
}
