//! The file of a segment that replaces others: it is written, made durable and handed to the
//! journal.

use std::io::IoSlice;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_model::batch::{BatchHeader, each_batch, empty_batches};
use ottla_model::{LeaderEpoch, Offset, TimestampMs};

use crate::disk::{DiskFile, OpenMode};
use crate::error::{IoContext as _, LogError};
use crate::partition::{Cleanable, PartitionLog, Replacement, SwapReason};
use crate::segment::{BatchMeta, Segment, SegmentIndex, log_path};
use crate::shared::{Done, Shared};
use crate::swap::{Swap, file_name};

/// The new file is synced after this many bytes. One sync of the whole file would delay the
/// journal's.
const SYNC_BYTES: u64 = 4 * 1024 * 1024;
const WRITE_BYTES: usize = 256 * 1024;

/// The file that is being written. Batches without records replace what is removed, so the file has
/// no gaps in its offsets. It is removed unless it is swapped in.
#[derive(Debug)]
pub(crate) struct Output {
    shared: Arc<Shared>,
    token: u64,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    pub segment: Segment,
    /// The offset after the last batch.
    pub next: Offset,
    /// The epoch of the last batch, written or removed.
    pub epoch: LeaderEpoch,
    buffer: Vec<u8>,
    written: u64,
    synced: u64,
    is_in_journal: bool,
}

impl Output {
    pub fn create(
        shared: &Arc<Shared>,
        log: &PartitionLog,
        base: Offset,
        epoch: LeaderEpoch,
    ) -> Result<Output, LogError> {
        let token = log.swap_token();
        let path = (shared.dirs.compacting).join(file_name(log.id(), base, token));
        let file = shared.impatient_disk.open(&path, OpenMode::CreateEmpty);
        Ok(Output {
            shared: Arc::clone(shared),
            token,
            file: file.or_log("create", &path)?,
            path,
            segment: Segment::new(0, base),
            next: base,
            epoch,
            buffer: Vec::new(),
            written: 0,
            synced: 0,
            is_in_journal: false,
        })
    }

    pub fn push(&mut self, batch: &[u8]) -> Result<(), LogError> {
        if let Some(header) = BatchHeader::decode(batch) {
            self.fill_to(header.base_offset);
            self.segment.push(&BatchMeta::of(&header));
            (self.next, self.epoch) = (header.next_offset(), header.leader_epoch);
        }
        self.buffer.extend_from_slice(batch);
        if self.buffer.len() >= WRITE_BYTES {
            self.write()?;
        }
        if self.written - self.synced >= SYNC_BYTES {
            self.sync()?;
        }
        Ok(())
    }

    /// Fills the gap up to `to`. No epoch may begin in it.
    pub fn fill_to(&mut self, to: Offset) {
        let filler = empty_batches(self.next, to, self.epoch);
        for (header, _) in each_batch(&filler) {
            self.segment.push(&BatchMeta::of(&header));
        }
        self.buffer.extend_from_slice(&filler);
        self.next = self.next.max(to);
    }

    /// Makes the file durable, and has it replace the segments with these indexes. Returns false if
    /// the log has changed so that it must not be swapped in. Blocks.
    pub fn swap_in(
        mut self,
        log: &PartitionLog,
        seen: &Cleanable,
        replaced: Range<usize>,
        reason: SwapReason,
    ) -> Result<bool, LogError> {
        let end = seen.end_of(replaced.end - 1);
        let replaced = &seen.segments[replaced];
        self.fill_to(end);
        self.write()?;
        if self.segment.max_timestamp == TimestampMs::NONE {
            self.keep_file_time(log, &replaced[replaced.len() - 1])?;
        }
        self.sync()?;
        let dir = &self.shared.dirs.compacting;
        self.shared.disk.sync_dir(dir).or_log("sync", dir)?;
        let new = std::mem::replace(&mut self.segment, Segment::new(0, end));
        assert!(
            new.bytes == self.written && self.written > 0,
            "{} bytes should have been written, but {} were",
            new.bytes,
            self.written
        );
        let SegmentIndex::Memory(index) = new.index else {
            unreachable!("a new segment has its index in memory");
        };
        let swap = Swap {
            token: self.token,
            end,
            bytes: new.bytes,
            last_batch_at: new.last_batch_at,
            first_timestamp: new.first_timestamp,
            max_timestamp: new.max_timestamp,
            replaced: replaced.iter().map(|segment| segment.base).collect(),
        };
        let replacement = Replacement {
            index,
            fingerprint: new.fingerprint,
            reason,
        };
        let (done, outcome) = Done::new(&self.shared);
        self.is_in_journal = log.begin_swap(seen, swap, replacement, done)?;
        if self.is_in_journal {
            outcome.wait()?;
        }
        Ok(self.is_in_journal)
    }

    /// Gives the new file the time of the file that it replaces. Where no record has a timestamp,
    /// retention goes by the file's time, and a rewrite does not make records younger.
    fn keep_file_time(&self, log: &PartitionLog, replaced: &Segment) -> Result<(), LogError> {
        let path = log_path(log.dir(), replaced.base);
        let handles = &self.shared.handles;
        let file = match handles.file(replaced.serial, &path, OpenMode::Existing) {
            Err(error) if error.is_not_found() => return Ok(()),
            opened => opened?,
        };
        let time = file.modified().or_log("read the time of", &path)?;
        let kept = self.file.set_modified(time);
        kept.or_log("set the time of", &self.path)
    }

    fn write(&mut self) -> Result<(), LogError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let written = self
            .file
            .write_at(&[IoSlice::new(&self.buffer)], self.written);
        written.or_log("write", &self.path)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn sync(&mut self) -> Result<(), LogError> {
        self.file.sync_data().or_log("sync", &self.path)?;
        self.synced = self.written;
        Ok(())
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if !self.is_in_journal
            && let Err(error) = self.shared.disk.unlink(&self.path)
        {
            tracing::debug!(path = %self.path.display(), %error,
                "could not remove an unfinished segment; the next start tries again");
        }
    }
}
