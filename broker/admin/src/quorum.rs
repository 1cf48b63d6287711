//! Who may change the controllers' quorum. The active controller makes the changes.

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::controllers::Controllers;
use ottla_broker_cluster::quorum::VoterChange;
use ottla_broker_service::audit::audit;
use ottla_model::error::ApiError;
use tokio::time::Instant;

use super::Broker;

/// The controllers, for somebody who may change the quorum.
pub async fn controllers<'a>(
    broker: &'a Broker,
    caller: &Caller,
) -> Result<&'a Controllers, ApiError> {
    broker
        .permit_confirmed(caller, Operation::Alter, Resource::cluster())
        .await?;
    Ok(&broker.controllers)
}

/// Adds or removes a voter.
pub async fn change(
    broker: &Broker,
    caller: &Caller,
    deadline: Instant,
    change: VoterChange,
) -> Result<(), ApiError> {
    let author = caller.principal.as_ref();
    let changed = controllers(broker, caller)
        .await?
        .change_quorum(deadline, author, change.into());
    note_change(caller, &changed.await?.steps);
    Ok(())
}

/// Writes a change to the audit log. One that had nothing left to do is none.
pub fn note_change(caller: &Caller, steps: &[String]) {
    if !steps.is_empty() {
        let change = steps.join("; ");
        audit!(caller, change, "changed");
    }
}
