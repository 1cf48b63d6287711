//! Reads a segment file for `ottla log dump`. Changes nothing.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_model::batch::{BatchError, BatchHeader, HEADER_BYTES, validate_stored_batch};
use ottla_model::{LeaderEpoch, Offset};

use crate::disk::{Disk, DiskFile, OpenMode};
use crate::error::{IoContext as _, LogError};
use crate::retained::RetainedFiles;
use crate::segment::{Extent, StoredSegment, base_of};
use crate::wal::file_path;

/// The largest batch that is read. A header with a larger size counts as damaged.
const BATCH_BYTES_MAX: usize = 256 * 1024 * 1024;

/// A batch in a segment file.
#[derive(Debug)]
pub struct DumpedBatch {
    /// The batch's position in the file.
    pub position: u64,
    pub header: BatchHeader,
    pub bytes: Bytes,
    /// Whether its checksum, its structure, its offset and its leader epoch are right.
    pub validity: Result<(), BatchFault>,
    /// Whether an [`UnreadableRange`] ends at this batch.
    pub follows_unreadable: bool,
}

/// What is wrong with a batch in a segment file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchFault {
    #[error(transparent)]
    Content(#[from] BatchError),
    // The checksum does not cover offsets and leader epochs.
    #[error("its base offset is {base}, but the next offset is {least}")]
    Offset { base: Offset, least: Offset },
    #[error("its base offset {base} is higher than {next}, that of the next batch")]
    TooHigh { base: Offset, next: Offset },
    #[error("its leader epoch {epoch} is higher than {next}, that of the next batch")]
    EpochTooHigh {
        epoch: LeaderEpoch,
        next: LeaderEpoch,
    },
    #[error("its leader epoch {epoch} is lower than {last}, that of the batch before")]
    Epoch {
        epoch: LeaderEpoch,
        last: LeaderEpoch,
    },
}

/// What the batches so far require of the next one in a file.
struct Place {
    least: Offset,
    last_epoch: Option<LeaderEpoch>,
}

impl Place {
    /// Checks a batch against its neighbours. A misplaced batch does not change what is required of
    /// the next one. A batch that leaves a gap must also fit the batch after it: if its offset were
    /// trusted, all later batches would seem misplaced.
    fn take(&mut self, header: &BatchHeader, next: Option<&BatchHeader>) -> Result<(), BatchFault> {
        let (base, epoch) = (header.base_offset, header.leader_epoch);
        let least = self.least;
        if base < least {
            return Err(BatchFault::Offset { base, least });
        }
        if let Some(last) = self.last_epoch.filter(|last| epoch < *last) {
            return Err(BatchFault::Epoch { epoch, last });
        }
        if let Some(next) = next {
            let is_between = (least..header.next_offset()).contains(&next.base_offset);
            if base > least && is_between {
                let next = next.base_offset;
                return Err(BatchFault::TooHigh { base, next });
            }
            let next = next.leader_epoch;
            if epoch > next && self.last_epoch.is_none_or(|last| last == next) {
                return Err(BatchFault::EpochTooHigh { epoch, next });
            }
        }
        self.least = header.next_offset();
        self.last_epoch = Some(epoch);
        Ok(())
    }
}

/// Bytes of a segment that are no batches, in or before an extent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnreadableRange {
    pub bytes: Range<u64>,
    /// The number of the journal file that should have the first byte.
    journal_file: Option<u64>,
}

impl UnreadableRange {
    /// From this position to the next edge of an extent, where a batch begins.
    fn at(position: u64, extents: &[Extent]) -> Option<UnreadableRange> {
        let extent = extents.get(extents.partition_point(|it| it.end() <= position))?;
        let is_inside = extent.position <= position;
        let end = if is_inside {
            extent.end()
        } else {
            extent.position
        };
        (position < end).then_some(UnreadableRange {
            bytes: position..end,
            journal_file: is_inside.then_some(extent.place.file),
        })
    }
}

impl std::fmt::Display for UnreadableRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Range { start, end } = self.bytes;
        write!(f, "bytes {start} to {end} cannot be read: ")?;
        match self.journal_file.map(|it| file_path(Path::new(""), it)) {
            Some(name) => write!(
                f,
                "the retained journal file {} is missing or corrupt, or the segment is corrupt, \
                 or one of the two is from another log directory",
                name.display()
            ),
            None => write!(f, "the segment or its .extents file is corrupt"),
        }
    }
}

/// The contents of a segment file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SegmentSummary {
    pub batches: u64,
    pub invalid: u64,
    /// Bytes of whole batches.
    pub bytes: u64,
    /// Bytes after the last whole batch and the last extent.
    pub trailing_bytes: u64,
    /// Ascending.
    pub unreadable: Vec<UnreadableRange>,
}

impl SegmentSummary {
    fn add_unreadable(&mut self, range: UnreadableRange) {
        match self.unreadable.last_mut() {
            Some(last)
                if last.bytes.end == range.bytes.start
                    && last.journal_file == range.journal_file =>
            {
                last.bytes.end = range.bytes.end;
            }
            _ => self.unreadable.push(range),
        }
    }
}

/// Calls `visit` with each batch of a segment file. After bytes that cannot be a batch, it
/// continues at the next edge of an extent, or ends. Extents are read from the journal files of the
/// store that the segment is in.
pub fn dump_segment(
    disk: &(impl Disk + Clone),
    path: &Path,
    visit: &mut dyn FnMut(&DumpedBatch),
) -> Result<SegmentSummary, LogError> {
    let file = open_segment(Arc::new(disk.clone()), path).or_log("open", path)?;
    let size = file.size().or_log("get the size of", path)?;
    let extents = file.with_extents(|list| list.read_from(0, |it| it.end() >= size));
    let mut extents = extents
        .or_log("read the extents of", path)?
        .unwrap_or_default();
    // A running broker may have added extents.
    extents.retain(|it| it.end() <= size);
    let (mut summary, mut position) = (SegmentSummary::default(), 0);
    let mut place = Place {
        least: base_of(path).unwrap_or(Offset::ZERO),
        last_epoch: None,
    };
    let mut waiting: Option<Read> = None;
    loop {
        let next = read_batch(&file, path, size, position)?;
        if let Some(read) = waiting.take() {
            let behind = next.as_ref().filter(|next| next.content.is_ok());
            let behind = behind.map(|next| &next.header);
            let content = read.content;
            let validity = content.and_then(|()| place.take(&read.header, behind));
            summary.batches += 1;
            summary.invalid += u64::from(validity.is_err());
            visit(&DumpedBatch {
                position: read.position,
                header: read.header,
                bytes: Bytes::from(read.bytes),
                validity,
                follows_unreadable: summary
                    .unreadable
                    .last()
                    .is_some_and(|it| it.bytes.end == read.position),
            });
        }
        if let Some(next) = next {
            summary.bytes += next.header.size as u64;
            position += next.header.size as u64;
            waiting = Some(next);
        } else if let Some(range) = UnreadableRange::at(position, &extents) {
            position = range.bytes.end;
            summary.add_unreadable(range);
        } else {
            summary.trailing_bytes = size - position;
            return Ok(summary);
        }
    }
}

fn open_segment(disk: Arc<dyn Disk>, path: &Path) -> std::io::Result<StoredSegment> {
    let path = match disk.is_native() {
        true => path.canonicalize()?,
        false => path.to_owned(),
    };
    let retained = RetainedFiles::of_segment(Arc::clone(&disk), &path);
    StoredSegment::open(&disk, &retained, &path, OpenMode::Existing)
}

/// A batch whose place has not been checked yet.
struct Read {
    position: u64,
    header: BatchHeader,
    bytes: Vec<u8>,
    content: Result<(), BatchFault>,
}

/// The batch at a position; `None` if the bytes there cannot be one.
fn read_batch(
    file: &dyn DiskFile,
    path: &Path,
    file_bytes: u64,
    position: u64,
) -> Result<Option<Read>, LogError> {
    let mut header = [0; HEADER_BYTES];
    let read = file.read_at(&mut header, position).or_log("read", path)?;
    let header = BatchHeader::decode(&header[..read]).filter(|header| {
        header.magic == 2
            && (HEADER_BYTES..=BATCH_BYTES_MAX).contains(&header.size)
            && position + header.size as u64 <= file_bytes
    });
    let Some(header) = header else {
        return Ok(None);
    };
    let mut bytes = vec![0; header.size];
    let read = file.read_at(&mut bytes, position).or_log("read", path)?;
    let content = validate_stored_batch(&bytes[..read]).map(drop);
    Ok(Some(Read {
        position,
        header,
        bytes,
        content: content.map_err(BatchFault::from),
    }))
}

/// Whether a path has the name of a segment file.
pub fn is_segment(path: &Path) -> bool {
    base_of(path).is_some()
}
