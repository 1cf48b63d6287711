//! `InspectQuorum`: the quorum as this controller sees it.

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::v1;

use super::ControllerHandler;
use super::convert::endpoint_to_wire;
use crate::quorum::MemberView;

/// `NOT_CONTROLLER` if this controller is not part of a quorum yet.
pub fn serve(handler: &ControllerHandler) -> Result<v1::InspectQuorumResponse, ApiError> {
    let view = handler.quorum.view();
    if view.voters.is_empty() || handler.quorum.guard().is_outside() {
        let message = "this controller is not part of the quorum";
        return Err(ApiError::new(ErrorCode::NotController, message));
    }
    let image = handler.feed.current().image;
    let replicas = |members: &[MemberView]| members.iter().map(|it| replica(handler, it)).collect();
    let degraded = handler.decisions.degraded_nodes(&image);
    let degraded = degraded.into_iter().map(|(node, reason)| v1::DegradedNode {
        node_id: node.0,
        reason,
    });
    let quorum = v1::DescribeQuorumResponse {
        cluster_id: image.public_cluster_id(),
        leader_id: view.leader.map(|leader| leader.0),
        leader_epoch: i64::try_from(view.term).unwrap_or(i64::MAX),
        high_watermark: image.offset.0,
        voters: replicas(&view.voters),
        observers: replicas(&view.observers),
        degraded_nodes: degraded.collect(),
        last_known_leader_id: view.last_leader.map(|leader| leader.0),
    };
    Ok(v1::InspectQuorumResponse {
        quorum: Some(quorum),
    })
}

fn replica(handler: &ControllerHandler, member: &MemberView) -> v1::QuorumReplica {
    let timeout = handler.quorum.contact_timeout(member.node_id);
    let certificates = handler.certificates.lock().get(&member.node_id).cloned();
    v1::QuorumReplica {
        node_id: member.node_id.0,
        directory_id: member.directory.to_string(),
        endpoint: Some(endpoint_to_wire(&member.endpoint)),
        log_end: member.log_end,
        lag: member.lag,
        last_contact_ms: member.last_contact_ms,
        contact_timeout_ms: timeout.as_millis().try_into().ok(),
        certificates: certificates.unwrap_or_default(),
    }
}
