//! Validates a batch when it enters a node: from a producer, a leader or a disk.

use super::header::{BatchHeader, CRC_START, HEADER_BYTES};
use super::rewrite::take_nullable;
use super::varint::{take_varint, take_varlong};
use crate::checksum::crc32c;
use crate::compression::Compression;
use crate::limits::RECORDS_PER_BATCH_MAX;
use crate::time::TimestampMs;

const VARINT_BYTES_MAX: usize = 5;

/// Why bytes are not a valid batch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    #[error("the batch ends after {have} bytes, but its header has {HEADER_BYTES}")]
    HeaderCutOff { have: usize },
    #[error(
        "the batch's length is {size} bytes according to its header, but {have} bytes are present"
    )]
    Length { size: usize, have: usize },
    #[error("the batch has magic {magic}; only version 2 is accepted")]
    Magic { magic: i8 },
    #[error("the batch's checksum is {stored:#010x}, but its bytes give {computed:#010x}")]
    Checksum { stored: u32, computed: u32 },
    #[error(
        "the batch's record count {count} does not match its last offset delta {last_offset_delta}"
    )]
    Count { count: i32, last_offset_delta: i32 },
    #[error("the batch's attributes {attributes:#06x} have an unknown compression codec")]
    Compression { attributes: i16 },
    #[error("record {index} of the batch is malformed")]
    Record { index: i32 },
    #[error("{bytes} extra bytes follow the batch's last record")]
    TrailingBytes { bytes: usize },
}

impl BatchError {
    /// Whether the bytes may be the start of a batch whose end is missing: a torn tail instead of
    /// damage.
    pub fn is_cut_off(&self) -> bool {
        match self {
            BatchError::HeaderCutOff { .. } => true,
            BatchError::Length { size, have } => size > have,
            _ => false,
        }
    }
}

/// Splits off the first batch by its length. Checks nothing else.
pub fn next_batch(bytes: &[u8]) -> Result<(BatchHeader, &[u8], &[u8]), BatchError> {
    let header =
        BatchHeader::decode(bytes).ok_or(BatchError::HeaderCutOff { have: bytes.len() })?;
    if header.size < HEADER_BYTES || header.size > bytes.len() {
        return Err(BatchError::Length {
            size: header.size,
            have: bytes.len(),
        });
    }
    let (batch, rest) = bytes.split_at(header.size);
    Ok((header, batch, rest))
}

/// The earliest and the latest timestamp of a batch's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeSpan {
    pub earliest: TimestampMs,
    pub latest: TimestampMs,
}

/// A record of a batch that is being validated.
#[derive(Debug, Clone, Copy)]
pub struct ProducedRecord<'a> {
    pub index: i32,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// Their valid encoding, without the count.
    headers: &'a [u8],
}

impl<'a> ProducedRecord<'a> {
    /// Of the key, the value and the headers.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.key.map_or(0, <[u8]>::len) + self.value.map_or(0, <[u8]>::len) + self.headers.len()
    }

    /// The value of the last header with this name.
    #[inline]
    pub fn header(&self, name: &str) -> Option<&'a [u8]> {
        let (mut rest, mut found) = (self.headers, None);
        while !rest.is_empty() {
            let (key, value) = (take_nullable(&mut rest)??, take_nullable(&mut rest)?);
            if key == name.as_bytes() {
                found = value;
            }
        }
        found
    }
}

/// Who looks at each record while its batch is validated.
pub type RecordVisitor<'v> = Option<&'v mut dyn FnMut(&ProducedRecord<'_>)>;

/// Checks the structure of a batch's records, so that readers can decode them, and notes what a
/// topic's rules look at.
#[derive(Debug, Clone, Copy)]
pub(super) struct RecordWalk {
    /// The number of records so far.
    pub count: i32,
    pub span: TimeSpan,
    pub has_keyless: bool,
    /// The size of the largest record, in bytes.
    pub largest: usize,
}

impl RecordWalk {
    pub fn new() -> RecordWalk {
        RecordWalk {
            count: 0,
            span: TimeSpan {
                earliest: TimestampMs(i64::MAX),
                latest: TimestampMs(i64::MIN),
            },
            has_keyless: false,
            largest: 0,
        }
    }

    /// Checks the whole records at the start of `bytes`. Returns the bytes after them.
    pub fn take<'a>(
        &mut self,
        mut bytes: &'a [u8],
        header: &BatchHeader,
        visitor: &mut RecordVisitor<'_>,
    ) -> Result<&'a [u8], BatchError> {
        while self.count < header.record_count {
            let malformed = BatchError::Record { index: self.count };
            let mut rest = bytes;
            let length = match take_varint(&mut rest).map(usize::try_from) {
                Some(Ok(length)) => length,
                None if bytes.len() < VARINT_BYTES_MAX => break,
                _ => return Err(malformed),
            };
            self.largest = self.largest.max(length);
            let Some((mut body, rest)) = rest.split_at_checked(length) else {
                break;
            };
            let record = walk_record(&mut body, header.base_timestamp, self.count);
            let (time, record) = record.filter(|_| body.is_empty()).ok_or(malformed)?;
            if let Some(visit) = visitor {
                visit(&record);
            }
            self.span.earliest = self.span.earliest.min(time);
            self.span.latest = self.span.latest.max(time);
            self.has_keyless |= record.key.is_none();
            self.count += 1;
            bytes = rest;
        }
        Ok(bytes)
    }

    /// Checks that all records were there, with `left` bytes after the last whole one.
    pub fn end(self, left: usize, header: &BatchHeader) -> Result<RecordWalk, BatchError> {
        match left {
            _ if self.count < header.record_count => Err(BatchError::Record { index: self.count }),
            0 => Ok(self),
            bytes => Err(BatchError::TrailingBytes { bytes }),
        }
    }
}

/// Checks that `bytes` are exactly one valid batch: its length, version, checksum, compression
/// codec and record count, and the structure of uncompressed records. Compressed records are not
/// unpacked.
pub fn validate_batch(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    examine(bytes, &mut None).map(|(header, _)| header)
}

/// Checks everything but the records: length, version, checksum and codec. Returns the codec.
pub(super) fn is_whole(bytes: &[u8], header: &BatchHeader) -> Result<Compression, BatchError> {
    if header.size != bytes.len() || header.size < HEADER_BYTES {
        return Err(BatchError::Length {
            size: header.size,
            have: bytes.len(),
        });
    }
    if header.magic != 2 {
        return Err(BatchError::Magic {
            magic: header.magic,
        });
    }
    let computed = crc32c(&bytes[CRC_START..]);
    if computed != header.crc {
        return Err(BatchError::Checksum {
            stored: header.crc,
            computed,
        });
    }
    header
        .attributes
        .compression()
        .ok_or(BatchError::Compression {
            attributes: header.attributes.0,
        })
}

/// Like [`validate_batch`]; also returns what it saw of uncompressed records.
pub(super) fn examine(
    bytes: &[u8],
    visitor: &mut RecordVisitor<'_>,
) -> Result<(BatchHeader, Option<RecordWalk>), BatchError> {
    let header =
        BatchHeader::decode(bytes).ok_or(BatchError::HeaderCutOff { have: bytes.len() })?;
    let compression = is_whole(bytes, &header)?;
    let count = header.record_count;
    let plausible = count >= 1
        && count as usize <= RECORDS_PER_BATCH_MAX
        && count - 1 == header.last_offset_delta;
    if !plausible {
        return Err(BatchError::Count {
            count,
            last_offset_delta: header.last_offset_delta,
        });
    }
    if compression != Compression::None {
        return Ok((header, None));
    }
    let mut walk = RecordWalk::new();
    let left = walk.take(&bytes[HEADER_BYTES..], &header, visitor)?;
    Ok((header, Some(walk.end(left.len(), &header)?)))
}

/// Checks a record with this offset delta, and returns it with its timestamp.
fn walk_record<'a>(
    body: &mut &'a [u8],
    base_timestamp: TimestampMs,
    expected: i32,
) -> Option<(TimestampMs, ProducedRecord<'a>)> {
    *body = body.get(1..)?;
    let timestamp = base_timestamp.0.checked_add(take_varlong(body)?)?;
    if take_varint(body)? != expected {
        return None;
    }
    let (key, value) = (take_nullable(body)?, take_nullable(body)?);
    let header_count = u32::try_from(take_varint(body)?).ok()?;
    let record = ProducedRecord {
        index: expected,
        key,
        value,
        headers: body,
    };
    for _ in 0..header_count {
        // A header has a key, so at least one byte for its length.
        let key = usize::try_from(take_varint(body)?).ok()?;
        std::str::from_utf8(body.get(..key)?).ok()?;
        *body = &body[key..];
        take_nullable(body)?;
    }
    Some((TimestampMs(timestamp), record))
}
