//! `CreateTopics`, `DeleteTopics`, `CreatePartitions` and `ElectLeaders`.

use crate::message::{api, parts};
use crate::{Id, Text};

api!(19, flexible 5+, CreateTopicsRequest, CreateTopicsResponse);
api!(20, flexible 4+, DeleteTopicsRequest, DeleteTopicsResponse);
api!(37, flexible 2+, CreatePartitionsRequest, CreatePartitionsResponse);
api!(43, flexible 2+, ElectLeadersRequest, ElectLeadersResponse);

parts! {
    CreateTopicsRequest {
        0+ topics: Vec<CreatableTopic>,
        0+ timeout_ms: i32 = 60_000,
        1+ validate_only: bool,
    }

    CreatableTopic {
        0+ name: Text,
        /// -1 means the default.
        0+ num_partitions: i32,
        /// -1 means the default.
        0+ replication_factor: i16,
        0+ assignments: Vec<CreatableAssignment>,
        0+ configs: Vec<CreatableConfig>,
    }

    CreatableAssignment {
        0+ partition_index: i32,
        0+ broker_ids: Vec<i32>,
    }

    CreatableConfig {
        0+ name: Text,
        0+ value: Option<Text>,
    }

    CreateTopicsResponse {
        2+ throttle_time_ms: i32,
        0+ topics: Vec<CreatedTopic>,
    }

    CreatedTopic {
        0+ name: Text,
        7+ topic_id: Id,
        0+ error_code: i16,
        1+ error_message: Option<Text>,
        5+ num_partitions: i32 = -1,
        5+ replication_factor: i16 = -1,
        5+ configs: Option<Vec<CreatedConfig>>,
        tag 0, 5+ topic_config_error_code: i16,
    }

    CreatedConfig {
        5+ name: Text,
        5+ value: Option<Text>,
        5+ read_only: bool,
        5+ config_source: i8 = -1,
        5+ is_sensitive: bool,
    }

    DeleteTopicsRequest {
        6+ topics: Vec<DeletableTopic>,
        0-5 topic_names: Vec<Text>,
        0+ timeout_ms: i32,
    }

    DeletableTopic {
        6+ name: Option<Text>,
        6+ topic_id: Id,
    }

    DeleteTopicsResponse {
        1+ throttle_time_ms: i32,
        0+ responses: Vec<DeletedTopic>,
    }

    DeletedTopic {
        0+ name: Option<Text>,
        6+ topic_id: Id,
        0+ error_code: i16,
        5+ error_message: Option<Text>,
    }

    CreatePartitionsRequest {
        0+ topics: Vec<GrownTopic>,
        0+ timeout_ms: i32,
        0+ validate_only: bool,
    }

    GrownTopic {
        0+ name: Text,
        /// The number of partitions afterwards.
        0+ count: i32,
        0+ assignments: Option<Vec<GrownAssignment>>,
    }

    GrownAssignment {
        0+ broker_ids: Vec<i32>,
    }

    CreatePartitionsResponse {
        0+ throttle_time_ms: i32,
        0+ results: Vec<GrownTopicResponse>,
    }

    GrownTopicResponse {
        0+ name: Text,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }

    ElectLeadersRequest {
        /// 0 means the preferred replica, 1 an unclean election.
        1+ election_type: i8,
        /// `None` means all partitions.
        0+ topic_partitions: Option<Vec<ElectedTopic>>,
        0+ timeout_ms: i32 = 60_000,
    }

    ElectedTopic {
        0+ topic: Text,
        0+ partitions: Vec<i32>,
    }

    ElectLeadersResponse {
        0+ throttle_time_ms: i32,
        1+ error_code: i16,
        0+ results: Vec<ElectedTopicResponse>,
    }

    ElectedTopicResponse {
        0+ topic: Text,
        0+ partitions: Vec<ElectedPartition>,
    }

    ElectedPartition {
        0+ partition_id: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }
}
