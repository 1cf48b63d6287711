//! The records of share groups in `__consumer_offsets`. The layouts are our own, because Kafka has
//! their state in another topic; its tools pass them over.

use crate::group_records::RecordedPartitions;
use crate::message::parts;
use crate::{Id, Text};

parts! {
    ShareGroupValue {
        0+ epoch: i32,
        0+ topics: Vec<SubscribedTopic>,
    }

    SubscribedTopic {
        0+ topic_id: Id,
        0+ partition_count: i32,
    }

    ShareMemberValue {
        0+ rack_id: Option<Text>,
        0+ client_id: Text,
        0+ client_host: Text,
        0+ subscribed_topic_names: Vec<Text>,
        0+ takes_all: bool,
        0+ member_epoch: i32,
        0+ previous_member_epoch: i32,
        0+ assigned_partitions: Vec<RecordedPartitions>,
    }

    ShareStateKey {
        0+ group: Text,
        0+ topic_id: Id,
        0+ partition: i32,
    }

    ShareStateValue {
        0+ topic: Text,
        0+ state_epoch: i64,
        0+ leader_epoch: i32,
        0+ serial: i64,
        /// -1 while no start offset is chosen.
        0+ next_offset: i64,
        0+ log_epoch: i32,
        0+ unfinished: Vec<UnfinishedOffsets>,
    }

    UnfinishedOffsets {
        0+ first_offset: i64,
        0+ count: i32,
        0+ delivery_count: i16,
        /// 0 for available, 1 for rejected, 2 for beyond the delivery limit.
        0+ state: i8,
    }
}
