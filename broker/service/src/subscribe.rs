//! Reads single records of a topic's partitions from their leaders, and follows the leaders when
//! they change.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_access::{LimitKey, Operation, Resource};
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_base::{Caller, Isolation, OffsetAt};
use ottla_broker_cluster::peers::At;
use ottla_broker_cluster::router::Place;
use ottla_model::batch::{Record, StoredBatchError, joined, next_batch, read_stored_batch};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TimestampMs, TopicId, TopicIdPartition};
use ottla_shell::tasks::Task;
use tokio::sync::mpsc;

use super::fetch::{Fetch, FetchPart, fetch};
use super::lookup::{PartitionRef, TopicRef, no_partition, topic};
use super::offsets::{find_offset, search_deadline};
use crate::DataPlane;

/// The most bytes to which a batch may decompress.
const UNPACKED_MAX: usize = ottla_model::limits::DECOMPRESSED_BYTES_MAX;
/// The bytes that are read of one partition at a time.
pub const READ_BYTES: usize = 256 * 1024;
const MAX_WAIT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How many answers are read ahead of the subscriber.
const ANSWERS_AHEAD: usize = 4;
/// The memory of a record besides its key, its value and its headers.
const RECORD_BYTES: usize = 64;

/// Where to start reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    Earliest,
    Latest,
    /// An error if a partition does not have this offset.
    Offset(Offset),
    Time(TimestampMs),
}

/// A request to read a topic.
#[derive(Debug)]
pub struct Subscribe<'a> {
    pub topic: &'a str,
    /// Empty means all.
    pub partitions: Vec<PartitionIndex>,
    pub start: Start,
    /// Whether each partition ends at its current end.
    pub until_end: bool,
    pub isolation: Isolation,
}

/// Records of one partition, with the reservation of their memory.
pub struct Records {
    pub partition: PartitionIndex,
    pub records: Vec<Record>,
    pub unread: Unread,
}

/// What a subscriber gets. The first error is the last answer.
pub type Answers = mpsc::Receiver<Result<Records, ApiError>>;

/// Starts to read. The answers end as the request says, or at the first error that does not pass by
/// waiting.
pub fn subscribe(
    broker: &Arc<DataPlane>,
    caller: &Caller,
    budget: &CallBudget,
    request: &Subscribe<'_>,
) -> Result<Answers, ApiError> {
    broker.permit(caller, Operation::Read, Resource::topic(request.topic))?;
    let (id, partitions) = check(broker, request)?;
    let (sender, receiver) = mpsc::channel(ANSWERS_AHEAD);
    for index in partitions {
        let reader = Reader {
            broker: Arc::clone(broker),
            caller: caller.clone(),
            topic: request.topic.to_owned(),
            id: TopicIdPartition::new(id, index),
            until_end: request.until_end,
            isolation: request.isolation,
            budget: budget.clone(),
        };
        Task::request(reader.run(request.start, sender.clone())).start();
    }
    Ok(receiver)
}

fn check(
    broker: &DataPlane,
    request: &Subscribe<'_>,
) -> Result<(TopicId, Vec<PartitionIndex>), ApiError> {
    let image = broker.image.current();
    let topic = topic(&image, TopicRef::Name(request.topic));
    let topic = topic.map_err(|error| error.in_field("topic"))?;
    let count = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
    let mut partitions = match request.partitions.is_empty() {
        true => (0..count).map(PartitionIndex).collect(),
        false => request.partitions.clone(),
    };
    partitions.sort_unstable();
    partitions.dedup();
    let missing = partitions.iter().find(|it| topic.partition(**it).is_none());
    if let Some(index) = missing {
        return Err(no_partition(topic, *index).in_field("partitions"));
    }
    Ok((topic.id, partitions))
}

/// Reads one partition.
struct Reader {
    broker: Arc<DataPlane>,
    caller: Caller,
    topic: String,
    id: TopicIdPartition,
    until_end: bool,
    isolation: Isolation,
    budget: CallBudget,
}

type Sender = mpsc::Sender<Result<Records, ApiError>>;

impl Reader {
    async fn run(self, start: Start, sender: Sender) {
        if let Err(error) = self.read(start, &sender).await {
            // The reader may be gone.
            let _ = sender.send(Err(error)).await;
        }
    }

    async fn read(&self, start: Start, sender: &Sender) -> Result<(), ApiError> {
        let end = match self.until_end {
            true => Some(self.offset_at(OffsetAt::Latest, sender).await?),
            false => None,
        };
        // An explicit offset is the caller's, and an error if the partition does not have it.
        let is_explicit = matches!(start, Start::Offset(_));
        let mut next = match start {
            Start::Earliest => self.offset_at(OffsetAt::Earliest, sender).await?,
            Start::Offset(offset) => offset,
            Start::Time(time) => self.offset_at(OffsetAt::Time(time), sender).await?,
            Start::Latest => self.offset_at(OffsetAt::Latest, sender).await?,
        };
        // Behind the end nothing is read, but the leader says whether there is such an offset.
        let mut is_checked = !is_explicit || end.is_none_or(|end| next <= end);
        while (!is_checked || end.is_none_or(|end| next < end)) && !sender.is_closed() {
            self.keep_quota(sender).await;
            let batches = match self.fetch(next).await {
                Ok(batches) => batches,
                Err(error) if error.code.is_retriable() => {
                    self.gone_or_pause().await?;
                    continue;
                }
                Err(error) if error.code == ErrorCode::OffsetOutOfRange && !is_explicit => {
                    next = self.overtaken(next, error, sender).await?;
                    continue;
                }
                Err(error) => return Err(error),
            };
            is_checked = true;
            let decoded = decode(&self.topic, self.id.partition, &batches, next, end);
            if !decoded.records.is_empty() {
                let Some(unread) = self.unread(&decoded.records, sender).await? else {
                    return Ok(());
                };
                let records = Records {
                    partition: self.id.partition,
                    records: decoded.records,
                    unread,
                };
                if sender.send(Ok(records)).await.is_err() {
                    return Ok(());
                }
            }
            if let Some(error) = decoded.failure {
                return Err(error);
            }
            next = decoded.next;
        }
        Ok(())
    }

    /// Where to go on after the leader no longer had `next`: at the log's start, if retention or a
    /// trim raised it. Fails with `error` if the log ends below `next`.
    async fn overtaken(
        &self,
        next: Offset,
        error: ApiError,
        sender: &Sender,
    ) -> Result<Offset, ApiError> {
        let start = self.offset_at(OffsetAt::Earliest, sender).await?;
        if start > next || sender.is_closed() {
            return Ok(start);
        }
        if self.offset_at(OffsetAt::Latest, sender).await? < next {
            return Err(error);
        }
        // The partition has a new leader since.
        self.gone_or_pause().await?;
        Ok(next)
    }

    /// Waits until the subscriber's quota allows more.
    async fn keep_quota(&self, sender: &Sender) {
        let pause = self
            .broker
            .pause_of(&self.caller, LimitKey::ConsumerByteRate);
        if !pause.is_zero() {
            let _ = tokio::time::timeout(pause, sender.closed()).await;
        }
    }

    /// Waits for room for records until they are read. `None` if the reader is gone.
    async fn unread(
        &self,
        records: &[Record],
        sender: &Sender,
    ) -> Result<Option<Unread>, ApiError> {
        let bytes = records.iter().map(memory_of).sum();
        loop {
            let reserved = tokio::select! {
                reserved = self.budget.reserve(bytes) => reserved,
                () = sender.closed() => return Ok(None),
            };
            match reserved {
                Ok(mut unread) => {
                    unread.answer(bytes);
                    return Ok(Some(unread));
                }
                Err(error) if error.code.is_retriable() => self.gone_or_pause().await?,
                Err(error) => return Err(error),
            }
        }
    }

    /// Fails if the topic was deleted, or the subscriber may not read it any more. Otherwise pauses
    /// before the next attempt.
    async fn gone_or_pause(&self) -> Result<(), ApiError> {
        let topic = Resource::topic(&self.topic);
        self.broker.permit(&self.caller, Operation::Read, topic)?;
        if self.broker.image.current().partition(self.id).is_none() {
            let message = format!("the topic '{}' was deleted", self.topic);
            return Err(ApiError::new(ErrorCode::UnknownTopicId, message));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
        Ok(())
    }

    fn here(&self) -> PartitionRef<'_> {
        PartitionRef {
            topic: TopicRef::Id(self.id.topic),
            partition: self.id.partition,
        }
    }

    fn there(&self) -> At<'_> {
        At {
            id: self.id,
            topic: &self.topic,
        }
    }

    /// The offset of a position. Waits while there is no leader that knows it.
    async fn offset_at(&self, position: OffsetAt, sender: &Sender) -> Result<Offset, ApiError> {
        while !sender.is_closed() {
            match self.find_offset(position).await {
                Ok(Some(offset)) => return Ok(offset),
                // No record has this timestamp or a later one: start at the next new record.
                Ok(None) => return Box::pin(self.offset_at(OffsetAt::Latest, sender)).await,
                Err(error) if error.code.is_retriable() => self.gone_or_pause().await?,
                Err(error) => return Err(error),
            }
        }
        Ok(Offset::ZERO)
    }

    async fn find_offset(&self, position: OffsetAt) -> Result<Option<Offset>, ApiError> {
        match self.broker.router.to_leader(self.id, &self.caller)? {
            Place::At(mut leader) => {
                leader
                    .find_offset(self.there(), position, self.isolation)
                    .await
            }
            Place::Here => {
                let (broker, isolation) = (&self.broker, self.isolation);
                let (at, deadline) = (self.here(), search_deadline(broker));
                let found = find_offset(
                    broker,
                    &self.caller,
                    at,
                    None,
                    position,
                    isolation,
                    deadline,
                );
                found.await.map(|found| found.offset).map_err(|it| it.error)
            }
        }
    }

    async fn fetch(&self, from: Offset) -> Result<Bytes, ApiError> {
        if let Place::At(mut leader) = self.broker.router.to_leader(self.id, &self.caller)? {
            let batches = leader
                .fetch(self.there(), from, READ_BYTES, MAX_WAIT, self.isolation)
                .await?;
            let (key, bytes) = (LimitKey::ConsumerByteRate, batches.len());
            self.broker.count_use(&self.caller, key, bytes as f64);
            return Ok(batches);
        }
        let request = Fetch {
            max_wait: MAX_WAIT,
            min_bytes: 1,
            max_bytes: READ_BYTES,
            isolation: self.isolation,
            rack: None,
            parts: vec![FetchPart {
                is_strict: false,
                at: self.here(),
                offset: from,
                max_bytes: READ_BYTES,
                leader_epoch: None,
            }],
            trace: None,
        };
        // The subscriber's budget is that of the records. What is read for them is short-lived.
        let budget = CallBudget::of_call(&self.broker.unread, None);
        let fetched = fetch(&self.broker, &self.caller, &request, &budget).await?;
        let mut part = fetched.parts.into_iter().next().unwrap_or_default();
        part.hide_aborted();
        match part.error {
            Some(refused) => Err(refused.error),
            None => Ok(joined(part.batches)),
        }
    }
}

/// The approximate memory of a record.
fn memory_of(record: &Record) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter();
    let headers = headers.map(|header| header.key.len() + length(&header.value) + RECORD_BYTES);
    RECORD_BYTES + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

/// The contents of fetched batches.
#[derive(Debug)]
struct Decoded {
    records: Vec<Record>,
    /// The offset at which to continue.
    next: Offset,
    /// Why the batch after the records cannot be read, if it cannot.
    failure: Option<ApiError>,
}

/// The records from `from` up to `end`, or up to the first batch that cannot be read. Batches at or
/// after the end are ignored.
fn decode(
    topic: &str,
    partition: PartitionIndex,
    batches: &Bytes,
    from: Offset,
    end: Option<Offset>,
) -> Decoded {
    let mut decoded = Decoded {
        records: Vec::new(),
        next: from,
        failure: None,
    };
    let corrupt = |error: &dyn std::fmt::Display| {
        let message = format!("cannot continue to read {topic}-{partition}: {error}");
        Some(ApiError::new(ErrorCode::CorruptMessage, message))
    };
    let damaged = |at: Offset, error: &dyn std::fmt::Display| {
        corrupt(&format!("the records at offset {at} are corrupt: {error}"))
    };
    let mut rest: &[u8] = batches;
    while !rest.is_empty() && end.is_none_or(|end| decoded.next < end) {
        let (header, batch, behind) = match next_batch(rest) {
            Ok(split) => split,
            Err(error) => {
                decoded.failure = damaged(decoded.next, &error);
                return decoded;
            }
        };
        rest = behind;
        if header.next_offset() <= decoded.next {
            continue;
        }
        let records = match read_stored_batch(&batches.slice_ref(batch), UNPACKED_MAX) {
            Ok((_, records)) => records,
            Err(error) => {
                decoded.failure = match error {
                    StoredBatchError::Unpackable(batch) => corrupt(&batch),
                    StoredBatchError::Damaged(error) => damaged(decoded.next, &error),
                };
                return decoded;
            }
        };
        let wanted =
            |record: &Record| record.offset >= from && end.is_none_or(|end| record.offset < end);
        decoded.records.extend(records.into_iter().filter(wanted));
        decoded.next = header.next_offset();
    }
    decoded
}

#[cfg(test)]
mod tests;
