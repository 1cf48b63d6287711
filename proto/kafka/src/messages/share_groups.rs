//! Share groups (KIP-932): membership, fetching and acknowledging, and their administration.

use super::consumer_groups::Assignment;
use super::group_admin::DescribedAssignment;
use super::metadata::NO_OPERATIONS;
use super::{LeaderIdAndEpoch, NodeEndpoint};
use crate::message::{api, parts};
use crate::{Id, Nullable, Records, Text};

api!(76, flexible 0+, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse);
api!(77, flexible 0+, ShareGroupDescribeRequest, ShareGroupDescribeResponse);
api!(78, flexible 0+, ShareFetchRequest, ShareFetchResponse);
api!(79, flexible 0+, ShareAcknowledgeRequest, ShareAcknowledgeResponse);
api!(90, flexible 0+, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse);
api!(91, flexible 0+, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse);
api!(92, flexible 0+, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse);

parts! {
    ShareGroupHeartbeatRequest {
        0+ group_id: Text,
        0+ member_id: Text,
        /// 0 to join, -1 to leave.
        0+ member_epoch: i32,
        /// `None` here and below: as in the last heartbeat.
        0+ rack_id: Option<Text>,
        0+ subscribed_topic_names: Option<Vec<Text>>,
    }

    ShareGroupHeartbeatResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ member_id: Option<Text>,
        0+ member_epoch: i32,
        0+ heartbeat_interval_ms: i32,
        /// `None`: as in the last response.
        0+ assignment: Nullable<Assignment>,
    }

    ShareGroupDescribeRequest {
        0+ group_ids: Vec<Text>,
        0+ include_authorized_operations: bool,
    }

    ShareGroupDescribeResponse {
        0+ throttle_time_ms: i32,
        0+ groups: Vec<DescribedShareGroup>,
    }

    DescribedShareGroup {
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ group_id: Text,
        0+ group_state: Text,
        0+ group_epoch: i32,
        0+ assignment_epoch: i32,
        0+ assignor_name: Text,
        0+ members: Vec<DescribedShareMember>,
        0+ authorized_operations: i32 = NO_OPERATIONS,
    }

    DescribedShareMember {
        0+ member_id: Text,
        0+ rack_id: Option<Text>,
        0+ member_epoch: i32,
        0+ client_id: Text,
        0+ client_host: Text,
        0+ subscribed_topic_names: Vec<Text>,
        0+ assignment: DescribedAssignment,
    }

    ShareFetchRequest {
        0+ group_id: Option<Text>,
        0+ member_id: Option<Text>,
        /// 0 opens the session, and -1 closes it.
        0+ share_session_epoch: i32,
        0+ max_wait_ms: i32,
        0+ min_bytes: i32,
        0+ max_bytes: i32 = i32::MAX,
        1+ max_records: i32,
        1+ batch_size: i32,
        /// 0 finishes the last batch; 1 stops at `max_records`.
        2+ share_acquire_mode: i8,
        2+ is_renew_ack: bool,
        0+ topics: Vec<ShareTopic>,
        0+ forgotten_topics: Vec<ForgottenShareTopic>,
    }

    ShareTopic {
        0+ topic_id: Id,
        0+ partitions: Vec<SharePartition>,
    }

    SharePartition {
        0+ partition_index: i32,
        0+ acknowledgement_batches: Vec<AcknowledgementBatch>,
    }

    AcknowledgementBatch {
        0+ first_offset: i64,
        0+ last_offset: i64,
        /// One for all offsets, or one for each.
        0+ acknowledge_types: Vec<i8>,
    }

    ForgottenShareTopic {
        0+ topic_id: Id,
        0+ partitions: Vec<i32>,
    }

    ShareFetchResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        1+ acquisition_lock_timeout_ms: i32,
        0+ responses: Vec<FetchedShareTopic>,
        0+ node_endpoints: Vec<NodeEndpoint>,
    }

    FetchedShareTopic {
        0+ topic_id: Id,
        0+ partitions: Vec<FetchedSharePartition>,
    }

    FetchedSharePartition {
        0+ partition_index: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ acknowledge_error_code: i16,
        0+ acknowledge_error_message: Option<Text>,
        0+ current_leader: LeaderIdAndEpoch,
        0+ records: Records,
        0+ acquired_records: Vec<AcquiredRecords>,
    }

    AcquiredRecords {
        0+ first_offset: i64,
        0+ last_offset: i64,
        0+ delivery_count: i16,
    }

    ShareAcknowledgeRequest {
        0+ group_id: Option<Text>,
        0+ member_id: Option<Text>,
        0+ share_session_epoch: i32,
        2+ is_renew_ack: bool,
        0+ topics: Vec<ShareTopic>,
    }

    ShareAcknowledgeResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        2+ acquisition_lock_timeout_ms: i32,
        0+ responses: Vec<AcknowledgedTopic>,
        0+ node_endpoints: Vec<NodeEndpoint>,
    }

    AcknowledgedTopic {
        0+ topic_id: Id,
        0+ partitions: Vec<AcknowledgedPartition>,
    }

    AcknowledgedPartition {
        0+ partition_index: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ current_leader: LeaderIdAndEpoch,
    }

    DescribeShareGroupOffsetsRequest {
        0+ groups: Vec<WantedShareOffsets>,
    }

    WantedShareOffsets {
        0+ group_id: Text,
        /// `None` for all.
        0+ topics: Option<Vec<WantedShareTopic>>,
    }

    WantedShareTopic {
        0+ topic_name: Text,
        0+ partitions: Vec<i32>,
    }

    DescribeShareGroupOffsetsResponse {
        0+ throttle_time_ms: i32,
        0+ groups: Vec<ShareOffsetsOfGroup>,
    }

    ShareOffsetsOfGroup {
        0+ group_id: Text,
        0+ topics: Vec<ShareOffsetsOfTopic>,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }

    ShareOffsetsOfTopic {
        0+ topic_name: Text,
        0+ topic_id: Id,
        0+ partitions: Vec<ShareOffset>,
    }

    ShareOffset {
        0+ partition_index: i32,
        0+ start_offset: i64 = -1,
        0+ leader_epoch: i32,
        1+ lag: i64 = -1,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }

    AlterShareGroupOffsetsRequest {
        0+ group_id: Text,
        0+ topics: Vec<NewShareOffsets>,
    }

    NewShareOffsets {
        0+ topic_name: Text,
        0+ partitions: Vec<NewShareOffset>,
    }

    NewShareOffset {
        0+ partition_index: i32,
        0+ start_offset: i64,
    }

    AlterShareGroupOffsetsResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ responses: Vec<AlteredShareTopic>,
    }

    AlteredShareTopic {
        0+ topic_name: Text,
        0+ topic_id: Id,
        0+ partitions: Vec<AlteredSharePartition>,
    }

    AlteredSharePartition {
        0+ partition_index: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }

    DeleteShareGroupOffsetsRequest {
        0+ group_id: Text,
        0+ topics: Vec<NamedShareTopic>,
    }

    NamedShareTopic {
        0+ topic_name: Text,
    }

    DeleteShareGroupOffsetsResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ responses: Vec<DeletedShareTopic>,
    }

    DeletedShareTopic {
        0+ topic_name: Text,
        0+ topic_id: Id,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }
}
