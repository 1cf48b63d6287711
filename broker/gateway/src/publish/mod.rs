//! Appends plain records at the partitions' leaders: once for each attempt of a call without a
//! producer, and once in all for a numbered call.

mod call;
mod content;
mod publisher;
mod split;

use std::sync::Arc;

use bytes::Bytes;
pub use call::NumberedCall;
pub use content::AdmittedCall;
use futures::future::BoxFuture;
use ottla_access::{LimitKey, Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_service::DataPlane;
use ottla_broker_service::append::{AppendOptions, PlainRecord, append};
use ottla_model::error::ApiError;
use ottla_model::limits::RECORDS_PER_BATCH_MAX;
use ottla_model::{Offset, PartitionIndex, TimestampMs, TopicIdPartition};
pub use publisher::{PublishedCall, Publisher, create_publisher};

#[derive(Debug, Clone, Default)]
pub struct PublishRecord {
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
    /// `None` means now.
    pub timestamp: Option<TimestampMs>,
}

impl PublishRecord {
    fn plain(&self) -> PlainRecord<'_> {
        PlainRecord {
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: self
                .headers
                .iter()
                .map(|(name, value)| (&**name, value.as_deref()))
                .collect(),
            timestamp: self.timestamp,
        }
    }
}

#[derive(Debug, Clone, Default)]
pub struct TopicWrite {
    pub topic: String,
    /// The partition for all records; `None` chooses it by key.
    pub partition: Option<PartitionIndex>,
    pub records: Vec<PublishRecord>,
}

/// In the order of a write's records.
pub type RecordPositions = Vec<(PartitionIndex, Offset)>;

/// Appends the records of a call without a producer, batch by batch.
pub fn publish<'a>(
    broker: &'a Arc<DataPlane>,
    caller: &'a Caller,
    write: &'a TopicWrite,
    options: AppendOptions<'a>,
) -> BoxFuture<'a, Result<RecordPositions, ApiError>> {
    Box::pin(async move {
        broker.permit(caller, Operation::Write, Resource::topic(&write.topic))?;
        let image = broker.image.current();
        let layout = split::new_layout(&image, write)?;
        split::check_count(write.records.len(), RECORDS_PER_BATCH_MAX)?;
        let mut positions = vec![Default::default(); write.records.len()];
        broker
            .pause_before(caller, LimitKey::ProducerByteRate, options.timeout)
            .await;
        for group in split::split(&layout, write, layout.batch_bytes, image.level())? {
            let id = TopicIdPartition::new(layout.topic, group.partition);
            let batch = group.build(group.builder(), write, broker.clock.wall())?;
            group.set_positions(
                append(broker, caller, options, id, batch).await?,
                &mut positions,
            );
        }
        Ok(positions)
    })
}
