//! `OffsetCommit`, `OffsetFetch` and `OffsetDelete`.

use crate::message::{api, parts};
use crate::{Id, Text};

api!(8, flexible 8+, OffsetCommitRequest, OffsetCommitResponse);
api!(9, flexible 6+, OffsetFetchRequest, OffsetFetchResponse);
api!(47, flexible 32767+, OffsetDeleteRequest, OffsetDeleteResponse);

parts! {
    OffsetCommitRequest {
        0+ group_id: Text,
        /// The generation of a classic member, the epoch of another.
        1+ generation_or_epoch: i32 = -1,
        1+ member_id: Text,
        7+ group_instance_id: Option<Text>,
        2-4 retention_time_ms: i64 = -1,
        0+ topics: Vec<CommitTopic>,
    }

    CommitTopic {
        0-9 name: Text,
        10+ topic_id: Id,
        0+ partitions: Vec<CommitPartition>,
    }

    CommitPartition {
        0+ partition_index: i32,
        0+ committed_offset: i64,
        6+ committed_leader_epoch: i32 = -1,
        0+ committed_metadata: Option<Text>,
    }

    OffsetCommitResponse {
        3+ throttle_time_ms: i32,
        0+ topics: Vec<OffsetTopicResult>,
    }

    OffsetTopicResult {
        0-9 name: Text,
        10+ topic_id: Id,
        0+ partitions: Vec<OffsetPartitionResult>,
    }

    OffsetPartitionResult {
        0+ partition_index: i32,
        0+ error_code: i16,
    }

    OffsetFetchRequest {
        0-7 group_id: Text,
        /// `None` means all topics.
        0-7 topics: Option<Vec<OffsetFetchTopic>>,
        8+ groups: Vec<OffsetFetchGroup>,
        7+ require_stable: bool,
    }

    OffsetFetchTopic {
        0-9 name: Text,
        10+ topic_id: Id,
        0+ partition_indexes: Vec<i32>,
    }

    OffsetFetchGroup {
        8+ group_id: Text,
        9+ member_id: Option<Text>,
        9+ member_epoch: i32 = -1,
        /// `None` means all topics.
        8+ topics: Option<Vec<OffsetFetchTopic>>,
    }

    OffsetFetchResponse {
        3+ throttle_time_ms: i32,
        0-7 topics: Vec<FetchedTopic>,
        2-7 error_code: i16,
        8+ groups: Vec<FetchedGroup>,
    }

    FetchedGroup {
        8+ group_id: Text,
        8+ topics: Vec<FetchedTopic>,
        8+ error_code: i16,
    }

    FetchedTopic {
        0-9 name: Text,
        10+ topic_id: Id,
        0+ partitions: Vec<FetchedOffset>,
    }

    FetchedOffset {
        0+ partition_index: i32,
        0+ committed_offset: i64 = -1,
        5+ committed_leader_epoch: i32 = -1,
        0+ metadata: Option<Text>,
        0+ error_code: i16,
    }

    OffsetDeleteRequest {
        0+ group_id: Text,
        0+ topics: Vec<OffsetDeleteTopic>,
    }

    OffsetDeleteTopic {
        0+ name: Text,
        0+ partitions: Vec<OffsetDeletePartition>,
    }

    OffsetDeletePartition {
        0+ partition_index: i32,
    }

    OffsetDeleteResponse {
        0+ error_code: i16,
        0+ throttle_time_ms: i32,
        0+ topics: Vec<OffsetTopicResult>,
    }
}
