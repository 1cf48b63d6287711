//! Reads batches: from the tail cache and the page cache at once, and from the disk on a thread
//! that may block.
//!
//! A reader gets its place in a segment under the log's lock and reads without the lock. If the log
//! was truncated in the meantime, the generation has changed and the reader starts again. It never
//! returns truncated or partly overwritten bytes.

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_model::Offset;
use ottla_model::batch::{BatchHeader, next_batch};

use super::PartitionLog;
use super::state::State;
use crate::disk::{DiskFile, OpenMode};
use crate::error::{IoContext as _, LogError, ReadError};
use crate::segment::{
    Floor, Scanner, Segment, SegmentFile, SegmentIndex, Source, SparseIndex, check_batch, log_path,
    read_batches,
};

/// The number of headers that are read between two checks of the generation.
const HEADERS_AT_A_TIME: usize = 1024;
/// After a read from the disk of at least this size, as much again is read ahead.
const READ_AHEAD_FROM_BYTES: u64 = 128 * 1024;
/// Any duration of a read, to ask whether readers have to pause.
const PROBE: Duration = Duration::from_millis(1);

/// The result of a read that must not block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadOutcome {
    /// Whole batches, one or more in each piece. Empty if there are none below the limit.
    Cached(Vec<Bytes>),
    /// The batches are on disk: use [`PartitionLog::read_blocking`] on a thread that may block.
    OnDisk,
}

/// The place in a segment where a reader starts.
#[derive(Debug)]
pub(super) struct Place {
    pub serial: u64,
    pub base: Offset,
    pub bytes: u64,
    pub segment: Segment,
    /// The position to begin at, if the index is in memory.
    pub floor: Option<Floor>,
    pub sealed: bool,
    /// Batches at and above this offset are not read here.
    pub limit: Offset,
    /// Offsets below this one that are not here do not exist.
    pub end: Offset,
    pub generation: u64,
}

/// Where a reader finds its batches.
enum Plan {
    Memory(Vec<Bytes>),
    Disk(Place),
}

impl PartitionLog {
    /// Returns whole batches, beginning with the one that contains `from` (so the first may start
    /// below it). They start below `limit` and have `max_bytes` together at most, but there is at
    /// least one. Never blocks.
    ///
    /// # Errors
    /// [`ReadError::OutOfRange`] if `from` is below the log start or above the log end.
    pub fn read(
        &self,
        from: Offset,
        limit: Offset,
        max_bytes: usize,
    ) -> Result<ReadOutcome, ReadError> {
        let state = self.state.lock();
        check_range(&state, from)?;
        if from >= limit.min(state.log_end) {
            return Ok(ReadOutcome::Cached(Vec::new()));
        }
        if from < state.tail_start() {
            return Ok(ReadOutcome::OnDisk);
        }
        Ok(ReadOutcome::Cached(state.tail.read(from, limit, max_bytes)))
    }

    /// Like [`PartitionLog::read_blocking`] for batches that are in segments, but never blocks.
    /// `None` unless the page cache has them and they are as written; the blocking read says why.
    pub fn read_page_cache(&self, from: Offset, limit: Offset, max_bytes: usize) -> Option<Bytes> {
        let (place, file, floor) = self.open_place_at(from, limit)?;
        let (source, path) = (Source::page_cache(&*file), log_path(&self.dir, place.base));
        let mut scanner = Scanner::new(source, &path, floor.at, place.bytes, floor.base);
        if !floor.holds(&mut scanner).ok()? {
            return None;
        }
        let read = self.remembering(&place, || {
            self.read_scanning(source, &path, scanner, &place, from, max_bytes)
        });
        let (_, bytes) = read.ok()??;
        self.is_current(&place).ok()?.then_some(bytes)
    }

    /// The place of `from` in a segment whose file is open and whose index is in memory.
    pub(super) fn open_place_at(
        &self,
        from: Offset,
        limit: Offset,
    ) -> Option<(Place, Arc<SegmentFile>, Floor)> {
        let place = {
            let state = self.state.lock();
            check_range(&state, from).ok()?;
            let index = state.physical.segment_of(from)?;
            (from < limit.min(state.tail_start())).then(|| place(&state, index, from, limit))?
        };
        let handles = &self.shared.handles;
        let file = handles.open_segment(place.serial);
        let file = file.filter(|file| file.is_identified())?;
        let of_cached_index = || Some(handles.index(place.serial)?.floor(from));
        let floor = place.floor.or_else(of_cached_index)?;
        Some((place, file, floor))
    }

    /// Whether a reader at this offset is behind the tail cache, and reads from segments.
    pub fn is_behind_cache(&self, from: Offset) -> bool {
        from < self.state.lock().tail_start()
    }

    /// Like [`PartitionLog::read`], but reads from disk what is not in memory, and verifies the
    /// checksums. May stop early at the end of a segment.
    ///
    /// # Errors
    /// [`ReadError::Damaged`] if the bytes on disk are not what was written.
    pub fn read_blocking(
        &self,
        from: Offset,
        limit: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Bytes>, ReadError> {
        // Compaction may have removed everything from `from` to the end of the segment and beyond.
        let mut at = from;
        loop {
            let plan = {
                let state = self.state.lock();
                check_range(&state, from)?;
                if at >= limit.min(state.log_end) {
                    return Ok(Vec::new());
                }
                plan(&state, at, limit, max_bytes)
            };
            let place = match plan {
                Plan::Memory(batches) => return Ok(batches),
                Plan::Disk(place) => place,
            };
            let reads = &self.shared.disk_reads;
            reads.begun.fetch_add(1, Ordering::AcqRel);
            let read = self.read_at_place(&place, at, max_bytes);
            reads.ended.fetch_add(1, Ordering::AcqRel);
            if !self.is_current(&place)? {
                at = from;
                continue;
            }
            match read? {
                Some(bytes) => return Ok(vec![bytes]),
                None => at = place.end,
            }
        }
    }

    /// How long readers should leave the disk to the journal after a read that took this long,
    /// because commits are slower than usual.
    pub fn pause_after_read(&self, took: Duration) -> Duration {
        let times = self.shared.commit_times.lock();
        times.pause_after_read(took, self.shared.config.scheduler.now())
    }

    fn read_at_place(
        &self,
        place: &Place,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Option<Bytes>, ReadError> {
        let (file, path) = self.open_place(place)?;
        let scanner = self.scan_from(&*file, &path, place, from)?;
        let read = self.remembering(place, || {
            self.read_scanning((&*file).into(), &path, scanner, place, from, max_bytes)
        })?;
        Ok(read.map(|(at, bytes)| {
            // A reader that gets a large portion is likely to come for the next.
            let (length, end) = (bytes.len() as u64, at + bytes.len() as u64);
            if length >= READ_AHEAD_FROM_BYTES && self.pause_after_read(PROBE).is_zero() {
                file.read_ahead(end, (length + READ_AHEAD_FROM_BYTES).min(place.bytes - end));
            }
            bytes
        }))
    }

    /// The batches from the one that contains `from`, and their position.
    fn read_scanning(
        &self,
        file: Source<'_>,
        path: &std::path::Path,
        mut scanner: Scanner<'_>,
        place: &Place,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Option<(u64, Bytes)>, ReadError> {
        let mut before = None;
        let mut found = None;
        while let Some((at, header)) = scanner.next()? {
            if header.base_offset >= place.limit {
                self.check_header(place, path, at, &header)?;
                break;
            }
            if header.next_offset() > from {
                found = Some((at, header.base_offset));
                break;
            }
            before = Some((at, header));
        }
        // A gap at `from` is either due to compaction, or the batch before it is damaged and its
        // header has too low an end.
        if found.is_none_or(|(_, base)| base > from)
            && let Some((at, header)) = before
        {
            let end = at + header.size as u64;
            let limit = Offset(i64::MAX);
            let batch = read_batches(file, path, at..end, header.base_offset, limit, 0)?;
            self.check_headers(place, path, at, &batch)?;
        }
        let Some((at, base)) = found else {
            return Ok(None);
        };
        let range = at..place.bytes;
        let bytes = read_batches(file, path, range, base, place.limit, max_bytes)?;
        match self.check_headers(place, path, at, &bytes) {
            Ok(()) => Ok(Some((at, bytes))),
            Err(ReadError::Damaged { position, .. }) if position > at => {
                Ok(Some((at, bytes.slice(..(position - at) as usize))))
            }
            Err(error) => Err(error),
        }
    }

    /// Checks the headers of the batches that begin at `at`.
    pub(super) fn check_headers(
        &self,
        place: &Place,
        path: &std::path::Path,
        at: u64,
        bytes: &[u8],
    ) -> Result<(), ReadError> {
        let mut rest = bytes;
        while let Ok((header, _, behind)) = next_batch(rest) {
            let at = at + (bytes.len() - rest.len()) as u64;
            self.check_header(place, path, at, &header)?;
            rest = behind;
        }
        Ok(())
    }

    /// Checks the epoch and the offset, which no checksum covers, against what the log knows. If
    /// the segment has been replaced, the result does not matter.
    fn check_header(
        &self,
        place: &Place,
        path: &std::path::Path,
        at: u64,
        header: &BatchHeader,
    ) -> Result<(), ReadError> {
        let state = self.state.lock();
        let physical = &state.physical;
        let index = physical
            .segments
            .iter()
            .position(|segment| segment.serial == place.serial);
        let Some(index) = index else {
            return Ok(());
        };
        let within = place.base..physical.end_of(index);
        match physical.misplacement(header, within) {
            Some(what) => Err(ReadError::damaged(path, at, what)),
            None => Ok(()),
        }
    }

    /// Calls `visit` with the headers of all batches, from the one that contains `from` to the
    /// log's end. Verifies the checksums of the batches that have a producer. Blocks.
    pub fn for_each_header(
        &self,
        from: Offset,
        visit: &mut dyn FnMut(&BatchHeader),
    ) -> Result<(), ReadError> {
        self.visit_headers(from, &mut |header| {
            visit(header);
            ControlFlow::Continue(())
        })
    }

    pub(super) fn visit_headers(
        &self,
        from: Offset,
        visit: &mut dyn FnMut(&BatchHeader) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        let mut next = from;
        loop {
            let plan = {
                let state = self.state.lock();
                check_range(&state, next)?;
                if next >= state.log_end {
                    return Ok(());
                }
                plan(&state, next, Offset(i64::MAX), usize::MAX)
            };
            let headers = match plan {
                Plan::Memory(batches) if batches.is_empty() => return Ok(()),
                Plan::Memory(batches) => batches
                    .iter()
                    .filter_map(|batch| BatchHeader::decode(batch))
                    .collect(),
                Plan::Disk(place) => {
                    let headers = self.headers_at_place(&place, next);
                    if !self.is_current(&place)? {
                        continue;
                    }
                    let headers = headers?;
                    if headers.is_empty() {
                        next = place.end;
                    }
                    headers
                }
            };
            for header in &headers {
                next = header.next_offset();
                if visit(header).is_break() {
                    return Ok(());
                }
            }
        }
    }

    fn headers_at_place(&self, place: &Place, from: Offset) -> Result<Vec<BatchHeader>, ReadError> {
        let (file, path) = self.open_place(place)?;
        let mut scanner = self.scan_from(&*file, &path, place, from)?;
        let mut headers = Vec::new();
        while headers.len() < HEADERS_AT_A_TIME {
            match scanner.next()? {
                Some((_, header)) if header.base_offset >= place.limit => break,
                Some((at, header)) if header.next_offset() > place.end => {
                    let why = "the batch's offsets reach beyond its segment";
                    return Err(ReadError::damaged(&path, at, why));
                }
                Some((at, header)) if header.next_offset() > from => {
                    // One wrong bit here could turn an abort into a commit, or fence a producer.
                    if header.is_idempotent() || header.attributes.is_transactional() {
                        let batch = file.read_to_vec(at, header.size).or_read("read", &path)?;
                        check_batch(&path, at, &batch)?;
                    }
                    headers.push(header);
                }
                Some(_) => {}
                None => break,
            }
        }
        Ok(headers)
    }

    pub(super) fn open_place(
        &self,
        place: &Place,
    ) -> Result<(Arc<dyn DiskFile>, PathBuf), ReadError> {
        let file = self.open_segment(&place.segment)?;
        Ok((file, log_path(&self.dir, place.base)))
    }

    /// The file of a segment, unless it is missing or another file has taken its name.
    pub(crate) fn open_segment(&self, segment: &Segment) -> Result<Arc<SegmentFile>, ReadError> {
        let path = log_path(&self.dir, segment.base);
        let handles = &self.shared.handles;
        let file = match handles.file(segment.serial, &path, OpenMode::Existing) {
            Ok(file) => file,
            Err(LogError::Io {
                action,
                path,
                source,
            }) if source.kind() != std::io::ErrorKind::NotFound => {
                return Err(ReadError::Io {
                    action,
                    path,
                    source,
                });
            }
            Err(_) => return Err(ReadError::damaged(&path, 0, "the file is missing")),
        };
        if !file.is_identified() {
            segment.check_identity(&*file, &path)?;
            file.set_identified();
        }
        Ok(file)
    }

    /// A scanner that begins at or before the batch that contains `offset`.
    pub(super) fn scan_from<'a>(
        &self,
        file: &'a dyn DiskFile,
        path: &'a std::path::Path,
        place: &Place,
        offset: Offset,
    ) -> Result<Scanner<'a>, ReadError> {
        let floor = match place.floor {
            Some(floor) => floor,
            None => self.index(file, place)?.floor(offset),
        };
        let mut scanner = Scanner::new(file, path, floor.at, place.bytes, floor.base);
        if floor.holds(&mut scanner)? {
            return Ok(scanner);
        }
        let floor = self.index_anew(file, place)?.floor(offset);
        let (at, base) = (floor.at, floor.base);
        Ok(Scanner::new(file, path, at, place.bytes, base))
    }

    /// The complete index of a segment: from the cache, from its files, or rebuilt.
    pub(super) fn index(
        &self,
        file: &dyn DiskFile,
        place: &Place,
    ) -> Result<Arc<SparseIndex>, ReadError> {
        if place.sealed {
            if let Some(index) = self.shared.handles.index(place.serial) {
                return Ok(index);
            }
        } else if let Some(index) = self.active_index(place) {
            return Ok(index);
        }
        let disk = &*self.shared.disk;
        let (index, from_files) =
            SparseIndex::build(disk, &self.dir, place.base, file, place.bytes)?;
        if place.sealed && !from_files {
            self.replace_index_files(place, &index);
        }
        self.keep_index(file, place, index, false)
    }

    /// The index of the active segment, if it is in memory, up to the end of the place.
    fn active_index(&self, place: &Place) -> Option<Arc<SparseIndex>> {
        let state = self.state.lock();
        let active = state.physical.segments.last()?;
        match &active.index {
            SegmentIndex::Memory(index) if active.serial == place.serial => {
                let mut index = index.clone();
                index.rewind(place.bytes);
                Some(Arc::new(index))
            }
            _ => None,
        }
    }

    /// Rebuilds the index of a segment from the segment alone, because the known one was wrong.
    pub(super) fn index_anew(
        &self,
        file: &dyn DiskFile,
        place: &Place,
    ) -> Result<Arc<SparseIndex>, ReadError> {
        let path = log_path(&self.dir, place.base);
        let index = SparseIndex::of_segment(&path, place.base, file, place.bytes)?;
        if self.is_current(place)? {
            tracing::info!(path = %path.display(), "rebuilt the index of a segment, which did not match it");
            self.replace_index_files(place, &index);
        }
        self.keep_index(file, place, index, true)
    }

    /// Caches an index for later readers. Replaces a cached one if `anew`.
    fn keep_index(
        &self,
        file: &dyn DiskFile,
        place: &Place,
        mut index: SparseIndex,
        anew: bool,
    ) -> Result<Arc<SparseIndex>, ReadError> {
        let kept = Arc::new(index.clone());
        if place.sealed {
            self.shared.handles.keep_index(place.serial, kept.clone());
            return Ok(kept);
        }
        // The few batches that were appended since are added under the lock, so that the index is
        // complete and grows with the segment from now on.
        let mut state = self.state.lock();
        let current = state.physical.generation == place.generation;
        let segment = state.physical.segments.last_mut();
        if current
            && let Some(segment) = segment.filter(|segment| segment.serial == place.serial)
            && (anew || matches!(segment.index, SegmentIndex::Unknown))
        {
            let path = log_path(&self.dir, place.base);
            index.extend(file, &path, place.bytes, segment.bytes)?;
            segment.index = SegmentIndex::Memory(index);
        }
        Ok(kept)
    }

    /// Whether the segments are still those in which the place was found.
    pub(super) fn is_current(&self, place: &Place) -> Result<bool, ReadError> {
        let state = self.state.lock();
        if state.gone {
            return Err(ReadError::Gone);
        }
        Ok(state.physical.generation == place.generation)
    }
}

pub(super) fn check_range(state: &State, from: Offset) -> Result<(), ReadError> {
    if state.gone {
        return Err(ReadError::Gone);
    }
    if from < state.log_start || from > state.log_end {
        return Err(ReadError::OutOfRange {
            log_start: state.log_start,
            log_end: state.log_end,
        });
    }
    Ok(())
}

/// Finds the batch that contains `from`, which lies within the log.
fn plan(state: &State, from: Offset, limit: Offset, max_bytes: usize) -> Plan {
    if from >= state.tail_start() {
        return Plan::Memory(state.tail.read(from, limit, max_bytes));
    }
    if state.physical.segments.is_empty() {
        // Everything is in memory. It may begin above the log start.
        return Plan::Memory(state.tail.read(from, limit, max_bytes));
    }
    // The first segment may begin above the log start, if there are no records in between.
    let index = state.physical.segment_of(from).unwrap_or(0);
    Plan::Disk(place(state, index, from, limit))
}

/// The place of `from` in the segment at `index`.
pub(super) fn place(state: &State, index: usize, from: Offset, limit: Offset) -> Place {
    let segment = &state.physical.segments[index];
    let floor = match &segment.index {
        SegmentIndex::Memory(index) => Some(index.floor(from)),
        SegmentIndex::Files | SegmentIndex::Unknown => None,
    };
    Place {
        serial: segment.serial,
        base: segment.base,
        bytes: segment.bytes,
        segment: segment.outline(),
        floor,
        sealed: matches!(segment.index, SegmentIndex::Files),
        limit: limit.min(state.disk_end),
        end: match state.physical.segments.get(index + 1) {
            Some(behind) => behind.base.min(state.disk_end),
            None => state.disk_end,
        },
        generation: state.physical.generation,
    }
}
