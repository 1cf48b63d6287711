//! What a start moves out of the way, and keeps: a store or a log of which nothing certain is
//! known, and directories that belong to no log.

use std::collections::BTreeSet;
use std::path::Path;

use ottla_model::TopicIdPartition;

use super::{Damaged, Logs};
use crate::checkpoint::Checkpoint;
use crate::disk::create_dir_durably;
use crate::error::{IoContext as _, LogError};
use crate::segment::segments_with_extents;
use crate::set_aside::free_name;
use crate::shared::{Dirs, Shared};

/// Notes that all logs are lost and moves the whole store to the quarantine, so that recovery finds
/// an empty one.
pub(super) fn set_store_aside(shared: &Shared, why: &str) -> Result<(), LogError> {
    let dirs = &shared.dirs;
    shared.damage.note_all(shared, why)?;
    let target = free_name(shared, &dirs.quarantine, "store")?;
    create_dir_durably(&*shared.disk, &target)?;
    tracing::error!(why, kept = %target.display(), "the store is corrupt; all its logs start empty");
    move_logs_with_extents(shared, &target)?;
    let [checkpoint, copy] = Checkpoint::paths(&dirs.root);
    for path in [
        &copy,
        &checkpoint,
        &dirs.journal,
        &dirs.partitions,
        &dirs.retained,
    ] {
        let name = path.file_name().unwrap_or_default();
        shared.move_away(path, &target.join(name))?;
    }
    for dir in [&target, &dirs.root] {
        shared.disk.sync_dir(dir).or_log("sync", dir)?;
    }
    shared.retained.load()?;
    create_dir_durably(&*shared.disk, &dirs.partitions)
}

/// Moves the logs that were set aside and have extents to `store`, where their journal files go.
fn move_logs_with_extents(shared: &Shared, store: &Path) -> Result<(), LogError> {
    let (disk, from, to) = (&*shared.disk, &shared.dirs, Dirs::new(store));
    for (from, to) in [(&from.stray, &to.stray), (&from.quarantine, &to.quarantine)] {
        for log in disk.list(from).or_log("list", from)? {
            let dir = from.join(&log.name);
            if !segments_with_extents(disk, &dir)
                .or_log("list", &dir)?
                .is_empty()
            {
                create_dir_durably(disk, to)?;
                shared.move_away(&dir, &to.join(&log.name))?;
                for dir in [to, from] {
                    disk.sync_dir(dir).or_log("sync", dir)?;
                }
            }
        }
    }
    Ok(())
}

/// Notes damaged logs, then moves their files aside. Both are durable before new logs take their
/// place.
pub(super) fn quarantine(shared: &Shared, damaged: &Damaged) -> Result<(), LogError> {
    if damaged.is_empty() {
        return Ok(());
    }
    let dirs = &shared.dirs;
    for (id, why) in damaged {
        let target = free_name(shared, &dirs.quarantine, &id.to_string())?;
        shared.damage.note(shared, *id, why)?;
        shared.move_away(&dirs.of(*id), &target)?;
        tracing::error!(%id, why, kept = %target.display(), "a log is corrupt; it starts empty");
    }
    for dir in [&dirs.quarantine, &dirs.partitions] {
        shared.disk.sync_dir(dir).or_log("sync", dir)?;
    }
    Ok(())
}

/// Sets directories aside that neither the checkpoint nor the journal knows.
pub(super) fn set_strays_aside(shared: &Shared, logs: &Logs) -> Result<(), LogError> {
    let dir = &shared.dirs.partitions;
    let known: BTreeSet<String> = logs.keys().map(TopicIdPartition::to_string).collect();
    for entry in shared.disk.list(dir).or_log("list", dir)? {
        let name = entry.name.to_string_lossy();
        if known.contains(&*name) {
            continue;
        }
        let target = free_name(shared, &shared.dirs.stray, &name)?;
        let path = dir.join(&entry.name);
        tracing::warn!(path = %path.display(), kept = %target.display(), "a directory belongs to no log of this store; it was moved");
        shared.move_away(&path, &target)?;
    }
    Ok(())
}

/// Files that were set aside stay as long as their topic, so the operator must know of them.
pub(super) fn tell_what_is_kept(shared: &Shared) -> Result<(), LogError> {
    for dir in [&shared.dirs.stray, &shared.dirs.quarantine] {
        let kept = shared.disk.list(dir).or_log("list", dir)?.len();
        if kept > 0 {
            tracing::warn!(path = %dir.display(), kept, "this directory holds files that were set aside; remove them when they are no longer needed");
        }
    }
    Ok(())
}
