//! `DrillService`: has nodes of the running cluster fail on purpose.

use std::time::Duration;

use ottla_broker_admin::BrokerCell;
use ottla_broker_admin::drills::{Drill, FaultRequest, Injected};
use ottla_broker_base::Listener;
use ottla_broker_grpc_data::call::caller;
use ottla_broker_grpc_data::call::deadline;
use ottla_model::NodeId;
use ottla_model::drill::DrillStep;
use ottla_proto::drill::{fault_kind, millis};
use ottla_proto::handlers::DrillService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tonic::{Request, Response, Status};

type LeaseRequest = Request<v1::DrillLeaseRequest>;
type LeaseResult = Result<Response<v1::DrillLeaseResponse>, Status>;

/// The service over one broker.
#[derive(Clone)]
pub struct DrillRpc(pub BrokerCell);

impl DrillRpc {
    async fn step(&self, request: LeaseRequest, step: DrillStep) -> LeaseResult {
        let (caller, deadline) = (caller(&request, Listener::Client), deadline(&request));
        let id = request.get_ref().drill_id;
        let stepping = async {
            let drill = Drill::permit(self.0.get()?, &caller, deadline, id)?;
            drill.step(step).await
        };
        stepping.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::DrillLeaseResponse {}))
    }
}

impl DrillService for DrillRpc {
    async fn begin_drill(&self, request: LeaseRequest) -> LeaseResult {
        self.step(request, DrillStep::Begin).await
    }

    async fn renew_drill(&self, request: LeaseRequest) -> LeaseResult {
        self.step(request, DrillStep::Renew).await
    }

    async fn inject_fault(
        &self,
        request: Request<v1::InjectFaultRequest>,
    ) -> Result<Response<v1::InjectFaultResponse>, Status> {
        let (caller, deadline) = (caller(&request, Listener::Client), deadline(&request));
        let request = request.into_inner();
        let injecting = async {
            let drill = Drill::permit(self.0.get()?, &caller, deadline, request.drill_id)?;
            let request = FaultRequest {
                kind: fault_kind(request.kind)?,
                nodes: request.node_ids.into_iter().map(NodeId).collect(),
                rack: request.rack,
                duration: Duration::from_millis(request.duration_ms.into()),
                validate_only: request.validate_only,
            };
            drill.inject(&request).await
        };
        let injected = injecting.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(response(injected)))
    }

    async fn end_drill(&self, request: LeaseRequest) -> LeaseResult {
        self.step(request, DrillStep::End).await
    }
}

fn response(injected: Injected) -> v1::InjectFaultResponse {
    let nodes = injected.nodes.into_iter().map(|it| v1::DrillNode {
        node_id: it.node.0,
        fails: injected.fault.nodes.contains(&it.node),
        rack: it.rack,
        process_id: it.process_id,
    });
    v1::InjectFaultResponse {
        nodes: nodes.collect(),
        duration_ms: millis(injected.fault.duration),
        begins_in_us: u32::try_from(injected.begins_in.as_micros()).unwrap_or(u32::MAX),
        principal: injected.principal,
    }
}
