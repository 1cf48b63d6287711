//! `Fetch`.

use super::{LeaderIdAndEpoch, NodeEndpoint};
use crate::message::{api, parts};
use crate::{Id, Records, Text};

api!(1, flexible 12+, FetchRequest, FetchResponse);

parts! {
    FetchRequest {
        0-14 replica_id: i32 = -1,
        0+ max_wait_ms: i32,
        0+ min_bytes: i32,
        3+ max_bytes: i32 = i32::MAX,
        4+ isolation_level: i8,
        7+ session_id: i32,
        7+ session_epoch: i32 = -1,
        0+ topics: Vec<FetchTopic>,
        7+ forgotten_topics: Vec<ForgottenTopic>,
        11+ rack_id: Text,
        tag 0, 12+ cluster_id: Option<Text>,
        tag 1, 15+ replica_state: ReplicaState,
    }

    /// The broker that fetches; -1 for consumers.
    ReplicaState {
        15+ replica_id: i32 = -1,
        15+ replica_epoch: i64 = -1,
    }

    FetchTopic {
        0-12 topic: Text,
        13+ topic_id: Id,
        0+ partitions: Vec<FetchPartition>,
    }

    FetchPartition {
        0+ partition: i32,
        9+ current_leader_epoch: i32 = -1,
        0+ fetch_offset: i64,
        12+ last_fetched_epoch: i32 = -1,
        5+ log_start_offset: i64 = -1,
        0+ partition_max_bytes: i32,
    }

    /// Partitions that leave the session.
    ForgottenTopic {
        7-12 topic: Text,
        13+ topic_id: Id,
        7+ partitions: Vec<i32>,
    }

    FetchResponse {
        1+ throttle_time_ms: i32,
        7+ error_code: i16,
        7+ session_id: i32,
        0+ topics: Vec<FetchTopicResponse>,
        tag 0, 16+ node_endpoints: Vec<NodeEndpoint>,
    }

    FetchTopicResponse {
        0-12 topic: Text,
        13+ topic_id: Id,
        0+ partitions: Vec<FetchPartitionResponse>,
    }

    FetchPartitionResponse {
        0+ partition_index: i32,
        0+ error_code: i16,
        0+ high_watermark: i64,
        4+ last_stable_offset: i64 = -1,
        5+ log_start_offset: i64 = -1,
        4+ aborted_transactions: Option<Vec<AbortedTransaction>>,
        11+ preferred_read_replica: i32 = -1,
        0+ records: Records,
        tag 0, 12+ diverging_epoch: EpochEndOffset,
        tag 1, 12+ current_leader: LeaderIdAndEpoch,
    }

    /// Where the log of the fetched epoch ends, if it diverges from the client's.
    EpochEndOffset {
        12+ epoch: i32 = -1,
        12+ end_offset: i64 = -1,
    }

    AbortedTransaction {
        4+ producer_id: i64,
        4+ first_offset: i64,
    }
}
