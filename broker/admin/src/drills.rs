//! Injects the fault of a drill. Every node is asked first, then the active controller checks and
//! records the fault, and only then are its nodes armed.

use std::time::Duration;

use futures::future::join_all;
use ottla_broker_base::Caller;
use ottla_broker_cluster::faults::{Probed, probe_all};
pub use ottla_broker_core::drill::FaultRequest;
use ottla_broker_core::drill::{NodeState, duration, victims};
use ottla_broker_service::admin::{change_permitted, permit_change};
use ottla_model::ErrorCode;
use ottla_model::admin::AdminRequest;
use ottla_model::drill::{COUNTDOWN, DrillRequest, DrillStep, Fault};
use ottla_model::error::ApiError;
use ottla_shell::env;
use tokio::time::Instant;

use super::Broker;

/// A fault that is armed, or could be.
#[derive(Debug)]
pub struct Injected {
    pub fault: Fault,
    /// All nodes of the cluster.
    pub nodes: Vec<NodeState>,
    /// The least time from the arrival of the request to the fault.
    pub begins_in: Duration,
    pub principal: String,
}

/// The calls of one caller for one drill.
pub struct Drill<'a> {
    broker: &'a Broker,
    caller: &'a Caller,
    deadline: Instant,
    id: u64,
}

impl<'a> Drill<'a> {
    /// Refuses a caller without Alter on the cluster.
    pub fn permit(
        broker: &'a Broker,
        caller: &'a Caller,
        deadline: Instant,
        id: u64,
    ) -> Result<Drill<'a>, ApiError> {
        let drill = Drill {
            broker,
            caller,
            deadline,
            id,
        };
        permit_change(broker, caller, &drill.request(DrillStep::Renew))?;
        match id {
            0 => {
                let message = "the id of a drill must not be 0";
                Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("drill_id"))
            }
            _ => Ok(drill),
        }
    }

    fn request(&self, step: DrillStep) -> AdminRequest {
        let drill = self.id;
        AdminRequest::Drill(DrillRequest { drill, step })
    }

    /// Has the active controller decide a step.
    pub async fn step(&self, step: DrillStep) -> Result<(), ApiError> {
        let request = self.request(step);
        let decided = change_permitted(self.broker, self.caller, self.deadline, request).await;
        decided.map(drop).map_err(|refused| refused.error)
    }

    pub async fn inject(&self, request: &FaultRequest) -> Result<Injected, ApiError> {
        let arrived = Instant::now();
        // The controller has the better reason for a node that would not respond.
        self.step(DrillStep::Check(Vec::new())).await?;
        let (broker, image) = (self.broker, self.broker.image.current());
        image.check_fault(request.kind)?;
        let probed = probe_all(&image, &broker.controllers, &broker.config.dialer).await?;
        let nodes: Vec<NodeState> = probed.iter().map(|it| it.state.clone()).collect();
        let fault = Fault {
            id: env::random(),
            kind: request.kind,
            nodes: victims(request, &nodes)?,
            duration: duration(request.duration, request.kind, &nodes)?,
        };
        let principal = self.caller.principal.as_ref().map(ToString::to_string);
        let principal = principal.unwrap_or_default();
        let mut begins_in = Duration::ZERO;
        if request.validate_only {
            self.step(DrillStep::Check(fault.nodes.clone())).await?;
        } else {
            self.step(DrillStep::Inject(fault.clone())).await?;
            begins_in = arrived.elapsed() + COUNTDOWN;
            self.arm(&fault, &probed, &principal).await?;
        }
        Ok(Injected {
            fault,
            nodes,
            begins_in,
            principal,
        })
    }

    async fn arm(&self, fault: &Fault, nodes: &[Probed], principal: &str) -> Result<(), ApiError> {
        let is_victim = |it: &&Probed| fault.nodes.contains(&it.state.node);
        let arming = nodes.iter().filter(is_victim).map(async |node| {
            node.arm(self.id, fault, principal).await.map_err(|reason| {
                let id = node.state.node;
                let message = format!("the {fault} may be incomplete: node {id}: {reason}");
                ApiError::new(ErrorCode::UnknownServerError, message)
            })
        });
        join_all(arming.collect::<Vec<_>>())
            .await
            .into_iter()
            .collect()
    }
}
