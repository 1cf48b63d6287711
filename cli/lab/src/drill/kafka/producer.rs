//! An idempotent producer of one partition, with `acks=all` and one request in flight.

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_kafka::messages::produce::{
    InitProducerIdRequest, InitProducerIdResponse, ProducePartition, ProduceRequest,
    ProduceResponse, ProduceTopic,
};
use ottla_model::batch::{BatchBuilder, NewRecord};
use ottla_model::compression::Compression;
use ottla_model::{ErrorCode, ProducerEpoch, ProducerId, TimestampMs};
use ottla_views::clock::now_ms;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::Link;
use super::connection::REQUEST_TIMEOUT;
use crate::drill::load::{DELIVERY_TIMEOUT, Delivery, GivenUp, OUTSTANDING_MAX};

const BATCH_RECORDS_MAX: usize = 2_000;

struct Queued {
    value: Bytes,
    deadline: Instant,
    delivery: oneshot::Sender<Delivery>,
}

/// Sends until it is dropped.
pub struct Producer {
    queue: mpsc::Sender<Queued>,
    _task: JoinSet<()>,
}

impl Producer {
    pub(super) fn start(link: Link) -> Producer {
        let (queue, queued) = mpsc::channel(OUTSTANDING_MAX);
        let mut task = JoinSet::new();
        task.spawn(run(link, queued));
        Producer { queue, _task: task }
    }

    /// Queues a record.
    pub async fn send(&self, value: Bytes) -> BoxFuture<'static, Delivery> {
        let (delivery, delivered) = oneshot::channel();
        let queued = Queued {
            value,
            deadline: Instant::now() + DELIVERY_TIMEOUT,
            delivery,
        };
        // If the task has ended, the delivery says so.
        let _ = self.queue.send(queued).await;
        let outcome = delivered.map(|it| it.unwrap_or_else(|error| Err(given_up(error))));
        outcome.boxed()
    }
}

/// An earlier attempt may have been appended.
fn given_up(reason: impl std::fmt::Display) -> GivenUp {
    GivenUp {
        is_definite: false,
        reason: format!("Kafka's Produce: {reason}"),
    }
}

/// A producer id and its next sequence number.
struct Session(ProducerId, ProducerEpoch, i32);

async fn run(mut link: Link, mut queued: mpsc::Receiver<Queued>) {
    let (mut session, mut batch) = (None, Vec::new());
    while queued.recv_many(&mut batch, BATCH_RECORDS_MAX).await > 0 {
        let deadline = batch.last().map_or_else(Instant::now, |it| it.deadline);
        let base = match timeout_at(deadline, append(&mut link, &mut session, &batch)).await {
            Ok(appended) => appended.map_err(given_up),
            Err(_) => Err(given_up("the delivery timed out")),
        };
        for (record, index) in batch.drain(..).zip(0..) {
            let offset = |base| if base < 0 { base } else { base + index };
            let _ = record.delivery.send(base.clone().map(offset));
        }
    }
}

/// Returns the base offset. After a failure, the next batch has a new producer id.
async fn append(
    link: &mut Link,
    session: &mut Option<Session>,
    records: &[Queued],
) -> anyhow::Result<i64> {
    let refused = |code: ErrorCode| anyhow::anyhow!("{code}");
    let Session(id, epoch, sequence) = match session.take() {
        Some(session) => session,
        None => init(link).await.map_err(refused)?,
    };
    let mut batch = BatchBuilder::new(Compression::None);
    batch.set_producer(id, epoch, sequence);
    for record in records {
        batch.push(&NewRecord {
            timestamp: TimestampMs(now_ms()),
            value: Some(&record.value),
            ..NewRecord::default()
        })?;
    }
    let partitions = vec![ProducePartition {
        index: link.partition,
        records: batch.build()?,
    }];
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: i32::try_from(REQUEST_TIMEOUT.as_millis())?,
        topics: vec![ProduceTopic {
            name: link.topic.clone(),
            partitions,
            ..ProduceTopic::default()
        }],
    };
    let result = |response: &ProduceResponse| {
        let result = response.topics.first().and_then(|it| it.partitions.first());
        result.map_or((-1, -1), |it| (it.error_code, it.base_offset))
    };
    let response = link.call(11, &request, |it| result(it).0).await;
    let (_, base) = result(&response.map_err(refused)?);
    let next = sequence.checked_add(i32::try_from(records.len())?);
    *session = next.map(|next| Session(id, epoch, next));
    Ok(base)
}

async fn init(link: &mut Link) -> Result<Session, ErrorCode> {
    let request = InitProducerIdRequest::default();
    let code = |it: &InitProducerIdResponse| it.error_code;
    let granted = link.call(4, &request, code).await?;
    let (id, epoch) = (granted.producer_id, granted.producer_epoch);
    Ok(Session(ProducerId(id), ProducerEpoch(epoch), 0))
}
