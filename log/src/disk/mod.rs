//! All file access goes through [`Disk`]. It has two implementations with one contract:
//! [`RealDisk`] uses the operating system; [`SimDisk`] is in memory and loses at a crash what was
//! not synced.
//!
//! The contract is the strict reading of POSIX. Written bytes are durable after `sync_data` of
//! their file. A created, renamed or removed name is durable after `sync_dir` of its directory.
//! After a failed sync, nothing is known about earlier writes.

mod aligned;
mod patient;
mod real;
mod reserve;
mod sim;
mod whole;

use std::ffi::OsString;
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ottla_model::TimestampMs;

use crate::error::{IoContext as _, LogError, is_of_the_file};
pub(crate) use aligned::{AlignedBuffer, BLOCK_BYTES};
pub use patient::is_want_of_room;
pub(crate) use patient::{PatientDisk, Room};
pub use real::RealDisk;
pub(crate) use reserve::Reserve;
#[cfg(test)]
pub(crate) use sim::Random;
pub use sim::{Call, Fault, Hold, Observer, Operation, SimDisk};

/// What to do when the file to be opened exists, or does not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Open for reading and writing; fails with `NotFound` if the file does not exist.
    Existing,
    /// Open for reading and writing; creates an empty file if none exists.
    Create,
    /// Open for reading and writing; empties an existing file.
    CreateEmpty,
    /// Open for reading what the medium has, past the page cache where the file system can; fails
    /// with `NotFound` if the file does not exist. Offsets, lengths and buffers of reads must be
    /// multiples of 4 KiB; a read may be shorter only at the end of the file.
    PastCache,
    /// Open for reading and writing past the page cache, where the file system can; fails with
    /// `NotFound` if the file does not exist. Offsets, lengths and buffers must be multiples of 4
    /// KiB; other calls fail with `InvalidInput`. Writes are durable only after `sync_data`.
    WritePastCache,
}

impl OpenMode {
    fn goes_past_cache(self) -> bool {
        matches!(self, OpenMode::PastCache | OpenMode::WritePastCache)
    }

    fn needs_the_file(self) -> bool {
        self == OpenMode::Existing || self.goes_past_cache()
    }
}

/// A name in a directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    pub name: OsString,
    pub is_dir: bool,
}

/// The operations of a file system that a node uses.
pub trait Disk: Send + Sync + Debug + 'static {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// The names in a directory, in ascending order.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Renames a file or a directory. Replaces an existing file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn unlink(&self, path: &Path) -> io::Result<()>;
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Removes a directory and its contents.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// The free space of the file system that holds `path`, in bytes.
    fn free_space(&self, path: &Path) -> io::Result<u64>;
    /// The file system that holds `file` and `dirs`, to sync it as a whole.
    ///
    /// # Errors
    /// `Unsupported` if they are on different file systems, or if a sync of this one may not report
    /// every loss.
    fn file_system(&self, file: &Path, dirs: &[&Path]) -> io::Result<Arc<dyn FileSystem>>;
    /// The size of the file system that holds `path`, in bytes.
    fn total_space(&self, path: &Path) -> io::Result<u64>;
    /// Whether its paths are the operating system's, so that libraries and other processes can open
    /// them, too.
    fn is_native(&self) -> bool {
        false
    }
    /// The bug that a test has planted on this disk.
    #[cfg(feature = "planted-bugs")]
    fn planted(&self) -> Option<crate::planted::Bug> {
        None
    }
}

/// A file system as a whole.
pub trait FileSystem: Send + Sync + Debug {
    /// Makes all bytes, lengths and names on the file system durable, whoever wrote them.
    ///
    /// # Errors
    /// Something written to the file system may be lost: since the last such call or, for the first
    /// call, at any time before, if no earlier call reported it.
    fn sync(&self) -> io::Result<()>;
}

/// An open file. All methods may be called from many threads.
pub trait DiskFile: Send + Sync + Debug {
    /// The file's length, in bytes.
    fn size(&self) -> io::Result<u64>;
    /// When the file was last written to, by the file system's clock.
    fn modified(&self) -> io::Result<TimestampMs>;
    /// Sets what [`DiskFile::modified`] gives, until the file is written to again.
    fn set_modified(&self, time: TimestampMs) -> io::Result<()>;
    /// Reads from `offset` until `buffer` is full or the file ends; returns how many bytes.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Like [`DiskFile::read_at`], into new memory that need not be zeroed first.
    fn read_to_vec(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let mut buffer = vec![0; bytes];
        let read = self.read_at(&mut buffer, offset)?;
        buffer.truncate(read);
        Ok(buffer)
    }

    /// Appends all these bytes from the page cache to `out`. Fails if the read would have to wait
    /// for the disk; `out` may have grown then.
    fn read_cached(&self, _offset: u64, _bytes: usize, _out: &mut Vec<u8>) -> io::Result<()> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    /// Whether the page cache has all of a range.
    fn is_cached(&self, _range: Range<u64>) -> bool {
        false
    }

    /// The operating system's file, for `sendfile`.
    fn native(&self) -> Option<&std::fs::File> {
        None
    }
    /// Starts to read a range into the page cache. Only a hint.
    fn read_ahead(&self, _offset: u64, _bytes: u64) {}
    /// Writes the parts one after the other, starting at `offset`.
    fn write_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reserves the space of a range, and extends a shorter file with zeros. A file system that
    /// cannot reserve space extends the file only for a range that begins at 0.
    fn allocate(&self, range: Range<u64>) -> io::Result<()>;
    /// Makes the written bytes and the file's length durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Starts the write-back of `bytes` written bytes from `offset`, so that the next sync has less
    /// to do; 0 means all bytes from `offset`. Only a hint: nothing is durable before
    /// [`DiskFile::sync_data`] returns.
    ///
    /// # Errors
    /// The file system had no space for written bytes and dropped them. A later sync may not report
    /// this.
    fn start_write_back(&self, _offset: u64, _bytes: u64) -> io::Result<()> {
        Ok(())
    }
    /// Waits for the write-back that [`DiskFile::start_write_back`] started. The bytes are durable
    /// only after a sync of the file or of the whole file system.
    ///
    /// # Errors
    /// Written bytes are lost, as after a failed sync.
    fn wait_for_write_back(&self) -> io::Result<()> {
        Ok(())
    }
    /// Turns off read-ahead for this file. Only a hint.
    fn no_read_ahead(&self) {}
    /// The bug that a test has planted on this file's disk.
    #[cfg(feature = "planted-bugs")]
    fn planted(&self) -> Option<crate::planted::Bug> {
        None
    }
}

/// Like [`DiskFile::read_at`] with any offset and size, for a file opened past the page cache.
pub(crate) fn read_unaligned(
    file: &dyn DiskFile,
    buffer: &mut [u8],
    offset: u64,
) -> io::Result<usize> {
    let skipped = offset as usize % BLOCK_BYTES;
    let end = skipped + buffer.len();
    let mut blocks = AlignedBuffer::zeroed(end.next_multiple_of(BLOCK_BYTES));
    let read = file.read_at(&mut blocks, offset - skipped as u64)?;
    let read = &blocks[skipped..read.clamp(skipped, end)];
    buffer[..read.len()].copy_from_slice(read);
    Ok(read.len())
}

/// Reads a range. The blocks that the disk cannot read, and those behind the end, are zeros.
pub(crate) fn read_readable(file: &dyn DiskFile, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
    let mut buffer = vec![0; bytes];
    match file.read_at(&mut buffer, offset) {
        Err(error) if is_of_the_file(&error) => {}
        read => return read.map(|_| buffer),
    }
    let to_boundary = BLOCK_BYTES - offset as usize % BLOCK_BYTES;
    let (first, rest) = buffer.split_at_mut(to_boundary.min(bytes));
    let mut at = offset;
    for block in std::iter::once(first).chain(rest.chunks_mut(BLOCK_BYTES)) {
        match file.read_at(block, at) {
            Err(error) if is_of_the_file(&error) => block.fill(0),
            read => _ = read?,
        }
        at += block.len() as u64;
    }
    Ok(buffer)
}

/// Creates a directory and its missing parents, durably.
pub(crate) fn create_dir_durably(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    let mut created = Vec::new();
    let mut at = Some(dir);
    while let Some(missing) = at {
        if disk.exists(missing).or_log("check for", missing)? {
            break;
        }
        created.push(missing);
        at = missing.parent();
    }
    disk.create_dir_all(dir).or_log("create", dir)?;
    // Synced too: an earlier start may have created it and died before the sync.
    created.push(dir);
    for dir in created {
        if let Some(parent) = dir.parent() {
            let parent = if parent.as_os_str().is_empty() {
                Path::new(".")
            } else {
                parent
            };
            disk.sync_dir(parent).or_log("sync", parent)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
