//! Checkpoints: syncs what the lane has written, records it, and releases the journal before it.
//! Also removes discarded files.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::checkpoint::Checkpoint;
use crate::disk::{DiskFile, OpenMode};
use crate::error::{IoContext as _, LogError};
use crate::partition::PartitionLog;
use crate::planted::{self, Bug};
use crate::shared::{Dirty, DirtyFile, Shared};
use crate::wal::WalPosition;

/// The number of files that a checkpoint syncs at a time. More would be slightly faster but would
/// delay the journal.
const SYNCED_TOGETHER: usize = 64;

/// Wakes the maintenance thread.
#[derive(Debug, Default)]
pub(super) struct Bell {
    state: Mutex<Rung>,
    rung: Condvar,
}

#[derive(Debug, Default, Clone, Copy)]
struct Rung {
    due: bool,
    requested: bool,
    stop: bool,
}

impl Bell {
    /// A checkpoint may be due.
    pub fn ring(&self) {
        self.state.lock().due = true;
        self.rung.notify_all();
    }

    /// Requests a checkpoint, due or not.
    pub fn request(&self) {
        self.state.lock().requested = true;
        self.rung.notify_all();
    }

    pub fn stop(&self) {
        self.state.lock().stop = true;
        self.rung.notify_all();
    }

    /// Waits for a signal or the timeout.
    fn wait(&self, patience: Duration) -> Woken {
        let mut state = self.state.lock();
        if !state.due && !state.requested && !state.stop {
            self.rung.wait_for(&mut state, patience);
        }
        let rung = std::mem::take(&mut *state);
        state.stop = rung.stop;
        match rung {
            Rung { stop: true, .. } => Woken::ToStop,
            Rung {
                due: true,
                requested: false,
                ..
            } => Woken::ByRing,
            _ => Woken::ToCheckpoint,
        }
    }
}

/// Why a wait ended.
enum Woken {
    /// A checkpoint may be due.
    ByRing,
    /// A checkpoint was requested, or the time has come.
    ToCheckpoint,
    ToStop,
}

/// Runs until the store stops or fails.
pub(super) fn run(shared: &Shared, bell: &Bell) {
    let patience = Duration::from_millis(shared.config.checkpoint_ms);
    loop {
        // The signal may be older than the last checkpoint, which covered some of the changes.
        let due = match bell.wait(patience) {
            Woken::ToStop => return,
            Woken::ByRing => shared.is_checkpoint_due(),
            Woken::ToCheckpoint => true,
        };
        if shared.failure().is_some() {
            return;
        }
        if due && let Err(error) = checkpoint(shared) {
            shared.fail(error);
            return;
        }
        shared.remove_discarded();
    }
}

/// Makes a checkpoint if anything has changed since the last one.
pub(super) fn checkpoint(shared: &Shared) -> Result<(), LogError> {
    let position = shared.applied.load(Ordering::Acquire);
    if position == shared.trim_to.load(Ordering::Acquire) {
        return Ok(());
    }
    let placed = shared.placed_bytes.load(Ordering::Relaxed);
    let logs: Vec<_> = shared.catalog.lock().values().cloned().collect();
    let outlines: BTreeMap<_, _> = logs
        .iter()
        .map(|log| (log.id(), log.lock().physical.outline()))
        .collect();
    // Taken after the logs' states, so that everything in these states is marked by now.
    let dirty = std::mem::take(&mut *shared.dirty.lock());
    make_durable(shared, &dirty)?;
    let position = WalPosition(position);
    let checkpoint = Checkpoint {
        position,
        logs: outlines,
    };
    checkpoint.save(&*shared.disk, &shared.dirs.root)?;
    for log in &logs {
        if let Some(outline) = checkpoint.logs.get(&log.id()) {
            log.was_checkpointed(outline);
        }
    }
    save_indexes(&logs);
    shared.trim_to.store(position.0, Ordering::Release);
    shared.placed_bytes.fetch_sub(placed, Ordering::Relaxed);
    shared.counters.checkpoints.fetch_add(1, Ordering::Relaxed);
    shared.journal.wake();
    Ok(())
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
        match shared.sync_dir(dir) {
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
            let open = open.unwrap_or_else(|| shared.disk.open(path, OpenMode::Existing));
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
