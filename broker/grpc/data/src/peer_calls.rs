//! The calls of other brokers about restore points, schemas, publishers and subscribers.

use ottla_broker_admin::BrokerCell;
use ottla_broker_backup::{capture, points};
use ottla_broker_base::Listener;
use ottla_broker_service::schemas;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, MetadataOffset};
use ottla_proto::backup::{captured_wire, point_wire, step};
use ottla_proto::v1;
use tonic::Request;

use super::call::{caller, deadline};

pub(super) async fn capture(
    cell: &BrokerCell,
    it: v1::CaptureRequest,
) -> Result<v1::CaptureResponse, ApiError> {
    let taken = capture::take(
        &cell.get()?.backups,
        step(it.step())?,
        it.attempt,
        MetadataOffset(it.metadata_offset),
    );
    Ok(captured_wire(&taken.await?))
}

pub(super) async fn create_restore_point(
    cell: &BrokerCell,
    request: Request<v1::CreateRestorePointRequest>,
) -> Result<v1::CreateRestorePointResponse, ApiError> {
    let point = points::make_until(&cell.get()?.backups, deadline(&request)).await?;
    let point = Some(point_wire(point));
    Ok(v1::CreateRestorePointResponse { point })
}

pub(super) async fn schema_request(
    cell: &BrokerCell,
    request: Request<v1::ForwardSchemaRequestRequest>,
) -> Result<v1::ForwardSchemaRequestResponse, ApiError> {
    let caller = caller(&request, Listener::Internal);
    let request = serde_json::from_slice(&request.get_ref().request).map_err(|error| {
        ApiError::new(
            ErrorCode::UnsupportedVersion,
            format!("the registry's coordinator does not know the request: {error}"),
        )
    })?;
    let result = schemas::forwarded(&cell.get()?.schemas, &caller, &request).await?;
    Ok(v1::ForwardSchemaRequestResponse {
        result: serde_json::to_vec(&result).unwrap_or_default().into(),
    })
}

pub(super) async fn call_coordinator(
    cell: &BrokerCell,
    request: Request<v1::CallCoordinatorRequest>,
) -> Result<v1::CallCoordinatorResponse, ApiError> {
    let caller = caller(&request, Listener::Internal);
    let reply = ottla_broker_gateway::coordinator::forwarded(
        &cell.get()?.data,
        &caller,
        &request.get_ref().call,
    )
    .await?;
    Ok(v1::CallCoordinatorResponse { reply })
}
