//! Finds the records for which a batch is refused, so that clients can tell them from the others
//! (KIP-467).
//!
//! Compacted topics accept only records with a key, because compaction keeps the last record of
//! each key.

use bytes::Bytes;
use ottla_broker_core::producers::numbered::Condition;
use ottla_model::TimestampMs;
use ottla_model::batch::{
    BatchHeader, ProducedError, RecordVisitor, TimestampWindow, UnpackedBatch, validate_and_visit,
    validate_batch,
};
use ottla_model::config::TopicConfig;
use ottla_model::error::ApiError;
use ottla_model::limits::{DECOMPRESSED_BYTES_MAX, REFUSED_RECORDS_MAX};

use super::lookup::PartitionError;

/// A record for which its batch is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedRecord {
    /// Its position in the batch.
    pub index: i32,
    pub message: String,
}

/// Validates a batch for a topic, which may change it. A refusal names the records at fault.
pub fn validate(
    batch: &mut Bytes,
    config: &TopicConfig,
    now: TimestampMs,
    visitor: RecordVisitor<'_>,
) -> Result<BatchHeader, PartitionError> {
    // A batch that only asks for an offset is never appended, so the topic's rules do not apply.
    if BatchHeader::decode(batch).is_some_and(|it| Condition::of(&it) == Condition::Never)
        && let Ok(header) = validate_batch(batch)
    {
        return Ok(header);
    }
    validate_and_visit(batch, config, now, visitor).map_err(|error| {
        let records = match error.is_about_single_records() {
            true => at_fault(batch, config, now),
            false => Vec::new(),
        };
        let message = match (&error, records.first()) {
            (ProducedError::NoKey, Some(first)) => {
                format!("record {}: {}", first.index, first.message)
            }
            _ => error.to_string(),
        };
        PartitionError {
            records,
            ..ApiError::new(error.code(), message).into()
        }
    })
}

fn at_fault(batch: &Bytes, config: &TopicConfig, now: TimestampMs) -> Vec<RefusedRecord> {
    let Ok(unpacked) = UnpackedBatch::open(batch, DECOMPRESSED_BYTES_MAX) else {
        return Vec::new();
    };
    let window = TimestampWindow::of(config, now);
    let mut index = 0;
    let mut refused = Vec::new();
    let walked = unpacked.for_each(&mut |record| {
        let fault = match record.key {
            None if config.cleanup.compact => Some(ProducedError::NoKey),
            _ => window.and_then(|window| window.check(record.timestamp).err()),
        };
        if let Some(fault) = fault.filter(|_| refused.len() < REFUSED_RECORDS_MAX) {
            let message = fault.to_string();
            refused.push(RefusedRecord { index, message });
        }
        index += 1;
    });
    walked.map_or_else(|_| Vec::new(), |()| refused)
}

#[cfg(test)]
mod tests {
    use ottla_model::ErrorCode;
    use ottla_model::batch::{BatchBuilder, NewRecord};
    use ottla_model::compression::Compression;

    use super::*;

    fn batch(compression: Compression, records: &[(Option<&[u8]>, i64)]) -> Bytes {
        let mut builder = BatchBuilder::new(compression);
        for (key, time) in records {
            let record = NewRecord {
                key: *key,
                timestamp: TimestampMs(*time),
                ..NewRecord::default()
            };
            builder.push(&record).unwrap();
        }
        builder.build().unwrap()
    }

    fn require_keys(batch: &Bytes) -> Result<BatchHeader, PartitionError> {
        let config = TopicConfig::resolve([("cleanup.policy", "compact")]);
        validate(&mut batch.clone(), &config, TimestampMs(0), None)
    }

    fn indexes(refused: &PartitionError) -> Vec<i32> {
        refused.records.iter().map(|record| record.index).collect()
    }

    #[test]
    fn all_records_without_key_are_found_however_they_are_packed() {
        for compression in Compression::ALL {
            let batch = |keys: &[Option<&[u8]>]| {
                let records: Vec<_> = keys.iter().map(|key| (*key, 0)).collect();
                batch(compression, &records)
            };
            assert!(require_keys(&batch(&[Some(b"a"), Some(b"")])).is_ok());
            let refused = require_keys(&batch(&[Some(b"a"), None, Some(b""), None])).unwrap_err();
            assert_eq!(refused.error.code, ErrorCode::InvalidRecord);
            assert!(refused.error.message.contains("record 1"), "{refused:?}");
            assert_eq!(indexes(&refused), [1, 3]);
        }
    }

    #[test]
    fn all_records_outside_the_window_are_found_however_they_are_packed() {
        let config = TopicConfig::resolve([
            ("message.timestamp.before.max.ms", "100"),
            ("message.timestamp.after.max.ms", "100"),
        ]);
        for compression in Compression::ALL {
            let times = [1_000, 899, 900, -1, 1_100, 1_101];
            let mut batch = batch(compression, &times.map(|time| (None, time)));
            let refused = validate(&mut batch, &config, TimestampMs(1_000), None).unwrap_err();
            assert_eq!(refused.error.code, ErrorCode::InvalidTimestamp);
            assert_eq!(indexes(&refused), [1, 5]);
            let message = &refused.records[1].message;
            assert!(message.contains("1101"), "{message}");
        }
    }
}
