//! The spare files of a write-ahead log. They are prepared ahead, or recycled from files that the
//! log no longer needs, so that an append neither creates a file nor syncs a name.
//!
//! A spare already has its final name. It is used only when that name and the file's length are
//! durable. The numbers in the names ascend in the order of use.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::files::{self, file_path};
use super::{FileKind, Preparing, WalConfig, WalFile};
use crate::disk::{AlignedBuffer, Disk, OpenMode, is_want_of_room};
use crate::error::{IoContext as _, LogError};
use crate::planted::{self, Bug};
use crate::unit::{Next, Scheduler, Signal, Started, Threads, Unit};

/// A new file is filled with zeros in pieces of this size, each synced. Larger pieces would delay
/// the syncs of appends.
const FILL_BYTES: usize = 1024 * 1024;
/// This many spares are kept in any case, and more only while the disk has plenty of space.
const KEPT_ALWAYS: usize = 2;
/// The disk has plenty of space while its free space is this many times that of the spares.
const PLENTY: u64 = 16;
/// The pause after each piece, unless an append waits for the file.
const FILL_PAUSE: Duration = Duration::from_millis(20);

/// The spare files of one log.
#[derive(Debug)]
pub(super) struct Spares {
    inner: Arc<Inner>,
    worker: Option<Started>,
}

#[derive(Debug)]
struct Inner {
    disk: Arc<dyn Disk>,
    /// The log's own disk, which waits for free space.
    patient_disk: Arc<dyn Disk>,
    dir: PathBuf,
    file_bytes: u64,
    /// The maximum number of spares.
    most: usize,
    /// A spare is created on request if there is none.
    ahead: bool,
    state: Mutex<State>,
    scheduler: Arc<dyn Scheduler>,
    /// Wakes the worker.
    requested: Arc<Signal>,
    /// Wakes the append that waits for a file.
    job_done: Signal,
}

#[derive(Debug, Default)]
struct State {
    /// Ascending.
    ready: VecDeque<WalFile>,
    /// Files that the log no longer needs, to be recycled or removed.
    retired: VecDeque<WalFile>,
    /// The highest file number.
    last_number: u64,
    /// A spare was requested.
    wanted: bool,
    /// New files get no zeros.
    skips_zeros: bool,
    busy: bool,
    /// An append is waiting for a file.
    awaited: bool,
    /// There was no space to create a file.
    no_room: bool,
    stop: bool,
    failed: Option<LogError>,
    /// Set with `failed`.
    failure_signal: Arc<Signal>,
}

/// Whether a file that the log no longer needs becomes a spare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Keep {
    No,
    IfThereIsPlentyOfRoom,
    Yes,
}

enum Job {
    Retire { file: WalFile, keep: Keep },
    Create,
}

impl Spares {
    /// `ready` are the existing spares; `last_number` is the highest number of all files.
    pub fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        config: WalConfig,
        ready: VecDeque<WalFile>,
        last_number: u64,
    ) -> Spares {
        let state = State {
            ready,
            last_number,
            ..State::default()
        };
        let inner = Inner {
            patient_disk: Arc::clone(&disk),
            disk,
            dir,
            file_bytes: config.file_bytes,
            most: config.spare_files,
            ahead: false,
            state: Mutex::new(state),
            scheduler: Arc::new(Threads),
            requested: Arc::default(),
            job_done: Signal::default(),
        };
        Spares {
            inner: Arc::new(inner),
            worker: None,
        }
    }

    /// The same spares, prepared ahead on `disk` from now on.
    pub fn prepared_ahead(
        &mut self,
        disk: Arc<dyn Disk>,
        preparing: Preparing,
        scheduler: &Arc<dyn Scheduler>,
    ) -> Result<(), LogError> {
        assert!(self.worker.is_none(), "files are already prepared ahead");
        let inner = Arc::new(Inner {
            disk,
            patient_disk: Arc::clone(&self.inner.patient_disk),
            dir: self.inner.dir.clone(),
            file_bytes: self.inner.file_bytes,
            most: self.inner.most,
            ahead: preparing != Preparing::WhenNeeded && self.inner.most > 0,
            state: Mutex::new(std::mem::take(&mut *self.inner.state.lock())),
            scheduler: Arc::clone(scheduler),
            requested: Arc::default(),
            job_done: Signal::default(),
        });
        self.inner = Arc::clone(&inner);
        if preparing == Preparing::InBackground {
            let signal = Arc::clone(&inner.requested);
            let worker = Started::start(scheduler, "log-spares", signal, Worker(inner));
            self.worker = Some(worker.or_log("start a thread for", &self.inner.dir)?);
        }
        Ok(())
    }

    pub fn signal_failure(&self, signal: Arc<Signal>) {
        self.inner.state.lock().failure_signal = signal;
    }

    /// Why no more files can be prepared.
    pub fn failure(&self) -> Option<LogError> {
        self.inner.state.lock().failed.clone()
    }

    /// Takes the next file. Waits for one in preparation. `None` if there is none, with the number
    /// for the file to create.
    pub fn take(&self) -> Result<Result<WalFile, u64>, LogError> {
        let mut state = self.inner.state.lock();
        loop {
            if let Some(error) = &state.failed {
                return Err(error.clone());
            }
            if let Some(file) = state.ready.pop_front() {
                state.wanted = false;
                return Ok(Ok(file));
            }
            let on_its_way = state.busy || self.inner.has_job(&state);
            if self.worker.is_none() || !on_its_way {
                return Ok(Err(state.last_number + 1));
            }
            state.awaited = true;
            self.inner.requested.set();
            let Inner {
                scheduler,
                job_done,
                ..
            } = &*self.inner;
            MutexGuard::unlocked(&mut state, || scheduler.wait(job_done, None));
            state.awaited = false;
        }
    }

    /// Records that the log created the file with this number itself.
    pub fn created(&self, number: u64) {
        let mut state = self.inner.state.lock();
        assert!(
            number > state.last_number,
            "file {number} was created twice"
        );
        state.last_number = number;
        state.wanted = false;
        state.no_room = false;
    }

    /// Removes the spares and the files that would become spares, because they have old frames.
    pub fn remove_all(&self) -> Result<(), LogError> {
        let inner = &*self.inner;
        let mut state = inner.state.lock();
        while state.busy && state.failed.is_none() {
            state.awaited = true;
            inner.requested.set();
            MutexGuard::unlocked(&mut state, || inner.scheduler.wait(&inner.job_done, None));
            state.awaited = false;
        }
        let retired = state.retired.iter_mut();
        for file in retired.filter(|file| file.kind == FileKind::Recycled) {
            file.kind = FileKind::Obsolete;
        }
        let ready = std::mem::take(&mut state.ready);
        drop(state);
        for WalFile { path, .. } in ready {
            inner.disk.unlink(&path).or_log("remove", &path)?;
        }
        Ok(())
    }

    pub fn has_one(&self) -> bool {
        !self.inner.state.lock().ready.is_empty()
    }

    /// Sets whether new spares are filled with zeros.
    pub fn fill_new_files(&self, fills: bool) {
        self.inner.state.lock().skips_zeros = !fills;
    }

    /// Requests a spare, in case there is none.
    pub fn ask_for_one(&self) {
        self.inner.state.lock().wanted = true;
        self.inner.requested.set();
    }

    /// Takes back files that the log no longer needs.
    pub fn retire(&self, files: impl Iterator<Item = WalFile>) -> Result<(), LogError> {
        let mut state = self.inner.state.lock();
        state.retired.extend(files);
        // Removing them frees space.
        state.no_room = false;
        drop(state);
        match self.worker {
            Some(_) => {
                self.inner.requested.set();
                Ok(())
            }
            None => self.inner.work(),
        }
    }

    /// Called after a sync: prepares files, unless the worker does.
    pub fn after_sync(&self) -> Result<(), LogError> {
        match self.worker {
            Some(_) => Ok(()),
            None => self.inner.work(),
        }
    }

    /// Whether there is nothing to do.
    #[cfg(test)]
    pub fn are_prepared(&self) -> bool {
        let state = self.inner.state.lock();
        !state.busy && (state.failed.is_some() || !self.inner.has_job(&state))
    }
}

impl Drop for Spares {
    /// Recycles or removes the files that the log no longer needs, and starts no new one.
    fn drop(&mut self) {
        self.inner.state.lock().stop = true;
        self.inner.requested.set();
        if let Some(worker) = self.worker.take() {
            worker.join();
        }
    }
}

/// The unit that prepares files in the background.
struct Worker(Arc<Inner>);

impl Unit for Worker {
    fn step(&mut self) -> Next {
        let failed = self.0.work().is_err();
        let state = self.0.state.lock();
        match self.0.has_job(&state) {
            true => Next::Now,
            false if failed || state.stop => Next::Never,
            false => Next::OnSignal(None),
        }
    }
}

impl Inner {
    fn has_job(&self, state: &State) -> bool {
        let may_create = self.ahead && !state.no_room && !state.stop;
        let create = state.wanted && state.ready.is_empty() && may_create;
        state.failed.is_none() && (!state.retired.is_empty() || create)
    }

    fn next_job(&self, state: &mut State) -> Option<Job> {
        if !self.has_job(state) {
            return None;
        }
        let spares = state.ready.len();
        Some(match state.retired.pop_front() {
            Some(file) => Job::Retire {
                keep: match () {
                    () if file.kind != FileKind::Recycled => Keep::No,
                    () if file.size != self.file_bytes || spares >= self.most => Keep::No,
                    () if spares >= KEPT_ALWAYS => Keep::IfThereIsPlentyOfRoom,
                    () => Keep::Yes,
                },
                file,
            },
            None => Job::Create,
        })
    }

    /// Does the pending work.
    fn work(&self) -> Result<(), LogError> {
        let mut state = self.state.lock();
        while let Some(job) = self.next_job(&mut state) {
            state.busy = true;
            let number = state.last_number + 1;
            let done = MutexGuard::unlocked(&mut state, || match job {
                Job::Retire { file, keep } => {
                    let keep = keep == Keep::Yes
                        || keep == Keep::IfThereIsPlentyOfRoom && self.has_plenty_of_room();
                    self.retire(file, keep.then_some(number))
                }
                Job::Create => self.create(number),
            });
            state.busy = false;
            match done {
                Ok(Some(file)) => {
                    state.last_number = file.number;
                    state.ready.push_back(file);
                }
                Ok(None) => {}
                Err(error) => {
                    state.failed = Some(error);
                    state.failure_signal.set();
                }
            }
            self.job_done.set();
        }
        state.failed.clone().map_or(Ok(()), Err)
    }

    fn has_plenty_of_room(&self) -> bool {
        let spares = self.file_bytes.saturating_mul(self.most as u64);
        let free = self.disk.free_space(&self.dir);
        free.is_ok_and(|free| free >= spares.saturating_mul(PLENTY))
    }

    /// Moves a retained file out of the log's directory.
    fn move_out(&self, file: &WalFile, dir: &Path) -> Result<(), LogError> {
        let moved = self
            .patient_disk
            .rename(&file.path, &file_path(dir, file.number));
        moved.or_log("move", &file.path)?;
        self.disk.sync_dir(dir).or_log("sync", dir)?;
        self.sync_names()
    }

    /// Turns a file that the log no longer needs into the spare with this number, or removes it. A
    /// retained file is moved.
    fn retire(&self, file: WalFile, number: Option<u64>) -> Result<Option<WalFile>, LogError> {
        if let FileKind::Retained(dir) = &file.kind {
            return self.move_out(&file, dir).map(|()| None);
        }
        let old = file.path;
        drop(file.file);
        if let Some(number) = number {
            let new = file_path(&self.dir, number);
            match self.disk.rename(&old, &new) {
                Ok(()) => {
                    self.sync_names()?;
                    return files::open(&*self.disk, &self.dir, number, OpenMode::WritePastCache)
                        .map(Some);
                }
                Err(error) if is_want_of_room(&error) => {}
                Err(error) => return Err(error).or_log("rename", &old),
            }
        }
        self.disk.unlink(&old).or_log("remove", &old)?;
        // Synced, because the next start would read a file that returns.
        self.sync_names()?;
        Ok(None)
    }

    /// Creates a spare; `None` if there is no space or no time for one.
    fn create(&self, number: u64) -> Result<Option<WalFile>, LogError> {
        let path = file_path(&self.dir, number);
        match self.create_filled(number) {
            Ok(Some(file)) => Ok(Some(file)),
            Ok(None) => {
                self.disk.unlink(&path).or_log("remove", &path)?;
                Ok(None)
            }
            Err(LogError::Io { source, action, .. })
                if is_want_of_room(&source) && action != "sync" =>
            {
                self.state.lock().no_room = true;
                if self.disk.exists(&path).or_log("check for", &path)? {
                    self.disk.unlink(&path).or_log("remove", &path)?;
                }
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn sync_names(&self) -> Result<(), LogError> {
        if planted::in_disk(&*self.disk, Bug::SpareWithoutItsName) {
            return Ok(());
        }
        self.disk.sync_dir(&self.dir).or_log("sync", &self.dir)
    }

    fn create_filled(&self, number: u64) -> Result<Option<WalFile>, LogError> {
        let mut file = files::open(&*self.disk, &self.dir, number, OpenMode::CreateEmpty)?;
        let allocated = file.file.allocate(0..self.file_bytes);
        allocated.or_log("allocate space for", &file.path)?;
        file = file.past_cache(&self.disk)?;
        let path = &file.path;
        let zeros = AlignedBuffer::zeroed(FILL_BYTES.min(self.file_bytes as usize));
        let mut filled = 0;
        // The sync of an append is slower on space that was never written. But an append that waits
        // for this file would wait longer for the zeros.
        while filled < self.file_bytes {
            let mut state = self.state.lock();
            if filled > 0 && !state.awaited && !state.stop {
                let pause = || self.scheduler.wait(&self.requested, Some(FILL_PAUSE));
                MutexGuard::unlocked(&mut state, pause);
            }
            if state.stop {
                return Ok(None);
            }
            if state.skips_zeros {
                file.kind = FileKind::Unfilled;
            }
            if state.awaited || state.skips_zeros {
                break;
            }
            drop(state);
            let bytes = (self.file_bytes - filled).min(zeros.len() as u64);
            let parts = [IoSlice::new(&zeros[..bytes as usize])];
            file.file.write_at(&parts, filled).or_log("write", path)?;
            file.file.sync_data().or_log("sync", path)?;
            filled += bytes;
        }
        if filled < self.file_bytes {
            file.file.sync_data().or_log("sync", path)?;
        }
        self.sync_names()?;
        file.size = file.file.size().or_log("get the size of", path)?;
        Ok(Some(file))
    }
}
