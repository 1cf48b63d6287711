//! What clients ask of a coordinator, and its replies.

use std::time::Duration;

use bytes::Bytes;
use ottla_model::ErrorCode;

use super::record::{ClassicSession, Name, Partitions};

/// Identifies a request, whose reply may come later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplyId(pub u64);

/// Who a member is, for people.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClientName {
    pub id: Name,
    pub host: Name,
}

/// Joins a group of the classic protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Join {
    pub group: Name,
    /// Empty for a new member.
    pub member: Name,
    /// The name of a static member, which keeps its partitions when it restarts.
    pub instance: Option<Name>,
    pub client: ClientName,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    pub protocol_type: Name,
    /// Names and subscriptions, the preferred one first.
    pub protocols: Vec<(Name, Bytes)>,
    /// Whether a new member first gets an id, with which it joins again.
    pub needs_id: bool,
    /// Whether the client understands a leader without an assignment to make.
    pub can_skip: bool,
    pub reason: Option<Name>,
}

/// The place of a member in a generation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Joined {
    pub generation: i32,
    pub protocol_type: Name,
    pub protocol: Option<Name>,
    pub leader: Name,
    pub member: Name,
    /// All members, for the leader.
    pub members: Vec<JoinedMember>,
    /// The leader has no assignment to make.
    pub skip_assignment: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    pub id: Name,
    pub instance: Option<Name>,
    pub subscription: Bytes,
}

/// A refused request to join. A new member may get its id with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinRefused {
    pub code: ErrorCode,
    pub member: Name,
}

/// A member of a generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberRef {
    pub group: Name,
    pub member: Name,
    pub instance: Option<Name>,
    pub generation: i32,
}

/// Asks for a member's assignment, and brings those of all members if it is the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sync {
    pub at: MemberRef,
    pub protocol_type: Option<Name>,
    pub protocol: Option<Name>,
    pub assignments: Vec<(Name, Bytes)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synced {
    pub protocol_type: Name,
    pub protocol: Option<Name>,
    pub assignment: Bytes,
}

/// A member that leaves, by its id or by the name of a static member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leaving {
    pub member: Name,
    pub instance: Option<Name>,
    pub reason: Option<Name>,
}

/// A heartbeat of a member whose partitions the coordinator assigns (KIP-848). `None` means as
/// before.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Beat {
    pub group: Name,
    pub member: Name,
    /// 0 to join, -1 to leave, -2 to leave for a while as a static member.
    pub epoch: i32,
    pub instance: Option<Name>,
    pub rack: Option<Name>,
    pub client: ClientName,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<Vec<Name>>,
    pub regex: Option<Name>,
    pub assignor: Option<Name>,
    /// The partitions that the member has now.
    pub owned: Option<Partitions>,
    /// Present if the member joins by the classic protocol.
    pub classic: Option<ClassicSession>,
    /// Why a broker makes its subscriber leave.
    pub removal: Option<String>,
}

impl Beat {
    /// Whether it has everything that the member knows, because the response to an earlier one may
    /// be lost.
    pub fn is_full(&self) -> bool {
        let has_topics = self.topics.is_some() || self.regex.is_some();
        has_topics && self.owned.is_some() && self.rebalance_timeout_ms.is_some()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Beaten {
    pub member: Name,
    pub epoch: i32,
    /// `None` if it is as before.
    pub assignment: Option<Partitions>,
}

/// Commits offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commit {
    /// The generation of a classic member, or the epoch of another; negative without a group.
    pub at: MemberRef,
    pub offsets: Vec<NewOffset>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewOffset {
    pub topic: Name,
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: Name,
}

/// Partitions by the topic's name.
pub type NamedPartitions = Vec<(Name, Vec<i32>)>;

/// A group, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSummary {
    pub group: Name,
    pub protocol_type: Name,
    pub state: GroupState,
    pub kind: GroupKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupKind {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl GroupKind {
    /// Kafka's name of the type.
    pub fn name(self) -> &'static str {
        match self {
            GroupKind::Classic => "classic",
            GroupKind::Consumer => "consumer",
            GroupKind::Share => "share",
            GroupKind::Streams => "streams",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupState {
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    /// The topics of a streams group are missing or wrongly partitioned.
    NotReady,
    Assigning,
    Reconciling,
    Stable,
    Dead,
}

impl GroupState {
    /// Kafka's name of the state.
    pub fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::NotReady => "NotReady",
            GroupState::Assigning => "Assigning",
            GroupState::Reconciling => "Reconciling",
            GroupState::Stable => "Stable",
            GroupState::Dead => "Dead",
        }
    }
}

/// How many members a group has, and how often it was rebalanced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSize {
    pub group: Name,
    pub state: GroupState,
    pub members: usize,
    /// Rises by one with each rebalance.
    pub epoch: i32,
}

/// A group with its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    pub summary: GroupSummary,
    /// The generation of a classic group.
    pub epoch: i32,
    pub assignment_epoch: i32,
    /// The protocol or assignor in use.
    pub protocol: Name,
    pub members: Vec<MemberDescription>,
    pub history: Vec<HistoryEntry>,
    /// Why a streams group cannot run.
    pub not_ready_reason: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberDescription {
    pub id: Name,
    pub instance: Option<Name>,
    pub rack: Option<Name>,
    pub client: ClientName,
    pub epoch: i32,
    /// The subscription and the assignment of a classic member, as its protocol has them.
    pub subscription: Bytes,
    pub assignment: Bytes,
    pub topics: Vec<Name>,
    pub regex: Option<Name>,
    pub assigned: Partitions,
    pub target: Partitions,
    /// Whether the member uses the classic protocol.
    pub is_classic: bool,
}

/// Something that happened to a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryEntry {
    pub at: ottla_model::TimestampMs,
    /// The generation or epoch to which it led.
    pub epoch: i32,
    pub what: String,
}

/// A reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Joined(Result<Joined, JoinRefused>),
    Synced(Result<Synced, ErrorCode>),
    Done(Result<(), ErrorCode>),
    /// The errors in a result that a step returned to its caller.
    Returned(Vec<ErrorCode>),
}

impl Reply {
    /// Whether it ends a member because of the coordinator's state. After other errors it rejoins.
    pub fn is_fatal(&self) -> bool {
        let is_fatal = |code: &ErrorCode| {
            matches!(
                code,
                ErrorCode::FencedInstanceId
                    | ErrorCode::UnreleasedInstanceId
                    | ErrorCode::GroupMaxSizeReached
                    | ErrorCode::InconsistentGroupProtocol
            )
        };
        match self {
            Reply::Joined(Err(JoinRefused { code, .. }))
            | Reply::Synced(Err(code))
            | Reply::Done(Err(code)) => is_fatal(code),
            Reply::Returned(codes) => codes.iter().any(is_fatal),
            Reply::Joined(Ok(_)) | Reply::Synced(Ok(_)) | Reply::Done(Ok(())) => false,
        }
    }
}

/// The metadata of topics that a coordinator looks at.
pub trait Topics {
    /// The id and the number of partitions.
    fn by_name(&self, name: &str) -> Option<(ottla_model::TopicId, i32)>;

    /// The names that match a regular expression as a whole, or why it is invalid. During a
    /// heartbeat, these are only the topics that its sender may describe.
    fn matching(&self, regex: &str) -> Result<Vec<Name>, String>;

    fn name_of(&self, id: ottla_model::TopicId) -> Option<Name>;
}

/// What a consumer of the classic protocol wants to read, and what it has.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Subscription {
    pub topics: Vec<Name>,
    pub owned: Partitions,
    pub rack: Option<Name>,
}

/// Reads and writes what consumers of the classic protocol tell each other.
pub trait ConsumerFormat {
    /// `None` if the bytes are of another program.
    fn subscription(&self, bytes: &Bytes) -> Option<Subscription>;

    /// The partitions of an assignment; none if the bytes are of another program.
    fn assigned(&self, bytes: &Bytes) -> Partitions;

    fn assignment(&self, partitions: &Partitions) -> Bytes;
}
