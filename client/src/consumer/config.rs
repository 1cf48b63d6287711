//! Settings of a consumer.

use std::time::Duration;

use ottla_model::limits::FETCH_BYTES_MAX;

/// Where to continue when a position is outside the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AutoReset {
    /// At the start of the log.
    Earliest,
    /// At the end of the log.
    Latest,
}

/// Settings of a consumer.
#[derive(Debug, Clone)]
pub struct ConsumerConfig {
    /// How long a broker waits for `min_bytes` before it responds.
    pub max_wait: Duration,
    /// The minimum size of a response. A broker responds earlier only after `max_wait`.
    pub min_bytes: u32,
    /// The maximum size of a response. The first batch is returned whole, even if it is larger.
    pub max_bytes: u32,
    /// The maximum size per partition in a response, and how much of a partition is fetched ahead.
    pub partition_max_bytes: u32,
    /// The approximate total size of data fetched ahead, and of the records of one poll.
    pub buffer_bytes: usize,
    /// Whether records of transactions are returned only once they are committed. Records behind an
    /// open transaction wait for its end.
    pub read_committed: bool,
    /// The maximum number of records that one poll returns.
    pub max_poll_records: usize,
    /// Where to continue when a position is outside the log; `None` returns the error. Records that
    /// are removed before they are read are no error, unless the application named their offset:
    /// see [`Missed`](crate::Missed).
    pub auto_reset: Option<AutoReset>,
    /// The wait before a failed fetch is repeated. It doubles with each further failure.
    pub retry_backoff_min: Duration,
    /// The longest wait before a fetch is repeated.
    pub retry_backoff_max: Duration,
}

impl Default for ConsumerConfig {
    fn default() -> ConsumerConfig {
        ConsumerConfig {
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX as u32,
            partition_max_bytes: 1024 * 1024,
            buffer_bytes: 32 * 1024 * 1024,
            read_committed: false,
            max_poll_records: 5_000,
            auto_reset: None,
            retry_backoff_min: Duration::from_millis(20),
            retry_backoff_max: Duration::from_secs(1),
        }
    }
}

impl ConsumerConfig {
    /// Sets values outside their range to the nearest valid one.
    pub(crate) fn within_limits(mut self) -> ConsumerConfig {
        self.min_bytes = self.min_bytes.max(1);
        self.max_bytes = self.max_bytes.clamp(1, FETCH_BYTES_MAX as u32);
        self.partition_max_bytes = self.partition_max_bytes.clamp(1, self.max_bytes);
        self.buffer_bytes = self.buffer_bytes.max(1);
        self.max_poll_records = self.max_poll_records.max(1);
        self.retry_backoff_min = self.retry_backoff_min.max(Duration::from_millis(1));
        self.retry_backoff_max = self.retry_backoff_max.max(self.retry_backoff_min);
        self
    }
}
