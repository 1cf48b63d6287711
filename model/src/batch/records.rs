//! Decodes a batch's records for readers.

use bytes::Bytes;

use super::encoded::RecordContent;
use super::header::{BatchHeader, HEADER_BYTES};
use super::validate::BatchError;
use super::varint::{take_varint, take_varlong};
use crate::compression::{Compression, DecompressError};
use crate::offset::Offset;
use crate::time::TimestampMs;

/// A header of a record. Keys may repeat, and the order is kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    pub key: String,
    pub value: Option<Bytes>,
}

/// One record as a consumer sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub key: Option<Bytes>,
    /// `None` is a tombstone on a compacted topic.
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
}

/// Why a batch's records could not be read.
#[derive(Debug, thiserror::Error)]
pub enum RecordsError {
    #[error("the batch is not valid")]
    Batch(#[from] BatchError),
    #[error("the records could not be decompressed")]
    Decompress(#[from] DecompressError),
    #[error("record {index} is malformed")]
    Record { index: i32 },
    #[error("record {index} has offset {offset}")]
    Offset { index: i32, offset: Offset },
}

/// The records of a batch whose checksum is right, unpacked into at most `limit` bytes.
pub(super) fn unpack(batch: &Bytes, limit: usize) -> Result<(BatchHeader, Bytes), RecordsError> {
    let header = BatchHeader::decode(batch)
        .filter(|header| header.size == batch.len() && header.size >= HEADER_BYTES)
        .ok_or(BatchError::HeaderCutOff { have: batch.len() })?;
    let compression = header
        .attributes
        .compression()
        .ok_or(BatchError::Compression {
            attributes: header.attributes.0,
        })?;
    let packed = batch.slice(HEADER_BYTES..);
    let records = match compression {
        Compression::None => packed,
        _ if header.record_count == 0 => Bytes::new(),
        other => Bytes::from(other.decompress(&packed, limit)?),
    };
    Ok((header, records))
}

/// Decodes the records of one validated batch. Unpacks at most `limit` bytes.
///
/// A checksum does not prove that compressed records are consistent. A record with an offset beyond
/// the batch would make consumers skip records of later batches, so offsets must rise within the
/// span in the header.
pub fn decode_records(batch: &Bytes, limit: usize) -> Result<Vec<Record>, RecordsError> {
    records_as(batch, limit)
}

/// Like [`decode_records`], in either form.
pub(super) fn records_as<R: RecordForm>(
    batch: &Bytes,
    limit: usize,
) -> Result<Vec<R>, RecordsError> {
    let (header, records) = unpack(batch, limit)?;
    if header.attributes.is_control() || header.record_count == 0 {
        return Ok(Vec::new());
    }
    // A record has at least seven bytes, so a false count cannot reserve much memory.
    let most = records.len() / 7 + 1;
    let mut out = Vec::with_capacity((header.record_count.max(0) as usize).min(most));
    let (mut least, mut rest) = (header.base_offset, &records[..]);
    for index in 0..header.record_count {
        let malformed = || RecordsError::Record { index };
        let (offset, timestamp, content) = take_record(&mut rest, &header).ok_or_else(malformed)?;
        let record = R::of(offset, timestamp, content, &records).ok_or_else(malformed)?;
        if offset < least || offset - header.base_offset > i64::from(header.last_offset_delta) {
            return Err(RecordsError::Offset { index, offset });
        }
        least = offset.next();
        out.push(record);
    }
    Ok(out)
}

/// The offset, the timestamp, and the rest of the record.
fn take_record<'a>(
    rest: &mut &'a [u8],
    header: &BatchHeader,
) -> Option<(Offset, TimestampMs, &'a [u8])> {
    let length = usize::try_from(take_varint(rest)?).ok()?;
    let mut record = rest.split_off(..length)?.get(1..)?;
    let timestamp_delta = take_varlong(&mut record)?;
    let offset_delta = take_varint(&mut record)?;
    let timestamp = if header.attributes.is_log_append_time() {
        header.max_timestamp
    } else {
        TimestampMs(header.base_timestamp.0.checked_add(timestamp_delta)?)
    };
    let offset = header.base_offset.0.checked_add(offset_delta.into())?;
    Some((Offset(offset), timestamp, record))
}

/// A form in which a reader gets records.
pub trait RecordForm: Sized {
    /// `content` is the key, the value and the headers, as a part of `all`. `None` if it is
    /// malformed.
    fn of(offset: Offset, timestamp: TimestampMs, content: &[u8], all: &Bytes) -> Option<Self>;
}

impl RecordForm for Record {
    fn of(offset: Offset, timestamp: TimestampMs, content: &[u8], all: &Bytes) -> Option<Record> {
        let content = RecordContent::verified(content)?;
        let shared = |part: Option<&[u8]>| part.map(|it| all.slice_ref(it));
        let headers = content.headers().map(|(key, value)| Header {
            key: key.to_owned(),
            value: shared(value),
        });
        Some(Record {
            offset,
            timestamp,
            key: shared(content.key),
            value: shared(content.value),
            headers: headers.collect(),
        })
    }
}
