//! Checkpoints: syncs what the lanes have written, records it, and releases the journal before it.
//! Also removes discarded files.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::StoreFormat;
use crate::checkpoint::{
    Checkpoint, VERSION_PLAIN, VERSION_WITH_EXTENTS, VERSION_WITH_FINGERPRINTS,
};
use crate::disk::{DiskFile, OpenMode};
use crate::error::{IoContext as _, LogError};
use crate::partition::PartitionLog;
use crate::planted::{self, Bug};
use crate::shared::{Dirty, DirtyFile, Shared};
use crate::unit::{Next, Signal, Unit};
use crate::wal::WalPosition;

/// The number of files that a checkpoint syncs at a time. More would be slightly faster but would
/// delay the journal.
const SYNCED_TOGETHER: usize = 64;

/// Wakes [`Maintenance`].
#[derive(Debug, Default)]
pub(crate) struct Bell {
    state: Mutex<Rung>,
    pub signal: Arc<Signal>,
}

#[derive(Debug, Default, Clone, Copy)]
struct Rung {
    due: bool,
    requested: bool,
    deleted: bool,
    stop: bool,
}

impl Bell {
    /// A checkpoint may be due.
    pub fn ring(&self) {
        self.state.lock().due = true;
        self.signal.set();
    }

    /// Requests a checkpoint, due or not.
    pub fn request(&self) {
        self.state.lock().requested = true;
        self.signal.set();
    }

    /// A log was deleted. Its files need not wait for a checkpoint.
    pub fn deleted(&self) {
        self.state.lock().deleted = true;
        self.signal.set();
    }

    pub fn stop(&self) {
        self.state.lock().stop = true;
        self.signal.set();
    }
}

/// The unit that makes checkpoints.
pub(super) struct Maintenance {
    shared: Arc<Shared>,
    bell: Arc<Bell>,
    /// When a checkpoint is made even if none is due or requested.
    next_at: Instant,
    begun: Option<Begun>,
}

impl Maintenance {
    pub fn new(shared: Arc<Shared>, bell: Arc<Bell>) -> Maintenance {
        Maintenance {
            next_at: next_checkpoint_at(&shared),
            shared,
            bell,
            begun: None,
        }
    }
}

fn next_checkpoint_at(shared: &Shared) -> Instant {
    let interval = Duration::from_millis(shared.config.checkpoint_ms);
    shared.config.scheduler.now() + interval
}

impl Unit for Maintenance {
    fn step(&mut self) -> Next {
        let shared = &*self.shared;
        if shared.failure().is_some() {
            return Next::Never;
        }
        if let Some(begun) = self.begun.take() {
            if let Err(error) = begun.complete(shared) {
                shared.fail(error);
                return Next::Never;
            }
            shared.remove_discarded();
            return Next::Now;
        }
        let rung = std::mem::take(&mut *self.bell.state.lock());
        if rung.stop {
            return Next::Never;
        }
        let left = self
            .next_at
            .saturating_duration_since(shared.config.scheduler.now());
        if !rung.due && !rung.requested && !left.is_zero() {
            if rung.deleted {
                shared.remove_discarded();
                return Next::Now;
            }
            return Next::OnSignal(Some(left));
        }
        self.next_at = next_checkpoint_at(shared);
        // The signal may be older than the last checkpoint, which covered some of the changes.
        if rung.requested || !rung.due || shared.is_checkpoint_due() {
            self.begun = Begun::begin(shared);
        }
        if self.begun.is_none() {
            shared.remove_discarded();
        }
        Next::Now
    }
}

/// Makes a checkpoint if anything has changed since the last one.
pub(crate) fn checkpoint(shared: &Shared) -> Result<(), LogError> {
    Begun::begin(shared).map_or(Ok(()), |begun| begun.complete(shared))
}

/// The checkpoint of this store, without its logs.
pub(crate) fn empty_checkpoint(shared: &Shared) -> Checkpoint {
    let version = if shared.allows(StoreFormat::Fingerprints) {
        VERSION_WITH_FINGERPRINTS
    } else if shared.retained.are_used() {
        VERSION_WITH_EXTENTS
    } else {
        VERSION_PLAIN
    };
    Checkpoint {
        version,
        journal_id: Some(shared.journal_id.load(Ordering::Acquire)),
        has_remains: shared.removals.are_pending(),
        ..Checkpoint::default()
    }
}

/// A checkpoint whose content is fixed, and not durable yet. The logs go on changing meanwhile.
struct Begun {
    checkpoint: Checkpoint,
    logs: Vec<Arc<PartitionLog>>,
    dirty: Dirty,
}

impl Begun {
    /// `None` if nothing has changed since the last checkpoint.
    fn begin(shared: &Shared) -> Option<Begun> {
        let position = shared.lanes.applied().0;
        if position == shared.trim_to.load(Ordering::Acquire) {
            return None;
        }
        shared.retained.note_checkpoint();
        let logs: Vec<_> = shared.catalog.lock().values().cloned().collect();
        let outlines: BTreeMap<_, _> = logs
            .iter()
            .map(|log| (log.id(), log.lock().physical.outline()))
            .collect();
        // Taken after the logs' states, so that everything in these states is marked by now.
        let dirty = std::mem::take(&mut *shared.dirty.lock());
        let checkpoint = Checkpoint {
            position: WalPosition(position),
            logs: outlines,
            ..empty_checkpoint(shared)
        };
        Some(Begun {
            checkpoint,
            logs,
            dirty,
        })
    }

    fn complete(self, shared: &Shared) -> Result<(), LogError> {
        let checkpoint = self.checkpoint;
        make_durable(shared, &self.dirty)?;
        checkpoint.save(&*shared.disk, &shared.dirs.root)?;
        for log in &self.logs {
            if let Some(outline) = checkpoint.logs.get(&log.id()) {
                log.was_checkpointed(outline);
            }
        }
        save_indexes(&self.logs);
        shared
            .trim_to
            .store(checkpoint.position.0, Ordering::Release);
        shared.counters.checkpoints.fetch_add(1, Ordering::Relaxed);
        shared.journal.consumer.set();
        Ok(())
    }
}

/// Makes files and names durable: one by one or, if there are many, with a sync of the whole file
/// system. Each sync of a file makes the disk flush its cache and the file system write that file's
/// metadata.
fn make_durable(shared: &Shared, dirty: &Dirty) -> Result<(), LogError> {
    let count = dirty.files.len() + dirty.dirs.len();
    let whole = shared.file_system.get();
    if let Some(file_system) = whole.filter(|_| count >= shared.config.sync_whole_from) {
        by_portions(shared, &dirty.files, |file| file.wait_for_write_back())?;
        if planted::in_disk(&*shared.disk, Bug::WholeSyncLeftOut) {
            return Ok(());
        }
        return file_system.sync().or_log("sync", &shared.dirs.root);
    }
    by_portions(shared, &dirty.files, |file| file.sync_data())?;
    for dir in &dirty.dirs {
        match shared.sync_dir(dir.as_ref()) {
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Writes files back, some at a time. The write-back of a whole group starts before the first wait,
/// so that the file system commits their metadata together.
fn by_portions(
    shared: &Shared,
    files: &BTreeMap<u64, DirtyFile>,
    wait: impl Fn(&dyn DiskFile) -> io::Result<()>,
) -> Result<(), LogError> {
    let mut files = files.iter().peekable();
    while files.peek().is_some() {
        let mut portion = Vec::with_capacity(SYNCED_TOGETHER);
        for (serial, DirtyFile { path, .. }) in files.by_ref().take(SYNCED_TOGETHER) {
            // Opened past the bounded cache of handles: the segment may be about to be removed.
            let open = shared.handles.open_file(*serial).map(Ok);
            let open = open.unwrap_or_else(|| {
                Ok(Arc::new(
                    shared.handles.open_anew(path, OpenMode::Existing)?,
                ))
            });
            match open.or_log("open", path) {
                Ok(file) => {
                    file.start_write_back(0, 0).or_log("write", path)?;
                    portion.push((file, path));
                }
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        for (file, path) in portion {
            shared.syncs.run(path, || wait(&*file))?;
        }
    }
    Ok(())
}

/// Updates index files, so that the next start reads no more of the segments than of the journal.
fn save_indexes(logs: &[Arc<PartitionLog>]) {
    let (mut failed, mut why) = (0, None);
    for log in logs {
        if let Err(error) = log.save_index_progress() {
            failed += 1;
            why.get_or_insert(error);
        }
    }
    if let Some(error) = why {
        // The next start or the next reader reads the segment instead.
        tracing::warn!(
            partitions = failed,
            error = &error as &dyn std::error::Error,
            "could not save index files; the next start takes longer"
        );
    }
}
