//! Reads committed batches, and waits for them within the limits of the request.

mod reading;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_base::{Caller, Isolation, TraceContext};
use ottla_broker_core::producers::Aborted;
pub use ottla_broker_replicas::disk_reads::FileBatches;
use ottla_broker_replicas::replica::Waiter;
use ottla_model::error::ApiError;
use ottla_model::limits::{FETCH_BYTES_MAX, FETCH_BYTES_PER_STREAM};
use ottla_model::{LeaderEpoch, NodeId, Offset};
use tokio::time::{Instant, timeout_at};

use super::lookup::{PartitionError, PartitionRef};
use crate::DataPlane;
use reading::{Pass, Reading};

/// The longest time that a request may wait for records.
pub const WAIT_MAX: Duration = Duration::from_secs(60);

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
    /// The batches of some parts, by their index. Empty except for [`fetch_with_files`].
    pub files: BTreeMap<usize, FileBatches>,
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
    broker: &DataPlane,
    caller: &Caller,
    request: &Fetch<'_>,
    budget: &CallBudget,
) -> Result<Fetched, ApiError> {
    read_and_wait(broker, caller, request, budget, false).await
}

/// Like [`fetch`], for a connection that can use `sendfile` unless it is encrypted.
pub async fn fetch_with_files(
    broker: &DataPlane,
    caller: &Caller,
    request: &Fetch<'_>,
    budget: &CallBudget,
) -> Result<Fetched, ApiError> {
    let is_plain = caller
        .connection
        .as_ref()
        .is_some_and(|it| !it.is_encrypted());
    // Traces are linked to the headers of records.
    let sends_files = is_plain && broker.config.traces.is_none();
    read_and_wait(broker, caller, request, budget, sends_files).await
}

async fn read_and_wait(
    broker: &DataPlane,
    caller: &Caller,
    request: &Fetch<'_>,
    budget: &CallBudget,
    sends_files: bool,
) -> Result<Fetched, ApiError> {
    let mut began = Instant::now();
    let deadline = began + request.max_wait.min(WAIT_MAX);
    let mut remote_deadline = None;
    let allowed = broker.fetch_bytes_max(caller);
    let allowed = allowed.min(broker.image.current().cluster_config().fetch_bytes_max);
    let max_bytes = request.max_bytes.min(allowed).max(1);
    let min_bytes = request.min_bytes.clamp(1, max_bytes);
    let mut reading = Reading::new(broker, caller, request, began.into_std());
    reading.sends_files = sends_files;
    let mut oversized = None;
    loop {
        let mut unread = match oversized.take() {
            Some(bytes) => budget.reserve_oversized(bytes).await?,
            None => budget.reserve(max_bytes).await?,
        };
        let room = max_bytes.min(unread.bytes());
        let Pass {
            bytes,
            must_tell,
            awaits_store,
            catch_up_bytes,
        } = reading.pass(room).await;
        // Records at hand never wait longer for the object store than the request allows.
        let deadline = match awaits_store && bytes == 0 {
            true => *remote_deadline.get_or_insert_with(|| reading.remote_deadline()),
            false => deadline,
        };
        if bytes > unread.bytes().max(FETCH_BYTES_PER_STREAM) {
            // What has no room is not kept while the fetch waits for some: it is read again.
            let reserved = budget.reserve_oversized(bytes).now_or_never();
            let Some(reserved) = reserved.transpose()? else {
                oversized = Some(bytes + FETCH_BYTES_MAX);
                reading.forget_batches();
                continue;
            };
            unread = reserved;
        }
        // Waiting adds nothing to a response that a limit has cut.
        let is_enough = bytes >= min_bytes || bytes > 0 && !awaits_store && reading.is_cut();
        if must_tell || is_enough || Instant::now() >= deadline {
            broker.measures.fetch.observe(began.elapsed());
            if catch_up_bytes > 0
                && !must_tell
                && let Some(until) = broker
                    .manager
                    .producer_latency
                    .pause_catch_up(catch_up_bytes, Instant::now())
                && Instant::now() < deadline
            {
                let until = until.min(deadline);
                broker.measures.fetch_pause.observe(until - Instant::now());
                tokio::time::sleep_until(until).await;
            }
            unread.answer(bytes);
            return Ok(reading.respond(unread, bytes));
        }
        reading.forget_batches();
        drop(unread);
        // After the deadline, the loop reads once more and returns what there is.
        let waits_from = Instant::now();
        let _ = timeout_at(deadline, reading.waiter.notified()).await;
        // The wait for new records is not the broker's time.
        began += waits_from.elapsed();
    }
}

/// Reads one partition without waiting. Neither traffic nor quotas count it. `waiter` is notified
/// of the partition's next change, and the flag is [`Pass::must_tell`].
pub async fn read_now(
    broker: &DataPlane,
    caller: &Caller,
    part: FetchPart<'_>,
    isolation: Isolation,
    waiter: &Arc<Waiter>,
) -> (FetchedPart, bool) {
    let request = Fetch {
        max_wait: Duration::ZERO,
        min_bytes: 1,
        max_bytes: part.max_bytes,
        isolation,
        rack: None,
        parts: vec![part],
        trace: None,
    };
    let mut reading = Reading::new(broker, caller, &request, Instant::now().into_std());
    reading.waiter = Arc::clone(waiter);
    let pass = reading.pass(request.max_bytes).await;
    (reading.parts.swap_remove(0), pass.must_tell)
}
