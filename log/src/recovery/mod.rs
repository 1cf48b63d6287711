//! Opens a store: reads the checkpoint, sums up the journal since then, and brings the files of
//! each log to that state, several logs at a time.

mod aside;
mod fold;
mod journal_end;
mod placed;
mod rebuild;
mod salvage;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ottla_model::{Offset, TopicIdPartition};
use parking_lot::Mutex;

use crate::checkpoint::{Checkpoint, Loaded, VERSION_WITH_EXTENTS, VERSION_WITH_FINGERPRINTS};
use crate::disk::{Disk, create_dir_durably, is_want_of_room};
use crate::entry::{Op, decode, encode};
use crate::error::{IoContext as _, LogError};
use crate::partition::{PartitionLog, Physical};
use crate::planted::{self, Bug};
use crate::shared::{Dirs, Shared};
use crate::store::StoreFormat;
use crate::store::maintenance::empty_checkpoint;
use crate::wal::{Wal, WalConfig, WalFrame, WalPosition, WalReach, WalTag};
use aside::{quarantine, set_store_aside, set_strays_aside, tell_what_is_kept};
pub(crate) use fold::{Fold, Folded};
use rebuild::{Rebuild, rebuild};

/// A small disk keeps most of its space for records.
const DISK_BYTES_PER_RESERVE: u64 = 20;

/// The result of recovery.
pub(crate) struct Recovered {
    pub wal: Wal,
    pub logs: BTreeMap<TopicIdPartition, Arc<PartitionLog>>,
    /// Whether the journal refers to placed batches.
    pub has_placed: bool,
    /// Where the journal ended before this start.
    pub found_end: WalPosition,
}

/// Brings every log to its durable state. Corrupt segments are noted, and a corrupt journal is read
/// as far as it is intact. Without a checkpoint the contents of the logs are unknown, so the whole
/// store is set aside.
pub(crate) fn recover(shared: &Arc<Shared>) -> Result<Recovered, LogError> {
    prepare_directories(shared)?;
    shared.damage.load(shared)?;
    shared.retained.load()?;
    match recover_logs(shared, shared.config.must_exist) {
        Err(damage @ LogError::Corrupt { .. }) => {
            set_store_aside(shared, &damage.to_string())?;
            recover_logs(shared, false)
        }
        recovered => recovered,
    }
}

fn recover_logs(shared: &Arc<Shared>, must_exist: bool) -> Result<Recovered, LogError> {
    let loaded = load_checkpoint(shared)?;
    let has_checkpoint = loaded.checkpoint.is_some();
    let checkpoint = loaded.checkpoint.unwrap_or_default();
    if let Some(fault) = loaded.fault {
        tracing::warn!(%fault, "one file of the checkpoint is corrupt; the other one is used");
    }
    if checkpoint.version >= VERSION_WITH_FINGERPRINTS {
        shared.allow_format(StoreFormat::Fingerprints);
    }
    if checkpoint.version == VERSION_WITH_EXTENTS
        || checkpoint.has_extents()
        || shared.retained.are_used()
    {
        shared.allow_format(StoreFormat::Extents);
        shared.retained.begin_use()?;
        shared.retained.suspect_loss();
    }
    shared
        .trim_to
        .store(checkpoint.position.0, Ordering::Release);
    // A new journal would use the numbers of the retained files again.
    let needs_journal = has_checkpoint || must_exist || shared.retained.are_used();
    let replayed = match replay_journal(shared, checkpoint, needs_journal) {
        Err(damage @ LogError::Corrupt { .. }) if has_checkpoint => {
            return salvage::recover(shared, &damage);
        }
        replayed => replayed?,
    };
    if !loaded.are_files_equal {
        complete_checkpoint(shared)?;
    }
    let Replayed {
        mut wal,
        mut fold,
        has_placed,
    } = replayed;
    if shared.retained.are_used() {
        let (logs, least) = (fold.logs.values_mut(), shared.extent_bytes_min());
        logs.for_each(|log| log.choose_extents(&wal, least));
    }
    let found_end = wal.end();
    let (mut logs, damaged) = rebuild_store(shared, fold)?;
    restart_damaged(&mut wal, &damaged)?;
    publish(shared, &mut logs, &damaged, wal.end());
    Ok(Recovered {
        wal,
        logs,
        has_placed,
        found_end,
    })
}

fn load_checkpoint(shared: &Shared) -> Result<Loaded, LogError> {
    let Shared { disk, dirs, .. } = shared;
    let journal_id = Wal::stored_id(&**disk, &dirs.journal);
    Checkpoint::load(&**disk, &dirs.root, journal_id, &mut || {
        shared.next_number()
    })
}

/// Writes both files of the checkpoint, because the store is new or one of them is not current.
fn complete_checkpoint(shared: &Shared) -> Result<(), LogError> {
    let checkpoint = load_checkpoint(shared)?.checkpoint;
    let checkpoint = checkpoint.unwrap_or_else(|| empty_checkpoint(shared));
    match checkpoint.save(&*shared.impatient_disk, &shared.dirs.root) {
        // A broker must be able to start on a full disk.
        Err(LogError::Io { source, .. }) if is_want_of_room(&source) => Ok(()),
        saved => saved,
    }
}

/// An intact journal, and what it says.
struct Replayed {
    wal: Wal,
    fold: Fold,
    has_placed: bool,
}

/// Sums up the journal. Changes no log.
///
/// # Errors
/// [`LogError::Corrupt`] if the journal is damaged or lacks entries.
fn replay_journal(
    shared: &Shared,
    checkpoint: Checkpoint,
    must_exist: bool,
) -> Result<Replayed, LogError> {
    let (Shared { disk, dirs, .. }, position) = (shared, checkpoint.position);
    let stored_id = Wal::stored_id(&**disk, &dirs.journal);
    let is_foreign = checkpoint
        .journal_id
        .is_some_and(|id| Some(id) != stored_id);
    if is_foreign || must_exist && stored_id.is_none() {
        let what = "the journal's identity is missing, or is not that of this store";
        return Err(LogError::corrupt(&Wal::id_path(&dirs.journal), 0, what));
    }
    let mut fold = Fold::new(checkpoint);
    let config = journal_config(shared, shared.config.journal_id_if_new);
    let check = |reach: &WalReach| check_reach(dirs, position, reach);
    let visit = &mut |frame| replay(&dirs.journal, &mut fold, &frame);
    let mut wal = Wal::open_visiting(disk.clone(), &dirs.journal, config, &check, visit)?;
    set_journal_id(shared, wal.id());
    if shared.retained.are_used() && !planted::in_disk(&**disk, Bug::RetainedFileRecycled) {
        // Only the garbage collector finds out which of them hold extents.
        wal.retain_present_files(&dirs.retained)?;
    }
    let torn = placed::check(&**disk, dirs, &mut fold)?;
    let has_placed = !torn.is_empty() || fold.logs.values().any(Folded::has_placed);
    if !torn.is_empty() {
        fold = Fold::new(load_checkpoint(shared)?.checkpoint.unwrap_or_default()).without(torn);
        let visit = &mut |frame| replay(&dirs.journal, &mut fold, &frame);
        Wal::look(&**disk, &dirs.journal, visit)?;
    }
    let threads = shared.recovery_threads();
    journal_end::check(&**disk, dirs, &fold.logs, &wal.reach(), threads)?;
    open_file_system(shared)?;
    Ok(Replayed {
        wal,
        fold,
        has_placed,
    })
}

fn journal_config(shared: &Shared, id_if_new: u64) -> WalConfig {
    WalConfig {
        file_bytes: shared.config.journal_file_bytes,
        spare_files: shared.config.journal_spare_files,
        preparing: shared.config.journal_preparing,
        ..WalConfig::new(id_if_new)
    }
}

fn set_journal_id(shared: &Shared, id: u64) {
    shared.journal_id.store(id, Ordering::Release);
    shared.retained.set_journal_tag(WalTag::of_id(id));
}

/// Brings the files of all logs to the state that the journal describes.
fn rebuild_store(shared: &Arc<Shared>, fold: Fold) -> Result<(Logs, Damaged), LogError> {
    if fold.has_remains {
        shared.removals.note();
    }
    for (id, folded) in fold.ended {
        end_log(shared, id, folded, fold.placed_durable)?;
    }
    let (logs, damaged) = rebuild_all(shared, fold.logs, fold.placed_durable)?;
    quarantine(shared, &damaged)?;
    set_strays_aside(shared, &logs)?;
    tell_what_is_kept(shared)?;
    clear_compacting(shared)?;
    Ok((logs, damaged))
}

/// Hands the logs to the store's units, with an empty one in place of each that was set aside.
fn publish(shared: &Arc<Shared>, logs: &mut Logs, damaged: &Damaged, end: WalPosition) {
    for (id, _) in damaged {
        let mut physical = Physical::empty(Offset::ZERO);
        physical.applied = end;
        let settings = shared.config.default_settings;
        logs.insert(*id, PartitionLog::new(shared, *id, physical, settings));
    }
    shared.journal_end.store(end.0, Ordering::Release);
    shared.lanes.start_at(end);
    *shared.catalog.lock() = logs.clone();
}

fn prepare_directories(shared: &Shared) -> Result<(), LogError> {
    let dirs = &shared.dirs;
    // Names may have changed without a sync before the last process ended.
    dirs.all().into_iter().for_each(|dir| shared.mark_dir(dir));
    let disk = &shared.disk;
    if disk
        .exists(&dirs.discarded)
        .or_log("check for", &dirs.discarded)?
    {
        disk.remove_dir_all(&dirs.discarded)
            .or_log("remove", &dirs.discarded)?;
    }
    for dir in dirs.all() {
        create_dir_durably(&**disk, dir)?;
    }
    let total_bytes = disk.total_space(&dirs.root).unwrap_or(u64::MAX);
    let bytes = (shared.config.reserve_bytes).min(total_bytes / DISK_BYTES_PER_RESERVE);
    let path = dirs.root.join("reserve");
    if bytes > 0
        && let Err(error) = shared
            .room
            .reserve
            .open(&*shared.impatient_disk, &path, bytes)
    {
        tracing::warn!(path = %path.display(), %error, "cannot hold space for a full disk");
    }
    Ok(())
}

/// Before any log is written to, so that the notes cover everything that is lost.
fn open_file_system(shared: &Shared) -> Result<(), LogError> {
    let file = Wal::id_path(&shared.dirs.journal);
    match shared.disk.file_system(&file, &shared.dirs.all()) {
        // If the whole store was set aside, this note exists already.
        Ok(found) => drop(shared.file_system.set(found)),
        Err(error) if error.kind() == std::io::ErrorKind::Unsupported => {}
        failed => drop(failed.or_log("open", &file)?),
    }
    Ok(())
}

/// Sums up the journal without opening it for writing. Changes nothing.
///
/// # Errors
/// [`LogError::Corrupt`] if the journal is damaged, lacks entries that the checkpoint needs, or has
/// lost its end.
pub(crate) fn look_at_journal(
    disk: &dyn Disk,
    dirs: &Dirs,
    fold: &mut Fold,
) -> Result<(), LogError> {
    let dir = &dirs.journal;
    let needed = fold.needed_from();
    let there = match disk.exists(dir).or_log("check for", dir)? {
        true => Wal::look(disk, dir, &mut |frame| replay(dir, fold, &frame))?,
        false => WalReach::none(dir),
    };
    check_reach(dirs, needed, &there)?;
    journal_end::check(disk, dirs, &fold.logs, &there, 1)?;
    placed::verify(disk, dirs, fold)
}

fn replay(journal: &Path, fold: &mut Fold, frame: &WalFrame) -> Result<(), LogError> {
    let behind = Wal::position_after(frame.position, frame.payload.len());
    let Some((id, entry)) = decode(&frame.payload) else {
        // The frame's checksum is right, so the bytes are what was written.
        let what = format!(
            "the entry at position {} has an unknown kind",
            frame.position.0
        );
        let path = journal.to_owned();
        return Err(LogError::Newer { path, what });
    };
    fold.replay(id, entry, behind);
    Ok(())
}

/// Whether the journal continues where the checkpoint ends.
fn check_reach(dirs: &Dirs, checkpoint: WalPosition, journal: &WalReach) -> Result<(), LogError> {
    let Range { start, end } = journal.positions;
    if start <= checkpoint && checkpoint <= end {
        return Ok(());
    }
    // The journal of a store without a checkpoint begins at this position.
    if checkpoint == WalPosition::default() {
        let what = format!(
            "the checkpoint is missing, but the journal begins at position {}",
            start.0
        );
        return Err(LogError::corrupt(
            &Checkpoint::paths(&dirs.root)[0],
            0,
            what,
        ));
    }
    if checkpoint < start {
        let what = format!(
            "the journal begins at position {}, but the checkpoint needs it from position {} on",
            start.0, checkpoint.0
        );
        return Err(LogError::corrupt(&dirs.journal, 0, what));
    }
    let what = format!(
        "the journal ends at position {}, but the checkpoint contains it up to position {}",
        end.0, checkpoint.0
    );
    Err(LogError::corrupt(&journal.end_file, journal.end_byte, what))
}

/// Completes the deletion or the setting aside of a log that is in the journal.
fn end_log(
    shared: &Arc<Shared>,
    id: TopicIdPartition,
    folded: Folded,
    placed_durable: WalPosition,
) -> Result<(), LogError> {
    let dir = shared.dirs.of(id);
    let Some(kept) = folded.set_aside.clone() else {
        return shared.discard(&dir);
    };
    let target = shared.dirs.root.join(kept);
    if shared.disk.exists(&target).or_log("check for", &target)? {
        return Ok(());
    }
    match rebuild(shared, id, folded, placed_durable) {
        Ok(log) => log.apply_set_aside(&target),
        Err(Rebuild::Damaged(why)) => {
            tracing::warn!(%id, why, "a log that is set aside is corrupt");
            shared.move_away(&dir, &target).map(|_| ())
        }
        Err(Rebuild::Failed(error)) => Err(error),
    }
}

type Damaged = Vec<(TopicIdPartition, String)>;
type Logs = BTreeMap<TopicIdPartition, Arc<PartitionLog>>;

fn rebuild_all(
    shared: &Arc<Shared>,
    folded: BTreeMap<TopicIdPartition, Folded>,
    placed_durable: WalPosition,
) -> Result<(Logs, Damaged), LogError> {
    let threads = shared.recovery_threads().clamp(1, folded.len().max(1));
    let work = Mutex::new(folded.into_iter());
    let results = Mutex::new((Logs::new(), Damaged::new(), None));
    let run = || {
        loop {
            let Some((id, folded)) = work.lock().next() else {
                return;
            };
            let rebuilt = rebuild(shared, id, folded, placed_durable);
            let mut results = results.lock();
            match rebuilt {
                Ok(log) => drop(results.0.insert(id, log)),
                Err(Rebuild::Damaged(why)) => results.1.push((id, why)),
                Err(Rebuild::Failed(error)) => {
                    results.2.get_or_insert(error);
                    return;
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads {
            scope.spawn(run);
        }
        run();
    });
    let (logs, mut damaged, failed) = results.into_inner();
    damaged.sort();
    match failed {
        Some(error) => Err(error),
        None => Ok((logs, damaged)),
    }
}

/// Removes unfinished compacted files, which the journal does not mention.
fn clear_compacting(shared: &Shared) -> Result<(), LogError> {
    let dir = &shared.dirs.compacting;
    for entry in shared.disk.list(dir).or_log("list", dir)? {
        let path = dir.join(&entry.name);
        shared.disk.unlink(&path).or_log("remove", &path)?;
    }
    Ok(())
}

/// Writes to the journal that damaged logs begin again, before anything is appended to them.
fn restart_damaged(wal: &mut Wal, damaged: &Damaged) -> Result<(), LogError> {
    for (id, _) in damaged {
        let payload: Vec<Bytes> = encode(*id, &Op::Restart(Offset::ZERO));
        wal.append(&[&payload])?;
    }
    wal.sync()
}
