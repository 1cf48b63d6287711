//! A disk in memory. At a crash it loses what was not synced. Tests can make it fail, fill up and
//! hang.
//!
//! Names behave as on a journalling file system. A change of a name is pending until a directory it
//! touches is synced. A rename becomes durable as a whole, together with all earlier changes in the
//! directories it touches. Bytes behave as in a page cache. A crash may keep any written sector, as
//! any of the writes left it. What a failed sync covered is lost, although it can still be read; a
//! later successful sync proves nothing about it.
//!
//! A disk can be [forked](SimDisk::fork) cheaply, and [observed](SimDisk::observe): the observer
//! gets a fork before each change and sync. One run of a program therefore yields every disk that a
//! crash could have left.

mod faults;
mod file;
mod names;
mod random;
mod state;

use std::fmt;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_model::TimestampMs;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::aligned::{check_aligned, check_all_aligned};
use super::{DirEntry, Disk, DiskFile, FileSystem, OpenMode};
pub use faults::{Call, Fault, Hold, Operation};
use file::{Change, FileNode};
use names::{NameChange, Node};
pub(crate) use random::Random;
use state::{ROOT, State, not_found, parts};

/// Called before each change and sync of a disk, with a fork of the disk. Must not use the disk
/// itself.
pub type Observer = Arc<dyn Fn(&Operation, SimDisk) + Send + Sync>;

struct Inner {
    state: Mutex<State>,
    /// Signalled when a call hangs or is released.
    changed: Condvar,
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk").finish_non_exhaustive()
    }
}

/// A disk in memory. Clones are the same disk.
#[derive(Debug, Clone)]
pub struct SimDisk {
    inner: Arc<Inner>,
}

impl Default for SimDisk {
    fn default() -> SimDisk {
        SimDisk::of(State::default())
    }
}

impl SimDisk {
    pub fn new() -> SimDisk {
        SimDisk::default()
    }

    fn of(state: State) -> SimDisk {
        let inner = Arc::new(Inner {
            state: Mutex::new(state),
            changed: Condvar::new(),
        });
        SimDisk { inner }
    }

    /// A separate disk with the same content, durable or not. It has no open files and no faults.
    pub fn fork(&self) -> SimDisk {
        SimDisk::of(self.inner.state.lock().fork())
    }

    /// A hash of everything on the disk, durable or not. A program finds the same on two forks with
    /// the same fingerprint.
    pub fn fingerprint(&self) -> u64 {
        self.inner.state.lock().fingerprint()
    }

    /// Calls `observer` before each change and sync from now on.
    pub fn observe(&self, observer: Observer) {
        self.inner.state.lock().observer = Some(observer);
    }

    /// Removes the observer.
    pub fn stop_observing(&self) {
        self.inner.state.lock().observer = None;
    }

    /// Simulates a power failure. Unsynced data is lost, open files stop working, and the disk can
    /// be used again at once. A thread that still uses paths on it would act on the new state,
    /// which no dead process could: call [`SimDisk::lose_power_after`] first.
    pub fn crash(&self) {
        self.inner.state.lock().crash(None);
    }

    /// Simulates a power failure after which a part of the unsynced data survives. `seed` decides
    /// which: any sectors of the writes, and the first few changes of names in each directory.
    pub fn crash_keeping_some(&self, seed: u64) {
        self.inner.state.lock().crash(Some(Random(seed)));
    }

    /// After this many further changes or syncs, every operation fails until a crash.
    pub fn lose_power_after(&self, operations: u64) {
        let mut state = self.inner.state.lock();
        state.power_lost_at = Some(state.operations + operations);
    }

    /// Whether the power is off, as [`SimDisk::lose_power_after`] requested.
    pub fn is_without_power(&self) -> bool {
        self.inner.state.lock().check_power().is_err()
    }

    /// Adds a fault.
    pub fn inject(&self, fault: Fault) {
        self.inner.state.lock().faults.push(fault);
    }

    /// Removes all faults. Lost data stays lost.
    pub fn clear_faults(&self) {
        self.inner.state.lock().faults.clear();
    }

    /// The next `sync_data` fails with an input/output error. As on Linux, what it covered never
    /// becomes durable.
    pub fn fail_next_sync(&self) {
        self.inject(Fault::new(Call::Sync));
    }

    /// The next write fails as on a full disk.
    pub fn fail_next_write(&self) {
        self.inject(Fault::new(Call::Write).with(libc::ENOSPC));
    }

    /// Makes calls of this kind hang, on paths that contain `path_part`, until the result is
    /// dropped.
    pub fn hold(&self, call: Call, path_part: &str) -> Hold {
        Hold::new(self, call, path_part)
    }

    /// Limits the total size of all files. A call that would exceed it fails.
    pub fn set_capacity(&self, bytes: u64) {
        self.inner.state.lock().capacity = Some(bytes);
    }

    /// Leaves only so many bytes free. `None` removes the limit.
    pub fn set_free_space(&self, bytes: Option<u64>) {
        let mut state = self.inner.state.lock();
        state.capacity = bytes.map(|bytes| state.used() + bytes);
    }

    /// Sets the clock for the times at which files are written. It does not advance by itself.
    pub fn set_clock(&self, now: TimestampMs) {
        self.inner.state.lock().now = now;
    }

    /// Flips a bit of a file, in the cache and on the medium.
    pub fn flip_bit(&self, path: &Path, bit: u64) -> io::Result<()> {
        self.inner.state.lock().flip_bit(path, bit)
    }

    /// Drops the caches, so that data lost by a failed sync can no longer be read.
    pub fn evict_caches(&self) {
        self.inner.state.lock().evict_caches();
    }

    /// The number of syncs of files and directories so far.
    pub fn syncs(&self) -> u64 {
        self.inner.state.lock().syncs
    }

    /// The number of changes and syncs so far, as [`SimDisk::lose_power_after`] counts them.
    pub fn operations(&self) -> u64 {
        self.inner.state.lock().operations
    }

    /// The number of open files.
    pub fn open_files(&self) -> usize {
        self.inner.state.lock().open_files
    }

    /// Plants a bug in every store on this disk and on its forks.
    #[cfg(feature = "planted-bugs")]
    pub fn plant(&self, bug: crate::planted::Bug) {
        self.inner.state.lock().planted = Some(bug);
    }

    /// Waits while calls of this kind hang. Fails if the power is off.
    fn enter(&self, call: Call, path: &Path) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.inner.state.lock();
        while let Some(held) = faults::held(&mut state.holds, call, path) {
            held.reach();
            self.inner.changed.notify_all();
            self.inner.changed.wait(&mut state);
        }
        state.check_power()?;
        Ok(state)
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.enter(Call::Open, path)?;
        let place = state.find_parent(path)?;
        let found = state.names(place.0)?.get(&place.1).copied();
        if found.is_none() && mode.needs_the_file() {
            return Err(not_found());
        }
        if found.is_some_and(|node| state.is_dir(node)) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        state.check_fault(Call::Open, path)?;
        let node = match found {
            Some(node) => node,
            None => state.add(Call::Create, path, place, Node::File(FileNode::default()))?,
        };
        state.open_files += 1;
        let life = state.life;
        let file = SimFile {
            disk: self.clone(),
            path: path.to_owned(),
            node,
            life,
            aligned: mode.goes_past_cache(),
        };
        let emptied = if mode == OpenMode::CreateEmpty && found.is_some() {
            state.change_file(&file, Call::SetLen, Change::SetLen(0))
        } else {
            Ok(())
        };
        // Dropped first: the file's own drop takes the lock.
        drop(state);
        emptied?;
        Ok(Arc::new(file))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut state = self.enter(Call::List, dir)?;
        let node = state.find(dir)?;
        let names = state.names(node)?.clone();
        state.check_fault(Call::List, dir)?;
        Ok(names
            .into_iter()
            .map(|(name, node)| DirEntry {
                name,
                is_dir: state.is_dir(node),
            })
            .collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let mut state = self.inner.state.lock();
        state.check_power()?;
        match state.find(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.enter(Call::Rename, from)?;
        let moved = state.find(from)?;
        let from_place = state.find_parent(from)?;
        let to_place = state.find_parent(to)?;
        if from_place == to_place {
            return Ok(());
        }
        if state.is_dir(moved) && parts(to).starts_with(&parts(from)) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        if let Some(replaced) = state.names(to_place.0)?.get(&to_place.1).copied() {
            match (state.is_dir(moved), state.is_dir(replaced)) {
                (false, true) => return Err(io::ErrorKind::IsADirectory.into()),
                (true, false) => return Err(io::ErrorKind::NotADirectory.into()),
                (true, true) if !state.names(replaced)?.is_empty() => {
                    return Err(io::ErrorKind::DirectoryNotEmpty.into());
                }
                _ => {}
            }
        }
        let change = NameChange::Move {
            from: from_place,
            to: to_place,
        };
        state.change_names(Call::Rename, from, change)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        let mut state = self.enter(Call::Unlink, path)?;
        let node = state.find(path)?;
        if state.is_dir(node) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let (dir, name) = state.find_parent(path)?;
        state.change_names(Call::Unlink, path, NameChange::Unlink { dir, name })
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.enter(Call::CreateDir, dir)?;
        let mut at = ROOT;
        let mut path = PathBuf::from("/");
        for part in parts(dir) {
            path.push(part);
            at = match state.names(at)?.get(part).copied() {
                Some(node) => node,
                None => {
                    let place = (at, part.to_owned());
                    state.add(Call::CreateDir, &path, place, Node::dir())?
                }
            };
        }
        if !state.is_dir(at) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        Ok(())
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.enter(Call::Unlink, dir)?;
        state.remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.enter(Call::SyncDir, dir)?.sync_dir(dir)
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        let mut state = self.inner.state.lock();
        state.check_power()?;
        state.find(path)?;
        Ok(state.free())
    }

    fn total_space(&self, _path: &Path) -> io::Result<u64> {
        Ok(self.inner.state.lock().capacity.unwrap_or(u64::MAX))
    }

    fn file_system(&self, file: &Path, dirs: &[&Path]) -> io::Result<Arc<dyn FileSystem>> {
        let mut state = self.enter(Call::Open, file)?;
        state.find(file)?;
        for dir in dirs {
            state.find(dir)?;
        }
        Ok(Arc::new(SimFileSystem {
            disk: self.clone(),
            file: file.to_owned(),
            life: state.life,
            told: AtomicU64::new(state.losses_told),
        }))
    }

    #[cfg(feature = "planted-bugs")]
    fn planted(&self) -> Option<crate::planted::Bug> {
        self.inner.state.lock().planted
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    path: PathBuf,
    node: u64,
    life: u64,
    /// The file was opened for use past the page cache.
    aligned: bool,
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut state = self.disk.inner.state.lock();
        if state.life == self.life {
            state.open_files -= 1;
        }
    }
}

impl SimFile {
    fn enter(&self, call: Call) -> io::Result<MutexGuard<'_, State>> {
        self.disk.enter(call, &self.path)
    }
}

/// The whole disk.
#[derive(Debug)]
struct SimFileSystem {
    disk: SimDisk,
    file: PathBuf,
    life: u64,
    /// The number of losses that this handle has reported, or that were reported before it was
    /// opened.
    told: AtomicU64,
}

impl FileSystem for SimFileSystem {
    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.enter(Call::SyncAll, &self.file)?;
        state.sync_all(&self.file, self.life)?;
        let losses = state.losses;
        state.losses_told = losses;
        if self.told.swap(losses, Ordering::Relaxed) < losses {
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        Ok(())
    }
}

impl DiskFile for SimFile {
    fn size(&self) -> io::Result<u64> {
        let mut state = self.disk.inner.state.lock();
        Ok(state.file(self)?.current.len() as u64)
    }

    fn modified(&self) -> io::Result<TimestampMs> {
        let mut state = self.disk.inner.state.lock();
        Ok(state.file(self)?.modified)
    }

    fn set_modified(&self, time: TimestampMs) -> io::Result<()> {
        let mut state = self.disk.inner.state.lock();
        state.file(self)?.modified = time;
        Ok(())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if self.aligned {
            check_aligned(buffer, offset)?;
        }
        let mut state = self.enter(Call::Read)?;
        state.file(self)?;
        state.check_fault(Call::Read, &self.path)?;
        let bytes = &state.file(self)?.current;
        let rest = bytes.get(offset as usize..).unwrap_or_default();
        let read = rest.len().min(buffer.len());
        buffer[..read].copy_from_slice(&rest[..read]);
        Ok(read)
    }

    /// The page cache has the files of even length.
    fn is_cached(&self, range: std::ops::Range<u64>) -> bool {
        self.size()
            .is_ok_and(|it| it.is_multiple_of(2) && range.end <= it)
    }

    fn read_cached(&self, offset: u64, bytes: usize, out: &mut Vec<u8>) -> io::Result<()> {
        match self.is_cached(offset..offset + bytes as u64) {
            true => self.read_to_vec(offset, bytes).map(|it| out.extend(it)),
            false => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn write_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        if self.aligned {
            check_all_aligned(parts, offset)?;
        }
        let bytes: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
        let bytes = bytes.into();
        let mut state = self.enter(Call::Write)?;
        state.change_file(self, Call::Write, Change::Write { offset, bytes })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.enter(Call::SetLen)?;
        state.change_file(self, Call::SetLen, Change::SetLen(len))
    }

    fn allocate(&self, range: std::ops::Range<u64>) -> io::Result<()> {
        let len = range.end;
        let mut state = self.enter(Call::SetLen)?;
        if (state.file(self)?.current.len() as u64) < len {
            state.change_file(self, Call::SetLen, Change::SetLen(len))?;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.enter(Call::Sync)?.sync_file(self)
    }

    fn start_write_back(&self, _offset: u64, _bytes: u64) -> io::Result<()> {
        self.enter(Call::WriteBack)?.start_write_back(self)
    }

    #[cfg(feature = "planted-bugs")]
    fn planted(&self) -> Option<crate::planted::Bug> {
        self.disk.inner.state.lock().planted
    }
}
