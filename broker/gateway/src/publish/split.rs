//! Splits the records of a call into batches. The same layout always gives the same batches.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_broker_core::gateway::Layout;
use ottla_broker_service::append::{PlainRecord, batch, bytes_at_most, room_in_batch};
use ottla_broker_service::lookup::{PartitionError, TopicRef, no_partition, topic};
use ottla_metadata::MetadataImage;
use ottla_model::batch::{BatchBuilder, HEADER_BYTES};
use ottla_model::compression::Compression;
use ottla_model::error::ApiError;
use ottla_model::partitioner::partition_for_key;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TimestampMs};
use ottla_shell::env;

use super::{RecordPositions, TopicWrite};
use crate::invalid;

/// Records of one partition that fit into a batch.
pub struct RecordGroup {
    pub partition: PartitionIndex,
    /// The records' indexes in their write.
    pub places: Vec<usize>,
    bytes: usize,
}

impl RecordGroup {
    pub fn builder(&self) -> BatchBuilder {
        BatchBuilder::with_room(Compression::None, HEADER_BYTES + self.bytes)
    }

    pub fn build(
        &self,
        builder: BatchBuilder,
        write: &TopicWrite,
        now: TimestampMs,
    ) -> Result<Bytes, ApiError> {
        let records = Vec::from_iter(self.places.iter().map(|it| write.records[*it].plain()));
        batch(builder, &records, now)
    }

    /// Names a refused record by its place in the request.
    pub fn explain(&self, write: &TopicWrite, refused: PartitionError) -> ApiError {
        let first = refused
            .records
            .first()
            .and_then(|it| Some((self.places.get(it.index as usize)?, &it.message)));
        let Some((place, reason)) = first else {
            return refused.error;
        };
        let message = format!("record {place} for the topic '{}': {reason}", write.topic);
        ApiError::new(refused.error.code, message).in_field(format!("records[{place}]"))
    }

    pub fn set_positions(&self, base: Offset, positions: &mut RecordPositions) {
        for (offset, place) in (base.0..).zip(&self.places) {
            positions[*place] = (self.partition, Offset(offset));
        }
    }
}

pub fn check_count(count: usize, most: usize) -> Result<(), ApiError> {
    match (1..=most).contains(&count) {
        true => Ok(()),
        false => Err(invalid(
            "records",
            format!("a call must have 1 to {most} records, not {count}"),
        )),
    }
}

pub fn new_layout(image: &MetadataImage, write: &TopicWrite) -> Result<Layout, ApiError> {
    let topic = topic(image, TopicRef::Name(&write.topic)).map_err(|it| it.in_field("topic"))?;
    if let Some(index) = write.partition
        && topic.partition(index).is_none()
    {
        return Err(no_partition(topic, index).in_field("partition"));
    }
    let partitions = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
    Ok(Layout {
        topic: topic.id,
        known_at: image.offset,
        partitions,
        // Records without a key stay together, as in a producer's batch.
        keyless: PartitionIndex(env::random_range(0..partitions.max(1))),
        batch_bytes: room_in_batch(topic),
    })
}

/// Invalid records are refused here, before anything is appended.
pub fn split(layout: &Layout, write: &TopicWrite) -> Result<Vec<RecordGroup>, ApiError> {
    let mut groups = BTreeMap::<_, Vec<RecordGroup>>::new();
    for (place, record) in write.records.iter().enumerate() {
        let record = record.plain();
        let bytes = bytes_at_most(&record);
        check(place, &record, bytes, layout.batch_bytes)?;
        let partition = match (write.partition, record.key) {
            (Some(index), _) => index,
            (None, Some(key)) => partition_for_key(key, layout.partitions),
            (None, None) => layout.keyless,
        };
        let of_partition = groups.entry(partition).or_default();
        match of_partition.last_mut() {
            Some(group) if group.bytes + bytes <= layout.batch_bytes => {
                group.places.push(place);
                group.bytes += bytes;
            }
            _ => of_partition.push(RecordGroup {
                partition,
                places: vec![place],
                bytes,
            }),
        }
    }
    Ok(groups.into_values().flatten().collect())
}

fn check(
    place: usize,
    record: &PlainRecord<'_>,
    bytes: usize,
    limit: usize,
) -> Result<(), ApiError> {
    if bytes > limit {
        let field = format!("records[{place}]");
        let message = format!(
            "record {place} takes up to {bytes} bytes in a batch; max.message.bytes leaves room for \
             {limit}"
        );
        return Err(ApiError::new(ErrorCode::MessageTooLarge, message).in_field(field));
    }
    if let Some(TimestampMs(timestamp)) = record.timestamp.filter(|time| time.0 < 0) {
        let message = format!("record {place} has the negative timestamp {timestamp}");
        let field = format!("records[{place}].timestamp_ms");
        return Err(ApiError::new(ErrorCode::InvalidTimestamp, message).in_field(field));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_can_never_be_appended_is_refused_by_its_place() {
        let value = vec![b'v'; 1_000];
        let large = PlainRecord {
            value: Some(&value),
            ..PlainRecord::default()
        };
        let refused = check(4, &large, bytes_at_most(&large), 500).unwrap_err();
        assert_eq!(refused.code, ErrorCode::MessageTooLarge);
        assert_eq!(refused.field.as_deref(), Some("records[4]"));
        let early = PlainRecord {
            timestamp: Some(TimestampMs(-5)),
            ..PlainRecord::default()
        };
        let refused = check(0, &early, 100, 500).unwrap_err();
        assert_eq!(refused.code, ErrorCode::InvalidTimestamp);
    }
}
