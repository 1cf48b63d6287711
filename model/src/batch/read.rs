//! Reads the records of a stored batch. All readers use this, so they agree on what is damage and
//! what the producer wrote.

use std::error::Error as _;

use bytes::Bytes;

use super::header::BatchHeader;
use super::records::{Record, RecordForm, records_as};
use super::stored::validate_stored_batch;
use super::validate::BatchError;
use crate::compression::Compression;
use crate::offset::Offset;

/// Why a batch's records cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoredBatchError {
    /// The bytes are not a valid batch.
    #[error("the batch is corrupt: {0}")]
    Damaged(BatchError),
    /// The checksum is right, but the records cannot be read.
    #[error(transparent)]
    Unpackable(UnpackableBatch),
}

/// A batch with a right checksum whose records cannot be read. The producer wrote it like this,
/// to a topic that did not validate compressed batches.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the batch with offsets {base_offset} to {}, compressed with {compression}, cannot be \
     decompressed: {reason}; its checksum is right, so its producer wrote it so; reading can go on \
     at offset {next_offset}", next_offset.0 - 1
)]
pub struct UnpackableBatch {
    pub base_offset: Offset,
    /// The first offset after the batch, where reading can continue.
    pub next_offset: Offset,
    /// The compression codec in the batch's header.
    pub compression: Compression,
    pub reason: String,
}

/// The header and the records of exactly one stored batch. Unpacks at most `limit` bytes. Fails if
/// any record cannot be read or has an offset outside of the batch.
pub fn read_stored_batch(
    batch: &Bytes,
    limit: usize,
) -> Result<(BatchHeader, Vec<Record>), StoredBatchError> {
    read_stored_batch_as(batch, limit)
}

/// Like [`read_stored_batch`], with the records in either form.
pub fn read_stored_batch_as<R: RecordForm>(
    batch: &Bytes,
    limit: usize,
) -> Result<(BatchHeader, Vec<R>), StoredBatchError> {
    let header = validate_stored_batch(batch).map_err(StoredBatchError::Damaged)?;
    match records_as(batch, limit) {
        Ok(records) => Ok((header, records)),
        Err(error) => {
            let cause = error.source().map(ToString::to_string);
            Err(StoredBatchError::Unpackable(UnpackableBatch {
                base_offset: header.base_offset,
                next_offset: header.next_offset(),
                compression: header.attributes.compression().unwrap_or_default(),
                reason: cause.unwrap_or_else(|| error.to_string()),
            }))
        }
    }
}
