//! What the traces of produce and fetch requests show. The names of attributes are those of
//! OpenTelemetry's conventions for messaging, as far as it has them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use ottla_broker_base::traces::{RequestTrace, Span, Traces};
use ottla_broker_base::traffic::records_in;
use ottla_broker_base::{Caller, TRACE_PARENT, TraceContext};
use ottla_broker_core::partition::ProduceAck;
use ottla_broker_replicas::pending::PendingAppends;
use ottla_metadata::MetadataImage;
use ottla_model::batch::{BatchHeader, first_headers, next_batch};
use ottla_model::error::ApiError;
use ottla_model::{Offset, PartitionIndex, TopicIdPartition};

use super::fetch::{Fetch, FetchedPart};
use super::lookup::topic;
use super::produce::{Produce, ProducePart};

/// The most batches of a request, and records of a batch, that are searched for contexts.
const BATCHES_SEARCHED: usize = 4;
const RECORDS_SEARCHED: usize = 100;
/// The most contexts of records that a request is linked to.
const CONTEXTS_MAX: usize = 8;

/// The contexts of recorded traces among the first records, each once.
fn contexts<'a>(batches: impl Iterator<Item = &'a Bytes>) -> Vec<TraceContext> {
    let mut all = Vec::new();
    for batch in batches
        .flat_map(|joined| each_batch(joined))
        .take(BATCHES_SEARCHED)
    {
        first_headers(batch, TRACE_PARENT, RECORDS_SEARCHED, &mut |value| {
            let found = TraceContext::parse(value).filter(|context| context.sampled);
            all.extend(found.filter(|context| all.len() < CONTEXTS_MAX && !all.contains(context)));
        });
    }
    all
}

/// The batches of a read, which come joined.
fn each_batch(mut joined: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (_, batch, behind) = next_batch(joined).ok()?;
        joined = behind;
        Some(batch)
    })
}

/// What a request did with one partition.
#[derive(Debug, Clone, Copy)]
struct Part<'a> {
    topic: Option<&'a str>,
    partition: PartitionIndex,
    bytes: usize,
    records: u64,
    offset: Option<Offset>,
    error: Option<&'a ApiError>,
}

impl Part<'_> {
    fn describe(&self, span: &mut Span) {
        if let Some(topic) = self.topic {
            span.text("messaging.destination.name", topic);
        }
        let partition = self.partition.to_string();
        span.text("messaging.destination.partition.id", &partition);
        size(span, self.records, self.bytes);
        if let Some(offset) = self.offset {
            span.number("messaging.kafka.offset", offset.0);
        }
        if let Some(error) = self.error {
            failed(span, error);
        }
    }
}

fn size(span: &mut Span, records: u64, bytes: usize) {
    span.number("messaging.batch.message_count", records);
    span.number("ottla.batch.bytes", bytes);
}

fn failed(span: &mut Span, error: &ApiError) {
    span.text("error.type", error.code.name());
    span.failed(&error.message);
}

/// Describes a whole request: what its partitions have in common, and the first error.
fn sum_up(span: &mut Span, operation: &str, parts: &[Part<'_>]) {
    span.name = operation.to_owned();
    if let [only] = parts {
        only.describe(span);
    } else {
        let records = parts.iter().map(|part| part.records).sum();
        size(span, records, parts.iter().map(|part| part.bytes).sum());
        if let Some(error) = parts.iter().find_map(|part| part.error) {
            failed(span, error);
        }
    }
    let first = parts.first().and_then(|part| part.topic);
    if let Some(topic) = first.filter(|_| parts.iter().all(|part| part.topic == first)) {
        span.name = format!("{operation} {topic}");
        if parts.len() > 1 {
            span.text("messaging.destination.name", topic);
        }
    }
}

fn introduce(span: &mut Span, caller: &Caller, operation: &str, kind: &str) {
    span.name = operation.to_owned();
    span.text("messaging.system", "ottla");
    span.text("messaging.operation.name", operation);
    span.text("messaging.operation.type", kind);
    if !caller.client_id.is_empty() {
        span.text("messaging.client.id", &caller.client_id);
    }
    if let Some(address) = caller.address {
        span.text("client.address", &address.to_string());
    }
}

const PRODUCE: &str = "produce";
const FETCH: &str = "fetch";

/// The trace of a produce request.
#[derive(Debug)]
pub struct ProduceTrace {
    trace: RequestTrace,
    batches: Vec<TracedBatch>,
    /// When the last part ended.
    since: Instant,
    pending: Option<Arc<PendingAppends>>,
}

/// A batch of a request, whose bytes are handed over.
#[derive(Debug, Clone, Copy)]
struct TracedBatch {
    partition: PartitionIndex,
    bytes: usize,
    records: u64,
}

impl TracedBatch {
    fn of(part: &ProducePart<'_>) -> TracedBatch {
        let header = BatchHeader::decode(&part.batch);
        let records = header.and_then(|header| u64::try_from(header.record_count).ok());
        TracedBatch {
            partition: part.at.partition,
            bytes: part.batch.len(),
            records: records.unwrap_or(0),
        }
    }
}

impl ProduceTrace {
    /// Begins the trace of a request that came at `came`, if it is traced.
    pub fn begin(
        traces: &Traces,
        caller: &Caller,
        request: &Produce<'_>,
        came: Instant,
    ) -> Option<Box<ProduceTrace>> {
        let batches = request.parts.iter().map(|part| &part.batch);
        let mut trace = traces.request(came, request.trace, &contexts(batches))?;
        introduce(trace.whole(), caller, PRODUCE, "send");
        Some(Box::new(ProduceTrace {
            trace,
            batches: request.parts.iter().map(TracedBatch::of).collect(),
            since: came,
            pending: None,
        }))
    }

    /// The request was admitted, or refused as a whole.
    pub fn admitted(&mut self, refusal: Option<&ApiError>) {
        self.ended("wait");
        if let Some(error) = refusal {
            failed(self.trace.whole(), error);
        }
    }

    /// The batches are about to be appended. Their results go to `pending`.
    pub fn appends(&mut self, pending: &Arc<PendingAppends>) {
        pending.note_times();
        self.pending = Some(Arc::clone(pending));
    }

    /// The batches are in the leaders' logs, but not committed.
    pub fn appended(&mut self) {
        self.ended("append");
    }

    /// All results are there, with the ids of the partitions that exist.
    pub fn committed<'a>(
        &mut self,
        image: &MetadataImage,
        results: impl Iterator<Item = (Option<TopicIdPartition>, &'a Result<ProduceAck, ApiError>)>,
    ) {
        let times = self.pending.take().map_or_else(Vec::new, |it| it.times());
        let mut parts = Vec::new();
        for ((id, result), batch) in results.zip(&self.batches) {
            let found = id.and_then(|id| image.topic(id.topic));
            parts.push(Part {
                topic: found.map(|topic| topic.name.as_str()),
                partition: batch.partition,
                bytes: batch.bytes,
                records: batch.records,
                offset: result.as_ref().ok().map(|ack| ack.base_offset),
                error: result.as_ref().err(),
            });
        }
        for (part, time) in parts.iter().zip(times) {
            // The first may be committed before the last is appended.
            if let Some(span) = self.trace.part("commit", self.since.min(time), time) {
                part.describe(span);
            }
        }
        sum_up(self.trace.whole(), PRODUCE, &parts);
        self.trace.answers("respond");
    }

    fn ended(&mut self, name: &str) {
        let now = Instant::now();
        self.trace.part(name, self.since, now);
        self.since = now;
    }
}

/// The times of a fetch request, noted only while there are traces.
#[derive(Debug)]
pub struct FetchTimes {
    came: Instant,
    /// When reading began, and when each partition was read, by its place in the request.
    reads: Option<(Instant, BTreeMap<usize, Range<Instant>>)>,
}

impl FetchTimes {
    pub fn new(came: Instant, is_on: bool) -> FetchTimes {
        FetchTimes {
            came,
            reads: is_on.then(|| (came, BTreeMap::new())),
        }
    }

    /// Reading begins, perhaps again.
    pub fn reads(&mut self) {
        if let Some(reads) = &mut self.reads {
            *reads = (Instant::now(), BTreeMap::new());
        }
    }

    /// A partition was read.
    pub fn read(&mut self, index: usize, during: Range<Instant>) {
        if let Some((_, reads)) = &mut self.reads {
            reads.insert(index, during);
        }
    }
}

/// The trace of a fetch request that is about to be answered, if it is traced. A request that found
/// neither records nor errors is not.
pub fn fetched(
    traces: &Traces,
    image: &MetadataImage,
    caller: &Caller,
    request: &Fetch<'_>,
    times: &FetchTimes,
    results: &[FetchedPart],
) -> Option<RequestTrace> {
    let has_news = |part: &FetchedPart| !part.batches.is_empty() || part.error.is_some();
    if !results.iter().any(has_news) {
        return None;
    }
    let contexts = contexts(results.iter().flat_map(|part| &part.batches));
    let &(reads_from, ref reads) = times.reads.as_ref()?;
    // In the trace of its records, a request begins when it finds them.
    let is_of_records = request.trace.is_none() && !contexts.is_empty();
    let began = if is_of_records {
        reads_from
    } else {
        times.came
    };
    let mut trace = traces.request(began, request.trace, &contexts)?;
    introduce(trace.whole(), caller, FETCH, "receive");
    if !is_of_records {
        trace.part("wait", began, reads_from);
    }
    let mut parts = Vec::new();
    for (index, (part, result)) in request.parts.iter().zip(results).enumerate() {
        if !has_news(result) {
            continue;
        }
        let found = topic(image, part.at.topic).ok();
        let part = Part {
            topic: found.map(|topic| topic.name.as_str()),
            partition: part.at.partition,
            bytes: result.batches.iter().map(Bytes::len).sum(),
            records: result.batches.iter().map(records_in).sum(),
            offset: Some(part.offset),
            error: result.error.as_ref().map(|refused| &refused.error),
        };
        let read = reads.get(&index).cloned().unwrap_or(reads_from..reads_from);
        if let Some(span) = trace.part("read", read.start, read.end) {
            part.describe(span);
        }
        parts.push(part);
    }
    sum_up(trace.whole(), FETCH, &parts);
    trace.answers("send");
    Some(trace)
}
