//! `Decide`: an admin call that a broker forwards. An error of the request is part of the response.
//! If this controller is not active, the call fails with a gRPC status, and the broker asks another
//! controller.

use std::time::Duration;

use ottla_controller_core::{Reply, Request, handover};
use ottla_model::ErrorCode;
use ottla_model::admin::AdminRequest;
use ottla_model::error::ApiError;
use ottla_proto::v1::decide_response::Response as Answer;
use ottla_proto::{admin, v1};
use tokio::time::{Instant, timeout_at};

use super::{ControllerHandler, DECISION_TIMEOUT, convert, operations};
use crate::active::{Decided, not_active};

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
    let decided = async {
        let image = handler.feed.current().image;
        let asked = admin::decode_request(request, &|it| convert::partition(it, &image))?;
        if let AdminRequest::Drill(request) = &asked {
            operations::check_drill(handler, request).await?;
        }
        let request = Request::Admin(asked.clone());
        let request = match principal.is_empty() {
            true => request,
            false => Request::Authored {
                principal,
                change: Box::new(request),
            },
        };
        // The response must reach the caller within its timeout.
        let deadline = Instant::now() + timeout * 3 / 4;
        let mut decided = handler.decide_by(request, timeout).await?;
        await_handovers(handler, &asked, &mut decided, deadline).await;
        let answer = convert::admin_answer(&asked, &decided.reply)?;
        Ok::<_, ApiError>((answer, decided.offset))
    };
    match decided.await {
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

/// Waits until the leaders have moved that the request replaces.
async fn await_handovers(
    handler: &ControllerHandler,
    request: &AdminRequest,
    decided: &mut Decided,
    deadline: Instant,
) {
    let Reply::Admin(reply) = &mut decided.reply else {
        return;
    };
    let mut feed = handler.feed.subscribe();
    let ended = feed.wait_for(|it| !handover::is_awaited(&it.image, request, reply));
    // After a timeout the reply names the handovers that are left.
    drop(timeout_at(deadline, ended).await);
    let image = handler.feed.current().image;
    handover::correct_reply(&image, request, reply);
    decided.offset = image.offset;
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
