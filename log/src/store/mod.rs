//! The store: all logs of one data directory, over one journal.
//!
//! These units serve it, besides the one that prepares the journal's files. The *journal* makes
//! the changes of all logs durable, many with one sync. The *lanes* write them to the segments.
//! *Maintenance* makes checkpoints, so that the journal can be recycled. The *collector* removes
//! the garbage in retained journal files. A failed write or sync of the others is final, and so is
//! a failed sync of the collector.

mod config;
mod eviction;
pub(crate) mod framing;
pub mod inline;
mod journal;
mod lane;
pub(crate) mod maintenance;
mod observers;

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_model::TopicIdPartition;
use ottla_model::latency::CommitTotals;
use parking_lot::{Mutex, RwLock};

use crate::compaction::Compactor;
use crate::damage::Damage;
use crate::disk::Disk;
use crate::entry::Op;
use crate::erasure::Eraser;
use crate::error::{IoContext as _, LogError};
use crate::partition::{PartitionLog, Physical};
use crate::recovery::{self, Recovered};
use crate::retained::{Collector, SharedCollector};
use crate::set_aside::{self, Loss, SetAside};
use crate::shared::{CommitObserver, Done, Outcome, Shared};
use crate::unit::{Next, Signal, Started, Unit};
use crate::wal::WalPosition;
pub use config::{CompactionSettings, Flushed, LogSettings, StoreConfig, StoreFormat, StoreStats};
use eviction::Eviction;
use journal::{Journal, SharedWal};
use lane::Lane;
use maintenance::Maintenance;
use observers::Observers;
use ottla_model::Offset;

/// Called with the appends that became durable, by one thread at a time for each log. Must not
/// block for long, because nothing is synced meanwhile.
pub type FlushObserver = Arc<dyn Fn(&[Flushed]) + Send + Sync>;
/// Called once when storage has failed. No [`FlushObserver`] is called afterwards.
pub type FatalObserver = Arc<dyn Fn(LogError) + Send + Sync>;

/// All logs of one data directory.
pub struct LogStore {
    shared: Arc<Shared>,
    logs: RwLock<HashMap<TopicIdPartition, Arc<PartitionLog>>>,
    collector: SharedCollector,
    /// See [`LogStore::is_as_closed`].
    is_as_closed: bool,
    units: Mutex<Option<Units>>,
}

/// The deletion of a log, which may still wait for the disk.
#[derive(Debug)]
pub struct PendingDeletion(Arc<Outcome>);

impl PendingDeletion {
    pub fn has_ended(&self) -> bool {
        self.0.is_known()
    }

    /// Blocks until the deletion is durable.
    pub fn wait(self) -> Result<(), LogError> {
        self.0.wait()
    }
}

struct Units {
    wal: SharedWal,
    journal: Started,
    lanes: Vec<Started>,
    maintenance: Started,
    collector: Option<Started>,
}

impl std::fmt::Debug for LogStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogStore")
            .field("dir", &self.shared.dirs.root)
            .finish_non_exhaustive()
    }
}

impl LogStore {
    /// Opens the store in `dir`, creates what is missing, and recovers every log to its durable
    /// state. Everything that a log contains afterwards is durable.
    ///
    /// # Errors
    /// [`LogError::Newer`] if a later version wrote the files. Damage is not an error: see
    /// [`LogStore::corrupt_logs`] and [`LogStore::damage`].
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        config: StoreConfig,
        flushed: FlushObserver,
        fatal: FatalObserver,
    ) -> Result<LogStore, LogError> {
        let shared = Arc::new(Shared::new(disk, dir, config));
        let Recovered {
            mut wal,
            logs,
            has_placed,
            found_end,
        } = recovery::recover(&shared)?;
        if has_placed {
            // Placed batches that are in memory only become durable, and the journal no longer
            // needs to tell them from torn ones.
            maintenance::checkpoint(&shared)?;
        }
        wal.signal_failure(Arc::clone(&shared.journal.consumer));
        wal.prepare_ahead(shared.impatient_disk.clone(), &shared.config.scheduler)?;
        let wal = Arc::new(Mutex::new(wal));
        let bell = Arc::clone(&shared.bell);
        let observers = Arc::new(Observers::new(flushed, fatal));
        let journal = Journal::new(shared.clone(), wal.clone(), bell.clone(), observers.clone());
        let journal = inline::SharedJournal::new(&shared, journal);
        let eviction = Arc::new(Eviction::default());
        let lanes = shared.lanes.backlogs.iter().enumerate();
        let lanes = lanes.map(|(number, backlog)| {
            let lane = Lane::new(number, shared.clone(), bell.clone(), eviction.clone());
            start(
                &shared,
                "log-segments",
                &backlog.groups.consumer,
                lane,
                None,
            )
        });
        let lanes = lanes.collect::<Result<_, _>>()?;
        let maintenance = Maintenance::new(shared.clone(), bell.clone());
        let to_journal = &shared.journal.consumer;
        let collector = SharedCollector::new(Collector::new(shared.clone()));
        let collecting = shared.config.collect_interval.map(|_| {
            let signal = &shared.retained.released;
            start(&shared, "log-collector", signal, collector.clone(), None)
        });
        let units = Units {
            collector: collecting.transpose()?,
            wal,
            journal: start(&shared, "log-journal", to_journal, journal, Some(observers))?,
            lanes,
            maintenance: start(&shared, "log-checkpoint", &bell.signal, maintenance, None)?,
        };
        Ok(LogStore {
            is_as_closed: shared.config.closed_at == Some(found_end),
            shared,
            logs: RwLock::new(logs.into_iter().collect()),
            collector,
            units: Mutex::new(Some(units)),
        })
    }

    /// The logs of this store, in ascending order.
    pub fn ids(&self) -> Vec<TopicIdPartition> {
        let mut ids: Vec<_> = self.logs.read().keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    /// The number of its logs.
    pub fn count(&self) -> usize {
        self.logs.read().len()
    }

    /// Whether the store was found as [`StoreConfig::closed_at`] says: neither a crash nor an older
    /// copy of its files can have taken records.
    pub fn is_as_closed(&self) -> bool {
        self.is_as_closed
    }

    /// The position behind the last durable change.
    pub fn journal_end(&self) -> WalPosition {
        WalPosition(self.shared.journal_end.load(Ordering::Acquire))
    }

    /// The logs with [corrupt segments](PartitionLog::corrupt_segments).
    pub fn corrupt_logs(&self) -> Vec<Arc<PartitionLog>> {
        self.shared.corrupt_logs()
    }

    /// The folders that were set aside. Blocks.
    pub fn folders_set_aside(&self) -> Result<Vec<SetAside>, LogError> {
        set_aside::list(&self.shared)
    }

    /// Deletes a folder that was set aside. Blocks.
    pub fn give_up(&self, folder: &SetAside) -> Result<(), LogError> {
        set_aside::remove(&self.shared, &folder.path)
    }

    /// Records durably that a partition has lost records. Blocks.
    pub fn note_loss(&self, id: TopicIdPartition, loss: &Loss) -> Result<(), LogError> {
        set_aside::note_loss(&self.shared, id, loss).map(drop)
    }

    /// The damage beyond repair that was found now or in an earlier run, and is not yet
    /// acknowledged.
    pub fn damage(&self) -> Damage {
        self.shared.damage.current()
    }

    /// Whether a log's damage is not yet acknowledged.
    pub fn is_damaged(&self, id: TopicIdPartition) -> bool {
        self.shared.damage.concerns(id)
    }

    /// Removes the notes of this damage, once no other node counts on the records of these logs.
    /// Durable when it returns. Blocks.
    pub fn forget_damage(&self, told: &Damage) -> Result<(), LogError> {
        self.shared.damage.forget(&self.shared, told)
    }

    pub fn get(&self, id: TopicIdPartition) -> Option<Arc<PartitionLog>> {
        self.logs.read().get(&id).cloned()
    }

    /// The log, with these settings. If there is none, creates an empty one that starts at 0.
    pub fn get_or_create(
        &self,
        id: TopicIdPartition,
        settings: LogSettings,
    ) -> Result<Arc<PartitionLog>, LogError> {
        let mut logs = self.logs.write();
        if let Some(log) = logs.get(&id) {
            log.set_settings(settings);
            return Ok(log.clone());
        }
        let log = PartitionLog::new(&self.shared, id, Physical::empty(Offset::ZERO), settings);
        // Under the lock, so that the log's creation comes before its first append in the journal.
        log.announce()?;
        logs.insert(id, log.clone());
        Ok(log)
    }

    /// Deletes a log if it exists. Returns when the deletion is durable and no start can restore
    /// the log. Blocks.
    pub fn delete(&self, id: TopicIdPartition) -> Result<(), LogError> {
        self.begin_delete(id)?.wait()
    }

    /// Removes a log from the store, and does not wait for the disk. A crash may bring the log
    /// back until the deletion has ended.
    pub fn begin_delete(&self, id: TopicIdPartition) -> Result<PendingDeletion, LogError> {
        self.remove(id, Op::Delete)
    }

    /// Moves a log's files out of the store and keeps them; returns their path. The log can be
    /// created again. Blocks.
    pub fn set_aside(&self, id: TopicIdPartition) -> Result<PathBuf, LogError> {
        self.keep_in(&self.shared.dirs.stray, id)
    }

    /// Removes a damaged log from the store and keeps its files; returns their path. From now on
    /// [`LogStore::damage`] contains it, also after a restart. Blocks.
    pub fn quarantine(&self, id: TopicIdPartition, why: &str) -> Result<PathBuf, LogError> {
        self.shared.damage.note(&self.shared, id, why)?;
        self.keep_in(&self.shared.dirs.quarantine, id)
    }

    /// Like [`LogStore::quarantine`], for a log that has records which its partition has lost.
    pub fn quarantine_with_loss(
        &self,
        id: TopicIdPartition,
        loss: &Loss,
    ) -> Result<PathBuf, LogError> {
        let log = self.get(id).ok_or(LogError::Gone { id })?;
        // It moves with the folder, so no crash leaves the records there unannounced.
        loss.write(&*self.shared.disk, log.dir())?;
        self.quarantine(id, &loss.why)
    }

    fn keep_in(&self, dir: &Path, id: TopicIdPartition) -> Result<PathBuf, LogError> {
        let path = set_aside::free_name(&self.shared, dir, &id.to_string())?;
        let bytes = self.get(id).ok_or(LogError::Gone { id })?.size_bytes();
        let root = &self.shared.dirs.root;
        let kept = path.strip_prefix(root).unwrap_or(&path).to_string_lossy();
        self.remove(id, Op::SetAside(kept.into_owned()))?.wait()?;
        // An operator may remove the directory before the collector has seen it there.
        self.shared.retained.note_released(bytes);
        Ok(path)
    }

    fn remove(&self, id: TopicIdPartition, op: Op) -> Result<PendingDeletion, LogError> {
        let (done, outcome) = Done::new(&self.shared);
        let mut logs = self.logs.write();
        match logs.get(&id) {
            Some(log) => log.leave(op, Some(done))?,
            None => done.tell(Ok(())),
        }
        logs.remove(&id);
        Ok(PendingDeletion(outcome))
    }

    /// Runs a small write to the store's file system. If that is full, the write gets the reserve.
    pub fn with_reserve<T>(&self, write: impl FnMut() -> std::io::Result<T>) -> std::io::Result<T> {
        self.shared.room.reserve.spend_on(write)
    }

    /// The free space of the store's file system, in bytes.
    ///
    /// # Errors
    /// One that [`LogError::is_not_found`] if the store was removed.
    pub fn free_space(&self) -> Result<u64, LogError> {
        let Shared { disk, dirs, .. } = &*self.shared;
        let free = disk.free_space(&dirs.journal);
        free.or_log("get the free space of", &dirs.journal)
    }

    /// Raises [`StoreConfig::format`].
    pub fn allow_format(&self, format: StoreFormat) {
        self.shared.allow_format(format);
    }

    /// Removes the garbage in retained journal files now, and notes the segments that have lost
    /// extents. Blocks.
    pub fn collect_garbage(&self) -> Result<(), LogError> {
        self.collector.run(&self.shared, Collector::collect_now)
    }

    /// Has the garbage collector look soon, because the disk is filling up.
    pub fn request_collection(&self) {
        self.shared.retained.released.set();
    }

    /// An eraser of the records that were removed from this store's logs.
    pub fn eraser(&self) -> Eraser {
        Eraser::new(self.shared.clone(), self.collector.clone())
    }

    /// A compactor of this store's logs. Several may run at once, on different logs.
    pub fn compactor(&self) -> Compactor {
        Compactor::new(self.shared.clone())
    }

    /// The number of bytes that wait for the journal now.
    pub fn queued_bytes(&self) -> usize {
        self.shared.journal.bytes()
    }

    /// The number of the journal's commit that waits for the disk, unless the disk is full.
    pub fn pending_commit(&self) -> Option<u64> {
        let shared = &self.shared;
        let waits = shared.is_committing.load(Ordering::Relaxed) && !shared.room.is_awaited();
        waits.then(|| shared.counters.syncs.load(Ordering::Relaxed))
    }

    pub fn commit_totals(&self) -> CommitTotals {
        *self.shared.commit_totals.lock()
    }

    /// From now on, `observer` learns how long each group of changes took to be written to the
    /// journal and synced. It runs on the journal's thread. Only the first observer counts.
    pub fn observe_commits(&self, observer: impl Fn(Duration) + Send + Sync + 'static) {
        let _ = self
            .shared
            .commit_observer
            .set(CommitObserver(Box::new(observer)));
    }

    /// Requests a checkpoint without waiting for it.
    pub fn request_checkpoint(&self) {
        self.shared.bell.request();
    }

    pub fn stats(&self) -> StoreStats {
        let counters = &self.shared.counters;
        let applied = self.shared.lanes.applied().0;
        let journal_end = self.shared.journal_end.load(Ordering::Acquire);
        StoreStats {
            syncs: counters.syncs.load(Ordering::Relaxed),
            appends: counters.appends.load(Ordering::Relaxed),
            appended_bytes: counters.appended_bytes.load(Ordering::Relaxed),
            max_group: counters.max_group.load(Ordering::Relaxed),
            checkpoints: counters.checkpoints.load(Ordering::Relaxed),
            cached_bytes: self.shared.cached_bytes.load(Ordering::Relaxed),
            queued_bytes: self.queued_bytes() as u64,
            backlog_bytes: journal_end.saturating_sub(applied),
            journal_bytes: journal_end.saturating_sub(self.shared.trim_to.load(Ordering::Acquire)),
            open_files: self.shared.handles.open_files() as u64,
            awaits_room: self.shared.room.is_awaited(),
            awaits_checkpoint: self.shared.awaits_checkpoint.load(Ordering::Relaxed),
            compactions: counters.compactions.load(Ordering::Relaxed),
            compacted_away_bytes: counters.compacted_away_bytes.load(Ordering::Relaxed),
            retained_bytes: counters.retained_bytes.load(Ordering::Relaxed),
            collector_copied_bytes: counters.collector_copied_bytes.load(Ordering::Relaxed),
        }
    }

    /// Makes all appends durable, writes a checkpoint and ends the units. The next start has
    /// nothing to replay. Further calls do nothing.
    pub fn shutdown(&self) -> Result<(), LogError> {
        let Some(units) = self.units.lock().take() else {
            return Ok(());
        };
        // If the disk is full, the next start takes the rest from the journal.
        self.shared.room.close();
        self.shared.journal.close();
        self.shared.retained.released.set();
        units.collector.into_iter().for_each(Started::join);
        units.journal.join();
        self.shared.lanes.close();
        units.lanes.into_iter().for_each(Started::join);
        self.shared.bell.stop();
        units.maintenance.join();
        if self.shared.failure().is_some() {
            return Err(self.shared.why_closed());
        }
        for log in self.shared.catalog.lock().values() {
            log.save_active_index()?;
        }
        maintenance::checkpoint(&self.shared)?;
        self.shared.remove_discarded();
        let mut wal = units.wal.lock();
        wal.trim(WalPosition(self.shared.trim_to.load(Ordering::Acquire)))
    }
}

impl Drop for LogStore {
    /// Ends the units without waiting for queued changes. Changes that are not durable may be lost.
    fn drop(&mut self) {
        if let Some(units) = self.units.lock().take() {
            self.shared.room.close();
            drop(self.shared.journal.abort());
            self.shared.retained.released.set();
            units.collector.into_iter().for_each(Started::join);
            units.journal.join();
            self.shared.lanes.abort();
            units.lanes.into_iter().for_each(Started::join);
            self.shared.bell.stop();
            units.maintenance.join();
        }
        // Breaks the reference cycle between the catalog and the logs.
        self.shared.catalog.lock().clear();
    }
}

/// Turns the panic of a unit into a failure of storage. Otherwise the other units would wait for it
/// forever.
struct PanicWatch<U> {
    unit: U,
    name: &'static str,
    shared: Arc<Shared>,
    /// The observers to tell if this unit is the one that reports failures.
    observers: Option<Arc<Observers>>,
}

impl<U: Unit> Unit for PanicWatch<U> {
    fn step(&mut self) -> Next {
        if let Ok(next) = catch_unwind(AssertUnwindSafe(|| self.unit.step())) {
            return next;
        }
        self.shared.fail(LogError::Panicked { thread: self.name });
        if let (Some(observers), Some(error)) = (&self.observers, self.shared.failure()) {
            drop(self.shared.journal.abort());
            observers.tell_failure(error.clone());
        }
        Next::Never
    }
}

fn start(
    shared: &Arc<Shared>,
    name: &'static str,
    signal: &Arc<Signal>,
    unit: impl Unit,
    observers: Option<Arc<Observers>>,
) -> Result<Started, LogError> {
    let watched = PanicWatch {
        unit,
        name,
        shared: shared.clone(),
        observers,
    };
    Started::start(&shared.config.scheduler, name, signal.clone(), watched)
        .or_log("start a thread for", &shared.dirs.root)
}

#[cfg(test)]
mod tests;
