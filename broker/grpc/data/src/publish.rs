//! `Publish`: accepts plain records.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_admin::Broker;
use ottla_broker_base::{Caller, TraceContext};
use ottla_broker_service::publish::{PlainRecord, Publish};
use ottla_model::error::ApiError;
use ottla_model::{PartitionIndex, TimestampMs};
use ottla_proto::v1;

use super::produce::acks;

/// Appends the records of a call that may take as long as `patience`.
pub async fn publish(
    broker: &Arc<Broker>,
    caller: &Caller,
    trace: Option<TraceContext>,
    request: v1::PublishRequest,
    patience: Duration,
) -> Result<v1::PublishResponse, ApiError> {
    let publish = Publish {
        topic: &request.topic,
        partition: request.partition.map(PartitionIndex),
        records: request.records.iter().map(record).collect(),
        acks: acks(request.acks)?,
        timeout: match request.timeout_ms {
            0 => patience,
            ms => Duration::from_millis(u64::from(ms)),
        },
        trace,
    };
    let placed = ottla_broker_service::publish::publish(&broker.data, caller, &publish).await?;
    let records = placed
        .into_iter()
        .map(|(partition, offset)| v1::PublishedRecord {
            partition: partition.0,
            offset: offset.0,
        });
    Ok(v1::PublishResponse {
        records: records.collect(),
    })
}

fn record(wire: &v1::PlainRecord) -> PlainRecord<'_> {
    let text = || Some(wire.key.as_bytes()).filter(|key| !key.is_empty());
    let headers = wire.headers.iter().map(|header| {
        let value = header.value_bytes.as_deref();
        let value = value.unwrap_or(header.value.as_bytes());
        (header.key.as_str(), Some(value))
    });
    PlainRecord {
        key: wire.key_bytes.as_deref().or_else(text),
        value: match &wire.value_bytes {
            _ if wire.null_value => None,
            Some(value) => Some(value),
            None => Some(wire.value.as_bytes()),
        },
        headers: headers.collect(),
        timestamp: wire.timestamp_ms.map(TimestampMs),
    }
}
