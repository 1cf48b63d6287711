//! The record batch, version 2. It is produced, validated once, stored, replicated and fetched as
//! the same bytes. The format is Kafka's (KIP-98): big endian, a 61-byte header, and a CRC-32C over
//! everything after the checksum field. The base offset, the length and the leader epoch come
//! before that field, so a leader can set them without changing the checksum.

mod builder;
mod encoded;
mod find;
mod foreign;
mod header;
mod headers;
mod marker;
mod produced;
mod read;
mod records;
mod rewrite;
mod stored;
mod validate;
mod varint;

pub use builder::{BatchBuilder, BuildError, NewRecord};
pub use encoded::{EncodedRecord, RecordContent};
pub use find::{each_batch, find_record};
pub use foreign::{adopt_batch, skipped_batches};
pub use header::{Attributes, BatchHeader, HEADER_BYTES, LENGTH_PREFIX_BYTES, stamp};
pub use headers::first_headers;
pub use marker::{Ending, Marker};
pub use produced::{
    ProducedError, TimestampWindow, is_costly_to_validate, validate_and_visit, validate_produced,
    visit_records,
};
pub use read::{StoredBatchError, UnpackableBatch, read_stored_batch, read_stored_batch_as};
pub use records::{Header, Record, RecordForm, RecordsError, decode_records};
pub use rewrite::{RecordView, UnpackedBatch, empty_batches};
pub use stored::validate_stored_batch;
pub use validate::{
    BatchError, ProducedRecord, RecordVisitor, TimeSpan, next_batch, validate_batch,
};

use bytes::{Bytes, BytesMut};

/// Concatenates batches. A single batch is not copied.
pub fn joined(batches: Vec<Bytes>) -> Bytes {
    if batches.len() <= 1 {
        return batches.into_iter().next().unwrap_or_default();
    }
    let mut all = BytesMut::with_capacity(batches.iter().map(Bytes::len).sum());
    batches
        .iter()
        .for_each(|batch| all.extend_from_slice(batch));
    all.freeze()
}

#[cfg(test)]
mod tests;
