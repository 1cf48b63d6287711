//! Transactions: `AddPartitionsToTxn`, `AddOffsetsToTxn`, `TxnOffsetCommit`, `EndTxn`,
//! `WriteTxnMarkers`, `DescribeTransactions` and `ListTransactions`.

use crate::message::{api, parts};
use crate::{Id, Text};

api!(24, flexible 3+, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse);
api!(25, flexible 3+, AddOffsetsToTxnRequest, AddOffsetsToTxnResponse);
api!(26, flexible 3+, EndTxnRequest, EndTxnResponse);
api!(27, flexible 1+, WriteTxnMarkersRequest, WriteTxnMarkersResponse);
api!(28, flexible 3+, TxnOffsetCommitRequest, TxnOffsetCommitResponse);
api!(65, flexible 0+, DescribeTransactionsRequest, DescribeTransactionsResponse);
api!(66, flexible 0+, ListTransactionsRequest, ListTransactionsResponse);

parts! {
    AddPartitionsToTxnRequest {
        0+ transactional_id: Text,
        0+ producer_id: i64,
        0+ producer_epoch: i16,
        0+ topics: Vec<AddedTopic>,
    }

    AddedTopic {
        0+ name: Text,
        0+ partitions: Vec<i32>,
    }

    AddPartitionsToTxnResponse {
        0+ throttle_time_ms: i32,
        0+ results: Vec<TopicResult>,
    }

    TopicResult {
        0+ name: Text,
        0+ partitions: Vec<PartitionResult>,
    }

    PartitionResult {
        0+ partition_index: i32,
        0+ error_code: i16,
    }

    AddOffsetsToTxnRequest {
        0+ transactional_id: Text,
        0+ producer_id: i64,
        0+ producer_epoch: i16,
        0+ group_id: Text,
    }

    AddOffsetsToTxnResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
    }

    EndTxnRequest {
        0+ transactional_id: Text,
        0+ producer_id: i64,
        0+ producer_epoch: i16,
        0+ committed: bool,
    }

    EndTxnResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        5+ producer_id: i64 = -1,
        5+ producer_epoch: i16 = -1,
    }

    WriteTxnMarkersRequest {
        0+ markers: Vec<TxnMarker>,
    }

    TxnMarker {
        0+ producer_id: i64,
        0+ producer_epoch: i16,
        /// Whether the transaction is committed.
        0+ transaction_result: bool,
        0+ topics: Vec<AddedTopic>,
        0+ coordinator_epoch: i32,
        2+ transaction_version: i8,
    }

    WriteTxnMarkersResponse {
        0+ markers: Vec<TxnMarkerResult>,
    }

    TxnMarkerResult {
        0+ producer_id: i64,
        0+ topics: Vec<TopicResult>,
    }

    TxnOffsetCommitRequest {
        0+ transactional_id: Text,
        0+ group_id: Text,
        0+ producer_id: i64,
        0+ producer_epoch: i16,
        3+ generation_id: i32 = -1,
        3+ member_id: Text,
        3+ group_instance_id: Option<Text>,
        0+ topics: Vec<TxnOffsetsOfTopic>,
    }

    TxnOffsetsOfTopic {
        0-5 name: Text,
        6+ topic_id: Id,
        0+ partitions: Vec<TxnOffset>,
    }

    TxnOffset {
        0+ partition_index: i32,
        0+ committed_offset: i64,
        2+ committed_leader_epoch: i32 = -1,
        0+ committed_metadata: Option<Text>,
    }

    TxnOffsetCommitResponse {
        0+ throttle_time_ms: i32,
        0+ topics: Vec<TxnOffsetsResult>,
    }

    TxnOffsetsResult {
        0-5 name: Text,
        6+ topic_id: Id,
        0+ partitions: Vec<PartitionResult>,
    }

    DescribeTransactionsRequest {
        0+ transactional_ids: Vec<Text>,
    }

    DescribeTransactionsResponse {
        0+ throttle_time_ms: i32,
        0+ transaction_states: Vec<DescribedTransaction>,
    }

    DescribedTransaction {
        0+ error_code: i16,
        0+ transactional_id: Text,
        0+ transaction_state: Text,
        0+ transaction_timeout_ms: i32,
        0+ transaction_start_time_ms: i64,
        0+ producer_id: i64,
        0+ producer_epoch: i16,
        0+ topics: Vec<AddedTopic>,
    }

    ListTransactionsRequest {
        0+ state_filters: Vec<Text>,
        0+ producer_id_filters: Vec<i64>,
        1+ duration_filter: i64 = -1,
        2+ transactional_id_pattern: Option<Text>,
    }

    ListTransactionsResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ unknown_state_filters: Vec<Text>,
        0+ transaction_states: Vec<ListedTransaction>,
    }

    ListedTransaction {
        0+ transactional_id: Text,
        0+ producer_id: i64,
        0+ transaction_state: Text,
    }
}
