//! The REST API of the schema registry, which arrives over HTTP, or within a gRPC call.

use std::sync::Arc;

use futures::future::BoxFuture;
use ottla_broker_base::Caller;
use ottla_schema::Result;
use ottla_schema::registry::{Reply, Request};
use ottla_schema::wire::SchemaId;
use ottla_schema_rest::Registry;

use crate::{SchemaRegistry, schemas};

/// The registry, as one caller sees it.
pub fn registry(registry: &Arc<SchemaRegistry>, caller: Caller) -> Arc<dyn Registry> {
    Arc::new(ForCaller(Arc::clone(registry), caller))
}

struct ForCaller(Arc<SchemaRegistry>, Caller);

impl Registry for ForCaller {
    fn call(&self, request: Request) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move { schemas::call(&self.0, &self.1, &request, schemas::TIMEOUT).await })
    }

    fn serialized(&self, id: SchemaId) -> BoxFuture<'_, Result<String>> {
        Box::pin(schemas::serialized(&self.0, &self.1, id))
    }

    fn cluster_id(&self) -> String {
        let id = self.0.image.current().cluster_id;
        id.map(|it| it.to_string()).unwrap_or_default()
    }
}
