//! Rewrites neighbouring segments into one and hands it to the journal.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_model::batch::{BatchHeader, empty_batches, next_batch};
use ottla_model::limits::RECORDS_PER_BATCH_MAX;
use ottla_model::{LeaderEpoch, Offset, TimestampMs};

use super::{Compacted, Compactor, Fate, Pass};
use crate::disk::{DiskFile, OpenMode};
use crate::error::{IoContext as _, LogError};
use crate::segment::{BatchMeta, Segment, SegmentIndex, log_path};
use crate::shared::{Done, Shared};
use crate::swap::{Swap, file_name};

/// The new file is synced after this many bytes. One sync of the whole file would delay the
/// journal's.
const SYNC_BYTES: u64 = 4 * 1024 * 1024;
const WRITE_BYTES: usize = 256 * 1024;

/// The file that is being written. Batches without records replace what is removed, so the file has
/// no gaps in its offsets.
struct Output<'a> {
    shared: &'a Shared,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    segment: Segment,
    /// The offset after the last batch.
    next: Offset,
    /// The epoch of the last batch, written or removed.
    epoch: LeaderEpoch,
    buffer: Vec<u8>,
    written: u64,
    synced: u64,
}

impl Compactor {
    /// Rewrites a group of segments and swaps the result in; false if the log has changed so that
    /// it must not be swapped in.
    pub(super) fn clean_group(
        &mut self,
        pass: &mut Pass<'_>,
        group: std::ops::Range<usize>,
        done: &mut Compacted,
    ) -> Result<bool, LogError> {
        let shared = self.shared.clone();
        let token = pass.log.swap_token();
        let base = pass.seen.segments[group.start].base;
        let name = file_name(pass.log.id(), base, token);
        let path = shared.dirs.compacting.join(name);
        let written = self.write_group(pass, group.clone(), &path, done);
        let (changed, new) = match written {
            Ok(written) => written,
            Err(error) => {
                remove(&shared, &path);
                return Err(error);
            }
        };
        let segments = &pass.seen.segments[group.clone()];
        let before: u64 = segments.iter().map(|segment| segment.bytes).sum();
        if !changed && segments.len() == 1 {
            remove(&shared, &path);
            return Ok(true);
        }
        let SegmentIndex::Memory(index) = new.index else {
            unreachable!("a new segment has its index in memory");
        };
        let swap = Swap {
            token,
            end: pass.seen.end_of(group.end - 1),
            bytes: new.bytes,
            last_batch_at: new.last_batch_at,
            first_timestamp: new.first_timestamp,
            max_timestamp: new.max_timestamp,
            replaced: segments.iter().map(|segment| segment.base).collect(),
        };
        let (told, outcome) = Done::new(&shared);
        match pass.log.begin_swap(&pass.seen, swap, index, told) {
            Ok(true) => {}
            refused => {
                remove(&shared, &path);
                return refused;
            }
        }
        outcome.wait()?;
        done.replaced += segments.len();
        done.by += 1;
        done.bytes_before += before;
        done.bytes_after += new.bytes;
        Ok(true)
    }

    /// Writes the remaining batches of the segments, durably. Returns whether anything changed.
    fn write_group(
        &mut self,
        pass: &mut Pass<'_>,
        group: std::ops::Range<usize>,
        path: &Path,
        done: &mut Compacted,
    ) -> Result<(bool, Segment), LogError> {
        let shared = self.shared.clone();
        let base = pass.seen.segments[group.start].base;
        let mut output = Output::create(&shared, path, base, pass.cleaner.epoch_at(base))?;
        let mut changed = false;
        for index in group.clone() {
            let segment = pass.seen.segments[index].clone();
            let is_last = index + 1 == group.end;
            let last_batch_at = is_last.then_some(segment.last_batch_at);
            let mut position = 0;
            let mut copied = 0;
            let end = pass.seen.end_of(index);
            self.read_segment(pass.log, &segment, end, &mut |header, batch| {
                let must_stay = last_batch_at == Some(position);
                position += batch.len() as u64;
                let before = output.segment.bytes;
                match pass.cleaner.fate(header, batch, must_stay, done) {
                    Fate::Unchanged => output.push(batch)?,
                    Fate::Changed(bytes) => {
                        changed = true;
                        output.push(&bytes)?;
                    }
                    Fate::Gone => {
                        output.epoch = header.leader_epoch;
                        // The gap around a filler is written as a whole. That changes the file only
                        // if the filler is longer than the first release can read.
                        let is_long = header.last_offset_delta as usize >= RECORDS_PER_BATCH_MAX;
                        changed |= !header.is_filler() || is_long;
                    }
                }
                copied += output.segment.bytes - before;
                Ok(true)
            })?;
            super::pace::spend(&shared, copied)?;
        }
        let end = pass.seen.end_of(group.end - 1);
        output.fill_to(end);
        if output.segment.max_timestamp == TimestampMs::NONE {
            self.keep_file_time(pass, &pass.seen.segments[group.end - 1], &mut output)?;
        }
        output.finish().map(|segment| (changed, segment))
    }

    /// Gives the new file the time of the file that it replaces. Where no record has a timestamp,
    /// retention goes by the file's time, and compaction does not make records younger.
    fn keep_file_time(
        &self,
        pass: &Pass<'_>,
        replaced: &Segment,
        output: &mut Output<'_>,
    ) -> Result<(), LogError> {
        let path = log_path(pass.log.dir(), replaced.base);
        let handles = &self.shared.handles;
        let file = handles.file(replaced.serial, &path, OpenMode::Existing)?;
        let time = file.modified().or_log("read the time of", &path)?;
        output.write()?;
        let kept = output.file.set_modified(time);
        kept.or_log("set the time of", &output.path)
    }
}

impl Output<'_> {
    fn create<'a>(
        shared: &'a Shared,
        path: &Path,
        base: Offset,
        epoch: LeaderEpoch,
    ) -> Result<Output<'a>, LogError> {
        let file = shared.impatient_disk.open(path, OpenMode::CreateEmpty);
        Ok(Output {
            shared,
            path: path.to_owned(),
            file: file.or_log("create", path)?,
            segment: Segment::new(0, base),
            next: base,
            epoch,
            buffer: Vec::new(),
            written: 0,
            synced: 0,
        })
    }

    fn push(&mut self, batch: &[u8]) -> Result<(), LogError> {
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

    /// Fills the gap up to `to`. No epoch begins in a gap, because the first batch of each epoch
    /// stays.
    fn fill_to(&mut self, to: Offset) {
        let filler = empty_batches(self.next, to, self.epoch);
        let mut rest: &[u8] = &filler;
        while let Ok((header, _, behind)) = next_batch(rest) {
            self.segment.push(&BatchMeta::of(&header));
            rest = behind;
        }
        self.buffer.extend_from_slice(&filler);
        self.next = self.next.max(to);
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

    /// Makes the file and its name durable.
    fn finish(mut self) -> Result<Segment, LogError> {
        self.write()?;
        self.sync()?;
        let dir = &self.shared.dirs.compacting;
        self.shared.disk.sync_dir(dir).or_log("sync", dir)?;
        assert!(
            self.segment.bytes == self.written && self.written > 0,
            "{} bytes should have been written, but {} were",
            self.segment.bytes,
            self.written
        );
        Ok(self.segment)
    }
}

/// Removes a file that is not needed. If that fails, the next start removes it.
fn remove(shared: &Shared, path: &Path) {
    if let Err(error) = shared.disk.unlink(path) {
        tracing::debug!(path = %path.display(), %error, "could not remove an unfinished compacted file; the next start tries again");
    }
}
