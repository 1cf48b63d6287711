//! `SchemaService`: the registry's REST API within a gRPC call.

use ottla_broker_admin::BrokerCell;
use ottla_broker_base::Listener;
use ottla_broker_grpc_data::call::caller;
use ottla_broker_service::schemas;
use ottla_broker_service::schemas::rest::registry;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::handlers::SchemaService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct SchemaRpc(pub BrokerCell);

impl SchemaService for SchemaRpc {
    async fn call_registry(
        &self,
        request: Request<v1::CallRegistryRequest>,
    ) -> Result<Response<v1::CallRegistryResponse>, Status> {
        let broker = self.0.get().map_err(|it| to_status(&it))?;
        let registry = registry(&broker.schemas, caller(&request, Listener::Client));
        let v1::CallRegistryRequest { method, path, body } = request.into_inner();
        let invalid = ApiError::new(ErrorCode::InvalidRequest, "use GET, POST, PUT or DELETE");
        let method = method
            .parse()
            .map_err(|_| to_status(&invalid.in_field("method")))?;
        let (head, body) = ottla_schema_rest::serve(registry, method, &path, body)
            .await
            .into_parts();
        Ok(Response::new(v1::CallRegistryResponse {
            status: head.status.as_u16().into(),
            body,
        }))
    }

    async fn list_schema_violations(
        &self,
        request: Request<v1::ListSchemaViolationsRequest>,
    ) -> Result<Response<v1::ListSchemaViolationsResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let listed = self
            .0
            .get()
            .and_then(|broker| schemas::list_violations(&broker.schemas, &caller));
        let listed = listed.map_err(|it| to_status(&it))?.into_iter();
        let violations = listed.map(|(topic, offender, tally)| v1::SchemaViolation {
            topic,
            client_id: offender.client_id.to_string(),
            user: offender
                .principal
                .map(|it| it.to_string())
                .unwrap_or_default(),
            address: offender
                .address
                .map(|it| it.to_string())
                .unwrap_or_default(),
            reason: offender.reason.name().to_owned(),
            records: tally.records,
            last_timestamp_ms: tally.last.0,
            last_message: tally.message,
            refused: offender.is_refused,
        });
        Ok(Response::new(v1::ListSchemaViolationsResponse {
            violations: violations.collect(),
        }))
    }
}
