//! Placed batches, of which a journal of version 0.2 or 0.3 has only the headers. They follow what
//! the checkpoint has of their log, in segments that begin where files begin. Recovery finds them
//! there, and makes them part of what the checkpoint has.
//!
//! A crash can tear those that were not synced. Then the log ends before them, and what the journal
//! says of it later is void: nobody was told of it. If later entries say that they were synced, the
//! log is damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IoSlice;
use std::path::Path;

use bytes::Bytes;
use ottla_model::batch::HEADER_BYTES;
use ottla_model::{Offset, TopicIdPartition};

use super::fold::{Fold, Folded, Piece};
use super::rebuild::{Rebuild, begun_segments};
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::error::{IoContext as _, LogError, is_of_the_file};
use crate::segment::{BatchMeta, Segment, SegmentIndex, check_batch, log_path};
use crate::shared::{Dirs, Shared};
use crate::wal::WalPosition;

/// Finds the place of each batch behind the checkpointed part of a log.
struct Places<'a> {
    begun: &'a BTreeSet<Offset>,
    /// The base and the size of the segment that the next batch continues.
    active: Option<(Offset, u64)>,
    /// Batches wholly below this offset are not needed: their segments may have been removed.
    needed_from: Offset,
}

impl Places<'_> {
    fn new<'a>(log: &Folded, begun: &'a BTreeSet<Offset>) -> Places<'a> {
        let bases = log.appends.iter().flat_map(|piece| &piece.metas);
        let bases = bases.map(|meta| meta.base);
        let is_below = |base: &Offset| *base <= log.log_start && begun.contains(base);
        let kept = log.kept.as_ref().and_then(|kept| kept.segments.last());
        let kept = kept.filter(|segment| begun.contains(&segment.base));
        let (active, needed_from) = match (bases.filter(is_below).last(), kept) {
            (Some(first), _) => (None, first),
            (None, Some(kept)) => (Some((kept.base, kept.bytes)), Offset::ZERO),
            // All segments were removed, and the next batch began one.
            (None, None) => (None, log.log_start),
        };
        Places {
            begun,
            active,
            needed_from,
        }
    }

    /// The segment of the next batch, and its position there; `None` if it is not needed.
    fn next(&mut self, meta: &BatchMeta) -> Option<(Offset, u64)> {
        if meta.next <= self.needed_from {
            return None;
        }
        let (base, at) = match self.active {
            Some((_, bytes)) if bytes > 0 && self.begun.contains(&meta.base) => (meta.base, 0),
            Some(active) => active,
            None => (meta.base, 0),
        };
        self.active = Some((base, at + meta.size as u64));
        Some((base, at))
    }
}

/// The files of one log, opened when they are needed.
struct Files<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    open: Option<(Offset, std::sync::Arc<dyn DiskFile>)>,
}

impl Files<'_> {
    fn get(&mut self, base: Offset, mode: OpenMode) -> Result<&dyn DiskFile, LogError> {
        if self.open.as_ref().is_none_or(|(open, _)| *open != base) {
            let path = log_path(self.dir, base);
            self.open = Some((base, self.disk.open(&path, mode).or_log("open", &path)?));
        }
        match &self.open {
            Some((_, file)) => Ok(&**file),
            None => unreachable!("the file was just opened"),
        }
    }

    /// The batch with this header, if it is there; only its header unless `whole`.
    fn read(
        &mut self,
        (base, at): (Offset, u64),
        header: &[u8],
        size: usize,
        whole: bool,
    ) -> Result<Option<Bytes>, LogError> {
        let path = log_path(self.dir, base);
        let mut bytes = vec![0; if whole { size } else { HEADER_BYTES }];
        let read = self.get(base, OpenMode::Existing).and_then(|file| {
            let read = file.read_at(&mut bytes, at);
            read.or_log("read", &path)
        });
        let read = match read {
            Err(LogError::Io { source, .. }) if is_of_the_file(&source) => 0,
            read => read?,
        };
        let is_there = read == bytes.len()
            && bytes.starts_with(header)
            && (!whole || check_batch(&path, at, &bytes).is_ok());
        Ok(is_there.then(|| Bytes::from(bytes)))
    }
}

/// The headers of a placed piece, each with what it says.
fn headers(piece: &Piece) -> impl Iterator<Item = (&[u8], &BatchMeta)> {
    piece.bytes.chunks(HEADER_BYTES).zip(&piece.metas)
}

fn missing(dir: &Path, base: Offset, at: u64, meta: &BatchMeta) -> String {
    let path = log_path(dir, base);
    format!(
        "{} has no whole batch of offset {} at byte {at}",
        path.display(),
        meta.base
    )
}

/// Looks for the placed batches of all logs. Notes the damage of those that lack some. Returns the
/// logs that a crash has torn, each with the journal position behind the first entry that is void.
pub(super) fn check(
    disk: &dyn Disk,
    dirs: &Dirs,
    fold: &mut Fold,
) -> Result<BTreeMap<TopicIdPartition, WalPosition>, LogError> {
    let durable = fold.placed_durable;
    let mut torn = BTreeMap::new();
    for (id, log) in &mut fold.logs {
        if log.damage.is_some() || !log.has_placed() {
            continue;
        }
        match find_missing(disk, &dirs.of(*id), log, durable, false)? {
            None => {}
            Some((behind, _)) if behind > durable => drop(torn.insert(*id, behind)),
            Some((_, what)) => log.damage = Some(what),
        }
    }
    Ok(torn)
}

/// Checks all placed batches that were synced, with their checksums. Changes no file. No part of a
/// torn append is required afterwards: an interrupted recovery may have removed it.
///
/// # Errors
/// [`LogError::Corrupt`] if one is missing or damaged.
pub(super) fn verify(disk: &dyn Disk, dirs: &Dirs, fold: &mut Fold) -> Result<(), LogError> {
    let durable = fold.placed_durable;
    for (id, log) in &mut fold.logs {
        if log.damage.is_some() || !log.has_placed() {
            continue;
        }
        let dir = dirs.of(*id);
        let Some((behind, what)) = find_missing(disk, &dir, log, durable, true)? else {
            continue;
        };
        if behind <= durable {
            return Err(LogError::corrupt(&dir, 0, what));
        }
        if let Some(torn) = log.appends.iter().find(|it| it.placed == Some(behind)) {
            log.keep_end = log.keep_end.min(torn.first);
        }
    }
    Ok(())
}

/// The first placed entry of a log whose batches are not there: the position behind it, and what is
/// missing. The checksums of batches that were surely synced are verified with `all_whole` only.
fn find_missing(
    disk: &dyn Disk,
    dir: &Path,
    log: &Folded,
    durable: WalPosition,
    all_whole: bool,
) -> Result<Option<(WalPosition, String)>, LogError> {
    let begun = begun_segments(disk, dir)?;
    let mut places = Places::new(log, &begun);
    let mut files = Files {
        disk,
        dir,
        open: None,
    };
    for piece in &log.appends {
        let Some(behind) = piece.placed else {
            for meta in &piece.metas {
                places.next(meta);
            }
            continue;
        };
        for (header, meta) in headers(piece) {
            let Some(place) = places.next(meta) else {
                continue;
            };
            let is_whole = all_whole || behind > durable;
            if files.read(place, header, meta.size, is_whole)?.is_none() {
                let (base, at) = place;
                return Ok(Some((behind, missing(dir, base, at, meta))));
            }
        }
    }
    Ok(None)
}

/// Makes placed batches, and all before them, part of what the checkpoint has of their log. Batches
/// from the journal are written where they were. Placed ones that may be only in memory are written
/// again, and synced: recovery then follows the later entries, which a torn batch would make void.
pub(super) fn adopt(
    shared: &Shared,
    dir: &Path,
    log: &mut Folded,
    begun: &BTreeSet<Offset>,
    durable: WalPosition,
) -> Result<(), Rebuild> {
    let Some(last) = log.appends.iter().rposition(|piece| piece.placed.is_some()) else {
        return Ok(());
    };
    let mut places = Places::new(log, begun);
    let Some(kept) = log.kept.as_mut().filter(|kept| kept.end == log.keep_end) else {
        let what = "the journal refers to batches behind a part that is not in the checkpoint";
        return Err(Rebuild::Damaged(what.to_owned()));
    };
    let mut files = Files {
        disk: &*shared.disk,
        dir,
        open: None,
    };
    let mut unsynced = BTreeSet::new();
    for piece in log.appends.drain(..=last) {
        let mut from = 0;
        for (index, meta) in piece.metas.iter().enumerate() {
            kept.epochs.note(meta.epoch, meta.base);
            kept.end = meta.next;
            let journaled = piece
                .placed
                .is_none()
                .then(|| piece.bytes.slice(from..from + meta.size));
            from += meta.size;
            let Some((base, at)) = places.next(meta) else {
                continue;
            };
            let bytes = match piece.placed {
                None => journaled,
                Some(behind) if behind <= durable => None,
                Some(_) => {
                    let header = &piece.bytes[index * HEADER_BYTES..][..HEADER_BYTES];
                    let found = files.read((base, at), header, meta.size, true)?;
                    unsynced.insert(base);
                    Some(found.ok_or_else(|| Rebuild::Damaged(missing(dir, base, at, meta)))?)
                }
            };
            if kept.segments.last().is_none_or(|last| last.base != base) {
                kept.segments.push(Segment {
                    index: SegmentIndex::Unknown,
                    ..Segment::new(shared.next_number(), base)
                });
            }
            let Some(segment) = kept.segments.last_mut() else {
                continue;
            };
            segment.push(meta);
            if let Some(bytes) = bytes {
                let path = log_path(dir, base);
                let file = files.get(base, OpenMode::Create)?;
                let written = file.write_at(&[IoSlice::new(&bytes)], at);
                written.or_log("write", &path)?;
                shared.mark_file(segment.serial, &path);
            }
        }
    }
    log.keep_end = kept.end;
    shared.mark_dir(dir);
    Ok(sync_segments(shared, &mut files, &unsynced)?)
}

/// Makes segments durable, with their names.
fn sync_segments(
    shared: &Shared,
    files: &mut Files<'_>,
    bases: &BTreeSet<Offset>,
) -> Result<(), LogError> {
    let dir = files.dir;
    for base in bases {
        let file = files.get(*base, OpenMode::Existing)?;
        shared
            .syncs
            .run(&log_path(dir, *base), || file.sync_data())?;
    }
    if !bases.is_empty() {
        shared.sync_dir(dir)?;
    }
    Ok(())
}
