//! Changes of permissions, quotas and credentials: each entry of a request has its own error, and
//! the valid ones are made together.

use ottla_access::AccessChange;
use ottla_broker_kafka_data::call::Call;
use ottla_broker_service::access::{self, Part};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use tokio::time::{Duration, Instant};

/// How long a change may take. Its request has no timeout.
const PATIENCE: Duration = Duration::from_secs(30);

/// The changes of an entry, or why it is refused.
pub type Entry = Result<Vec<AccessChange>, ApiError>;

/// Refuses a change that could never have an effect.
pub fn checked(change: AccessChange, otherwise: ErrorCode) -> Result<AccessChange, ApiError> {
    match change.check() {
        Ok(()) => Ok(change),
        Err(error) => Err(ApiError::new(otherwise, error.to_string())),
    }
}

/// Makes the changes of all valid entries, or none. Returns the error of each entry. Kafka's APIs
/// cannot insist, so only super users may take a right from themselves.
pub async fn alter(call: &Call, part: Part, entries: Vec<Entry>) -> Vec<Option<ApiError>> {
    let (broker, caller) = (&call.broker, &call.caller);
    let changes = entries.iter().flatten().flatten().cloned().collect();
    let altered = async {
        access::permit_alter(broker, caller, part)?;
        let force = access::is_super_user(broker, caller);
        access::alter(broker, caller, Instant::now() + PATIENCE, changes, force).await
    };
    errors_of(entries, altered.await)
}

/// Checks entries without making a change.
pub fn validate(call: &Call, part: Part, entries: Vec<Entry>) -> Vec<Option<ApiError>> {
    let permitted = access::permit_alter(&call.broker, &call.caller, part);
    errors_of(entries, permitted)
}

/// Whoever may not make a change learns nothing else about it.
fn errors_of(entries: Vec<Entry>, outcome: Result<(), ApiError>) -> Vec<Option<ApiError>> {
    let outcome = outcome.err();
    let is_denied = |error: &&ApiError| error.code == ErrorCode::ClusterAuthorizationFailed;
    let denied = outcome.as_ref().filter(is_denied);
    let error_of = |entry: Entry| match entry {
        Err(error) => Some(denied.cloned().unwrap_or(error)),
        Ok(_) => outcome.clone(),
    };
    entries.into_iter().map(error_of).collect()
}
