//! `DeleteRecords`: deletes records at the start of partitions.

use ottla_broker_admin::Broker;
use ottla_broker_base::Caller;
use ottla_broker_service::trim::{TrimPart, trim};
use ottla_model::error::ApiError;
use ottla_model::limits::PARTITIONS_PER_MESSAGE_MAX;
use ottla_model::{ErrorCode, LeaderEpoch, Offset};
use ottla_proto::v1;

use super::call::write_patience;
use super::named;

/// Stands for the high watermark.
const ALL: i64 = -1;

pub async fn delete_records(
    broker: &Broker,
    caller: &Caller,
    request: v1::DeleteRecordsRequest,
) -> Result<v1::DeleteRecordsResponse, ApiError> {
    let count = request.partitions.len();
    if count > PARTITIONS_PER_MESSAGE_MAX {
        let message = format!("at most {PARTITIONS_PER_MESSAGE_MAX} partitions, not {count}");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    let unnamed = v1::TopicPartition::default();
    let parts = request.partitions.iter().map(|part| TrimPart {
        spares_compacted: false,
        at: named::partition_ref(part.partition.as_ref().unwrap_or(&unnamed)),
        before: (part.before_offset != ALL).then_some(Offset(part.before_offset)),
        leader_epoch: part.leader_epoch.map(LeaderEpoch),
    });
    let parts: Vec<_> = parts.collect();
    let trimmed = trim(broker, caller, &parts, write_patience(request.timeout_ms)).await;
    let results = request.partitions.iter().zip(trimmed);
    let results = results.map(|(part, trimmed)| v1::DeleteRecordsResult {
        partition: part.partition.clone(),
        error: trimmed
            .as_ref()
            .err()
            .map(|it| named::error(it, caller.listener_name())),
        low_watermark: trimmed.map_or(-1, |offset| offset.0),
    });
    Ok(v1::DeleteRecordsResponse {
        results: results.collect(),
    })
}
