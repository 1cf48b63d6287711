//! Calls to other brokers about restore points.

use std::time::Duration;

use ottla_model::MetadataOffset;
use ottla_model::backup::{CaptureStep, Captured, PointId};
use ottla_model::error::ApiError;
use ottla_proto::{backup, v1};
use tokio::time::{Instant, timeout};

use super::Peer;

const STEP_TIMEOUT: Duration = Duration::from_secs(3);

impl Peer {
    pub async fn capture(
        &self,
        step: CaptureStep,
        attempt: u64,
        metadata: MetadataOffset,
    ) -> Result<Captured, ApiError> {
        let request = self.request(v1::CaptureRequest {
            step: backup::step_wire(step).into(),
            attempt,
            metadata_offset: metadata.0,
        });
        let response = timeout(STEP_TIMEOUT, self.replica_service().capture(request)).await;
        let response = response.map_err(|_| self.late())?;
        backup::captured(response.map_err(|it| self.failed(&it))?.into_inner())
    }

    pub async fn create_restore_point(&self, deadline: Instant) -> Result<PointId, ApiError> {
        let mut request = self.request(v1::CreateRestorePointRequest {});
        request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        let response = self.replica_service().forward_restore_point(request).await;
        let response = response.map_err(|it| self.failed(&it))?.into_inner();
        backup::point(&response.point.unwrap_or_default().id)
    }
}
