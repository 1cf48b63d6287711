//! Changes of the cluster that clients request. Brokers forward them to the active controller,
//! which decides them.

use ottla_access::AccessChange;

use crate::backup::BackupRequest;
use crate::drill::DrillRequest;
use crate::error::ApiError;
use crate::mirror::MirrorRequest;
use crate::name::TopicName;
use crate::tier::TierRequest;
use crate::{NodeId, TopicId, TopicIdPartition};

/// A change of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdminRequest {
    CreateTopic(CreateTopic),
    /// Creates a topic for the brokers' own records.
    CreateInternalTopic(TopicName),
    AlterTopic(AlterTopic),
    AlterCluster(AlterCluster),
    AlterBroker(AlterBroker),
    AlterReplicationFactor(AlterReplicationFactor),
    AlterGroup(AlterGroup),
    CreatePartitions(CreatePartitions),
    DeleteTopic(DeleteTopic),
    UnregisterBroker(UnregisterBroker),
    DrainBroker(DrainBroker),
    ElectLeaders(ElectLeaders),
    /// Moves partitions to other brokers, or cancels that.
    Reassign(Vec<Reassign>),
    /// Changes permissions, credentials and quotas: all or none.
    AlterAccess(Vec<AccessChange>),
    /// Raises the feature level of the cluster, or only shows what that would change.
    Upgrade {
        validate_only: bool,
    },
    Drill(DrillRequest),
    Mirror(MirrorRequest),
    Tier(TierRequest),
    Backup(BackupRequest),
}

/// The result of a change. It holds once the change is committed. With `validate_only`, it says
/// what would have changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdminReply {
    Done,
    TopicCreated(TopicCreated),
    TopicDeleted(TopicId),
    Elected(Elected),
    /// One answer per partition, in order. A partition moves once its new replicas are in sync.
    Reassigned(Vec<Result<(), ApiError>>),
    Upgraded(Upgraded),
}

/// The feature level of the cluster before and after an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upgraded {
    pub before: u16,
    pub level: u16,
    /// What it makes possible.
    pub gains: Vec<String>,
}

/// A topic that was created, or, if the request was only checked, that would have been.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicCreated {
    pub topic: TopicId,
    pub partitions: i32,
    pub replication_factor: i32,
}

/// Creates a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTopic {
    pub name: TopicName,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    /// The replicas of each partition, if the caller chooses them.
    pub assignments: Vec<Vec<NodeId>>,
    pub configs: Vec<(String, String)>,
    /// Only check the request.
    pub validate_only: bool,
    /// Identifies the call. The caller uses the same id when it repeats a call without a response.
    pub request_id: Option<u64>,
}

/// Changes a topic's settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterTopic {
    pub name: TopicName,
    pub set: Vec<(String, String)>,
    /// Settings to reset to their defaults.
    pub unset: Vec<String>,
    pub validate_only: bool,
}

/// Changes settings of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterCluster {
    pub set: Vec<(String, String)>,
    /// Settings to reset to their defaults.
    pub unset: Vec<String>,
    pub validate_only: bool,
}

/// Changes the settings of a consumer group, which need not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterGroup {
    pub group: String,
    pub set: Vec<(String, String)>,
    /// Settings to reset to their defaults.
    pub unset: Vec<String>,
    pub validate_only: bool,
}

/// Adds partitions to a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatePartitions {
    pub name: TopicName,
    /// The number of partitions afterwards.
    pub total: i32,
    /// The replicas of each new partition, if the caller chooses them.
    pub assignments: Vec<Vec<NodeId>>,
    pub validate_only: bool,
    /// Set for a repeated call: the number of partitions before the first attempt.
    pub repeated_from: Option<i32>,
}

/// Deletes a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopic {
    pub name: TopicName,
    /// If given, the topic of that name must have this id.
    pub topic: Option<TopicId>,
    /// Set for a repeated call: the id of the topic before the first attempt.
    pub repeated_for: Option<TopicId>,
}

/// Elects leaders (KIP-460).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElectLeaders {
    /// `None` means all.
    pub partitions: Option<Vec<TopicIdPartition>>,
    /// Gives partitions without a leader to any living replica, although records may be lost.
    /// Otherwise leadership returns to the preferred replicas.
    pub unclean: bool,
}

/// The result of elections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Elected {
    /// The number of leaders that changed.
    pub count: i32,
    /// One result for each partition that was named. Of all partitions, only those that needed an
    /// election.
    pub partitions: Vec<Election>,
}

/// The election of one partition's leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Election {
    pub id: TopicIdPartition,
    pub result: Result<(), ApiError>,
}

/// Changes settings of a single broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterBroker {
    pub broker: NodeId,
    pub set: Vec<(String, String)>,
    /// Settings to return to the cluster's values.
    pub unset: Vec<String>,
    pub validate_only: bool,
}

/// Reassigns the partitions of a topic to have this many replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterReplicationFactor {
    pub name: TopicName,
    pub replication_factor: i32,
}

/// The brokers that are to have a partition (KIP-455).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassign {
    pub id: TopicIdPartition,
    /// The first is to lead. `None` cancels the reassignment that is in progress.
    pub replicas: Option<Vec<NodeId>>,
    pub chosen: Chosen,
}

/// Who has chosen the replicas of a reassignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chosen {
    /// A client. That pins the partition: the balancer leaves it alone.
    ByHand,
    /// A client that leaves the partition to the balancer afterwards.
    ByHandUnpinned,
    ByBalancer,
}

impl Chosen {
    pub fn by_hand(unpins: bool) -> Chosen {
        if unpins {
            Chosen::ByHandUnpinned
        } else {
            Chosen::ByHand
        }
    }
}

/// Moves all replicas of a broker away, or lets it have some again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DrainBroker {
    pub broker: NodeId,
    pub drains: bool,
}

/// Removes a broker from the cluster permanently (Kafka's UnregisterBroker, KIP-631).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnregisterBroker {
    pub broker: NodeId,
    /// Also if partitions have replicas on it.
    pub force: bool,
}
