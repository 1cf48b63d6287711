//! What controllers and other replicas ask about this broker's copy of a log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_admin::Broker;
use ottla_broker_base::blocking::{read_blocking, read_failed};
use ottla_model::error::ApiError;
use ottla_model::limits::REPLICATION_MESSAGE_BYTES;
use ottla_model::{BrokerEpoch, ErrorCode, LeaderEpoch, MetadataOffset, Offset};
use ottla_proto::convert::topic_id_partition;
use ottla_proto::v1;
use tokio::time::timeout;

/// How long a call waits for the metadata that its caller has.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// The epoch of this run, once the logs reflect its registration and the metadata before `offset`.
async fn caught_up(broker: &Broker, offset: i64) -> Result<BrokerEpoch, ApiError> {
    let behind = || ApiError::new(ErrorCode::NodeStarting, "this broker's metadata is behind");
    let epoch = broker.registration.epoch().ok_or_else(behind)?;
    let applied = broker
        .image
        .wait_for(MetadataOffset(offset.max(epoch.0 + 1)));
    (timeout(METADATA_TIMEOUT, applied).await).map_or_else(|_| Err(behind()), |()| Ok(epoch))
}

pub async fn list_log_ends(
    broker: &Broker,
    request: v1::ListLogEndsRequest,
) -> Result<v1::ListLogEndsResponse, ApiError> {
    let epoch = caught_up(broker, request.metadata_offset).await?;
    let log_of = |asked: v1::PartitionId| {
        let id = topic_id_partition(&asked.topic_id, asked.partition, "topic_id").ok()?;
        let log = broker.manager.log_end(id)?;
        let epoch_end = |(epoch, end): (LeaderEpoch, Offset)| v1::EpochEnd {
            epoch: epoch.0,
            end_offset: end.0,
        };
        Some(v1::ReplicaLogEnd {
            topic_id: asked.topic_id,
            partition: asked.partition,
            epoch_ends: log.epoch_ends.into_iter().map(epoch_end).collect(),
            log_end: log.end.0,
            has_been_in_sync: log.has_been_in_sync,
        })
    };
    Ok(v1::ListLogEndsResponse {
        broker_epoch: epoch.0,
        logs: request.partitions.into_iter().filter_map(log_of).collect(),
    })
}

pub async fn read_intact(
    broker: &Broker,
    request: v1::ReadIntactRequest,
) -> Result<v1::ReadIntactResponse, ApiError> {
    caught_up(broker, request.metadata_offset).await?;
    let partition = request.partition.unwrap_or_default();
    let id = topic_id_partition(&partition.topic_id, partition.partition, "partition")?;
    let log = broker.manager.usable_log(id).ok_or_else(|| {
        let message = "this broker cannot read its replica now";
        ApiError::new(ErrorCode::StorageError, message)
    })?;
    let wanted = Offset(request.from_offset)..Offset(request.to_offset);
    let epoch = LeaderEpoch(partition.leader_epoch);
    let max_bytes = REPLICATION_MESSAGE_BYTES.min(request.max_bytes as usize);
    let run = if max_bytes == 0 {
        broker.manager.scrub_requests.lock().insert(id, wanted);
        None
    } else if request.from_journal {
        let log = Arc::clone(&log);
        let read = read_blocking(move || log.read_from_journal(wanted, epoch, max_bytes)).await?;
        read.map_err(|error| ApiError::new(ErrorCode::StorageError, error.to_string()))?
    } else {
        let log = Arc::clone(&log);
        let read = read_blocking(move || log.read_intact(wanted, epoch, max_bytes)).await?;
        read.map_err(|error| read_failed(&error))?
    };
    let (offsets, batches) = run.map_or((Offset::ZERO..Offset::ZERO, Bytes::new()), |run| {
        (run.offsets, run.batches)
    });
    Ok(v1::ReadIntactResponse {
        from_offset: offsets.start.0,
        to_offset: offsets.end.0,
        batches,
        log_start_offset: log.log_start().0,
        epoch_end_offset: log.offsets_of_epoch(epoch).map(|offsets| offsets.end.0),
    })
}
