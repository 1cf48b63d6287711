//! Which offsets of which logs a journal file has. The extents do not tell: they leave out the
//! batches that were copied or removed, and their lists can be lost.
//!
//! `NUMBER.contents` beside a retained file saves reading that file again. It is not synced, and is
//! rebuilt if it is missing or invalid. Big endian: the number, the position of the first frame, a
//! CRC-32C of both; for each log its id, its first offset and its end; a CRC-32C of everything.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use bytes::Buf as _;
use ottla_model::checksum::crc32c;
use ottla_model::{Offset, PartitionIndex, TopicId, TopicIdPartition};

use super::RetainedFiles;
use crate::disk::{Disk, DiskFile, OpenMode, read_readable};
use crate::entry::{Entry, decode};
use crate::error::{IoContext as _, LogError};
use crate::segment::{BatchMeta, split_batches};
use crate::shared::Shared;
use crate::wal::salvage::{begins_elsewhere, frames_in};
use crate::wal::{FilePlace, WalPosition, file_path};

const HEAD_BYTES: usize = 20;
const LOG_BYTES: usize = 36;

/// The batches in one file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    first_frame: WalPosition,
    pub logs: BTreeMap<TopicIdPartition, Range<Offset>>,
}

/// Collects the contents of retained files while the journal writes them.
#[derive(Debug, Default)]
pub(crate) struct ContentsRecorder(Option<(u64, Contents)>);

impl ContentsRecorder {
    /// `place` is where the frame is, if its file is retained.
    pub fn begin_frame(
        &mut self,
        retained: &RetainedFiles,
        position: WalPosition,
        place: Option<FilePlace>,
    ) {
        let file = place.map(|place| place.file);
        if let Some((number, contents)) = self.0.take_if(|(number, _)| Some(*number) != file) {
            retained.unsaved_contents.lock().insert(number, contents);
        }
        if let Some(first) = place.filter(|place| place.begins_file()) {
            let contents = Contents {
                first_frame: position,
                ..Contents::default()
            };
            self.0 = Some((first.file, contents));
        }
    }

    pub fn add(&mut self, id: TopicIdPartition, batches: &[BatchMeta]) {
        if let Some((_, contents)) = &mut self.0 {
            contents.add(id, batches);
        }
    }
}

impl Contents {
    fn add(&mut self, id: TopicIdPartition, batches: &[BatchMeta]) {
        if let (Some(first), Some(last)) = (batches.first(), batches.last()) {
            let known = self.logs.entry(id).or_insert(first.base..last.next);
            *known = known.start.min(first.base)..known.end.max(last.next);
        }
    }

    pub fn overlaps(&self, id: TopicIdPartition, offsets: &Range<Offset>) -> bool {
        let held = self.logs.get(&id);
        held.is_some_and(|held| held.start < offsets.end && offsets.start < held.end)
    }

    /// The contents of a file in `retained/`; none if the file is gone. Blocks.
    pub fn of(shared: &Shared, number: u64) -> Result<Contents, LogError> {
        let path = file_path(&shared.dirs.retained, number);
        match Contents::read(shared, &path, number) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Contents::default()),
            read => read.or_log("read", &path),
        }
    }

    fn read(shared: &Shared, path: &Path, number: u64) -> io::Result<Contents> {
        let (disk, dir) = (&*shared.impatient_disk, &shared.dirs.retained);
        let file = disk.open(path, OpenMode::Existing)?;
        let is_misplaced = is_misplaced(disk, dir, number, &*file)?;
        let saved = disk.read(&contents_path(dir, number)).ok();
        let saved = saved.and_then(|bytes| Contents::decode(&bytes, number));
        if let Some(saved) = saved.filter(|_| !is_misplaced) {
            return Ok(saved);
        }
        let frames = frames_in(disk, path, shared.journal_id.load(Ordering::Acquire))?;
        let mut contents = Contents::default();
        for frame in &frames {
            // A corrupt frame has records, too.
            if let Some((id, Entry::Append(batches))) = decode(&frame.payload) {
                contents.add(id, &split_batches(&batches).unwrap_or_default());
            }
        }
        if let Some(first) = frames.first().filter(|it| it.is_intact && !is_misplaced) {
            contents.first_frame = first.position;
            contents.save(shared, number);
        }
        Ok(contents)
    }

    pub fn save(&self, shared: &Shared, number: u64) {
        let path = contents_path(&shared.dirs.retained, number);
        let file = shared.impatient_disk.open(&path, OpenMode::CreateEmpty);
        let saved = file.and_then(|it| it.write_at(&[IoSlice::new(&self.encode(number))], 0));
        if let Err(error) = saved {
            tracing::debug!(path = %path.display(), %error, "could not save the contents of a file");
        }
    }

    fn encode(&self, number: u64) -> Vec<u8> {
        let mut out = head(number, self.first_frame);
        for (id, offsets) in &self.logs {
            out.extend(id.topic.as_bytes());
            out.extend(id.partition.0.to_be_bytes());
            out.extend(offsets.start.0.to_be_bytes());
            out.extend(offsets.end.0.to_be_bytes());
        }
        out.extend(crc32c(&out).to_be_bytes());
        out
    }

    fn decode(bytes: &[u8], number: u64) -> Option<Contents> {
        let log = |entry: &[u8; LOG_BYTES]| {
            let (topic, mut rest) = entry.split_first_chunk()?;
            let partition = PartitionIndex(rest.get_i32());
            let id = TopicIdPartition::new(TopicId::from_bytes(*topic), partition);
            Some((id, Offset(rest.get_i64())..Offset(rest.get_i64())))
        };
        let contents = Contents {
            first_frame: first_frame_in(bytes, number)?,
            logs: (bytes[HEAD_BYTES..].as_chunks().0.iter().map(log)).collect::<Option<_>>()?,
        };
        (contents.encode(number) == bytes).then_some(contents)
    }
}

pub(super) fn contents_path(dir: &Path, number: u64) -> PathBuf {
    file_path(dir, number).with_extension("contents")
}

/// Whether another file of a journal has taken the name of this retained file.
pub(super) fn is_misplaced(
    disk: &dyn Disk,
    dir: &Path,
    number: u64,
    file: &dyn DiskFile,
) -> io::Result<bool> {
    let saved = match disk.open(&contents_path(dir, number), OpenMode::Existing) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        opened => read_readable(&*opened?, 0, HEAD_BYTES)?,
    };
    first_frame_in(&saved, number).map_or(Ok(false), |position| begins_elsewhere(file, position))
}

fn head(number: u64, first_frame: WalPosition) -> Vec<u8> {
    let mut head = [number, first_frame.0].map(u64::to_be_bytes).concat();
    head.extend(crc32c(&head).to_be_bytes());
    head
}

fn first_frame_in(bytes: &[u8], number: u64) -> Option<WalPosition> {
    let position = WalPosition(bytes.get(8..HEAD_BYTES)?.get_u64());
    (bytes[..HEAD_BYTES] == head(number, position)).then_some(position)
}
