//! Permissions, credentials and quotas: changes them, shows them, and explains decisions.

use std::net::IpAddr;
use std::sync::Arc;

use ottla_access::{
    Access, AccessChange, Asker, Because, Decision, Operation, Principal, Resource,
};
use ottla_broker_base::Caller;
use ottla_model::ErrorCode;
use ottla_model::admin::AdminRequest;
use ottla_model::error::ApiError;
use tokio::time::Instant;

use super::admin::change_permitted;
use super::audit::audit;
use crate::BrokerContext;

/// A part of what the cluster stores about access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Rules,
    Credentials,
    Quotas,
}

impl Part {
    pub const ALL: [Part; 3] = [Part::Rules, Part::Credentials, Part::Quotas];

    /// What a change of the part needs on the cluster.
    fn operation(self) -> Operation {
        match self {
            Part::Rules | Part::Credentials => Operation::Alter,
            Part::Quotas => Operation::AlterConfigs,
        }
    }

    fn of(change: &AccessChange) -> Part {
        match change {
            AccessChange::AddRule(_) | AccessChange::RemoveRule(_) => Part::Rules,
            AccessChange::SetCredential { .. } | AccessChange::SetSecret(_) => Part::Credentials,
            AccessChange::SetLimit { .. } => Part::Quotas,
        }
    }
}

/// Refuses a caller that may not change a part.
pub fn permit_alter(broker: &BrokerContext, caller: &Caller, part: Part) -> Result<(), ApiError> {
    broker.permit(caller, part.operation(), Resource::cluster())
}

/// Refuses a caller that may not make all of these changes.
pub fn permit_changes(
    broker: &BrokerContext,
    caller: &Caller,
    changes: &[AccessChange],
) -> Result<(), ApiError> {
    let mut needs = needs_of_changes(changes).into_iter();
    needs.try_for_each(|(operation, resource)| broker.permit(caller, operation, resource))
}

pub(crate) fn needs_of_changes(changes: &[AccessChange]) -> Vec<(Operation, Resource<'static>)> {
    let is_changed = |part: &Part| changes.iter().any(|change| Part::of(change) == *part);
    let parts = Part::ALL.into_iter().filter(is_changed);
    parts
        .map(|it| (it.operation(), Resource::cluster()))
        .collect()
}

/// Makes all changes or none. With `force`, also if the caller could not change permissions any
/// more afterwards.
pub async fn alter(
    broker: &BrokerContext,
    caller: &Caller,
    deadline: Instant,
    changes: Vec<AccessChange>,
    force: bool,
) -> Result<(), ApiError> {
    permit_changes(broker, caller, &changes)?;
    if let (Some(asker), false) = (caller.asker(), force || broker.config.access.only_reports) {
        let access = &broker.image.current().access;
        let lock_out = access.lock_out(&broker.config.access, asker, &changes);
        if let Some(lock_out) = lock_out {
            let error = ApiError::new(ErrorCode::PolicyViolation, lock_out.to_string());
            return Err(error.in_field("force"));
        }
    }
    if changes.is_empty() {
        return Ok(());
    }
    let request = AdminRequest::AlterAccess(changes.clone());
    let changed = change_permitted(broker, caller, deadline, request).await;
    changed.map_err(|refused| refused.error)?;
    for change in changes {
        audit!(caller, %change, "access changed");
        if let Err(reason) = change.check() {
            tracing::warn!(%caller, change = ?change.to_string(), reason = ?reason.to_string(), "this ACL never matches");
        }
    }
    Ok(())
}

/// Whether a caller is a super user.
pub fn is_super_user(broker: &BrokerContext, caller: &Caller) -> bool {
    let decision = broker.decide(caller, Operation::Alter, Resource::cluster());
    decision.because == Because::SuperUser
}

/// What the cluster stores about access, for a caller that may see these parts.
pub fn describe(
    broker: &BrokerContext,
    caller: &Caller,
    parts: &[Part],
) -> Result<Arc<Access>, ApiError> {
    for part in parts {
        let operation = match part {
            Part::Rules | Part::Credentials => Operation::Describe,
            Part::Quotas => Operation::DescribeConfigs,
        };
        broker.permit(caller, operation, Resource::cluster())?;
    }
    Ok(Arc::clone(&broker.image.current().access))
}

/// A question about a permission.
#[derive(Debug, Clone)]
pub struct Question<'a> {
    /// `None` for the caller, from its address.
    pub principal: Option<Principal>,
    pub address: Option<IpAddr>,
    pub operation: Operation,
    pub resource: Resource<'a>,
}

/// The answer to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explained {
    pub decision: Decision,
    /// Whether what the rules deny is allowed and only reported.
    pub only_reports: bool,
}

/// Whether somebody may do something, and what decides.
pub fn explain(
    broker: &BrokerContext,
    caller: &Caller,
    question: &Question<'_>,
) -> Result<Explained, ApiError> {
    let access = describe(broker, caller, &[Part::Rules])?;
    let (operation, resource) = (question.operation, question.resource);
    if !resource.kind.operations().contains(&operation) {
        let message = format!("there is no operation {operation} on a {}", resource.kind);
        let error = ApiError::new(ErrorCode::InvalidRequest, message);
        return Err(error.in_field("operation"));
    }
    let policy = &broker.config.access;
    let decision = match (&question.principal, caller.asker()) {
        (None, None) => broker.decide(caller, operation, resource),
        (None, Some(asker)) => {
            let address = question.address.or(asker.address);
            let asker = Asker { address, ..asker };
            access.rules.decide(policy, asker, operation, resource)
        }
        (Some(principal), _) => {
            let address = question.address;
            let asker = Asker { principal, address };
            access.rules.decide(policy, asker, operation, resource)
        }
    };
    let only_reports = policy.only_reports;
    Ok(Explained {
        decision,
        only_reports,
    })
}

#[cfg(test)]
mod tests;
