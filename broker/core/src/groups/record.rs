//! What a coordinator writes to its log. Each record replaces what an earlier one with the same key
//! said, so that the log can be compacted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_model::batch::Ending;
use ottla_model::{ProducerId, TimestampMs, TopicId};

use super::request::HistoryEntry;
use super::share::ShareRecord;

/// The name of a group, a member or a topic.
pub type Name = Arc<str>;

/// Partitions by topic. No set is empty.
pub type Partitions = BTreeMap<TopicId, BTreeSet<i32>>;

/// A change of a coordinator's state. A missing value deletes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// An offset that a group committed.
    Offset {
        group: Name,
        topic: Name,
        partition: i32,
        value: Option<CommittedOffset>,
    },
    /// An offset that counts once the producer's transaction is committed.
    Unstable {
        producer: ProducerId,
        group: Name,
        topic: Name,
        partition: i32,
        value: CommittedOffset,
    },
    /// The transaction of a producer ended.
    Ended {
        producer: ProducerId,
        ending: Ending,
    },
    /// A group of the classic protocol.
    Classic {
        group: Name,
        value: Option<ClassicValue>,
    },
    /// The epoch of a group whose partitions the coordinator assigns.
    Epoch {
        group: Name,
        epoch: Option<i32>,
    },
    Member {
        group: Name,
        member: Name,
        value: Option<MemberValue>,
    },
    /// The epoch for which the target assignments were computed.
    TargetEpoch {
        group: Name,
        epoch: Option<i32>,
    },
    /// The partitions that a member is to have.
    Target {
        group: Name,
        member: Name,
        value: Option<Partitions>,
    },
    /// The partitions that a member has.
    Current {
        group: Name,
        member: Name,
        value: Option<CurrentValue>,
    },
    /// Something that happened to a group, for people. Later events use its place again.
    Event {
        group: Name,
        place: i32,
        value: Option<HistoryEntry>,
    },
    Share {
        group: Name,
        record: ShareRecord,
    },
}

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: i64,
    /// The leader epoch of the last consumed record; -1 if unknown.
    pub leader_epoch: i32,
    pub metadata: Name,
    pub committed_at: TimestampMs,
    /// `None` in records from before feature level 3.
    pub topic_id: Option<TopicId>,
}

/// How far the rebalance of a classic group is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ClassicPhase {
    /// The group is stable or empty.
    #[default]
    Complete,
    Joining,
    Syncing,
}

/// A group of the classic protocol when its phase began.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClassicValue {
    pub protocol_type: Name,
    pub generation: i32,
    pub phase: ClassicPhase,
    pub protocol: Option<Name>,
    pub leader: Option<Name>,
    /// When the group became empty or stable.
    pub since: TimestampMs,
    pub members: Vec<ClassicMemberValue>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMemberValue {
    pub id: Name,
    pub instance: Option<Name>,
    pub client: Name,
    pub host: Name,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// Names and subscriptions, the preferred one first.
    pub protocols: Vec<(Name, Bytes)>,
    pub assignment: Bytes,
}

impl ClassicMemberValue {
    /// The subscription for the group's protocol.
    pub fn subscription(&self, protocol: Option<&Name>) -> Bytes {
        let found = self
            .protocols
            .iter()
            .find(|(name, _)| Some(name) == protocol);
        found.map(|(_, it)| it.clone()).unwrap_or_default()
    }
}

/// What a member of a group whose partitions the coordinator assigns says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberValue {
    pub instance: Option<Name>,
    pub rack: Option<Name>,
    pub client: Name,
    pub host: Name,
    pub topics: BTreeSet<Name>,
    /// A regular expression of topics.
    pub regex: Option<Name>,
    /// The topics that match `regex` and that the member's ACLs let it describe. `None` without
    /// `regex`, and in records from before feature level 3.
    pub matched: Option<BTreeSet<Name>>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<Name>,
    /// Present for a member of the classic protocol.
    pub classic: Option<ClassicSession>,
}

/// What a member of the classic protocol brings to a group whose partitions the coordinator
/// assigns.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClassicSession {
    pub session_timeout_ms: i32,
    /// Names and subscriptions, the preferred one first.
    pub protocols: Vec<(Name, Bytes)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CurrentValue {
    /// -2 while a static member is away.
    pub epoch: i32,
    pub previous_epoch: i32,
    pub assigned: Partitions,
    /// Partitions that the member still has to give up.
    pub revoking: Partitions,
    /// The member epoch in which each partition was assigned, if that is not `epoch`.
    pub assignment_epochs: BTreeMap<(TopicId, i32), i32>,
}

impl CurrentValue {
    /// The member epoch since which the member has one of its partitions.
    pub fn assignment_epoch(&self, topic: TopicId, partition: i32) -> i32 {
        self.assignment_epochs
            .get(&(topic, partition))
            .copied()
            .unwrap_or(self.epoch)
    }
}
