//! `ListOffsets`, `OffsetForLeaderEpoch` and `DeleteRecords`.

use ottla_broker_base::{Isolation, OffsetAt};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, number};
use ottla_broker_kafka_data::fetch::leader_epoch;
use ottla_broker_kafka_data::names::partition_ref;
use ottla_broker_kafka_data::produce::patience;
use ottla_broker_kafka_data::retriable::Expects;
use ottla_broker_service::lookup::{PartitionRef, TopicRef};
use ottla_broker_service::offsets::{end_of_epoch, find_offset, search_all, search_deadline};
use ottla_broker_service::trim::{TrimPart, trim};
use ottla_kafka::messages::offsets::{
    DeleteRecordsPartitionResponse, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResponse, LeaderEpochPartition, LeaderEpochPartitionResponse,
    LeaderEpochTopicResponse, ListOffsetsPartition, ListOffsetsPartitionResponse,
    ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse, OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
};
use ottla_model::{LeaderEpoch, Offset, TimestampMs};

/// The negative timestamps that stand for positions.
mod position {
    pub const LATEST: i64 = -1;
    pub const EARLIEST: i64 = -2;
    pub const MAX_TIMESTAMP: i64 = -3;
    pub const EARLIEST_LOCAL: i64 = -4;
    pub const LATEST_TIERED: i64 = -5;
    pub const EARLIEST_PENDING_UPLOAD: i64 = -6;
}

/// Stands for the high watermark.
const ALL: i64 = -1;

pub async fn list(call: Call, request: ListOffsetsRequest) -> Answer {
    let isolation = Isolation::new(request.isolation_level == 1);
    let deadline = search_deadline(&call.broker);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let searches = (0..topic.partitions.len()).map(|index| {
            let partition = &topic.partitions[index];
            let at = partition_ref(TopicRef::Name(&topic.name), partition.partition_index);
            find(&call, at, partition, isolation, deadline)
        });
        let partitions = search_all(searches).await;
        topics.push(ListOffsetsTopicResponse {
            name: topic.name,
            partitions,
        });
    }
    call.answer(&ListOffsetsResponse {
        topics,
        ..ListOffsetsResponse::default()
    })
}

async fn find(
    call: &Call,
    at: PartitionRef<'_>,
    wanted: &ListOffsetsPartition,
    isolation: Isolation,
    deadline: tokio::time::Instant,
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse {
        partition_index: wanted.partition_index,
        ..ListOffsetsPartitionResponse::default()
    };
    let position = match wanted.timestamp {
        position::LATEST => OffsetAt::Latest,
        position::EARLIEST => OffsetAt::Earliest,
        position::EARLIEST_LOCAL => OffsetAt::EarliestLocal,
        position::LATEST_TIERED => OffsetAt::LatestTiered,
        position::EARLIEST_PENDING_UPLOAD => OffsetAt::EarliestPendingUpload,
        position::MAX_TIMESTAMP => OffsetAt::MaxTimestamp,
        ..0 => return response,
        time => OffsetAt::TimeWithMarkers(TimestampMs(time)),
    };
    let epoch = leader_epoch(wanted.current_leader_epoch);
    let found = find_offset(
        &call.broker,
        &call.caller,
        at,
        epoch,
        position,
        isolation,
        deadline,
    );
    match found.await {
        Ok(found) => ListOffsetsPartitionResponse {
            offset: found.offset.map_or(-1, |offset| offset.0),
            timestamp: found.timestamp.map_or(-1, |time| time.0),
            leader_epoch: found.offset.map_or(-1, |_| found.leader_epoch.0),
            ..response
        },
        Err(refused) => ListOffsetsPartitionResponse {
            error_code: Expects::Offsets.number(refused.error.code),
            ..response
        },
    }
}

pub async fn ends_of_epochs(call: Call, request: OffsetForLeaderEpochRequest) -> Answer {
    let topics = request.topics.into_iter().map(|topic| {
        let end = |partition: &LeaderEpochPartition| {
            let at = partition_ref(TopicRef::Name(&topic.topic), partition.partition);
            let current = leader_epoch(partition.current_leader_epoch);
            let wanted = LeaderEpoch(partition.leader_epoch);
            let response = LeaderEpochPartitionResponse {
                partition: partition.partition,
                ..LeaderEpochPartitionResponse::default()
            };
            match end_of_epoch(&call.broker, &call.caller, at, current, wanted) {
                Ok(Some((epoch, end))) if wanted.0 >= 0 => LeaderEpochPartitionResponse {
                    leader_epoch: epoch.0,
                    end_offset: end.0,
                    ..response
                },
                Ok(_) => response,
                Err(refused) => LeaderEpochPartitionResponse {
                    error_code: Expects::Offsets.number(refused.error.code),
                    ..response
                },
            }
        };
        let partitions = topic.partitions.iter().map(end).collect();
        LeaderEpochTopicResponse {
            topic: topic.topic.clone(),
            partitions,
        }
    });
    let topics = topics.collect();
    call.answer(&OffsetForLeaderEpochResponse {
        topics,
        ..OffsetForLeaderEpochResponse::default()
    })
}

pub async fn delete_records(call: Call, request: DeleteRecordsRequest) -> Answer {
    let parts = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| TrimPart {
            at: partition_ref(TopicRef::Name(&topic.name), partition.partition_index),
            before: (partition.offset != ALL).then_some(Offset(partition.offset)),
            leader_epoch: None,
            spares_compacted: true,
        })
    });
    let parts: Vec<_> = parts.collect();
    let patience = patience(request.timeout_ms);
    let mut trimmed = trim(&call.broker, &call.caller, &parts, patience)
        .await
        .into_iter();
    let topics = request.topics.iter().map(|topic| {
        let results = topic.partitions.iter().zip(&mut trimmed);
        let partitions = results.map(|(partition, trimmed)| DeleteRecordsPartitionResponse {
            partition_index: partition.partition_index,
            error_code: trimmed
                .as_ref()
                .map_or_else(|refused| number(refused.error.code), |_| errors::NONE),
            low_watermark: trimmed.map_or(-1, |offset| offset.0),
        });
        DeleteRecordsTopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect(),
        }
    });
    let topics = topics.collect();
    call.answer(&DeleteRecordsResponse {
        topics,
        ..DeleteRecordsResponse::default()
    })
}
