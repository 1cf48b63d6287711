//! A segment as one file of batches, although its extents are in retained journal files.
//!
//! An extent whose journal file is gone is read from the segment's own file: the garbage collector
//! copies an extent there before it removes the journal file.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_model::TimestampMs;
use parking_lot::Mutex;

use super::extents::{Extent, ExtentList, extents_path};
use crate::disk::{Disk, DiskFile, OpenMode, read_unaligned};
use crate::planted::{self, Bug};
use crate::retained::{RetainedFile, RetainedFiles};

/// The most extents that an open segment keeps in memory.
const WINDOW_EXTENTS_MAX: usize = 256;
/// The most retained files that one read keeps open at once.
const OPEN_FILES_MAX: usize = 4;

/// An open segment. A segment may be open several times at once.
#[derive(Debug)]
pub(crate) struct StoredSegment {
    disk: Arc<dyn Disk>,
    own: Arc<dyn DiskFile>,
    extents_path: PathBuf,
    retained: Arc<RetainedFiles>,
    is_past_cache: bool,
    known: Mutex<KnownExtents>,
}

/// What was found of the extents, as of [`RetainedFiles::extent_changes`].
#[derive(Debug, Default)]
struct KnownExtents {
    changes: Option<u64>,
    file: Option<Arc<dyn DiskFile>>,
    /// All extents within `covered`.
    window: Vec<Extent>,
    covered: Range<u64>,
}

/// Consecutive bytes of a segment that are in one file.
#[derive(Debug)]
pub(crate) struct Piece {
    pub file: Arc<dyn DiskFile>,
    /// Where they are in that file.
    pub range: Range<u64>,
    retained: Option<Arc<RetainedFile>>,
}

/// The pieces of a range, from its start.
#[derive(Debug)]
pub(crate) struct Pieces {
    pub list: Vec<Piece>,
    /// Before the end of the range, if the rest is in further retained files.
    pub end: u64,
    /// Whether an extent is taken from the own file, because its journal file is gone. The own file
    /// has a hole there unless the collector has copied the extent.
    pub has_copies: bool,
}

impl Piece {
    pub fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }

    /// Whether the page cache has the bytes, and nobody has written to their journal file lately.
    pub fn is_cached(&self) -> bool {
        self.file.is_cached(self.range.clone())
            && self.retained.as_ref().is_none_or(|it| it.is_unchanged())
    }
}

impl StoredSegment {
    pub fn open(
        disk: &Arc<dyn Disk>,
        retained: &Arc<RetainedFiles>,
        path: &Path,
        mode: OpenMode,
    ) -> io::Result<StoredSegment> {
        // The own file is opened first, and the extents are removed first. So a new file of this
        // name never gets the extents of the file before it.
        let segment = StoredSegment {
            own: disk.open(path, mode)?,
            disk: Arc::clone(disk),
            extents_path: extents_path(path),
            retained: Arc::clone(retained),
            is_past_cache: mode == OpenMode::PastCache,
            known: Mutex::default(),
        };
        segment.extents_file(true)?;
        Ok(segment)
    }

    /// The path by which the segment was opened.
    pub fn path(&self) -> PathBuf {
        self.extents_path.with_extension("log")
    }

    fn extents_file(&self, may_block: bool) -> io::Result<Option<Arc<dyn DiskFile>>> {
        let changes = Some(self.retained.extent_changes());
        {
            let known = self.known.lock();
            if known.file.is_some() || known.changes == changes || !self.retained.are_used() {
                return Ok(known.file.clone());
            }
        }
        if !may_block {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let opened = match self.disk.open(&self.extents_path, OpenMode::Existing) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?),
        };
        let mut known = self.known.lock();
        if known.file.is_none() {
            (known.file, known.changes) = (opened, changes);
        }
        Ok(known.file.clone())
    }

    /// Calls `read` with the extents. `None` if the segment has no extents file. Blocks.
    pub fn with_extents<T>(
        &self,
        read: impl FnOnce(ExtentList<'_>) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let file = self.extents_file(true)?;
        file.map(|it| read(ExtentList::of(&*it, true)?)).transpose()
    }

    /// Adds extents at the segment's end. Returns whether that has created the extents file.
    pub fn append_extents(&self, extents: &[Extent]) -> io::Result<bool> {
        if self.with_extents(|list| list.append(extents))?.is_some() {
            return Ok(false);
        }
        // XFS gives back the space that it has reserved behind the end of the file.
        self.own.set_len(self.own.size()?)?;
        let file = self.disk.open(&self.extents_path, OpenMode::CreateEmpty)?;
        ExtentList::of(&*file, true)?.append(extents)?;
        self.known.lock().file = Some(file);
        self.retained.note_extent_change();
        Ok(true)
    }

    /// Whether a write, whole or torn, has left anything behind this position.
    pub fn reaches_beyond(&self, position: u64) -> io::Result<bool> {
        Ok(self.size()? > position || self.with_extents(|it| it.has_invalid_end())? == Some(true))
    }

    fn extents_in(&self, range: &Range<u64>, may_block: bool) -> io::Result<Vec<Extent>> {
        let changes = Some(self.retained.extent_changes());
        let Some(file) = self.extents_file(may_block)? else {
            return Ok(Vec::new());
        };
        let within = |extents: &[Extent]| -> Vec<Extent> {
            let first = extents.partition_point(|it| it.end() <= range.start);
            let later = extents[first..].iter().copied();
            later.take_while(|it| it.position < range.end).collect()
        };
        {
            let known = self.known.lock();
            let is_covered = known.covered.start <= range.start && range.end <= known.covered.end;
            if known.changes == changes && is_covered {
                return Ok(within(&known.window));
            }
        }
        let list = ExtentList::of(&*file, may_block)?;
        let first = list.count_before(|it| it.end() <= range.start)?;
        let mut window = list.read_from(first, |it| it.end() >= range.end)?;
        let found = within(&window);
        window.truncate(WINDOW_EXTENTS_MAX);
        window.shrink_to_fit();
        let mut known = self.known.lock();
        known.covered = range.start..window.last().map_or(range.start, Extent::end);
        (known.window, known.changes) = (window, changes);
        Ok(found)
    }

    /// Where the first bytes of a range are, in their order.
    pub fn pieces(&self, range: Range<u64>, may_block: bool) -> io::Result<Pieces> {
        let own = |range| Piece {
            file: Arc::clone(&self.own),
            range,
            retained: None,
        };
        let (mut list, mut has_copies, mut open_files) = (Vec::new(), false, 0);
        let (mut done, mut end) = (range.start, range.end);
        let mut last: Option<(_, Option<Arc<RetainedFile>>)> = None;
        for extent in self.extents_in(&range, may_block)? {
            let key = (extent.place.wal, extent.place.file);
            let (from, to) = (extent.position.max(done), extent.end().min(range.end));
            let retained = match last.take() {
                Some((before, file)) if before == key => file,
                _ if open_files == OPEN_FILES_MAX && from > range.start => {
                    end = from;
                    break;
                }
                _ => {
                    let file = self.retained_file(&extent, may_block)?;
                    open_files += usize::from(file.is_some());
                    file
                }
            };
            has_copies |= retained.is_none();
            if let Some(retained) = retained.as_ref().filter(|_| from < to) {
                list.extend((done < from).then(|| own(done..from)));
                let at = extent.place.at + (from - extent.position);
                list.push(Piece {
                    file: Arc::clone(&retained.file),
                    range: at..at + (to - from),
                    retained: Some(Arc::clone(retained)),
                });
                done = to;
            }
            last = Some((key, retained));
        }
        list.extend((done < end).then(|| own(done..end)));
        Ok(Pieces {
            list,
            end,
            has_copies,
        })
    }

    fn retained_file(
        &self,
        extent: &Extent,
        may_block: bool,
    ) -> io::Result<Option<Arc<RetainedFile>>> {
        if self.is_past_cache {
            return self.retained.file_past_cache(extent.place);
        }
        self.retained.file(extent.place, may_block)
    }

    /// Calls `visit` with all pieces of a range, a few files at a time, and with their position.
    fn visit_pieces(
        &self,
        mut range: Range<u64>,
        may_block: bool,
        mut visit: impl FnMut(u64, &[Piece]) -> io::Result<()>,
    ) -> io::Result<()> {
        while !range.is_empty() {
            let pieces = self.pieces(range.clone(), may_block)?;
            visit(range.start, &pieces.list)?;
            range.start = pieces.end;
        }
        Ok(())
    }

    fn read_range(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let (range, mut read) = (offset..offset + buffer.len() as u64, 0);
        self.visit_pieces(range, true, |position, pieces| {
            let at = (position - offset) as usize;
            read = at + self.read_pieces(pieces, &mut buffer[at..])?;
            Ok(())
        })?;
        Ok(read)
    }

    /// Reads each piece into its part of `buffer`. Returns the number of bytes up to the last that
    /// was read.
    fn read_pieces(&self, pieces: &[Piece], buffer: &mut [u8]) -> io::Result<usize> {
        if pieces.len() > 1 && !self.is_past_cache {
            read_ahead(pieces);
        }
        let (mut at, mut end) = (0, 0);
        for piece in pieces {
            let part = &mut buffer[at..][..piece.bytes() as usize];
            let read = match self.is_past_cache {
                true => read_unaligned(&*piece.file, part, piece.range.start)?,
                false => piece.file.read_at(part, piece.range.start)?,
            };
            // The own file may end before a hole does.
            part[read..].fill(0);
            end = at + read;
            at += part.len();
        }
        Ok(end)
    }

    /// Calls `act` with the own file, and with the extents file if there is one.
    fn each_file(&self, act: impl Fn(&dyn DiskFile) -> io::Result<()>) -> io::Result<()> {
        act(&*self.own)?;
        match self.extents_file(true)? {
            Some(file) if !planted::in_file(&*file, Bug::ExtentsNotSynced) => act(&*file),
            _ => Ok(()),
        }
    }
}

/// Asks the disk for all pieces at once.
fn read_ahead(pieces: &[Piece]) {
    for piece in pieces {
        piece.file.read_ahead(piece.range.start, piece.bytes());
    }
}

impl DiskFile for StoredSegment {
    fn size(&self) -> io::Result<u64> {
        let last = self.with_extents(|list| list.last())?.flatten();
        Ok(self.own.size()?.max(last.map_or(0, |it| it.end())))
    }

    fn modified(&self) -> io::Result<TimestampMs> {
        let extents = self.known.lock().file.clone();
        let own = self.own.modified()?;
        extents.map_or(Ok(own), |it| Ok(it.modified()?.max(own)))
    }

    fn set_modified(&self, time: TimestampMs) -> io::Result<()> {
        self.each_file(|it| it.set_modified(time))
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if self.extents_file(true)?.is_none() {
            return self.own.read_at(buffer, offset);
        }
        self.read_range(buffer, offset)
    }

    fn read_to_vec(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let pieces = self.pieces(offset..offset + bytes as u64, true)?;
        if let [only] = &pieces.list[..]
            && only.bytes() == bytes as u64
            && !self.is_past_cache
        {
            return only.file.read_to_vec(only.range.start, bytes);
        }
        drop(pieces);
        let mut buffer = vec![0; bytes];
        let read = self.read_range(&mut buffer, offset)?;
        buffer.truncate(read);
        Ok(buffer)
    }

    fn read_cached(&self, offset: u64, bytes: usize, out: &mut Vec<u8>) -> io::Result<()> {
        out.reserve_exact(bytes);
        self.visit_pieces(offset..offset + bytes as u64, false, |_, pieces| {
            pieces.iter().try_for_each(|piece| {
                (piece.file).read_cached(piece.range.start, piece.bytes() as usize, out)
            })
        })
    }

    fn is_cached(&self, range: Range<u64>) -> bool {
        let mut is_cached = true;
        let visited = self.visit_pieces(range, false, |_, pieces| {
            is_cached = is_cached && pieces.iter().all(Piece::is_cached);
            Ok(())
        });
        visited.is_ok() && is_cached
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        // The read that follows reports an error.
        let _ = self.visit_pieces(offset..offset + bytes, true, |_, pieces| {
            read_ahead(pieces);
            Ok(())
        });
    }

    /// Writes to the own file. An extent at this position hides the bytes.
    fn write_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        if self.known.lock().file.is_some() {
            // XFS reserves space behind a write that extends a file, and keeps that space if a hole
            // follows.
            let bytes: usize = parts.iter().map(|part| part.len()).sum();
            self.own.allocate(offset..offset + bytes as u64)?;
        }
        self.own.write_at(parts, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let extents = self.extents_file(true)?;
        let Some(extents) = extents.filter(|it| !planted::in_file(&**it, Bug::ExtentsOutliveACut))
        else {
            return self.own.set_len(len);
        };
        self.retained.truncating(|| {
            ExtentList::of(&*extents, true)?.truncate(len)?;
            self.own.set_len(len)
        })
    }

    fn allocate(&self, range: Range<u64>) -> io::Result<()> {
        self.own.allocate(range)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.each_file(|it| it.sync_data())
    }

    fn start_write_back(&self, offset: u64, bytes: u64) -> io::Result<()> {
        match (offset, bytes) {
            (0, 0) => self.each_file(|it| it.start_write_back(0, 0)),
            _ => self.own.start_write_back(offset, bytes),
        }
    }

    fn wait_for_write_back(&self) -> io::Result<()> {
        self.each_file(|it| it.wait_for_write_back())
    }

    fn no_read_ahead(&self) {
        self.own.no_read_ahead();
    }

    #[cfg(feature = "planted-bugs")]
    fn planted(&self) -> Option<Bug> {
        self.own.planted()
    }
}
