//! Calls to coordinators for the clients of `Publish` and `Subscribe`.

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_model::error::ApiError;
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_proto::v1;
use ottla_proto::v1::replica_service_client::ReplicaServiceClient;

use super::Peer;

impl Peer {
    /// The caller limits the wait.
    pub fn call_coordinator(&self, call: Bytes) -> BoxFuture<'_, Result<Bytes, ApiError>> {
        Box::pin(async move {
            let mut client = ReplicaServiceClient::new(self.channel.clone())
                .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
            let response = client
                .call_coordinator(self.request(v1::CallCoordinatorRequest { call }))
                .await;
            Ok(response
                .map_err(|status| self.failed(&status))?
                .into_inner()
                .reply)
        })
    }
}
