//! Who may do what, and how much: rules, users and quotas. How they are read from a cluster, shown,
//! typed and changed.

pub mod quotas;
pub mod rules;
pub mod users;

use ottla_access::AccessChange;
use ottla_client::{Client, ClientError};
use ottla_model::ErrorCode;
use ottla_proto::access::change_wire;

/// Makes all changes or none. With `force`, also if whoever makes them could not change permissions
/// any more afterwards.
pub async fn alter(
    client: &Client,
    changes: &[AccessChange],
    force: bool,
) -> Result<(), ClientError> {
    let changes = changes.iter().map(change_wire).collect();
    client.access().alter(changes, force).await
}

/// Whether the cluster refused changes that it makes with `force`.
pub fn needs_force(error: &ClientError) -> bool {
    match error {
        ClientError::Api(error) => {
            error.code == ErrorCode::PolicyViolation && error.field.as_deref() == Some("force")
        }
        _ => false,
    }
}
