//! The history of the cluster: what the metadata records changed, by time and object. A thread of
//! its own writes it after the records are applied. The history is optional, so a corrupt database
//! is set aside and created again. On a full disk, writing pauses instead.

mod access;
mod event;
#[cfg(test)]
mod fixture;
mod images;
mod mirror;
mod object;
mod store;
mod words;

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::task::Waker;
use std::thread;
use std::time::{Duration, Instant};

use ottla_metadata::MetadataImage;
use ottla_model::{MetadataOffset, TimestampMs};
use ottla_shell::env::{self, Env};
use ottla_shell::tasks;
use parking_lot::Mutex;
use tokio::sync::watch;

pub use images::{IMAGE_BYTES_MAX, Past, Unknown};
pub use object::requested;
pub use store::{Page, Question};

use crate::dir_lock::DirLock;
use crate::feed::CommittedBatch;
use images::ImageSaver;
use store::Store;

const THREAD: &str = "history";
/// The maximum number of batches that wait to be written. Further batches are left out.
const QUEUE_MAX: usize = 1_024;

/// So many written batches are written again after a full disk, because sled reports errors late.
const REPEATED_MAX: usize = 64;
const REOPEN_INTERVAL: Duration = Duration::from_millis(500);
/// How long after a write the database is synced.
const SYNC_DELAY: Duration = Duration::from_secs(1);
/// The priority of the thread, as `nice` has it.
const NICENESS: i32 = 10;

/// The history. Clones are the same history.
#[derive(Clone)]
pub struct History {
    dir: PathBuf,
    store: Arc<Mutex<Option<Store>>>,
    queue: Arc<Mutex<Option<SyncSender<Work>>>>,
    written: watch::Receiver<MetadataOffset>,
    /// Dropped after the store, which writes when it is closed.
    _lock: Option<DirLock>,
}

#[derive(Clone)]
enum Work {
    /// A batch, and the image that it was decided on.
    Batch(CommittedBatch, Arc<MetadataImage>),
    SkipTo(MetadataOffset),
    Flush(SyncSender<()>),
    Sync,
}

impl History {
    /// Opens the history in `dir` and starts its thread. Never fails: without a usable directory
    /// there is no history. `lock` is held until the database is closed.
    pub fn open(dir: &Path, retention_ms: i64, lock: Option<DirLock>) -> History {
        let store = Arc::new(Mutex::new(None));
        let (sender, receiver) = sync_channel(QUEUE_MAX);
        let (written, read) = watch::channel(MetadataOffset::ZERO);
        let writer = Writer {
            dir: dir.to_owned(),
            retention_ms,
            store: Arc::clone(&store),
            images: None,
            is_paused: false,
            repeated: VecDeque::new(),
            sync_at: None,
            written,
            _lock: lock.clone(),
        };
        let env = env::current();
        let started = thread::Builder::new()
            .name(THREAD.to_owned())
            .spawn(move || writer.run(&receiver, &env));
        let queue = match started {
            Ok(_) => Some(sender),
            Err(error) => {
                tracing::warn!(%error, "cannot start the thread of the metadata history; continuing without history");
                None
            }
        };
        History {
            dir: dir.to_owned(),
            store,
            queue: Arc::new(Mutex::new(queue)),
            written: read,
            _lock: lock,
        }
    }

    /// No history. The database opens its files itself, so it needs a native disk.
    pub fn none() -> History {
        History {
            dir: PathBuf::new(),
            store: Arc::default(),
            queue: Arc::default(),
            written: watch::channel(MetadataOffset::ZERO).1,
            _lock: None,
        }
    }

    /// Adds a batch that was decided on `base`, some time later. Never waits.
    pub fn add(&self, batch: &CommittedBatch, base: &Arc<MetadataImage>) {
        let work = Work::Batch(batch.clone(), Arc::clone(base));
        if let Some(queue) = &*self.queue.lock()
            && let Err(TrySendError::Full(_)) = queue.try_send(work)
        {
            tracing::warn!(offset = %batch.base_offset, "the metadata history is too slow; records are left out of it");
        }
    }

    /// The records before `offset` will not be added: the node got a snapshot instead.
    pub fn skip_to(&self, offset: MetadataOffset) {
        if let Some(queue) = &*self.queue.lock() {
            // If the queue is full, the next batch shows the gap.
            let _ = queue.try_send(Work::SkipTo(offset));
        }
    }

    /// Waits until everything added before is written.
    pub fn flush(&self) {
        let (sender, done) = sync_channel(1);
        let queue = self.queue.lock().clone();
        if let Some(queue) = queue
            && queue.send(Work::Flush(sender)).is_ok()
        {
            // A thread that ended has nothing left to wait for.
            let _ = done.recv();
        }
    }

    /// Ends the thread once it has written what was added.
    pub fn close(&self) {
        self.flush();
        *self.queue.lock() = None;
    }

    /// Waits until everything before `end` is written or known to be missing; false on timeout.
    /// All batches before `end` must have been added.
    pub async fn reach(&self, end: MetadataOffset, timeout: Duration) -> bool {
        if self.written() < end {
            // The last batches may have been left out, with no later one to show the gap.
            self.skip_to(end);
        }
        let mut written = self.written.clone();
        let reached = written.wait_for(|written| *written >= end);
        matches!(tokio::time::timeout(timeout, reached).await, Ok(Ok(_)))
    }

    /// The offset up to which events are written or known to be missing.
    pub fn written(&self) -> MetadataOffset {
        *self.written.borrow()
    }

    /// The events before `end` that are asked for; reads the disk. `None` without a history.
    pub fn page(&self, question: &Question, end: MetadataOffset) -> Option<Page> {
        let store = self.store.lock().clone()?;
        let page = store.page(question, end);
        page.inspect_err(|error| tracing::warn!(%error, "cannot read the metadata history"))
            .ok()
    }

    /// The metadata as it was at this time; reads the disk. `None` without a history.
    pub fn metadata_at(&self, time: TimestampMs) -> Option<Result<Past, Unknown>> {
        let store = self.store.lock().clone()?;
        Some(images::metadata_at(&self.dir, &store, time))
    }
}

/// The thread's state.
struct Writer {
    dir: PathBuf,
    retention_ms: i64,
    store: Arc<Mutex<Option<Store>>>,
    images: Option<ImageSaver>,
    /// Whether the database is closed until its disk has space.
    is_paused: bool,
    /// The latest work, and all work since the pause began.
    repeated: VecDeque<Work>,
    /// `None` if all writes are synced.
    sync_at: Option<Instant>,
    written: watch::Sender<MetadataOffset>,
    _lock: Option<DirLock>,
}

impl Writer {
    fn run(mut self, receiver: &Receiver<Work>, env: &Env) {
        // After the loss of a broker with many partitions, there is more urgent work. On Linux this
        // is about the calling thread only.
        if let Err(error) = ottla_platform::platform().set_thread_niceness(NICENESS) {
            tracing::debug!(%error, "the history is written with the usual priority");
        }
        tasks::step(env, THREAD, Waker::noop(), || self.open());
        loop {
            let wait = match self.sync_at {
                _ if self.is_paused => REOPEN_INTERVAL,
                Some(at) => at.saturating_duration_since(Instant::now()),
                None => Duration::MAX,
            };
            let work = match receiver.recv_timeout(wait) {
                Err(RecvTimeoutError::Disconnected) => return,
                work => work.ok(),
            };
            tasks::step(env, THREAD, Waker::noop(), || self.step(work));
        }
    }

    fn step(&mut self, work: Option<Work>) {
        if self.is_paused && self.has_space() {
            self.open();
            self.repeated
                .clone()
                .into_iter()
                .for_each(|it| self.perform(it));
        }
        if self.sync_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.perform(Work::Sync);
        }
        let Some(work) = work else { return };
        if let Work::Batch(..) = work {
            let kept = if self.is_paused {
                QUEUE_MAX
            } else {
                REPEATED_MAX
            };
            self.repeated.push_back(work.clone());
            self.repeated
                .drain(..self.repeated.len().saturating_sub(kept));
        }
        self.perform(work);
    }

    /// Whether a small file can be written. Opening the database costs far more.
    fn has_space(&self) -> bool {
        let probe = self.dir.with_extension("probe");
        let written = std::fs::write(&probe, vec![0; 1 << 20]);
        drop(std::fs::remove_file(probe));
        written.is_ok()
    }

    fn pause(&mut self, error: &sled::Error) {
        if !std::mem::replace(&mut self.is_paused, true) {
            tracing::warn!(%error, "the metadata history pauses until its disk has space");
        }
        self.images = None;
        *self.store.lock() = None;
    }

    fn perform(&mut self, work: Work) {
        let store = self.store.lock().clone();
        // sled may panic on corrupt files. The history is rebuilt then, as after any other error.
        let written = catch_unwind(AssertUnwindSafe(|| match (work, &store) {
            (Work::Flush(done), _) => {
                // Whoever waited may be gone.
                let _ = done.send(());
                None
            }
            (_, None) => None,
            (Work::Sync, Some(store)) => store.sync().err().map(Err),
            (Work::SkipTo(offset), Some(store)) => Some(self.skip_to(store, offset)),
            (Work::Batch(batch, base), Some(store)) => Some(self.write(store, &batch, &base)),
        }));
        let error = match written {
            Ok(None) => return,
            Ok(Some(Ok(applied))) => {
                self.sync_at.get_or_insert(Instant::now() + SYNC_DELAY);
                self.written.send_replace(applied);
                return;
            }
            Ok(Some(Err(error))) if is_disk_full(&error) => return self.pause(&error),
            Ok(Some(Err(error))) => error.to_string(),
            Err(panic) => tasks::panic_message(&*panic).to_owned(),
        };
        tracing::warn!(%error, "cannot write the metadata history; creating it again");
        drop(store);
        *self.store.lock() = None;
        set_aside(&self.dir);
        self.open();
    }

    fn open(&mut self) {
        let store = match Store::open(&self.dir) {
            Ok(store) => Some(store),
            // After a pause, a reader may still hold the lock of the database.
            Err(error) if is_disk_full(&error) || self.is_paused && is_locked(&error) => {
                return self.pause(&error);
            }
            Err(error) => create_again(&self.dir, &error),
        };
        self.is_paused = false;
        let opened = store.as_ref();
        self.images = opened.map(|store| ImageSaver::open(&self.dir, store));
        let applied = opened.and_then(|store| store.applied().ok());
        self.written.send_replace(applied.unwrap_or_default());
        *self.store.lock() = store;
    }

    /// Returns the offset up to which events are written or missing.
    fn skip_to(
        &mut self,
        store: &Store,
        offset: MetadataOffset,
    ) -> Result<MetadataOffset, sled::Error> {
        let is_gap = store.skip_to(offset)?;
        if let Some(images) = self.images.as_mut().filter(|_| is_gap) {
            images.note_gap();
        }
        store.applied()
    }

    /// Returns the offset up to which events are written or missing.
    fn write(
        &mut self,
        store: &Store,
        batch: &CommittedBatch,
        base: &Arc<MetadataImage>,
    ) -> Result<MetadataOffset, sled::Error> {
        let applied = store.applied()?;
        store.write(batch, base, self.retention_ms)?;
        // A restarted node applies what follows its last snapshot again.
        let is_known = applied > batch.base_offset;
        let Some(images) = self.images.as_mut().filter(|_| !is_known) else {
            return store.applied();
        };
        let bytes = batch.records.iter().map(|record| record.len() as u64).sum();
        if applied != batch.base_offset {
            images.note_gap();
        }
        match images.note(base, batch.wall_ms, bytes) {
            Ok(true) => images.expire(MetadataOffset(store.first_offset()?.unwrap_or(0))),
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "cannot save the metadata for the history"),
        }
        store.applied()
    }
}

fn is_disk_full(error: &sled::Error) -> bool {
    let kinds = [ErrorKind::StorageFull, ErrorKind::QuotaExceeded];
    matches!(error, sled::Error::Io(it) if kinds.contains(&it.kind()))
}

fn is_locked(error: &sled::Error) -> bool {
    error.to_string().contains("could not acquire lock")
}

fn create_again(dir: &Path, error: &sled::Error) -> Option<Store> {
    tracing::warn!(path = %dir.display(), %error, "cannot read the metadata history; creating it again");
    set_aside(dir);
    Store::open(dir)
        .inspect_err(|error| tracing::warn!(%error, "continuing without metadata history"))
        .ok()
}

/// Renames a directory that cannot be read, in place of the last such one.
fn set_aside(dir: &Path) {
    let mut name = dir.as_os_str().to_owned();
    name.push(".damaged");
    let aside = PathBuf::from(name);
    let removed = std::fs::remove_dir_all(&aside);
    drop(removed);
    if let Err(error) = std::fs::rename(dir, &aside) {
        tracing::warn!(path = %dir.display(), %error, "cannot set the metadata history aside");
    }
}

#[cfg(test)]
mod tests;
