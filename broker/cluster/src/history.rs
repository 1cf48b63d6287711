//! Calls to the controllers for the cluster's past. Each controller has a history of its own; the
//! active one is asked first.

use std::future::Future;
use std::time::Duration;

use futures::future::join_all;
use ottla_metadata::{MetadataImage, decode_snapshot};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::v1;
use tokio::time::{Instant, timeout_at};
use tonic::{Response, Status};

use super::controllers::{ControllerClient, Controllers};

/// How long another controller may take if the first one misses records.
const OTHERS_PATIENCE: Duration = Duration::from_secs(1);

/// The metadata as it was at a time.
#[derive(Debug)]
pub struct Past {
    pub image: MetadataImage,
    /// The time of the last change in it.
    pub changed_ms: i64,
    pub active_controller: Option<i32>,
}

/// How many records are missing.
fn missing(response: &v1::DescribeHistoryResponse) -> i64 {
    let gaps = response.gaps.iter();
    gaps.map(|gap| gap.end_offset.saturating_sub(gap.first_offset))
        .fold(0, i64::saturating_add)
}

impl Controllers {
    /// What happened in the cluster. If records are missing in the history of one controller, the
    /// others are asked, and the one that misses the fewest is believed.
    pub async fn history(
        &self,
        deadline: Instant,
        request: v1::DescribeHistoryRequest,
    ) -> Result<v1::DescribeHistoryResponse, ApiError> {
        let request = v1::ReadHistoryRequest {
            request: Some(request),
        };
        let read = |mut client: ControllerClient| {
            let request = request.clone();
            async move { client.read_history(request).await }
        };
        let response = self.call(deadline, read).await?.into_inner().response;
        let mut best = response.ok_or_else(|| {
            let message = "the controller sent an empty response";
            ApiError::new(ErrorCode::UnknownServerError, message)
        })?;
        if best.gaps.is_empty() {
            return Ok(best);
        }
        for other in self.ask_each(deadline, read).await {
            if let Some(other) = other.response
                && other.end_offset >= best.end_offset
                && missing(&other) < missing(&best)
            {
                best = other;
            }
        }
        Ok(best)
    }

    /// The metadata as it was at this time, in milliseconds since 1970.
    pub async fn metadata_at(
        &self,
        deadline: Instant,
        timestamp_ms: i64,
    ) -> Result<Past, ApiError> {
        let read = |mut client: ControllerClient| async move {
            let request = v1::ReadMetadataAtRequest { timestamp_ms };
            client.read_metadata_at(request).await
        };
        let response = match self.call(deadline, read).await {
            // The history of another controller may reach back further.
            Err(error) if error.code == ErrorCode::InvalidRequest => {
                let mut others = self.ask_each(deadline, read).await;
                others.pop().ok_or(error)?
            }
            response => response?.into_inner(),
        };
        let image = decode_snapshot(response.records).map_err(|error| {
            let message = format!("cannot read the controller's response: {error}");
            ApiError::new(ErrorCode::UnknownServerError, message)
        })?;
        Ok(Past {
            image,
            changed_ms: response.changed_ms,
            active_controller: response.active_controller_id,
        })
    }

    /// Makes a call to every controller, and returns the responses that come soon.
    async fn ask_each<T, F, Fut>(&self, deadline: Instant, call: F) -> Vec<T>
    where
        F: Fn(ControllerClient) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let limit = deadline.min(Instant::now() + OTHERS_PATIENCE);
        let clients = self.in_order().into_iter();
        let clients = clients.filter_map(|id| self.client(id));
        let asked = clients.map(|client| timeout_at(limit, call(client)));
        let answers = join_all(asked).await.into_iter();
        answers
            .filter_map(|answer| Some(answer.ok()?.ok()?.into_inner()))
            .collect()
    }
}

#[cfg(test)]
mod tests;
