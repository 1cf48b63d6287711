//! Checks a store's files against its checkpoint and its journal, offline or while another process
//! writes them. Changes nothing.

use std::path::{Path, PathBuf};

use ottla_model::{Offset, TopicIdPartition};

use crate::checkpoint::Checkpoint;
use crate::disk::Disk;
use crate::dump::dump_segment;
use crate::error::{IoContext as _, LogError};
use crate::partition::Physical;
use crate::recovery::{self, Fold, Folded};
use crate::segment::log_path;
use crate::shared::Dirs;
use crate::wal::Wal;

/// How often the journal is read again when another process writes to it.
const ATTEMPTS: usize = 10;

/// What was checked, and what is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Verified {
    pub partitions: u64,
    pub segments: u64,
    /// The total size of the segments, in bytes.
    pub bytes: u64,
    pub findings: Vec<Finding>,
}

/// A fault in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub path: PathBuf,
    pub what: String,
}

/// Checks the checkpoint, the journal, and every part of a segment that they still require. Records
/// that were trimmed, truncated or deleted since the checkpoint are not required. Bytes after the
/// checkpointed end of a segment are not checked: the journal contains them.
///
/// # Errors
/// The disk fails, or a newer version wrote the files.
pub fn verify_dir(disk: &(impl Disk + Clone), dir: &Path) -> Result<Verified, LogError> {
    let dirs = Dirs::new(dir);
    let (fold, damage) = sum_up(disk, &dirs)?;
    let mut verification = Verification {
        disk,
        dirs: &dirs,
        knows_all: damage.is_none(),
        verified: Verified {
            findings: Vec::from_iter(damage),
            ..Verified::default()
        },
    };
    for (id, log) in &fold.logs {
        verification.take(*id, log)?;
    }
    Ok(verification.verified)
}

/// Reads the checkpoint and the journal, and returns what is wrong with them.
///
/// If another process writes to the journal at the same time, it can look damaged at its end, lack
/// a file, or begin after the checkpoint's position. Only an error that two reads in a row report
/// counts as damage.
fn sum_up(disk: &dyn Disk, dirs: &Dirs) -> Result<(Fold, Option<Finding>), LogError> {
    let mut last = None;
    for _ in 0..ATTEMPTS {
        let mut fold = Fold::default();
        let Err(error) = sum_up_once(disk, dirs, &mut fold) else {
            return Ok((fold, None));
        };
        let told = error.to_string();
        let is_same = matches!(&last, Some((before, _)) if *before == told);
        match error {
            LogError::Corrupt {
                path,
                position,
                what,
            } if is_same => {
                let what = format!("at byte {position}: {what}");
                return Ok((fold, Some(Finding { path, what })));
            }
            LogError::Corrupt { .. } => {}
            error if error.is_not_found() && !is_same => {}
            error => return Err(error),
        }
        last = Some((told, fold));
    }
    Ok((last.map(|(_, fold)| fold).unwrap_or_default(), None))
}

/// On an error, `fold` contains what was read until then.
fn sum_up_once(disk: &dyn Disk, dirs: &Dirs, fold: &mut Fold) -> Result<(), LogError> {
    let mut serial = 0;
    let journal_id = Wal::stored_id(disk, &dirs.journal);
    let loaded = Checkpoint::load(disk, &dirs.root, journal_id, &mut || {
        serial += 1;
        serial
    })?;
    *fold = Fold::new(loaded.checkpoint.unwrap_or_default());
    recovery::look_at_journal(disk, dirs, fold)?;
    loaded.fault.map_or(Ok(()), Err)
}

/// A text that says how many batches of a file are damaged.
pub fn damaged_batches(count: u64, first_at: u64) -> String {
    match count {
        1 => format!("the batch at byte {first_at} is corrupt"),
        more => format!("{more} batches are corrupt, the first of them at byte {first_at}"),
    }
}

struct Verification<'a, D> {
    disk: &'a D,
    dirs: &'a Dirs,
    /// Whether the journal is intact. After damage in the journal, later entries may have removed a
    /// file that seems to be missing.
    knows_all: bool,
    verified: Verified,
}

impl<D: Disk + Clone> Verification<'_, D> {
    fn take(&mut self, id: TopicIdPartition, log: &Folded) -> Result<(), LogError> {
        let dir = self.dirs.of(id);
        if let Some(what) = log.damage.clone() {
            self.verified.findings.push(Finding { path: dir, what });
            return Ok(());
        }
        self.verified.partitions += 1;
        // If the log is newer than the checkpoint, the journal contains all of it.
        let Some(kept) = &log.kept else {
            return Ok(());
        };
        let mut wanted = kept.clone();
        wanted.end = log.keep_end;
        let is_cut = wanted.end < kept.end;
        for (index, segment) in wanted.segments.iter().enumerate() {
            let Some(end) = wanted.wanted_end(index, log.log_start) else {
                continue;
            };
            let mut path = log_path(&dir, segment.base);
            if let Some(swap) = log.swaps.iter().rfind(|swap| swap.base() == segment.base) {
                let waiting = self.dirs.compacting.join(swap.file_name(id));
                if self.disk.exists(&waiting).or_log("check for", &waiting)? {
                    path = waiting;
                }
            }
            // The file of the segment in which the truncation ends may be shorter already, and have
            // grown again.
            let is_cut_through = is_cut && end < kept.end_of(index);
            let what = self.judge(&path, kept, index, is_cut_through.then_some(end))?;
            let finding = what.map(|what| Finding { path, what });
            self.verified.findings.extend(finding);
        }
        Ok(())
    }

    /// Checks the file of the segment at `index`. Records at and above `cut_at` are not required.
    fn judge(
        &mut self,
        path: &Path,
        log: &Physical,
        index: usize,
        cut_at: Option<Offset>,
    ) -> Result<Option<String>, LogError> {
        let segment = &log.segments[index];
        let end = log.end_of(index);
        let (mut damaged, mut first_at) = (0, None);
        let mut is_behind = false;
        let dumped = dump_segment(self.disk, path, &mut |batch| {
            is_behind |= batch.position >= segment.bytes
                || cut_at.is_some_and(|end| batch.header.base_offset >= end);
            let misplacement = log.misplacement(&batch.header, segment.base..end);
            let is_damaged = batch.validity.is_err() || misplacement.is_some();
            if is_damaged && !is_behind {
                first_at.get_or_insert(batch.position);
                damaged += 1;
            }
        });
        let summary = match dumped {
            Ok(summary) => summary,
            Err(error) if error.is_not_found() => {
                return Ok(self.knows_all.then(|| "the file is missing".to_owned()));
            }
            Err(error) => return Err(error),
        };
        self.verified.segments += 1;
        self.verified.bytes += summary.bytes;
        let must_be_whole = self.knows_all && cut_at.is_none();
        if let Some(range) = summary.unreadable.first()
            && must_be_whole
            && range.bytes.start < segment.bytes
        {
            return Ok(Some(range.to_string()));
        }
        let is_short = must_be_whole && summary.bytes < segment.bytes;
        Ok(match first_at {
            None => is_short.then(|| {
                format!(
                    "its last whole batch ends at byte {}, but {} bytes were synced",
                    summary.bytes, segment.bytes
                )
            }),
            Some(at) => Some(damaged_batches(damaged, at)),
        })
    }
}
