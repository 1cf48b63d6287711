//! Retained journal files: those that hold extents of segments, so that large appends reach the
//! disk once. Such a file is not recycled. When the journal releases it, it moves to `retained/`
//! under the same number, and stays until the garbage collector removes it.

mod collector;
mod contents;
mod copies;
mod copying;
pub(crate) mod losses;
mod victims;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use ottla_model::TimestampMs;
use parking_lot::Mutex;

use crate::disk::{Disk, DiskFile, OpenMode, create_dir_durably, read_unaligned};
use crate::error::{IoContext as _, LogError, is_of_the_file};
use crate::handles::Bounded;
use crate::segment::Source;
use crate::shared::Dirs;
use crate::unit::Signal;
use crate::wal::{FilePlace, WalTag, file_path};
pub(crate) use collector::{Collector, SharedCollector};
pub(crate) use contents::ContentsRecorder;
use contents::{Contents, contents_path, is_misplaced};
pub(crate) use copies::JournalCopies;

/// The retained files of one store.
#[derive(Debug)]
pub(crate) struct RetainedFiles {
    disk: Arc<dyn Disk>,
    journal: PathBuf,
    /// Unknown until recovery has opened the journal.
    journal_tag: AtomicU32,
    dir: PathBuf,
    /// Whether `dir` exists. No segment has extents before that.
    are_used: AtomicBool,
    /// Whether a file may have been lost since the last check: at a start, or when a file vanished.
    may_be_lost: AtomicBool,
    /// Of the files that the journal has filled, until the collector saves them.
    unsaved_contents: Mutex<BTreeMap<u64, Contents>>,
    /// By number; `None` for a file that is gone.
    open: Mutex<Bounded<Option<Arc<RetainedFile>>>>,
    extent_changes: AtomicU64,
    /// The number of truncations of extents. Locked during a truncation, and while the collector
    /// writes to a segment.
    truncations: Mutex<u64>,
    /// The size of the segments that were removed since the collector last looked.
    released_bytes: AtomicU64,
    /// The same since the last checkpoint began.
    released_since_checkpoint: AtomicU64,
    /// Wakes the collector.
    pub released: Arc<Signal>,
}

/// An open retained file.
#[derive(Debug)]
pub(crate) struct RetainedFile {
    pub file: Arc<dyn DiskFile>,
    modified: TimestampMs,
}

impl RetainedFile {
    /// Whether nobody has written to the file since it was opened.
    pub fn is_unchanged(&self) -> bool {
        self.file.modified().is_ok_and(|it| it == self.modified)
    }
}

impl RetainedFiles {
    /// Unused until [`RetainedFiles::load`].
    pub fn new(disk: Arc<dyn Disk>, dirs: &Dirs, open_files_max: usize) -> Arc<RetainedFiles> {
        Arc::new(RetainedFiles {
            disk,
            journal: dirs.journal.clone(),
            journal_tag: AtomicU32::new(WalTag::UNKNOWN.0),
            dir: dirs.retained.clone(),
            are_used: AtomicBool::new(false),
            may_be_lost: AtomicBool::new(false),
            unsaved_contents: Mutex::default(),
            open: Mutex::new(Bounded::new(open_files_max.max(1))),
            extent_changes: AtomicU64::new(0),
            truncations: Mutex::new(0),
            released_bytes: AtomicU64::new(0),
            released_since_checkpoint: AtomicU64::new(0),
            released: Arc::default(),
        })
    }

    /// The retained files of the store that has this segment, for a program that only reads.
    pub fn of_segment(disk: Arc<dyn Disk>, segment: &Path) -> Arc<RetainedFiles> {
        let root = segment.ancestors().nth(3).unwrap_or(Path::new(""));
        let files = RetainedFiles::new(disk, &Dirs::new(root), 16);
        files.are_used.store(true, Ordering::Release);
        files
    }

    /// Finds out whether the store has retained files, and forgets the open ones.
    pub fn load(&self) -> Result<(), LogError> {
        let exists = self.disk.exists(&self.dir).or_log("check for", &self.dir)?;
        self.are_used.store(exists, Ordering::Release);
        self.open.lock().clear();
        Ok(())
    }

    pub fn are_used(&self) -> bool {
        self.are_used.load(Ordering::Acquire)
    }

    /// Makes the directory durable, which must precede the first extent.
    pub fn begin_use(&self) -> Result<(), LogError> {
        // The store may have vanished, and nothing must be written below its mount point then.
        let root = self.dir.parent().unwrap_or(&self.dir);
        self.disk.list(root).or_log("list", root)?;
        create_dir_durably(&*self.disk, &self.dir)?;
        self.are_used.store(true, Ordering::Release);
        Ok(())
    }

    pub fn set_journal_tag(&self, tag: WalTag) {
        self.journal_tag.store(tag.0, Ordering::Release);
    }

    /// Whether this place is in the journal of another store.
    fn is_foreign(&self, place: FilePlace) -> bool {
        !WalTag(self.journal_tag.load(Ordering::Acquire)).matches(place.wal)
    }

    /// The file of this place; `None` if the file is gone, or belongs to another journal. Each call
    /// reads the file's tag, because an open file can be overwritten.
    pub fn file(&self, place: FilePlace, may_block: bool) -> io::Result<Option<Arc<RetainedFile>>> {
        // A foreign number must not be remembered as gone: the journal may use that number later.
        if self.is_foreign(place) {
            return Ok(None);
        }
        let file = self.kept_open(place.file, may_block)?;
        if_tag_matches(file, place, |file, at| {
            Source::new(file, may_block).read(at, WalTag::HEADER_BYTES)
        })
    }

    /// Like [`RetainedFiles::file`], but opens the file anew, past the page cache. Blocks.
    pub fn file_past_cache(&self, place: FilePlace) -> io::Result<Option<Arc<RetainedFile>>> {
        let file = self.open(place.file, OpenMode::PastCache)?;
        if_tag_matches(file, place, |file, at| {
            let mut header = vec![0; WalTag::HEADER_BYTES];
            read_unaligned(file, &mut header, at)?;
            Ok(header)
        })
    }

    /// The file with this number; `None` if it is gone.
    fn kept_open(&self, number: u64, may_block: bool) -> io::Result<Option<Arc<RetainedFile>>> {
        if let Some(known) = self.open.lock().get(number) {
            return Ok(known);
        }
        if !may_block {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let opened = self.open(number, OpenMode::Existing)?;
        let mut open = self.open.lock();
        // The collector may have removed the file meanwhile.
        if let Some(known) = open.get(number) {
            return Ok(known);
        }
        let closed = open.put(number, opened.clone(), 1);
        drop(open);
        drop(closed);
        Ok(opened)
    }

    /// Opens the file with this number anew; `None` if it is gone. Blocks.
    fn open(&self, number: u64, mode: OpenMode) -> io::Result<Option<Arc<RetainedFile>>> {
        // In the order in which a file moves.
        for dir in [&self.journal, &self.dir] {
            let file = match self.disk.open(&file_path(dir, number), mode) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => opened?,
            };
            if dir == &self.dir && self.is_misplaced(number)? {
                self.suspect_loss();
                return Ok(None);
            }
            // What follows an extent belongs to other partitions.
            file.no_read_ahead();
            let modified = file.modified()?;
            return Ok(Some(Arc::new(RetainedFile { file, modified })));
        }
        Ok(None)
    }

    /// Whether another file of a journal has taken the name of this retained file.
    fn is_misplaced(&self, number: u64) -> io::Result<bool> {
        match (self.disk).open(&file_path(&self.dir, number), OpenMode::Existing) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            file => is_misplaced(&*self.disk, &self.dir, number, &*file?),
        }
    }

    /// Removes a file whose extents are gone, or durable in their segments.
    fn remove(&self, number: u64) -> Result<(), LogError> {
        for path in [file_path, contents_path].map(|path| path(&self.dir, number)) {
            match self.disk.unlink(&path).or_log("remove", &path) {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        let closed = self.open.lock().put(number, None, 1);
        drop(closed);
        Ok(())
    }

    /// Rises whenever an extents file is created or truncated.
    pub fn extent_changes(&self) -> u64 {
        self.extent_changes.load(Ordering::Acquire)
    }

    pub fn note_extent_change(&self) {
        self.extent_changes.fetch_add(1, Ordering::AcqRel);
    }

    /// Runs the truncation of a segment with extents, while the collector writes to no segment.
    pub fn truncating<T>(&self, truncate: impl FnOnce() -> T) -> T {
        let mut truncations = self.truncations.lock();
        *truncations += 1;
        let result = truncate();
        self.note_extent_change();
        result
    }

    /// Segments of this size were removed, so retained files may have as much more garbage.
    pub fn note_released(&self, bytes: u64) {
        if bytes > 0 && self.are_used() {
            self.released_bytes.fetch_add(bytes, Ordering::Relaxed);
            self.released_since_checkpoint
                .fetch_add(bytes, Ordering::Relaxed);
            self.released.set();
        }
    }

    /// Whether the journal should release its files early, because they may be mostly garbage.
    pub fn need_checkpoint(&self, retained_bytes: u64, file_bytes: u64) -> bool {
        let released = self.released_since_checkpoint.load(Ordering::Relaxed);
        victims::is_worth_a_checkpoint(released, retained_bytes, file_bytes)
    }

    pub fn note_checkpoint(&self) {
        self.released_since_checkpoint.store(0, Ordering::Relaxed);
    }

    /// Makes the collector check the extents of all logs before it removes another file.
    pub fn suspect_loss(&self) {
        self.may_be_lost.store(true, Ordering::Release);
    }
}

fn if_tag_matches(
    file: Option<Arc<RetainedFile>>,
    place: FilePlace,
    read_header: impl Fn(&dyn DiskFile, u64) -> io::Result<Vec<u8>>,
) -> io::Result<Option<Arc<RetainedFile>>> {
    let Some(file) = file else {
        return Ok(None);
    };
    let header_at = |at| match read_header(&*file.file, at) {
        Err(error) if is_of_the_file(&error) => Ok(Vec::new()),
        header => header,
    };
    Ok(place.wal.matches_file(header_at)?.then_some(file))
}
