//! The traces of requests. Services describe what a request did, and the node sends the finished
//! spans to a collector. They wait in a bounded queue: if it is full, requests are left out of the
//! traces, and none waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use ottla_shell::env;
use tokio::sync::mpsc;

use super::trace_context::TraceContext;

/// The most requests whose spans wait to be sent.
const REQUESTS_WAITING_MAX: usize = 1_024;
/// The most parts of a request that are shown.
const PARTS_MAX: usize = 16;
/// The longest text of an attribute or an error, in bytes.
const TEXT_BYTES_MAX: usize = 256;

/// A span that has ended.
#[derive(Debug, Clone, PartialEq)]
pub struct Span {
    pub context: TraceContext,
    pub parent: Option<[u8; 8]>,
    /// Whether it is a whole request. Otherwise it is a part of one.
    pub is_request: bool,
    pub name: String,
    /// In nanoseconds since 1970.
    pub began: u64,
    pub ended: u64,
    pub attributes: Vec<(&'static str, Value)>,
    /// Other spans that led to this one.
    pub links: Vec<TraceContext>,
    pub error: Option<String>,
}

/// The value of an attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Text(String),
    Number(i64),
}

impl Span {
    pub fn text(&mut self, key: &'static str, text: &str) {
        let text = Value::Text(cut(text).to_owned());
        self.attributes.push((key, text));
    }

    pub fn number(&mut self, key: &'static str, number: impl TryInto<i64>) {
        let number = number.try_into().unwrap_or(i64::MAX);
        self.attributes.push((key, Value::Number(number)));
    }

    pub fn failed(&mut self, message: &str) {
        self.error = Some(cut(message).to_owned());
    }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Decides which requests are traced, and takes their spans.
#[derive(Debug, Clone)]
pub struct Traces {
    /// The part of the requests without a context that is traced, from 0 to 1.
    sample_ratio: f64,
    queue: mpsc::Sender<Vec<Span>>,
    left_out: Arc<AtomicU64>,
}

/// The spans that wait to be sent, request by request.
#[derive(Debug)]
pub struct FinishedTraces {
    pub requests: mpsc::Receiver<Vec<Span>>,
    left_out: Arc<AtomicU64>,
}

impl FinishedTraces {
    /// The number of requests since the last call for which there was no room.
    pub fn take_left_out(&self) -> u64 {
        self.left_out.swap(0, Ordering::Relaxed)
    }
}

impl Traces {
    pub fn new(sample_ratio: f64) -> (Traces, FinishedTraces) {
        let (queue, requests) = mpsc::channel(REQUESTS_WAITING_MAX);
        let left_out = Arc::new(AtomicU64::new(0));
        let traces = Traces {
            sample_ratio,
            queue,
            left_out: Arc::clone(&left_out),
        };
        (traces, FinishedTraces { requests, left_out })
    }

    /// The trace of a request that came at `came`, if it is traced. `call` is the context of the
    /// call, `records` are the sampled ones of its records.
    ///
    /// The request continues the trace of its call, or else that of its first record. Without
    /// either, it may begin a trace.
    pub fn request(
        &self,
        came: Instant,
        call: Option<TraceContext>,
        records: &[TraceContext],
    ) -> Option<RequestTrace> {
        let parent = call.or(records.first().copied());
        let is_traced = match parent {
            Some(parent) => parent.sampled,
            None => env::random::<f64>() < self.sample_ratio,
        };
        if !is_traced {
            return None;
        }
        let others = records.iter().filter(|context| Some(**context) != parent);
        let request = Span {
            context: TraceContext {
                trace: parent.map_or_else(env::random, |parent| parent.trace),
                span: env::random(),
                sampled: true,
            },
            parent: parent.map(|parent| parent.span),
            is_request: true,
            name: String::new(),
            began: 0,
            ended: 0,
            attributes: Vec::new(),
            links: others.copied().collect(),
            error: None,
        };
        let mut trace = RequestTrace {
            traces: self.clone(),
            spans: vec![request],
            clock: (Instant::now(), env::since_epoch().as_nanos()),
            answering: None,
        };
        trace.spans[0].began = trace.since_1970(came);
        Some(trace)
    }
}

/// The spans of a request that is being served. They are finished when this is dropped: when the
/// response was sent.
#[derive(Debug)]
pub struct RequestTrace {
    traces: Traces,
    /// The first is that of the request, the others are its parts.
    spans: Vec<Span>,
    /// A moment on both clocks, the second in nanoseconds since 1970.
    clock: (Instant, u128),
    /// The name of the last part, and when it began.
    answering: Option<(&'static str, Instant)>,
}

impl RequestTrace {
    fn since_1970(&self, time: Instant) -> u64 {
        let (now, wall) = self.clock;
        let ahead = time.saturating_duration_since(now).as_nanos();
        let behind = now.saturating_duration_since(time).as_nanos();
        u64::try_from((wall + ahead).saturating_sub(behind)).unwrap_or(u64::MAX)
    }

    /// The span of the whole request.
    pub fn whole(&mut self) -> &mut Span {
        &mut self.spans[0]
    }

    /// Adds a part of the request. Of a request with many parts, only the first are shown.
    pub fn part(&mut self, name: &str, began: Instant, ended: Instant) -> Option<&mut Span> {
        let has_room = self.spans.len() <= PARTS_MAX;
        has_room.then(|| self.add(name, began, ended))
    }

    fn add(&mut self, name: &str, began: Instant, ended: Instant) -> &mut Span {
        let whole = self.spans[0].context;
        let part = Span {
            context: TraceContext {
                span: env::random(),
                ..whole
            },
            parent: Some(whole.span),
            is_request: false,
            name: name.to_owned(),
            began: self.since_1970(began),
            ended: self.since_1970(ended),
            attributes: Vec::new(),
            links: Vec::new(),
            error: None,
        };
        let at = self.spans.len();
        self.spans.push(part);
        &mut self.spans[at]
    }

    /// From now on, the response is on its way. This part ends with the request.
    pub fn answers(&mut self, name: &'static str) {
        self.answering = Some((name, Instant::now()));
    }
}

impl Drop for RequestTrace {
    fn drop(&mut self) {
        let now = Instant::now();
        if let Some((name, began)) = self.answering {
            self.add(name, began, now);
        }
        self.spans[0].ended = self.since_1970(now);
        let spans = std::mem::take(&mut self.spans);
        if self.traces.queue.try_send(spans).is_err() {
            self.traces.left_out.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn context(number: u8, sampled: bool) -> TraceContext {
        TraceContext {
            trace: [number; 16],
            span: [number; 8],
            sampled,
        }
    }

    #[test]
    fn a_request_continues_the_trace_of_its_call_or_of_its_first_record() {
        let (traces, mut finished) = Traces::new(0.0);
        let records = [context(1, true), context(2, true)];
        for (call, parent, links) in [
            (Some(context(3, true)), 3, &records[..]),
            (None, 1, &records[1..]),
        ] {
            drop(traces.request(Instant::now(), call, &records));
            let spans = finished.requests.try_recv().unwrap();
            assert_eq!(spans[0].context.trace, [parent; 16]);
            assert_eq!(spans[0].parent, Some([parent; 8]));
            assert_eq!(spans[0].links, links);
        }
    }

    #[test]
    fn without_a_context_the_ratio_decides_and_otherwise_the_client() {
        let now = Instant::now();
        let (never, _finished) = Traces::new(0.0);
        assert!(never.request(now, None, &[]).is_none());
        let (always, _finished) = Traces::new(1.0);
        assert!(always.request(now, None, &[]).is_some());
        let unsampled = Some(context(1, false));
        assert!(always.request(now, unsampled, &[]).is_none());
    }

    #[test]
    fn parts_are_within_their_request_and_bounded() {
        let (traces, mut finished) = Traces::new(1.0);
        let came = Instant::now();
        let mut trace = traces.request(came, None, &[]).unwrap();
        for _ in 0..2 * PARTS_MAX {
            trace.part("read", came, came + Duration::from_nanos(5));
        }
        drop(trace);
        let spans = finished.requests.try_recv().unwrap();
        assert_eq!(spans.len(), 1 + PARTS_MAX);
        assert_eq!(spans[1].ended - spans[1].began, 5);
        for part in &spans[1..] {
            assert_eq!(part.parent, Some(spans[0].context.span));
            assert_eq!(part.context.trace, spans[0].context.trace);
            assert!(part.began >= spans[0].began && !part.is_request);
        }
    }

    #[test]
    fn a_full_queue_delays_nobody_and_is_counted() {
        let (traces, mut finished) = Traces::new(1.0);
        for _ in 0..REQUESTS_WAITING_MAX + 3 {
            drop(traces.request(Instant::now(), None, &[]));
        }
        assert_eq!(finished.take_left_out(), 3);
        assert_eq!(finished.take_left_out(), 0);
        assert_eq!(finished.requests.len(), REQUESTS_WAITING_MAX);
        assert!(finished.requests.try_recv().is_ok());
    }
}
