//! Appends single records as batches at the partitions' leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_access::{LimitKey, Operation, Resource};
use ottla_broker_base::{Caller, TraceContext};
use ottla_broker_cluster::peers::At;
use ottla_broker_cluster::router::Place;
use ottla_broker_core::partition::Acks;
use ottla_metadata::TopicImage;
use ottla_model::batch::{BatchBuilder, HEADER_BYTES, NewRecord};
use ottla_model::compression::Compression;
use ottla_model::error::ApiError;
use ottla_model::limits::RECORDS_PER_BATCH_MAX;
use ottla_model::partitioner::partition_for_key;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TimestampMs, TopicIdPartition};
use ottla_shell::env;

use super::lookup::{PartitionRef, TopicRef, no_partition, topic};
use super::produce::{Produce, ProducePart, submit};
use crate::DataPlane;

/// A request to append records.
#[derive(Debug)]
pub struct Publish<'a> {
    pub topic: &'a str,
    /// The partition for all records; `None` chooses it by key.
    pub partition: Option<PartitionIndex>,
    pub records: Vec<PlainRecord<'a>>,
    pub acks: Acks,
    pub timeout: Duration,
    /// The trace that the call belongs to.
    pub trace: Option<TraceContext>,
}

/// A record without a position.
#[derive(Debug, Clone, Default)]
pub struct PlainRecord<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Vec<(&'a str, Option<&'a [u8]>)>,
    /// `None` means now.
    pub timestamp: Option<TimestampMs>,
}

/// Records of one partition that fit into a batch, with their places in the request.
type Share<'r, 'a> = Vec<(usize, &'r PlainRecord<'a>)>;

/// Appends the records. Returns their positions, in the order of the request.
pub fn publish<'a>(
    broker: &'a Arc<DataPlane>,
    caller: &'a Caller,
    request: &'a Publish<'a>,
) -> BoxFuture<'a, Result<Vec<(PartitionIndex, Offset)>, ApiError>> {
    Box::pin(async move {
        broker.permit(caller, Operation::Write, Resource::topic(request.topic))?;
        let image = broker.image.current();
        let found = topic(&image, TopicRef::Name(request.topic));
        let found = found.map_err(|error| error.in_field("topic"))?;
        let mut placed = vec![None; request.records.len()];
        let key = LimitKey::ProducerByteRate;
        broker.pause_before(caller, key, request.timeout).await;
        for (index, share) in split(found, request)? {
            let id = TopicIdPartition::new(found.id, index);
            let records = share.iter().map(|it| it.1);
            let builder = BatchBuilder::new(Compression::None);
            let batch = batch(builder, records, broker.clock.wall())?;
            let first = append(broker, caller, request, id, batch).await?;
            for (offset, (place, _)) in (first.0..).zip(&share) {
                placed[*place] = Some((index, Offset(offset)));
            }
        }
        Ok(placed.into_iter().flatten().collect())
    })
}

/// Distributes the records to partitions, in shares that each fit into a batch. Invalid records are
/// refused here, before anything is appended.
fn split<'r, 'a>(
    topic: &TopicImage,
    request: &'r Publish<'a>,
) -> Result<Vec<(PartitionIndex, Share<'r, 'a>)>, ApiError> {
    let count = request.records.len();
    if count == 0 || count > RECORDS_PER_BATCH_MAX {
        let message = format!("a call must have 1 to {RECORDS_PER_BATCH_MAX} records, not {count}");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("records"));
    }
    if let Some(index) = request.partition
        && topic.partition(index).is_none()
    {
        return Err(no_partition(topic, index).in_field("partition"));
    }
    let partitions = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
    // Records without a key stay together, as in a producer's batch.
    let keyless = PartitionIndex(env::random_range(0..partitions.max(1)));
    let limit = room_in_batch(topic);
    let mut shares: BTreeMap<PartitionIndex, Vec<(Share<'_, '_>, usize)>> = BTreeMap::new();
    for (place, record) in request.records.iter().enumerate() {
        let bytes = bytes_at_most(record);
        check(place, record, bytes, limit)?;
        let index = match (request.partition, record.key) {
            (Some(index), _) => index,
            (None, Some(key)) => partition_for_key(key, partitions),
            (None, None) => keyless,
        };
        let of_partition = shares.entry(index).or_default();
        match of_partition.last_mut() {
            Some((share, size)) if *size + bytes <= limit => {
                share.push((place, record));
                *size += bytes;
            }
            _ => of_partition.push((vec![(place, record)], bytes)),
        }
    }
    let flat = shares
        .into_iter()
        .flat_map(|(index, shares)| shares.into_iter().map(move |(share, _)| (index, share)));
    Ok(flat.collect())
}

pub fn room_in_batch(topic: &TopicImage) -> usize {
    topic.config.max_message_bytes.saturating_sub(HEADER_BYTES)
}

fn check(
    place: usize,
    record: &PlainRecord<'_>,
    bytes: usize,
    limit: usize,
) -> Result<(), ApiError> {
    let field = format!("records[{place}]");
    if bytes > limit {
        let message = format!(
            "record {place} takes up to {bytes} bytes in a batch; max.message.bytes leaves room for \
             {limit}"
        );
        return Err(ApiError::new(ErrorCode::MessageTooLarge, message).in_field(field));
    }
    if let Some(TimestampMs(timestamp)) = record.timestamp.filter(|time| time.0 < 0) {
        let message = format!("record {place} has the negative timestamp {timestamp}");
        let field = format!("{field}.timestamp_ms");
        return Err(ApiError::new(ErrorCode::InvalidTimestamp, message).in_field(field));
    }
    Ok(())
}

/// The most bytes that a record takes in a batch: its parts, and ten bytes for each number.
pub fn bytes_at_most(record: &PlainRecord<'_>) -> usize {
    let headers = record.headers.iter();
    let headers = headers.map(|(key, value)| key.len() + value.map_or(0, <[u8]>::len) + 20);
    let key = record.key.map_or(0, <[u8]>::len);
    let value = record.value.map_or(0, <[u8]>::len);
    key + value + headers.sum::<usize>() + 70
}

/// Appends one batch, here or at the partition's leader. Returns the offset of its first record.
pub fn append<'a>(
    broker: &'a Arc<DataPlane>,
    caller: &'a Caller,
    request: &'a Publish<'a>,
    id: TopicIdPartition,
    batch: Bytes,
) -> BoxFuture<'a, Result<Offset, ApiError>> {
    Box::pin(async move {
        if let Place::At(mut leader) = broker.router.to_leader(id, caller)? {
            let at = At {
                id,
                topic: request.topic,
            };
            leader.trace = request.trace;
            broker.count_use(caller, LimitKey::ProducerByteRate, batch.len() as f64);
            return leader
                .append(at, batch, request.acks, request.timeout)
                .await;
        }
        let produce = Produce {
            acks: request.acks,
            timeout: request.timeout,
            parts: vec![ProducePart {
                at: PartitionRef {
                    topic: TopicRef::Id(id.topic),
                    partition: id.partition,
                },
                leader_epoch: None,
                batch,
            }],
            transaction: None,
            trace: request.trace,
        };
        let results = submit(broker, caller, produce).await?.outcome().await?;
        match results.into_iter().next() {
            Some(Ok(appended)) => Ok(appended.base_offset),
            Some(Err(refused)) => Err(refused.error),
            None => Err(ApiError::new(
                ErrorCode::UnknownServerError,
                "no result was given",
            )),
        }
    })
}

pub fn batch<'a>(
    mut builder: BatchBuilder,
    records: impl IntoIterator<Item = &'a PlainRecord<'a>>,
    now: TimestampMs,
) -> Result<Bytes, ApiError> {
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidRecord, message);
    for record in records {
        let new = NewRecord {
            timestamp: record.timestamp.unwrap_or(now),
            key: record.key,
            value: record.value,
            headers: &record.headers,
        };
        builder
            .push(&new)
            .map_err(|error| invalid(error.to_string()))?;
    }
    builder.build().map_err(|error| invalid(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_never_larger_than_its_records_were_estimated() {
        for (count, key, value) in [(1, 0, 0), (100, 3, 10), (1_000, 0, 1), (3, 500, 100_000)] {
            let (key, value) = (vec![b'k'; key], vec![b'v'; value]);
            let records: Vec<_> = (0..count)
                .map(|number| PlainRecord {
                    key: Some(&key),
                    value: Some(&value),
                    headers: vec![("name", Some(b"text"))],
                    timestamp: Some(TimestampMs(number * 1_000_000)),
                })
                .collect();
            let estimated: usize = records.iter().map(bytes_at_most).sum();
            let builder = BatchBuilder::new(Compression::None);
            let bytes = batch(builder, &records, TimestampMs(0)).unwrap().len();
            assert!(bytes <= estimated + HEADER_BYTES, "{bytes} {estimated}");
        }
    }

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
