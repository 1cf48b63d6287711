//! `DescribeGroups`, `ListGroups`, `DeleteGroups` and `ConsumerGroupDescribe`.

use bytes::Bytes;

use crate::message::{api, parts};
use crate::{Id, Text};

api!(15, flexible 5+, DescribeGroupsRequest, DescribeGroupsResponse);
api!(16, flexible 3+, ListGroupsRequest, ListGroupsResponse);
api!(42, flexible 2+, DeleteGroupsRequest, DeleteGroupsResponse);
api!(69, flexible 0+, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse);

parts! {
    DescribeGroupsRequest {
        0+ groups: Vec<Text>,
        3+ include_authorized_operations: bool,
    }

    DescribeGroupsResponse {
        1+ throttle_time_ms: i32,
        0+ groups: Vec<DescribedGroup>,
    }

    DescribedGroup {
        0+ error_code: i16,
        6+ error_message: Option<Text>,
        0+ group_id: Text,
        0+ group_state: Text,
        0+ protocol_type: Text,
        0+ protocol_data: Text,
        0+ members: Vec<DescribedMember>,
        3+ authorized_operations: i32 = i32::MIN,
    }

    DescribedMember {
        0+ member_id: Text,
        4+ group_instance_id: Option<Text>,
        0+ client_id: Text,
        0+ client_host: Text,
        0+ member_metadata: Bytes,
        0+ member_assignment: Bytes,
    }

    ListGroupsRequest {
        4+ states_filter: Vec<Text>,
        5+ types_filter: Vec<Text>,
    }

    ListGroupsResponse {
        1+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ groups: Vec<ListedGroup>,
    }

    ListedGroup {
        0+ group_id: Text,
        0+ protocol_type: Text,
        4+ group_state: Text,
        5+ group_type: Text,
    }

    DeleteGroupsRequest {
        0+ group_names: Vec<Text>,
    }

    DeleteGroupsResponse {
        0+ throttle_time_ms: i32,
        0+ results: Vec<DeletedGroup>,
    }

    DeletedGroup {
        0+ group_id: Text,
        0+ error_code: i16,
        3+ error_message: Option<Text>,
    }

    ConsumerGroupDescribeRequest {
        0+ group_ids: Vec<Text>,
        0+ include_authorized_operations: bool,
    }

    ConsumerGroupDescribeResponse {
        0+ throttle_time_ms: i32,
        0+ groups: Vec<DescribedConsumerGroup>,
    }

    DescribedConsumerGroup {
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ group_id: Text,
        0+ group_state: Text,
        0+ group_epoch: i32,
        0+ assignment_epoch: i32,
        0+ assignor_name: Text,
        0+ members: Vec<DescribedConsumer>,
        0+ authorized_operations: i32 = i32::MIN,
    }

    DescribedConsumer {
        0+ member_id: Text,
        0+ instance_id: Option<Text>,
        0+ rack_id: Option<Text>,
        0+ member_epoch: i32,
        0+ client_id: Text,
        0+ client_host: Text,
        0+ subscribed_topic_names: Vec<Text>,
        0+ subscribed_topic_regex: Option<Text>,
        0+ assignment: DescribedAssignment,
        0+ target_assignment: DescribedAssignment,
        /// 0 for a member of the classic protocol, 1 for another.
        1+ member_type: i8 = -1,
    }

    DescribedAssignment {
        0+ topic_partitions: Vec<DescribedTopicPartitions>,
    }

    DescribedTopicPartitions {
        0+ topic_id: Id,
        0+ topic_name: Text,
        0+ partitions: Vec<i32>,
    }
}
