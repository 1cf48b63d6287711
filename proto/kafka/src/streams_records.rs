//! The records of streams groups in `__consumer_offsets`, in Kafka's layout. Tags from 1000 on are
//! our own. The values of topologies and target assignments are laid out as in the messages.

use bytes::Bytes;

use crate::codec::Wire;
use crate::group_records::{
    CONSUMER, EpochValue, GroupKey, KEY, MemberKey, read_value, value, written,
};
use crate::message::parts;
use crate::messages::streams_groups::{Assignment, Endpoint, KeyValue, Topology};
use crate::reader::{DecodeError, Reader};
use crate::{Nullable, Text};

parts! {
    /// `task_counts` is null unless the topics are ready. It stands in for `metadata_hash`.
    StreamsGroupValue {
        0+ epoch: i32,
        0+ metadata_hash: i64,
        tag 1000, 0+ task_counts: Option<Vec<TaskCount>>,
        tag 1001, 0+ standby_replicas: i32,
        tag 1002, 0+ shutdown_member_id: Option<Text>,
    }

    TaskCount {
        0+ subtopology_id: Text,
        0+ count: i32,
    }

    StreamsMemberValue {
        0+ instance_id: Option<Text>,
        0+ rack_id: Option<Text>,
        0+ client_id: Text,
        0+ client_host: Text,
        0+ rebalance_timeout_ms: i32,
        0+ topology_epoch: i32,
        0+ process_id: Text,
        0+ user_endpoint: Nullable<Endpoint>,
        0+ client_tags: Vec<KeyValue>,
    }

    CurrentTasksValue {
        0+ member_epoch: i32,
        0+ previous_member_epoch: i32,
        0+ state: i8,
        0+ active_tasks: Vec<RecordedTasks>,
        0+ standby_tasks: Vec<RecordedTasks>,
        0+ warmup_tasks: Vec<RecordedTasks>,
        0+ active_tasks_pending_revocation: Vec<RecordedTasks>,
        0+ standby_tasks_pending_revocation: Vec<RecordedTasks>,
        0+ warmup_tasks_pending_revocation: Vec<RecordedTasks>,
    }

    RecordedTasks {
        0+ subtopology_id: Text,
        0+ partitions: Vec<i32>,
        tag 0, 0+ assignment_epochs: Vec<i32>,
    }
}

/// A missing value deletes.
#[derive(Debug, Clone, PartialEq)]
pub enum StreamsGroupRecord {
    Group(GroupKey, Option<StreamsGroupValue>),
    Member(MemberKey, Option<StreamsMemberValue>),
    TargetEpoch(GroupKey, Option<EpochValue>),
    Target(MemberKey, Option<Assignment>),
    Current(MemberKey, Option<CurrentTasksValue>),
    Topology(GroupKey, Option<Topology>),
}

fn encoded<T: Wire>(kind: i16, key: &impl Wire, it: &Option<T>) -> (Bytes, Option<Bytes>) {
    (written(kind, KEY, key), value(CONSUMER, it.as_ref()))
}

impl StreamsGroupRecord {
    pub(crate) fn encode(&self) -> (Bytes, Option<Bytes>) {
        match self {
            Self::Group(key, it) => encoded(17, key, it),
            Self::Member(key, it) => encoded(19, key, it),
            Self::TargetEpoch(key, it) => encoded(20, key, it),
            Self::Target(key, it) => encoded(21, key, it),
            Self::Current(key, it) => encoded(22, key, it),
            Self::Topology(key, it) => encoded(23, key, it),
        }
    }

    /// `None` for a record of another kind.
    pub(crate) fn decode(
        kind: i16,
        key: &mut Reader,
        value: Option<&Bytes>,
    ) -> Result<Option<StreamsGroupRecord>, DecodeError> {
        Ok(Some(match kind {
            17 => Self::Group(Wire::read(key, KEY)?, read_value(value, 0)?),
            19 => Self::Member(Wire::read(key, KEY)?, read_value(value, 0)?),
            20 => Self::TargetEpoch(Wire::read(key, KEY)?, read_value(value, 0)?),
            21 => Self::Target(Wire::read(key, KEY)?, read_value(value, 0)?),
            22 => Self::Current(Wire::read(key, KEY)?, read_value(value, 0)?),
            23 => Self::Topology(Wire::read(key, KEY)?, read_value(value, 0)?),
            _ => return Ok(None),
        }))
    }
}
