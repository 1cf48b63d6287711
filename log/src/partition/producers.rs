//! Saves what the log's owner knows of idempotent producers, so that the next start does not read
//! the headers of all batches. A file beside the segments holds the state that all batches below an
//! offset lead to. Only the owner knows its meaning.
//!
//! The files are optional. They are not synced, and a damaged or missing file does no harm. A file
//! that describes truncated batches would do harm, so it is removed before the truncation counts as
//! done. If a crash restores it, the start that replays the truncation removes it again.
//!
//! Big endian: magic, version, topic id, partition, offset, leader epoch before that offset, length
//! of the state, the state, and a CRC-32C of everything.

use std::io::IoSlice;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use bytes::{Buf as _, Bytes};
use ottla_model::checksum::crc32c;
use ottla_model::{LeaderEpoch, Offset, TopicIdPartition};

use super::PartitionLog;
use crate::disk::OpenMode;
use crate::error::{IoContext as _, LogError};
use crate::planted::{self, Bug};

const MAGIC: u32 = 0x4f54_5053;
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 44;
/// The position of the leader epoch.
const EPOCH_AT: usize = 36;
const CRC_BYTES: usize = 4;
/// The newest file, and the one before in case the newest is damaged.
const KEPT: usize = 2;
/// A larger file cannot be a saved state.
const FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;
const TEMPORARY: &str = "producers.tmp";

/// A log at one moment, to which its owner's state of the producers belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogMoment {
    /// The log's end.
    pub end: Offset,
    cuts: u64,
    epoch: LeaderEpoch,
    appended_bytes: u64,
}

/// A saved state of the producers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedProducers {
    /// The state covers all batches below this offset.
    pub upto: Offset,
    pub state: Bytes,
}

fn saved_path(dir: &Path, upto: Offset) -> PathBuf {
    dir.join(format!("{upto:020}.producers"))
}

fn offset_of(name: &std::ffi::OsStr) -> Option<Offset> {
    let digits = name.to_str()?.strip_suffix(".producers")?;
    digits.parse().ok().map(Offset)
}

fn encode(id: TopicIdPartition, upto: Offset, epoch: LeaderEpoch, state: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_BYTES + state.len() + CRC_BYTES);
    out.extend(MAGIC.to_be_bytes());
    out.extend(VERSION.to_be_bytes());
    out.extend(id.topic.as_bytes());
    out.extend(id.partition.0.to_be_bytes());
    out.extend(upto.0.to_be_bytes());
    out.extend(epoch.0.to_be_bytes());
    out.extend((state.len() as u32).to_be_bytes());
    out.extend(state);
    let crc = crc32c(&out);
    out.extend(crc.to_be_bytes());
    out
}

impl PartitionLog {
    /// The log as it is now.
    pub fn moment(&self) -> LogMoment {
        let state = self.lock();
        LogMoment {
            end: state.log_end,
            cuts: state.cuts,
            epoch: state.epochs.at(Offset(state.log_end.0 - 1)),
            appended_bytes: state.appended_bytes,
        }
    }

    /// Saves the state of the producers as of `moment`, across restarts, until one of its batches
    /// is truncated or compacted. Returns whether it was saved: not if the log is empty, was
    /// truncated since, or was removed. Blocks.
    ///
    /// # Errors
    /// The file could not be written. The log is not affected.
    pub fn save_producers(&self, moment: LogMoment, state: &[u8]) -> Result<bool, LogError> {
        let disk = &*self.shared.impatient_disk;
        let mut saved = self.saved_producers.lock();
        if !self.may_save(moment) {
            return Ok(false);
        }
        if saved.contains(&moment.end) {
            self.lock().saved_at = Some(moment.appended_bytes);
            return Ok(true);
        }
        let temporary = self.dir.join(TEMPORARY);
        let bytes = encode(self.id, moment.end, moment.epoch, state);
        let mode = self.recycle_oldest(&mut saved, &temporary)?;
        let file = disk.open(&temporary, mode).or_log("create", &temporary)?;
        let written = file.write_at(&[IoSlice::new(&bytes)], 0);
        written.or_log("write", &temporary)?;
        let cut = file.set_len(bytes.len() as u64);
        cut.or_log("write", &temporary)?;
        // A truncation that comes now waits for `saved`, and then removes the file.
        if !self.may_save(moment) {
            disk.unlink(&temporary).or_log("remove", &temporary)?;
            return Ok(false);
        }
        let path = saved_path(&self.dir, moment.end);
        disk.rename(&temporary, &path)
            .or_log("rename", &temporary)?;
        self.lock().saved_at = Some(moment.appended_bytes);
        saved.retain(|upto| *upto < moment.end);
        saved.push(moment.end);
        Ok(true)
    }

    /// Reuses the oldest file as the temporary one, if there are enough. With many growing logs,
    /// creating and removing files costs the file system more than the writes. The file's content
    /// does not match its old name, which a crash may restore; a start then ignores it.
    fn recycle_oldest(
        &self,
        saved: &mut Vec<Offset>,
        temporary: &Path,
    ) -> Result<OpenMode, LogError> {
        while saved.len() > KEPT {
            self.unlink_saved(saved[0])?;
            saved.remove(0);
        }
        if saved.len() < KEPT {
            return Ok(OpenMode::CreateEmpty);
        }
        let oldest = saved_path(&self.dir, saved[0]);
        let mode = match self.shared.impatient_disk.rename(&oldest, temporary) {
            Ok(()) => OpenMode::Existing,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => OpenMode::CreateEmpty,
            Err(error) => return Err(error).or_log("rename", &oldest),
        };
        saved.remove(0);
        Ok(mode)
    }

    fn may_save(&self, moment: LogMoment) -> bool {
        let state = self.lock();
        let is_there = !state.gone && state.physical.dir_exists;
        // A pending truncation would remove the file again.
        let is_uncut = state.cuts == moment.cuts && state.pending_cuts == 0;
        is_there && is_uncut && state.log_start < moment.end
    }

    /// The newest valid state. Damaged files are removed. Blocks.
    pub fn saved_producers(&self) -> Option<SavedProducers> {
        let mut saved = self.saved_producers.lock();
        for upto in saved.clone().into_iter().rev() {
            let (epochs, holds) = {
                let state = self.lock();
                // A pending truncation is about to remove the batches above it.
                let end = state.log_end.min(state.lowest_cut);
                let holds = state.log_start <= upto && upto <= end;
                let before = state.epochs.at(Offset(upto.0 - 1));
                // At the log start, the epoch before it is no longer known, only the one that
                // begins there.
                let epochs = match state.log_start < upto {
                    true => before..=before,
                    false => LeaderEpoch::NONE..=state.epochs.at(upto),
                };
                (epochs, holds)
            };
            if !holds {
                continue;
            }
            match self.read_saved(upto, epochs) {
                Ok(Some(state)) => return Some(SavedProducers { upto, state }),
                Ok(None) => {
                    tracing::warn!(id = %self.id, %upto, "a saved state of producers is corrupt or belongs to another log; ignored");
                }
                Err(error) if error.is_not_found() => {}
                Err(error) => {
                    tracing::warn!(id = %self.id, %upto, %error, "a saved state of producers cannot be read; ignored");
                }
            }
            saved.retain(|other| *other != upto);
            // If a crash restores the file, the next start ignores it again.
            drop(self.remove_saved(upto));
        }
        None
    }

    /// Whether the current state is saved, or there is nothing to save.
    pub fn has_saved_producers(&self) -> bool {
        let end = self.log_end();
        self.saved_producers.lock().contains(&end) || end == self.log_start()
    }

    /// Whether saving the state now would shorten the next start: much was appended since the last
    /// save, or possibly before the store was opened.
    pub fn saved_producers_lag(&self) -> bool {
        let behind = {
            let state = self.lock();
            let saved_at = state.saved_at;
            saved_at
                .is_none_or(|at| state.appended_bytes - at >= self.shared.config.saved_lag_bytes)
        };
        behind && !self.has_saved_producers()
    }

    /// Whether a saved state is still valid, so that the log's batches after its offset continue
    /// it.
    pub fn holds_saved_producers(&self, saved: &SavedProducers) -> bool {
        self.saved_producers.lock().contains(&saved.upto)
    }

    fn read_saved(
        &self,
        upto: Offset,
        epochs: RangeInclusive<LeaderEpoch>,
    ) -> Result<Option<Bytes>, LogError> {
        let path = saved_path(&self.dir, upto);
        let file = self.shared.impatient_disk.open(&path, OpenMode::Existing);
        let file = file.or_log("open", &path)?;
        let size = file.size().or_log("get the size of", &path)?;
        if size > FILE_BYTES_MAX || size < (HEADER_BYTES + CRC_BYTES) as u64 {
            return Ok(None);
        }
        let mut bytes = vec![0; size as usize];
        let read = file.read_at(&mut bytes, 0).or_log("read", &path)?;
        bytes.truncate(read);
        let bytes = Bytes::from(bytes);
        let state = bytes.slice(HEADER_BYTES..size as usize - CRC_BYTES);
        let epoch = LeaderEpoch(bytes.slice(EPOCH_AT..).get_i32());
        let is_whole = encode(self.id, upto, epoch, &state) == bytes;
        Ok((is_whole && epochs.contains(&epoch)).then_some(state))
    }

    /// Removes saved states above `to` and below `from`. Called before a change that removes or
    /// rewrites the batches that they cover.
    pub(super) fn keep_saved_producers(&self, from: Offset, to: Offset) -> Result<(), LogError> {
        if planted::in_disk(&*self.shared.disk, Bug::ProducersOutliveACut) {
            return Ok(());
        }
        let mut saved = self.saved_producers.lock();
        let kept = |upto: &Offset| from <= *upto && *upto <= to;
        for upto in saved.iter().filter(|upto| !kept(upto)) {
            self.remove_saved(*upto)?;
        }
        saved.retain(kept);
        Ok(())
    }

    /// The next checkpoint makes the removal durable.
    fn remove_saved(&self, upto: Offset) -> Result<(), LogError> {
        self.unlink_saved(upto)?;
        self.shared.mark_dir(&self.dir);
        Ok(())
    }

    fn unlink_saved(&self, upto: Offset) -> Result<(), LogError> {
        let path = saved_path(&self.dir, upto);
        match self.shared.disk.unlink(&path).or_log("remove", &path) {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }

    /// Finds the states saved by earlier runs. Durably removes those outside of these offsets: once
    /// the log continues, they could not be distinguished from valid ones.
    pub(crate) fn find_saved_producers(&self, from: Offset, to: Offset) -> Result<(), LogError> {
        let disk = &*self.shared.disk;
        let entries = match disk.list(&self.dir).or_log("list", &self.dir) {
            Ok(entries) => entries,
            Err(error) if error.is_not_found() => return Ok(()),
            Err(error) => return Err(error),
        };
        let mut saved = self.saved_producers.lock();
        saved.extend(entries.iter().filter_map(|entry| offset_of(&entry.name)));
        saved.sort_unstable();
        drop(saved);
        let found = self.saved_producers.lock().len();
        self.keep_saved_producers(from, to)?;
        if self.saved_producers.lock().len() < found {
            disk.sync_dir(&self.dir).or_log("sync", &self.dir)?;
        }
        Ok(())
    }
}
