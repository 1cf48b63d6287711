//! Builds batches of single records, and appends batches at any leader.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_access::LimitKey;
use ottla_broker_base::Caller;
pub use ottla_broker_cluster::peers::AppendOptions;
use ottla_broker_cluster::router::Place;
use ottla_broker_core::partition::ProduceAck;
use ottla_broker_core::transactions::Version;
use ottla_metadata::TopicImage;
use ottla_model::batch::{BatchBuilder, BuildError, HEADER_BYTES, NewRecord};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, TimestampMs, TopicIdPartition};
use ottla_shell::env;
use ottla_shell::tasks::Task;

use super::joining::InTransaction;
use super::lookup::PartitionError;
use super::produce::{Produce, ProducePart, stopping, submit};
use super::schemas::BatchValidation;
use crate::DataPlane;

/// A record without a position.
#[derive(Debug, Clone, Default)]
pub struct PlainRecord<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Vec<(&'a str, Option<&'a [u8]>)>,
    /// `None` means now.
    pub timestamp: Option<TimestampMs>,
}

pub fn room_in_batch(topic: &TopicImage) -> usize {
    topic.config.max_message_bytes.saturating_sub(HEADER_BYTES)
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
pub async fn append(
    broker: &Arc<DataPlane>,
    caller: &Caller,
    options: AppendOptions<'_>,
    id: TopicIdPartition,
    batch: Bytes,
) -> Result<Offset, ApiError> {
    let leader = broker.router.to_leader(id, caller)?;
    append_all(broker, caller, options, leader, vec![(id, batch)])
        .await?
        .swap_remove(0)
}

/// Appends batches at one leader, in their order. There is one result for each batch.
pub fn append_all<'a>(
    broker: &'a Arc<DataPlane>,
    caller: &'a Caller,
    options: AppendOptions<'a>,
    leader: Place,
    batches: Vec<(TopicIdPartition, Bytes)>,
) -> BoxFuture<'a, Result<Vec<Result<Offset, ApiError>>, ApiError>> {
    Box::pin(async move {
        if let Place::At(mut leader) = leader {
            let bytes: usize = batches.iter().map(|it| it.1.len()).sum();
            broker.count_use(caller, LimitKey::ProducerByteRate, bytes as f64);
            return leader.append(batches, options).await;
        }
        let shard = &broker.shards[env::random_range(0..broker.shards.len())];
        let (broker, caller) = (Arc::clone(broker), caller.clone());
        let transactional_id = options.transactional_id.map(str::to_owned);
        let AppendOptions {
            acks,
            timeout,
            trace,
            ..
        } = options;
        // A shard replicates and syncs what it has appended without a change of threads.
        let appended = Task::request(async move {
            let transactional_id = transactional_id.as_deref();
            let options = AppendOptions {
                acks,
                timeout,
                transactional_id,
                trace,
            };
            append_here(&broker, &caller, options, batches).await
        });
        appended.start_on(shard).await.map_err(|_| stopping())?
    })
}

async fn append_here(
    broker: &Arc<DataPlane>,
    caller: &Caller,
    options: AppendOptions<'_>,
    batches: Vec<(TopicIdPartition, Bytes)>,
) -> Result<Vec<Result<Offset, ApiError>>, ApiError> {
    let parts = batches.into_iter().map(|(id, batch)| ProducePart {
        at: id.into(),
        leader_epoch: None,
        batch,
    });
    let produce = Produce {
        acks: options.acks,
        timeout: options.timeout,
        parts: parts.collect(),
        transaction: options.transactional_id.map(|id| InTransaction {
            id,
            version: Version::Two,
        }),
        trace: options.trace,
    };
    let results = submit(broker, caller, produce).await?.outcome().await?;
    let offset =
        |it: Result<ProduceAck, PartitionError>| Ok(it.map_err(|it| it.error)?.base_offset);
    Ok(results.into_iter().map(offset).collect())
}

/// Validates a batch as its leader will.
pub fn precheck<'a>(
    broker: &'a DataPlane,
    caller: &'a Caller,
    topic: &'a TopicImage,
    batch: Bytes,
) -> BoxFuture<'a, Result<(), PartitionError>> {
    Box::pin(async move {
        let batches = vec![Ok((batch, Arc::clone(&topic.config)))];
        let mut validated = broker
            .validators
            .validate(caller, batches, broker.clock.wall())
            .await?;
        match validated.batches.swap_remove(0)? {
            (batch, _, Some(ids)) => {
                BatchValidation::begin(&broker.schemas, caller)
                    .precheck(topic, &batch, ids)
                    .await
            }
            _ => Ok(()),
        }
    })
}

pub fn batch<'a>(
    mut builder: BatchBuilder,
    records: impl IntoIterator<Item = &'a PlainRecord<'a>>,
    now: TimestampMs,
) -> Result<Bytes, ApiError> {
    (records.into_iter()).try_for_each(|record| push(&mut builder, record, now))?;
    finish(builder)
}

pub fn push(
    builder: &mut BatchBuilder,
    record: &PlainRecord<'_>,
    now: TimestampMs,
) -> Result<(), ApiError> {
    let new = NewRecord {
        timestamp: record.timestamp.unwrap_or(now),
        key: record.key,
        value: record.value,
        headers: &record.headers,
    };
    builder.push(&new).map_err(|error| invalid(&error))
}

pub fn finish(builder: BatchBuilder) -> Result<Bytes, ApiError> {
    builder.build().map_err(|error| invalid(&error))
}

fn invalid(error: &BuildError) -> ApiError {
    ApiError::new(ErrorCode::InvalidRecord, error.to_string())
}

#[cfg(test)]
mod tests {
    use ottla_model::compression::Compression;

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
}
