//! `ListOffsets`: finds the earliest offset, the latest, one by time, or the next record.

use ottla_broker_admin::Broker;
use ottla_broker_base::{Caller, Isolation, OffsetAt};
use ottla_broker_service::offsets::{find_offset, search_all, search_deadline};
use ottla_model::error::ApiError;
use ottla_model::limits::PARTITIONS_PER_MESSAGE_MAX;
use ottla_model::{ErrorCode, LeaderEpoch, Offset, TimestampMs};
use ottla_proto::v1;
use ottla_proto::v1::list_offsets_partition::Position;

use super::named;

pub async fn list_offsets(
    broker: &Broker,
    caller: &Caller,
    request: v1::ListOffsetsRequest,
) -> Result<v1::ListOffsetsResponse, ApiError> {
    let count = request.partitions.len();
    if count > PARTITIONS_PER_MESSAGE_MAX {
        let message = format!("at most {PARTITIONS_PER_MESSAGE_MAX} partitions, not {count}");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    let isolation = Isolation::new(request.read_committed);
    let deadline = search_deadline(broker);
    let searches = request.partitions.into_iter().map(|part| async move {
        let position = match part.position {
            Some(Position::Earliest(_)) => OffsetAt::Earliest,
            Some(Position::Latest(_)) | None => OffsetAt::Latest,
            Some(Position::TimestampMs(time)) => OffsetAt::Time(TimestampMs(time)),
            Some(Position::FromOffset(offset)) => OffsetAt::From(Offset(offset)),
        };
        let position = match part.tier_position() {
            v1::TierPosition::Unspecified => position,
            v1::TierPosition::EarliestLocal => OffsetAt::EarliestLocal,
            v1::TierPosition::LatestTiered => OffsetAt::LatestTiered,
            v1::TierPosition::EarliestPendingUpload => OffsetAt::EarliestPendingUpload,
        };
        let partition = part.partition.unwrap_or_default();
        let at = named::partition_ref(&partition);
        let found = find_offset(
            broker,
            caller,
            at,
            part.leader_epoch.map(LeaderEpoch),
            position,
            isolation,
            deadline,
        )
        .await;
        let result = match found {
            Ok(found) => v1::ListOffsetsResult {
                offset: found.offset.map(|offset| offset.0),
                timestamp_ms: found.timestamp.map(|time| time.0),
                leader_epoch: found.leader_epoch.0,
                ..v1::ListOffsetsResult::default()
            },
            Err(refused) => v1::ListOffsetsResult {
                error: Some(named::error(&refused, caller.listener_name())),
                ..v1::ListOffsetsResult::default()
            },
        };
        v1::ListOffsetsResult {
            partition: Some(partition),
            ..result
        }
    });
    let results = search_all(searches).await;
    Ok(v1::ListOffsetsResponse { results })
}
