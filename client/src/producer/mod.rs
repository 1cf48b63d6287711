//! Writes records: batched per partition, pipelined to the leaders, retried without duplicates.
//!
//! [`Producer::send`] adds a record to its partition's batch; a separate task, the driver, sends
//! the batches that are ready. The decisions are made in pure modules: `accumulator` (which batches
//! are ready), `partition` (what a response means) and `sender` (which broker gets what).

mod accumulator;
mod batch;
mod buffer;
mod completion;
mod config;
mod driver;
mod partition;
mod sender;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ottla_model::batch::NewRecord;
use ottla_model::limits::BATCH_BYTES_MAX;
use ottla_model::partitioner::partition_for_key;
use ottla_model::{
    ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicIdPartition,
};
use ottla_proto::v1;
use tokio::task::JoinHandle;
use tokio::time::timeout;

pub use completion::{Delivered, DeliveryFuture};
pub use config::{Acks, ProducerConfig};

use ottla_model::Backoff;

use self::accumulator::Accumulator;
use self::buffer::Buffer;
use self::driver::Driver;
use self::sender::SenderSettings;
use crate::client::Client;
use crate::cluster::TopicInfo;
use crate::error::ProduceError;

/// The maximum overhead of a record: length, attributes, deltas, and the lengths of key, value and
/// header list.
const RECORD_OVERHEAD: usize = 36;
/// The maximum overhead of a header.
const HEADER_OVERHEAD: usize = 10;
/// The header that names the trace of a record (W3C).
const TRACE_PARENT: &str = "traceparent";

/// A record header. Keys may repeat; the order is kept.
pub type RecordHeader = ottla_model::batch::Header;

/// A record to write.
#[derive(Debug, Clone, Default)]
pub struct ProducerRecord {
    /// The topic's name. Shared, so that records of one topic need no copies of it.
    pub topic: Arc<str>,
    /// `None`: chosen by key, as Kafka's clients do. Without a key, partitions take turns: record
    /// by record at first, then batch by batch.
    pub partition: Option<PartitionIndex>,
    /// Records with the same key go to the same partition.
    pub key: Option<Bytes>,
    /// `None` deletes the key from a compacted topic.
    pub value: Option<Bytes>,
    /// More about the record, for instance for tracing.
    pub headers: Vec<RecordHeader>,
    /// `None`: the current time.
    pub timestamp: Option<TimestampMs>,
}

impl ProducerRecord {
    /// A record with this value, as it is. [`ProducerRecord::serialize`] takes other types.
    pub fn new(topic: impl Into<Arc<str>>, value: impl Into<Bytes>) -> ProducerRecord {
        ProducerRecord {
            topic: topic.into(),
            value: Some(value.into()),
            ..ProducerRecord::default()
        }
    }

    /// Sets the key.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<Bytes>) -> ProducerRecord {
        self.key = Some(key.into());
        self
    }

    /// Sets the partition, whatever the key is.
    #[must_use]
    pub fn to_partition(mut self, partition: PartitionIndex) -> ProducerRecord {
        self.partition = Some(partition);
        self
    }

    /// Adds the header that names the current trace, unless there is one.
    fn join_trace(&mut self, parent: fn() -> Option<String>) {
        if !self.headers.iter().any(|header| header.key == TRACE_PARENT) {
            self.headers.extend(parent().map(|parent| RecordHeader {
                key: TRACE_PARENT.to_owned(),
                value: Some(parent.into()),
            }));
        }
    }

    /// An upper bound for its size in a batch.
    fn bytes(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let header = |h: &RecordHeader| HEADER_OVERHEAD + h.key.len() + length(&h.value);
        let headers: usize = self.headers.iter().map(header).sum();
        RECORD_OVERHEAD + length(&self.key) + length(&self.value) + headers
    }
}

/// Writes records. Cheap to clone; all clones share batches. When the last clone is dropped without
/// [`Producer::close`], records that are not acknowledged yet fail.
#[derive(Debug, Clone)]
pub struct Producer {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    client: Client,
    config: ProducerConfig,
    buffer: Arc<Buffer>,
    driver: JoinHandle<()>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// The transaction that a producer's records belong to.
#[derive(Debug, Clone)]
pub(crate) struct Belonging {
    pub transactional_id: String,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
}

impl Producer {
    pub(crate) fn start(
        client: Client,
        config: ProducerConfig,
        transaction: Option<Belonging>,
    ) -> Producer {
        let config = config.within_limits();
        let accumulator = Accumulator::new(
            config.linger,
            config.batch_bytes,
            config.compression,
            rand::random(),
        );
        let buffer = Arc::new(Buffer::new(accumulator, config.buffer_bytes));
        let client_config = client.config();
        let settings = SenderSettings {
            acks: match config.acks {
                Acks::None => v1::Acks::None,
                Acks::Leader => v1::Acks::Leader,
                Acks::All => v1::Acks::All,
            },
            idempotent: config.idempotent,
            transactional_id: transaction.as_ref().map(|it| it.transactional_id.clone()),
            window: config.max_in_flight,
            request_bytes: config.request_bytes,
            request_timeout: client_config.request_timeout,
            delivery_timeout: config.delivery_timeout,
            retry_backoff: Backoff::new(config.retry_backoff_min, config.retry_backoff_max),
            reconnect_backoff: Backoff::new(
                client_config.reconnect_backoff_min,
                client_config.reconnect_backoff_max,
            ),
        };
        let identity = transaction.map(|it| (it.producer, it.epoch));
        let driver = Driver::new(client.clone(), Arc::clone(&buffer), settings, identity);
        let driver = tokio::spawn(driver.run(config.delivery_timeout));
        Producer {
            shared: Arc::new(Shared {
                client,
                config,
                buffer,
                driver,
            }),
        }
    }

    /// Adds a record to the producer's buffer. Waits only until the topic is known and the buffer
    /// has room. The returned future resolves when the record is acknowledged or has failed.
    /// Records of one partition are written in the order in which they were sent.
    ///
    /// # Errors
    /// The record was not accepted. The outcome is always
    /// [`Outcome::Definite`](crate::Outcome::Definite).
    pub async fn send(&self, record: ProducerRecord) -> Result<DeliveryFuture, ProduceError> {
        let sent = self.accept(record).await;
        if let Err(error) = &sent {
            self.fail(error.clone());
        }
        sent
    }

    async fn accept(&self, mut record: ProducerRecord) -> Result<DeliveryFuture, ProduceError> {
        if let Some(parent) = self.shared.config.trace_parent {
            record.join_trace(parent);
        }
        let size = record.bytes();
        self.check(&record, size)?;
        let topic = self.topic(&record.topic).await?;
        self.reserve(size).await?;
        let appended = self.append(&topic, &record, size);
        if appended.is_err() {
            self.shared.buffer.give_back(size);
        }
        appended
    }

    fn check(&self, record: &ProducerRecord, size: usize) -> Result<(), ProduceError> {
        let most = BATCH_BYTES_MAX.min(self.shared.config.buffer_bytes);
        if size > most {
            let message =
                format!("the record is too large: about {size} bytes, at most {most} are allowed");
            return Err(ProduceError::definite(ErrorCode::MessageTooLarge, message));
        }
        match record.timestamp {
            Some(time) if time.0 < 0 => {
                let message = format!("the timestamp {time} is before 1970");
                Err(ProduceError::definite(ErrorCode::InvalidTimestamp, message))
            }
            _ => Ok(()),
        }
    }

    async fn topic(&self, name: &str) -> Result<Arc<TopicInfo>, ProduceError> {
        let client = &self.shared.client;
        let checked = client.check_cluster();
        checked.map_err(|error| ProduceError::definite(error.code, error.message))?;
        let topic = client.find_topic(name, self.shared.config.topic_wait).await;
        topic.map_err(|error| {
            let hint = match error.code {
                ErrorCode::UnknownTopicOrPartition => "; create it first",
                _ => "",
            };
            ProduceError::definite(error.code, format!("{}{hint}", error.message))
        })
    }

    async fn reserve(&self, size: usize) -> Result<(), ProduceError> {
        // The common case, without a timer.
        if self.shared.buffer.try_reserve(size) {
            return Ok(());
        }
        let limit = self.shared.config.delivery_timeout;
        match timeout(limit, self.shared.buffer.reserve(size)).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                let message = "the producer is closed";
                Err(ProduceError::definite(ErrorCode::InvalidRequest, message))
            }
            Err(_) => {
                let message = format!("the producer's buffer was full for {limit:?}");
                Err(ProduceError::definite(ErrorCode::RequestTimedOut, message))
            }
        }
    }

    fn append(
        &self,
        topic: &TopicInfo,
        record: &ProducerRecord,
        size: usize,
    ) -> Result<DeliveryFuture, ProduceError> {
        let headers: Vec<_> = record
            .headers
            .iter()
            .map(|h| (h.key.as_str(), h.value.as_deref()))
            .collect();
        let new = NewRecord {
            timestamp: record.timestamp.unwrap_or_else(wall_clock),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        let buffer = &self.shared.buffer;
        let now = || buffer.now();
        let appended = buffer.with(|accumulator| {
            let partition = choose_partition(accumulator, topic, record, size)?;
            let to = TopicIdPartition::new(topic.id, partition);
            accumulator.append(now, to, &new, size).map_err(|error| {
                let message = format!("the record cannot be encoded: {error}");
                ProduceError::definite(ErrorCode::InvalidRecord, message)
            })
        })?;
        if appended.wake {
            buffer.wake();
        }
        Ok(DeliveryFuture::new(appended.completion, appended.index))
    }

    /// Sends all open batches at once and waits until all records sent before are acknowledged or
    /// have failed, at most for the delivery timeout.
    pub async fn flush(&self) {
        // Each record tells its own failure.
        let _ = self.settle().await;
    }

    /// Waits like [`Producer::flush`]. Fails if any record failed since the producer was started.
    pub(crate) async fn settle(&self) -> Result<(), ProduceError> {
        let buffer = &self.shared.buffer;
        let (incomplete, mut failure) = buffer.with(|it| (it.flush(), it.failure()));
        buffer.wake();
        for completion in incomplete {
            completion.done().await;
            failure = failure.or_else(|| completion.failure());
        }
        failure.map_or(Ok(()), Err)
    }

    /// Makes [`Producer::settle`] fail.
    pub(crate) fn fail(&self, error: ProduceError) {
        self.shared.buffer.with(|it| it.on_failure(error));
    }

    /// Whether no record was sent yet.
    pub(crate) fn is_unused(&self) -> bool {
        self.shared.buffer.with(|it| it.is_unused())
    }

    /// Closes the producer and all its clones, and waits until all records are acknowledged or have
    /// failed.
    pub async fn close(self) {
        self.shared.buffer.close();
        self.flush().await;
    }

    /// The number of records that are not sent yet because their batch waits for more.
    pub fn lingering(&self) -> usize {
        let buffer = &self.shared.buffer;
        let now = buffer.now();
        buffer.with(|accumulator| accumulator.lingering(now))
    }

    /// The effective settings.
    pub fn config(&self) -> &ProducerConfig {
        &self.shared.config
    }
}

fn choose_partition(
    accumulator: &mut Accumulator,
    topic: &TopicInfo,
    record: &ProducerRecord,
    size: usize,
) -> Result<PartitionIndex, ProduceError> {
    let count = topic.partition_count();
    let unknown = |message: String| {
        Err(ProduceError::definite(
            ErrorCode::UnknownTopicOrPartition,
            message,
        ))
    };
    if count == 0 {
        return unknown(format!("the topic '{}' has no partitions", topic.name));
    }
    if let Some(partition) = record.partition {
        if topic.partition(partition).is_none() {
            let name = &topic.name;
            return unknown(format!("the topic '{name}' has no partition {partition}"));
        }
        return Ok(partition);
    }
    if let Some(key) = &record.key {
        return Ok(partition_for_key(key, count));
    }
    // Prefer partitions that have a leader.
    let led = |index| topic.partition(index).is_some_and(|p| p.leader.is_some());
    let picked = accumulator.sticky_partition(topic.id, size, count, led);
    Ok(picked.unwrap_or(topic.partitions[0].partition))
}

fn wall_clock() -> TimestampMs {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or(Duration::ZERO);
    TimestampMs(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}
