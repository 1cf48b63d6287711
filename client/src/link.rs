//! The link to one broker: its current stream, the requests in flight, and when to reconnect after
//! the stream failed.

use std::collections::BTreeSet;

use ottla_model::Backoff;
use ottla_model::{Instant, TopicIdPartition};

#[derive(Debug)]
pub(crate) struct Link {
    endpoint: String,
    stream: Option<u64>,
    in_flight: BTreeSet<u64>,
    /// Partitions waiting until another request may be sent.
    waiting: BTreeSet<TopicIdPartition>,
    backoff: Backoff,
    down_until: Option<Instant>,
    /// Until when the broker reads nothing from the stream, because the client is over its quota.
    throttled_until: Instant,
    /// The most requests in flight: one while the broker throttles the client, so that records do
    /// not grow old on the way, and then one more with each answer.
    window: usize,
}

impl Link {
    pub(crate) fn new(backoff: Backoff) -> Link {
        Link {
            endpoint: String::new(),
            stream: None,
            in_flight: BTreeSet::new(),
            waiting: BTreeSet::new(),
            backoff,
            down_until: None,
            throttled_until: Instant::ZERO,
            window: usize::MAX,
        }
    }

    /// An answer says that the broker reads nothing more from the stream until then.
    pub(crate) fn throttle(&mut self, until: Instant) {
        self.throttled_until = until;
        self.window = 0;
    }

    /// Whether the next request has to wait for an answer.
    pub(crate) fn is_full(&self, most: usize) -> bool {
        self.in_flight.len() >= most.min(self.window)
    }

    /// Sets the broker's address. A new address is tried at once.
    pub(crate) fn set_endpoint(&mut self, endpoint: &str) {
        if self.endpoint != endpoint {
            endpoint.clone_into(&mut self.endpoint);
            self.down_until = None;
        }
    }

    pub(crate) fn stream(&self) -> Option<u64> {
        self.stream
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// When the next request may be sent, if that is in the future.
    pub(crate) fn down_until(&self, now: Instant) -> Option<Instant> {
        let until = self.down_until.max(Some(self.throttled_until));
        until.filter(|until| *until > now)
    }

    pub(crate) fn wait(&mut self, partition: TopicIdPartition) {
        self.waiting.insert(partition);
    }

    pub(crate) fn take_waiting(&mut self) -> BTreeSet<TopicIdPartition> {
        std::mem::take(&mut self.waiting)
    }

    /// Registers a request and returns the stream and endpoint to send it to.
    pub(crate) fn send(&mut self, request: u64, new_stream: impl FnOnce() -> u64) -> (u64, String) {
        self.in_flight.insert(request);
        let stream = *self.stream.get_or_insert_with(new_stream);
        (stream, self.endpoint.clone())
    }

    pub(crate) fn on_answer(&mut self, request: u64) {
        self.in_flight.remove(&request);
        self.window = self.window.saturating_add(1);
        self.backoff.on_success();
        self.down_until = None;
    }

    /// The stream ended. Returns the unanswered requests and the waiting partitions.
    pub(crate) fn on_closed(
        &mut self,
        now: Instant,
    ) -> (BTreeSet<u64>, BTreeSet<TopicIdPartition>) {
        self.stream = None;
        self.throttled_until = Instant::ZERO;
        self.down_until = Some(now + self.backoff.on_failure());
        (std::mem::take(&mut self.in_flight), self.take_waiting())
    }
}
