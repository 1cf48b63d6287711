//! `ConsumerGroupHeartbeat`, the protocol of groups whose brokers assign the partitions (KIP-848).

use crate::message::{api, parts};
use crate::{Id, Nullable, Text};

api!(68, flexible 0+, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse);

parts! {
    ConsumerGroupHeartbeatRequest {
        0+ group_id: Text,
        0+ member_id: Text,
        /// 0 to join, -1 to leave, -2 to leave for a while as a static member.
        0+ member_epoch: i32,
        0+ instance_id: Option<Text>,
        0+ rack_id: Option<Text>,
        0+ rebalance_timeout_ms: i32 = -1,
        /// `None` here and below: as in the last heartbeat.
        0+ subscribed_topic_names: Option<Vec<Text>>,
        1+ subscribed_topic_regex: Option<Text>,
        0+ server_assignor: Option<Text>,
        0+ topic_partitions: Option<Vec<TopicPartitions>>,
    }

    TopicPartitions {
        0+ topic_id: Id,
        0+ partitions: Vec<i32>,
    }

    ConsumerGroupHeartbeatResponse {
        0+ throttle_time_ms: i32,
        0+ error_code: i16,
        0+ error_message: Option<Text>,
        0+ member_id: Option<Text>,
        0+ member_epoch: i32,
        0+ heartbeat_interval_ms: i32,
        /// `None`: as in the last response.
        0+ assignment: Nullable<Assignment>,
    }

    Assignment {
        0+ topic_partitions: Vec<TopicPartitions>,
    }
}
