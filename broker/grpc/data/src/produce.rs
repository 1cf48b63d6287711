//! `Produce`: appends the requests of a stream in their order, and sends the responses as requests
//! complete.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_admin::Broker;
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_base::{Caller, TraceContext};
use ottla_broker_core::partition::{Acks, ProduceAck};
use ottla_broker_core::transactions::Version;
use ottla_broker_service::joining::InTransaction;
use ottla_broker_service::lookup::PartitionError;
use ottla_broker_service::produce::{Produce, ProducePart, Submitted, submit};
use ottla_broker_service::quotas::throttle_time_ms;
use ottla_broker_service::traced::ProduceTrace;
use ottla_model::error::ApiError;
use ottla_model::limits::{
    FIELDS_PER_MESSAGE_MAX, PARTITIONS_PER_MESSAGE_MAX, PRODUCE_IN_FLIGHT_MAX,
    PRODUCE_MESSAGE_BYTES_MAX,
};
use ottla_model::{ErrorCode, LeaderEpoch};
use ottla_proto::messages::{MessageLimits, Messages, Room};
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_shell::tasks::Task;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::Stream;
use tonic::Status;

use super::call::write_patience;
use super::counted::StreamCounts;
use super::named;

/// The limits of a request message.
pub const LIMITS: MessageLimits = MessageLimits {
    bytes: PRODUCE_MESSAGE_BYTES_MAX,
    fields: FIELDS_PER_MESSAGE_MAX,
};

/// The approximate memory of a partition's result without the topic's name: an error with its
/// texts.
const RESULT_BYTES: usize = 768;

/// Serves one produce stream. A malformed request ends it with a status, after the responses to the
/// requests before it.
pub fn serve(
    broker: Arc<Broker>,
    caller: Caller,
    trace: Option<TraceContext>,
    mut requests: Messages<v1::ProduceRequest, Incoming>,
) -> impl Stream<Item = Result<v1::ProduceResponse, Status>> + Send + 'static {
    // A request holds its place until its response has left the channel, so there is room for all.
    let (responses, mut receiver) = mpsc::channel::<Answer>(PRODUCE_IN_FLIGHT_MAX);
    let places = Places {
        permits: Arc::new(Semaphore::new(PRODUCE_IN_FLIGHT_MAX)),
        answers: CallBudget::of_call(&broker.answers, caller.connection.as_ref()),
    };
    let counts = StreamCounts::new(&broker, &caller, "Produce");
    let reading = Task::request(async move {
        while let Some(mut request) = requests.next().await? {
            counts.request();
            let work = broker.work_for(&caller);
            let begun = work.on(async {
                let acks = check(&request)?;
                let place = places.take(&request).await?;
                Ok((
                    begin(&broker, &caller, trace, acks, &mut request).await?,
                    place,
                ))
            });
            let begun: Result<_, ApiError> = begun.await;
            let (mut submitted, place) = begun.map_err(|error| {
                counts.failed(error.code, "");
                to_status(&error)
            })?;
            let for_time = broker.count_work(&caller, &work);
            submitted.pause = submitted.pause.max(for_time);
            let (counts, responses) = (Arc::clone(&counts), responses.clone());
            let pause = submitted.pause;
            Task::request(finish(
                request,
                submitted,
                place,
                responses,
                counts,
                caller.connection.clone(),
            ))
            .start();
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
        Ok::<(), Status>(())
    })
    .start();
    async_stream::stream! {
        // The channel closes when the reader and all pending requests have dropped it.
        while let Some(Answer { response, place }) = receiver.recv().await {
            place.unread.left();
            yield Ok(response);
            drop(place);
        }
        if let Ok(Err(status)) = reading.await {
            yield Err(status);
        }
    }
}

/// A response on its way to the stream, with what its request holds.
struct Answer {
    response: v1::ProduceResponse,
    place: Place,
}

/// The memory budget of a stream's incoming requests.
pub struct Incoming(CallBudget);

impl Incoming {
    pub fn of(broker: &Broker, caller: &Caller) -> Incoming {
        let connection = caller.connection.as_ref();
        Incoming(CallBudget::of_call(&broker.incoming, connection))
    }
}

impl Room for Incoming {
    type Part = Unread;

    async fn take(&self, bytes: usize) -> Result<Unread, Status> {
        let taken = self.0.reserve_request(bytes).await;
        taken.map_err(|error| to_status(&error))
    }

    fn progressed(part: &Unread) {
        part.left();
    }
}

/// What a stream's requests hold until their responses are sent.
struct Places {
    permits: Arc<Semaphore>,
    answers: CallBudget,
}

/// What one request holds until its response is sent.
struct Place {
    /// A place among the stream's requests in flight.
    _permit: OwnedSemaphorePermit,
    /// The memory of the response.
    unread: Unread,
    /// The trace of the request.
    trace: Option<Box<ProduceTrace>>,
}

impl Places {
    /// Waits until the client has read earlier responses of this stream; waits a limited time for
    /// memory that other streams hold.
    async fn take(&self, request: &v1::ProduceRequest) -> Result<Place, ApiError> {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let names = request.partitions.iter().map(|part| {
            let named = part.partition.as_ref();
            RESULT_BYTES + named.map_or(0, |partition| partition.topic.len())
        });
        let closed = |_| ApiError::new(ErrorCode::NodeShuttingDown, "the broker is shutting down");
        Ok(Place {
            _permit: permit.map_err(closed)?,
            unread: self.answers.reserve_answer(names.sum()).await?,
            trace: None,
        })
    }
}

/// Appends the batches of one request, and waits for the outcome.
pub async fn once(
    broker: &Arc<Broker>,
    caller: &Caller,
    trace: Option<TraceContext>,
    mut request: v1::ProduceRequest,
) -> Result<v1::ProduceResponse, ApiError> {
    let mut submitted = begin(broker, caller, trace, check(&request)?, &mut request).await?;
    let outcome = submitted.outcome().await?;
    Ok(response(
        request,
        outcome,
        submitted.pause,
        caller.listener_name(),
    ))
}

fn check(request: &v1::ProduceRequest) -> Result<Acks, ApiError> {
    let acks = acks(request.acks)?;
    let count = request.partitions.len();
    if count == 0 || count > PARTITIONS_PER_MESSAGE_MAX {
        let message = format!(
            "a produce request must have 1 to {PARTITIONS_PER_MESSAGE_MAX} partitions, not {count}"
        );
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("partitions"));
    }
    Ok(acks)
}

/// Submits a request. Its batches are taken out of the message.
async fn begin(
    broker: &Arc<Broker>,
    caller: &Caller,
    trace: Option<TraceContext>,
    acks: Acks,
    request: &mut v1::ProduceRequest,
) -> Result<Submitted, ApiError> {
    let parts = request.partitions.iter_mut().map(|part| ProducePart {
        at: named::partition_ref(part.partition.get_or_insert_default()),
        leader_epoch: part.leader_epoch.map(LeaderEpoch),
        batch: std::mem::take(&mut part.batch),
    });
    let produce = Produce {
        acks,
        timeout: write_patience(request.timeout_ms),
        parts: parts.collect(),
        transaction: Some(&*request.transactional_id)
            .filter(|id| !id.is_empty())
            .map(|id| InTransaction {
                id,
                version: Version::Two,
            }),
        trace,
    };
    submit(&broker.data, caller, produce).await
}

/// When a write is acknowledged.
pub fn acks(wire: i32) -> Result<Acks, ApiError> {
    match v1::Acks::try_from(wire) {
        Ok(v1::Acks::Unspecified | v1::Acks::All) => Ok(Acks::All),
        Ok(v1::Acks::Leader) => Ok(Acks::Leader),
        Ok(v1::Acks::None) => Ok(Acks::None),
        Err(_) => {
            let message = format!("acks {wire} is invalid; use NONE, LEADER or ALL");
            Err(ApiError::new(ErrorCode::InvalidRequiredAcks, message).in_field("acks"))
        }
    }
}

/// Waits for the outcome of a request, and passes its response on.
async fn finish(
    request: v1::ProduceRequest,
    mut submitted: Submitted,
    mut place: Place,
    responses: mpsc::Sender<Answer>,
    counts: Arc<StreamCounts>,
    connection: Option<ottla_shell::Connection>,
) {
    // Without an outcome the broker is shutting down, and the stream ends with it.
    let Ok(outcome) = submitted.outcome().await else {
        return;
    };
    place.trace = submitted.trace;
    for (part, result) in request.partitions.iter().zip(&outcome) {
        if let Err(refused) = result {
            let topic = part.partition.as_ref().map_or("", |it| it.topic.as_str());
            counts.failed(refused.error.code, topic);
        }
    }
    let listener = connection
        .as_ref()
        .and_then(ottla_shell::Connection::listener);
    let response = response(request, outcome, submitted.pause, listener);
    // From now on, the response waits for the client.
    place.unread.answer(place.unread.bytes());
    // If the client has gone, the response is dropped.
    let _ = responses.try_send(Answer { response, place });
}

fn response(
    request: v1::ProduceRequest,
    outcome: Vec<Result<ProduceAck, PartitionError>>,
    pause: Duration,
    listener: Option<&str>,
) -> v1::ProduceResponse {
    let parts = request.partitions.into_iter().zip(outcome);
    let results = parts.map(|(part, outcome)| v1::ProduceResult {
        partition: part.partition,
        ..result(outcome, listener)
    });
    v1::ProduceResponse {
        request_id: request.request_id,
        results: results.collect(),
        throttle_time_ms: throttle_time_ms(pause),
    }
}

fn result(
    outcome: Result<ProduceAck, PartitionError>,
    listener: Option<&str>,
) -> v1::ProduceResult {
    match outcome {
        Ok(ack) => v1::ProduceResult {
            base_offset: ack.base_offset.0,
            log_start_offset: ack.log_start.0,
            log_append_time_ms: ack.log_append_time.map(|time| time.0),
            ..v1::ProduceResult::default()
        },
        Err(refused) => v1::ProduceResult {
            error: Some(named::error(&refused, listener)),
            base_offset: -1,
            ..v1::ProduceResult::default()
        },
    }
}
