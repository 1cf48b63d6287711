//! Fetches a subscription's partitions, with one fetch at a time for each leader.
//!
//! When a leader or the assignment changes, all fetches are dropped and begin again. A cursor moves
//! only together with a delivery, so nothing is lost or repeated.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use ottla_access::{LimitKey, Operation, Resource};
use ottla_broker_base::OffsetAt;
use ottla_broker_base::memory::Unread;
use ottla_broker_cluster::peers::{At, FetchedBatches, Peer};
use ottla_broker_cluster::router::{Place, by_leader};
use ottla_broker_core::gateway::{Cursor, Position, Start};
use ottla_broker_service::fetch::{Fetch, FetchPart, fetch};
use ottla_broker_service::offsets::{find_offset, search_deadline};
use ottla_metadata::MetadataImage;
use ottla_model::batch::joined;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId, Offset, PartitionIndex, TopicIdPartition};
use tokio::time::{sleep, timeout};

use super::Subscription;
use crate::retry::{are_leaders_confirmed, wait_for_metadata};

/// The bytes of one fetch.
pub const READ_BYTES: usize = 1 << 20;
/// How long a fetch waits for records, and how long fetched records wait for room.
pub const MAX_WAIT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const PARTITIONS_PER_FETCH: usize = 5_000;
const LOOKUPS_AT_ONCE: usize = 32;

impl Subscription {
    fn id(&self, partition: PartitionIndex) -> TopicIdPartition {
        TopicIdPartition::new(self.topic, partition)
    }

    fn at(&self, partition: PartitionIndex) -> At<'_> {
        At {
            id: self.id(partition),
            topic: &self.request.topic,
        }
    }

    pub(super) fn cursor(&self, partition: PartitionIndex) -> Cursor {
        self.cursors.lock()[&partition]
    }

    /// `None` if the topic was deleted.
    fn leaders(
        &self,
        image: &MetadataImage,
    ) -> Option<BTreeMap<Option<NodeId>, Vec<PartitionIndex>>> {
        image.topic(self.topic)?;
        Some(by_leader(
            image,
            self.cursors.lock().keys().copied(),
            |it| self.id(*it),
        ))
    }

    /// Ends when all partitions have ended, or the subscriber is gone.
    pub(super) async fn read(&self) -> Result<(), ApiError> {
        loop {
            let Some(leaders) = self.leaders(&self.broker.image.current()) else {
                let message = format!("the topic '{}' was deleted", self.request.topic);
                return Err(ApiError::new(ErrorCode::UnknownTopicId, message));
            };
            let mut readers = Vec::new();
            for (leader, partitions) in &leaders {
                readers.extend(
                    partitions
                        .chunks(PARTITIONS_PER_FETCH)
                        .map(|it| self.read_at(*leader, it.to_vec())),
                );
            }
            let has_moved = |image: &MetadataImage| self.leaders(image).as_ref() != Some(&leaders);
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

    async fn read_at(
        &self,
        leader: Option<NodeId>,
        mut partitions: Vec<PartitionIndex>,
    ) -> Result<(), ApiError> {
        loop {
            let is_ready = self.prepare_all(&partitions).await?;
            let from = Vec::from_iter(
                partitions
                    .iter()
                    .filter_map(|it| Some((self.at(*it), self.cursor(*it).fetch_offset()?))),
            );
            let (last_read, has_failed) = match from.is_empty() {
                true if is_ready => return Ok(()),
                true => (None, true),
                false => self.read_once(leader, &from).await?,
            };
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
        self.wait_for_window().await;
        let (parts, mut unread) = match self.fetch(leader, from).await {
            Ok(fetched) => fetched,
            Err(error) => return self.check_retriable(error).map(|()| (None, true)),
        };
        if let Some(group) = &self.request.group {
            self.broker
                .permit(&self.caller, Operation::Read, Resource::group(group))?;
        }
        let (mut last_read, mut failed) = (None, Vec::new());
        for (partition, batches) in parts {
            match batches {
                Ok(batches) if batches.is_empty() => {}
                Ok(batches) => {
                    last_read = Some(partition);
                    if !self
                        .deliver(partition, &batches, unread.split(batches.len()))
                        .await?
                    {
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

    /// To a user who has lost all ACLs, a leader says that the topic is unknown.
    fn check_retriable(&self, error: ApiError) -> Result<(), ApiError> {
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

    /// Returns whether all partitions can be fetched.
    async fn prepare_all(&self, partitions: &[PartitionIndex]) -> Result<bool, ApiError> {
        let waiting = Vec::from_iter(
            partitions
                .iter()
                .copied()
                .filter(|it| !matches!(self.cursor(*it).position, Position::At(_))),
        );
        let mut is_ready = true;
        for some in waiting.chunks(LOOKUPS_AT_ONCE) {
            for result in join_all(some.iter().map(|it| self.prepare(*it))).await {
                is_ready &= result.is_ok();
                result.or_else(|it| self.check_retriable(it))?;
            }
        }
        Ok(is_ready)
    }

    async fn prepare(&self, partition: PartitionIndex) -> Result<(), ApiError> {
        if let Position::Unresolved(start) = self.cursor(partition).position {
            let end = match self.request.until_end {
                true => Some(self.offset_at(partition, OffsetAt::Latest).await?),
                false => None,
            };
            let start = match start {
                Start::Offset(offset) => offset,
                Start::Earliest => self.offset_at(partition, OffsetAt::Earliest).await?,
                Start::Latest => self.offset_at(partition, OffsetAt::Latest).await?,
                Start::Time(time) => self.offset_at(partition, OffsetAt::Time(time)).await?,
            };
            self.update(partition, |it| it.on_resolved(start, end));
        }
        if let Position::Unsaved(start) = self.cursor(partition).position {
            if let Some(member) = &self.member {
                member.commit_start(self, partition, start).await?;
            }
            self.move_to(partition, start).await;
        }
        Ok(())
    }

    async fn offset_at(
        &self,
        partition: PartitionIndex,
        position: OffsetAt,
    ) -> Result<Offset, ApiError> {
        let Subscription { broker, caller, .. } = self;
        let (id, isolation) = (self.id(partition), self.request.isolation);
        // If no record has a timestamp or a later one, reading starts at the next new record.
        for position in [position, OffsetAt::Latest] {
            let found = match broker.router.to_leader(id, caller)? {
                Place::At(mut leader) => {
                    leader
                        .find_offset(self.at(partition), position, isolation)
                        .await?
                }
                Place::Here => {
                    let found = find_offset(
                        broker,
                        caller,
                        id.into(),
                        None,
                        position,
                        isolation,
                        search_deadline(broker),
                    );
                    found.await.map_err(|it| it.error)?.offset
                }
            };
            if let Some(offset) = found {
                return Ok(offset);
            }
        }
        Err(ApiError::new(
            ErrorCode::OffsetNotAvailable,
            "the leader knows no end offset",
        ))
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
