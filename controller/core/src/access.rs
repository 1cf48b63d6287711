//! Changes of permissions, credentials and quotas.

use ottla_access::AccessChange;
use ottla_metadata::{AccessChanged, ChangeAuthored, LEVEL_0_2};
use ottla_model::ErrorCode;
use ottla_model::admin::AdminReply;
use ottla_model::error::ApiError;

use crate::draft::Draft;
use crate::release::check_nodes;

/// What a node must know before these records are used.
const WHAT: &str = "permissions, credentials and quotas";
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
    check_nodes(draft.image(), LEVEL_0_2, WHAT)?;
    if changes.len() > CHANGES_MAX {
        let message = format!("a request has at most {CHANGES_MAX} changes of access");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("changes"));
    }
    for (index, change) in changes.into_iter().enumerate() {
        let refused = |message: String| {
            let error = ApiError::new(ErrorCode::InvalidRequest, message);
            error.in_field(format!("changes[{index}]"))
        };
        change.check().map_err(|error| refused(error.to_string()))?;
        let access = &draft.image().access;
        if access.has(&change) {
            continue;
        }
        if matches!(change, AccessChange::AddRule(_)) && access.rules.len() >= RULES_MAX {
            return Err(refused(format!("a cluster has at most {RULES_MAX} ACLs")));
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

/// Notes who made the changes of this decision, if there are any and every node knows the record.
pub(crate) fn note_author(draft: &mut Draft, principal: String) -> Result<(), ApiError> {
    if draft.record_count() == 0 || check_nodes(draft.image(), LEVEL_0_2, WHAT).is_err() {
        return Ok(());
    }
    draft.push(ChangeAuthored { principal })
}

#[cfg(test)]
mod tests;
