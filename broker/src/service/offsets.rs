//! Finds offsets: the earliest, the latest, one by time, or that of the next record.

use ottla_access::Operation;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, LeaderEpoch, Offset, TimestampMs};

use super::Broker;
use super::lookup::{PartitionError, PartitionRef, not_leader, shown};
use crate::base::{Caller, Isolation, OffsetAt};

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
    broker: &Broker,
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

/// Finds the offset of a position in a partition that this broker leads.
pub async fn find_offset(
    broker: &Broker,
    caller: &Caller,
    at: PartitionRef<'_>,
    leader_epoch: Option<LeaderEpoch>,
    position: OffsetAt,
    isolation: Isolation,
) -> Result<FoundOffset, PartitionError> {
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
        replica.with_core(|core| (core.fetch_bounds(leader_epoch), core.latest_offset()));
    let bounds = bounds.map_err(refuse)?;
    let limit = match (isolation, bounds.stable) {
        (Isolation::Uncommitted, _) => bounds.limit,
        (Isolation::Committed, Some(stable)) => stable,
        (Isolation::Committed, None) => return Err(refuse(ErrorCode::OffsetNotAvailable)),
    };
    let (offset, timestamp) = match position {
        OffsetAt::Earliest => (Some(bounds.log_start), None),
        OffsetAt::Latest => (Some(latest.map_err(refuse)?.min(limit)), None),
        OffsetAt::MaxTimestamp => {
            let found = broker.disk_reads.find_max_timestamp(&replica).await?;
            found.filter(|(offset, _)| *offset < limit).unzip()
        }
        OffsetAt::Time(time) => {
            let found = broker.disk_reads.find(&replica, time, limit).await?;
            found.unzip()
        }
        OffsetAt::TimeWithMarkers(time) => {
            let reads = &broker.disk_reads;
            reads
                .find_with_markers(&replica, time, limit)
                .await?
                .unzip()
        }
        OffsetAt::From(from) => {
            let from = from.max(bounds.log_start);
            let reads = &broker.disk_reads;
            let found = reads.find_from(&replica, from, limit).await?;
            found.unzip()
        }
    };
    // A replica that lost the leadership during the search may have truncated its log.
    let still_leads = replica.fetch_bounds(Some(bounds.leader_epoch));
    still_leads.map_err(|_| refuse(ErrorCode::NotLeaderOrFollower))?;
    Ok(FoundOffset {
        offset,
        timestamp,
        leader_epoch: bounds.leader_epoch,
    })
}
