//! `Fetch`: returns committed records, and waits for them within the limits of the request.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use ottla_access::LimitKey;
use ottla_broker_admin::Broker;
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_base::{Caller, Isolation, TraceContext};
use ottla_broker_service::fetch::{Fetch, FetchPart, FetchedPart, fetch};
use ottla_broker_service::quotas::throttle_time_ms;
use ottla_model::batch::joined;
use ottla_model::error::ApiError;
use ottla_model::limits::{FETCH_BYTES_MAX, PARTITIONS_PER_MESSAGE_MAX};
use ottla_model::{ErrorCode, LeaderEpoch, Offset};
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_shell::env;
use ottla_shell::tasks::Task;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use super::counted::StreamCounts;
use super::held_body::Held;
use super::named;

/// The most requests of one stream that are processed at once. Further requests wait.
const REQUESTS_AT_ONCE: usize = 16;

/// A response with its reservation.
pub struct Fetched {
    pub response: v1::FetchResponse,
    pub unread: Unread,
}

/// Serves a fetch stream. Each request gets one response as soon as it is complete, so that
/// partitions with records do not wait for the long poll of others. The broker reads only what was
/// requested, and only as fast as the consumer reads responses.
pub fn serve(
    broker: Arc<Broker>,
    caller: Caller,
    trace: Option<TraceContext>,
    held: Held,
    requests: Streaming<v1::FetchRequest>,
) -> impl Stream<Item = Result<v1::FetchResponse, Status>> + Send + 'static {
    let budget = CallBudget::of_stream(&broker.unread, caller.connection.as_ref());
    let counts = StreamCounts::new(&broker, &caller, "Fetch");
    let (sender, mut receiver) = mpsc::channel(1);
    // In a task of its own, because the stream is not polled while its reader does not read: a
    // fetch that waits for room must continue as soon as it gets some.
    Task::request(async move {
        let fetching = requests.for_each_concurrent(REQUESTS_AT_ONCE, |request| async {
            let fetched = match request {
                Ok(request) => {
                    let keys = [LimitKey::ConsumerByteRate, LimitKey::RequestPercentage];
                    for key in keys {
                        broker.pause_before(&caller, key, Duration::MAX).await;
                    }
                    counts.request();
                    let work = broker.work_for(&caller);
                    let fetched = once(&broker, &caller, trace, &request, &budget, &counts);
                    let fetched = work.on(fetched).await;
                    broker.count_work(&caller, &work);
                    fetched.map_err(|error| to_status(&error))
                }
                Err(status) => Err(status),
            };
            // The reader may be gone.
            let _ = sender.send(fetched).await;
        });
        tokio::select! {
            () = fetching => {}
            () = sender.closed() => {}
        }
    })
    .start();
    async_stream::stream! {
        while let Some(next) = receiver.recv().await {
            match next {
                Ok(fetched) => {
                    held.hold(fetched.unread);
                    yield Ok(fetched.response);
                }
                Err(status) => {
                    yield Err(status);
                    return;
                }
            }
        }
    }
}

/// Answers one request, and waits for records as it says.
pub async fn once(
    broker: &Broker,
    caller: &Caller,
    trace: Option<TraceContext>,
    request: &v1::FetchRequest,
    budget: &CallBudget,
    counts: &StreamCounts,
) -> Result<Fetched, ApiError> {
    let refused = |error: ApiError| {
        counts.failed(error.code, "");
        error
    };
    check(request).map_err(refused)?;
    let max_bytes = match request.max_bytes as usize {
        0 => FETCH_BYTES_MAX,
        bytes => bytes.min(FETCH_BYTES_MAX),
    };
    let parts = request.partitions.iter().filter_map(|part| {
        Some(FetchPart {
            is_strict: false,
            at: named::partition_ref(part.partition.as_ref()?),
            offset: Offset(part.offset),
            max_bytes: match part.max_bytes as usize {
                0 => max_bytes,
                bytes => bytes,
            },
            leader_epoch: part.leader_epoch.map(LeaderEpoch),
        })
    });
    let mut parts: Vec<_> = parts.collect();
    // No session remembers whose turn it is, as in Kafka's protocol. If the quota has room for some
    // partitions only, each of them is as likely to be the first.
    let turn = match broker.fetch_bytes_max(caller) < max_bytes {
        true => env::random_range(0..parts.len().max(1)),
        false => 0,
    };
    parts.rotate_left(turn);
    let wanted = Fetch {
        max_wait: Duration::from_millis(u64::from(request.max_wait_ms)),
        min_bytes: request.min_bytes as usize,
        max_bytes,
        isolation: Isolation::new(request.read_committed),
        rack: None,
        parts,
        trace,
    };
    let fetched = fetch(broker, caller, &wanted, budget).await;
    let mut fetched = fetched.map_err(refused)?;
    fetched.parts.rotate_right(turn);
    fetched.parts.iter_mut().for_each(FetchedPart::hide_aborted);
    let named = || request.partitions.iter().map(|part| &part.partition);
    for (partition, part) in named().zip(&fetched.parts) {
        if let Some(refused) = &part.error {
            let topic = partition.as_ref().map_or("", |it| it.topic.as_str());
            counts.failed(refused.error.code, topic);
        }
    }
    let results = named()
        .zip(fetched.parts)
        .filter_map(|(partition, part)| result(caller, partition, part));
    let response = v1::FetchResponse {
        request_id: request.request_id,
        results: results.collect(),
        throttle_time_ms: throttle_time_ms(fetched.pause),
    };
    let unread = fetched.unread;
    Ok(Fetched { response, unread })
}

fn check(request: &v1::FetchRequest) -> Result<(), ApiError> {
    let invalid = |message: &str| {
        Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("partitions"))
    };
    let count = request.partitions.len();
    if count == 0 || count > PARTITIONS_PER_MESSAGE_MAX {
        return invalid(&format!(
            "a fetch request names 1 to {PARTITIONS_PER_MESSAGE_MAX} partitions, not {count}"
        ));
    }
    let mut seen = BTreeSet::new();
    for part in &request.partitions {
        let Some(named) = &part.partition else {
            return invalid("an entry of partitions names no partition");
        };
        if !seen.insert((&named.topic, &named.topic_id, named.partition)) {
            return invalid("a fetch request names each partition once");
        }
    }
    Ok(())
}

/// The result for a partition; `None` if it has neither records nor an error.
fn result(
    caller: &Caller,
    partition: &Option<v1::TopicPartition>,
    part: FetchedPart,
) -> Option<v1::FetchResult> {
    if part.error.is_none() && part.batches.is_empty() {
        return None;
    }
    let readable = part.readable.unwrap_or(Offset::ZERO..Offset::ZERO);
    Some(v1::FetchResult {
        partition: partition.clone(),
        error: part
            .error
            .as_ref()
            .map(|it| named::error(it, caller.listener_name())),
        high_watermark: readable.end.0,
        log_start_offset: readable.start.0,
        batches: joined(part.batches),
    })
}
