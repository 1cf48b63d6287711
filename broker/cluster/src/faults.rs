//! Calls to every node's `FaultService`, over connections of their own: a new connection proves
//! that a node responds now.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use ottla_broker_base::net::control_channel;
use ottla_broker_core::drill::NodeState;
use ottla_metadata::{Endpoint, MetadataImage};
use ottla_model::drill::Fault;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId};
use ottla_proto::drill::{fault_kind, fault_kind_wire, millis};
use ottla_proto::status::from_status;
use ottla_proto::v1;
use ottla_proto::v1::fault_service_client::FaultServiceClient;
use ottla_shell::Dialer;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::controllers::Controllers;

const TIMEOUT: Duration = Duration::from_secs(2);
/// A busy node may miss a timeout, above all with a new TLS connection.
const PROBE_ATTEMPTS: usize = 3;

fn node_state(wire: v1::DescribeFaultsResponse) -> NodeState {
    NodeState {
        node: NodeId(wire.node_id),
        process_id: wire.process_id,
        rack: wire.rack,
        allowed: wire.allowed.into_iter().flat_map(fault_kind).collect(),
        has_fault: wire.has_fault,
        session_timeout: Duration::from_millis(wire.session_timeout_ms.into()),
    }
}

/// A node that has responded.
pub struct Probed {
    pub state: NodeState,
    client: FaultServiceClient<Channel>,
}

/// Asks all brokers and controllers. Fails unless each responds.
pub async fn probe_all(
    image: &MetadataImage,
    controllers: &Controllers,
    dialer: &Dialer,
) -> Result<Vec<Probed>, ApiError> {
    let brokers = image.brokers.values();
    let mut nodes: BTreeMap<NodeId, Endpoint> = brokers
        .map(|it| (it.broker, it.internal_endpoint.clone()))
        .collect();
    let registered = image.controllers.keys();
    nodes.extend(registered.filter_map(|id| Some((*id, controllers.endpoint(*id)?))));
    let of_controllers = dialer.for_controllers();
    let dialer = |id| image.broker(id).map_or(&of_controllers, |_| dialer);
    let probes = nodes.iter().map(|(id, at)| probe(*id, at, dialer(*id)));
    join_all(probes).await.into_iter().collect()
}

async fn probe(node: NodeId, endpoint: &Endpoint, dialer: &Dialer) -> Result<Probed, ApiError> {
    let client = FaultServiceClient::new(control_channel(node, endpoint, dialer));
    let describe = || {
        let mut client = client.clone();
        async move { client.describe_faults(v1::DescribeFaultsRequest {}).await }
    };
    let state = first_response(describe).await;
    let reason = match state {
        Ok(state) if state.node_id == node.0 => {
            let state = node_state(state);
            return Ok(Probed { state, client });
        }
        Ok(state) => format!("node {} responds instead", state.node_id),
        Err(reason) => reason,
    };
    let message = format!(
        "the cluster is degraded: node {node} at {endpoint}: {reason}; a drill needs a healthy \
         cluster"
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

impl Probed {
    /// Starts the countdown of a fault. After an error, the node may have done so all the same.
    pub async fn arm(&self, drill_id: u64, fault: &Fault, principal: &str) -> Result<(), String> {
        let request = v1::ArmFaultRequest {
            drill_id,
            process_id: self.state.process_id,
            kind: fault_kind_wire(fault.kind),
            duration_ms: millis(fault.duration),
            principal: principal.to_owned(),
        };
        let mut client = self.client.clone();
        response(client.arm_fault(request)).await.map(drop)
    }
}

/// Repeats a call that changes nothing, until it succeeds or has failed too often.
async fn first_response<T, F>(call: impl Fn() -> F) -> Result<T, String>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    for _ in 1..PROBE_ATTEMPTS {
        if let Ok(response) = response(call()).await {
            return Ok(response);
        }
    }
    response(call()).await
}

async fn response<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, String> {
    match timeout(TIMEOUT, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => {
            Err(from_status(&status)
                .map_or_else(|| "it cannot be reached".to_owned(), |it| it.message))
        }
        Err(_) => Err("it does not respond".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    async fn probe_slow_for(attempts: usize) -> Result<(), String> {
        let calls = Cell::new(0);
        first_response(|| async {
            if calls.replace(calls.get() + 1) < attempts {
                tokio::time::sleep(2 * TIMEOUT).await;
            }
            Ok(Response::new(()))
        })
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_probe_is_repeated_and_a_silent_node_is_reported() {
        assert_eq!(probe_slow_for(2).await, Ok(()));
        assert_eq!(probe_slow_for(3).await.unwrap_err(), "it does not respond");
    }
}
