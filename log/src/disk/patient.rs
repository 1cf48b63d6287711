//! A disk that waits for free space. The store cannot refuse a write that it has promised, and a
//! full file system is not damage. A call that fails for lack of space gets the store's reserve,
//! and is repeated until it succeeds.
//!
//! A failed sync is never repeated, because its data may be lost (see the contract of [`Disk`]).

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::TimestampMs;
use parking_lot::Mutex;

use super::{DirEntry, Disk, DiskFile, FileSystem, OpenMode, Reserve};
use crate::unit::{Scheduler, Signal};

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Whether a call waits for free space, and whether waiting has ended.
#[derive(Debug)]
pub(crate) struct Room {
    state: Mutex<RoomState>,
    scheduler: Arc<dyn Scheduler>,
    pub reserve: Reserve,
}

#[derive(Debug, Default)]
struct RoomState {
    waiting: usize,
    closed: bool,
}

impl Room {
    pub fn new(scheduler: Arc<dyn Scheduler>) -> Room {
        Room {
            state: Mutex::default(),
            scheduler,
            reserve: Reserve::default(),
        }
    }

    /// Whether a call is waiting for free space.
    pub fn is_awaited(&self) -> bool {
        self.state.lock().waiting > 0
    }

    /// Ends all waiting: from now on, calls fail if there is no free space.
    pub fn close(&self) {
        self.state.lock().closed = true;
    }

    /// Repeats the call until it does not fail for lack of space.
    fn patiently<T>(&self, path: &Path, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let mut waited = false;
        let result = loop {
            let result = self.reserve.spend_on(&mut call);
            if !matches!(&result, Err(error) if is_want_of_room(error)) {
                break result;
            }
            let mut state = self.state.lock();
            if state.closed {
                break result;
            }
            if !waited {
                waited = true;
                state.waiting += 1;
                tracing::warn!(path = %path.display(), "the file system is full; writes wait for free space");
            }
            drop(state);
            self.scheduler.wait(&Signal::default(), Some(PAUSE));
        };
        if waited {
            self.state.lock().waiting -= 1;
            tracing::info!(path = %path.display(), "the file system has free space again; writes continue");
        }
        result
    }
}

/// Whether a call failed because the file system is full.
pub fn is_want_of_room(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// A disk whose writes wait for free space.
#[derive(Debug)]
pub(crate) struct PatientDisk {
    disk: Arc<dyn Disk>,
    room: Arc<Room>,
}

impl PatientDisk {
    pub fn new(disk: Arc<dyn Disk>, room: Arc<Room>) -> PatientDisk {
        PatientDisk { disk, room }
    }
}

impl Disk for PatientDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.room.patiently(path, || self.disk.open(path, mode))?;
        Ok(Arc::new(PatientFile {
            file,
            path: path.into(),
            room: Arc::clone(&self.room),
        }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.room.patiently(to, || self.disk.rename(from, to))
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        self.disk.unlink(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.room.patiently(dir, || self.disk.create_dir_all(dir))
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        self.disk.free_space(path)
    }

    fn total_space(&self, path: &Path) -> io::Result<u64> {
        self.disk.total_space(path)
    }

    fn file_system(&self, file: &Path, dirs: &[&Path]) -> io::Result<Arc<dyn FileSystem>> {
        self.disk.file_system(file, dirs)
    }

    #[cfg(feature = "planted-bugs")]
    fn planted(&self) -> Option<crate::planted::Bug> {
        self.disk.planted()
    }
}

#[derive(Debug)]
struct PatientFile {
    file: Arc<dyn DiskFile>,
    path: Box<Path>,
    room: Arc<Room>,
}

impl DiskFile for PatientFile {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn modified(&self) -> io::Result<TimestampMs> {
        self.file.modified()
    }

    fn set_modified(&self, time: TimestampMs) -> io::Result<()> {
        self.file.set_modified(time)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn read_to_vec(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.file.read_to_vec(offset, bytes)
    }

    fn read_cached(&self, offset: u64, bytes: usize, out: &mut Vec<u8>) -> io::Result<()> {
        self.file.read_cached(offset, bytes, out)
    }

    fn is_cached(&self, range: Range<u64>) -> bool {
        self.file.is_cached(range)
    }

    fn native(&self) -> Option<&std::fs::File> {
        self.file.native()
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        self.file.read_ahead(offset, bytes);
    }

    /// A write that ran out of space is repeated as a whole, over the bytes that it wrote.
    fn write_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let write = || self.file.write_at(parts, offset);
        self.room.patiently(&self.path, write)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let set = || self.file.set_len(len);
        self.room.patiently(&self.path, set)
    }

    fn allocate(&self, range: Range<u64>) -> io::Result<()> {
        let allocate = || self.file.allocate(range.clone());
        self.room.patiently(&self.path, allocate)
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

    fn no_read_ahead(&self) {
        self.file.no_read_ahead();
    }

    #[cfg(feature = "planted-bugs")]
    fn planted(&self) -> Option<crate::planted::Bug> {
        self.file.planted()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn a_call_waits_for_room_and_then_goes_on() {
        let room = Room::new(Arc::new(crate::unit::Threads));
        let calls = AtomicUsize::new(0);
        let done = room.patiently(Path::new("f"), || {
            assert_eq!(room.is_awaited(), calls.load(Ordering::Relaxed) > 0);
            match calls.fetch_add(1, Ordering::Relaxed) {
                0 | 1 => Err(io::ErrorKind::StorageFull.into()),
                _ => Ok(7),
            }
        });
        assert_eq!(done.unwrap(), 7);
        assert!(!room.is_awaited());
    }

    #[test]
    fn other_failures_are_not_waited_out() {
        let room = Room::new(Arc::new(crate::unit::Threads));
        let failed: io::Result<()> =
            room.patiently(Path::new("f"), || Err(io::ErrorKind::NotFound.into()));
        assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn closing_ends_the_wait() {
        let room = Room::new(Arc::new(crate::unit::Threads));
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| {
                room.patiently(Path::new("f"), || -> io::Result<()> {
                    Err(io::ErrorKind::StorageFull.into())
                })
            });
            while !room.is_awaited() {
                std::thread::yield_now();
            }
            room.close();
            let error = waiting.join().unwrap().unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        });
    }
}
