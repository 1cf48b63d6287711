//! A disk whose syncs can be delayed for a drill. Nothing fails, and nothing is lost.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_log::disk::{DirEntry, Disk, DiskFile, FileSystem, OpenMode};
use ottla_log::unit::{Scheduler, Signal};
use ottla_model::TimestampMs;
use parking_lot::Mutex;

/// Wraps a disk, one of its files, or its file system.
#[derive(Debug)]
pub struct SlowDisk<T: ?Sized = dyn Disk> {
    delay: Arc<SyncDelay>,
    inner: Arc<T>,
}

#[derive(Debug)]
struct SyncDelay {
    scheduler: Arc<dyn Scheduler>,
    /// What each sync waits, and when the fault ends.
    fault: Mutex<Option<(Duration, Instant)>>,
}

impl SlowDisk {
    pub fn new(inner: Arc<dyn Disk>, scheduler: Arc<dyn Scheduler>) -> SlowDisk {
        let fault = Mutex::default();
        let delay = Arc::new(SyncDelay { scheduler, fault });
        SlowDisk { delay, inner }
    }

    /// Delays each sync for a while. No sync waits beyond the end of that time, so the fault ends
    /// even if it blocks every thread.
    pub fn delay_syncs(&self, delay: Duration, duration: Duration) {
        *self.delay.fault.lock() = Some((delay, self.delay.scheduler.now() + duration));
    }

    fn wrap<T: ?Sized>(&self, inner: Arc<T>) -> Arc<SlowDisk<T>> {
        let delay = Arc::clone(&self.delay);
        Arc::new(SlowDisk { delay, inner })
    }
}

impl SyncDelay {
    fn wait(&self) {
        let Some((delay, until)) = *self.fault.lock() else {
            return;
        };
        if let Some(left) = until.checked_duration_since(self.scheduler.now()) {
            self.scheduler
                .wait(&Signal::default(), Some(delay.min(left)));
        }
    }
}

impl Disk for SlowDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(self.inner.open(path, mode)?))
    }

    fn file_system(&self, file: &Path, dirs: &[&Path]) -> io::Result<Arc<dyn FileSystem>> {
        Ok(self.wrap(self.inner.file_system(file, dirs)?))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.delay.wait();
        self.inner.sync_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.inner.list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.inner.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        self.inner.unlink(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.create_dir_all(dir)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(dir)
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        self.inner.free_space(path)
    }

    fn total_space(&self, path: &Path) -> io::Result<u64> {
        self.inner.total_space(path)
    }

    fn is_native(&self) -> bool {
        self.inner.is_native()
    }
}

impl FileSystem for SlowDisk<dyn FileSystem> {
    fn sync(&self) -> io::Result<()> {
        self.delay.wait();
        self.inner.sync()
    }
}

impl DiskFile for SlowDisk<dyn DiskFile> {
    fn sync_data(&self) -> io::Result<()> {
        self.delay.wait();
        self.inner.sync_data()
    }

    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn modified(&self) -> io::Result<TimestampMs> {
        self.inner.modified()
    }

    fn set_modified(&self, time: TimestampMs) -> io::Result<()> {
        self.inner.set_modified(time)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.inner.read_at(buffer, offset)
    }

    fn read_to_vec(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.inner.read_to_vec(offset, bytes)
    }

    fn read_cached(&self, offset: u64, bytes: usize, out: &mut Vec<u8>) -> io::Result<()> {
        self.inner.read_cached(offset, bytes, out)
    }

    fn is_cached(&self, range: Range<u64>) -> bool {
        self.inner.is_cached(range)
    }

    fn native(&self) -> Option<&std::fs::File> {
        self.inner.native()
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        self.inner.read_ahead(offset, bytes)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.inner.write_at(parts, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }

    fn allocate(&self, range: Range<u64>) -> io::Result<()> {
        self.inner.allocate(range)
    }

    fn start_write_back(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.inner.start_write_back(offset, bytes)
    }

    fn wait_for_write_back(&self) -> io::Result<()> {
        self.inner.wait_for_write_back()
    }

    fn no_read_ahead(&self) {
        self.inner.no_read_ahead()
    }
}
