//! The calls that return plain records.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_admin::Broker;
use ottla_broker_base::{Caller, Isolation};
use ottla_broker_core::gateway::Start;
use ottla_broker_gateway::invalid;
use ottla_broker_gateway::subscribe::{self as gateway, Subscribe};
use ottla_model::batch::Record;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TimestampMs};
use ottla_proto::messages::encoded;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tokio_stream::Stream;
use tonic::{Request, Response, Status};

use super::call::{repeatable_status, retry_timeout};
use super::held_body::Held;

fn positions(wire: BTreeMap<i32, i64>) -> BTreeMap<PartitionIndex, Offset> {
    wire.into_iter()
        .map(|(partition, offset)| (PartitionIndex(partition), Offset(offset)))
        .collect()
}

/// Starts a subscription. The stream ends as the request says, or at the first error that does not
/// pass by waiting.
pub async fn subscribe(
    broker: &Broker,
    caller: &Caller,
    held: Held,
    request: v1::SubscribeRequest,
) -> Result<impl Stream<Item = Result<Bytes, Status>> + Send + use<>, ApiError> {
    use v1::subscribe_request::From;
    let (has_group, as_bytes) = (!request.group.is_empty(), request.as_bytes);
    let mut left = match request.max_records {
        0 => usize::MAX,
        _ if has_group => {
            return Err(invalid(
                "max_records",
                "`max_records` cannot be used with a group; cancel the stream instead",
            ));
        }
        most => usize::try_from(most).unwrap_or(usize::MAX),
    };
    let subscribe = Subscribe {
        topic: request.topic,
        partitions: request.partitions.into_iter().map(PartitionIndex).collect(),
        start: match request.from {
            Some(From::Earliest(_)) => Start::Earliest,
            Some(From::Latest(_)) | None => Start::Latest,
            Some(From::Offset(offset)) => Start::Offset(Offset(offset)),
            Some(From::TimestampMs(time)) => Start::Time(TimestampMs(time)),
        },
        positions: positions(request.positions),
        until_end: request.until_end,
        isolation: Isolation::new(request.read_committed),
        response_records: Some(request.max_response_records as usize).filter(|it| *it > 0),
        group: has_group.then_some(request.group),
        ack_timeout: Some(Duration::from_millis(request.ack_timeout_ms.into()))
            .filter(|it| !it.is_zero()),
    };
    let mut answers = gateway::subscribe(&broker.data, caller, subscribe).await?;
    Ok(async_stream::try_stream! {
        let mut positions = BTreeMap::new();
        while left > 0 && let Some(answer) = answers.recv().await {
            let mut read = answer.map_err(|error| final_status(&error))?;
            read.truncate(left);
            left -= read.records.len();
            positions.extend((!has_group).then_some((read.partition.0, read.next.0)));
            let Some(unread) = read.unread else { continue };
            held.hold(unread);
            let plain = |record| plain(read.partition, record, as_bytes);
            yield encoded(&v1::SubscribeResponse {
                records: read.records.into_iter().map(plain).collect(),
                ack_token: read.ack_token.map(|it| it.to_string()).unwrap_or_default(),
                positions: std::mem::take(&mut positions),
            });
        }
    })
}

fn final_status(error: &ApiError) -> Status {
    match error.code {
        ErrorCode::UnknownTopicId => to_status(error),
        _ => repeatable_status(error),
    }
}

pub async fn read(
    broker: &Broker,
    caller: &Caller,
    request: Request<v1::ReadRequest>,
) -> Result<Response<v1::ReadResponse>, ApiError> {
    use v1::read_request::From;
    let (timeout, request) = (retry_timeout(&request), request.into_inner());
    let subscribe = Subscribe {
        topic: request.topic,
        partitions: request.partitions.into_iter().map(PartitionIndex).collect(),
        start: match request.from {
            Some(From::Earliest(true)) => Start::Earliest,
            Some(From::Earliest(false) | From::Latest(_)) | None => Start::Latest,
            Some(From::Offset(offset)) => Start::Offset(Offset(offset)),
            Some(From::TimestampMs(time)) => Start::Time(TimestampMs(time)),
        },
        positions: positions(request.positions),
        until_end: false,
        isolation: Isolation::new(request.read_committed),
        response_records: Some(request.max_records as usize).filter(|it| *it > 0),
        group: None,
        ack_timeout: None,
    };
    let max_wait = Duration::from_millis(request.max_wait_ms.into());
    let (read, unread) = gateway::read(&broker.data, caller, subscribe, max_wait, timeout).await?;
    let mut response = Response::new(v1::ReadResponse {
        records: read
            .records
            .into_iter()
            .map(|(partition, record)| plain(partition, record, request.as_bytes))
            .collect(),
        positions: read
            .positions
            .into_iter()
            .map(|(partition, next)| (partition.0, next.0))
            .collect(),
    });
    let held = Held::default();
    held.hold(unread);
    held.until_sent(&mut response);
    Ok(response)
}

pub(super) fn plain(
    partition: PartitionIndex,
    record: Record,
    as_bytes: bool,
) -> v1::SubscribedRecord {
    let text = |bytes: &Option<Bytes>| {
        let bytes = bytes.as_ref().filter(|_| !as_bytes)?;
        str::from_utf8(bytes).ok().map(str::to_owned)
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
