//! An open segment, which remembers what was verified of its pages in the page cache.
//!
//! A range counts as verified only while the same pages are cached and no other program has written
//! to the file. So each call that may load pages from the disk first forgets the evicted ranges.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_model::TimestampMs;
use parking_lot::Mutex;

use super::verified::{Boundary, Verified};
use super::{Extent, Piece, StoredSegment};
use crate::disk::DiskFile;

/// How far beyond a range the kernel may load: the largest size of a page.
const PAGE_BYTES_MAX: u64 = 64 * 1024;

#[derive(Debug)]
pub(crate) struct SegmentFile {
    file: StoredSegment,
    known: Mutex<Known>,
    is_identified: AtomicBool,
}

#[derive(Debug, Default)]
struct Known {
    verified: Verified,
    /// The file's modification time for which that holds.
    modified: Option<TimestampMs>,
}

impl SegmentFile {
    pub fn new(file: StoredSegment) -> SegmentFile {
        SegmentFile {
            file,
            known: Mutex::default(),
            is_identified: AtomicBool::new(false),
        }
    }

    pub fn path(&self) -> PathBuf {
        self.file.path()
    }

    /// Remembers verified batches. `modified` is the file's time from before they were read.
    /// Returns the number of new spans.
    pub fn remember(&self, modified: TimestampMs, at: u64, batches: &[u8]) -> usize {
        let mut known = self.known.lock();
        if known.modified.replace(modified) != Some(modified) {
            known.verified = Verified::default();
        }
        known.verified.add(at, batches)
    }

    pub fn has_verified(&self) -> bool {
        !self.known.lock().verified.is_empty()
    }

    /// The last boundary that `fits`, up to which all was verified from the batch at `at`. That
    /// counts only for the pieces that are still cached.
    pub fn verified_end(&self, at: u64, fits: impl Fn(&Boundary) -> bool) -> Option<Boundary> {
        let (end, modified) = {
            let known = self.known.lock();
            (
                known.verified.ends_from(at).take_while(fits).last()?,
                known.modified,
            )
        };
        (modified == self.file.modified().ok()).then_some(end)
    }

    /// Where `sendfile` finds the bytes of a range. `None` if finding that out would block, if they
    /// are in many files, or if they may have left the file in which they were verified.
    pub fn pieces(&self, range: Range<u64>) -> Option<Vec<Piece>> {
        let pieces = self.file.pieces(range.clone(), false).ok()?;
        (pieces.end == range.end && !pieces.has_copies).then_some(pieces.list)
    }

    /// Whether this file is known to be the segment's, and not one that has taken its name.
    pub fn is_identified(&self) -> bool {
        self.is_identified.load(Ordering::Relaxed)
    }

    pub fn set_identified(&self) {
        self.is_identified.store(true, Ordering::Relaxed);
    }

    /// See [`StoredSegment::append_extents`].
    pub fn append_extents(&self, extents: &[Extent]) -> io::Result<bool> {
        self.appending(|| self.file.append_extents(extents))
    }

    /// Runs a write at the end of the segment. The bytes before it still count as verified.
    fn appending<T>(&self, write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if !self.has_verified() {
            return write();
        }
        let before = self.file.modified()?;
        let written = write()?;
        let after = self.file.modified()?;
        let mut known = self.known.lock();
        if known.modified == Some(before) {
            known.modified = Some(after);
        }
        Ok(written)
    }

    pub fn forget_all(&self) {
        *self.known.lock() = Known::default();
    }

    fn before_load(&self, offset: u64, bytes: u64) {
        let pages =
            offset - offset % PAGE_BYTES_MAX..(offset + bytes).next_multiple_of(PAGE_BYTES_MAX);
        let verified = &mut self.known.lock().verified;
        let spans = verified.overlapping(pages.clone());
        if let (Some(first), Some(last)) = (spans.last(), spans.first())
            && !self
                .file
                .is_cached(first.start.at.max(pages.start)..last.end.at.min(pages.end))
        {
            spans.iter().for_each(|it| verified.forget(it));
        }
    }
}

impl DiskFile for SegmentFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.before_load(offset, buffer.len() as u64);
        self.file.read_at(buffer, offset)
    }

    fn read_to_vec(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.before_load(offset, bytes as u64);
        self.file.read_to_vec(offset, bytes)
    }

    /// A miss starts to load the pages, too.
    fn read_cached(&self, offset: u64, bytes: usize, out: &mut Vec<u8>) -> io::Result<()> {
        self.before_load(offset, bytes as u64);
        self.file.read_cached(offset, bytes, out)
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        self.before_load(offset, bytes);
        self.file.read_ahead(offset, bytes);
    }

    /// Segments are written only at their end.
    fn write_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.before_load(offset, 1);
        self.appending(|| self.file.write_at(parts, offset))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.forget_all();
        self.file.set_len(len)
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn modified(&self) -> io::Result<TimestampMs> {
        self.file.modified()
    }

    fn set_modified(&self, time: TimestampMs) -> io::Result<()> {
        self.file.set_modified(time)
    }

    fn is_cached(&self, range: Range<u64>) -> bool {
        self.file.is_cached(range)
    }

    fn allocate(&self, range: Range<u64>) -> io::Result<()> {
        self.file.allocate(range)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn start_write_back(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.file.start_write_back(offset, bytes)
    }

    fn wait_for_write_back(&self) -> io::Result<()> {
        self.file.wait_for_write_back()
    }

    #[cfg(feature = "planted-bugs")]
    fn planted(&self) -> Option<crate::planted::Bug> {
        self.file.planted()
    }
}
