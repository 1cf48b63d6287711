//! Writes one segment anew, while its log stays in use: to repair it with batches from any copy, or
//! to erase its records below the log start. The caller chooses where each batch comes from.

use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ottla_model::batch::{BatchHeader, UnpackedBatch, each_batch, find_record};
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use ottla_model::{LeaderEpoch, Offset, TimestampMs};

use super::swap::SegmentClaim;
use super::{Cleanable, IntactRun, PartitionLog, SwapReason};
use crate::compaction::{Output, pace};
use crate::disk::{DiskFile, OpenMode, read_readable};
use crate::entry::Op;
use crate::error::{IoContext as _, LogError, ReadError};
use crate::retained::JournalCopies;
use crate::segment::{Salvager, Scanner, Segment, StoredSegment, check_batch, log_path};
use crate::set_aside::{self, Loss};

/// The size of one read, in bytes.
const READ_BYTES: usize = 256 * 1024;
/// The most corrupt bytes that are held in memory.
const CORRUPT_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// A segment that is being written anew, from its first offset to its last.
#[derive(Debug)]
pub struct SegmentRewrite {
    log: Arc<PartitionLog>,
    seen: Cleanable,
    epochs: Vec<(LeaderEpoch, Offset)>,
    output: Output,
    /// The offsets below this one are written or given up.
    next: Offset,
    lost: Vec<Range<Offset>>,
    journal_copies: Option<JournalCopies>,
    corrupt_parts: Option<Vec<CorruptPart>>,
    _claim: SegmentClaim,
}

/// What lies between two intact batches of a segment.
#[derive(Debug, Clone)]
struct CorruptPart {
    offsets: Range<Offset>,
    positions: Range<u64>,
}

impl PartitionLog {
    /// Begins to rewrite the segment that has this offset. `None` if there is no such segment, or
    /// the log is being rewritten or truncated. Blocks for a checkpoint.
    pub fn begin_rewrite(self: &Arc<Self>, at: Offset) -> Result<Option<SegmentRewrite>, LogError> {
        let Some(claim) = self.claim_segments() else {
            return Ok(None);
        };
        let base = {
            let physical = &self.lock().physical;
            physical.segment_of(at).map(|it| physical.segments[it].base)
        };
        let Some(base) = base else {
            return Ok(None);
        };
        if self.checkpointed_segment(base).is_none() {
            self.carry_out(Op::Seal(base))?;
            self.shared.await_checkpoint()?;
        }
        let (Some(seen), epochs) = (self.checkpointed_segment(base), self.epochs()) else {
            return Ok(None);
        };
        let next = base.max(seen.log_start);
        let Some((epoch, _)) = epoch_at(&epochs, next).filter(|_| next < seen.end) else {
            return Ok(None);
        };
        Ok(Some(SegmentRewrite {
            log: Arc::clone(self),
            output: Output::create(&self.shared, self, base, epoch)?,
            seen,
            epochs,
            next,
            lost: Vec::new(),
            journal_copies: None,
            corrupt_parts: None,
            _claim: claim,
        }))
    }

    /// The first of the wanted batches that journal files have, if their segment is corrupt. Reads
    /// all files with these offsets. Blocks.
    pub fn read_from_journal(
        &self,
        wanted: Range<Offset>,
        epoch: LeaderEpoch,
        max_bytes: usize,
    ) -> Result<Option<IntactRun>, LogError> {
        let mut corrupt = self.corrupt_segments().into_iter().map(|it| it.offsets);
        let segment = corrupt.find(|it| it.start < wanted.end && it.end > wanted.start);
        let (Some(segment), Some(held)) = (segment, self.offsets_of_epoch(epoch)) else {
            return Ok(None);
        };
        let wanted =
            self.uncompacted_part(wanted.start.max(segment.start)..wanted.end.min(held.end));
        let copies = JournalCopies::find(&self.shared, self.id, wanted.clone())?;
        copies.read(&self.shared, wanted, epoch, max_bytes)
    }

    /// The journal has the records that compaction has removed, but not always their tombstones.
    /// Compaction has not rewritten a segment that still has extents.
    fn uncompacted_part(&self, offsets: Range<Offset>) -> Range<Offset> {
        let compacted_to = self.compacted_to();
        let physical = &self.lock().physical;
        match physical.segment_of(offsets.start) {
            Some(index) if physical.segments[index].extent_bytes > 0 => {
                let end = physical.end_of(index);
                offsets.start..if end < compacted_to {
                    offsets.end.min(end)
                } else {
                    offsets.end
                }
            }
            _ => offsets.start.max(compacted_to)..offsets.end,
        }
    }

    /// The base of the first segment, if that has records below the log start. Blocks.
    pub(crate) fn segment_to_erase(&self) -> Result<Option<Offset>, ReadError> {
        let (first, start) = {
            let state = self.lock();
            let start = state.physical.log_start;
            let first = state.physical.segments.first();
            let first = first.filter(|it| it.base.max(state.erased_to) < start && !state.gone);
            (first.map(Segment::outline), start)
        };
        let Some(first) = first else {
            return Ok(None);
        };
        let (file, path) = (self.open_segment(&first)?, log_path(&self.dir, first.base));
        let file: &dyn DiskFile = &*file;
        let mut scanner = Scanner::new(file, &path, 0, first.bytes, first.base);
        while let Some((at, header)) = scanner.next()?.filter(|it| it.1.base_offset < start) {
            let batch = file.read_to_vec(at, header.size).or_read("read", &path)?;
            let record = find_record(&batch.into(), first.base, TimestampMs(i64::MIN), true);
            if record.is_some_and(|(offset, _)| offset < start) {
                return Ok(Some(first.base));
            }
        }
        self.lock().erased_to = start;
        Ok(None)
    }

    /// Removes the records below the log start from their segment, at the rate of compaction.
    /// Returns false if that is not possible now. Blocks.
    pub(crate) fn erase_in(self: &Arc<Self>, base: Offset) -> Result<bool, LogError> {
        let Some(mut rewrite) = self.begin_rewrite(base)? else {
            return Ok(false);
        };
        while let Some((wanted, epoch)) = rewrite.wanted() {
            let run = match self.read_intact(wanted, epoch, READ_BYTES) {
                Ok(Some(run)) => run,
                Ok(None) | Err(ReadError::OutOfRange { .. } | ReadError::Gone) => return Ok(false),
                Err(error) => return Err(self.unreadable(error)),
            };
            if !rewrite.append(&run)? {
                return Ok(false);
            }
            pace::spend(&self.shared, run.batches.len() as u64)?;
        }
        rewrite.swap_in(SwapReason::Erasure)
    }
}

impl SegmentRewrite {
    /// The next offsets to write, which have one leader epoch. `None` when all are written.
    pub fn wanted(&self) -> Option<(Range<Offset>, LeaderEpoch)> {
        let (epoch, epoch_end) = epoch_at(&self.epochs, self.next)?;
        let wanted = self.next..epoch_end.min(self.seen.end);
        (!wanted.is_empty()).then_some((wanted, epoch))
    }

    /// The first of the wanted batches that journal files still have. The first call reads those
    /// files. Blocks.
    pub fn read_from_journal(&mut self, max_bytes: usize) -> Result<Option<IntactRun>, LogError> {
        let Some((wanted, epoch)) = self.wanted() else {
            return Ok(None);
        };
        let wanted = self.log.uncompacted_part(wanted);
        let (shared, id) = (&self.log.shared, self.log.id);
        let copies = match &mut self.journal_copies {
            Some(copies) => copies,
            none => none.insert(JournalCopies::find(shared, id, self.next..self.seen.end)?),
        };
        copies.read(shared, wanted, epoch, max_bytes)
    }

    /// Writes batches that continue the segment. Returns false, and writes nothing, if they do not:
    /// by their offsets, their leader epoch or their checksums. Blocks.
    pub fn append(&mut self, run: &IntactRun) -> Result<bool, LogError> {
        let Some((wanted, epoch)) = self.wanted() else {
            return Ok(false);
        };
        let Some(batches) = self.fitting_batches(run, &wanted, epoch) else {
            return Ok(false);
        };
        self.output.epoch = epoch;
        for (header, batch) in batches {
            if header.base_offset < self.seen.log_start {
                let batch = run.batches.slice_ref(batch);
                (self.output).push(&without_records_below(batch, self.seen.log_start))?;
            } else {
                self.output.push(batch)?;
            }
        }
        self.skip_to(run.offsets.end);
        Ok(true)
    }

    fn fitting_batches<'a>(
        &self,
        run: &'a IntactRun,
        wanted: &Range<Offset>,
        epoch: LeaderEpoch,
    ) -> Option<Vec<(BatchHeader, &'a [u8])>> {
        let Range { start, end } = run.offsets;
        (start == wanted.start && start < end && end <= wanted.end).then_some(())?;
        let (mut fitting, mut next, mut bytes) = (Vec::new(), self.output.next, 0);
        for (header, batch) in each_batch(&run.batches) {
            bytes += batch.len();
            check_batch(Path::new(""), 0, batch).ok()?;
            let is_within = header.base_offset >= next && header.next_offset() <= end;
            // Compaction leaves fillers with other bounds on each replica.
            let fits = is_within && header.leader_epoch == epoch;
            if header.is_filler() && !(fits && header.base_offset >= start) {
                continue;
            }
            fits.then_some(())?;
            next = header.next_offset();
            fitting.push((header, batch));
        }
        (bytes == run.batches.len()).then_some(fitting)
    }

    /// Leaves the wanted offsets below `to` without records, because no replica needs them.
    pub fn skip_to(&mut self, to: Offset) {
        if let Some((wanted, epoch)) = self.wanted() {
            self.next = to.clamp(wanted.start, wanted.end);
            self.output.epoch = epoch;
            self.output.fill_to(self.next);
        }
    }

    /// Like [`SegmentRewrite::skip_to`], for records of which no copy is left. `stand_ins` are
    /// batches that take the first of their offsets. The report begins at `affected_from`, if
    /// earlier records depend on the lost ones. Blocks.
    pub fn lose_to(
        &mut self,
        to: Offset,
        stand_ins: Bytes,
        affected_from: Option<Offset>,
    ) -> Result<(), LogError> {
        let from = self.next;
        if !stand_ins.is_empty() {
            self.append(&super::run_of(from..to, stand_ins))?;
        }
        if self.next < to {
            self.skip_to(to);
        }
        let mut from = affected_from.unwrap_or(from);
        while let Some(touched) = self.lost.pop_if(|last| last.end >= from) {
            from = from.min(touched.start);
        }
        self.lost.push(from..self.next);
        Ok(())
    }

    /// The corrupt bytes of exactly the wanted offsets below `to`. The first call reads the whole
    /// segment. Blocks.
    pub fn corrupt_bytes_to(&mut self, to: Offset) -> Result<Option<Vec<u8>>, LogError> {
        let Some(file) = self.open_corrupt()? else {
            return Ok(None);
        };
        let offsets = self.next..to;
        let mut parts = self.corrupt_parts(&file)?.into_iter();
        let part = parts
            .find(|it| it.offsets == offsets)
            .map(|it| it.positions);
        let Some(Range { start, end }) = part.filter(|it| it.end - it.start <= CORRUPT_BYTES_MAX)
        else {
            return Ok(None);
        };
        let bytes = read_readable(&file, start, (end - start) as usize);
        bytes.or_log("read", &self.path()).map(Some)
    }

    /// Replaces the corrupt segment. If records are lost, their offsets and the corrupt bytes are
    /// set aside first. Returns those offsets; `None` if the log has changed meanwhile. Blocks.
    pub fn finish_repair(mut self) -> Result<Option<Vec<Range<Offset>>>, LogError> {
        let (log, lost) = (Arc::clone(&self.log), std::mem::take(&mut self.lost));
        let base = self.seen.segments[0].base;
        let mut folder = None;
        if !lost.is_empty() {
            let why = log.lock().corrupt.get(&base).cloned().unwrap_or_default();
            let offsets = lost.iter().map(|it| (it.start, Some(it.end))).collect();
            let path = set_aside::note_loss(&log.shared, log.id, &Loss { offsets, why })?;
            self.copy_corrupt_bytes(&path)?;
            folder = Some(path);
        }
        let is_swapped = self.swap_in(SwapReason::Repair)?;
        if let Some(folder) = folder.filter(|_| !is_swapped) {
            set_aside::remove(&log.shared, &folder)?;
        }
        Ok(is_swapped.then_some(lost))
    }

    fn swap_in(self, reason: SwapReason) -> Result<bool, LogError> {
        assert!(self.wanted().is_none(), "the segment is not complete");
        self.output.swap_in(&self.log, &self.seen, 0..1, reason)
    }

    fn path(&self) -> PathBuf {
        log_path(&self.log.dir, self.seen.segments[0].base)
    }

    /// `None` if the segment's file is missing.
    fn open_corrupt(&self) -> Result<Option<StoredSegment>, LogError> {
        let path = self.path();
        match self.log.shared.handles.open_anew(&path, OpenMode::Existing) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            opened => opened.or_log("open", &path).map(Some),
        }
    }

    /// A file that has taken the segment's name is corrupt as a whole.
    fn corrupt_parts(&mut self, file: &StoredSegment) -> Result<Vec<CorruptPart>, LogError> {
        if let Some(known) = &self.corrupt_parts {
            return Ok(known.clone());
        }
        let (segment, path) = (&self.seen.segments[0], self.path());
        let size = file.size().or_log("get the size of", &path)?;
        let (has_right_epoch, mut parts) = (self.log.epoch_check(), Vec::new());
        let mut from = segment.base;
        let mut salvager = Salvager::new(file, 0..size, from..self.seen.end, &has_right_epoch);
        if segment.check_identity(file, &path).is_err() {
            let (offsets, positions) = (from..from, 0..size);
            return Ok(vec![CorruptPart { offsets, positions }]);
        }
        while let Some(batch) = salvager.next().or_log("read", &path)? {
            let (offsets, positions) = (from..batch.header.base_offset, batch.skipped);
            if !positions.is_empty() {
                parts.push(CorruptPart { offsets, positions });
            }
            from = batch.header.next_offset();
        }
        let (offsets, positions) = (salvager.offsets, salvager.positions);
        parts.push(CorruptPart { offsets, positions });
        Ok(self.corrupt_parts.insert(parts).clone())
    }

    /// Keeps the corrupt bytes at their positions, in a file with the segment's name.
    fn copy_corrupt_bytes(&mut self, folder: &Path) -> Result<(), LogError> {
        let Some(file) = self.open_corrupt()? else {
            return Ok(());
        };
        let parts = self.corrupt_parts(&file)?;
        let (shared, path) = (&self.log.shared, self.path());
        let target = log_path(folder, self.seen.segments[0].base);
        let copy = shared.impatient_disk.open(&target, OpenMode::CreateEmpty);
        let copy = copy.or_log("create", &target)?;
        for range in parts.into_iter().map(|part| part.positions) {
            for at in range.clone().step_by(READ_BYTES) {
                let bytes = (range.end - at).min(READ_BYTES as u64) as usize;
                let bytes = read_readable(&file, at, bytes).or_log("read", &path)?;
                let written = copy.write_at(&[IoSlice::new(&bytes)], at);
                written.or_log("write", &target)?;
            }
        }
        copy.sync_data().or_log("sync", &target)?;
        shared.disk.sync_dir(folder).or_log("sync", folder)
    }
}

/// The leader epoch of an offset, and where the next epoch begins. A gap before the first batch
/// belongs to the first epoch.
fn epoch_at(epochs: &[(LeaderEpoch, Offset)], offset: Offset) -> Option<(LeaderEpoch, Offset)> {
    let behind = epochs.partition_point(|(_, start)| *start <= offset).max(1);
    let end = epochs.get(behind).map_or(Offset(i64::MAX), |next| next.1);
    Some((epochs.get(behind - 1)?.0, end))
}

/// A batch that cannot be unpacked stays as it is.
fn without_records_below(batch: Bytes, start: Offset) -> Bytes {
    let unpacked = UnpackedBatch::open(&batch, DECOMPRESSED_BYTES_MAX).ok();
    let kept = unpacked.and_then(|it| it.retain(None, &mut |record| record.offset >= start).ok());
    kept.map_or(batch, Bytes::from)
}
