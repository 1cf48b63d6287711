//! Finds the offsets at which a subscription's partitions start, and saves them.

use futures::future::join_all;
use ottla_broker_base::OffsetAt;
use ottla_broker_cluster::router::Place;
use ottla_broker_core::gateway::{Position, Start};
use ottla_broker_service::offsets::{find_offset, search_deadline};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, PartitionIndex};

use super::Subscription;

const LOOKUPS_AT_ONCE: usize = 32;

impl Subscription {
    /// Returns whether all partitions can be fetched.
    pub(super) async fn prepare(&self, partitions: &[PartitionIndex]) -> Result<bool, ApiError> {
        let is_waiting =
            |it: &PartitionIndex| !matches!(self.cursor(*it).position, Position::At(_));
        let waiting = Vec::from_iter(partitions.iter().copied().filter(is_waiting));
        if waiting.is_empty() {
            return Ok(true);
        }
        let are_resolved = self.for_each(&waiting, |it| self.resolve(it)).await?;
        // The subscriber takes no position before its start is fixed.
        if !are_resolved && self.started_at.get().is_none() {
            return Ok(false);
        }
        Ok(self.for_each(&waiting, |it| self.save(it)).await? && are_resolved)
    }

    /// Returns false if a step has to be repeated.
    async fn for_each<F: Future<Output = Result<(), ApiError>>>(
        &self,
        partitions: &[PartitionIndex],
        step: impl Fn(PartitionIndex) -> F,
    ) -> Result<bool, ApiError> {
        let mut are_done = true;
        for some in partitions.chunks(LOOKUPS_AT_ONCE) {
            let steps = Vec::from_iter(some.iter().map(|it| step(*it)));
            for result in join_all(steps).await {
                are_done &= result.is_ok();
                result.or_else(|it| self.check_retriable(it))?;
            }
        }
        self.update_status();
        Ok(are_done)
    }

    async fn resolve(&self, partition: PartitionIndex) -> Result<(), ApiError> {
        let Position::Unresolved(start) = self.cursor(partition).position else {
            return Ok(());
        };
        let end = match self.request.until_end {
            true => Some(self.offset_at(partition, OffsetAt::Latest).await?),
            false => None,
        };
        // After the subscriber was told of its start, only a time can find the end of that moment.
        let start = match (start, self.started_at.get().copied()) {
            (Start::Offset(offset), _) => offset,
            (Start::Earliest, _) => self.offset_at(partition, OffsetAt::Earliest).await?,
            (Start::Latest, None) => self.offset_at(partition, OffsetAt::Latest).await?,
            (Start::Time(time), _) | (Start::Latest, Some(time)) => {
                self.offset_at(partition, OffsetAt::Time(time)).await?
            }
        };
        self.update(partition, |it| it.on_resolved(start, end));
        Ok(())
    }

    async fn save(&self, partition: PartitionIndex) -> Result<(), ApiError> {
        if let Position::Unsaved(start) = self.cursor(partition).position {
            if let Some(member) = &self.member {
                member.commit_start(self, partition, start).await?;
            }
            self.move_to(partition, start).await;
        }
        Ok(())
    }

    pub(super) async fn offset_at(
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
}
