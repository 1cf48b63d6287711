//! Splits the records of a call into batches. The same layout always gives the same batches.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_broker_core::gateway::Layout;
use ottla_broker_service::append::{
    PlainRecord, batch, bytes_at_most, finish, push, room_in_batch,
};
use ottla_broker_service::lookup::{PartitionError, TopicRef, no_partition, topic};
use ottla_metadata::{LEVEL_WHOLE_GRPC, MetadataImage};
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
    pub compression: Compression,
}

impl RecordGroup {
    pub fn builder(&self) -> BatchBuilder {
        BatchBuilder::with_room(self.compression, HEADER_BYTES + self.bytes)
    }

    pub fn build(
        &self,
        mut builder: BatchBuilder,
        write: &TopicWrite,
        now: TimestampMs,
    ) -> Result<Bytes, ApiError> {
        let mut record = PlainRecord::default();
        for place in &self.places {
            write.records.read(*place, &mut record);
            push(&mut builder, &record, now)?;
        }
        finish(builder)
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

/// Records that are too large are refused here, before anything is appended. A record that is
/// alone in its batch may take `room` bytes. `level` is the cluster's feature level.
pub fn split(
    layout: &Layout,
    write: &TopicWrite,
    room: usize,
    level: u16,
) -> Result<Vec<RecordGroup>, ApiError> {
    let mut groups = BTreeMap::<_, Vec<RecordGroup>>::new();
    let mut record = PlainRecord::default();
    for place in 0..write.records.len() {
        write.records.read(place, &mut record);
        let bytes = bytes_at_most(&record);
        let compression = match bytes <= layout.batch_bytes {
            true => Compression::None,
            false => {
                fitting_codec(&record, room, level).ok_or_else(|| too_large(place, bytes, room))?
            }
        };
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
                compression,
            }),
        }
    }
    Ok(groups.into_values().flatten().collect())
}

/// The codec with which a record that may be too large fits into a batch of its own. Below the
/// feature level, another broker would refuse the repetition of the call.
fn fitting_codec(record: &PlainRecord<'_>, room: usize, level: u16) -> Option<Compression> {
    let fits = |codec: &Compression| {
        let alone = batch(BatchBuilder::new(*codec), [record], TimestampMs(0));
        alone.is_ok_and(|it| it.len() - HEADER_BYTES <= room)
    };
    let mut codecs = [Compression::None, Compression::Zstd].into_iter();
    (level >= LEVEL_WHOLE_GRPC).then(|| codecs.find(fits))?
}

fn too_large(place: usize, bytes: usize, room: usize) -> ApiError {
    let message = format!(
        "record {place} takes up to {bytes} bytes in a batch; max.message.bytes leaves room for \
         {room}"
    );
    ApiError::new(ErrorCode::MessageTooLarge, message).in_field(format!("records[{place}]"))
}

#[cfg(test)]
mod tests {
    use ottla_model::{MetadataOffset, TopicId};

    use super::*;

    /// The places and the codec of each batch, with room for 500 bytes.
    fn batches(values: &[&[u8]], level: u16) -> Result<Vec<(Vec<usize>, Compression)>, ApiError> {
        let layout = Layout {
            topic: TopicId::from_random(1),
            known_at: MetadataOffset(0),
            partitions: 1,
            keyless: PartitionIndex(0),
            batch_bytes: 500,
        };
        let mut write = TopicWrite::default();
        for value in values {
            (write.records).push(None, Some(Bytes::copy_from_slice(value)), None);
        }
        let groups = split(&layout, &write, layout.batch_bytes, level)?.into_iter();
        Ok(groups.map(|it| (it.places, it.compression)).collect())
    }

    #[test]
    fn a_large_record_gets_a_batch_of_its_own_and_is_compressed_if_it_must_be() {
        let values: [&[u8]; 5] = [b"a", b"b", &[7; 9_000], b"c", &[7; 480]];
        let expected = [
            (vec![0, 1], Compression::None),
            (vec![2], Compression::Zstd),
            (vec![3], Compression::None),
            (vec![4], Compression::None),
        ];
        assert_eq!(batches(&values, LEVEL_WHOLE_GRPC).unwrap(), expected);
        assert!(batches(&values, LEVEL_WHOLE_GRPC - 1).is_err());
    }

    #[test]
    fn a_record_that_cannot_fit_is_refused_by_its_place() {
        let noise = Vec::from_iter((0..1_000).map(|_| env::random_range(0..=u8::MAX)));
        let refused = batches(&[b"a", &noise], LEVEL_WHOLE_GRPC).unwrap_err();
        assert_eq!(refused.code, ErrorCode::MessageTooLarge);
        assert_eq!(refused.field.as_deref(), Some("records[1]"));
    }
}
