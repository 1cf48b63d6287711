//! The batches that segments have beyond what the checkpoint and the journal say. Segments get only
//! what was durable in the journal, so these batches stand in for its lost entries.

use std::path::Path;

use ottla_model::Offset;
use ottla_model::batch::BatchHeader;

use crate::disk::{DiskFile as _, OpenMode};
use crate::error::{IoContext as _, LogError, is_of_the_file};
use crate::recovery::Folded;
use crate::recovery::rebuild::begun_segments;
use crate::segment::{Salvager, log_path};
use crate::shared::Shared;

/// What the files of a log have beyond its known end.
#[derive(Debug, Default)]
pub(super) struct Tail {
    pub adopted_bytes: u64,
    /// Whether unreadable bytes follow the last batch of the log.
    pub has_unreadable_end: bool,
}

/// Continues a log with the batches in its files. Fails if their size would exceed `bytes_max`.
pub(super) fn adopt(
    shared: &Shared,
    dir: &Path,
    log: &mut Folded,
    bytes_max: u64,
) -> Result<Tail, LogError> {
    let last_kept = log.kept.as_ref().and_then(|kept| kept.segments.last());
    let last_kept = last_kept.filter(|_| !log.has_past).cloned();
    let bases = Vec::from_iter(begun_segments(&*shared.disk, dir)?);
    let first = bases.partition_point(|base| *base <= log.log_end);
    let mut tail = Tail::default();
    for &base in &bases[first.saturating_sub(1)..] {
        let path = log_path(dir, base);
        let file = match shared.handles.open_anew(&path, OpenMode::Existing) {
            Err(error) if is_of_the_file(&error) => break,
            opened => opened.or_log("open", &path)?,
        };
        let kept = last_kept.as_ref().filter(|kept| kept.base == base);
        if kept.is_some_and(|kept| kept.check_identity(&file, &path).is_err()) {
            break;
        }
        let size = file.size().or_log("get the size of", &path)?;
        let positions = kept.map_or(0, |kept| kept.bytes).min(size)..size;
        let mut salvager = Salvager::new(&file, positions, base..Offset(i64::MAX), &|_| true);
        while let Some(batch) = salvager.next().or_log("read", &path)? {
            match fit(log, &batch.header) {
                Fit::Known => continue,
                Fit::Contradicts => return Ok(tail),
                Fit::Follows => {}
                Fit::FollowsGap => {
                    log.append_missing(batch.header.base_offset, batch.header.leader_epoch);
                }
            }
            tail.adopted_bytes += batch.bytes.len() as u64;
            if tail.adopted_bytes > bytes_max {
                let what = "the checkpoint is much older than the segments";
                return Err(LogError::corrupt(&path, 0, what));
            }
            log.append(batch.bytes, None, None);
        }
        let reached = salvager
            .offsets
            .start
            .max(kept.map_or(base, |_| log.keep_end));
        tail.has_unreadable_end |= !salvager.positions.is_empty() && reached >= log.log_end;
    }
    Ok(tail)
}

enum Fit {
    Known,
    Follows,
    /// Batches are missing before it, all of its own leader epoch.
    FollowsGap,
    /// The file is from before a truncation, or from another log.
    Contradicts,
}

fn fit(log: &Folded, batch: &BatchHeader) -> Fit {
    let (base, epoch) = (batch.base_offset, batch.leader_epoch);
    let known_epoch = log.epoch_at(base);
    if batch.next_offset() < log.log_end {
        return Fit::Known;
    }
    if batch.next_offset() == log.log_end {
        let last = log.appends.last().and_then(|piece| piece.metas.last());
        let is_same =
            last.is_none_or(|last| last.crc == batch.crc || log.missing.contains(&last.base));
        if is_same && known_epoch.is_none_or(|known| known == epoch) {
            return Fit::Known;
        }
    } else if base == log.log_end && known_epoch <= Some(epoch) {
        return Fit::Follows;
    } else if base > log.log_end && known_epoch.is_none_or(|known| known == epoch) {
        return Fit::FollowsGap;
    }
    Fit::Contradicts
}
