//! Settings of a producer.

use std::time::Duration;

use ottla_model::compression::Compression;
use ottla_model::limits::{CLIENT_MESSAGE_BYTES_MAX, ORDINARY_BATCH_BYTES_MAX, PRODUCER_BATCHES};

/// When a record counts as written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acks {
    /// When it is sent: the record may be lost. Disables idempotence.
    None,
    /// When it is on the leader's disk: the record may be lost with the leader. Disables
    /// idempotence.
    Leader,
    /// When it is on the disks of all in-sync replicas.
    #[default]
    All,
}

/// Settings of a producer.
#[derive(Debug, Clone)]
pub struct ProducerConfig {
    /// When a record counts as written.
    pub acks: Acks,
    /// How long a batch waits for more records.
    pub linger: Duration,
    /// The size at which a batch is closed, in bytes before compression. A larger record gets its
    /// own batch.
    pub batch_bytes: usize,
    /// How batches are compressed. Consumers decompress them.
    pub compression: Compression,
    /// Whether the broker detects duplicates caused by retries (KIP-98). Requires [`Acks::All`].
    pub idempotent: bool,
    /// The time limit for a record from [`Producer::send`](crate::Producer::send) to its
    /// acknowledgement, with all retries.
    pub delivery_timeout: Duration,
    /// The maximum number of unacknowledged batches per partition; at most five with idempotence.
    /// Without idempotence, more than one may change the order of records on a retry.
    pub max_in_flight: usize,
    /// The maximum size of unacknowledged records. Sending waits when it is reached.
    pub buffer_bytes: usize,
    /// The approximate maximum size of a request.
    pub request_bytes: usize,
    /// The wait before a failed batch is sent again. It doubles with each further failure.
    pub retry_backoff_min: Duration,
    /// The longest wait before a batch is sent again.
    pub retry_backoff_max: Duration,
    /// How long sending waits for a topic that is missing from the metadata. A topic that the
    /// brokers do not know either is rejected within 300 ms.
    pub topic_wait: Duration,
    /// Returns the W3C `traceparent` of the span that is active now, if there is one. It is called
    /// by [`Producer::send`](crate::Producer::send) and becomes the record's header `traceparent`,
    /// unless the record has one. Brokers and consumers continue the trace. With the crate
    /// `opentelemetry`:
    ///
    /// ```ignore
    /// use opentelemetry::trace::TraceContextExt as _;
    ///
    /// fn trace_parent() -> Option<String> {
    ///     let context = opentelemetry::Context::current();
    ///     let span = context.span().span_context().clone();
    ///     let (trace, id, flags) = (span.trace_id(), span.span_id(), span.trace_flags().to_u8());
    ///     span.is_valid().then(|| format!("00-{trace}-{id}-{flags:02x}"))
    /// }
    /// ```
    pub trace_parent: Option<fn() -> Option<String>>,
}

impl Default for ProducerConfig {
    fn default() -> ProducerConfig {
        ProducerConfig {
            acks: Acks::All,
            linger: Duration::from_millis(5),
            batch_bytes: 128 * 1024,
            compression: Compression::None,
            idempotent: true,
            delivery_timeout: Duration::from_secs(120),
            max_in_flight: PRODUCER_BATCHES,
            buffer_bytes: 32 * 1024 * 1024,
            request_bytes: 1024 * 1024,
            retry_backoff_min: Duration::from_millis(20),
            retry_backoff_max: Duration::from_secs(1),
            topic_wait: Duration::from_secs(2),
            trace_parent: None,
        }
    }
}

impl ProducerConfig {
    /// Sets values outside their range to the nearest valid one.
    pub(crate) fn within_limits(mut self) -> ProducerConfig {
        self.batch_bytes = self.batch_bytes.clamp(1, ORDINARY_BATCH_BYTES_MAX);
        self.idempotent &= self.acks == Acks::All;
        let in_flight_max = if self.idempotent {
            PRODUCER_BATCHES
        } else {
            1_024
        };
        self.max_in_flight = self.max_in_flight.clamp(1, in_flight_max);
        self.buffer_bytes = self.buffer_bytes.clamp(1, u32::MAX as usize / 2);
        self.request_bytes = self.request_bytes.clamp(1, CLIENT_MESSAGE_BYTES_MAX / 2);
        self.retry_backoff_min = self.retry_backoff_min.max(Duration::from_millis(1));
        self.retry_backoff_max = self.retry_backoff_max.max(self.retry_backoff_min);
        self
    }
}
