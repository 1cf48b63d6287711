//! [`Disk`] on the operating system's files.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt as _};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use ottla_model::TimestampMs;
use ottla_platform::platform;

use super::aligned::{BLOCK_BYTES, check_aligned, check_all_aligned};
use super::{DirEntry, Disk, DiskFile, FileSystem, OpenMode};

/// The maximum number of buffers in one `pwritev` on Linux.
const PARTS_MAX: usize = 1024;

/// The operating system's file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        if mode.goes_past_cache() {
            let file = open_past_cache(path, mode == OpenMode::WritePastCache)?;
            return Ok(Arc::new(file));
        }
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(!mode.needs_the_file())
            .truncate(mode == OpenMode::CreateEmpty)
            .open(path)?;
        Ok(Arc::new(RealFile {
            file,
            aligned: false,
            direct: false,
        }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            entries.push(DirEntry {
                name: entry.file_name(),
                is_dir: entry.file_type()?.is_dir(),
            });
        }
        entries.sort();
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn total_space(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }

    fn is_native(&self) -> bool {
        true
    }

    fn file_system(&self, file: &Path, dirs: &[&Path]) -> io::Result<Arc<dyn FileSystem>> {
        let file = File::open(file)?;
        if !platform().can_sync_file_system(&file)? || !holds(&file, dirs)? {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(Arc::new(RealFileSystem { file }))
    }
}

/// Whether the file and the directories are on the same file system.
fn holds(file: &File, dirs: &[&Path]) -> io::Result<bool> {
    let device = file.metadata()?.dev();
    for dir in dirs {
        if fs::metadata(dir)?.dev() != device {
            return Ok(false);
        }
    }
    Ok(true)
}

#[derive(Debug)]
struct RealFileSystem {
    /// Any file on the file system. It stays open because the kernel keeps per descriptor which
    /// errors it has reported.
    file: File,
}

impl FileSystem for RealFileSystem {
    fn sync(&self) -> io::Result<()> {
        platform().sync_file_system(&self.file)
    }
}

#[derive(Debug)]
struct RealFile {
    file: File,
    /// The file was opened for use past the page cache.
    aligned: bool,
    /// The file system supports that.
    direct: bool,
}

fn open_past_cache(path: &Path, writing: bool) -> io::Result<RealFile> {
    let mut options = OpenOptions::new();
    options.read(true).write(writing);
    let (file, direct) = match platform().open_direct(&options, path)? {
        Some(file) => (file, true),
        None => (options.open(path)?, false),
    };
    Ok(RealFile {
        file,
        aligned: true,
        direct,
    })
}

impl RealFile {
    fn write(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let unit = if self.direct { BLOCK_BYTES } else { 1 };
        write_fully(parts, offset, unit, |rest, at| {
            Ok(rustix::io::pwritev(&self.file, rest, at)?)
        })
    }

    /// Writes past the page cache. If the file system accepts such files but refuses the write, or
    /// needs larger blocks, this and all later writes go through the page cache.
    fn write_past_cache(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        match self.write(parts, offset) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                platform().end_direct(&self.file)?;
                self.write(parts, offset)
            }
            done => done,
        }
    }
}

impl DiskFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn modified(&self) -> io::Result<TimestampMs> {
        let modified = self.file.metadata()?.modified()?;
        let since_epoch = modified.duration_since(SystemTime::UNIX_EPOCH);
        let ms = since_epoch.map_or(0, |since| since.as_millis());
        Ok(TimestampMs(i64::try_from(ms).unwrap_or(i64::MAX)))
    }

    fn set_modified(&self, time: TimestampMs) -> io::Result<()> {
        let since_epoch = Duration::from_millis(time.0.max(0).unsigned_abs());
        let time = SystemTime::UNIX_EPOCH.checked_add(since_epoch);
        self.file
            .set_modified(time.ok_or(io::ErrorKind::InvalidInput)?)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if self.aligned {
            check_aligned(buffer, offset)?;
        }
        read_fully(buffer, offset, |rest, at| {
            // Past the page cache, a read is short only at the end of the file, and the next one
            // would be unaligned.
            if self.direct && at != offset {
                return Ok(0);
            }
            self.file.read_at(rest, at)
        })
    }

    fn read_to_vec(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let mut buffer = Vec::with_capacity(bytes);
        while buffer.len() < bytes {
            let at = offset + buffer.len() as u64;
            match rustix::io::pread(&self.file, rustix::buffer::spare_capacity(&mut buffer), at) {
                Ok(0) => break,
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        buffer.truncate(bytes);
        Ok(buffer)
    }

    fn read_cached(&self, offset: u64, bytes: usize, out: &mut Vec<u8>) -> io::Result<()> {
        match platform().read_cached(&self.file, offset, bytes, out)? == bytes {
            true => Ok(()),
            false => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn is_cached(&self, range: Range<u64>) -> bool {
        platform().is_cached(&self.file, range)
    }

    fn native(&self) -> Option<&File> {
        Some(&self.file)
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        platform().read_ahead(&self.file, offset, bytes);
    }

    fn write_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        if self.aligned {
            check_all_aligned(parts, offset)?;
        }
        if self.direct {
            self.write_past_cache(parts, offset)
        } else {
            self.write(parts, offset)
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn allocate(&self, range: Range<u64>) -> io::Result<()> {
        if range.is_empty() || platform().allocate(&self.file, range.clone())? {
            return Ok(());
        }
        // Only a file with one writer is allocated from its start. Another writer could extend the
        // file between these two calls.
        if range.start == 0 && self.size()? < range.end {
            self.file.set_len(range.end)?;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn start_write_back(&self, offset: u64, bytes: u64) -> io::Result<()> {
        platform().start_write_back(&self.file, offset, bytes)
    }

    fn wait_for_write_back(&self) -> io::Result<()> {
        platform().wait_for_write_back(&self.file)
    }

    fn no_read_ahead(&self) {
        platform().disable_read_ahead(&self.file);
    }
}

/// Reads until the buffer is full or the file ends.
fn read_fully(
    buffer: &mut [u8],
    offset: u64,
    mut read: impl FnMut(&mut [u8], u64) -> io::Result<usize>,
) -> io::Result<usize> {
    let mut done = 0;
    while done < buffer.len() {
        match read(&mut buffer[done..], offset + done as u64) {
            Ok(0) => break,
            Ok(count) => done += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}

/// Writes all parts, however few bytes each call accepts. Continues only at multiples of `unit`
/// bytes from the start.
fn write_fully(
    parts: &[IoSlice<'_>],
    mut offset: u64,
    unit: usize,
    mut write: impl FnMut(&[IoSlice<'_>], u64) -> io::Result<usize>,
) -> io::Result<()> {
    for chunk in parts.chunks(PARTS_MAX) {
        // Advancing after a short write changes the slices, so they are copied once.
        let mut owned = chunk.to_vec();
        let mut rest = owned.as_mut_slice();
        IoSlice::advance_slices(&mut rest, 0);
        while !rest.is_empty() {
            let written = write(rest, offset).map(|written| written - written % unit);
            match written {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    offset += written as u64;
                    IoSlice::advance_slices(&mut rest, written);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An operating system whose calls are short and are interrupted now and then.
    struct Short {
        file: Vec<u8>,
        calls: usize,
        most: usize,
    }

    impl Short {
        fn interrupted(&mut self) -> io::Result<()> {
            self.calls += 1;
            if self.calls.is_multiple_of(3) {
                return Err(io::ErrorKind::Interrupted.into());
            }
            Ok(())
        }

        fn write(&mut self, parts: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
            self.interrupted()?;
            let bytes: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
            let taken = bytes.len().min(self.most);
            self.file
                .resize(self.file.len().max(at as usize + taken), 0);
            self.file[at as usize..][..taken].copy_from_slice(&bytes[..taken]);
            Ok(taken)
        }

        fn read(&mut self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
            self.interrupted()?;
            let rest = self.file.get(at as usize..).unwrap_or_default();
            let read = rest.len().min(buffer.len()).min(self.most);
            buffer[..read].copy_from_slice(&rest[..read]);
            Ok(read)
        }
    }

    #[test]
    fn short_and_interrupted_calls_are_gone_on_with() {
        let parts: Vec<Vec<u8>> = (0..2500_usize).map(|n| vec![n as u8; n % 5]).collect();
        let slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
        for most in [1, 2, 3, 7, 4096] {
            let mut system = Short {
                file: vec![9; 10],
                calls: 0,
                most,
            };
            write_fully(&slices, 10, 1, |rest, at| system.write(rest, at)).unwrap();
            assert_eq!(system.file[..10], [9; 10]);
            assert_eq!(system.file[10..], parts.concat());
            let mut read = vec![0; system.file.len() + 5];
            let count = read_fully(&mut read, 0, |rest, at| system.read(rest, at)).unwrap();
            assert_eq!(count, system.file.len());
            assert_eq!(read[..count], system.file);
        }
    }

    #[test]
    fn an_error_in_the_middle_of_a_write_is_the_writes_error() {
        let slices = [IoSlice::new(b"abc"), IoSlice::new(b"def")];
        let mut answers = [Ok(2), Err(io::ErrorKind::StorageFull.into())].into_iter();
        let failed = write_fully(&slices, 0, 1, |_, _| answers.next().unwrap()).unwrap_err();
        assert_eq!(failed.kind(), io::ErrorKind::StorageFull);
        let stuck = write_fully(&slices, 0, 1, |_, _| Ok(0)).unwrap_err();
        assert_eq!(stuck.kind(), io::ErrorKind::WriteZero);
    }

    #[test]
    fn a_write_in_blocks_goes_on_at_the_last_block_that_is_whole() {
        let bytes: Vec<u8> = (0..64).collect();
        let mut system = Short {
            file: Vec::new(),
            calls: 0,
            most: 21,
        };
        let mut offsets = Vec::new();
        write_fully(&[IoSlice::new(&bytes)], 0, 8, |rest, at| {
            offsets.push(at);
            system.write(rest, at)
        })
        .unwrap();
        assert_eq!(system.file, bytes);
        // One of three calls is interrupted.
        assert_eq!(offsets, [0, 16, 32, 32, 48]);
        let stuck = write_fully(&[IoSlice::new(&bytes)], 0, 8, |_, _| Ok(7)).unwrap_err();
        assert_eq!(stuck.kind(), io::ErrorKind::WriteZero);
    }

    #[test]
    fn only_one_file_system_is_synced_whole() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        File::create(&path).unwrap();
        let file = File::open(&path).unwrap();
        assert!(holds(&file, &[dir.path()]).unwrap());
        let elsewhere = Path::new("/dev");
        assert!(!holds(&file, &[dir.path(), elsewhere]).unwrap());
        let refused = RealDisk.file_system(&path, &[elsewhere]).map(drop);
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::Unsupported);
    }

    #[test]
    fn a_file_system_that_refuses_to_write_past_the_cache_writes_through_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        fs::write(&path, [0; 16]).unwrap();
        let bytes: Vec<u8> = (0..BLOCK_BYTES).map(|at| at as u8).collect();
        let file = open_past_cache(&path, true).unwrap();
        // No file system accepts this unaligned write past the cache.
        file.write_past_cache(&[IoSlice::new(&bytes)], 3).unwrap();
        assert_eq!(fs::read(&path).unwrap()[3..], bytes);
    }
}
