//! `DrillService`: has nodes of the running cluster fail on purpose.

use ottla_model::drill::DrillStep;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_proto::v1::drill_service_server::DrillService;
use tonic::{Request, Response, Status};

use super::admin::deadline;
use super::call::caller;
use crate::base::Listener;
use crate::service::BrokerCell;
use crate::service::drills::Drill;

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

#[tonic::async_trait]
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
            drill.inject(&request).await
        };
        let injected = injecting.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(injected))
    }

    async fn end_drill(&self, request: LeaseRequest) -> LeaseResult {
        self.step(request, DrillStep::End).await
    }
}
