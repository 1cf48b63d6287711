//! Turns fetched batches into records, a bounded amount at a time.

use bytes::Bytes;
use ottla_model::batch::{EncodedRecord, StoredBatchError, next_batch, read_stored_batch_as};
use ottla_model::error::ApiError;
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use ottla_model::{ErrorCode, Offset, PartitionIndex};

/// Half of the largest message that gRPC clients accept by default.
pub const RESPONSE_BYTES: usize = 2 << 20;
/// The memory of a record or a header, besides its key and its value.
const RECORD_BYTES: usize = 64;

/// How many of these records one response takes: at least one.
pub fn response_len(records: &[EncodedRecord], records_max: usize) -> usize {
    let mut bytes = 0;
    let fitting = records.iter().take(records_max).take_while(|it| {
        bytes += memory_of(it);
        bytes <= RESPONSE_BYTES
    });
    fitting.count().max(1)
}

/// The approximate memory of a record.
pub fn memory_of(record: &EncodedRecord) -> usize {
    RECORD_BYTES * (1 + record.header_count) + record.content_bytes()
}

/// The contents of fetched batches.
#[derive(Debug)]
pub struct Decoded {
    pub records: Vec<EncodedRecord>,
    /// The memory of the records.
    pub bytes: usize,
    /// The offset at which to continue.
    pub next: Offset,
    /// Why the batch after the records cannot be read, if it cannot.
    pub failure: Option<ApiError>,
}

/// The records from `from` up to `end`, or up to the first batch that cannot be read. Batches at or
/// after the end are ignored, and so are those after a full response.
pub fn decode(
    topic: &str,
    partition: PartitionIndex,
    batches: &Bytes,
    from: Offset,
    end: Option<Offset>,
) -> Decoded {
    let mut decoded = Decoded {
        records: Vec::new(),
        bytes: 0,
        next: from,
        failure: None,
    };
    let corrupt = |error: &dyn std::fmt::Display| {
        let message = format!("cannot continue to read {topic}-{partition}: {error}");
        Some(ApiError::new(ErrorCode::CorruptMessage, message))
    };
    let damaged = |at: Offset, error: &dyn std::fmt::Display| {
        corrupt(&format!("the records at offset {at} are corrupt: {error}"))
    };
    let mut rest: &[u8] = batches;
    while !rest.is_empty()
        && decoded.bytes < RESPONSE_BYTES
        && end.is_none_or(|end| decoded.next < end)
    {
        let (header, batch, behind) = match next_batch(rest) {
            Ok(split) => split,
            Err(error) => {
                decoded.failure = damaged(decoded.next, &error);
                return decoded;
            }
        };
        rest = behind;
        if header.next_offset() <= decoded.next {
            continue;
        }
        let batch = batches.slice_ref(batch);
        let records = match read_stored_batch_as(&batch, DECOMPRESSED_BYTES_MAX) {
            Ok((_, records)) => records,
            Err(error) => {
                decoded.failure = match error {
                    StoredBatchError::Unpackable(batch) => corrupt(&batch),
                    StoredBatchError::Damaged(error) => damaged(decoded.next, &error),
                };
                return decoded;
            }
        };
        let wanted = |record: &EncodedRecord| {
            record.offset >= from && end.is_none_or(|end| record.offset < end)
        };
        decoded.bytes += records.iter().map(memory_of).sum::<usize>();
        decoded.records.extend(records.into_iter().filter(wanted));
        decoded.next = header.next_offset();
    }
    decoded
}
