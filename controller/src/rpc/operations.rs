//! `CheckStop` and `PlanReassignment`: what the active controller knows about changes of nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use ottla_controller_core::balance::{Move, Planned, Wanted, plan as plan_moves};
use ottla_controller_core::drill::check_quorum;
use ottla_controller_core::stopping::{Voter, obstacles};
use ottla_metadata::MetadataImage;
use ottla_model::drill::DrillRequest;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId, TopicIdPartition};
use ottla_proto::v1;
use ottla_shell::env::spawn_blocking;

use super::ControllerHandler;
use crate::active::not_active;
use crate::quorum::MemberView;

/// The most entries that a controller that is in sync lacks.
const LAG_MAX: i64 = 1_000;
/// How soon a controller must answer to count as running.
const GREET_TIMEOUT: Duration = Duration::from_millis(500);
/// The most partitions of a plan whose request does not say.
const MOVES_MAX: u32 = 1_000_000;

fn check_active(handler: &ControllerHandler) -> Result<(), ApiError> {
    let status = *handler.decisions.status().borrow();
    match status.is_leader {
        true => Ok(()),
        false => Err(not_active(status)),
    }
}

/// Asks a controller whether it runs: its last contact may be that of a process that has ended.
async fn voter(handler: &ControllerHandler, member: &MemberView) -> Voter {
    let node = member.node_id;
    let follows = member.lag.is_some_and(|lag| lag <= LAG_MAX);
    let is_self = handler.quorum.guard().identity().node_id == node;
    Voter {
        node,
        is_current: follows && (is_self || handler.quorum.greet(node, GREET_TIMEOUT).await.is_ok()),
    }
}

/// Refuses a step of a drill that the quorum does not allow.
pub async fn check_drill(
    handler: &ControllerHandler,
    request: &DrillRequest,
) -> Result<(), ApiError> {
    let quorum = handler.quorum.view();
    let voters = join_all(quorum.voters.iter().map(|member| voter(handler, member))).await;
    check_active(handler)?;
    check_quorum(&handler.feed.current().image, &voters, request)
}

pub async fn check_stop(
    handler: &ControllerHandler,
    request: &v1::CheckStopRequest,
) -> Result<v1::CheckStopResponse, ApiError> {
    check_active(handler)?;
    let image = handler.feed.current().image;
    let node = NodeId(request.node_id);
    let quorum = handler.quorum.view();
    let is_controller = quorum.voters.iter().any(|member| member.node_id == node);
    if !is_controller && image.broker(node).is_none() {
        let message = format!("the cluster has no node {node}");
        let error = ApiError::new(ErrorCode::BrokerIdNotRegistered, message);
        return Err(error.in_field("node_id"));
    }
    let voters = quorum.voters.iter().map(|member| voter(handler, member));
    let voters = join_all(voters).await;
    Ok(v1::CheckStopResponse {
        reasons: obstacles(&image, &voters, node),
        is_active_controller: quorum.leader == Some(node),
    })
}

pub async fn plan(
    handler: &ControllerHandler,
    request: v1::PlanReassignmentRequest,
) -> Result<v1::PlanReassignmentResponse, ApiError> {
    check_active(handler)?;
    let image = handler.feed.current().image;
    let without = request.without_brokers.into_iter().map(NodeId);
    let without: BTreeSet<NodeId> = without.collect();
    if let Some(unknown) = without.iter().find(|id| image.broker(**id).is_none()) {
        let message = format!("there is no broker {unknown}");
        let error = ApiError::new(ErrorCode::BrokerIdNotRegistered, message);
        return Err(error.in_field("without_brokers"));
    }
    let sizes = handler.sizes.fresh(&image).await;
    let most = match request.most {
        0 => MOVES_MAX,
        most => most.min(MOVES_MAX),
    };
    let planning = spawn_blocking(move || {
        let wanted = Wanted {
            // Somebody reads this plan, and decides.
            evens_pinned: true,
            evens: !request.only_leaving,
            bytes_of: &|id| sizes.get(&id).copied().unwrap_or(0),
            without: &without,
            most: most as usize,
        };
        to_wire(&image, plan_moves(&image, &wanted))
    });
    planning.await.map_err(|error| {
        let message = format!("the plan could not be made: {error}");
        ApiError::new(ErrorCode::UnknownServerError, message)
    })
}

fn to_wire(image: &MetadataImage, planned: Planned) -> v1::PlanReassignmentResponse {
    let moves = planned.moves.iter().map(|it| planned_move(image, it));
    let stuck = planned.stuck.iter().map(|id| named(image, *id));
    v1::PlanReassignmentResponse {
        moves: moves.collect(),
        stuck: stuck.collect(),
    }
}

fn planned_move(image: &MetadataImage, planned: &Move) -> v1::PlannedMove {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    v1::PlannedMove {
        partition: Some(named(image, planned.id)),
        from: ids(&planned.from),
        to: ids(&planned.to),
        bytes: planned.bytes,
    }
}

fn named(image: &MetadataImage, id: TopicIdPartition) -> v1::TopicPartition {
    let topic = image.topic(id.topic).map(|topic| topic.name.to_string());
    v1::TopicPartition {
        topic: topic.unwrap_or_default(),
        topic_id: Bytes::copy_from_slice(id.topic.as_bytes()),
        partition: id.partition.0,
    }
}
