//! Finds batches in bytes, and a record in a batch.

use bytes::Bytes;

use super::{BatchHeader, decode_records, next_batch};
use crate::{Offset, TimestampMs};

/// The largest decompressed batch of a search.
const DECOMPRESSED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The whole batches at the beginning of `bytes`.
pub fn each_batch(mut bytes: &[u8]) -> impl Iterator<Item = (BatchHeader, &[u8])> {
    std::iter::from_fn(move || {
        let (header, batch, rest) = next_batch(bytes).ok()?;
        bytes = rest;
        Some((header, batch))
    })
}

/// The first record of a batch that is neither below `from` nor older than `timestamp`.
pub fn find_record(
    batch: &Bytes,
    from: Offset,
    timestamp: TimestampMs,
    with_markers: bool,
) -> Option<(Offset, TimestampMs)> {
    let header = BatchHeader::decode(batch)?;
    if with_markers && header.attributes.is_control() {
        let matches = header.max_timestamp >= timestamp && header.base_offset >= from;
        return matches.then_some((header.base_offset, header.max_timestamp));
    }
    match decode_records(batch, DECOMPRESSED_BYTES_MAX) {
        Ok(records) => records
            .into_iter()
            .find(|record| record.timestamp >= timestamp && record.offset >= from)
            .map(|record| (record.offset, record.timestamp)),
        // The checksum is right, so the producer wrote the batch like this. A consumer that reads
        // from here gets the batch and reports the error.
        Err(_) if header.max_timestamp >= timestamp => {
            Some((header.base_offset.max(from), header.max_timestamp))
        }
        Err(_) => None,
    }
}
