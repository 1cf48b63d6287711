//! Fetches a subscription's partitions, with one fetch at a time for each leader.
//!
//! When a leader or the assignment changes, all fetches are dropped and begin again. A cursor moves
//! only together with a delivery, so nothing is lost or repeated.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use futures::future::try_join_all;
use ottla_access::{LimitKey, Operation, Resource};
use ottla_broker_base::OffsetAt;
use ottla_broker_base::memory::Unread;
use ottla_broker_cluster::peers::{At, FetchedBatches, Peer};
use ottla_broker_cluster::router::{Place, by_leader};
use ottla_broker_core::gateway::{Cursor, Position, Start};
use ottla_broker_service::fetch::{Fetch, FetchPart, fetch};
use ottla_metadata::MetadataImage;
use ottla_model::batch::joined;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId, Offset, PartitionIndex, TopicIdPartition};
use ottla_shell::env;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::Subscription;
use super::member::Turn;
use crate::retry::{are_leaders_confirmed, wait_for_metadata};

/// The bytes of one fetch.
pub const READ_BYTES: usize = 1 << 20;
/// How long a fetch waits for records, and how long fetched records wait for room.
pub const MAX_WAIT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const PARTITIONS_PER_FETCH: usize = 5_000;
/// How long a subscription that may end early waits for its first reader. Otherwise the nearest
/// leader would always fill it.
const HEAD_START: Duration = Duration::from_millis(250);

type ByLeader = BTreeMap<Option<NodeId>, Vec<PartitionIndex>>;

/// The partitions of each reader. Each partition is as likely as any other to come first.
fn in_random_order(leaders: &ByLeader) -> Vec<(Option<NodeId>, Vec<PartitionIndex>)> {
    let mut readers = Vec::new();
    for (leader, partitions) in leaders {
        for chunk in partitions.chunks(PARTITIONS_PER_FETCH) {
            let mut chunk = chunk.to_vec();
            let first = env::random_range(0..chunk.len());
            chunk.rotate_left(first);
            readers.push((*leader, chunk));
        }
    }
    let count: usize = leaders.values().map(Vec::len).sum();
    let (chosen, mut passed) = (env::random_range(0..count.max(1)), 0);
    let first = readers.iter().position(|(_, partitions)| {
        passed += partitions.len();
        passed > chosen
    });
    readers.rotate_left(first.unwrap_or(0));
    readers
}

impl Subscription {
    pub(super) fn id(&self, partition: PartitionIndex) -> TopicIdPartition {
        TopicIdPartition::new(self.topic, partition)
    }

    pub(super) fn at(&self, partition: PartitionIndex) -> At<'_> {
        At {
            id: self.id(partition),
            topic: &self.request.topic,
        }
    }

    pub(super) fn cursor(&self, partition: PartitionIndex) -> Cursor {
        self.cursors.lock()[&partition]
    }

    /// `None` if the topic was deleted.
    fn leaders(&self, image: &MetadataImage) -> Option<ByLeader> {
        image.topic(self.topic)?;
        Some(by_leader(
            image,
            self.cursors.lock().keys().copied(),
            |it| self.id(*it),
        ))
    }

    /// The new partitions of a subscription to all. A member gets them from its coordinator.
    fn added_partitions(&self, image: &MetadataImage) -> Range<i32> {
        let reads_all =
            self.member.is_none() && self.request.partitions.is_empty() && !self.request.until_end;
        let topic = image.topic(self.topic).filter(|_| reads_all);
        self.cursors.lock().len() as i32..topic.map_or(0, |it| it.partition_count() as i32)
    }

    /// Ends when all partitions have ended, or the subscriber is gone.
    pub(super) async fn read(&self) -> Result<(), ApiError> {
        loop {
            let image = self.broker.image.current();
            let from_start = Cursor::new(Position::Unresolved(Start::Earliest));
            let added = self.added_partitions(&image);
            (self.cursors.lock()).extend(added.map(|it| (PartitionIndex(it), from_start)));
            let Some(leaders) = self.leaders(&image) else {
                let message = format!("the topic '{}' was deleted", self.request.topic);
                return Err(ApiError::new(ErrorCode::UnknownTopicId, message));
            };
            drop(image);
            self.update_status();
            let head_start = Semaphore::new(0);
            if !self.request.until_end && self.request.max_records.is_none() {
                head_start.close();
            }
            let readers = in_random_order(&leaders).into_iter().enumerate();
            let readers = Vec::from_iter(readers.map(|(rank, (leader, partitions))| {
                self.read_at(leader, partitions, rank == 0, &head_start)
            }));
            let has_moved = |image: &MetadataImage| {
                self.leaders(image).as_ref() != Some(&leaders)
                    || !self.added_partitions(image).is_empty()
            };
            // Biased, so that no reader is polled after its partition was revoked.
            tokio::select! {
                biased;
                () = self.sender.closed() => return Ok(()),
                () = self.reassigned.notified() => {}
                () = wait_for_metadata(&self.broker, has_moved) => {}
                result = try_join_all(readers), if !leaders.is_empty() => return result.map(drop),
            }
        }
    }

    /// `head_start` has no permit, and is closed when all readers may fetch.
    async fn read_at(
        &self,
        leader: Option<NodeId>,
        mut partitions: Vec<PartitionIndex>,
        is_first: bool,
        head_start: &Semaphore,
    ) -> Result<(), ApiError> {
        loop {
            let is_ready = self.prepare(&partitions).await?;
            let from = Vec::from_iter(
                partitions
                    .iter()
                    .filter_map(|it| Some((self.at(*it), self.cursor(*it).fetch_offset()?))),
            );
            if !is_first && !from.is_empty() {
                let _ = timeout(HEAD_START, head_start.acquire()).await;
                head_start.close();
            }
            let (last_read, has_failed) = match from.is_empty() {
                true => (None, true),
                false => self.read_once(leader, &from).await?,
            };
            if is_first {
                head_start.close();
            }
            if from.is_empty() && is_ready {
                return Ok(());
            }
            match partitions.iter().position(|it| Some(*it) == last_read) {
                // The partitions that had no room in this fetch come first in the next.
                Some(last) => partitions.rotate_left(last + 1),
                None if has_failed => sleep(RETRY_PAUSE).await,
                None => {}
            }
        }
    }

    /// Returns the last partition that had batches, and whether there was a retriable error.
    async fn read_once(
        &self,
        leader: Option<NodeId>,
        from: &[(At<'_>, Offset)],
    ) -> Result<(Option<PartitionIndex>, bool), ApiError> {
        let pause = self
            .broker
            .pause_of(&self.caller, LimitKey::ConsumerByteRate);
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let (parts, mut unread, _turn) = match self.fetch_in_turn(leader, from).await {
            Ok(fetched) => fetched,
            Err(error) => return self.check_retriable(error).map(|()| (None, true)),
        };
        if let Some(group) = &self.request.group {
            self.broker
                .permit(&self.caller, Operation::Read, Resource::group(group))?;
        }
        let (mut last_read, mut failed) = (None, Vec::new());
        let deadline = Instant::now() + MAX_WAIT;
        for (partition, batches) in parts {
            match batches {
                Ok(batches) if batches.is_empty() => {}
                Ok(batches) => {
                    if !self.has_room_by(deadline).await {
                        return Ok((last_read, false));
                    }
                    last_read = Some(partition);
                    let unread = unread.split(batches.len());
                    if !self.deliver(partition, &batches, unread, deadline).await? {
                        return Ok((last_read, false));
                    }
                }
                Err(error) => {
                    failed.push(partition);
                    self.recover(partition, error)
                        .await
                        .or_else(|it| self.check_retriable(it))?;
                }
            }
        }
        for (at, _) in from
            .iter()
            .filter(|(at, _)| !failed.contains(&at.id.partition))
        {
            self.update(at.id.partition, Cursor::on_fetched);
        }
        Ok((last_read, !failed.is_empty()))
    }

    /// A member's fetch begins only when the member can take a response, so that records gather.
    async fn fetch_in_turn(
        &self,
        leader: Option<NodeId>,
        from: &[(At<'_>, Offset)],
    ) -> Result<(FetchedBatches, Unread, Option<Turn<'_>>), ApiError> {
        if let Some(member) = &self.member {
            drop(member.take_turn(self).await);
        }
        let (parts, unread) = self.fetch(leader, from).await?;
        let has_batches = parts.iter().flat_map(|it| &it.1).any(|it| !it.is_empty());
        let Some(member) = self.member.as_ref().filter(|_| has_batches) else {
            return Ok((parts, unread, None));
        };
        let mut turn = pin!(member.take_turn(self));
        if let Ok(turn) = timeout(MAX_WAIT, &mut turn).await {
            return Ok((parts, unread, Some(turn)));
        }
        // The reader keeps its place in the queue, but not its memory.
        drop((parts, unread));
        let turn = turn.await;
        let late = |_| ApiError::new(ErrorCode::RequestTimedOut, "a leader is slow");
        let fetched = timeout(2 * MAX_WAIT, self.fetch(leader, from)).await;
        let (parts, unread) = fetched.map_err(late)??;
        Ok((parts, unread, Some(turn)))
    }

    /// To a user who has lost all ACLs, a leader says that the topic is unknown.
    pub(super) fn check_retriable(&self, error: ApiError) -> Result<(), ApiError> {
        self.broker.permit(
            &self.caller,
            Operation::Read,
            Resource::topic(&self.request.topic),
        )?;
        error.code.is_retriable().then_some(()).ok_or(error)
    }

    /// An offset is out of range only if the controllers confirm the leader. Otherwise the fetch is
    /// repeated.
    async fn recover(&self, partition: PartitionIndex, error: ApiError) -> Result<(), ApiError> {
        let asked_in = self.broker.image.current();
        match self.skip_deleted(partition, error).await {
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                match are_leaders_confirmed(&self.broker, &asked_in, &[self.id(partition)]).await {
                    true => Err(error),
                    false => Ok(()),
                }
            }
            other => other,
        }
    }

    /// Goes on at the log's start, if retention or a trim has overtaken the cursor.
    async fn skip_deleted(
        &self,
        partition: PartitionIndex,
        error: ApiError,
    ) -> Result<(), ApiError> {
        let cursor = self.cursor(partition);
        let is_overtaken = error.code == ErrorCode::OffsetOutOfRange && !cursor.is_explicit;
        let Some(next) = cursor.fetch_offset().filter(|_| is_overtaken) else {
            return Err(error);
        };
        let start = self.offset_at(partition, OffsetAt::Earliest).await?;
        if start > next {
            self.move_to(partition, start).await;
        } else if self.offset_at(partition, OffsetAt::Latest).await? < next {
            return Err(error);
        }
        Ok(())
    }

    async fn fetch(
        &self,
        leader: Option<NodeId>,
        from: &[(At<'_>, Offset)],
    ) -> Result<(FetchedBatches, Unread), ApiError> {
        if let Place::At(leader) = self.broker.router.to_broker(leader, &self.caller)? {
            return self.fetch_from(leader, from).await;
        }
        let parts = from.iter().map(|(at, offset)| FetchPart {
            is_strict: true,
            at: at.id.into(),
            offset: *offset,
            max_bytes: READ_BYTES,
            leader_epoch: None,
        });
        let request = Fetch {
            max_wait: MAX_WAIT,
            min_bytes: 1,
            max_bytes: READ_BYTES,
            isolation: self.request.isolation,
            rack: None,
            parts: parts.collect(),
            trace: None,
        };
        let fetched = fetch(&self.broker, &self.caller, &request, &self.budget).await?;
        let parts = from.iter().zip(fetched.parts).map(|((at, _), mut part)| {
            part.hide_aborted();
            (
                at.id.partition,
                part.error
                    .map_or(Ok(joined(part.batches)), |it| Err(it.error)),
            )
        });
        Ok((parts.collect(), fetched.unread))
    }

    /// A fetch begins only when there is room, but holds no room while it waits for records.
    async fn fetch_from(
        &self,
        mut leader: Peer,
        from: &[(At<'_>, Offset)],
    ) -> Result<(FetchedBatches, Unread), ApiError> {
        loop {
            drop(self.budget.reserve(READ_BYTES).await?);
            let parts = leader
                .fetch(from, READ_BYTES, MAX_WAIT, self.request.isolation)
                .await?;
            let bytes: usize = parts.iter().flat_map(|it| &it.1).map(|it| it.len()).sum();
            if let Ok(reserved) = timeout(MAX_WAIT, self.budget.reserve(bytes)).await {
                let mut unread = reserved?;
                unread.answer(bytes);
                self.broker
                    .count_use(&self.caller, LimitKey::ConsumerByteRate, bytes as f64);
                return Ok((parts, unread));
            }
        }
    }
}
