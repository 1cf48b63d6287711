//! The calls that return plain records.

use std::time::Duration;

use bytes::Bytes;
use ottla_broker_admin::Broker;
use ottla_broker_base::{Caller, Isolation};
use ottla_broker_core::gateway::Start;
use ottla_broker_gateway::invalid;
use ottla_broker_gateway::subscribe::{self as gateway, Records, Subscribe, Subscribed};
use ottla_model::compression::Compression;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TimestampMs};
use ottla_proto::messages::framed;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tokio::time::{Instant, sleep_until};
use tokio_stream::Stream;
use tonic::{Request, Response, Status};

use super::call::{repeatable_status, retry_timeout};
use super::held_body::Held;
use super::subscribed_records::{encode, read_response};

const STATUS_INTERVAL_MIN: Duration = Duration::from_millis(100);

fn nonzero_ms(ms: u32) -> Option<Duration> {
    (ms > 0).then(|| Duration::from_millis(ms.into()))
}

fn options(request: v1::SubscribeRequest) -> Result<Subscribe, ApiError> {
    use v1::subscribe_request::From;
    let topic_id = (!request.topic_id.is_empty()).then(|| request.topic_id.parse());
    let malformed = |_| invalid("topic_id", "topic_id must come from a response");
    let positions = request.positions.into_iter();
    Ok(Subscribe {
        topic: request.topic,
        topic_id: topic_id.transpose().map_err(malformed)?,
        partitions: request.partitions.into_iter().map(PartitionIndex).collect(),
        start: match request.from {
            Some(From::Earliest(_)) => Start::Earliest,
            Some(From::Latest(_)) | None => Start::Latest,
            Some(From::Offset(offset)) => Start::Offset(Offset(offset)),
            Some(From::TimestampMs(time)) => Start::Time(TimestampMs(time)),
        },
        positions: (positions.map(|(at, next)| (PartitionIndex(at), Offset(next)))).collect(),
        until_end: request.until_end,
        max_records: usize::try_from(request.max_records)
            .ok()
            .filter(|it| *it > 0),
        isolation: Isolation::new(request.read_committed),
        response_records: Some(request.max_response_records as usize).filter(|it| *it > 0),
        group: Some(request.group).filter(|it| !it.is_empty()),
        ack_timeout: nonzero_ms(request.ack_timeout_ms),
    })
}

fn as_subscription(request: v1::ReadRequest) -> v1::SubscribeRequest {
    use v1::read_request::From as Read;
    use v1::subscribe_request::From;
    v1::SubscribeRequest {
        topic: request.topic,
        topic_id: request.topic_id,
        partitions: request.partitions,
        from: request.from.map(|from| match from {
            Read::Earliest(it) => From::Earliest(it),
            Read::Latest(it) => From::Latest(it),
            Read::Offset(it) => From::Offset(it),
            Read::TimestampMs(it) => From::TimestampMs(it),
        }),
        positions: request.positions,
        max_records: request.max_records.into(),
        read_committed: request.read_committed,
        ..v1::SubscribeRequest::default()
    }
}

enum Event {
    Answer(Result<Records, ApiError>),
    StatusDue,
}

/// `None` at the end of the subscription. Without a time, the subscriber wants no status.
async fn next_event(subscribed: &mut Subscribed, status_at: Option<Instant>) -> Option<Event> {
    let Some(status_at) = status_at else {
        return subscribed.answers.recv().await.map(Event::Answer);
    };
    tokio::select! {
        biased;
        Ok(()) = subscribed.status.changed() => Some(Event::StatusDue),
        () = sleep_until(status_at) => Some(Event::StatusDue),
        answer = subscribed.answers.recv() => answer.map(Event::Answer),
    }
}

fn status_of(subscribed: &mut Subscribed) -> v1::StreamStatus {
    let partitions = match &*subscribed.status.borrow_and_update() {
        gateway::Status::Starting => Vec::new(),
        gateway::Status::Reading(partitions) => partitions.iter().map(|it| it.0).collect(),
    };
    v1::StreamStatus { partitions }
}

/// Returns when the subscription's start is fixed. The stream ends as the request says, or at the
/// first error that does not pass by waiting.
pub async fn subscribe(
    broker: &Broker,
    caller: &Caller,
    held: Held,
    codec: Option<Compression>,
    request: v1::SubscribeRequest,
) -> Result<impl Stream<Item = Result<Bytes, Status>> + Send + use<>, ApiError> {
    let (has_group, as_bytes) = (!request.group.is_empty(), request.as_bytes);
    let status_interval = nonzero_ms(request.status_interval_ms);
    if status_interval.is_some_and(|it| it < STATUS_INTERVAL_MIN) {
        let least = STATUS_INTERVAL_MIN.as_millis();
        let message = format!("status_interval_ms must be 0, or at least {least}");
        return Err(invalid("status_interval_ms", message));
    }
    let options = options(request)?;
    let mut left = options.max_records.unwrap_or(usize::MAX);
    let mut subscribed = gateway::subscribe(&broker.data, caller, options).await?;
    // If the subscription has ended, its answers say why.
    let _ = (subscribed
        .status
        .wait_for(|it| *it != gateway::Status::Starting))
    .await;
    let topic_id = match has_group {
        true => String::new(),
        false => subscribed.topic.to_string(),
    };
    Ok(async_stream::try_stream! {
        let mut response = v1::SubscribeResponse::default();
        let mut status_at = status_interval.map(|_| Instant::now());
        subscribed.status.mark_changed();
        while left > 0 && let Some(event) = next_event(&mut subscribed, status_at).await {
            let records = match event {
                Event::StatusDue => {
                    response.status = Some(status_of(&mut subscribed));
                    None
                }
                Event::Answer(answer) => {
                    let mut read = answer.map_err(|error| final_status(&error))?;
                    read.truncate(left);
                    left -= read.records.len();
                    let position = (read.partition.0, read.next.0);
                    response.positions.extend((!has_group).then_some(position));
                    let Some(unread) = read.unread.take() else { continue };
                    held.hold(unread);
                    let token = read.ack_token.take().map(|it| it.to_string());
                    response.ack_token = token.unwrap_or_default();
                    Some(read)
                }
            };
            response.topic_id.clone_from(&topic_id);
            yield framed(encode(records, &std::mem::take(&mut response), as_bytes), codec)?;
            status_at = status_interval.map(|it| Instant::now() + it);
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
    let (timeout, request) = (retry_timeout(&request), request.into_inner());
    let max_wait = Duration::from_millis(request.max_wait_ms.into());
    let as_bytes = request.as_bytes;
    let options = options(as_subscription(request))?;
    let (read, unread) = gateway::read(&broker.data, caller, options, max_wait, timeout).await?;
    let mut response = Response::new(v1::ReadResponse {
        topic_id: read.topic.map(|it| it.to_string()).unwrap_or_default(),
        positions: read
            .positions
            .into_iter()
            .map(|(partition, next)| (partition.0, next.0))
            .collect(),
        ..read_response(&read.records, as_bytes)
    });
    let held = Held::default();
    held.hold(unread);
    held.until_sent(&mut response);
    Ok(response)
}
