//! `Produce` and `InitProducerId`.

use bytes::Bytes;

use super::{LeaderIdAndEpoch, NodeEndpoint};
use crate::message::{api, parts};
use crate::{Id, Text};

api!(0, flexible 9+, ProduceRequest, ProduceResponse);
api!(22, flexible 2+, InitProducerIdRequest, InitProducerIdResponse);

parts! {
    ProduceRequest {
        3+ transactional_id: Option<Text>,
        0+ acks: i16,
        0+ timeout_ms: i32,
        0+ topics: Vec<ProduceTopic>,
    }

    ProduceTopic {
        0-12 name: Text,
        13+ topic_id: Id,
        0+ partitions: Vec<ProducePartition>,
    }

    ProducePartition {
        0+ index: i32,
        /// Record batches.
        0+ records: Bytes,
    }

    ProduceResponse {
        0+ topics: Vec<ProduceTopicResponse>,
        1+ throttle_time_ms: i32,
        tag 0, 10+ node_endpoints: Vec<NodeEndpoint>,
    }

    ProduceTopicResponse {
        0-12 name: Text,
        13+ topic_id: Id,
        0+ partitions: Vec<ProducePartitionResponse>,
    }

    ProducePartitionResponse {
        0+ index: i32,
        0+ error_code: i16,
        0+ base_offset: i64,
        2+ log_append_time_ms: i64 = -1,
        5+ log_start_offset: i64 = -1,
        8+ record_errors: Vec<RecordError>,
        8+ error_message: Option<Text>,
        tag 0, 10+ current_leader: LeaderIdAndEpoch,
    }

    /// Why one record of a batch was refused.
    RecordError {
        8+ batch_index: i32,
        8+ message: Option<Text>,
    }

    InitProducerIdRequest {
        0+ transactional_id: Option<Text>,
        0+ transaction_timeout_ms: i32,
        3+ producer_id: i64 = -1,
        3+ producer_epoch: i16 = -1,
    }

    InitProducerIdResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ producer_id: i64 = -1,
        0+ producer_epoch: i16,
    }
}
