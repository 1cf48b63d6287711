//! State that the logs of a store and its units share.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use ottla_model::latency::CommitTotals;
use ottla_model::{Offset, TopicIdPartition};
use parking_lot::Mutex;

use crate::contention::CommitTimes;
use crate::damage::DamageNotes;
use crate::disk::{Disk, DiskFile, FileSystem, PatientDisk, Room};
use crate::entry::Op;
use crate::erasure::Removals;
use crate::error::{IoContext as _, LogError};
use crate::handles::Handles;
use crate::lanes::Lanes;
use crate::partition::PartitionLog;
use crate::queue::Queue;
use crate::retained::RetainedFiles;
use crate::segment::{extents_path, log_path};
use crate::store::inline::SharedJournal;
use crate::store::maintenance::Bell;
use crate::store::{StoreConfig, StoreFormat};
use crate::syncs::Syncs;
use crate::unit::{Scheduler, Signal};
use crate::wal::WalPosition;

/// A change on its way to the journal and then to the segments.
#[derive(Debug)]
pub(crate) struct Queued {
    pub log: Arc<PartitionLog>,
    pub op: Op,
    pub done: Option<Done>,
}

/// The changes for one lane that one sync made durable.
#[derive(Debug, Default)]
pub(crate) struct Group {
    /// Each change with the journal position after it.
    pub ops: Vec<(WalPosition, Queued)>,
    /// The size of the changes.
    pub bytes: usize,
}

impl Group {
    /// Whether somebody may wait until the segments have it.
    pub fn is_awaited(&self) -> bool {
        let is_append = |(_, it): &(_, Queued)| matches!(it.op, Op::Append { .. });
        !self.ops.iter().all(is_append)
    }
}

/// Segment files and directories that the next checkpoint must sync.
#[derive(Debug, Default)]
pub(crate) struct Dirty {
    pub files: BTreeMap<u64, DirtyFile>,
    /// Not paths, which compare slowly.
    pub dirs: BTreeSet<OsString>,
}

/// A file that was written since the last checkpoint.
#[derive(Debug)]
pub(crate) struct DirtyFile {
    pub path: PathBuf,
    /// Write-back of the bytes before this position has started. `None` until something is written
    /// at the end of the file.
    sent_to: Option<u64>,
}

/// Write-back of a file starts after this many new bytes. If all files waited for the checkpoint,
/// its syncs would delay those of the journal. With a smaller value, slowly growing logs would
/// write the same page again and again.
const SENT_BYTES: u64 = 96 * 1024;
/// Write-back covers whole pages only: the last page is likely to change soon.
const PAGE_BYTES: u64 = 4096;

impl Dirty {
    /// Records a write from `from` to `to` at the end of the file. Returns the range whose
    /// write-back should start now, if any.
    fn note_written(
        &mut self,
        serial: u64,
        path: &Path,
        written: Range<u64>,
    ) -> Option<Range<u64>> {
        let file = self.files.entry(serial).or_insert_with(|| DirtyFile {
            path: path.to_owned(),
            sent_to: None,
        });
        let from = *file.sent_to.get_or_insert(written.start);
        let to = written.end / PAGE_BYTES * PAGE_BYTES;
        if to < from + SENT_BYTES {
            return None;
        }
        file.sent_to = Some(to);
        Some(from..to)
    }
}

/// The directories of a store.
#[derive(Debug)]
pub(crate) struct Dirs {
    pub root: PathBuf,
    pub journal: PathBuf,
    /// Files that the journal has released, and that hold extents of segments.
    pub retained: PathBuf,
    pub partitions: PathBuf,
    pub stray: PathBuf,
    pub quarantine: PathBuf,
    pub damaged: PathBuf,
    pub discarded: PathBuf,
    /// Compacted segments that wait for their swap.
    pub compacting: PathBuf,
}

impl Dirs {
    pub fn new(root: &Path) -> Dirs {
        Dirs {
            root: root.to_owned(),
            journal: root.join("journal"),
            retained: root.join("retained"),
            partitions: root.join("partitions"),
            stray: root.join("stray"),
            quarantine: root.join("quarantine"),
            damaged: root.join("damaged"),
            discarded: root.join("discarded"),
            compacting: root.join("compacting"),
        }
    }

    /// All directories with files, except the journal's and the retained ones.
    pub fn all(&self) -> [&Path; 7] {
        [
            &self.root,
            &self.partitions,
            &self.stray,
            &self.quarantine,
            &self.damaged,
            &self.discarded,
            &self.compacting,
        ]
    }

    pub fn of(&self, id: TopicIdPartition) -> PathBuf {
        self.partitions.join(id.to_string())
    }
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub disk: Arc<dyn Disk>,
    /// The same disk for optional writes: if it is full, they fail at once.
    pub impatient_disk: Arc<dyn Disk>,
    pub room: Arc<Room>,
    /// The file system of the store, if it can be synced as a whole.
    pub file_system: OnceLock<Arc<dyn FileSystem>>,
    pub dirs: Dirs,
    pub config: StoreConfig,
    pub journal: Queue<Queued>,
    /// Set once the journal runs.
    pub inline_journal: OnceLock<Weak<SharedJournal>>,
    pub lanes: Lanes,
    pub handles: Handles,
    pub retained: Arc<RetainedFiles>,
    pub syncs: Syncs,
    pub dirty: Mutex<Dirty>,
    /// Files and directories in `discarded` that are to be removed.
    pub discards: Mutex<Vec<PathBuf>>,
    /// The logs, as far as the segments have followed the journal.
    pub catalog: Mutex<BTreeMap<TopicIdPartition, Arc<PartitionLog>>>,
    /// Everything before this journal position is durable, and the observer knows.
    pub journal_end: AtomicU64,
    pub journal_id: AtomicU64,
    /// A [`StoreFormat`].
    format: AtomicU8,
    /// The journal is to leave the files that it has, and to reuse none of them.
    pub renews_journal: AtomicBool,
    pub bell: Arc<Bell>,
    /// The journal may be trimmed up to this position.
    pub trim_to: AtomicU64,
    /// The journal is waiting until it may be trimmed further.
    pub awaits_checkpoint: AtomicBool,
    /// The journal is waiting until a lane takes from its queue.
    pub awaits_lane: AtomicBool,
    /// Whether the journal has begun to write a group that is not synced yet.
    pub is_committing: AtomicBool,
    pub commit_totals: Mutex<CommitTotals>,
    pub cached_bytes: AtomicU64,
    /// How many reads from the disk for consumers have begun, and how many have ended.
    pub disk_reads: ReadCount,
    /// When the bytes of all compactors so far are paid off.
    pub compaction_paid_at: Mutex<Option<Instant>>,
    pub commit_times: Mutex<CommitTimes>,
    pub commit_observer: OnceLock<CommitObserver>,
    pub damage: DamageNotes,
    /// The logs that may have corrupt segments.
    pub corrupt_logs: Mutex<BTreeSet<TopicIdPartition>>,
    pub removals: Removals,
    pub counters: Counters,
    failure: OnceLock<LogError>,
    next_number: AtomicU64,
}

/// Learns how long each group of changes took to be written and synced.
pub(crate) struct CommitObserver(pub Box<dyn Fn(Duration) + Send + Sync>);

impl std::fmt::Debug for CommitObserver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CommitObserver")
    }
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub syncs: AtomicU64,
    pub appends: AtomicU64,
    pub appended_bytes: AtomicU64,
    pub max_group: AtomicU64,
    pub checkpoints: AtomicU64,
    pub compactions: AtomicU64,
    pub compacted_away_bytes: AtomicU64,
    pub retained_bytes: AtomicU64,
    pub collector_copied_bytes: AtomicU64,
}

#[derive(Debug, Default)]
pub(crate) struct ReadCount {
    pub begun: AtomicU64,
    pub ended: AtomicU64,
}

impl ReadCount {
    /// How many reads have begun, and whether one is in progress.
    pub fn look(&self) -> (u64, bool) {
        // In this order, a read that ends in between counts as in progress.
        let ended = self.ended.load(Ordering::Acquire);
        let begun = self.begun.load(Ordering::Acquire);
        (begun, begun != ended)
    }
}

impl Shared {
    pub fn new(disk: Arc<dyn Disk>, dir: &Path, config: StoreConfig) -> Shared {
        let room = Arc::new(Room::new(Arc::clone(&config.scheduler)));
        let impatient_disk = disk;
        let disk = PatientDisk::new(Arc::clone(&impatient_disk), Arc::clone(&room));
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let dirs = Dirs::new(dir);
        let handles = Handles::new(
            disk.clone(),
            &dirs,
            config.open_files_max,
            config.index_cache_bytes,
        );
        Shared {
            disk,
            impatient_disk,
            room,
            file_system: OnceLock::new(),
            dirs,
            journal_id: AtomicU64::new(config.journal_id_if_new),
            format: AtomicU8::new(config.format as u8),
            renews_journal: AtomicBool::new(false),
            bell: Arc::default(),
            lanes: Lanes::new(config.lanes),
            config,
            journal: Queue::new(),
            inline_journal: OnceLock::new(),
            retained: Arc::clone(&handles.retained),
            handles,
            syncs: Syncs::default(),
            dirty: Mutex::default(),
            discards: Mutex::default(),
            catalog: Mutex::default(),
            journal_end: AtomicU64::new(0),
            trim_to: AtomicU64::new(0),
            awaits_checkpoint: AtomicBool::new(false),
            awaits_lane: AtomicBool::new(false),
            is_committing: AtomicBool::new(false),
            commit_totals: Mutex::default(),
            cached_bytes: AtomicU64::new(0),
            disk_reads: ReadCount::default(),
            compaction_paid_at: Mutex::default(),
            commit_times: Mutex::default(),
            commit_observer: OnceLock::new(),
            damage: DamageNotes::default(),
            corrupt_logs: Mutex::default(),
            removals: Removals::default(),
            counters: Counters::default(),
            failure: OnceLock::new(),
            next_number: AtomicU64::new(1),
        }
    }

    pub fn allow_format(&self, format: StoreFormat) {
        self.format.fetch_max(format as u8, Ordering::AcqRel);
    }

    pub fn allows(&self, format: StoreFormat) -> bool {
        self.format.load(Ordering::Acquire) >= format as u8
    }

    /// See [`StoreConfig::extent_bytes_min`].
    pub fn extent_bytes_min(&self) -> usize {
        if self.allows(StoreFormat::Extents) {
            self.config.extent_bytes_min
        } else {
            usize::MAX
        }
    }

    /// The logs that have corrupt segments.
    pub fn corrupt_logs(&self) -> Vec<Arc<PartitionLog>> {
        let mut ids = self.corrupt_logs.lock();
        let mut logs = Vec::new();
        ids.retain(|id| {
            let log = self.catalog.lock().get(id).cloned();
            let log = log.filter(|log| !log.lock().corrupt.is_empty());
            logs.extend(log.clone());
            log.is_some()
        });
        logs
    }

    /// Waits until another unit has brought something about, or the store is closed.
    pub fn wait_until(
        &self,
        mut holds: impl FnMut() -> Result<bool, LogError>,
    ) -> Result<(), LogError> {
        while !holds()? {
            if self.journal.is_closed() {
                return Err(self.why_closed());
            }
            self.config.scheduler.await_progress();
        }
        Ok(())
    }

    /// Returns when the segments have all changes that are durable now.
    pub fn await_lanes(&self) -> Result<(), LogError> {
        let end = self.journal_end.load(Ordering::Acquire);
        self.lanes.hurry();
        self.wait_until(|| Ok(self.lanes.applied().0 >= end))
    }

    /// Returns when a checkpoint contains all changes that are durable now.
    pub fn await_checkpoint(&self) -> Result<(), LogError> {
        let end = self.journal_end.load(Ordering::Acquire);
        self.await_lanes()?;
        self.bell.request();
        self.wait_until(|| Ok(self.trim_to.load(Ordering::Acquire) >= end))
    }

    /// A number that this process has not used yet.
    pub fn next_number(&self) -> u64 {
        self.next_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Storage has failed for good. The store accepts no more changes, and the journal reports the
    /// error.
    pub fn fail(&self, error: LogError) {
        let _ = self.failure.set(error);
        self.lanes.abort();
        self.journal.close();
    }

    pub fn recovery_threads(&self) -> usize {
        self.config.scheduler.threads(self.config.recovery_threads)
    }

    pub fn failure(&self) -> Option<&LogError> {
        self.failure.get()
    }

    /// Why the store accepts no more changes.
    pub fn why_closed(&self) -> LogError {
        match self.failure.get() {
            Some(cause) => LogError::Failed {
                cause: Arc::new(cause.clone()),
            },
            None => LogError::Closed,
        }
    }

    /// Whether the segments have received enough since the last checkpoint to be worth another.
    pub fn is_checkpoint_due(&self) -> bool {
        let applied = self.lanes.applied().0;
        let since = applied.saturating_sub(self.trim_to.load(Ordering::Acquire));
        let dirty = self.dirty.lock().files.len();
        let retained = self.counters.retained_bytes.load(Ordering::Relaxed);
        let frees_garbage = self.config.collect_interval.is_some()
            && self
                .retained
                .need_checkpoint(retained, self.config.journal_file_bytes);
        frees_garbage || self.config.is_checkpoint_due(since, dirty)
    }

    pub fn mark_file(&self, serial: u64, path: &Path) {
        let mut dirty = self.dirty.lock();
        dirty.files.entry(serial).or_insert_with(|| DirtyFile {
            path: path.to_owned(),
            sent_to: None,
        });
    }

    /// Marks a file that was written at its end, and starts its write-back in pieces.
    pub fn mark_written(
        &self,
        serial: u64,
        path: &Path,
        file: &dyn DiskFile,
        written: Range<u64>,
    ) -> Result<(), LogError> {
        let due = self.dirty.lock().note_written(serial, path, written);
        match due {
            Some(due) => file
                .start_write_back(due.start, due.end - due.start)
                .or_log("write", path),
            None => Ok(()),
        }
    }

    /// Syncs a directory that another thread may sync, too.
    pub fn sync_dir(&self, dir: &Path) -> Result<(), LogError> {
        self.syncs.run(dir, || self.disk.sync_dir(dir))
    }

    pub fn mark_dir(&self, dir: &Path) {
        let mut dirty = self.dirty.lock();
        if !dirty.dirs.contains(dir.as_os_str()) {
            dirty.dirs.insert(dir.into());
        }
    }

    /// Moves a file or a directory to `discarded`, to be removed later. Does nothing if it does not
    /// exist.
    pub fn discard(&self, path: &Path) -> Result<(), LogError> {
        let name = self.next_number().to_string();
        let target = self.dirs.discarded.join(name);
        if self.move_away(path, &target)? {
            self.discards.lock().push(target);
        }
        Ok(())
    }

    /// Discards the extents of the segment at `base`, if it has any.
    pub fn discard_extents(&self, dir: &Path, base: Offset) -> Result<(), LogError> {
        match self.retained.are_used() {
            true => self.discard(&extents_path(&log_path(dir, base))),
            false => Ok(()),
        }
    }

    /// Discards the segment at `base`. Its extents go first, so that no new file gets them.
    pub fn discard_segment(&self, dir: &Path, base: Offset) -> Result<(), LogError> {
        self.discard_extents(dir, base)?;
        self.discard(&log_path(dir, base))
    }

    /// Moves a file or a directory; returns false if it does not exist.
    pub fn move_away(&self, path: &Path, target: &Path) -> Result<bool, LogError> {
        match self.disk.rename(path, target).or_log("move", path) {
            Ok(()) => {
                for dir in [path.parent(), target.parent()].into_iter().flatten() {
                    self.mark_dir(dir);
                }
                Ok(true)
            }
            Err(error) if error.is_not_found() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Removes a file or a directory, unless another thread has done so.
    pub fn remove(&self, path: &Path) -> Result<(), LogError> {
        let removed = (self.disk.unlink(path)).or_else(|_| self.disk.remove_dir_all(path));
        match removed.or_log("remove", path) {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }

    pub fn remove_discarded(&self) {
        let discards = std::mem::take(&mut *self.discards.lock());
        for path in discards {
            if let Err(error) = self.remove(&path) {
                tracing::warn!(path = %path.display(), %error, "could not remove a discarded file; the next start tries again");
            }
        }
    }
}

/// Tells one waiting thread the outcome of a change. If dropped without an outcome, it reports that
/// the store was closed.
#[derive(Debug)]
pub(crate) struct Done {
    shared: Arc<Shared>,
    outcome: Arc<Outcome>,
}

#[derive(Debug)]
pub(crate) struct Outcome {
    result: Mutex<Option<Result<(), LogError>>>,
    told: Signal,
    scheduler: Arc<dyn Scheduler>,
}

impl Done {
    pub fn new(shared: &Arc<Shared>) -> (Done, Arc<Outcome>) {
        let outcome = Arc::new(Outcome {
            result: Mutex::default(),
            told: Signal::default(),
            scheduler: Arc::clone(&shared.config.scheduler),
        });
        let done = Done {
            shared: shared.clone(),
            outcome: outcome.clone(),
        };
        (done, outcome)
    }

    pub fn tell(self, result: Result<(), LogError>) {
        self.outcome.tell(result);
    }
}

impl Drop for Done {
    fn drop(&mut self) {
        self.outcome.tell(Err(self.shared.why_closed()));
    }
}

impl Outcome {
    fn tell(&self, result: Result<(), LogError>) {
        self.result.lock().get_or_insert(result);
        self.told.set();
    }

    pub fn is_known(&self) -> bool {
        self.result.lock().is_some()
    }

    pub fn wait(&self) -> Result<(), LogError> {
        loop {
            if let Some(result) = &*self.result.lock() {
                return result.clone();
            }
            self.scheduler.wait(&self.told, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u64 = 1024;

    #[test]
    fn a_file_that_grows_fast_is_sent_to_the_disk_bit_by_bit() {
        let mut dirty = Dirty::default();
        let mut write = |from, to| dirty.note_written(1, Path::new("/a"), from..to);
        assert_eq!(write(1_000, 80 * KIB), None);
        let due = write(80 * KIB, 120 * KIB + 5);
        assert_eq!(due, Some(1_000..120 * KIB));
        // The incomplete page is written back with the next ones.
        assert_eq!(write(120 * KIB + 5, 200 * KIB), None);
        let due = write(200 * KIB, 240 * KIB);
        assert_eq!(due, Some(120 * KIB..240 * KIB));
    }

    #[test]
    fn each_checkpoint_takes_what_was_not_sent_before() {
        let mut dirty = Dirty::default();
        for file in 0..100 {
            let path = PathBuf::from(format!("/{file}"));
            assert_eq!(dirty.note_written(file, &path, 0..SENT_BYTES - 1), None);
        }
        let taken = std::mem::take(&mut dirty);
        assert_eq!(taken.files.len(), 100);
        // Bytes that the checkpoint syncs no longer count.
        let next = SENT_BYTES - 1..SENT_BYTES + 1;
        assert_eq!(dirty.note_written(1, Path::new("/1"), next), None);
    }
}
