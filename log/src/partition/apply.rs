//! The lane's side of a log: writes what the journal has made durable to the segments. Only one
//! thread at a time does this for a log, so nothing else changes the physical log between two
//! locks.

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_model::{Offset, TimestampMs};

use super::{PartitionLog, Physical};
use crate::disk::{DiskFile, OpenMode};
use crate::entry::Batches;
use crate::error::{IoContext as _, LogError, ReadError};
use crate::segment::{
    BatchMeta, Extent, Floor, Scanner, Segment, SegmentIndex, SparseIndex, log_path,
};
use crate::shared::Shared;
use crate::wal::WalPosition;

/// Batches that one write appends to one segment: their bytes, or their extents.
#[derive(Default)]
struct Run {
    parts: Vec<Bytes>,
    /// Their positions count from the beginning of the run.
    extents: Vec<Extent>,
    metas: Vec<BatchMeta>,
    bytes: u64,
}

impl PartitionLog {
    /// Appends batches to the physical log. Begins a new segment where the settings require it, and
    /// at the offsets in `begun`, where one began before. Returns the offset after the last batch.
    pub(crate) fn apply_appends(
        &self,
        appends: &[Batches],
        applied: WalPosition,
        begun: &BTreeSet<Offset>,
    ) -> Result<Offset, LogError> {
        self.ensure_dir()?;
        self.leave_missing_file()?;
        let mut active = self.active();
        let mut run = Run::default();
        for batches in appends {
            if batches.retained_at.is_some() == run.extents.is_empty() {
                self.write_run(&mut run)?;
            }
            let mut from = 0;
            let mut to = 0;
            for meta in &batches.metas {
                let roll = match &active {
                    Some(active) => {
                        let was_rolled = active.bytes > 0 && begun.contains(&meta.base);
                        was_rolled || self.must_roll(active, meta)
                    }
                    None => true,
                };
                if roll {
                    run.take_part(batches, from, to);
                    from = to;
                    self.write_run(&mut run)?;
                    self.roll(meta.base)?;
                    active = self.active();
                }
                to += meta.size;
                run.metas.push(*meta);
                if let Some(active) = &mut active {
                    active.note(meta);
                }
            }
            run.take_part(batches, from, to);
        }
        self.write_run(&mut run)?;
        let mut state = self.lock();
        state.physical.applied = applied;
        state.segments_followed();
        Ok(state.physical.end)
    }

    fn must_roll(&self, active: &Active, meta: &BatchMeta) -> bool {
        let settings = self.settings();
        let segment_bytes = settings.segment_bytes.min(i32::MAX as u64);
        let age = meta
            .max_timestamp
            .0
            .saturating_sub(active.first_timestamp.0);
        // Only sealed segments are compacted.
        let segment_ms = match settings.compaction {
            Some(compaction) => settings.segment_ms.min(compaction.max_lag_ms),
            None => settings.segment_ms,
        };
        let too_long = active.first_timestamp != TimestampMs::NONE && age > segment_ms;
        active.bytes > 0
            && (active.bytes + meta.size as u64 > segment_bytes
                || too_long
                || meta.next - active.base > i64::from(i32::MAX))
    }

    fn active(&self) -> Option<Active> {
        let state = self.lock();
        state.physical.segments.last().map(|segment| Active {
            base: segment.base,
            bytes: segment.bytes,
            first_timestamp: segment.first_timestamp,
        })
    }

    fn ensure_dir(&self) -> Result<(), LogError> {
        if self.lock().physical.dir_exists {
            return Ok(());
        }
        self.create_dir()
    }

    /// Fails if the store has vanished, so that nothing is written below its mount point.
    pub(super) fn create_dir(&self) -> Result<(), LogError> {
        let Shared { disk, dirs, .. } = &*self.shared;
        let journal = disk.free_space(&dirs.journal);
        journal.or_log("find", &dirs.journal)?;
        disk.create_dir_all(&self.dir).or_log("create", &self.dir)?;
        self.shared.mark_dir(&dirs.root);
        self.shared.mark_dir(&dirs.partitions);
        self.lock().physical.dir_exists = true;
        Ok(())
    }

    /// Continues in a new segment if the file of the active one is lost.
    fn leave_missing_file(&self) -> Result<(), LogError> {
        let last = self.lock().physical.segments.last().map(Segment::outline);
        let handles = &self.shared.handles;
        let Some(last) = last.filter(|it| handles.open_segment(it.serial).is_none()) else {
            return Ok(());
        };
        let path = log_path(&self.dir, last.base);
        match handles.file(last.serial, &path, OpenMode::Existing) {
            Err(error) if error.is_not_found() => {
                if last.bytes > 0 {
                    self.note_corruption(&ReadError::damaged(&path, 0, "the file is missing"));
                }
                self.seal_at_end()
            }
            opened => opened.map(drop),
        }
    }

    /// Seals the active segment, so that its file gets no further write.
    pub(crate) fn seal_at_end(&self) -> Result<(), LogError> {
        let end = self.lock().physical.end;
        self.roll(end)
    }

    /// Seals the segment at `base` if it is the active one.
    pub(crate) fn apply_seal(&self, base: Offset, applied: WalPosition) -> Result<(), LogError> {
        if self
            .active()
            .is_some_and(|it| it.base == base && it.bytes > 0)
        {
            self.seal_at_end()?;
        }
        self.lock().physical.applied = applied;
        Ok(())
    }

    fn write_run(&self, run: &mut Run) -> Result<(), LogError> {
        if run.metas.is_empty() {
            return Ok(());
        }
        let (serial, base, at) = {
            let state = self.lock();
            let Some(active) = state.physical.segments.last() else {
                unreachable!("no segment for a run of batches");
            };
            (active.serial, active.base, active.bytes)
        };
        let path = log_path(&self.dir, base);
        let handles = &self.shared.handles;
        let file = handles.file(serial, &path, OpenMode::Existing)?;
        // Marked after the write, so that a checkpoint that takes the mark syncs these bytes, and
        // before they are published, so that a checkpoint that includes them finds the mark.
        if run.extents.is_empty() {
            let parts: Vec<_> = run.parts.iter().map(|part| IoSlice::new(part)).collect();
            file.write_at(&parts, at).or_log("write", &path)?;
            let written = at..at + run.bytes;
            self.shared.mark_written(serial, &path, &*file, written)?;
        } else {
            run.extents.iter_mut().for_each(|it| it.position += at);
            let is_new = file.append_extents(&run.extents);
            if is_new.or_log("write the extents of", &path)? {
                self.shared.mark_dir(&self.dir);
                handles.keep_file(serial, file);
            }
            self.shared.mark_file(serial, &path);
        }
        let mut state = self.lock();
        let physical = &mut state.physical;
        if let Some(active) = physical.segments.last_mut() {
            for meta in &run.metas {
                active.push(meta);
                physical.epochs.note(meta.epoch, meta.base);
                physical.end = meta.next;
            }
            if !run.extents.is_empty() {
                active.extent_bytes += run.bytes;
            }
        }
        state.segments_followed();
        drop(state);
        *run = Run::default();
        Ok(())
    }

    /// Seals the active segment, if there is one, and begins the next. An empty one is replaced.
    fn roll(&self, base: Offset) -> Result<(), LogError> {
        let is_replaced = |last: &mut Segment| last.base == base;
        self.lock().physical.segments.pop_if(is_replaced);
        self.seal()?;
        let serial = self.shared.next_number();
        let path = log_path(&self.dir, base);
        let handles = &self.shared.handles;
        // A power failure can leave them without their segment.
        self.shared.discard_extents(&self.dir, base)?;
        match handles.file(serial, &path, OpenMode::CreateEmpty) {
            Err(error) if error.is_not_found() => {
                self.create_dir()?;
                handles.file(serial, &path, OpenMode::CreateEmpty)?
            }
            created => created?,
        };
        self.shared.mark_file(serial, &path);
        self.shared.mark_dir(&self.dir);
        self.lock()
            .physical
            .segments
            .push(Segment::new(serial, base));
        Ok(())
    }

    fn seal(&self) -> Result<(), LogError> {
        let Some(segment) = self.lock().physical.segments.last().cloned() else {
            return Ok(());
        };
        match self.save_index(&segment) {
            // Readers report a lost file.
            Err(error) if error.is_not_found() => {}
            saved => saved?,
        }
        let mut state = self.lock();
        if let Some(last) = state.physical.segments.last_mut() {
            last.index = SegmentIndex::Files;
        }
        Ok(())
    }

    pub(super) fn unreadable(&self, source: ReadError) -> LogError {
        LogError::Read {
            id: self.id,
            source: Box::new(source),
        }
    }

    /// Truncates the physical log at a batch boundary.
    pub(crate) fn apply_truncate(&self, to: Offset, applied: WalPosition) -> Result<(), LogError> {
        self.keep_saved_producers(Offset::ZERO, to)?;
        let mut physical = self.lock().physical.clone();
        if to < physical.end {
            let first_gone = physical.segments.partition_point(|s| s.base < to);
            let gone = physical.segments.split_off(first_gone);
            let (mut cut, mut corruption) = (None, None);
            if let Some(last) = physical.segments.last_mut() {
                match self.cut_segment(last.clone(), to) {
                    Ok(shorter) => cut = Some(std::mem::replace(last, shorter).bytes),
                    // Its repair removes the truncated batches.
                    Err(LogError::Read { source, .. }) if source.is_damage() => {
                        corruption = Some(source);
                    }
                    Err(error) => return Err(error),
                }
            }
            physical.end = to;
            physical.epochs.cut(to);
            physical.generation += 1;
            physical.cleaned_to = physical.cleaned_to.min(to);
            let active = physical.segments.last().map(Segment::outline);
            let was_sent = {
                let mut state = self.lock();
                state.physical = physical;
                // A segment that is active again differs from what the checkpoint contains.
                let base = active.as_ref().map_or(Offset::ZERO, |segment| segment.base);
                state.checkpointed = state.checkpointed.min(base);
                to < state.sent_to
            };
            self.discard_segments(&gone)?;
            corruption.iter().for_each(|it| self.note_corruption(it));
            match active.zip(cut) {
                // Shortening the file would change pages that sockets refer to.
                Some(_) if was_sent => self.seal_at_end()?,
                Some((active, before)) if active.bytes < before => self.shorten(&active)?,
                _ if corruption.is_some() => self.seal_at_end()?,
                _ => {}
            }
        }
        let mut state = self.lock();
        state.physical.applied = applied;
        state.cut_arrived();
        Ok(())
    }

    /// The segment without the batches from `to` on. Changes no file.
    fn cut_segment(&self, mut segment: Segment, to: Offset) -> Result<Segment, LogError> {
        let path = log_path(&self.dir, segment.base);
        let opened = self.open_segment(&segment);
        let file: Arc<dyn DiskFile> = opened.map_err(|source| self.unreadable(source))?;
        let disk = &*self.shared.disk;
        let unreadable = |source| self.unreadable(source);
        let mut index = match &segment.index {
            SegmentIndex::Memory(index) => index.clone(),
            _ => {
                let built =
                    SparseIndex::build(disk, &self.dir, segment.base, &*file, segment.bytes);
                built.map_err(unreadable)?.0
            }
        };
        let mut floor = index.floor(Offset(to.0 - 1));
        let mut scanner = Scanner::new(&*file, &path, floor.at, segment.bytes, floor.base);
        if !floor.holds(&mut scanner).map_err(unreadable)? {
            let built = SparseIndex::of_segment(&path, segment.base, &*file, segment.bytes);
            index = built.map_err(unreadable)?;
            floor = index.floor(Offset(to.0 - 1));
        }
        let (bytes, last_batch_at) = find_cut(&*file, &path, floor, segment.bytes, to)
            .map_err(|source| self.unreadable(source))?;
        // The segment gets a new serial, so that cached handles and indexes of the old one are not
        // used for it.
        self.shared.handles.forget(segment.serial);
        segment.serial = self.shared.next_number();
        if bytes == segment.bytes {
            segment.index = SegmentIndex::Memory(index);
            return Ok(segment);
        }
        let from = index.rewind(bytes);
        index
            .extend(&*file, &path, from, bytes)
            .map_err(|source| self.unreadable(source))?;
        segment.cut(bytes, last_batch_at, index);
        Ok(segment)
    }

    fn shorten(&self, segment: &Segment) -> Result<(), LogError> {
        let (serial, base, bytes) = (segment.serial, segment.base, segment.bytes);
        let path = log_path(&self.dir, base);
        let handles = &self.shared.handles;
        let file = handles.file(serial, &path, OpenMode::Existing)?;
        let before = file.size().or_log("get the size of", &path)?;
        file.set_len(bytes).or_log("truncate", &path)?;
        self.shared
            .retained
            .note_released(before.saturating_sub(bytes));
        self.shared.mark_file(serial, &path);
        self.discard_indexes(base)
    }

    fn discard_segments(&self, segments: &[Segment]) -> Result<(), LogError> {
        for segment in segments {
            self.lock().corrupt.remove(&segment.base);
            self.shared.handles.forget(segment.serial);
            self.shared.discard_segment(&self.dir, segment.base)?;
            self.discard_indexes(segment.base)?;
            self.shared.retained.note_released(segment.bytes);
        }
        Ok(())
    }

    /// Removes all segments; the physical log continues at `at`.
    pub(crate) fn apply_restart(&self, at: Offset, applied: WalPosition) -> Result<(), LogError> {
        self.keep_saved_producers(Offset(i64::MAX), Offset::ZERO)?;
        let gone = {
            let mut state = self.lock();
            let gone = std::mem::take(&mut state.physical.segments);
            (state.checkpointed, state.erased_to) = (Offset::ZERO, Offset::ZERO);
            state.physical = Physical {
                applied: state.physical.applied,
                generation: state.physical.generation + 1,
                dir_exists: state.physical.dir_exists,
                deleted_batches: state.physical.deleted_batches.clone(),
                ..Physical::empty(at)
            };
            gone
        };
        self.discard_segments(&gone)?;
        if !gone.is_empty() {
            self.shared.removals.note();
        }
        let mut state = self.lock();
        state.physical.applied = applied;
        state.cut_arrived();
        Ok(())
    }

    /// Moves the physical log's start. Segments wholly below it are removed.
    pub(crate) fn apply_log_start(&self, to: Offset, applied: WalPosition) -> Result<(), LogError> {
        self.keep_saved_producers(to, Offset(i64::MAX))?;
        let gone = {
            let mut state = self.lock();
            let physical = &mut state.physical;
            if to > physical.log_start {
                physical.log_start = to;
                self.shared.removals.note();
            }
            let start = physical.log_start;
            physical.epochs.trim(start);
            let count = (0..physical.segments.len())
                .take_while(|index| physical.end_of(*index) <= start)
                .count();
            let gone: Vec<Segment> = physical.segments.drain(..count).collect();
            physical.generation += u64::from(!gone.is_empty());
            gone
        };
        self.discard_segments(&gone)?;
        self.lock().physical.applied = applied;
        Ok(())
    }

    /// The physical log continues at `to`.
    pub(crate) fn apply_skip(&self, to: Offset, applied: WalPosition) {
        let mut state = self.lock();
        state.physical.end = state.physical.end.max(to);
        state.physical.applied = applied;
        state.segments_followed();
    }

    /// The physical log is created, empty. The next checkpoint contains it.
    pub(crate) fn apply_create(&self, applied: WalPosition) {
        self.lock().physical.applied = applied;
    }

    /// Removes the directory of a deleted log.
    pub(crate) fn apply_delete(&self) -> Result<(), LogError> {
        self.forget_segments();
        // Held so that a new log with the same name finds no file of this one.
        let _files = self.index_files.lock();
        self.shared.discard(&self.dir)?;
        let bytes = self.lock().physical.bytes();
        self.shared.retained.note_released(bytes);
        self.shared.removals.note();
        Ok(())
    }

    /// Makes the log's files durable and moves its directory out of the store. Files may be
    /// missing, which can be the reason for setting the log aside.
    pub(crate) fn apply_set_aside(&self, target: &Path) -> Result<(), LogError> {
        self.create_dir()?;
        let segments = self.lock().physical.segments.clone();
        for segment in &segments {
            let path = log_path(&self.dir, segment.base);
            let handles = &self.shared.handles;
            match handles.file(segment.serial, &path, OpenMode::Existing) {
                Ok(file) => self.shared.syncs.run(&path, || file.sync_data())?,
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        self.forget_segments();
        let _files = self.index_files.lock();
        self.shared.sync_dir(&self.dir)?;
        self.shared.move_away(&self.dir, target)?;
        for dir in [self.dir.parent(), target.parent()].into_iter().flatten() {
            self.shared.sync_dir(dir)?;
        }
        Ok(())
    }

    fn forget_segments(&self) {
        let serials: Vec<u64> = {
            let state = self.lock();
            state.physical.segments.iter().map(|s| s.serial).collect()
        };
        for serial in serials {
            self.shared.handles.forget(serial);
            self.shared.dirty.lock().files.remove(&serial);
        }
    }
}

/// What decides whether a batch fits in the active segment.
struct Active {
    base: Offset,
    bytes: u64,
    first_timestamp: TimestampMs,
}

impl Active {
    fn note(&mut self, meta: &BatchMeta) {
        if self.bytes == 0 {
            self.first_timestamp = meta.max_timestamp;
        }
        self.bytes += meta.size as u64;
    }
}

impl Run {
    fn take_part(&mut self, batches: &Batches, from: usize, to: usize) {
        if from == to {
            return;
        }
        let bytes = (to - from) as u32;
        match batches.retained_at.map(|it| it.plus(from)) {
            None => self.parts.push(batches.bytes.slice(from..to)),
            Some(place) => match self.extents.last_mut() {
                // The appends of one frame.
                Some(last) if last.place.plus(last.bytes as usize) == place => last.bytes += bytes,
                _ => self.extents.push(Extent {
                    position: self.bytes,
                    bytes,
                    place,
                }),
            },
        }
        self.bytes += u64::from(bytes);
    }
}

/// The length of a segment without the batches at and above `to`, and the position of its last
/// batch then.
fn find_cut(
    file: &dyn DiskFile,
    path: &Path,
    from: Floor,
    bytes: u64,
    to: Offset,
) -> Result<(u64, u64), ReadError> {
    let mut scanner = Scanner::new(file, path, from.at, bytes, from.base);
    let (mut end, mut last) = (from.at, from.at);
    while let Some((at, header)) = scanner.next()? {
        if header.base_offset >= to {
            break;
        }
        last = at;
        end = scanner.position();
    }
    Ok((end, last))
}
