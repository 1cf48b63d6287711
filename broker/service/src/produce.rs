//! Appends batches to partitions that this broker leads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use ottla_access::{LimitKey, Operation};
use ottla_broker_base::traffic::Traffic;
use ottla_broker_base::{Caller, TraceContext};
use ottla_broker_core::partition::{Acks, ProduceAck};
use ottla_broker_replicas::pending::{AllAppended, PendingAppends};
use ottla_broker_replicas::replica::{ProduceInput, Replica};
use ottla_broker_replicas::shared_frame::SharedFrame;
use ottla_metadata::MetadataImage;
use ottla_model::backup::RESTORING;
use ottla_model::batch::BatchHeader;
use ottla_model::config::TopicConfig;
use ottla_model::error::ApiError;
use ottla_model::limits::REFUSED_RECORDS_MAX;
use ottla_model::{ErrorCode, LeaderEpoch, TopicId, TopicIdPartition};
use tokio::sync::OwnedSemaphorePermit;

use super::in_place;
use super::joining::{InTransaction, join};
use super::lookup::{PartitionError, PartitionRef};
use super::records::RefusedRecord;
use super::schemas::BatchValidation;
use super::traced::ProduceTrace;
use crate::DataPlane;

/// The most bytes of batches whose producers wait for a response.
pub const BYTES_IN_FLIGHT: usize = 64 * 1024 * 1024;
/// How long a request waits for earlier ones to be written before it is refused.
const BUDGET_PATIENCE: Duration = Duration::from_secs(10);
/// The longest time that a write may wait for its replicas.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// A request to append batches.
#[derive(Debug)]
pub struct Produce<'a> {
    pub acks: Acks,
    /// How long to wait for the replicas.
    pub timeout: Duration,
    /// At least one.
    pub parts: Vec<ProducePart<'a>>,
    /// Needed if a batch is part of a transaction.
    pub transaction: Option<InTransaction<'a>>,
    /// The trace that the call belongs to.
    pub trace: Option<TraceContext>,
}

/// The batch for one partition.
#[derive(Debug)]
pub struct ProducePart<'a> {
    pub at: PartitionRef<'a>,
    /// The leader epoch that the client knows; the batch is refused if the partition is at another.
    pub leader_epoch: Option<LeaderEpoch>,
    pub batch: Bytes,
}

/// A request whose batches are being appended, in an order that is already decided.
#[must_use]
pub struct Submitted {
    broker: Arc<DataPlane>,
    parts: Vec<SubmittedPart>,
    results: AllAppended,
    /// When the request came.
    began: Instant,
    /// How long the client has to pause before its next request, because of its quota.
    pub pause: Duration,
    /// The trace of the request, which ends when this is dropped.
    pub trace: Option<Box<ProduceTrace>>,
}

/// What the error of a partition is explained with.
#[derive(Debug, Default)]
struct SubmittedPart {
    id: Option<TopicIdPartition>,
    /// The counters of its topic, unless the part before has them.
    traffic: Option<Arc<Traffic>>,
    refused: Vec<RefusedRecord>,
    /// Whether it was not one whole batch, and so never reached a log.
    is_malformed: bool,
}

impl SubmittedPart {
    fn accepted(replica: &Replica, last_topic: &mut Option<TopicId>) -> SubmittedPart {
        let is_new_topic = last_topic.replace(replica.id.topic) != Some(replica.id.topic);
        SubmittedPart {
            id: Some(replica.id),
            traffic: is_new_topic.then(|| Arc::clone(&replica.traffic)),
            ..SubmittedPart::default()
        }
    }

    /// Names at most `left` more of the refused records.
    fn refused(
        id: Option<TopicIdPartition>,
        batch: &[u8],
        refusal: &mut PartitionError,
        left: &mut usize,
    ) -> SubmittedPart {
        refusal.records.truncate(*left);
        *left -= refusal.records.len();
        SubmittedPart {
            id,
            is_malformed: !is_whole(batch),
            refused: std::mem::take(&mut refusal.records),
            traffic: None,
        }
    }
}

impl Submitted {
    /// Waits until all batches are acknowledged or have failed. The results are in the order of the
    /// request.
    pub async fn outcome(&mut self) -> Result<Vec<Result<ProduceAck, PartitionError>>, ApiError> {
        let results = (&mut self.results).await.map_err(|_| stopping())?;
        let latency = self.began.elapsed();
        self.broker.measures.produce.observe(latency);
        for traffic in self.parts.iter().filter_map(|part| part.traffic.as_ref()) {
            traffic.produce_latency.observe(latency);
        }
        if let Some(trace) = &mut self.trace {
            let ids = self.parts.iter().map(|part| part.id);
            trace.committed(&self.broker.image.current(), ids.zip(&results));
        }
        let explained = |(result, part): (Result<_, ApiError>, SubmittedPart)| {
            result.map_err(|error| {
                let replica = part.id.and_then(|id| self.broker.manager.get(id));
                if let Some(replica) = &replica {
                    replica.traffic.write_failed();
                }
                PartitionError {
                    records: part.refused,
                    log_start: replica
                        .filter(|_| !part.is_malformed)
                        .and_then(|it| Some(it.fetch_bounds(None).ok()?.log_start)),
                    ..match part.id {
                        Some(id) => self.broker.explained(id, error),
                        None => error.into(),
                    }
                }
            })
        };
        let results = results.into_iter().zip(std::mem::take(&mut self.parts));
        Ok(results.map(explained).collect())
    }
}

fn is_whole(batch: &[u8]) -> bool {
    BatchHeader::decode(batch).is_some_and(|it| it.magic == 2 && it.size == batch.len())
}

pub(crate) fn stopping() -> ApiError {
    ApiError::new(ErrorCode::NodeShuttingDown, "the broker is shutting down")
}

/// Hands each partition's batch to its replica, and returns when all are handed over. Requests that
/// are submitted one after the other are appended in that order.
pub fn submit<'a>(
    broker: &'a Arc<DataPlane>,
    caller: &'a Caller,
    request: Produce<'a>,
) -> BoxFuture<'a, Result<Submitted, ApiError>> {
    submit_frame(broker, caller, request, Bytes::new())
}

/// Like [`submit`], for batches that are slices of `frame`, in its order. They are not copied if
/// the caller keeps no part of the frame.
pub fn submit_frame<'a>(
    broker: &'a Arc<DataPlane>,
    caller: &'a Caller,
    request: Produce<'a>,
    frame: Bytes,
) -> BoxFuture<'a, Result<Submitted, ApiError>> {
    Box::pin(admit_and_append(broker, caller, request, frame))
}

async fn admit_and_append(
    broker: &Arc<DataPlane>,
    caller: &Caller,
    mut request: Produce<'_>,
    frame: Bytes,
) -> Result<Submitted, ApiError> {
    let began = Instant::now();
    let traces = broker.config.traces.as_ref();
    let mut trace = traces.and_then(|it| ProduceTrace::begin(it, caller, &request, began));
    let bytes: usize = request.parts.iter().map(|part| part.batch.len()).sum();
    let image = broker.image.current();
    let admitted = admit(broker, caller, &image, &mut request.parts).await;
    if let Some(trace) = &mut trace {
        trace.admitted(admitted.as_ref().err());
    }
    let (granted, accepted) = admitted?;
    broker.manager.producer_latency.note_produced(bytes);
    let pause = broker.count_use(caller, LimitKey::ProducerByteRate, bytes as f64);

    let (pending, results) = PendingAppends::new(request.parts.len(), granted);
    if let Some(trace) = &mut trace {
        trace.appends(&pending);
    }
    let mut parts = Vec::with_capacity(request.parts.len());
    let (mut left, mut last_topic) = (REFUSED_RECORDS_MAX, None);
    let deadline = broker.clock.now() + request.timeout.min(TIMEOUT_MAX);
    let mut accepted = Vec::from_iter(request.parts.into_iter().zip(accepted).map(with_room));
    let transactions = &broker.transactions;
    let writers = join(transactions, caller, request.transaction, &mut accepted).await;
    let in_place = broker.refused_bytes.allows_in_place();
    let batches = take_batches(&mut accepted, frame, in_place);
    let (mut appended, mut refused) = (0, 0);
    for (index, (((part, accepted), writer), batch)) in
        accepted.into_iter().zip(writers).zip(batches).enumerate()
    {
        match accepted {
            Ok((replica, header)) => {
                parts.push(SubmittedPart::accepted(&replica, &mut last_topic));
                replica.traffic.write_began();
                let input = ProduceInput {
                    acks: request.acks,
                    deadline,
                    expected_leader_epoch: part.leader_epoch,
                    writer,
                    header,
                    batch,
                };
                match replica.produce(input, &pending, index) {
                    true => appended += header.size,
                    false => refused += header.size,
                }
            }
            Err(mut refusal) => {
                let id = super::lookup::find(&image, part.at).ok();
                parts.push(SubmittedPart::refused(id, &batch, &mut refusal, &mut left));
                let error = refusal.error;
                tracing::debug!(%caller, %error, "refused a write");
                pending.fail(index, error.code, &error.message);
            }
        }
    }
    broker.refused_bytes.note(in_place, appended, refused);
    if let Some(trace) = &mut trace {
        trace.appended();
    }
    Ok(Submitted {
        broker: Arc::clone(broker),
        parts,
        results,
        began,
        pause,
        trace,
    })
}

/// The replica and the header of a valid batch.
type Accepted = Result<(Arc<Replica>, BatchHeader), PartitionError>;

/// Takes the batches out of their parts, as buffers that can be stamped.
fn take_batches(
    parts: &mut [(ProducePart<'_>, Accepted)],
    frame: Bytes,
    in_place: bool,
) -> Vec<BytesMut> {
    let in_frame = parts.iter().filter_map(|(part, accepted)| {
        Some((
            &*accepted.as_ref().ok()?.0,
            in_place::range_in(&frame, &part.batch)?.len(),
        ))
    });
    let shared = SharedFrame::new(frame.len(), in_frame);
    let batches = parts.iter_mut().map(|(part, accepted)| {
        // A refused batch is dropped at once, so it needs no copy.
        let may_keep = accepted.as_ref().map_or(true, |it| {
            in_place && shared.may_be_kept_by(&it.0, it.1.size)
        });
        (std::mem::take(&mut part.batch), may_keep)
    });
    in_place::writable(frame, batches.collect())
}

/// Refuses a batch for which the directory of its replica has no space.
fn with_room((part, accepted): (ProducePart<'_>, Accepted)) -> (ProducePart<'_>, Accepted) {
    let admitted = accepted.and_then(|(replica, header)| {
        replica.dir().admit(part.batch.len())?;
        Ok((replica, header))
    });
    (part, admitted)
}

/// Validates the batches of a request, and waits for room for them.
async fn admit(
    broker: &DataPlane,
    caller: &Caller,
    image: &MetadataImage,
    parts: &mut [ProducePart<'_>],
) -> Result<(OwnedSemaphorePermit, Vec<Accepted>), ApiError> {
    let mut replicas = Vec::with_capacity(parts.len());
    let batches = parts.iter().map(|part| {
        let found = find(broker, caller, image, part.at);
        replicas.push(found.as_ref().ok().map(|(replica, _)| Arc::clone(replica)));
        found.map(|(_, config)| (part.batch.clone(), config))
    });
    let batches = batches.collect();
    let now = broker.clock.wall();
    let validated = broker.validators.validate(caller, batches, now).await?;
    let mut accepted = Vec::with_capacity(parts.len());
    // After one batch has waited for the schema registry in vain, the others do not.
    let mut registry_error: Option<ApiError> = None;
    let mut schemas = None;
    for ((part, replica), valid) in parts.iter_mut().zip(replicas).zip(validated.batches) {
        let checked = async {
            let (batch, header, ids) = valid?;
            if let Some(ids) = ids {
                registry_error.clone().map_or(Ok(()), Err)?;
                let topic = super::lookup::topic(image, part.at.topic)?;
                let schemas =
                    schemas.get_or_insert_with(|| BatchValidation::begin(&broker.schemas, caller));
                let checked = Box::pin(schemas.check(topic, &batch, ids)).await;
                registry_error = checked
                    .as_ref()
                    .err()
                    .map(|it| it.error.clone())
                    .filter(|it| it.code.is_retriable());
                checked?;
            }
            part.batch = batch;
            Ok((replica.ok_or_else(stopping)?, header))
        };
        accepted.push(checked.await);
    }
    let bytes = parts.iter().map(|part| part.batch.len()).sum();
    let granted = reserve(broker, caller, bytes).await?;
    drop(validated.worker);
    Ok((granted, accepted))
}

/// Waits for room for this many bytes of batches.
async fn reserve(
    broker: &DataPlane,
    caller: &Caller,
    bytes: usize,
) -> Result<OwnedSemaphorePermit, ApiError> {
    let share = u32::try_from(bytes.clamp(1, BYTES_IN_FLIGHT)).unwrap_or(u32::MAX);
    let budget = Arc::clone(&broker.produce_bytes);
    let granted = tokio::time::timeout(BUDGET_PATIENCE, async {
        let granted = budget.acquire_many_owned(share).await;
        // Requests that were answered are no longer in flight, but may still wait for the journal.
        broker.manager.dirs().wait_for_journals().await;
        granted
    });
    let granted = granted.await.map_err(|_| {
        tracing::debug!(%caller, "refused a write: too many records are waiting to be written");
        let message = "too many records are waiting to be written; this request was not appended, \
                       try again in a moment";
        ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message)
    })?;
    granted.map_err(|_| stopping())
}

/// The replica that the caller may write to, and the settings of its topic.
fn find(
    broker: &DataPlane,
    caller: &Caller,
    image: &MetadataImage,
    at: PartitionRef<'_>,
) -> Result<(Arc<Replica>, Arc<TopicConfig>), PartitionError> {
    broker.permit_topic(caller, Operation::Write, at.topic)?;
    let replica = broker.replica(image, at)?;
    let topic = super::lookup::topic(image, at.topic)?;
    if topic.name.is_internal() {
        let message = "clients cannot write to an internal topic";
        return Err(ApiError::new(ErrorCode::InvalidTopic, message).into());
    }
    // A topic may lack partitions yet, and whoever takes another point wipes the cluster.
    if image.backup.is_restoring() {
        return Err(ApiError::new(ErrorCode::NotEnoughReplicas, RESTORING).into());
    }
    Ok((replica, Arc::clone(&topic.config)))
}

#[cfg(test)]
mod tests {
    use ottla_broker_replicas::fixture::{LoneBroker, caller};
    use ottla_model::backup::{PointId, Restore};
    use ottla_model::batch::{BatchBuilder, NewRecord};
    use ottla_model::compression::Compression;
    use ottla_model::{ClusterId, MetadataOffset, PartitionIndex, ProducerId, TimestampMs};

    use super::super::lookup::TopicRef;
    use super::*;

    #[tokio::test]
    async fn a_refused_batch_names_the_records_at_fault() {
        let lone = LoneBroker::start(DataPlane::start);
        let now = lone.broker.clock.wall().0;
        let batch = |times: &[i64]| {
            let mut builder = BatchBuilder::new(Compression::None);
            for time in times {
                let timestamp = TimestampMs(*time);
                let record = NewRecord {
                    timestamp,
                    ..NewRecord::default()
                };
                builder.push(&record).unwrap();
            }
            builder.build().unwrap()
        };
        let part = |batch| ProducePart {
            at: PartitionRef {
                topic: TopicRef::Name("t"),
                partition: PartitionIndex(0),
            },
            leader_epoch: None,
            batch,
        };
        let tomorrow = now + 86_400_000;
        let request = Produce {
            acks: Acks::All,
            timeout: Duration::from_secs(20),
            parts: vec![part(batch(&[now])), part(batch(&[now, tomorrow, now]))],
            transaction: None,
            trace: None,
        };
        let mut submitted = submit(&lone.broker, &caller(), request).await.unwrap();
        let outcome = submitted.outcome().await.unwrap();
        assert!(outcome[0].is_ok(), "{outcome:?}");
        let refused = outcome[1].as_ref().unwrap_err();
        assert_eq!(refused.error.code, ErrorCode::InvalidTimestamp);
        let indexes: Vec<i32> = refused.records.iter().map(|record| record.index).collect();
        assert_eq!(indexes, [1]);
    }

    #[tokio::test]
    async fn nothing_is_written_until_a_restore_is_complete() {
        let lone = LoneBroker::start(DataPlane::start);
        let at = PartitionRef {
            topic: TopicRef::Name("t"),
            partition: PartitionIndex(0),
        };
        let refusal = |is_complete| {
            let mut image = MetadataImage::clone(&lone.broker.image.current());
            let source = PointId {
                cluster: ClusterId::ZERO,
                offset: MetadataOffset(1),
                time: TimestampMs(1),
            };
            image.backup.restore = Some(Restore {
                source,
                first_producer_id: ProducerId(1),
                is_complete,
            });
            find(&lone.broker, &caller(), &image, at)
                .err()
                .map(|it| it.error.code)
        };
        assert!(refusal(false).is_some_and(ErrorCode::is_retriable));
        assert_eq!(refusal(true), None);
    }
}
