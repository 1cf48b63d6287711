//! The protocol of Kafka Streams' groups whose brokers assign the tasks (KIP-1071).

use crate::message::{api, parts};
use crate::{Nullable, Text};

api!(88, flexible 0+, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse);
api!(89, flexible 0+, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse);
api!(93, flexible 0+, TopologyDescriptionUpdateRequest, TopologyDescriptionUpdateResponse);

parts! {
    StreamsGroupHeartbeatRequest {
        0+ group_id: Text,
        0+ member_id: Text,
        /// 0 to join, -1 to leave, -2 to leave for a while as a static member.
        0+ member_epoch: i32,
        0+ endpoint_information_epoch: i32,
        /// `None` here and below: as in the last heartbeat.
        0+ instance_id: Option<Text>,
        0+ rack_id: Option<Text>,
        0+ rebalance_timeout_ms: i32 = -1,
        0+ topology: Nullable<Topology>,
        0+ active_tasks: Option<Vec<TaskIds>>,
        0+ standby_tasks: Option<Vec<TaskIds>>,
        0+ warmup_tasks: Option<Vec<TaskIds>>,
        0+ process_id: Option<Text>,
        0+ user_endpoint: Nullable<Endpoint>,
        0+ client_tags: Option<Vec<KeyValue>>,
        0+ task_offsets: Option<Vec<TaskOffset>>,
        0+ task_end_offsets: Option<Vec<TaskOffset>>,
        0+ shutdown_application: bool,
    }

    Topology {
        0+ epoch: i32,
        0+ subtopologies: Vec<Subtopology>,
    }

    Subtopology {
        0+ subtopology_id: Text,
        0+ source_topics: Vec<Text>,
        0+ source_topic_regex: Vec<Text>,
        0+ state_changelog_topics: Vec<TopicInfo>,
        0+ repartition_sink_topics: Vec<Text>,
        0+ repartition_source_topics: Vec<TopicInfo>,
        0+ copartition_groups: Vec<CopartitionGroup>,
    }

    /// Indexes into the lists of a subtopology.
    CopartitionGroup {
        0+ source_topics: Vec<i16>,
        0+ source_topic_regex: Vec<i16>,
        0+ repartition_source_topics: Vec<i16>,
    }

    TopicInfo {
        0+ name: Text,
        0+ partitions: i32,
        0+ replication_factor: i16,
        0+ topic_configs: Vec<KeyValue>,
    }

    KeyValue {
        0+ key: Text,
        0+ value: Text,
    }

    Endpoint {
        0+ host: Text,
        0+ port: u16,
    }

    TaskIds {
        0+ subtopology_id: Text,
        0+ partitions: Vec<i32>,
    }

    TaskOffset {
        0+ subtopology_id: Text,
        0+ partition: i32,
        0+ offset: i64,
    }

    StreamsGroupHeartbeatResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ member_id: Text,
        0+ member_epoch: i32,
        0+ heartbeat_interval_ms: i32,
        0-0 acceptable_recovery_lag_legacy: i32,
        0+ task_offset_interval_ms: i32,
        1+ acceptable_recovery_lag: i64 = -1,
        0+ status: Vec<Status>,
        /// `None` here and below: as in the last response.
        0+ active_tasks: Option<Vec<TaskIds>>,
        0+ standby_tasks: Option<Vec<TaskIds>>,
        0+ warmup_tasks: Option<Vec<TaskIds>>,
        1+ topology_description_required: bool,
        0+ endpoint_information_epoch: i32,
        0+ partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>>,
    }

    Status {
        0+ status_code: i8,
        0+ status_detail: Text,
    }

    EndpointToPartitions {
        0+ user_endpoint: Endpoint,
        0+ active_partitions: Vec<TopicPartitions>,
        0+ standby_partitions: Vec<TopicPartitions>,
    }

    TopicPartitions {
        0+ topic: Text,
        0+ partitions: Vec<i32>,
    }

    StreamsGroupDescribeRequest {
        0+ group_ids: Vec<Text>,
        0+ include_authorized_operations: bool,
        1+ include_topology_description: bool,
    }

    StreamsGroupDescribeResponse {
        0+ throttle_time_ms: i32,
        0+ groups: Vec<DescribedGroup>,
    }

    DescribedGroup {
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ group_id: Text,
        0+ group_state: Text,
        0+ group_epoch: i32,
        0+ assignment_epoch: i32,
        0+ topology: Nullable<DescribedTopology>,
        0+ members: Vec<DescribedMember>,
        0+ authorized_operations: i32 = i32::MIN,
        /// Always null: the marker of a part that only Kafka's plugins store.
        1+ topology_description: i8 = -1,
        /// 0 if it was not requested, 1 if none is stored.
        1+ topology_description_status: i8,
        1+ assignor_name: Option<Text>,
    }

    DescribedTopology {
        0+ epoch: i32,
        0+ subtopologies: Vec<DescribedSubtopology>,
    }

    DescribedSubtopology {
        0+ subtopology_id: Text,
        0+ source_topics: Vec<Text>,
        0+ repartition_sink_topics: Vec<Text>,
        0+ state_changelog_topics: Vec<TopicInfo>,
        0+ repartition_source_topics: Vec<TopicInfo>,
    }

    DescribedMember {
        0+ member_id: Text,
        0+ member_epoch: i32,
        0+ instance_id: Option<Text>,
        0+ rack_id: Option<Text>,
        0+ client_id: Text,
        0+ client_host: Text,
        0+ topology_epoch: i32,
        0+ process_id: Text,
        0+ user_endpoint: Nullable<Endpoint>,
        0+ client_tags: Vec<KeyValue>,
        0+ task_offsets: Vec<TaskOffset>,
        0+ task_end_offsets: Vec<TaskOffset>,
        0+ assignment: Assignment,
        0+ target_assignment: Assignment,
        0+ is_classic: bool,
    }

    Assignment {
        0+ active_tasks: Vec<TaskIds>,
        0+ standby_tasks: Vec<TaskIds>,
        0+ warmup_tasks: Vec<TaskIds>,
    }

    TopologyDescriptionUpdateRequest {
        0+ group_id: Text,
        0+ member_id: Text,
        0+ topology_epoch: i32,
        0+ topology_description: TopologyDescription,
    }

    TopologyDescription {
        0+ subtopologies: Vec<NodesOfSubtopology>,
        0+ global_stores: Vec<GlobalStore>,
    }

    NodesOfSubtopology {
        0+ subtopology_id: Text,
        0+ nodes: Vec<Node>,
    }

    GlobalStore {
        0+ source: Node,
        0+ processor: Node,
    }

    Node {
        0+ name: Text,
        0+ node_type: i8,
        0+ source_topics: Vec<Text>,
        0+ sink_topic: Option<Text>,
        0+ stores: Vec<Text>,
        0+ successors: Vec<Text>,
    }

    TopologyDescriptionUpdateResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
    }
}
