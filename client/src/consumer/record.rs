//! What a consumer returns, and where it starts.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ottla_model::{Offset, PartitionIndex, TimestampMs};
use ottla_proto::v1;

use crate::producer::RecordHeader;

/// Where to start reading a partition. A [`SystemTime`] converts into one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartPosition {
    /// At the start of the log.
    Earliest,
    /// At the end of the log: only records written after the assignment are read.
    Latest,
    /// At this offset. If the log does not have it, polling fails, unless
    /// [`ConsumerConfig::auto_reset`](crate::ConsumerConfig::auto_reset) is set.
    Offset(Offset),
    /// At the first record whose timestamp is not earlier than this. If there is none, at the end
    /// of the log.
    Timestamp(TimestampMs),
}

impl From<SystemTime> for StartPosition {
    /// Times before 1970 count as 1970.
    fn from(time: SystemTime) -> StartPosition {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let since = i64::try_from(since.as_millis()).unwrap_or(i64::MAX);
        StartPosition::Timestamp(TimestampMs(since))
    }
}

/// A record that was read. [`ConsumedRecord::deserialize`] turns its value into a type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition that the record was read from.
    pub partition: PartitionIndex,
    /// The record's place in the partition.
    pub offset: Offset,
    /// When the record was written: by the producer's clock, or by the broker's if the topic's
    /// `message.timestamp.type` is `LogAppendTime`.
    pub timestamp: TimestampMs,
    /// Records with the same key are in the same partition.
    pub key: Option<Bytes>,
    /// `None` deletes the key from a compacted topic.
    pub value: Option<Bytes>,
    /// The headers in the producer's order. Keys may repeat.
    pub headers: Vec<RecordHeader>,
}

impl From<&ConsumedRecord> for v1::CommittedOffset {
    /// The offset to commit once the record is processed: that of the next one.
    fn from(record: &ConsumedRecord) -> v1::CommittedOffset {
        v1::CommittedOffset {
            topic: record.topic.to_string(),
            partition: record.partition.0,
            offset: record.offset.next().0,
            ..v1::CommittedOffset::default()
        }
    }
}

/// A partition that currently cannot be fetched. The consumer keeps trying.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trouble {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition that cannot be fetched.
    pub partition: PartitionIndex,
    /// Why the last attempt failed.
    pub reason: String,
    /// How long all attempts have been failing.
    pub lasts: Duration,
}

/// Records that retention or a trim removed before the consumer had read them. The consumer
/// continues after the gap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missed {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition that has the gap.
    pub partition: PartitionIndex,
    /// The number of offsets in the gap. On a compacted topic some of them may have had no record.
    pub records: u64,
    /// The offset at which reading continued.
    pub resumed_at: Offset,
}

impl ConsumedRecord {
    /// The uncompressed bytes of its key, value and headers.
    pub fn size(&self) -> usize {
        let size = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
        let headers = self
            .headers
            .iter()
            .map(|it| size_of_val(it) + it.key.len() + size(&it.value));
        size(&self.key) + size(&self.value) + headers.sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_a_position() {
        let time = UNIX_EPOCH + Duration::from_millis(1_500);
        assert_eq!(
            StartPosition::from(time),
            StartPosition::Timestamp(TimestampMs(1_500))
        );
        let before = StartPosition::from(UNIX_EPOCH - Duration::from_secs(1));
        assert_eq!(before, StartPosition::Timestamp(TimestampMs(0)));
    }
}
