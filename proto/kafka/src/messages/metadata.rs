//! `Metadata`: brokers, topics, and the leaders of their partitions.

use crate::message::{api, parts};
use crate::{Id, Text};

api!(3, flexible 9+, MetadataRequest, MetadataResponse);

/// Stands for operations that were not asked for.
pub const NO_OPERATIONS: i32 = i32::MIN;

parts! {
    MetadataRequest {
        /// `None` means all topics. So does an empty list in version 0.
        0+ topics: Option<Vec<MetadataRequestTopic>>,
        4+ allow_auto_topic_creation: bool = true,
        8-10 include_cluster_authorized_operations: bool,
        8+ include_topic_authorized_operations: bool,
    }

    MetadataRequestTopic {
        10+ topic_id: Id,
        0+ name: Option<Text>,
    }

    MetadataResponse {
        3+ throttle_time_ms: i32,
        0+ brokers: Vec<MetadataBroker>,
        2+ cluster_id: Option<Text>,
        1+ controller_id: i32 = -1,
        0+ topics: Vec<MetadataTopic>,
        8-10 cluster_authorized_operations: i32 = NO_OPERATIONS,
        13+ error_code: i16,
    }

    MetadataBroker {
        0+ node_id: i32,
        0+ host: Text,
        0+ port: i32,
        1+ rack: Option<Text>,
    }

    MetadataTopic {
        0+ error_code: i16,
        0+ name: Option<Text>,
        10+ topic_id: Id,
        1+ is_internal: bool,
        0+ partitions: Vec<MetadataPartition>,
        8+ topic_authorized_operations: i32 = NO_OPERATIONS,
    }

    MetadataPartition {
        0+ error_code: i16,
        0+ partition_index: i32,
        0+ leader_id: i32,
        7+ leader_epoch: i32 = -1,
        0+ replica_nodes: Vec<i32>,
        0+ isr_nodes: Vec<i32>,
        5+ offline_replicas: Vec<i32>,
    }
}
