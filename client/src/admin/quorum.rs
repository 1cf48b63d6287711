//! Changes of the controllers' quorum.

use ottla_proto::v1;

use super::Admin;
use crate::error::ClientError;

impl Admin {
    /// Adds or removes a controller, or has the active one hand over. The response says what the
    /// active controller does from now on; [`Admin::describe_quorum`] shows how far it is. May be
    /// repeated.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the cluster could lose its majority; `UNSUPPORTED_VERSION` if a new
    /// controller does not know the feature level.
    pub async fn alter_quorum(
        &self,
        request: v1::AlterQuorumRequest,
    ) -> Result<v1::AlterQuorumResponse, ClientError> {
        self.call("changing the quorum", request, |mut c, r| async move {
            c.alter_quorum(r).await
        })
        .await
    }
}
