//! Requests to the active controller, and its replies.

use std::collections::BTreeMap;

use ottla_metadata::{Cause, Endpoint, Predecessor, QuorumChanged};
use ottla_model::admin::{AdminReply, AdminRequest};
use ottla_model::error::ApiError;
use ottla_model::{
    BrokerEpoch, ClusterId, DirectoryId, IncarnationId, LeaderEpoch, NodeId, PartitionEpoch,
    ProducerId, TopicIdPartition,
};

use crate::best_log::LogSurvey;

/// A request for a decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Founds the cluster, once every configured controller is present and empty.
    Found {
        cluster_id: ClusterId,
    },
    /// Records that this controller became active. Its first request.
    Activate {
        controller: NodeId,
        activation_id: u64,
        predecessor: Option<Predecessor>,
    },
    RegisterController(RegisterController),
    RegisterBroker(RegisterBroker),
    /// Fences a broker at once, because a probe found that its process ended.
    Fence {
        broker: NodeId,
        broker_epoch: BrokerEpoch,
        cause: Cause,
    },
    /// Unfences a broker that has applied its own registration and is ready.
    Unfence {
        broker: NodeId,
        broker_epoch: BrokerEpoch,
    },
    /// Moves leaderships off a broker that shuts down. May be repeated for leaderships that could
    /// not be moved before.
    BeginControlledShutdown {
        broker: NodeId,
        broker_epoch: BrokerEpoch,
    },
    /// A change that a client or the balancer requests.
    Admin(AdminRequest),
    /// A change that a user makes, as `User:NAME`.
    Authored {
        principal: String,
        change: Box<Request>,
    },
    AlterPartitions(AlterPartitions),
    ReportDamage(ReportDamage),
    /// Elects leaders by what the replicas of partitions without one have answered.
    CompareLogs(Vec<LogSurvey>),
    /// Adds a controller to the quorum, or removes it. The shell has checked the change with
    /// [`crate::quorum::plan`].
    ChangeQuorum(QuorumChanged),
    /// Gives a broker its next block of producer ids (KIP-730).
    AllocateProducerIds {
        broker: NodeId,
        broker_epoch: BrokerEpoch,
    },
}

impl From<AdminRequest> for Request {
    fn from(request: AdminRequest) -> Request {
        Request::Admin(request)
    }
}

/// Registers the endpoint of a controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterController {
    pub controller: NodeId,
    pub directory: DirectoryId,
    pub internal_endpoint: Endpoint,
    pub version: String,
}

/// Registers a broker process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterBroker {
    /// The cluster that the broker's directory belongs to.
    pub cluster_id: ClusterId,
    pub broker: NodeId,
    pub incarnation: IncarnationId,
    pub directory: DirectoryId,
    pub client_endpoint: Endpoint,
    pub internal_endpoint: Endpoint,
    pub rack: Option<String>,
    pub version: String,
    /// The advertised addresses of its named listeners.
    pub listeners: BTreeMap<String, Endpoint>,
    /// The settings of the cluster that its configuration has.
    pub static_configs: BTreeMap<String, String>,
    /// The epoch under which the broker last stopped cleanly, if it found its logs as they were
    /// then.
    pub previous_broker_epoch: Option<BrokerEpoch>,
    /// The last epoch that this directory recorded, before anything was done under it. If the
    /// broker was unfenced under a later epoch, the directory is an older copy.
    pub last_broker_epoch: Option<BrokerEpoch>,
}

/// A leader proposes new in-sync replicas (AlterPartition v3, KIP-497 and KIP-903).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterPartitions {
    pub broker: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub changes: Vec<AlterPartition>,
}

/// A broker found stored data damaged and set it aside. These replicas are lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportDamage {
    pub broker: NodeId,
    pub broker_epoch: BrokerEpoch,
    /// `None` means every replica of the broker.
    pub partitions: Option<Vec<TopicIdPartition>>,
    /// The replicas may come back, so one that is the last of its partition stays.
    pub is_offline: bool,
}

/// The proposal for one partition: a compare-and-set on its epochs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterPartition {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// The replicas to be in sync, each with the broker epoch the leader knows it by. One other
    /// replica alone is a follower with committed records that the leader lacks; it is to lead.
    pub isr: Vec<(NodeId, BrokerEpoch)>,
    /// The in-sync replicas have every record that the leader has acknowledged.
    pub completes_handover: bool,
}

/// The reply to a request. It holds once the records of the decision are committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Done,
    BrokerRegistered {
        broker_epoch: BrokerEpoch,
        /// The epoch under which the broker served last, if its directory is an older copy that
        /// knows nothing of it. Its replicas have left every ISR and refill.
        outdated: Option<BrokerEpoch>,
        /// Another broker that advertises the same address to clients. Both did so before this
        /// registration.
        same_address_as: Option<NodeId>,
        /// Its static settings that are not in effect because most brokers differ: `name=value`.
        outvoted: Vec<String>,
    },
    /// The reply to [`Request::Admin`].
    Admin(AdminReply),
    /// One answer per proposal, in order.
    PartitionsAltered(Vec<Result<(), ApiError>>),
    /// The ids from `first` on, `count` of them.
    ProducerIds {
        first: ProducerId,
        count: i64,
    },
}
