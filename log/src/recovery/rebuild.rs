//! Brings one log's files to the state that the checkpoint and the journal describe. Bytes after
//! the checkpointed part are removed, and the journal's batches are written in their place. A
//! segment that lacks a part is sealed and noted as corrupt, and the log continues behind it.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ottla_model::batch::{BatchHeader, HEADER_BYTES};
use ottla_model::{Offset, TopicIdPartition};

use super::fold::{Folded, Piece};
use super::placed;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::entry::Batches;
use crate::error::{IoContext as _, LogError, ReadError, describe, is_of_the_file};
use crate::partition::{PartitionLog, Physical};
use crate::segment::{
    Fingerprint, Scanner, Segment, SegmentIndex, SparseIndex, StoredSegment, base_of, check_batch,
    index_path, log_path, time_index_path,
};
use crate::shared::Shared;
use crate::swap::Swap;
use crate::wal::WalPosition;

/// The bases of corrupt segments, each with the reason.
type CorruptSegments = Vec<(Offset, String)>;

/// Why a log could not be rebuilt.
pub(super) enum Rebuild {
    /// What is known of it contradicts itself. Other logs are not affected.
    Damaged(String),
    /// The disk fails.
    Failed(LogError),
}

impl From<ReadError> for Rebuild {
    fn from(error: ReadError) -> Rebuild {
        match error {
            ReadError::Io {
                action,
                path,
                source,
            } if !is_of_the_file(&source) => Rebuild::Failed(LogError::Io {
                action,
                path,
                source,
            }),
            other => Rebuild::Damaged(describe(&other)),
        }
    }
}

impl From<LogError> for Rebuild {
    fn from(error: LogError) -> Rebuild {
        Rebuild::Failed(error)
    }
}

/// The log in the state that the journal describes.
pub(super) fn rebuild(
    shared: &Arc<Shared>,
    id: TopicIdPartition,
    mut folded: Folded,
    placed_durable: WalPosition,
) -> Result<Arc<PartitionLog>, Rebuild> {
    if let Some(damage) = folded.damage {
        return Err(Rebuild::Damaged(damage));
    }
    let dir = shared.dirs.of(id);
    let begun = match folded.changed {
        true => begun_segments(&*shared.disk, &dir)?,
        false => BTreeSet::new(),
    };
    placed::adopt(shared, &dir, &mut folded, &begun, placed_durable)?;
    let has_files = folded.kept.is_some();
    let mut corrupt = Vec::new();
    let mut physical = match folded.kept.take() {
        None => {
            shared.discard(&dir)?;
            Physical::empty(folded.keep_end)
        }
        Some(kept) => {
            finish_swaps(shared, id, &dir, &folded.swaps)?;
            kept_part(shared, &dir, kept, &folded, &begun, &mut corrupt)?
        }
    };
    physical.applied = folded.applied;
    physical.deleted_batches = folded.deleted_batches;
    if folded.changed && has_files {
        // The process that ended may have changed these without a sync. The next checkpoint must
        // not count on it.
        shared.mark_dir(&dir);
        if let Some(last) = physical.segments.last() {
            shared.mark_file(last.serial, &log_path(&dir, last.base));
        }
    }
    // Segments that the journal was replayed over differ from what the checkpoint contains.
    let checkpointed = match physical.segments.last() {
        Some(active) if !folded.changed => active.base,
        _ => Offset::ZERO,
    };
    let log = PartitionLog::new(shared, id, physical, shared.config.default_settings);
    log.lock().recovering = true;
    let swap_ends = folded.swaps.iter().map(|swap| swap.end);
    let saved_from = swap_ends.fold(folded.log_start, Offset::max);
    let saved_to = folded.cut_to.unwrap_or(folded.log_end).min(folded.log_end);
    if has_files {
        log.find_saved_producers(saved_from, saved_to)?;
    }
    let last = log.lock().physical.segments.last().map(|last| last.base);
    if corrupt.iter().any(|(base, _)| Some(*base) == last) {
        log.seal_at_end()?;
    }
    if !folded.appends.is_empty() {
        let batches = |piece: Piece| Batches {
            retained_at: piece.retained_at,
            ..Batches::new(piece.bytes, piece.metas)
        };
        let appends: Vec<_> = folded.appends.into_iter().map(batches).collect();
        log.apply_appends(&appends, folded.applied, &begun)?;
    }
    log.apply_log_start(folded.log_start, folded.applied)?;
    let mut state = log.lock();
    // There may be a gap without records after the last batch.
    state.physical.end = state.physical.end.max(folded.log_end);
    state.checkpointed = checkpointed;
    state.follow_physical();
    state.recovering = false;
    for offset in folded.missing {
        let segment = state.physical.segment_of(offset);
        let why = format!("the batches from offset {offset} were lost with a part of the journal");
        corrupt.extend(segment.map(|index| (state.physical.segments[index].base, why)));
    }
    drop(state);
    for (base, why) in corrupt {
        log.note_corrupt_segment(base, why);
    }
    Ok(log)
}

/// The part of the checkpointed log that is still needed. Removes the files of the rest.
fn kept_part(
    shared: &Shared,
    dir: &Path,
    mut physical: Physical,
    folded: &Folded,
    begun: &BTreeSet<Offset>,
    corrupt: &mut CorruptSegments,
) -> Result<Physical, LogError> {
    let is_cut = folded.keep_end < physical.end;
    physical.end = folded.keep_end;
    if is_cut {
        // The last epoch of an empty log begins at its end, and stays.
        physical.epochs.cut(folded.keep_end);
    }
    physical.cleaned_to = physical.cleaned_to.min(folded.keep_end);
    physical.segments = kept_segments(shared, dir, &physical, folded.log_start, is_cut, corrupt)?;
    if folded.changed {
        discard_unknown(shared, dir, begun, &physical)?;
        // The active segment's index may cover batches that were truncated later.
        if is_cut && let Some(active) = physical.segments.last_mut() {
            active.indexed_bytes = 0;
            discard_indexes(shared, dir, active.base)?;
        }
    }
    Ok(physical)
}

/// Moves compacted segments to their places where the store ended before it could.
fn finish_swaps(
    shared: &Shared,
    id: TopicIdPartition,
    dir: &Path,
    swaps: &[Swap],
) -> Result<(), LogError> {
    if swaps.is_empty() {
        return Ok(());
    }
    let compacting = &shared.dirs.compacting;
    for swap in swaps {
        discard_indexes(shared, dir, swap.base())?;
        shared.discard_extents(dir, swap.base())?;
        let source = compacting.join(swap.file_name(id));
        shared.move_away(&source, &log_path(dir, swap.base()))?;
    }
    // Before other files in the directory are removed.
    for dir in [dir, compacting] {
        match shared.disk.sync_dir(dir).or_log("sync", dir) {
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// The segments with the log's offsets from `log_start` to its end, verified, and with nothing
/// after the end. A truncation since the checkpoint may have lowered the end.
fn kept_segments(
    shared: &Shared,
    dir: &Path,
    physical: &Physical,
    log_start: Offset,
    is_cut: bool,
    corrupt: &mut CorruptSegments,
) -> Result<Vec<Segment>, LogError> {
    let mut kept = Vec::new();
    let count = physical.segments.len();
    let last = physical
        .segments
        .partition_point(|segment| segment.base < physical.end);
    for (index, segment) in physical.segments.iter().enumerate() {
        let Some(end) = physical.wanted_end(index, log_start) else {
            discard_segment(shared, dir, segment.base)?;
            continue;
        };
        let mut segment = segment.clone();
        // Only the last batch shows whether a segment ends at the right offset.
        let is_last = index + 1 == last;
        let mut check = || {
            if is_last {
                cut_behind(shared, dir, &mut segment, end, is_cut)?;
            }
            if is_last || shared.config.verify_all_on_open {
                check_segment(shared, dir, &segment, end)?;
            }
            Ok(())
        };
        match check() {
            Ok(()) => {}
            Err(Rebuild::Damaged(why)) => corrupt.push((segment.base, why)),
            Err(Rebuild::Failed(error)) => return Err(error),
        }
        let was_last = index + 1 == count;
        if is_last && !was_last && !matches!(segment.index, SegmentIndex::Memory(_)) {
            segment.index = SegmentIndex::Unknown;
        }
        kept.push(segment);
    }
    Ok(kept)
}

/// Removes everything after the last batch below `end`. Unless the log was truncated since the
/// checkpoint, this must be the batch in the checkpoint. With any other batch, the log would
/// continue after missing records.
fn cut_behind(
    shared: &Shared,
    dir: &Path,
    segment: &mut Segment,
    end: Offset,
    is_cut: bool,
) -> Result<(), Rebuild> {
    let path = log_path(dir, segment.base);
    let file = open(shared, &path)?;
    let size = file.size().or_read("get the size of", &path)?;
    let mut uncut = segment.outline();
    if is_cut {
        // Later batches may be in the place of the last one.
        uncut.fingerprint.last_crc = Fingerprint::UNKNOWN_CRC;
    }
    uncut.check_identity(&file, &path)?;
    let header = read_header(&file, &path, segment.last_batch_at)?;
    // A segment without batches may stand for a gap.
    let untouched = segment.bytes == 0
        || header.is_some_and(|header| {
            header.next_offset() <= end
                && segment.last_batch_at + header.size as u64 == segment.bytes
        });
    if !untouched && !is_cut {
        let what = format!(
            "{} has no batch from byte {} to byte {}, where its last synced batch should be",
            path.display(),
            segment.last_batch_at,
            segment.bytes
        );
        return Err(Rebuild::Damaged(what));
    }
    if !untouched {
        let known = segment.bytes.min(size);
        let (bytes, last_batch_at) = cut_point(&file, &path, segment.base, known, end)?;
        discard_indexes(shared, dir, segment.base)?;
        let index = SparseIndex::of_segment(&path, segment.base, &file, bytes)?;
        segment.cut(bytes, last_batch_at, index);
    }
    if file.reaches_beyond(segment.bytes).or_read("read", &path)? {
        file.set_len(segment.bytes).or_log("truncate", &path)?;
        shared.mark_file(segment.serial, &path);
    }
    Ok(())
}

/// Checks the size of a segment, and the checksum of its last batch or of all.
fn check_segment(
    shared: &Shared,
    dir: &Path,
    segment: &Segment,
    end: Offset,
) -> Result<(), Rebuild> {
    let path = log_path(dir, segment.base);
    let file = open(shared, &path)?;
    let size = file.size().or_read("get the size of", &path)?;
    if size < segment.bytes {
        let what = format!(
            "{} has {size} bytes, but {} were synced",
            path.display(),
            segment.bytes
        );
        return Err(Rebuild::Damaged(what));
    }
    let from = if shared.config.verify_all_on_open {
        0
    } else {
        segment.last_batch_at
    };
    let reached = verify(&file, &path, from..segment.bytes, segment.base)?;
    // There may be a gap after the last batch.
    if reached.is_none_or(|reached| reached > end) {
        let what = format!("{} does not end before offset {end}", path.display());
        return Err(Rebuild::Damaged(what));
    }
    Ok(())
}

fn read_header(
    file: &dyn DiskFile,
    path: &Path,
    at: u64,
) -> Result<Option<BatchHeader>, ReadError> {
    let mut bytes = [0; HEADER_BYTES];
    let read = file.read_at(&mut bytes, at).or_read("read", path)?;
    Ok(BatchHeader::decode(&bytes[..read]))
}

/// The end of the batches below `end`, and the position of the last one. The bytes after them may
/// be from later writes.
fn cut_point(
    file: &dyn DiskFile,
    path: &Path,
    base: Offset,
    bytes: u64,
    end: Offset,
) -> Result<(u64, u64), Rebuild> {
    let mut scanner = Scanner::new(file, path, 0, bytes, base);
    let (mut position, mut last, mut next) = (0, 0, base);
    while next < end {
        let Some((at, header)) = scanner.next()? else {
            break;
        };
        if header.base_offset >= end {
            break;
        }
        last = at;
        position = scanner.position();
        next = header.next_offset();
    }
    if next > end {
        let what = format!(
            "{}: the batches below offset {end} end at offset {next}",
            path.display()
        );
        return Err(Rebuild::Damaged(what));
    }
    Ok((position, last))
}

fn open(shared: &Shared, path: &Path) -> Result<StoredSegment, ReadError> {
    let file = shared.handles.open_anew(path, OpenMode::Existing);
    file.or_read("open", path)
}

/// Verifies the checksums of the batches in a range; returns the offset after the last one.
fn verify(
    file: &dyn DiskFile,
    path: &Path,
    range: Range<u64>,
    lowest: Offset,
) -> Result<Option<Offset>, ReadError> {
    let mut reached = None;
    let mut scanner = Scanner::new(file, path, range.start, range.end, lowest);
    let mut bytes = Vec::new();
    while let Some((at, header)) = scanner.next()? {
        bytes.resize(header.size, 0);
        let read = file.read_at(&mut bytes, at).or_read("read", path)?;
        check_batch(path, at, &bytes[..read])?;
        reached = Some(header.next_offset());
    }
    Ok(reached)
}

fn discard_segment(shared: &Shared, dir: &Path, base: Offset) -> Result<(), LogError> {
    shared.discard_segment(dir, base)?;
    discard_indexes(shared, dir, base)
}

fn discard_indexes(shared: &Shared, dir: &Path, base: Offset) -> Result<(), LogError> {
    shared.discard(&index_path(dir, base))?;
    shared.discard(&time_index_path(dir, base))
}

/// The segments that have files. The log's settings are not known yet, so segments that were begun
/// after the checkpoint begin again at the same offsets. Otherwise all of the journal's batches
/// would go into one segment, and neither retention nor compaction could process it until it is
/// sealed.
pub(super) fn begun_segments(disk: &dyn Disk, dir: &Path) -> Result<BTreeSet<Offset>, LogError> {
    match disk.list(dir).or_log("list", dir) {
        Ok(entries) => Ok(entries
            .iter()
            .filter_map(|entry| base_of(&dir.join(&entry.name)))
            .collect()),
        Err(error) if error.is_not_found() => Ok(BTreeSet::new()),
        Err(error) => Err(error),
    }
}

/// Removes segments that were begun after the checkpoint. The journal has their batches.
fn discard_unknown(
    shared: &Shared,
    dir: &Path,
    begun: &BTreeSet<Offset>,
    physical: &Physical,
) -> Result<(), LogError> {
    for base in begun {
        if physical.segments.iter().all(|s| s.base != *base) {
            discard_segment(shared, dir, *base)?;
        }
    }
    Ok(())
}
