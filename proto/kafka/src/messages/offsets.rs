//! `ListOffsets`, `OffsetForLeaderEpoch` and `DeleteRecords`.

use crate::Text;
use crate::message::{api, parts};

api!(2, flexible 6+, ListOffsetsRequest, ListOffsetsResponse);
api!(23, flexible 4+, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse);
api!(21, flexible 2+, DeleteRecordsRequest, DeleteRecordsResponse);

parts! {
    ListOffsetsRequest {
        0+ replica_id: i32,
        2+ isolation_level: i8,
        0+ topics: Vec<ListOffsetsTopic>,
        10+ timeout_ms: i32,
    }

    ListOffsetsTopic {
        0+ name: Text,
        0+ partitions: Vec<ListOffsetsPartition>,
    }

    ListOffsetsPartition {
        0+ partition_index: i32,
        4+ current_leader_epoch: i32 = -1,
        /// Milliseconds since 1970, or a negative number for a position such as the end.
        0+ timestamp: i64,
    }

    ListOffsetsResponse {
        2+ throttle_time_ms: i32,
        0+ topics: Vec<ListOffsetsTopicResponse>,
    }

    ListOffsetsTopicResponse {
        0+ name: Text,
        0+ partitions: Vec<ListOffsetsPartitionResponse>,
    }

    ListOffsetsPartitionResponse {
        0+ partition_index: i32,
        0+ error_code: i16,
        1+ timestamp: i64 = -1,
        1+ offset: i64 = -1,
        4+ leader_epoch: i32 = -1,
    }

    OffsetForLeaderEpochRequest {
        3+ replica_id: i32 = -2,
        0+ topics: Vec<LeaderEpochTopic>,
    }

    LeaderEpochTopic {
        0+ topic: Text,
        0+ partitions: Vec<LeaderEpochPartition>,
    }

    LeaderEpochPartition {
        0+ partition: i32,
        2+ current_leader_epoch: i32 = -1,
        /// The epoch whose end is asked for.
        0+ leader_epoch: i32,
    }

    OffsetForLeaderEpochResponse {
        2+ throttle_time_ms: i32,
        0+ topics: Vec<LeaderEpochTopicResponse>,
    }

    LeaderEpochTopicResponse {
        0+ topic: Text,
        0+ partitions: Vec<LeaderEpochPartitionResponse>,
    }

    LeaderEpochPartitionResponse {
        0+ error_code: i16,
        0+ partition: i32,
        1+ leader_epoch: i32 = -1,
        0+ end_offset: i64 = -1,
    }

    DeleteRecordsRequest {
        0+ topics: Vec<DeleteRecordsTopic>,
        0+ timeout_ms: i32,
    }

    DeleteRecordsTopic {
        0+ name: Text,
        0+ partitions: Vec<DeleteRecordsPartition>,
    }

    DeleteRecordsPartition {
        0+ partition_index: i32,
        /// -1 means the high watermark.
        0+ offset: i64,
    }

    DeleteRecordsResponse {
        0+ throttle_time_ms: i32,
        0+ topics: Vec<DeleteRecordsTopicResponse>,
    }

    DeleteRecordsTopicResponse {
        0+ name: Text,
        0+ partitions: Vec<DeleteRecordsPartitionResponse>,
    }

    DeleteRecordsPartitionResponse {
        0+ partition_index: i32,
        0+ low_watermark: i64,
        0+ error_code: i16,
    }
}
