//! The calls that accept plain records.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use ottla_broker_admin::Broker;
use ottla_broker_base::{Caller, TraceContext};
use ottla_broker_core::partition::Acks;
use ottla_broker_gateway::ack::Acknowledgement;
use ottla_broker_gateway::invalid;
use ottla_broker_gateway::publish::{
    self as gateway, AdmittedCall, NumberedCall, Publisher, RecordPositions, TopicWrite,
};
use ottla_broker_service::append::AppendOptions;
use ottla_model::error::ApiError;
use ottla_model::limits::{CLIENT_MESSAGE_BYTES_MAX, RECORDS_PER_BATCH_MAX};
use ottla_model::{Offset, PartitionIndex};
use ottla_proto::messages::{MessageLimits, Messages};
use ottla_proto::v1;
use ottla_shell::tasks::Task;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::{Request, Status};

use super::call::{RETRY_TIMEOUT, repeatable_status, retry_timeout, time_left, trace};
use super::counted::StreamCounts;
use super::log::DEFAULT_PATIENCE;
use super::produce::{Incoming, acks};
use super::published_records::{StreamRequest, from_encoded, from_messages};

/// The limits of a stream's request.
pub const LIMITS: MessageLimits = MessageLimits {
    bytes: CLIENT_MESSAGE_BYTES_MAX,
    fields: RECORDS_PER_BATCH_MAX + 100,
};
/// How many requests of a stream are decoded while earlier ones are written.
const CALLS_AHEAD: usize = 8;

pub async fn create_producer(
    broker: &Broker,
    caller: &Caller,
    request: Request<v1::CreateProducerRequest>,
) -> Result<v1::CreateProducerResponse, ApiError> {
    let (timeout, request) = (retry_timeout(&request), request.into_inner());
    let transactional_id = Some(request.transactional_id).filter(|it| !it.is_empty());
    let transaction_ms = Some(i32::try_from(request.transaction_timeout_ms).unwrap_or(i32::MAX))
        .filter(|it| *it > 0);
    let id = gateway::create_publisher(
        &broker.data,
        caller,
        transactional_id,
        transaction_ms,
        timeout,
    )
    .await?;
    Ok(v1::CreateProducerResponse {
        producer: id.to_string(),
    })
}

/// `Publish` without a producer.
pub async fn publish(
    broker: &Broker,
    caller: &Caller,
    request: Request<v1::PublishRequest>,
) -> Result<v1::PublishResponse, ApiError> {
    let options = AppendOptions {
        acks: acks(request.get_ref().acks)?,
        timeout: own_timeout(&request).unwrap_or(time_left(&request, DEFAULT_PATIENCE)),
        transactional_id: None,
        trace: trace(broker, &request),
    };
    let request = request.into_inner();
    let write = write(request.topic, request.partition, request.records);
    gateway::publish(&broker.data, caller, &write, options)
        .await
        .map(response)
}

fn own_timeout(request: &Request<v1::PublishRequest>) -> Option<Duration> {
    Some(Duration::from_millis(request.get_ref().timeout_ms.into())).filter(|it| !it.is_zero())
}

/// `Publish` with a producer.
pub async fn numbered(
    broker: &Broker,
    caller: Caller,
    request: Request<v1::PublishRequest>,
) -> Result<v1::PublishResponse, ApiError> {
    let timeout = own_timeout(&request)
        .unwrap_or(Duration::MAX)
        .min(retry_timeout(&request));
    let publisher = Publisher::new(
        Arc::clone(&broker.data),
        caller,
        trace(broker, &request),
        timeout,
    );
    let request = request.into_inner();
    if acks(request.acks)? != Acks::All {
        return Err(invalid("acks", "a call with a producer needs ACKS_ALL"));
    }
    let call = NumberedCall {
        producer: request.producer,
        sequence: request.sequence,
        writes: vec![write(request.topic, request.partition, request.records)],
        ..NumberedCall::default()
    };
    Ok(response(
        publisher.publish(call).await?.writes.swap_remove(0),
    ))
}

pub async fn atomic(
    broker: &Broker,
    caller: Caller,
    request: Request<v1::PublishAtomicRequest>,
) -> Result<v1::PublishAtomicResponse, ApiError> {
    let publisher = Publisher::new(
        Arc::clone(&broker.data),
        caller,
        trace(broker, &request),
        retry_timeout(&request),
    );
    let v1::PublishAtomicRequest {
        producer,
        sequence,
        writes,
        ack_tokens,
        ack_before_offset,
    } = request.into_inner();
    let writes = writes
        .into_iter()
        .map(|it| write(it.topic, it.partition, it.records))
        .collect();
    let published = publisher
        .publish(NumberedCall {
            producer,
            sequence,
            writes,
            acknowledgement: Acknowledgement {
                tokens: ack_tokens,
                before: ack_before_offset.map(Offset),
            },
            is_atomic: true,
        })
        .await?;
    Ok(v1::PublishAtomicResponse {
        results: published.writes.into_iter().map(response).collect(),
    })
}

/// A refused request ends the stream, after the responses to the requests before it.
pub fn stream(
    broker: Arc<Broker>,
    caller: Caller,
    trace: Option<TraceContext>,
    requests: Messages<StreamRequest, Incoming>,
) -> impl Stream<Item = Result<v1::PublishStreamResponse, Status>> + Send + 'static {
    let (sender, calls) = mpsc::channel(CALLS_AHEAD);
    let counts = StreamCounts::new(&broker, &caller, "PublishStream");
    let mut results = Publisher::new(
        Arc::clone(&broker.data),
        caller.clone(),
        trace,
        RETRY_TIMEOUT,
    )
    .serve(calls);
    let mut reading = JoinSet::new();
    Task::request(read_requests(
        Arc::clone(&broker),
        caller.clone(),
        Arc::clone(&counts),
        requests,
        sender,
    ))
    .start_in(&mut reading);
    async_stream::try_stream! {
        let work = broker.work_for(&caller);
        while let Some(result) = work.on(results.next()).await {
            broker.count_work(&caller, &work);
            let mut call = result.map_err(|error| failed(&counts, &error))?;
            let records = response(call.writes.swap_remove(0)).records;
            yield v1::PublishStreamResponse { records, sequence: call.sequence };
        }
        let read = reading.join_next().await.and_then(Result::ok);
        read.unwrap_or_else(|| Err(Status::unavailable("the stream was aborted")))?;
    }
}

fn failed(counts: &StreamCounts, error: &ApiError) -> Status {
    counts.failed(error.code, "");
    repeatable_status(error)
}

async fn read_requests(
    broker: Arc<Broker>,
    caller: Caller,
    counts: Arc<StreamCounts>,
    mut requests: Messages<StreamRequest, Incoming>,
    calls: mpsc::Sender<AdmittedCall>,
) -> Result<(), Status> {
    let mut first_producer = None;
    while let Some(request) = requests.next().await? {
        counts.request();
        if *first_producer.get_or_insert_with(|| request.producer.clone()) != request.producer {
            return Err(failed(
                &counts,
                &invalid(
                    "producer",
                    "all requests of a stream must name the same producer",
                ),
            ));
        }
        let write = TopicWrite {
            topic: request.topic,
            partition: request.partition.map(PartitionIndex),
            records: from_encoded(request.records).map_err(|error| failed(&counts, &error))?,
        };
        let call = NumberedCall {
            producer: request.producer,
            sequence: request.sequence,
            writes: vec![write],
            ..NumberedCall::default()
        };
        let work = broker.work_for(&caller);
        let admitted = work.on(call.admit(&broker.data, &caller)).await;
        if calls
            .send(admitted.map_err(|error| failed(&counts, &error))?)
            .await
            .is_err()
        {
            break;
        }
        let pause = broker.count_work(&caller, &work);
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
    Ok(())
}

fn response(positions: RecordPositions) -> v1::PublishResponse {
    let records = positions
        .into_iter()
        .map(|(partition, offset)| v1::PublishedRecord {
            partition: partition.0,
            offset: offset.0,
        });
    v1::PublishResponse {
        records: records.collect(),
    }
}

fn write(topic: String, partition: Option<i32>, records: Vec<v1::PlainRecord>) -> TopicWrite {
    TopicWrite {
        topic,
        partition: partition.map(PartitionIndex),
        records: from_messages(records),
    }
}
