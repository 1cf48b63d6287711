//! Reads committed batches, and waits for them within the limits of the request.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use ottla_access::{LimitKey, Operation};
use ottla_broker_core::partition::FetchBounds;
use ottla_broker_core::producers::Aborted;
use ottla_metadata::MetadataImage;
use ottla_model::error::ApiError;
use ottla_model::limits::{FETCH_BYTES_MAX, FETCH_BYTES_PER_STREAM};
use ottla_model::{ErrorCode, LeaderEpoch, NodeId, Offset, TopicIdPartition};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Broker;
use super::committed::aborted_in;
use super::lookup::{PartitionError, PartitionRef, not_leader, shown};
use super::traced::{FetchTimes, fetched};
use crate::base::memory::{CallBudget, Unread};
use crate::base::{Caller, Isolation, TraceContext};
use crate::partitions::replica::Replica;

/// The longest time that a request may wait for records.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A request for batches.
#[derive(Debug)]
pub struct Fetch<'a> {
    /// How long to wait for `min_bytes`.
    pub max_wait: Duration,
    pub min_bytes: usize,
    /// The most bytes of batches in the response. The first batch is returned whole even if it is
    /// larger.
    pub max_bytes: usize,
    pub isolation: Isolation,
    /// The rack of a client that reads from the nearest replica (KIP-392).
    pub rack: Option<&'a str>,
    pub parts: Vec<FetchPart<'a>>,
    /// The trace that the call belongs to.
    pub trace: Option<TraceContext>,
}

/// What to read of one partition.
#[derive(Debug)]
pub struct FetchPart<'a> {
    pub at: PartitionRef<'a>,
    pub offset: Offset,
    pub max_bytes: usize,
    /// The leader epoch that the client knows; the request is refused if the partition is at
    /// another.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Whether only the first batch of the whole response may exceed `max_bytes`.
    pub is_strict: bool,
}

/// The response to a request, with the reservation of its memory.
pub struct Fetched {
    /// In the order of the request.
    pub parts: Vec<FetchedPart>,
    pub unread: Unread,
    /// How long the client has to pause before its next request, because of its quota.
    pub pause: Duration,
}

/// The result for one partition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FetchedPart {
    /// The offsets that can be read; `None` if this broker does not lead the partition.
    pub readable: Option<Range<Offset>>,
    /// The last stable offset, if the partition is readable.
    pub stable: Option<Offset>,
    /// The aborted transactions with records in these batches, for a consumer of committed records.
    pub aborted: Vec<Aborted>,
    /// An in-sync replica in the client's rack, from which the client reads instead.
    pub nearer: Option<NodeId>,
    /// Whole batches. The first may begin before the requested offset.
    pub batches: Vec<Bytes>,
    pub error: Option<PartitionError>,
}

impl FetchedPart {
    fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }
}

impl From<PartitionError> for FetchedPart {
    fn from(error: PartitionError) -> FetchedPart {
        FetchedPart {
            error: Some(error),
            ..FetchedPart::default()
        }
    }
}

/// Answers a request, and waits for records as it says. Partitions with errors end the wait.
pub async fn fetch(
    broker: &Broker,
    caller: &Caller,
    request: &Fetch<'_>,
    budget: &CallBudget,
) -> Result<Fetched, ApiError> {
    let mut began = Instant::now();
    let deadline = began + request.max_wait.min(WAIT_MAX);
    let allowed = broker.fetch_bytes_max(caller);
    let allowed = allowed.min(broker.image.current().cluster_config().fetch_bytes_max);
    let max_bytes = request.max_bytes.min(allowed).max(1);
    let min_bytes = request.min_bytes.clamp(1, max_bytes);
    let changed = Arc::new(Notify::new());
    let traces = broker.config.traces.as_ref();
    let mut times = FetchTimes::new(began.into_std(), traces.is_some());
    let mut oversized = None;
    loop {
        // Registered before reading, so that no change in between is missed.
        let image = broker.image.current();
        let replicas = find(broker, caller, &image, request, &changed);
        let mut unread = match oversized.take() {
            Some(bytes) => budget.reserve_oversized(bytes).await?,
            None => budget.reserve(max_bytes).await?,
        };
        let mut room = max_bytes.min(unread.bytes());
        // Only whole batches are returned, so with less room the response may stay below
        // `min_bytes`.
        let enough = match room == max_bytes {
            true => min_bytes,
            false => min_bytes.min(room / 2),
        };
        let mut read_bytes = 0;
        let mut parts = Vec::with_capacity(request.parts.len());
        times.reads();
        for (part, replica) in request.parts.iter().zip(&replicas) {
            let read = match replica {
                Ok(replica) => {
                    let first = read_bytes == 0;
                    read(broker, request, part, replica, room, first).await
                }
                Err(error) => error.clone().into(),
            };
            read_bytes += read.bytes();
            room = room.saturating_sub(read.bytes());
            parts.push(read);
            times.read();
        }
        if read_bytes > unread.bytes().max(FETCH_BYTES_PER_STREAM) {
            // What has no room is not kept while the fetch waits for some: it is read again.
            let reserved = budget.reserve_oversized(read_bytes).now_or_never();
            let Some(reserved) = reserved.transpose()? else {
                oversized = Some(read_bytes + FETCH_BYTES_MAX);
                continue;
            };
            unread = reserved;
        }
        let ends_wait = |part: &FetchedPart| part.error.is_some() || part.nearer.is_some();
        let must_tell = parts.iter().any(ends_wait);
        let out_of_time = Instant::now() >= deadline;
        if must_tell || read_bytes >= enough || room == 0 || out_of_time {
            unread.answer(read_bytes);
            broker.measures.fetch.observe(began.elapsed());
            count(&replicas, &parts);
            unread.trace = traces
                .and_then(|traces| fetched(traces, &image, caller, request, &times, &parts))
                .map(Box::new);
            let pause = broker.count_use(caller, LimitKey::ConsumerByteRate, read_bytes as f64);
            return Ok(Fetched {
                parts,
                unread,
                pause,
            });
        }
        drop(unread);
        // After the deadline, the loop reads once more and returns what there is.
        let waits_from = Instant::now();
        let _ = timeout_at(deadline, changed.notified()).await;
        // The wait for new records is not the broker's time.
        began += waits_from.elapsed();
    }
}

fn count(replicas: &[Result<Arc<Replica>, PartitionError>], parts: &[FetchedPart]) {
    for (replica, part) in replicas.iter().zip(parts) {
        match (replica, &part.error) {
            (Ok(replica), None) => replica.traffic.read(&part.batches),
            (Ok(replica), Some(_)) => replica.traffic.read_failed(),
            (Err(_), _) => {}
        }
    }
}

/// The replicas of the request's partitions. `changed` is notified when one of them changes.
fn find(
    broker: &Broker,
    caller: &Caller,
    image: &MetadataImage,
    request: &Fetch<'_>,
    changed: &Arc<Notify>,
) -> Vec<Result<Arc<Replica>, PartitionError>> {
    let replicas = request.parts.iter().map(|part| {
        broker.permit_topic(caller, Operation::Read, part.at.topic)?;
        let replica = broker.replica(image, part.at)?;
        replica.wait_for_change(changed);
        Ok(replica)
    });
    replicas.collect()
}

/// An in-sync replica in the client's rack, if this broker leads the partition from another rack.
fn nearer(broker: &Broker, id: TopicIdPartition, rack: &str) -> Option<NodeId> {
    let image = broker.image.current();
    let partition = image.partition(id)?;
    let is_in_rack = |node: NodeId| {
        let broker = image.broker(node).filter(|broker| !broker.fenced);
        broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
    };
    let leads = partition.leader == Some(broker.config.node_id);
    if !leads || is_in_rack(broker.config.node_id) {
        return None;
    }
    partition.isr.iter().copied().find(|node| is_in_rack(*node))
}

/// The offsets that a consumer may read now: from the leader, or also from a follower.
fn bounds(
    replica: &Replica,
    epoch: Option<LeaderEpoch>,
    may_follow: bool,
    name: impl Fn() -> String,
) -> Result<FetchBounds, ApiError> {
    let bounds = match may_follow {
        true => replica.nearest_fetch_bounds(epoch),
        false => replica.fetch_bounds(epoch),
    };
    let bounds = bounds.map_err(|code| ApiError::new(code, not_leader(&name(), epoch)))?;
    if replica.with_core(|core| core.is_behind_earlier_run()) {
        let name = name();
        let message = format!("the leader of {name} has restarted, and waits for its followers");
        return Err(ApiError::new(ErrorCode::OffsetNotAvailable, message));
    }
    Ok(bounds)
}

/// Reads one partition. The first batch of a response is returned whole even if it is larger than
/// the room, so that a consumer always makes progress.
async fn read(
    broker: &Broker,
    request: &Fetch<'_>,
    part: &FetchPart<'_>,
    replica: &Arc<Replica>,
    room: usize,
    first: bool,
) -> FetchedPart {
    let name = || shown(&broker.image.current(), replica.id);
    let rack = request.rack;
    let bounds = match bounds(replica, part.leader_epoch, rack.is_some(), name) {
        Ok(bounds) => bounds,
        Err(error) => return broker.explained(replica.id, error).into(),
    };
    let mut readable = FetchedPart {
        readable: Some(bounds.log_start..bounds.limit),
        stable: bounds.stable,
        ..FetchedPart::default()
    };
    if part.offset < bounds.log_start || part.offset > bounds.log_end {
        let message = format!(
            "offset {} of {} is out of range: the log holds offsets {} to {}",
            part.offset,
            name(),
            bounds.log_start,
            bounds.log_end
        );
        let error = ApiError::new(ErrorCode::OffsetOutOfRange, message);
        readable.error = Some(error.into());
        return readable;
    }
    if let Some(nearer) = rack.and_then(|rack| nearer(broker, replica.id, rack)) {
        return FetchedPart {
            nearer: Some(nearer),
            ..readable
        };
    }
    let limit = match (request.isolation, bounds.stable) {
        (Isolation::Uncommitted, _) => bounds.limit,
        (Isolation::Committed, Some(stable)) => stable,
        (Isolation::Committed, None) => {
            let message = format!("{} is reading its transactions from the log", name());
            let error = ApiError::new(ErrorCode::OffsetNotAvailable, message);
            return broker.explained(replica.id, error).into();
        }
    };
    let max_bytes = part.max_bytes.min(room);
    // At or above the high watermark but within the log, the consumer waits: a new leader may not
    // know yet which records are committed.
    if part.offset >= limit || (max_bytes == 0 && !first) {
        return readable;
    }
    let reads = &broker.disk_reads;
    match reads
        .read_records(replica, part.offset, limit, max_bytes)
        .await
    {
        Ok(batches)
            if part.is_strict
                && !first
                && batches.iter().map(Bytes::len).sum::<usize>() > max_bytes => {}
        Ok(batches) => {
            // A change that invalidates the read also wakes the fetch, which reads again.
            let aborted = aborted_in(replica, &bounds, request.isolation, part.offset, &batches);
            if let Some(aborted) = aborted {
                (readable.aborted, readable.batches) = (aborted, batches);
            }
        }
        Err(error) => readable.error = Some(error.into()),
    }
    readable
}
