//! The cluster and its brokers: `DescribeCluster`, `AlterReplicaLogDirs`, `DescribeLogDirs`,
//! `DescribeTopicPartitions`, `DescribeQuorum`, `DescribeProducers`, `UnregisterBroker`,
//! `AddRaftVoter` and `RemoveRaftVoter`.

use super::metadata::NO_OPERATIONS;
use crate::message::{api, parts};
use crate::{Id, Nullable, Text};

api!(60, flexible 0+, DescribeClusterRequest, DescribeClusterResponse);
api!(34, flexible 2+, AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse);
api!(35, flexible 2+, DescribeLogDirsRequest, DescribeLogDirsResponse);
api!(75, flexible 0+, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse);
api!(55, flexible 0+, DescribeQuorumRequest, DescribeQuorumResponse);
api!(61, flexible 0+, DescribeProducersRequest, DescribeProducersResponse);
api!(64, flexible 0+, UnregisterBrokerRequest, UnregisterBrokerResponse);
api!(80, flexible 0+, AddRaftVoterRequest, AddRaftVoterResponse);
api!(81, flexible 0+, RemoveRaftVoterRequest, RemoveRaftVoterResponse);

parts! {
    DescribeClusterRequest {
        0+ include_cluster_authorized_operations: bool,
        /// 1 means brokers, 2 controllers.
        1+ endpoint_type: i8 = 1,
        2+ include_fenced_brokers: bool,
    }

    DescribeClusterResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        1+ endpoint_type: i8 = 1,
        0+ cluster_id: Text,
        0+ controller_id: i32 = -1,
        0+ brokers: Vec<DescribedBroker>,
        0+ cluster_authorized_operations: i32 = NO_OPERATIONS,
    }

    DescribedBroker {
        0+ broker_id: i32,
        0+ host: Text,
        0+ port: i32,
        0+ rack: Option<Text>,
        2+ is_fenced: bool,
    }

    AlterReplicaLogDirsRequest {
        0+ dirs: Vec<AlteredLogDir>,
    }

    AlteredLogDir {
        0+ path: Text,
        0+ topics: Vec<LogDirsTopic>,
    }

    AlterReplicaLogDirsResponse {
        0+ throttle_time_ms: i32,
        0+ results: Vec<AlteredLogDirTopic>,
    }

    AlteredLogDirTopic {
        0+ topic_name: Text,
        0+ partitions: Vec<AlteredLogDirPartition>,
    }

    AlteredLogDirPartition {
        0+ partition_index: i32,
        0+ error_code: i16,
    }

    DescribeLogDirsRequest {
        /// `None` means all.
        0+ topics: Option<Vec<LogDirsTopic>>,
    }

    LogDirsTopic {
        0+ topic: Text,
        0+ partitions: Vec<i32>,
    }

    DescribeLogDirsResponse {
        0+ throttle_time_ms: i32,
        3+ error_code: i16,
        0+ results: Vec<LogDir>,
    }

    LogDir {
        0+ error_code: i16,
        0+ log_dir: Text,
        0+ topics: Vec<LogDirTopic>,
        4+ total_bytes: i64 = -1,
        4+ usable_bytes: i64 = -1,
        5+ is_cordoned: bool,
    }

    LogDirTopic {
        0+ name: Text,
        0+ partitions: Vec<LogDirPartition>,
    }

    LogDirPartition {
        0+ partition_index: i32,
        0+ partition_size: i64,
        0+ offset_lag: i64,
        0+ is_future_key: bool,
    }

    DescribeTopicPartitionsRequest {
        0+ topics: Vec<TopicPartitionsTopic>,
        0+ response_partition_limit: i32 = 2_000,
        0+ cursor: Nullable<Cursor>,
    }

    TopicPartitionsTopic {
        0+ name: Text,
    }

    /// Where a response continues.
    Cursor {
        0+ topic_name: Text,
        0+ partition_index: i32,
    }

    DescribeTopicPartitionsResponse {
        0+ throttle_time_ms: i32,
        0+ topics: Vec<DescribedTopic>,
        0+ next_cursor: Nullable<Cursor>,
    }

    DescribedTopic {
        0+ error_code: i16,
        0+ name: Option<Text>,
        0+ topic_id: Id,
        0+ is_internal: bool,
        0+ partitions: Vec<DescribedPartition>,
        0+ topic_authorized_operations: i32 = NO_OPERATIONS,
    }

    DescribedPartition {
        0+ error_code: i16,
        0+ partition_index: i32,
        0+ leader_id: i32,
        0+ leader_epoch: i32 = -1,
        0+ replica_nodes: Vec<i32>,
        0+ isr_nodes: Vec<i32>,
        0+ eligible_leader_replicas: Option<Vec<i32>>,
        0+ last_known_elr: Option<Vec<i32>>,
        0+ offline_replicas: Vec<i32>,
    }

    DescribeQuorumRequest {
        0+ topics: Vec<QuorumTopic>,
    }

    QuorumTopic {
        0+ topic_name: Text,
        0+ partitions: Vec<QuorumPartition>,
    }

    QuorumPartition {
        0+ partition_index: i32,
    }

    DescribeQuorumResponse {
        0+ error_code: i16,
        2+ error_message: Option<Text>,
        0+ topics: Vec<QuorumTopicResponse>,
        2+ nodes: Vec<QuorumNode>,
    }

    QuorumTopicResponse {
        0+ topic_name: Text,
        0+ partitions: Vec<QuorumPartitionResponse>,
    }

    QuorumPartitionResponse {
        0+ partition_index: i32,
        0+ error_code: i16,
        2+ error_message: Option<Text>,
        0+ leader_id: i32,
        0+ leader_epoch: i32,
        0+ high_watermark: i64,
        0+ current_voters: Vec<QuorumReplica>,
        0+ observers: Vec<QuorumReplica>,
    }

    QuorumReplica {
        0+ replica_id: i32,
        2+ replica_directory_id: Id,
        0+ log_end_offset: i64,
        1+ last_fetch_timestamp: i64 = -1,
        1+ last_caught_up_timestamp: i64 = -1,
    }

    QuorumNode {
        2+ node_id: i32,
        2+ listeners: Vec<QuorumListener>,
    }

    QuorumListener {
        0+ name: Text,
        0+ host: Text,
        0+ port: u16,
    }

    DescribeProducersRequest {
        0+ topics: Vec<ProducersTopic>,
    }

    ProducersTopic {
        0+ name: Text,
        0+ partition_indexes: Vec<i32>,
    }

    DescribeProducersResponse {
        0+ throttle_time_ms: i32,
        0+ topics: Vec<ProducersTopicResponse>,
    }

    ProducersTopicResponse {
        0+ name: Text,
        0+ partitions: Vec<ProducersPartition>,
    }

    ProducersPartition {
        0+ partition_index: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ active_producers: Vec<ActiveProducer>,
    }

    ActiveProducer {
        0+ producer_id: i64,
        0+ producer_epoch: i32,
        0+ last_sequence: i32 = -1,
        0+ last_timestamp: i64 = -1,
        0+ coordinator_epoch: i32,
        0+ current_txn_start_offset: i64 = -1,
    }

    UnregisterBrokerRequest {
        0+ broker_id: i32,
    }

    UnregisterBrokerResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }

    AddRaftVoterRequest {
        0+ cluster_id: Option<Text>,
        0+ timeout_ms: i32,
        0+ voter_id: i32,
        0+ voter_directory_id: Id,
        0+ listeners: Vec<QuorumListener>,
        1+ ack_when_committed: bool = true,
    }

    AddRaftVoterResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }

    RemoveRaftVoterRequest {
        0+ cluster_id: Option<Text>,
        0+ voter_id: i32,
        0+ voter_directory_id: Id,
    }

    RemoveRaftVoterResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }
}
