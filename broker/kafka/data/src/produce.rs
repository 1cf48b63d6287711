//! `Produce`.

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use ottla_broker_core::partition::{Acks, ProduceAck};
use ottla_broker_core::transactions::Version;
use ottla_broker_service::joining::InTransaction;
use ottla_broker_service::lookup::PartitionError;
use ottla_broker_service::produce::{Produce, ProducePart, submit_frame};
use ottla_broker_service::records::RefusedRecord;
use ottla_kafka::Text;
use ottla_kafka::messages::produce::{
    ProducePartitionResponse, ProduceRequest, ProduceResponse, ProduceTopicResponse, RecordError,
};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use super::call::{Answer, Answering, Call};
use super::errors::{self, Leaders, message, number_in};
use super::names::{partition_ref, topic_ref};
use super::retriable::Expects;

/// How long a write may take at least.
const WRITE_PATIENCE_MIN: Duration = Duration::from_secs(1);

/// How long a write may take if its client waits this long for the replicas. In Kafka, the leader's
/// disk is not waited for, so clients may give no time at all.
pub fn patience(timeout_ms: i32) -> Duration {
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    timeout.max(WRITE_PATIENCE_MIN)
}

/// Hands the batches to their partitions. The answer follows when they are acknowledged.
pub async fn begin(call: Call, mut request: ProduceRequest, frame: Bytes) -> Answering {
    let acks = match request.acks {
        0 => Acks::None,
        1 => Acks::Leader,
        -1 => Acks::All,
        acks => {
            let message = format!("acks {acks} is invalid; use 0, 1 or -1");
            let error = ApiError::new(ErrorCode::InvalidRequiredAcks, message);
            return ready(refused(&call, &request, &error)).boxed();
        }
    };
    let batches = take_records(&mut request);
    let places = request.topics.iter().flat_map(|topic| {
        let named = topic_ref(topic.topic_id, &topic.name);
        topic
            .partitions
            .iter()
            .map(move |it| partition_ref(named, it.index))
    });
    let parts = places.zip(batches).map(|(at, batch)| ProducePart {
        at,
        leader_epoch: None,
        batch,
    });
    let produce = Produce {
        acks,
        timeout: patience(request.timeout_ms),
        parts: parts.collect(),
        transaction: request.transactional_id.as_deref().map(|id| InTransaction {
            id,
            version: match call.version {
                ..12 => Version::One,
                _ => Version::Two,
            },
        }),
        trace: None,
    };
    if produce.parts.is_empty() {
        return ready(respond(&call, &request, Vec::new())).boxed();
    }
    // A producer with acks=0 may leave at once, and still expects its records to be appended.
    (call.is_cancellable).store(request.acks != 0, std::sync::atomic::Ordering::Relaxed);
    let mut submitted = match submit_frame(&call.broker.data, &call.caller, produce, frame).await {
        Ok(submitted) => submitted,
        Err(error) => return ready(refused(&call, &request, &error)).boxed(),
    };
    call.toll.pause(submitted.pause);

    async move {
        let mut answer = match submitted.outcome().await {
            Ok(outcome) => respond(&call, &request, outcome),
            Err(error) => refused(&call, &request, &error),
        };
        if let Answer::Send { trace, .. } = &mut answer {
            *trace = submitted.trace;
        }
        answer
    }
    .boxed()
}

/// Takes the records out of a request, and leaves no slice of the frame in the request.
fn take_records(request: &mut ProduceRequest) -> Vec<Bytes> {
    for name in request
        .topics
        .iter_mut()
        .map(|it| &mut it.name)
        .chain(&mut request.transactional_id)
    {
        *name = Text::from(&**name);
    }
    let partitions = request.topics.iter_mut().flat_map(|it| &mut it.partitions);
    partitions
        .map(|it| std::mem::take(&mut it.records))
        .collect()
}

/// The answer if the whole request was refused.
fn refused(call: &Call, request: &ProduceRequest, error: &ApiError) -> Answer {
    let count = request.topics.iter().map(|topic| topic.partitions.len());
    let outcome = vec![Err(PartitionError::from(error.clone())); count.sum()];
    respond(call, request, outcome)
}

fn respond(
    call: &Call,
    request: &ProduceRequest,
    outcome: Vec<Result<ProduceAck, PartitionError>>,
) -> Answer {
    if request.acks == 0 {
        // The client would not learn of a new leader otherwise.
        return match outcome.into_iter().find_map(Result::err) {
            Some(refused) => Answer::Close(format!("Produce with acks=0: {}", refused.error)),
            None => Answer::Nothing,
        };
    }
    let mut leaders = Leaders::for_client(&call.caller);
    let mut outcome = outcome.into_iter();
    let topics = request.topics.iter().map(|topic| {
        let results = topic.partitions.iter().zip(&mut outcome);
        let partitions = results.map(|(partition, outcome)| {
            let response = partition_response(call.version, outcome, &mut leaders);
            ProducePartitionResponse {
                index: partition.index,
                ..response
            }
        });
        ProduceTopicResponse {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });
    let topics = topics.collect();
    call.answer(&ProduceResponse {
        topics,
        throttle_time_ms: 0,
        node_endpoints: leaders.endpoints(),
    })
}

/// The first version whose clients know of transactions that can only be aborted.
const ABORTABLE_SINCE: i16 = 11;

fn partition_response(
    version: i16,
    outcome: Result<ProduceAck, PartitionError>,
    leaders: &mut Leaders<'_>,
) -> ProducePartitionResponse {
    match outcome {
        Ok(ack) => ProducePartitionResponse {
            error_code: errors::NONE,
            base_offset: ack.base_offset.0,
            log_append_time_ms: ack.log_append_time.map_or(-1, |time| time.0),
            log_start_offset: ack.log_start.0,
            ..ProducePartitionResponse::default()
        },
        Err(refused) => ProducePartitionResponse {
            // The epoch alone tells clients of this API that their producer is fenced.
            error_code: number_in(
                version,
                Expects::Produce.code(refused.error.code),
                i16::MAX,
                ABORTABLE_SINCE,
            ),
            base_offset: -1,
            log_start_offset: (refused
                .log_start
                .filter(|_| names_log_start(refused.error.code)))
            .map_or(-1, |it| it.0),
            error_message: message(&refused.error),
            current_leader: leaders.of(&refused),
            record_errors: refused.records.into_iter().map(record_error).collect(),
            ..ProducePartitionResponse::default()
        },
    }
}

/// Whether Kafka tells the start of the log with this error.
fn names_log_start(code: ErrorCode) -> bool {
    use ErrorCode::{
        InvalidProducerEpoch, InvalidRecord, InvalidTimestamp, OutOfOrderSequenceNumber,
    };
    matches!(
        code,
        InvalidProducerEpoch | InvalidRecord | InvalidTimestamp | OutOfOrderSequenceNumber
    )
}

fn record_error(refused: RefusedRecord) -> RecordError {
    RecordError {
        batch_index: refused.index,
        message: Some(Text::from(refused.message)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::errors::number;
    use super::*;

    #[test]
    fn a_client_that_gives_replicas_no_time_waits_for_the_disk() {
        assert_eq!(patience(0), Duration::from_secs(1));
        assert_eq!(patience(-1), Duration::from_secs(1));
        assert_eq!(patience(30_000), Duration::from_secs(30));
    }

    #[test]
    fn clients_learn_which_records_were_refused() {
        let error = ApiError::new(ErrorCode::InvalidRecord, "2 records");
        let refused = PartitionError {
            records: vec![RefusedRecord {
                index: 3,
                message: "no key".to_owned(),
            }],
            ..error.into()
        };
        let response = partition_response(12, Err(refused), &mut Leaders::default());
        assert_eq!(response.error_code, number(ErrorCode::InvalidRecord));
        let named = RecordError {
            batch_index: 3,
            message: Some(Text::from("no key")),
        };
        assert_eq!(response.record_errors, [named]);
    }

    #[test]
    fn a_fenced_producer_is_told_by_its_epoch() {
        let code_in = |version, code| {
            let refused = ApiError::new(code, "").into();
            partition_response(version, Err(refused), &mut Leaders::default()).error_code
        };
        let epoch = number(ErrorCode::InvalidProducerEpoch);
        assert_eq!(code_in(12, ErrorCode::ProducerFenced), epoch);
        let abortable = ErrorCode::TransactionAbortable;
        assert_eq!(code_in(11, abortable), number(abortable));
        let state = number(ErrorCode::InvalidTxnState);
        assert_eq!(code_in(10, abortable), state);
    }

    #[test]
    fn overload_gets_a_code_that_librdkafka_retries() {
        let refused = ApiError::new(ErrorCode::ThrottlingQuotaExceeded, "").into();
        let response = partition_response(10, Err(refused), &mut Leaders::default());
        assert_eq!(response.error_code, number(ErrorCode::NotEnoughReplicas));
    }
}
