//! Segments: the files that hold a partition's log. A segment consists of whole batches in Kafka's
//! format and is named by the offset of its first batch. Sparse indexes beside it can always be
//! rebuilt from it. Ranges of a segment may be in retained journal files (`stored.rs`).

mod extents;
mod file;
mod fingerprint;
mod index;
mod salvage;
mod scan;
mod stored;
mod verified;

use std::path::{Path, PathBuf};

use ottla_model::batch::{BatchError, BatchHeader, HEADER_BYTES, next_batch};
use ottla_model::{LeaderEpoch, Offset, TimestampMs};

pub(crate) use extents::{Extent, extents_path, last_extent, segments_with_extents};
pub(crate) use file::SegmentFile;
pub(crate) use fingerprint::Fingerprint;
pub(crate) use index::{Floor, SparseIndex, TimeFloor};
pub(crate) use salvage::Salvager;
pub(crate) use scan::{Scanner, Source, check_batch, read_batches};
pub(crate) use stored::{Piece, StoredSegment};
pub(crate) use verified::Boundary;

/// What the log remembers of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchMeta {
    pub base: Offset,
    pub next: Offset,
    pub size: usize,
    pub epoch: LeaderEpoch,
    pub crc: u32,
    /// `NONE` for a batch without records, whatever its header contains: no record is found by it.
    pub max_timestamp: TimestampMs,
}

impl BatchMeta {
    pub fn of(header: &BatchHeader) -> BatchMeta {
        BatchMeta {
            base: header.base_offset,
            next: header.next_offset(),
            size: header.size,
            epoch: header.leader_epoch,
            crc: header.crc,
            max_timestamp: match header.record_count {
                0 => TimestampMs::NONE,
                _ => header.max_timestamp,
            },
        }
    }
}

/// Splits bytes into batches. Checks only lengths, versions and offsets.
pub(crate) fn split_batches(mut bytes: &[u8]) -> Result<Vec<BatchMeta>, (Offset, BatchError)> {
    let mut metas = Vec::new();
    while !bytes.is_empty() {
        let at = BatchHeader::decode(bytes).map_or(Offset(-1), |header| header.base_offset);
        let (header, _, rest) = next_batch(bytes).map_err(|error| (at, error))?;
        check_header(&header).map_err(|error| (at, error))?;
        metas.push(BatchMeta::of(&header));
        bytes = rest;
    }
    Ok(metas)
}

/// The batches that have these headers, which follow one another without anything between.
pub(crate) fn metas_of_headers(headers: &[u8]) -> Result<Vec<BatchMeta>, (Offset, BatchError)> {
    let meta = |bytes: &[u8]| {
        let size = HEADER_BYTES;
        let have = bytes.len();
        let header = BatchHeader::decode(bytes);
        let header = header.ok_or((Offset(-1), BatchError::Length { size, have }))?;
        check_header(&header).map_err(|error| (header.base_offset, error))?;
        Ok(BatchMeta::of(&header))
    };
    headers.chunks(HEADER_BYTES).map(meta).collect()
}

/// Refuses a header that no stored batch can have. Does not check the records.
pub(crate) fn check_header(header: &BatchHeader) -> Result<(), BatchError> {
    if header.magic != 2 {
        return Err(BatchError::Magic {
            magic: header.magic,
        });
    }
    let counts = header.last_offset_delta >= 0 && header.record_count >= 0;
    let offsets =
        header.base_offset.0 >= 0 && header.base_offset.0 < i64::MAX - i64::from(i32::MAX);
    if !counts || !offsets {
        return Err(BatchError::Count {
            count: header.record_count,
            last_offset_delta: header.last_offset_delta,
        });
    }
    if header.size < HEADER_BYTES {
        return Err(BatchError::Length {
            size: header.size,
            have: HEADER_BYTES,
        });
    }
    Ok(())
}

/// Where a segment's indexes are.
#[derive(Debug, Clone)]
pub(crate) enum SegmentIndex {
    /// In memory, complete: the active segment.
    Memory(SparseIndex),
    /// In files beside the segment: a sealed segment.
    Files,
    /// To be built when needed: a segment that was active before the last start.
    Unknown,
}

/// One segment.
#[derive(Debug, Clone)]
pub(crate) struct Segment {
    /// Identifies the segment within this process. A later segment of the same name has another
    /// serial.
    pub serial: u64,
    pub base: Offset,
    /// The size of the whole batches, in bytes. The file may be longer during a write.
    pub bytes: u64,
    /// The position of the last batch.
    pub last_batch_at: u64,
    /// The largest timestamp of the first batch that has one.
    pub first_timestamp: TimestampMs,
    pub max_timestamp: TimestampMs,
    pub index: SegmentIndex,
    /// The approximate size of the segment that the index files cover. Only decides whether it is
    /// worth updating them.
    pub indexed_bytes: u64,
    pub fingerprint: Fingerprint,
    /// Its extents have at least this size together. A list with fewer bytes is corrupt.
    pub extent_bytes: u64,
}

impl Segment {
    pub fn new(serial: u64, base: Offset) -> Segment {
        Segment {
            serial,
            base,
            bytes: 0,
            last_batch_at: 0,
            first_timestamp: TimestampMs::NONE,
            max_timestamp: TimestampMs::NONE,
            index: SegmentIndex::Memory(SparseIndex::new(base)),
            indexed_bytes: 0,
            fingerprint: Fingerprint::default(),
            extent_bytes: 0,
        }
    }

    /// Adds a batch that was written at the end.
    pub fn push(&mut self, meta: &BatchMeta) {
        if self.first_timestamp == TimestampMs::NONE {
            self.first_timestamp = meta.max_timestamp;
        }
        if let SegmentIndex::Memory(index) = &mut self.index {
            index.push(meta, self.bytes);
        }
        self.max_timestamp = self.max_timestamp.max(meta.max_timestamp);
        if self.bytes == 0 {
            self.fingerprint.first_crc = meta.crc;
        }
        self.fingerprint.last_crc = meta.crc;
        self.last_batch_at = self.bytes;
        self.bytes += meta.size as u64;
    }

    /// Removes the batches from the position `bytes` on. `index` covers those before.
    pub fn cut(&mut self, bytes: u64, last_batch_at: u64, index: SparseIndex) {
        self.bytes = bytes;
        self.indexed_bytes = 0;
        self.last_batch_at = last_batch_at;
        self.fingerprint.last_crc = Fingerprint::UNKNOWN_CRC;
        self.extent_bytes = 0;
        self.max_timestamp = index.max_timestamp();
        self.index = SegmentIndex::Memory(index);
    }

    /// The part that a checkpoint contains: everything but the index.
    pub fn outline(&self) -> Segment {
        Segment {
            index: SegmentIndex::Unknown,
            ..*self
        }
    }
}

/// The path of the segment that starts at `base`.
pub(crate) fn log_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{base:020}.log"))
}

pub(crate) fn index_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{base:020}.index"))
}

pub(crate) fn time_index_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{base:020}.timeindex"))
}

/// The base offset in a segment file's name.
pub(crate) fn base_of(path: &Path) -> Option<Offset> {
    let name = path.file_name()?.to_str()?;
    let digits = name.strip_suffix(".log")?;
    (digits.len() == 20)
        .then(|| digits.parse().ok().map(Offset))
        .flatten()
}
