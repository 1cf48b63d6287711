//! Changes of permissions, credentials and quotas.

use ottla_access::{Access, AccessChange};
use ottla_metadata::{AccessChanged, ChangeAuthored};
use ottla_model::ErrorCode;
use ottla_model::admin::AdminReply;
use ottla_model::error::ApiError;

use crate::draft::Draft;

/// The most changes that one request makes.
const CHANGES_MAX: usize = 10_000;
/// The most rules of a cluster.
const RULES_MAX: usize = 100_000;

/// Makes all changes or none. Changes that are made already are no error.
pub(crate) fn alter(
    draft: &mut Draft,
    random: u128,
    changes: Vec<AccessChange>,
) -> Result<AdminReply, ApiError> {
    check_count(&changes)?;
    for (index, change) in changes.into_iter().enumerate() {
        let refused = |message: String| {
            let error = ApiError::new(ErrorCode::InvalidRequest, message);
            error.in_field(format!("changes[{index}]"))
        };
        let access = &draft.image().access;
        check(access, &change).map_err(refused)?;
        if access.has(&change) {
            continue;
        }
        if matches!(change, AccessChange::SetCredential { .. }) && access.secret.is_empty() {
            // 128 random bits, in the length that the hash takes.
            let secret = random.to_be_bytes().repeat(2);
            draft.push(AccessChanged(AccessChange::SetSecret(secret)))?;
        }
        draft.push(AccessChanged(change))?;
    }
    Ok(AdminReply::Done)
}

pub(crate) fn check_count(changes: &[AccessChange]) -> Result<(), ApiError> {
    if changes.len() <= CHANGES_MAX {
        return Ok(());
    }
    let message = format!("a request has at most {CHANGES_MAX} changes of access");
    Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("changes"))
}

/// Refuses a change that is invalid, or for which there is no room.
pub(crate) fn check(access: &Access, change: &AccessChange) -> Result<(), String> {
    match change {
        AccessChange::AddRule(acl) => acl.check_names().map_err(|error| error.to_string())?,
        _ => change.check().map_err(|error| error.to_string())?,
    }
    let adds = matches!(change, AccessChange::AddRule(_)) && !access.has(change);
    match adds && access.rules.len() >= RULES_MAX {
        true => Err(format!("a cluster has at most {RULES_MAX} ACLs")),
        false => Ok(()),
    }
}

/// Notes who made the changes of this decision, if there are any.
pub(crate) fn note_author(draft: &mut Draft, principal: String) -> Result<(), ApiError> {
    if draft.record_count() == 0 {
        return Ok(());
    }
    draft.push(ChangeAuthored { principal })
}

#[cfg(test)]
mod tests;
