//! `Subscribe`: streams plain records of a topic's partitions.

use std::sync::Arc;

use bytes::Bytes;
use ottla_broker_admin::Broker;
use ottla_broker_base::memory::CallBudget;
use ottla_broker_base::{Caller, Isolation};
use ottla_broker_service::subscribe::{Start, Subscribe};
use ottla_model::batch::Record;
use ottla_model::error::ApiError;
use ottla_model::{Offset, PartitionIndex, TimestampMs};
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_proto::v1::subscribe_request::From;
use tokio_stream::Stream;
use tonic::Status;

use super::held_body::Held;

/// Starts a subscription. The stream ends as the request says, or at the first error that does not
/// pass by waiting.
pub fn subscribe(
    broker: &Arc<Broker>,
    caller: &Caller,
    held: Held,
    request: v1::SubscribeRequest,
) -> Result<impl Stream<Item = Result<v1::SubscribeResponse, Status>> + Send + 'static, ApiError> {
    let budget = CallBudget::of_stream(&broker.unread, caller.connection.as_ref());
    let subscribe = Subscribe {
        topic: &request.topic,
        partitions: request.partitions.into_iter().map(PartitionIndex).collect(),
        start: match request.from {
            Some(From::Earliest(_)) => Start::Earliest,
            Some(From::Latest(_)) | None => Start::Latest,
            Some(From::Offset(offset)) => Start::Offset(Offset(offset)),
            Some(From::TimestampMs(time)) => Start::Time(TimestampMs(time)),
        },
        until_end: request.until_end,
        isolation: Isolation::new(request.read_committed),
    };
    let mut answers =
        ottla_broker_service::subscribe::subscribe(&broker.data, caller, &budget, &subscribe)?;
    let mut left = match request.max_records {
        0 => u64::MAX,
        most => most,
    };
    Ok(async_stream::stream! {
        while left > 0 {
            match answers.recv().await {
                Some(Ok(mut read)) => {
                    read.records.truncate(usize::try_from(left).unwrap_or(usize::MAX));
                    left -= read.records.len() as u64;
                    held.hold(read.unread);
                    let plain = |record| plain(read.partition, record);
                    let records = read.records.into_iter().map(plain).collect();
                    yield Ok(v1::SubscribeResponse { records });
                }
                Some(Err(error)) => {
                    yield Err(to_status(&error));
                    return;
                }
                None => return,
            }
        }
    })
}

pub(super) fn plain(partition: PartitionIndex, record: Record) -> v1::SubscribedRecord {
    let text = |bytes: &Option<Bytes>| {
        bytes
            .as_ref()
            .and_then(|bytes| String::from_utf8(bytes.to_vec()).ok())
    };
    let (key, value) = (text(&record.key), text(&record.value));
    v1::SubscribedRecord {
        partition: partition.0,
        offset: record.offset.0,
        timestamp_ms: record.timestamp.0,
        key_bytes: record.key.filter(|_| key.is_none()),
        key,
        value_bytes: record.value.filter(|_| value.is_none()),
        value,
        headers: record
            .headers
            .into_iter()
            .map(|header| {
                let value = text(&header.value);
                v1::PlainHeader {
                    key: header.key,
                    value_bytes: header.value.filter(|_| value.is_none()),
                    value: value.unwrap_or_default(),
                }
            })
            .collect(),
    }
}
