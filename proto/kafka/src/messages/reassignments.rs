//! `AlterPartitionReassignments` and `ListPartitionReassignments`.

use crate::Text;
use crate::message::{api, parts};

api!(45, flexible 0+, AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse);
api!(46, flexible 0+, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse);

parts! {
    AlterPartitionReassignmentsRequest {
        0+ timeout_ms: i32 = 60_000,
        1+ allow_replication_factor_change: bool = true,
        0+ topics: Vec<ReassignedTopic>,
    }

    ReassignedTopic {
        0+ name: Text,
        0+ partitions: Vec<ReassignedPartition>,
    }

    ReassignedPartition {
        0+ partition_index: i32,
        /// `None` cancels the reassignment.
        0+ replicas: Option<Vec<i32>>,
    }

    AlterPartitionReassignmentsResponse {
        0+ throttle_time_ms: i32,
        1+ allow_replication_factor_change: bool = true,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ responses: Vec<ReassignedTopicResponse>,
    }

    ReassignedTopicResponse {
        0+ name: Text,
        0+ partitions: Vec<ReassignedPartitionResponse>,
    }

    ReassignedPartitionResponse {
        0+ partition_index: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }

    ListPartitionReassignmentsRequest {
        0+ timeout_ms: i32 = 60_000,
        /// `None` means all topics.
        0+ topics: Option<Vec<ReassigningTopic>>,
    }

    ReassigningTopic {
        0+ name: Text,
        0+ partition_indexes: Vec<i32>,
    }

    ListPartitionReassignmentsResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ topics: Vec<OngoingTopic>,
    }

    OngoingTopic {
        0+ name: Text,
        0+ partitions: Vec<OngoingPartition>,
    }

    OngoingPartition {
        0+ partition_index: i32,
        0+ replicas: Vec<i32>,
        0+ adding_replicas: Vec<i32>,
        0+ removing_replicas: Vec<i32>,
    }
}
