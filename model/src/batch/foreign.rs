//! Batches of another cluster's log, as a mirror stores them.

use bytes::Bytes;

use super::header::{BatchHeader, CRC_START};
use super::marker::ABORTED;
use super::rewrite::{UnpackedBatch, empty_batches};
use super::stored::validate_stored_batch;
use super::validate::BatchError;
use crate::checksum::crc32c;
use crate::{LeaderEpoch, Offset};

/// The base sequence of a filler in the place of records that were deleted before they were copied.
const SKIPPED: i32 = -3;
/// The most bytes that the record of a marker may decompress to.
const MARKER_BYTES_MAX: usize = 1 << 20;

/// Validates a batch, and returns it with its header. A marker gets the base sequence that tells
/// how its transaction ended; Kafka writes −1 for both endings. `None` for a batch that means
/// nothing to consumers: one that compaction has emptied, or an unknown control record.
pub fn adopt_batch(batch: &Bytes) -> Result<Option<(BatchHeader, Bytes)>, BatchError> {
    let header = validate_stored_batch(batch)?;
    if header.record_count == 0 {
        return Ok(None);
    }
    if !header.attributes.is_control() {
        return Ok(Some((header, batch.clone())));
    }
    let mut kind = None;
    let records = UnpackedBatch::open(batch, MARKER_BYTES_MAX);
    let records = records.map_err(|_| BatchError::Record { index: 0 })?;
    let walked = records.for_each(&mut |record| {
        // The key is a version and a type.
        let bytes = record.key.and_then(|key| key.get(2..4)?.try_into().ok());
        kind = kind.or(bytes.map(i16::from_be_bytes));
    });
    walked.map_err(|index| BatchError::Record { index })?;
    let sequence = match kind.filter(|_| header.attributes.is_transactional()) {
        Some(0) => ABORTED,
        Some(1) => -1,
        _ => return Ok(None),
    };
    let mut marker = batch.to_vec();
    let header = set_sequence(&mut marker, header, sequence);
    Ok(Some((header, marker.into())))
}

/// Like [`empty_batches`], for offsets whose records the source deleted before they were copied.
/// The markers of open transactions may have been among them.
pub fn skipped_batches(from: Offset, to: Offset, epoch: LeaderEpoch) -> Vec<u8> {
    let mut batches = empty_batches(from, to, epoch);
    if let Some(first) = BatchHeader::decode(&batches) {
        set_sequence(&mut batches[..first.size], first, SKIPPED);
    }
    batches
}

fn set_sequence(batch: &mut [u8], mut header: BatchHeader, sequence: i32) -> BatchHeader {
    header.base_sequence = sequence;
    header.encode(batch);
    header.crc = crc32c(&batch[CRC_START..]);
    header.encode(batch);
    header
}

impl BatchHeader {
    /// Whether this is the first of [`skipped_batches`].
    pub fn begins_skip(&self) -> bool {
        self.base_sequence == SKIPPED && self.is_filler()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Ending, Marker};
    use crate::{ProducerEpoch, ProducerId, TimestampMs};

    /// A control batch as Kafka writes it, with this type of control record.
    fn kafka_marker(kind: u8) -> Bytes {
        let marker = Marker {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(3),
            ending: Ending::Committed,
            coordinator_epoch: 5,
        };
        let mut batch = marker.batch(TimestampMs(1_000)).unwrap().to_vec();
        batch[61 + 8] = kind;
        let header = BatchHeader::decode(&batch).unwrap();
        set_sequence(&mut batch, header, -1);
        batch.into()
    }

    #[test]
    fn kafkas_abort_marker_does_not_become_a_commit() {
        for (kind, ending) in [(0, Ending::Aborted), (1, Ending::Committed)] {
            let original = kafka_marker(kind);
            let (header, batch) = adopt_batch(&original).unwrap().unwrap();
            assert_eq!(header.ends(), Some(ending));
            assert_eq!(validate_stored_batch(&batch), Ok(header));
            assert_eq!(batch[61..], original[61..]);
        }
    }

    #[test]
    fn emptied_markers_and_unknown_control_records_end_no_transaction() {
        assert_eq!(adopt_batch(&kafka_marker(7)), Ok(None));
        let records = UnpackedBatch::open(&kafka_marker(0), 1_000).unwrap();
        let emptied = records.retain(None, &mut |_| false).unwrap();
        assert_eq!(adopt_batch(&emptied.into()), Ok(None));
    }

    #[test]
    fn a_corrupt_batch_gets_no_new_checksum() {
        let mut batch = kafka_marker(1).to_vec();
        batch[61 + 8] = 0;
        let refused = adopt_batch(&batch.into());
        assert!(matches!(refused, Err(BatchError::Checksum { .. })));
    }
}
