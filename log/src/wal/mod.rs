//! A write-ahead log: preallocated, recycled, checksummed files, written one after the other. The
//! brokers' journal and the controllers' Raft log are write-ahead logs.
//!
//! It is synchronous and has one owner. An append is durable after the next [`Wal::sync`]. A failed
//! write or sync is final, because the state of the disk is then unknown. The owner knows what the
//! frames mean and when they are no longer needed. It may have files retained in place of recycled.

mod block_writer;
mod files;
mod frame;
mod mark;
mod open;
mod place;
pub(crate) mod salvage;
mod spares;

use std::iter;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::disk::{BLOCK_BYTES, Disk, DiskFile};
use crate::error::{IoContext as _, LogError};
use crate::planted::{self, Bug};
use crate::unit::{Scheduler, Signal};
use block_writer::BlockWriter;
pub(crate) use files::{file_path, list as file_numbers};
use frame::{FRAME_HEADER_BYTES, FrameHeader, frame_bytes, padding};
use mark::Mark;
pub(crate) use place::{FilePlace, WalTag};
use spares::Spares;

/// The maximum size of a payload, in bytes.
pub(crate) const PAYLOAD_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// A retained file gives back its unused end, if that is at least this fraction of it.
const UNUSED_PER_FILE_MIN: u64 = 64;

/// A position in a write-ahead log: the number of bytes since its creation. It only rises.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct WalPosition(pub u64);

/// The configuration of a write-ahead log.
#[derive(Debug, Clone, Copy)]
pub struct WalConfig {
    /// The size of one file, in bytes, rounded up to whole blocks of 4 KiB. A frame that is larger
    /// gets a larger file. It may change between starts.
    pub file_bytes: u64,
    /// The maximum number of spare files: recycled ones, or one that was prepared ahead.
    pub spare_files: usize,
    /// When files are prepared, after [`Wal::prepare_ahead`] was called.
    pub preparing: Preparing,
    /// Whether to record in a separate file how far the log is synced. A start can then detect that
    /// the log has lost its end. For logs that cannot be refilled from replicas.
    pub notes_synced: bool,
    /// A random number that becomes the identity of a new log; ignored for an existing one.
    pub id_if_new: u64,
}

/// When spare files are prepared, and by which thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Preparing {
    /// On demand, by the append that needs the file.
    WhenNeeded,
    /// Ahead, after a sync, by the syncing thread. The order of operations is reproducible.
    AfterSync,
    /// Ahead, by a unit of its own.
    InBackground,
}

impl WalConfig {
    /// The default sizes, with this identity for a new log.
    pub fn new(id_if_new: u64) -> WalConfig {
        WalConfig {
            file_bytes: 32 * 1024 * 1024,
            spare_files: 2,
            preparing: Preparing::InBackground,
            notes_synced: false,
            id_if_new,
        }
    }
}

/// A payload, as read back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalFrame {
    pub position: WalPosition,
    pub payload: Bytes,
}

/// The range of a log's positions, and the file and position where it ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalReach {
    pub positions: Range<WalPosition>,
    pub end_file: PathBuf,
    pub end_number: u64,
    pub end_byte: u64,
    pub(crate) tag: WalTag,
}

impl WalReach {
    /// The position where a log without frames begins.
    pub(crate) fn none(dir: &Path) -> WalReach {
        WalReach {
            positions: WalPosition::default()..WalPosition::default(),
            end_file: dir.to_owned(),
            end_number: 0,
            end_byte: 0,
            tag: WalTag::UNKNOWN,
        }
    }
}

#[derive(Debug)]
struct WalFile {
    /// The number in the file's name. Files are used in ascending order.
    number: u64,
    /// The position of the file's first frame. Known once the file is used.
    base: u64,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    size: u64,
    kind: FileKind,
}

/// What becomes of a file when the log releases it.
#[derive(Debug, Clone, PartialEq, Eq)]
enum FileKind {
    Recycled,
    /// It was prepared to be retained, without zeros. Its syncs are slower, so it is removed.
    Unfilled,
    /// It is removed, so that its frames are erased.
    Obsolete,
    /// It moves to this directory.
    Retained(PathBuf),
}

/// A write-ahead log. See the module documentation.
#[derive(Debug)]
pub struct Wal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    config: WalConfig,
    id: u64,
    /// Oldest first; the last one is the current file. Never empty.
    files: Vec<WalFile>,
    spares: Spares,
    /// A spare file was requested.
    asked_for_next: bool,
    /// Where the files go that are begun now; `None` if they are recycled.
    retain_in: Option<PathBuf>,
    end: u64,
    synced: u64,
    last_crc: u32,
    writer: BlockWriter,
    mark: Mark,
    failed: Option<Arc<LogError>>,
}

impl Wal {
    /// The file with the log's identity, which exists from the log's creation on.
    pub(crate) fn id_path(dir: &Path) -> PathBuf {
        files::id_path(dir)
    }

    /// The identity of the log in `dir`, if that file is intact.
    pub(crate) fn stored_id(disk: &dyn Disk, dir: &Path) -> Option<u64> {
        files::load_id(disk, dir, false).ok().flatten()
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Opens or creates the log in `dir` and returns its frames in order.
    ///
    /// A torn tail is truncated: bytes after the last valid frame that no sync can have covered.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] if a synced frame is damaged or missing.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        config: WalConfig,
    ) -> Result<(Wal, Vec<WalFrame>), LogError> {
        let mut frames = Vec::new();
        let visit = &mut |frame| {
            frames.push(frame);
            Ok(())
        };
        let wal = Wal::open_visiting(disk, dir, config, &|_| Ok(()), visit)?;
        Ok((wal, frames))
    }

    /// Like [`Wal::open`], but calls `visit` with each frame and reads one file at a time. A
    /// payload is a slice of the file's content and keeps all of it in memory. `check` may refuse
    /// the log before any of its files is changed.
    pub fn open_visiting(
        disk: Arc<dyn Disk>,
        dir: &Path,
        config: WalConfig,
        check: &dyn Fn(&WalReach) -> Result<(), LogError>,
        visit: &mut dyn FnMut(WalFrame) -> Result<(), LogError>,
    ) -> Result<Wal, LogError> {
        assert!(
            config.file_bytes >= 4096 && config.file_bytes <= u64::from(u32::MAX),
            "a log file cannot have {} bytes",
            config.file_bytes
        );
        let file_bytes = config.file_bytes.next_multiple_of(BLOCK_BYTES as u64);
        let config = WalConfig {
            file_bytes,
            ..config
        };
        open::open(disk, dir, config, visit, check)
    }

    /// Reads the frames of the log in `dir` while another process may have it open. Changes
    /// nothing.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] if a synced frame is damaged or missing. This can also happen if a
    /// frame is written during the read.
    pub fn look(
        disk: &dyn Disk,
        dir: &Path,
        visit: &mut dyn FnMut(WalFrame) -> Result<(), LogError>,
    ) -> Result<WalReach, LogError> {
        open::look(disk, dir, visit)
    }

    /// The range of positions that the log has now.
    pub fn reach(&self) -> WalReach {
        let last = &self.files[self.files.len() - 1];
        WalReach {
            positions: WalPosition(self.end - self.live_bytes())..WalPosition(self.end),
            end_file: last.path.clone(),
            end_number: last.number,
            end_byte: self.end.saturating_sub(last.base),
            tag: WalTag::of_id(self.id),
        }
    }

    /// Prepares files as configured from now on. `disk` is the log's disk, in a form that fails
    /// instead of waiting when it is full. Before this call, an append that needs a file creates
    /// it.
    pub fn prepare_ahead(
        &mut self,
        disk: Arc<dyn Disk>,
        scheduler: &Arc<dyn Scheduler>,
    ) -> Result<(), LogError> {
        self.spares
            .prepared_ahead(disk, self.config.preparing, scheduler)
    }

    /// Has the signal set if work in the background fails. Otherwise only the next call tells.
    pub(crate) fn signal_failure(&self, signal: Arc<Signal>) {
        self.spares.signal_failure(signal);
    }

    /// Has the files that are begun from now on moved to `dir` when they are released, or with
    /// `None` recycled. Retained files need no zeros, which would be a second write.
    pub(crate) fn retain_next_files(&mut self, dir: Option<&PathBuf>) {
        if self.retain_in.as_ref() != dir {
            self.retain_in = dir.cloned();
            self.spares.fill_new_files(dir.is_none());
        }
    }

    /// Has all files that the log has now moved to `dir` when they are released.
    pub(crate) fn retain_present_files(&mut self, dir: &Path) -> Result<(), LogError> {
        let mut files = self.files.iter_mut();
        files.try_for_each(|it| it.retain(&*self.disk, dir))
    }

    /// Where the payload of the frame at this position begins, if its file is retained.
    pub(crate) fn retained_place(&self, frame: WalPosition) -> Option<FilePlace> {
        let file = self.files.iter().rfind(|it| it.base <= frame.0)?;
        matches!(file.kind, FileKind::Retained(_)).then(|| FilePlace {
            file: file.number,
            at: frame.0 - file.base + FRAME_HEADER_BYTES as u64,
            wal: WalTag::of_id(self.id),
        })
    }

    /// Continues in a new file. None of the present files is used again, and the spares are
    /// removed.
    pub(crate) fn renew(&mut self) -> Result<(), LogError> {
        self.check_usable()?;
        for file in &mut self.files {
            if !matches!(file.kind, FileKind::Retained(_)) {
                file.kind = FileKind::Obsolete;
            }
        }
        let renewed = self.spares.remove_all().and_then(|()| self.roll());
        renewed.map_err(|error| self.fail(error))
    }

    /// The position of the frame with a payload of this size that ends before `behind`.
    pub(crate) fn position_before(behind: WalPosition, payload_bytes: usize) -> WalPosition {
        WalPosition(behind.0 - frame_bytes(payload_bytes))
    }

    /// The position after a frame at `position` with a payload of this size.
    pub fn position_after(position: WalPosition, payload_bytes: usize) -> WalPosition {
        WalPosition(position.0 + frame_bytes(payload_bytes))
    }

    /// Appends each payload, given as parts, as one frame. A write has about 1 MiB at most and
    /// stays within one file. The frames are durable after the next [`Wal::sync`]. Returns the
    /// position of the first; the others follow without a gap.
    ///
    /// # Errors
    /// [`LogError::TooLarge`] changes nothing. Any other error is final.
    pub fn append(&mut self, payloads: &[&[Bytes]]) -> Result<WalPosition, LogError> {
        self.check_usable()?;
        let limit = PAYLOAD_BYTES_MAX;
        for payload in payloads {
            let bytes = payload_bytes(payload) as u64;
            if bytes > limit {
                return Err(LogError::TooLarge { bytes, limit });
            }
        }
        if !payloads.is_empty() {
            self.leave_slow_file().map_err(|error| self.fail(error))?;
        }
        let first = WalPosition(self.end);
        let mut rest = payloads;
        while !rest.is_empty() {
            let fitting = self.count_fitting(rest);
            let done = if fitting == 0 {
                self.make_room(frame_bytes(payload_bytes(rest[0])))
            } else {
                self.write(&rest[..fitting])
            };
            done.map_err(|error| self.fail(error))?;
            rest = &rest[fitting..];
        }
        Ok(first)
    }

    /// Makes all appended frames durable. A failure is final.
    pub fn sync(&mut self) -> Result<(), LogError> {
        self.check_usable()?;
        if self.synced < self.end {
            let current = match planted::in_disk(&*self.disk, Bug::SyncOfTheWrongFile) {
                true => &self.files[0],
                false => self.current(),
            };
            let synced = current.file.sync_data().or_log("sync", &current.path);
            if !planted::in_disk(&*self.disk, Bug::IgnoredSyncError) {
                synced.map_err(|error| self.fail(error))?;
            }
            self.synced = self.end;
            self.mark.note(self.synced);
        }
        let prepared = self.spares.after_sync();
        prepared.map_err(|error| self.fail(error))
    }

    /// Releases frames before `before`. Files that contain only released frames can be recycled.
    /// Released frames in other files may still be returned by the next open.
    pub fn trim(&mut self, before: WalPosition) -> Result<(), LogError> {
        self.check_usable()?;
        // The remaining log must begin with a durable frame, which contains its position.
        let unneeded = self.files[1..]
            .iter()
            .take_while(|file| file.base <= before.0 && file.base < self.synced)
            .count();
        if unneeded == 0 {
            return Ok(());
        }
        let retired = self.spares.retire(self.files.drain(..unneeded));
        retired.map_err(|error| self.fail(error))
    }

    /// The position of the next frame.
    pub fn end(&self) -> WalPosition {
        WalPosition(self.end)
    }

    /// Everything before this position is durable.
    pub fn synced(&self) -> WalPosition {
        WalPosition(self.synced)
    }

    /// The total size of the files that are not trimmed, in bytes.
    pub fn live_bytes(&self) -> u64 {
        self.end - self.files[0].base
    }

    /// Whether the log holds more memory than an idle log needs.
    pub fn has_memory_to_give(&self) -> bool {
        self.writer.has_memory_to_give()
    }

    /// Frees that memory. The next append allocates what it needs.
    pub fn give_memory_back(&mut self) {
        self.writer.give_memory_back();
    }

    fn current(&self) -> &WalFile {
        &self.files[self.files.len() - 1]
    }

    fn check_usable(&mut self) -> Result<(), LogError> {
        if self.failed.is_none() {
            self.failed = self.spares.failure().map(Arc::new);
        }
        match &self.failed {
            None => Ok(()),
            Some(cause) => Err(LogError::Failed {
                cause: cause.clone(),
            }),
        }
    }

    fn fail(&mut self, error: LogError) -> LogError {
        self.failed = Some(Arc::new(error.clone()));
        error
    }

    /// The number of payloads, from the first, that fit in the current file.
    fn count_fitting(&self, payloads: &[&[Bytes]]) -> usize {
        let current = self.current();
        let mut room = (current.base + current.room()).saturating_sub(self.end);
        payloads
            .iter()
            .take_while(|payload| {
                let bytes = frame_bytes(payload_bytes(payload));
                let fits = bytes <= room;
                room = room.saturating_sub(bytes);
                fits
            })
            .count()
    }

    fn write(&mut self, payloads: &[&[Bytes]]) -> Result<(), LogError> {
        let current = &self.files[self.files.len() - 1];
        let mut position = self.end;
        let mut previous = self.last_crc;
        let bytes = payloads
            .iter()
            .map(|payload| frame_bytes(payload_bytes(payload)));
        self.writer
            .begin(self.end - current.base, bytes.sum::<u64>() as usize);
        for payload in payloads {
            let length = payload_bytes(payload);
            let mut header = FrameHeader {
                crc: 0,
                length: length as u32,
                previous,
                wal_id: self.id,
                position,
                synced: self.synced,
            };
            let encoded = header.encode(payload);
            // Copied while the checksum has it in the CPU's cache.
            let parts = payload.iter().map(|part| &part[..]);
            for part in iter::once(&encoded[..])
                .chain(parts)
                .chain([padding(length)])
            {
                let pushed = self.writer.push(&*current.file, part);
                pushed.or_log("write", &current.path)?;
            }
            previous = header.crc;
            position += frame_bytes(length);
        }
        let written = self.writer.finish(&*current.file);
        written.or_log("write", &current.path)?;
        self.last_crc = previous;
        self.end = position;
        // An idle log needs no spare. A busy one has time to prepare it while the rest of the file
        // is written.
        let current = self.current();
        if !self.asked_for_next && self.end - current.base >= current.size / 4 {
            self.asked_for_next = true;
            self.spares.ask_for_one();
        }
        Ok(())
    }

    /// A log that retains no more files moves on to a recycled file as soon as a spare is ready.
    fn leave_slow_file(&mut self) -> Result<(), LogError> {
        let current = self.current();
        if self.retain_in.is_some()
            || current.kind == FileKind::Recycled
            || self.end == current.base
        {
            return Ok(());
        }
        if self.spares.has_one() {
            return self.roll();
        }
        if !std::mem::replace(&mut self.asked_for_next, true) {
            self.spares.ask_for_one();
        }
        Ok(())
    }

    /// Continues in an empty file that holds a frame of this size.
    fn make_room(&mut self, frame_bytes: u64) -> Result<(), LogError> {
        if self.end > self.current().base {
            self.roll()?;
        }
        let last = self.files.len() - 1;
        if self.files[last].room() < frame_bytes {
            self.files[last].grow(&self.disk, frame_bytes)?;
        }
        Ok(())
    }

    /// Removes the current file if it has no frame. A retained one gives back a large unused end,
    /// which would count as garbage.
    fn release_unused(&mut self) -> Result<(), LogError> {
        let WalFile {
            path, file, size, ..
        } = self.current();
        let used = (self.end - self.current().base).next_multiple_of(BLOCK_BYTES as u64);
        if used == 0 {
            self.disk.unlink(path).or_log("remove", path)?;
            self.files.pop();
        } else if matches!(self.current().kind, FileKind::Retained(_))
            && size.saturating_sub(used) >= size / UNUSED_PER_FILE_MIN
        {
            file.set_len(used).or_log("truncate", path)?;
        }
        Ok(())
    }

    /// Continues in the next file. The current one is synced first, so only the last file can have
    /// a torn tail.
    fn roll(&mut self) -> Result<(), LogError> {
        let current = self.current();
        if self.synced < self.end {
            current.file.sync_data().or_log("sync", &current.path)?;
            self.synced = self.end;
        }
        self.release_unused()?;
        let mut file = match self.spares.take()? {
            Ok(file) => file,
            Err(number) => {
                let bytes = self.config.file_bytes;
                let file = files::create(&self.disk, &self.dir, number, bytes)?;
                self.spares.created(number);
                file
            }
        };
        if let Some(dir) = &self.retain_in {
            file.retain(&*self.disk, dir)?;
        }
        file.base = self.end;
        self.writer.begin_file();
        self.asked_for_next = false;
        self.files.push(file);
        Ok(())
    }
}

fn payload_bytes(payload: &[Bytes]) -> usize {
    payload.iter().map(Bytes::len).sum()
}

#[cfg(test)]
mod tests;
