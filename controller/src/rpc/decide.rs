//! `Decide`: an admin call that a broker forwards. An error of the request is part of the response.
//! If this controller is not active, the call fails with a gRPC status, and the broker asks another
//! controller.

use std::time::Duration;

use ottla_controller_core::{Reply, Request};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::v1::decide_request::Request as Wire;
use ottla_proto::v1::decide_response::Response as Answer;
use ottla_proto::{access, admin, v1};

use super::{ControllerHandler, DECISION_TIMEOUT, convert};
use crate::active::not_active;

type MakeAnswer = Box<dyn FnOnce(Reply) -> Result<Answer, ApiError> + Send>;

pub async fn serve(
    handler: &ControllerHandler,
    request: v1::DecideRequest,
) -> Result<v1::DecideResponse, ApiError> {
    let v1::DecideRequest {
        timeout_ms,
        request,
        principal,
    } = request;
    let status = *handler.decisions.status().borrow();
    if !status.is_leader {
        return Err(not_active(status));
    }
    let timeout = match timeout_ms {
        0 => DECISION_TIMEOUT,
        millis => Duration::from_millis(u64::from(millis)),
    };
    let decided = match convert(handler, request) {
        Ok((request, make)) => {
            let request = match principal.is_empty() {
                true => request,
                false => Request::Authored {
                    principal,
                    change: Box::new(request),
                },
            };
            let decided = handler.decide_by(request, timeout).await;
            decided.and_then(|decided| Ok((make(decided.reply)?, decided.offset)))
        }
        Err(error) => Err(error),
    };
    match decided {
        Ok((answer, offset)) => Ok(v1::DecideResponse {
            metadata_offset: offset.0,
            response: Some(answer),
            recognizes_repeats: true,
        }),
        Err(error) if is_of_the_controller(error.code) => Err(error),
        Err(error) => Ok(v1::DecideResponse {
            metadata_offset: handler.feed.current().image.offset.0,
            response: Some(Answer::Error((&error).into())),
            recognizes_repeats: true,
        }),
    }
}

/// Whether an error speaks of this controller rather than of the request.
fn is_of_the_controller(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotController
            | ErrorCode::NoControllerQuorum
            | ErrorCode::NodeShuttingDown
            | ErrorCode::ThrottlingQuotaExceeded
    )
}

/// The answer to a request whose reply has no content.
fn done(answer: Answer) -> MakeAnswer {
    Box::new(|reply| convert::done(reply).map(|()| answer))
}

fn convert(
    handler: &ControllerHandler,
    request: Option<Wire>,
) -> Result<(Request, MakeAnswer), ApiError> {
    Ok(match request {
        Some(Wire::CreateTopic(wire)) => {
            let name = wire.name.clone();
            let make: MakeAnswer =
                Box::new(|reply| convert::topic_created(reply, name).map(Answer::CreateTopic));
            (Request::CreateTopic(admin::create_topic(wire)?), make)
        }
        Some(Wire::CreateInternalTopic(wire)) => {
            let name = wire.name.clone();
            let make: MakeAnswer =
                Box::new(|reply| convert::topic_created(reply, name).map(Answer::CreateTopic));
            let wanted = admin::create_internal_topic(wire)?;
            (Request::CreateInternalTopic(wanted), make)
        }
        Some(Wire::AlterTopic(wire)) => {
            let make = done(Answer::AlterTopic(v1::AlterTopicResponse {}));
            (Request::AlterTopic(admin::alter_topic(wire)?), make)
        }
        Some(Wire::AlterCluster(wire)) => {
            let make = done(Answer::AlterCluster(v1::AlterClusterResponse {}));
            (Request::AlterCluster(admin::alter_cluster(wire)), make)
        }
        Some(Wire::AlterGroupConfigs(wire)) => {
            let make = done(Answer::AlterCluster(v1::AlterClusterResponse {}));
            (Request::AlterGroup(admin::alter_group(wire)), make)
        }
        Some(Wire::AlterAccess(wire)) => {
            let make = done(Answer::AlterAccess(v1::AlterAccessResponse {}));
            (Request::AlterAccess(access::changes(wire.changes)?), make)
        }
        Some(Wire::CreatePartitions(wire)) => {
            let make = done(Answer::CreatePartitions(v1::CreatePartitionsResponse {}));
            (
                Request::CreatePartitions(admin::create_partitions(wire)?),
                make,
            )
        }
        Some(Wire::DeleteTopic(wire)) => {
            let make = Box::new(|reply| convert::topic_deleted(reply).map(Answer::DeleteTopic));
            (Request::DeleteTopic(admin::delete_topic(wire)?), make)
        }
        Some(Wire::UnregisterBroker(wire)) => {
            let make = done(Answer::UnregisterBroker(v1::UnregisterBrokerResponse {}));
            let request = admin::unregister_broker(wire);
            (Request::UnregisterBroker(request), make)
        }
        Some(Wire::DrainBroker(wire)) => {
            let make = done(Answer::DrainBroker(v1::DrainBrokerResponse {}));
            (Request::Drain(admin::drain_broker(wire)), make)
        }
        Some(Wire::UpgradeCluster(wire)) => {
            let make = Box::new(|reply| convert::upgraded(reply).map(Answer::UpgradeCluster));
            let validate_only = wire.validate_only;
            (Request::Upgrade { validate_only }, make)
        }
        Some(Wire::ReassignPartitions(wire)) => {
            let make = Box::new(|reply| convert::reassigned(reply).map(Answer::ReassignPartitions));
            (Request::Reassign(admin::reassign(wire)?), make)
        }
        Some(Wire::ElectLeaders(wire)) => {
            let image = handler.feed.current().image;
            let make = Box::new(|reply| convert::elected(reply).map(Answer::ElectLeaders));
            (convert::elect_leaders(wire, &image)?, make)
        }
        None => {
            let message = "the request is empty";
            return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("request"));
        }
    })
}
