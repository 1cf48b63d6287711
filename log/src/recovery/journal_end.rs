//! Detects a journal that has lost its end. In the journal itself, a write torn by a crash looks
//! the same as damage to the last writes. But segments contain only what was durable in the
//! journal. If a segment has the batch that would come next in a log, the journal has lost it, and
//! possibly records of other logs that only this broker has acknowledged.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ottla_model::batch::{BatchHeader, HEADER_BYTES, validate_stored_batch};
use ottla_model::{Offset, TopicIdPartition};
use parking_lot::Mutex;

use super::fold::Folded;
use crate::disk::{Disk, OpenMode};
use crate::error::{IoContext as _, LogError, is_of_the_file};
use crate::segment::{base_of, last_extent, log_path};
use crate::shared::Dirs;
use crate::wal::{FilePlace, WalReach};

/// The largest batch that is read.
const BATCH_BYTES_MAX: usize = ottla_model::limits::BATCH_BYTES_MAX + HEADER_BYTES;

/// Looks for batches that the journal has lost, on several threads. Changes nothing.
///
/// # Errors
/// [`LogError::Corrupt`] if there are any.
pub(super) fn check(
    disk: &dyn Disk,
    dirs: &Dirs,
    logs: &BTreeMap<TopicIdPartition, Folded>,
    journal: &WalReach,
    threads: usize,
) -> Result<(), LogError> {
    let work = Mutex::new(logs.iter());
    let ended = Mutex::new(Ok(()));
    let run = || {
        while ended.lock().is_ok() {
            let Some((id, log)) = work.lock().next() else {
                return;
            };
            if let Err(error) = check_log(disk, dirs, *id, log, journal) {
                *ended.lock() = Err(error);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads.clamp(1, logs.len().max(1)) {
            scope.spawn(run);
        }
        run();
    });
    ended.into_inner()
}

/// Logs without entries in the journal are checked too: it may have lost all of them.
fn check_log(
    disk: &dyn Disk,
    dirs: &Dirs,
    id: TopicIdPartition,
    log: &Folded,
    journal: &WalReach,
) -> Result<(), LogError> {
    // After a truncation, old bytes may follow the end of the log.
    if log.has_past || log.damage.is_some() {
        return Ok(());
    }
    let (path, at) = match find_lost(disk, &dirs.of(id), log, journal) {
        Ok(Some(found)) => found,
        Ok(None) => return Ok(()),
        // If the log needs this file, that log counts as damaged, and no other.
        Err(LogError::Io { source, .. }) if is_of_the_file(&source) => return Ok(()),
        Err(error) => return Err(error),
    };
    let what = format!(
        "the journal has lost its end: the batch of {id} at byte {at} of {} is not in it",
        path.display()
    );
    Err(LogError::corrupt(&journal.end_file, journal.end_byte, what))
}

/// The batch that would come next in the log, and its position. Other batches after the end prove
/// nothing about the journal: a file may be in the wrong place.
fn find_lost(
    disk: &dyn Disk,
    dir: &Path,
    log: &Folded,
    journal: &WalReach,
) -> Result<Option<(PathBuf, u64)>, LogError> {
    let bases = disk.list(dir).or_log("list", dir)?;
    let bases = bases
        .iter()
        .filter_map(|entry| base_of(&dir.join(&entry.name)));
    let Some(base) = bases.filter(|base| *base <= log.log_end).max() else {
        return Ok(None);
    };
    let path = log_path(dir, base);
    let end = FilePlace {
        file: journal.end_number,
        at: journal.end_byte,
        wal: journal.tag,
    };
    let last = last_extent(disk, &path).or_log("read the extents of", &path)?;
    if let Some(lost) = last.filter(|it| it.place.wal.matches(end.wal) && it.place >= end) {
        return Ok(Some((path, lost.position)));
    }
    let at = explained_bytes(log, base);
    let file = disk.open(&path, OpenMode::Existing);
    let file = file.or_log("open", &path)?;
    if file.size().or_log("get the size of", &path)? <= at {
        return Ok(None);
    }
    let mut header = [0; HEADER_BYTES];
    let read = file.read_at(&mut header, at).or_log("read", &path)?;
    let Some(header) = BatchHeader::decode(&header[..read]) else {
        return Ok(None);
    };
    if header.size > BATCH_BYTES_MAX || header.base_offset != log.log_end {
        return Ok(None);
    }
    let mut bytes = vec![0; header.size];
    let read = file.read_at(&mut bytes, at).or_log("read", &path)?;
    let is_whole = read == bytes.len() && validate_stored_batch(&bytes).is_ok();
    Ok(is_whole.then_some((path, at)))
}

/// The size of the last segment according to the checkpoint and the journal, if it begins at
/// `base`.
fn explained_bytes(log: &Folded, base: Offset) -> u64 {
    let kept = log.kept.as_ref().and_then(|kept| {
        let segment = kept.segments.last()?;
        (segment.base == base).then_some(segment.bytes)
    });
    let appended = log.appends.iter().flat_map(|piece| &piece.metas);
    let appended = appended
        .filter(|meta| meta.base >= base)
        .map(|meta| meta.size as u64);
    kept.unwrap_or(0) + appended.sum::<u64>()
}
