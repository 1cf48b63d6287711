//! `AlterQuorum`: passes a change of the controllers' quorum on to the active controller.

use ottla_broker_admin::{Broker, quorum};
use ottla_broker_base::Caller;
use ottla_model::error::ApiError;
use ottla_proto::v1;
use tokio::time::Instant;

pub async fn alter(
    broker: &Broker,
    caller: &Caller,
    deadline: Instant,
    request: v1::AlterQuorumRequest,
) -> Result<v1::AlterQuorumResponse, ApiError> {
    let controllers = quorum::controllers(broker, caller).await?;
    let is_made = !request.validate_only;
    let response = controllers
        .change_quorum(deadline, caller.principal.as_ref(), request)
        .await?;
    if is_made {
        quorum::note_change(caller, &response.steps);
    }
    Ok(response)
}
