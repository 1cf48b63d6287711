//! Finds offsets: the earliest, the latest, one by time, or that of the next record.

use std::sync::Arc;

use futures::StreamExt;
use futures::future::BoxFuture;
use ottla_access::Operation;
use ottla_broker_base::{Caller, Isolation, OffsetAt};
use ottla_broker_replicas::replica::Replica;
use ottla_broker_tier::Wanted;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, LeaderEpoch, Offset, TimestampMs};
use tokio::time::Instant;

use super::lookup::{PartitionError, PartitionRef, not_leader, shown};
use crate::DataPlane;

const SEARCHES_AT_ONCE: usize = 8;

/// An offset that was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    /// `None` if no record has the timestamp or a later one.
    pub offset: Option<Offset>,
    /// The timestamp of the record; `None` if the first or the last offset was asked for.
    pub timestamp: Option<TimestampMs>,
    pub leader_epoch: LeaderEpoch,
}

/// The largest epoch up to `epoch` in the log of a partition that this broker leads, and the offset
/// after its last record. `None` for an unknown epoch.
pub fn end_of_epoch(
    broker: &DataPlane,
    caller: &Caller,
    at: PartitionRef<'_>,
    leader_epoch: Option<LeaderEpoch>,
    epoch: LeaderEpoch,
) -> Result<Option<(LeaderEpoch, Offset)>, PartitionError> {
    broker.permit_topic(caller, Operation::Describe, at.topic)?;
    let replica = broker.replica(&broker.image.current(), at)?;
    let end = replica.with_core(|core| {
        core.fetch_bounds(leader_epoch)?;
        if core.is_behind_earlier_run() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(core.end_offset_for_epoch(epoch))
    });
    end.map_err(|code| {
        let partition = shown(&broker.image.current(), replica.id);
        let error = ApiError::new(code, not_leader(&partition, leader_epoch));
        broker.explained(replica.id, error)
    })
}

/// Until when the searches of a request that arrives now wait for the object store.
pub fn search_deadline(broker: &DataPlane) -> Instant {
    Instant::now()
        + broker
            .image
            .current()
            .cluster_config()
            .remote_list_offsets_timeout
}

/// The results of the searches of one request, in order. A few run at once.
pub async fn search_all<F: Future>(searches: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    futures::stream::iter(searches)
        .buffered(SEARCHES_AT_ONCE)
        .collect()
        .await
}

/// Finds the offset of a position in a partition that this broker leads.
pub fn find_offset<'a>(
    broker: &'a DataPlane,
    caller: &'a Caller,
    at: PartitionRef<'a>,
    leader_epoch: Option<LeaderEpoch>,
    position: OffsetAt,
    isolation: Isolation,
    deadline: Instant,
) -> BoxFuture<'a, Result<FoundOffset, PartitionError>> {
    Box::pin(async move {
        broker.permit_topic(caller, Operation::Describe, at.topic)?;
        let replica = broker.replica(&broker.image.current(), at)?;
        let refuse = |code| {
            let partition = shown(&broker.image.current(), replica.id);
            let message = match code {
                ErrorCode::OffsetNotAvailable => {
                    format!("{partition}: the new leader does not know the end offset yet")
                }
                _ => not_leader(&partition, leader_epoch),
            };
            broker.explained(replica.id, ApiError::new(code, message))
        };
        let (bounds, latest) =
            replica.with_core(|core| (core.search_bounds(leader_epoch), core.latest_offset()));
        let bounds = bounds.map_err(refuse)?;
        let limit = match (isolation, bounds.stable) {
            (Isolation::Uncommitted, _) => bounds.limit,
            (Isolation::Committed, Some(stable)) => stable,
            (Isolation::Committed, None) => return Err(refuse(ErrorCode::OffsetNotAvailable)),
        };
        let tier = replica.with_core(|core| core.tier());
        let is_tiered = || {
            broker
                .image
                .current()
                .topic(replica.id.topic)
                .is_some_and(|it| it.config.is_tiered)
        };
        let (offset, timestamp) = match position {
            OffsetAt::Earliest => (Some(bounds.log_start), None),
            OffsetAt::Latest => (Some(latest.map_err(refuse)?.min(limit)), None),
            OffsetAt::EarliestLocal => (Some(bounds.local_start.max(bounds.log_start)), None),
            OffsetAt::LatestTiered => (tier.and_then(|it| it.manifest.map(|_| it.end + -1)), None),
            OffsetAt::EarliestPendingUpload => {
                let end = tier.map_or(bounds.log_start, |it| it.end);
                ((is_tiered() && end < bounds.log_end).then_some(end), None)
            }
            _ => find_record(broker, &replica, position, limit, deadline)
                .await?
                .unzip(),
        };
        // A replica that lost the leadership during the search may have truncated its log.
        let still_leads = replica.fetch_bounds(Some(bounds.leader_epoch));
        still_leads.map_err(|_| refuse(ErrorCode::NotLeaderOrFollower))?;
        Ok(FoundOffset {
            offset,
            timestamp,
            leader_epoch: bounds.leader_epoch,
        })
    })
}

/// The record below `limit` at a position that is a time or an offset, in both tiers.
pub fn find_record<'a>(
    broker: &'a DataPlane,
    replica: &'a Arc<Replica>,
    position: OffsetAt,
    limit: Offset,
    deadline: Instant,
) -> BoxFuture<'a, Result<Option<(Offset, TimestampMs)>, ApiError>> {
    Box::pin(async move {
        let (from, time) = match position {
            OffsetAt::From(from) => (from, Some(TimestampMs(i64::MIN))),
            OffsetAt::Time(time) | OffsetAt::TimeWithMarkers(time) => (Offset::ZERO, Some(time)),
            _ => (Offset::ZERO, None),
        };
        let (reads, start) = (
            &broker.disk_reads,
            replica.with_core(|core| core.log_start()),
        );
        let local = match position {
            OffsetAt::From(from) => reads.find_from(replica, from.max(start), limit).await,
            OffsetAt::Time(time) => reads.find(replica, time, limit).await,
            OffsetAt::TimeWithMarkers(time) => reads.find_with_markers(replica, time, limit).await,
            _ => reads.find_max_timestamp(replica).await,
        };
        // Read afterwards, so that records which have left the disk meanwhile are not missed.
        let (tier, start) = replica.with_core(|core| (core.tier(), core.log_start()));
        let mut remote = None;
        if let Some(tier) = tier.filter(|it| it.start.max(from) < start) {
            if tier.end < start || !replica.is_writable() {
                let message = "this broker does not know yet what the object store has";
                return Err(ApiError::new(ErrorCode::OffsetNotAvailable, message));
            }
            let with_markers = !matches!(position, OffsetAt::From(_) | OffsetAt::Time(_));
            let wanted = Wanted {
                offsets: tier.start.max(from)..start,
                time,
                with_markers,
            };
            remote = broker
                .tiering()?
                .find(replica.id, tier, wanted, deadline)
                .await?;
        }
        let found = match remote {
            None => local?,
            Some(_) if time.is_some() => remote,
            Some((_, largest)) => local?.filter(|(_, it)| *it > largest).or(remote),
        };
        Ok(found.filter(|(offset, _)| *offset < limit))
    })
}
