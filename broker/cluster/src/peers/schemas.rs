//! Calls to the coordinator of the schema registry.

use futures::future::BoxFuture;
use ottla_model::error::ApiError;
use ottla_proto::v1;
use ottla_schema::registry::{Reply, Request};

use super::Peer;

impl Peer {
    /// The caller limits the time.
    pub fn schema_request<'a>(
        &'a self,
        request: &'a Request,
    ) -> BoxFuture<'a, Result<ottla_schema::Result<Reply>, ApiError>> {
        Box::pin(async move {
            let request = serde_json::to_vec(request).unwrap_or_default().into();
            let request = self.request(v1::ForwardSchemaRequestRequest { request });
            let response = self.replica_service().forward_schema_request(request).await;
            let response = response.map_err(|it| self.failed(&it))?.into_inner();
            serde_json::from_slice(&response.result).map_err(|_| self.empty())
        })
    }
}
