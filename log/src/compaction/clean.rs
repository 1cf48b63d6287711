//! Rewrites neighbouring segments into one.

use std::ops::Range;

use ottla_model::limits::RECORDS_PER_BATCH_MAX;

use super::{Compacted, Compactor, Fate, Output, Pass};
use crate::error::LogError;
use crate::partition::SwapReason;

impl Compactor {
    /// Rewrites a group of segments and swaps the result in; false if the log has changed so that
    /// it must not be swapped in.
    pub(super) fn clean_group(
        &mut self,
        pass: &mut Pass<'_>,
        group: Range<usize>,
        done: &mut Compacted,
    ) -> Result<bool, LogError> {
        let base = pass.seen.segments[group.start].base;
        let mut output = Output::create(&self.shared, pass.log, base, pass.cleaner.epoch_at(base))?;
        let is_changed = self.write_group(pass, group.clone(), &mut output, done)?;
        if !is_changed && group.len() == 1 {
            return Ok(true);
        }
        output.fill_to(pass.seen.end_of(group.end - 1));
        let segments = &pass.seen.segments[group.clone()];
        let before: u64 = segments.iter().map(|segment| segment.bytes).sum();
        let after = output.segment.bytes;
        if !output.swap_in(pass.log, &pass.seen, group, SwapReason::Compaction)? {
            return Ok(false);
        }
        done.replaced += segments.len();
        done.by += 1;
        done.bytes_before += before;
        done.bytes_after += after;
        Ok(true)
    }

    /// Writes the remaining batches of the segments. Returns whether anything changed.
    fn write_group(
        &mut self,
        pass: &mut Pass<'_>,
        group: Range<usize>,
        output: &mut Output,
        done: &mut Compacted,
    ) -> Result<bool, LogError> {
        let mut changed = false;
        for index in group.clone() {
            let segment = pass.seen.segments[index].clone();
            let is_last = index + 1 == group.end;
            let last_batch_at = is_last.then_some(segment.last_batch_at);
            let mut position = 0;
            let before = output.segment.bytes;
            let end = pass.seen.end_of(index);
            self.read_segment(pass.log, &segment, end, &mut |header, batch| {
                let must_stay = last_batch_at == Some(position);
                position += batch.len() as u64;
                match pass.cleaner.fate(header, batch, must_stay, done) {
                    Fate::Unchanged => output.push(batch)?,
                    Fate::Changed(bytes) => {
                        changed = true;
                        output.push(&bytes)?;
                    }
                    Fate::Gone => {
                        output.epoch = header.leader_epoch;
                        // The gap around a filler is written as a whole. That changes the file only
                        // if the filler is longer than the first release can read.
                        let is_long = header.last_offset_delta as usize >= RECORDS_PER_BATCH_MAX;
                        changed |= !header.is_filler() || is_long;
                    }
                }
                Ok(true)
            })?;
            super::pace::spend(&self.shared, output.segment.bytes - before)?;
        }
        Ok(changed)
    }
}
