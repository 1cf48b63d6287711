//! What only the active controller knows about changes of nodes.

use ottla_model::error::ApiError;
use ottla_proto::v1;
use tokio::time::Instant;

use super::controllers::{ControllerClient, Controllers};

impl Controllers {
    /// Whether a node can stop now.
    pub async fn check_stop(
        &self,
        deadline: Instant,
        request: v1::CheckStopRequest,
    ) -> Result<v1::CheckStopResponse, ApiError> {
        let check = |mut client: ControllerClient| async move { client.check_stop(request).await };
        Ok(self.call(deadline, check).await?.into_inner())
    }

    /// Moves that would even the cluster.
    pub async fn plan_reassignment(
        &self,
        deadline: Instant,
        request: v1::PlanReassignmentRequest,
    ) -> Result<v1::PlanReassignmentResponse, ApiError> {
        let plan = |mut client: ControllerClient| {
            let request = request.clone();
            async move { client.plan_reassignment(request).await }
        };
        Ok(self.call(deadline, plan).await?.into_inner())
    }
}
