//! What a share consumer returns.

use std::ops::Deref;

use bytes::Bytes;
use ottla_model::{Offset, PartitionIndex, TimestampMs};
use ottla_proto::v1;

use crate::consumer::ConsumedRecord;
use crate::producer::RecordHeader;

/// A record that is locked for a [`ShareConsumer`](crate::ShareConsumer). It dereferences to the
/// record. A header whose value is null arrives with an empty one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareRecord {
    /// The record.
    pub record: ConsumedRecord,
    /// 1 for the first attempt.
    pub delivery_count: i32,
}

impl Deref for ShareRecord {
    type Target = ConsumedRecord;

    fn deref(&self) -> &ConsumedRecord {
        &self.record
    }
}

pub(super) fn of(delivery: v1::Delivery) -> ShareRecord {
    let record = delivery.record.unwrap_or_default();
    let headers = record.headers.into_iter().map(|header| RecordHeader {
        key: header.key,
        value: header.value_bytes.or_else(|| Some(header.value.into())),
    });
    ShareRecord {
        record: ConsumedRecord {
            topic: delivery.topic.into(),
            partition: PartitionIndex(record.partition),
            offset: Offset(record.offset),
            timestamp: TimestampMs(record.timestamp_ms),
            key: record.key_bytes.or(record.key.map(Bytes::from)),
            value: record.value_bytes.or(record.value.map(Bytes::from)),
            headers: headers.collect(),
        },
        delivery_count: delivery.delivery_count,
    }
}
