//! Opens a store whose journal is corrupt. That costs only the batches in the lost entries, and not
//! even those if their segments have them.
//!
//! Each log continues behind a gap, with its missing batches marked as corrupt, if its leader epoch
//! is the same. Otherwise the gap may hide a truncation: the log ends there, and its later batches
//! are set aside. A checkpoint then takes the place of the journal, which begins anew.

mod frames;
mod tails;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_model::batch::BatchHeader;
use ottla_model::{Offset, TopicIdPartition};

use self::frames::{FileRole, Part, Remains};
use super::{Fold, Folded, Recovered};
use super::{journal_config, load_checkpoint, publish, rebuild_store, set_journal_id};
use crate::entry::{Entry, NO_LOG, Op, decode, encode};
use crate::error::{IoContext as _, LogError};
use crate::segment::log_path;
use crate::set_aside;
use crate::shared::Shared;
use crate::store::maintenance;
use crate::wal::salvage::FoundFrame;
use crate::wal::{Wal, WalPosition, file_path};

/// The new journal's files must not take the numbers of lost files, to which extents may refer. A
/// used file has at least this many bytes, and there are fewer spares than that.
const FILE_BYTES_MIN: u64 = 64;
const UNUSED_NUMBERS_MAX: u64 = 1 << 20;

/// The logs, while the remains of the journal are replayed.
struct Salvage<'a> {
    shared: &'a Shared,
    fold: Fold,
    has_gap: bool,
    /// The logs without an append since the last gap.
    unconfirmed: BTreeSet<TopicIdPartition>,
    /// Those of them whose batches may have been in a gap.
    uncertain: BTreeSet<TopicIdPartition>,
    /// The logs that end at a gap, with their later batches.
    ended: BTreeMap<TopicIdPartition, Vec<Bytes>>,
    /// How many more bytes may be taken from segments.
    bytes_left: u64,
}

pub(super) fn recover(shared: &Arc<Shared>, damage: &LogError) -> Result<Recovered, LogError> {
    let why = damage.to_string();
    tracing::error!(why, "the journal is corrupt; the logs keep what is intact");
    let checkpoint = load_checkpoint(shared)?.checkpoint.unwrap_or_default();
    let (from, id) = (checkpoint.position, checkpoint.journal_id);
    let id = id.map_or_else(|| frames::usual_id(shared), |id| Ok(Some(id)))?;
    let id = id.unwrap_or(shared.config.journal_id_if_new);
    set_journal_id(shared, id);
    let Remains { parts, end, files } = frames::read(shared, id, from)?;
    let applied = checkpoint.logs.values().map(|log| log.applied).max();
    let found_end = end.max(from);
    let mut salvage = Salvage {
        shared,
        fold: Fold::new(checkpoint),
        has_gap: false,
        unconfirmed: BTreeSet::new(),
        uncertain: BTreeSet::new(),
        ended: BTreeMap::new(),
        bytes_left: shared.config.journal_bytes_max(),
    };
    for part in parts {
        match part {
            Part::Frame(frame) => salvage.replay(&frame)?,
            Part::Gap(corrupt) => salvage.cross_gap(corrupt.as_ref())?,
        }
    }
    if shared.config.closed_at != Some(found_end) {
        let has_more = salvage.adopt_tails()?;
        if has_more || end < from || files.iter().all(|it| it.1 != FileRole::InOrder) {
            salvage.cross_gap(None)?;
        }
    }
    let fold = salvage.finish()?;
    // Beyond the last checkpoint, so that a new one is made.
    let position = Wal::position_after(found_end.max(applied.unwrap_or_default()), 0);
    let (mut logs, damaged) = rebuild_store(shared, fold)?;
    for log in logs.values() {
        log.lock().physical.applied = position;
    }
    publish(shared, &mut logs, &damaged, position);
    maintenance::checkpoint(shared)?;
    let wal = replace_journal(shared, id, &files, position)?;
    publish(shared, &mut logs, &Vec::new(), wal.end());
    Ok(Recovered {
        wal,
        logs,
        has_placed: false,
        found_end,
    })
}

impl Salvage<'_> {
    fn cross_gap(&mut self, corrupt: Option<&FoundFrame>) -> Result<(), LogError> {
        self.has_gap = true;
        // The gap may have the creation of a log.
        let dir = &self.shared.dirs.partitions;
        for entry in self.shared.disk.list(dir).or_log("list", dir)? {
            let id = entry.name.to_str().and_then(|name| name.parse().ok());
            id.into_iter().for_each(|id| self.assume_created(id));
        }
        self.adopt_tails()?;
        let logs = &self.fold.logs;
        self.unconfirmed = logs.keys().copied().collect();
        match corrupt.and_then(|frame| decode(&frame.payload)) {
            Some((id, Entry::Append(batches))) if logs.contains_key(&id) => {
                let base = BatchHeader::decode(&batches).map(|first| first.base_offset);
                if base.is_none_or(|base| base >= logs[&id].log_end) {
                    self.uncertain.insert(id);
                }
            }
            _ => self.uncertain.extend(logs.keys()),
        }
        Ok(())
    }

    fn assume_created(&mut self, id: TopicIdPartition) {
        if id != NO_LOG && !self.fold.ended.iter().any(|(ended, _)| *ended == id) {
            let empty = || Folded::empty(Offset::ZERO, WalPosition::default());
            self.fold.logs.entry(id).or_insert_with(empty);
        }
    }

    /// Returns whether any segment goes on beyond the known end of its log.
    fn adopt_tails(&mut self) -> Result<bool, LogError> {
        let mut has_more = false;
        for (id, log) in self.fold.logs.iter_mut().filter(|it| it.1.damage.is_none()) {
            let tail = tails::adopt(self.shared, &self.shared.dirs.of(*id), log, self.bytes_left)?;
            self.bytes_left -= tail.adopted_bytes;
            has_more |= tail.adopted_bytes > 0 || tail.has_unreadable_end;
        }
        Ok(has_more)
    }

    fn replay(&mut self, frame: &FoundFrame) -> Result<(), LogError> {
        let Some((id, mut entry)) = decode(&frame.payload) else {
            let what = format!(
                "the entry at position {} has an unknown kind",
                frame.position.0
            );
            let path = self.shared.dirs.journal.clone();
            return Err(LogError::Newer { path, what });
        };
        if self.has_gap && !self.fold.logs.contains_key(&id) && entry != Entry::Create {
            self.assume_created(id);
            self.unconfirmed.insert(id);
        }
        let log = self.fold.logs.get_mut(&id);
        if let Some(log) = log.filter(|log| frame.behind() > log.applied) {
            match &entry {
                Entry::Append(batches) => {
                    if self.unconfirmed.remove(&id) && !continue_with(log, batches) {
                        self.ended.entry(id).or_default();
                    }
                    if let Some(later) = self.ended.get_mut(&id) {
                        later.push(batches.clone());
                        return Ok(());
                    }
                    self.uncertain.remove(&id);
                }
                Entry::LogStart(to) if *to > log.log_end => entry = Entry::Restart(*to),
                Entry::Skip(_) if self.unconfirmed.contains(&id) => return Ok(()),
                _ => {}
            }
        }
        if matches!(
            entry,
            Entry::Restart(_) | Entry::Delete | Entry::SetAside(_)
        ) {
            self.ended.remove(&id);
        }
        self.fold.replay(id, entry, frame.behind());
        Ok(())
    }

    /// Records durably what is uncertain, and keeps the batches that no log can take.
    fn finish(mut self) -> Result<Fold, LogError> {
        for (id, later) in &self.ended {
            let Some(first) = later.first().and_then(|batch| BatchHeader::decode(batch)) else {
                continue;
            };
            let folder = set_aside::create(self.shared, &id.to_string())?;
            let path = log_path(&folder, first.base_offset);
            (self.shared.disk.replace(&path, &later.concat())).or_log("write", &path)?;
            self.uncertain.insert(*id);
        }
        let end_of = |id: &TopicIdPartition| Some((*id, self.fold.logs.get(id)?.log_end));
        let ends: BTreeMap<_, _> = self.uncertain.iter().filter_map(end_of).collect();
        if !ends.is_empty() {
            self.shared.damage.note_uncertain_ends(self.shared, ends)?;
        }
        self.fold.has_remains = true;
        Ok(self.fold)
    }
}

/// Prepares a log for its first append after a gap. Returns false if the log must end there.
fn continue_with(log: &mut Folded, batches: &[u8]) -> bool {
    let Some(first) = BatchHeader::decode(batches) else {
        return true;
    };
    let epoch = log.epoch_at(first.base_offset);
    if epoch.is_some_and(|epoch| first.leader_epoch > epoch) {
        return false;
    }
    if first.base_offset > log.log_end {
        log.append_missing(first.base_offset, first.leader_epoch);
    }
    true
}

/// Takes the files of the corrupt journal away, and continues it at `position`.
fn replace_journal(
    shared: &Shared,
    id: u64,
    files: &[(u64, FileRole)],
    position: WalPosition,
) -> Result<Wal, LogError> {
    let Shared { disk, dirs, .. } = shared;
    let mut misplaced = None;
    for (number, role) in files {
        let path = file_path(&dirs.journal, *number);
        let target = match role {
            FileRole::InOrder if shared.retained.are_used() => &dirs.retained,
            FileRole::Misplaced => match &mut misplaced {
                Some(folder) => folder,
                none => none.insert(set_aside::create(shared, "journal")?),
            },
            _ => {
                disk.unlink(&path).or_log("remove", &path)?;
                continue;
            }
        };
        shared.move_away(&path, &file_path(target, *number))?;
        disk.sync_dir(target).or_log("sync", target)?;
    }
    let retained = frames::numbers_in(shared, &dirs.retained)?.pop();
    let seen = retained.max(files.last().map(|it| it.0)).unwrap_or(0);
    let number = seen.max(position.0 / FILE_BYTES_MIN) + UNUSED_NUMBERS_MAX;
    let config = journal_config(shared, id);
    let mut wal = Wal::restart(disk.clone(), &dirs.journal, config, number, position)?;
    // A journal tells its position by its first frame.
    let (to, ticket) = (Offset::ZERO, None);
    wal.append(&[&encode(NO_LOG, &Op::LogStart { to, ticket })])?;
    wal.sync()?;
    Ok(wal)
}
