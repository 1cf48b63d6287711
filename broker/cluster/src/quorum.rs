//! The state of the controllers' quorum.

use ottla_access::Principal;
use ottla_metadata::Endpoint;
use ottla_model::error::ApiError;
use ottla_model::{DirectoryId, NodeId};
use ottla_proto::v1;
use tokio::time::Instant;

use super::controllers::{ControllerClient, Controllers};

/// The quorum as a controller describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    pub cluster_id: String,

    /// `None` while no controller is active.
    pub leader: Option<i32>,
    pub leader_epoch: i64,
    /// The metadata offset up to which records are committed.
    pub high_watermark: i64,
    pub voters: Vec<QuorumReplica>,
    pub observers: Vec<QuorumReplica>,
}

/// A controller of the quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumReplica {
    pub node: i32,
    pub directory: DirectoryId,
    pub host: String,
    pub port: u16,
    /// The high watermark less the Raft entries that it lacks; -1 if that is unknown. Kafka's
    /// clients compare the two, and an entry has several offsets.
    pub log_end: i64,
    /// Milliseconds since the leader last heard from it, if that is known.
    pub silent_ms: Option<i64>,
}

impl QuorumReplica {
    fn new(wire: v1::QuorumReplica, high_watermark: i64) -> QuorumReplica {
        let endpoint = wire.endpoint.unwrap_or_default();
        QuorumReplica {
            node: wire.node_id,
            directory: wire.directory_id.parse().unwrap_or(DirectoryId::ZERO),
            host: endpoint.host,
            port: u16::try_from(endpoint.port).unwrap_or_default(),
            log_end: wire.lag.map_or(-1, |lag| (high_watermark - lag).max(0)),
            silent_ms: wire.last_contact_ms,
        }
    }
}

/// A controller that is to get a vote, with its internal address, or to lose it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VoterChange {
    Add(NodeId, Endpoint),
    Remove(NodeId),
}

impl From<VoterChange> for v1::AlterQuorumRequest {
    fn from(change: VoterChange) -> v1::AlterQuorumRequest {
        use v1::alter_quorum_request::Change;
        let change = match change {
            VoterChange::Add(node, Endpoint { host, port }) => Change::Add(v1::AddController {
                node_id: node.0,
                endpoint: Some(v1::Endpoint {
                    host,
                    port: port.into(),
                }),
            }),
            VoterChange::Remove(node) => Change::Remove(v1::RemoveController {
                node_id: node.0,
                force: false,
            }),
        };
        v1::AlterQuorumRequest {
            change: Some(change),
            validate_only: false,
        }
    }
}

impl Controllers {
    /// Has the active controller change the quorum.
    pub async fn change_quorum(
        &self,
        deadline: Instant,
        author: Option<&Principal>,
        request: v1::AlterQuorumRequest,
    ) -> Result<v1::AlterQuorumResponse, ApiError> {
        let author = author.filter(|it| !it.is_anonymous());
        let request = v1::ChangeQuorumRequest {
            request: Some(request),
            principal: author.map_or_else(String::new, ToString::to_string),
        };
        let change = |mut client: ControllerClient| {
            let request = request.clone();
            async move { client.change_quorum(request).await }
        };
        let response = self.call(deadline, change).await?.into_inner().response;
        Ok(response.unwrap_or_default())
    }

    /// The state of the quorum.
    pub async fn quorum(&self, deadline: Instant) -> Result<Quorum, ApiError> {
        self.inspect_quorum(deadline).await.map(Quorum::from)
    }
}

impl From<v1::DescribeQuorumResponse> for Quorum {
    fn from(wire: v1::DescribeQuorumResponse) -> Quorum {
        let replica = |it| QuorumReplica::new(it, wire.high_watermark);
        let replicas = |all: Vec<v1::QuorumReplica>| all.into_iter().map(replica).collect();
        Quorum {
            cluster_id: wire.cluster_id,
            leader: wire.leader_id,
            leader_epoch: wire.leader_epoch,
            high_watermark: wire.high_watermark,
            voters: replicas(wire.voters),
            observers: replicas(wire.observers),
        }
    }
}
