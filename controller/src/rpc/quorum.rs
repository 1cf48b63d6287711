//! `ChangeQuorum`: adds or removes a controller, or hands over the active role. Only the wish is
//! decided here. The active controller's task of the quorum's admission carries it out.

use std::sync::Arc;
use std::time::Duration;

use ottla_controller_core::quorum::{Absent, Facts, Found, Plan, Wanted, plan};
use ottla_controller_core::{RegisterController, Request};
use ottla_metadata::{Endpoint, QuorumChanged};
use ottla_model::error::ApiError;
use ottla_model::{DirectoryId, ErrorCode, NodeId};
use ottla_proto::v1;
use ottla_proto::v1::alter_quorum_request::Change;
use ottla_shell::tasks::Task;
use tonic::{Code, Status};

use super::{ControllerHandler, DECISION_TIMEOUT, convert};
use crate::active::not_active;

/// How long a controller that is to be added may take to answer.
const GREET_TIMEOUT: Duration = Duration::from_secs(1);

pub async fn serve(
    handler: &ControllerHandler,
    request: v1::ChangeQuorumRequest,
) -> Result<v1::ChangeQuorumResponse, ApiError> {
    let members = handler.quorum.members().await;
    let status = *handler.decisions.status().borrow();
    if !status.is_leader {
        return Err(not_active(status));
    }
    let v1::ChangeQuorumRequest { request, principal } = request;
    let request = request.unwrap_or_default();
    let wanted = wanted(request.change)?;
    let found = match &wanted {
        Wanted::Add {
            controller,
            endpoint,
        } => Some(find(handler, *controller, endpoint).await),
        Wanted::Remove { .. } | Wanted::StepDown { .. } => None,
    };
    let facts = Facts {
        image: &handler.feed.current().image,
        active: handler.quorum.guard().identity().node_id,
        members: &members,
        found: found.as_ref(),
    };
    let plan = plan(facts, &wanted)?;
    let response = v1::AlterQuorumResponse {
        steps: plan.steps.clone(),
        warnings: plan.warnings.clone(),
        voters: plan.voters.iter().map(|id| id.0).collect(),
    };
    if !request.validate_only {
        let me = facts.active;
        if plan.record == Some((me, None)) {
            // The next active controller records the removal, so that brokers never look for the
            // active one among those that were removed.
            hand_over(handler, None).await;
            return Err(not_active(*handler.decisions.status().borrow()));
        }
        carry_out(handler, plan, &wanted, found, principal).await?;
    }
    Ok(v1::ChangeQuorumResponse {
        response: Some(response),
    })
}

async fn carry_out(
    handler: &ControllerHandler,
    plan: Plan,
    wanted: &Wanted,
    found: Option<Result<Found, Absent>>,
    principal: String,
) -> Result<(), ApiError> {
    if let Some((controller, endpoint)) = plan.record {
        let change = Request::ChangeQuorum(QuorumChanged {
            controller,
            endpoint: endpoint.clone(),
        });
        let change = match principal.is_empty() {
            true => change,
            false => Request::Authored {
                principal,
                change: Box::new(change),
            },
        };
        handler.decide_by(change, DECISION_TIMEOUT).await?;
        if let (Some(internal_endpoint), Some(Ok(found))) = (endpoint, found) {
            let register = Request::RegisterController(RegisterController {
                controller,
                directory: found.directory,
                internal_endpoint,
                version: found.version,
            });
            handler.decide_by(register, DECISION_TIMEOUT).await?;
        }
    }
    if let Wanted::StepDown { to, .. } = *wanted
        && plan.hands_over
    {
        hand_over(handler, to).await;
    }
    Ok(())
}

/// Hands over the active role. It goes on if the caller leaves.
async fn hand_over(handler: &ControllerHandler, to: Option<NodeId>) {
    let quorum = Arc::clone(&handler.quorum);
    let handing_over = Task::finite(
        "controller-handover",
        async move { quorum.hand_over(to).await },
    )
    .start();
    drop(handing_over.await);
}

fn wanted(change: Option<Change>) -> Result<Wanted, ApiError> {
    Ok(match change {
        Some(Change::Add(wire)) => Wanted::Add {
            controller: node(wire.node_id)?,
            endpoint: convert::endpoint(wire.endpoint, "endpoint")?,
        },
        Some(Change::Remove(wire)) => Wanted::Remove {
            controller: node(wire.node_id)?,
            force: wire.force,
        },
        Some(Change::StepDown(wire)) => Wanted::StepDown {
            controller: node(wire.node_id)?,
            to: wire.to.map(node).transpose()?,
        },
        None => {
            let message = "the request names no change that this version knows";
            return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("change"));
        }
    })
}

fn node(id: i32) -> Result<NodeId, ApiError> {
    if id < 0 {
        let message = format!("{id} is not a node id");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("node_id"));
    }
    Ok(NodeId(id))
}

/// The controller that answers at an endpoint, or why none does.
async fn find(
    handler: &ControllerHandler,
    controller: NodeId,
    endpoint: &Endpoint,
) -> Result<Found, Absent> {
    let greeted = handler.quorum.greet_at(controller, endpoint, GREET_TIMEOUT);
    let answer = greeted.await.map_err(|status| absent(&status))?;
    let directory = DirectoryId::from_slice(&answer.directory_id);
    let image = handler.feed.current().image;
    let is_misconfigured = answer.cluster_id.is_empty()
        && image
            .check_configured_id(&answer.configured_cluster_id)
            .is_err();
    Ok(Found {
        node: NodeId(answer.node_id),
        directory: directory.ok_or(Absent::Other)?,
        cluster_id: if is_misconfigured {
            answer.configured_cluster_id
        } else {
            answer.cluster_id
        },
        has_state: answer.has_state,
        version: answer.version,
    })
}

/// What a failed greeting says about what is at an endpoint.
fn absent(status: &Status) -> Absent {
    // Servers of other protocols, such as SSH or HTTP/1, and those that do not speak gRPC.
    let foreign = ["h2 protocol error", "grpc-status header missing"];
    let text = status.message();
    match status.code() {
        Code::Unimplemented => Absent::Other,
        Code::Cancelled | Code::DeadlineExceeded => Absent::Silent("no answer in time".to_owned()),
        _ if foreign.iter().any(|part| text.contains(part)) => Absent::Other,
        _ => Absent::Silent(text.to_owned()),
    }
}
