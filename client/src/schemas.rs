//! The schema registry.

use bytes::Bytes;
use ottla_proto::v1;
use ottla_proto::v1::schema_service_client::SchemaServiceClient;

use crate::admin::BrokerTarget;
use crate::client::Client;
use crate::error::ClientError;
use crate::retry::{Call, call_service};

/// The schema registry, over this client's connections. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Schemas {
    client: Client,
}

impl Schemas {
    pub(crate) fn new(client: Client) -> Schemas {
        Schemas { client }
    }

    /// Makes a request of the REST API, such as `GET /schemas/ids/1`, and returns its status and
    /// body. The request is repeated if its response is lost.
    ///
    /// # Errors
    /// If no broker responds. The registry's own refusals are responses.
    pub async fn call(
        &self,
        method: &str,
        path: &str,
        body: Bytes,
    ) -> Result<v1::CallRegistryResponse, ClientError> {
        let (method, path) = (method.to_owned(), path.to_owned());
        let request = v1::CallRegistryRequest { method, path, body };
        let call = Call::new(&self.client, "calling the schema registry");
        call_service!(call, SchemaServiceClient::call_registry, request)
    }

    /// The clients whose records have failed schema validation at one broker.
    ///
    /// # Errors
    /// If the broker does not respond. There are no retries.
    pub async fn violations(
        &self,
        broker: BrokerTarget,
    ) -> Result<Vec<v1::SchemaViolation>, ClientError> {
        let endpoint = broker.endpoint(&self.client)?;
        let call = Call::new(&self.client, "listing schema violations").once_at(endpoint);
        let request = v1::ListSchemaViolationsRequest {};
        let listed = call_service!(call, SchemaServiceClient::list_schema_violations, request);
        Ok(listed?.violations)
    }
}
