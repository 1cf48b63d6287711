//! Markers: control batches with which a partition's log says how a transaction ended. In Kafka's
//! format, but for the base sequence of an abort, which lets a header alone tell the two apart.

use bytes::Bytes;

use super::{Attributes, BatchBuilder, BatchHeader, BuildError, NewRecord};
use crate::compression::Compression;
use crate::ids::{ProducerEpoch, ProducerId};
use crate::time::TimestampMs;

/// The base sequence of the marker of an aborted transaction. Others have none, which is −1.
pub(super) const ABORTED: i32 = -2;
const TRANSACTIONAL_AND_CONTROL: i16 = 0b11_0000;
/// Version 0 of a marker's key and value.
const VERSION: [u8; 2] = [0, 0];

/// How a transaction ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Ending {
    Committed,
    Aborted,
}

/// The end of a producer's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub ending: Ending,
    /// The leader epoch in which the coordinator decided.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// The batch that a leader appends.
    pub fn batch(&self, now: TimestampMs) -> Result<Bytes, BuildError> {
        let kind: i16 = match self.ending {
            Ending::Aborted => 0,
            Ending::Committed => 1,
        };
        let key = [VERSION, kind.to_be_bytes()].concat();
        let value = [&VERSION[..], &self.coordinator_epoch.to_be_bytes()].concat();
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(&NewRecord {
            timestamp: now,
            key: Some(&key),
            value: Some(&value),
            headers: &[],
        })?;
        builder.build_with(|header| {
            header.attributes = Attributes(TRANSACTIONAL_AND_CONTROL);
            header.producer_id = self.producer_id;
            header.producer_epoch = self.producer_epoch;
            header.base_sequence = match self.ending {
                Ending::Committed => -1,
                Ending::Aborted => ABORTED,
            };
        })
    }
}

impl BatchHeader {
    /// How the transaction of this producer ended, if the batch is a marker.
    pub fn ends(&self) -> Option<Ending> {
        let is_marker = self.attributes.is_control() && self.attributes.is_transactional();
        is_marker.then_some(match self.base_sequence {
            ABORTED => Ending::Aborted,
            _ => Ending::Committed,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::validate_batch;

    #[test]
    fn a_marker_has_kafkas_bytes_and_its_header_tells_the_ending() {
        for (ending, kind) in [(Ending::Aborted, 0), (Ending::Committed, 1)] {
            let marker = Marker {
                producer_id: ProducerId(7),
                producer_epoch: ProducerEpoch(3),
                ending,
                coordinator_epoch: 5,
            };
            let batch = marker.batch(TimestampMs(1_000)).unwrap();
            let header = BatchHeader::decode(&batch).unwrap();
            assert_eq!(header.ends(), Some(ending));
            assert_eq!(header.producer_id, ProducerId(7));
            validate_batch(&batch).unwrap();
            // Length, attributes, deltas; key and value with their lengths; no headers.
            let record = [32, 0, 0, 0, 8, 0, 0, 0, kind, 12, 0, 0, 0, 0, 0, 5, 0];
            assert_eq!(batch[61..], record);
        }
        let plain = BatchHeader::decode(&[0; 61]).unwrap();
        assert_eq!(plain.ends(), None);
    }
}
