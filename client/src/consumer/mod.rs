//! Reads records of assigned partitions.
//!
//! Only the streams run in the background. Each [`Consumer::poll`] takes the responses that
//! arrived, requests more, so that they arrive while the application works, and returns records.
//! The decisions are made in pure modules: `position` (one partition) and `fetcher` (which broker
//! is asked for what).

mod config;
mod control;
mod fetcher;
mod memory;
mod position;
mod record;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{BoxStream, StreamExt, unfold};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Instant, Offset, PartitionIndex, TopicId, TopicIdPartition};
use ottla_proto::messages::FETCH_PATH;
use ottla_proto::v1;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout_at};

pub use config::{AutoReset, ConsumerConfig};
pub use record::{ConsumedRecord, Missed, StartPosition, Trouble};

use ottla_model::Backoff;

use self::fetcher::{Effect, FETCHES_PER_BROKER_MAX, Fetcher};
use self::position::Start;
use crate::admin::{ListedOffset, OffsetSpec, list_offsets};
use crate::client::Client;
use crate::cluster::{ClusterSnapshot, TopicInfo};
use crate::error::{ClientError, ConsumeError};
use crate::stream::{BidiStream, StreamEvent};

/// How many responses may wait for the next poll. Streams stop reading beyond that.
const EVENTS_MAX: usize = 16;
/// How long [`Consumer::next`] waits at a time.
const QUIET: Duration = Duration::from_secs(3600);
/// How long a topic may be missing from the metadata before it counts as unknown.
const UNKNOWN_TOPIC_PATIENCE: Duration = Duration::from_secs(2);

/// Reads records of the partitions that are assigned to it.
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    fetcher: Fetcher,
    streams: HashMap<u64, BidiStream<v1::FetchRequest>>,
    events: (mpsc::Sender<Event>, mpsc::Receiver<Event>),
    view: watch::Receiver<Arc<ClusterSnapshot>>,
    origin: tokio::time::Instant,
}

type Event = StreamEvent<v1::FetchResponse>;

impl Consumer {
    pub(crate) fn start(client: Client, config: ConsumerConfig) -> Consumer {
        let settings = client.config();
        let backoff = Backoff::new(
            settings.reconnect_backoff_min,
            settings.reconnect_backoff_max,
        );
        let config = config.within_limits();
        memory::keep(config.buffer_bytes);
        let fetcher = Fetcher::new(config, settings.request_timeout, backoff);
        let view = client.view().subscribe();
        Consumer {
            client,
            fetcher,
            streams: HashMap::new(),
            events: mpsc::channel(EVENTS_MAX),
            view,
            origin: tokio::time::Instant::now(),
        }
    }

    /// Assigns these partitions of a topic and no others of it, starting at the given positions.
    /// Assignments of other topics are kept.
    ///
    /// # Errors
    /// If the topic or a partition does not exist, or a position was not found in time. The
    /// assignment is then unchanged.
    pub async fn assign(
        &mut self,
        topic: &str,
        partitions: Vec<(PartitionIndex, StartPosition)>,
    ) -> Result<(), ConsumeError> {
        let (info, starts) = self.starts(topic, partitions).await?;
        self.fetcher.retain(|id, position| {
            **position.topic() != *topic
                || (id.topic == info.id && starts.contains_key(&id.partition))
        });
        self.begin(&info, starts);
        Ok(())
    }

    /// Assigns all current partitions of a topic, starting at the same position. Partitions that
    /// are added to the topic later are not read.
    ///
    /// # Errors
    /// The same as [`Consumer::assign`].
    pub async fn assign_all(
        &mut self,
        topic: &str,
        start: StartPosition,
    ) -> Result<(), ConsumeError> {
        let info = self.find_topic(topic).await?;
        let partitions = info.partitions.iter().map(|it| (it.partition, start));
        self.assign(topic, partitions.collect()).await
    }

    /// Assigns more partitions. Existing assignments are kept, except those of partitions that are
    /// named here.
    ///
    /// # Errors
    /// The same as [`Consumer::assign`].
    pub async fn assign_more(
        &mut self,
        topic: &str,
        partitions: Vec<(PartitionIndex, StartPosition)>,
    ) -> Result<(), ConsumeError> {
        let (info, starts) = self.starts(topic, partitions).await?;
        self.begin(&info, starts);
        Ok(())
    }

    /// Assigns partitions like [`Consumer::assign_more`], at offsets that were looked up or saved
    /// earlier. If retention or a trim removed records in the meantime, reading starts at the first
    /// one that is left, and [`Consumer::take_missed`] reports the gap.
    ///
    /// # Errors
    /// The same as [`Consumer::assign`].
    pub async fn resume(
        &mut self,
        topic: &str,
        partitions: Vec<(PartitionIndex, Offset)>,
    ) -> Result<(), ConsumeError> {
        let named = |(partition, at)| (partition, StartPosition::Offset(at));
        let partitions = partitions.into_iter().map(named).collect();
        let (info, mut starts) = self.starts(topic, partitions).await?;
        for start in starts.values_mut() {
            start.is_named = false;
        }
        self.begin(&info, starts);
        Ok(())
    }

    async fn find_topic(&self, topic: &str) -> Result<Arc<TopicInfo>, ConsumeError> {
        self.client.check_cluster().map_err(ClientError::from)?;
        let wait = UNKNOWN_TOPIC_PATIENCE.min(self.client.config().request_timeout);
        let info = self.client.find_topic(topic, wait).await;
        Ok(info.map_err(ClientError::from)?)
    }

    /// Finds the topic and the offsets that the positions stand for.
    async fn starts(
        &self,
        topic: &str,
        partitions: Vec<(PartitionIndex, StartPosition)>,
    ) -> Result<(Arc<TopicInfo>, BTreeMap<PartitionIndex, Start>), ConsumeError> {
        let info = self.find_topic(topic).await?;
        let mut starts = BTreeMap::new();
        let mut asked = Vec::new();
        for (partition, start) in partitions {
            if info.partition(partition).is_none() {
                let message = format!("the topic '{topic}' has no partition {partition}");
                return Err(unknown(message));
            }
            match start {
                StartPosition::Offset(at) => {
                    let is_named = true;
                    starts.insert(partition, Start { at, is_named });
                }
                StartPosition::Earliest => asked.push((partition, OffsetSpec::Earliest)),
                StartPosition::Latest => asked.push((partition, OffsetSpec::Latest)),
                StartPosition::Timestamp(time) => {
                    asked.push((partition, OffsetSpec::Timestamp(time)));
                }
            }
        }
        let found = find_offsets(&self.client, topic, info.id, asked).await?;
        let is_named = false;
        starts.extend((found.into_iter()).map(|(index, at)| (index, Start { at, is_named })));
        Ok((info, starts))
    }

    fn begin(&mut self, info: &TopicInfo, starts: BTreeMap<PartitionIndex, Start>) {
        for (partition, start) in starts {
            let id = TopicIdPartition::new(info.id, partition);
            self.fetcher.assign(id, Arc::clone(&info.name), start);
        }
        self.drive();
    }

    /// Stops reading a topic.
    pub fn unassign(&mut self, topic: &str) {
        self.fetcher
            .retain(|_, position| **position.topic() != *topic);
    }

    /// Stops reading one partition of a topic.
    pub fn unassign_partition(&mut self, topic: &str, partition: PartitionIndex) {
        self.fetcher
            .retain(|id, position| id.partition != partition || **position.topic() != *topic);
    }

    /// Returns the next records, waiting up to `limit` for the first. Records of a partition are
    /// returned in offset order. Gaps come only from compaction and from records that were removed
    /// before they were read, which [`Consumer::take_missed`] reports. Cancelling the call loses
    /// nothing.
    ///
    /// # Errors
    /// A partition that cannot be read any further fails each poll until it is moved with
    /// [`Consumer::seek`], assigned again, or removed with [`Consumer::unassign_partition`].
    /// Records before the error are returned first. [`ConsumeError::next_offset`] says where to
    /// continue after a batch that cannot be unpacked.
    pub async fn poll(&mut self, limit: Duration) -> Result<Vec<ConsumedRecord>, ConsumeError> {
        let deadline = tokio::time::Instant::now() + limit;
        let some = |fetcher: &mut Fetcher| {
            let records = fetcher.take_records()?;
            Ok(Some(records).filter(|records| !records.is_empty()))
        };
        Ok(self.take(deadline, some).await?.unwrap_or_default())
    }

    /// Returns the next record, and waits for it without a limit. More are fetched meanwhile, up to
    /// [`ConsumerConfig::buffer_bytes`]. Cancelling the call loses nothing, so it can be used in
    /// `tokio::select!`.
    ///
    /// # Errors
    /// The same as [`Consumer::poll`].
    pub async fn next(&mut self) -> Result<ConsumedRecord, ConsumeError> {
        if let Some(record) = self.fetcher.take_unpacked() {
            return Ok(record);
        }
        loop {
            let deadline = tokio::time::Instant::now() + QUIET;
            if let Some(record) = self.take(deadline, Fetcher::take_record).await? {
                return Ok(record);
            }
        }
    }

    /// The next record that needs no waiting. Neglects the streams; follow with
    /// [`Consumer::next`] once there is none.
    pub(crate) fn take_unpacked(&mut self) -> Option<ConsumedRecord> {
        self.fetcher.take_unpacked()
    }

    /// The records as a stream, one [`Consumer::next`] after the other. It has no end, and goes on
    /// after an error. Dropping it loses nothing.
    pub fn stream(&mut self) -> BoxStream<'_, Result<ConsumedRecord, ConsumeError>> {
        unfold(self, |consumer| async move {
            let record = consumer.next().await;
            Some((record, consumer))
        })
        .boxed()
    }

    /// Waits until `take` finds something, or the deadline has passed.
    async fn take<T>(
        &mut self,
        deadline: tokio::time::Instant,
        take: impl Fn(&mut Fetcher) -> Result<Option<T>, ConsumeError>,
    ) -> Result<Option<T>, ConsumeError> {
        loop {
            self.take_events().await;
            self.drive();
            if let Some(failure) = self.fetcher.failure() {
                return Err(failure.clone());
            }
            self.find_resets(deadline).await?;
            if let Some(taken) = take(&mut self.fetcher)? {
                // There is room now: fetch more while the application works.
                self.drive();
                return Ok(Some(taken));
            }
            self.client.check_cluster().map_err(ClientError::from)?;
            if tokio::time::Instant::now() >= deadline {
                return Ok(None);
            }
            self.wait(deadline).await;
        }
    }

    /// Handles the events of the streams. After a long pause between polls, streams may be waiting
    /// for room in the queue; their responses have arrived and must not count as overdue.
    async fn take_events(&mut self) {
        loop {
            let was_full = self.events.1.len() >= EVENTS_MAX;
            while let Ok(event) = self.events.1.try_recv() {
                self.on_event(event);
            }
            if !was_full {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Waits for an event, new metadata, or the next deadline.
    async fn wait(&mut self, deadline: tokio::time::Instant) {
        let now = self.now();
        let due = self.fetcher.next_deadline(now).map(|at| at.since(now));
        let until_deadline = deadline.saturating_duration_since(tokio::time::Instant::now());
        let pause = due.map_or(until_deadline, |due| due.min(until_deadline));
        tokio::select! {
            event = self.events.1.recv() => {
                if let Some(event) = event {
                    self.on_event(event);
                }
            }
            // The sender lives as long as the client, which is held here.
            _ = self.view.changed() => {}
            () = sleep(pause) => {}
        }
    }

    fn on_event(&mut self, event: Event) {
        let now = self.now();
        match event {
            StreamEvent::Response(response) => self.fetcher.on_response(now, response),
            StreamEvent::Closed { stream, reason, .. } => {
                self.streams.remove(&stream);
                self.fetcher.on_stream_closed(now, stream, &reason);
            }
        }
    }

    fn drive(&mut self) {
        let now = self.now();
        self.fetcher.on_tick(now);
        let view = Arc::clone(&self.view.borrow());
        self.fetcher.drive(now, &view);
        for effect in self.fetcher.take_effects() {
            self.carry_out(effect);
        }
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Send {
                stream,
                endpoint,
                request,
            } => {
                let opened = self.streams.entry(stream).or_insert_with(|| {
                    let connections = Arc::clone(self.client.connections());
                    let (capacity, events) = (FETCHES_PER_BROKER_MAX * 2, self.events.0.clone());
                    let path = FETCH_PATH;
                    BidiStream::open(connections, path, stream, endpoint, capacity, events)
                });
                if !opened.send(request) {
                    tracing::trace!(stream, "a request met a stream that has just ended");
                }
            }
            Effect::Close { stream } => {
                self.streams.remove(&stream);
            }
            Effect::LearnLeader { partition, hint } => {
                let view = self.client.view();
                view.learn_leader(partition.topic, partition.partition, &hint);
            }
            Effect::SuspectView => self.client.view().suspect(),
        }
    }

    /// Looks up new positions for partitions whose position is outside the log.
    async fn find_resets(&mut self, deadline: tokio::time::Instant) -> Result<(), ConsumeError> {
        let mut topics: BTreeMap<_, Vec<(PartitionIndex, OffsetSpec)>> = BTreeMap::new();
        let read = self.fetcher.positions().filter(|(_, it)| !it.is_paused());
        for (id, position) in read {
            if let Some(spec) = position.reset() {
                let topic = (Arc::clone(position.topic()), id.topic);
                topics.entry(topic).or_default().push((id.partition, spec));
            }
        }
        for ((topic, id), asked) in topics {
            let found = find_offsets(&self.client, &topic, id, asked);
            match timeout_at(deadline, found).await {
                Ok(Ok(found)) => {
                    for (partition, offset) in found {
                        let id = TopicIdPartition::new(id, partition);
                        self.fetcher.on_reset_found(id, offset);
                    }
                }
                Ok(Err(error)) if error.is_retriable() => {}
                Ok(Err(error)) => return Err(error.into()),
                Err(_) => {}
            }
        }
        self.drive();
        Ok(())
    }

    fn now(&self) -> Instant {
        Instant::ZERO + self.origin.elapsed()
    }
}

/// Looks up offsets. If no record is at or after a timestamp, the end of the log is returned.
async fn find_offsets(
    client: &Client,
    topic: &str,
    id: TopicId,
    asked: Vec<(PartitionIndex, OffsetSpec)>,
) -> Result<BTreeMap<PartitionIndex, Offset>, ClientError> {
    if asked.is_empty() {
        return Ok(BTreeMap::new());
    }
    let listed = list_offsets(client, topic, Some(id), asked).await?;
    let (found, missing): (Vec<ListedOffset>, Vec<_>) = listed
        .into_iter()
        .partition(|listed| listed.offset.is_some());
    let ends = missing
        .iter()
        .map(|listed| (listed.partition, OffsetSpec::Latest))
        .collect();
    let ends = if missing.is_empty() {
        Vec::new()
    } else {
        list_offsets(client, topic, Some(id), ends).await?
    };
    let all = found.into_iter().chain(ends);
    Ok(all
        .filter_map(|listed| Some((listed.partition, listed.offset?)))
        .collect())
}

fn unknown(message: String) -> ConsumeError {
    let error = ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
    ClientError::Api(error).into()
}
