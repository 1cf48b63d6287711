//! Injects the fault of a drill. Every node is asked first, then the active controller checks and
//! records the fault, and only then are its nodes armed.

use std::time::Duration;

use futures::future::join_all;
use ottla_model::admin::AdminRequest;
use ottla_model::drill::{COUNTDOWN, DrillRequest, DrillStep, Fault, FaultKind, SILENCE_MAX};
use ottla_model::error::ApiError;
use ottla_model::units::show_duration;
use ottla_model::{ErrorCode, NodeId};
use ottla_shell::env;
use tokio::time::Instant;

use super::Broker;
use super::admin::{change_permitted, permit_change};
use crate::base::Caller;
use crate::cluster::faults::{NodeState, Probed, probe_all};

/// By how much a silence exceeds the session timeout: at least, and by default.
const BEYOND_SESSION_MIN: Duration = Duration::from_secs(1);
const BEYOND_SESSION: Duration = Duration::from_secs(2);

/// The fault that a caller asks for.
#[derive(Debug)]
pub struct FaultRequest {
    pub kind: FaultKind,
    /// The nodes that fail, or else all of `rack`.
    pub nodes: Vec<NodeId>,
    pub rack: String,
    /// Zero for the default.
    pub duration: Duration,
    pub validate_only: bool,
}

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
            0 => Err(invalid("drill_id", "the id of a drill must not be 0")),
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

fn invalid(field: &str, message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
}

/// The nodes that a request names, if each allows the fault and no node has one.
fn victims(request: &FaultRequest, nodes: &[NodeState]) -> Result<Vec<NodeId>, ApiError> {
    let (ids, rack) = (&request.nodes, request.rack.as_str());
    if !ids.is_empty() && !rack.is_empty() {
        return Err(invalid("rack", "name nodes or a rack, not both"));
    }
    let missing = |message: String| Err(ApiError::new(ErrorCode::ResourceNotFound, message));
    let is_known = |id: &&NodeId| nodes.iter().any(|it| it.node == **id);
    if let Some(id) = ids.iter().find(|id| !is_known(id)) {
        return missing(format!("the cluster has no node {id}"));
    }
    let is_named = |it: &NodeState| ids.contains(&it.node) || (it.rack == rack && !rack.is_empty());
    let victims: Vec<&NodeState> = nodes.iter().filter(|it| is_named(it)).collect();
    if victims.is_empty() && !rack.is_empty() {
        let rack: String = rack.chars().take(256).collect();
        return missing(format!("no node has node.rack = {rack:?}"));
    }
    if victims.is_empty() && !request.validate_only {
        return Err(invalid("node_ids", "name the nodes that fail, or a rack"));
    }
    let refuse = |message: String| Err(ApiError::new(ErrorCode::PolicyViolation, message));
    if let Some(node) = nodes.iter().find(|it| it.has_fault) {
        return refuse(format!("node {} still has a drill's fault", node.node));
    }
    match victims
        .iter()
        .find(|it| !it.allowed.contains(&request.kind))
    {
        Some(node) if node.allowed.is_empty() => refuse(format!(
            "node {} does not allow drills; set drills.enabled = true in its configuration, and \
             restart it",
            node.node
        )),
        Some(node) => refuse(format!(
            "node {} shares its process, so it cannot crash alone",
            node.node
        )),
        None => Ok(victims.iter().map(|it| it.node).collect()),
    }
}

/// A silence within the session timeout would cause no failover.
fn duration(
    requested: Duration,
    kind: FaultKind,
    nodes: &[NodeState],
) -> Result<Duration, ApiError> {
    let session = nodes
        .iter()
        .map(|it| it.session_timeout)
        .max()
        .unwrap_or_default();
    let least = session + BEYOND_SESSION_MIN;
    match (kind, requested.is_zero()) {
        (FaultKind::Crash, true) => Ok(Duration::ZERO),
        (FaultKind::Crash, false) => Err(invalid("duration_ms", "a crash has no duration")),
        (_, true) => Ok(session + BEYOND_SESSION),
        _ if (least..=SILENCE_MAX).contains(&requested) => Ok(requested),
        _ => Err(invalid(
            "duration_ms",
            format!(
                "the duration must be from {}, a second above the session timeout, to {}",
                show_duration(least),
                show_duration(SILENCE_MAX)
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: i32, rack: &str, allowed: &[FaultKind]) -> NodeState {
        NodeState {
            node: NodeId(id),
            process_id: 1,
            rack: rack.to_owned(),
            allowed: allowed.to_vec(),
            has_fault: false,
            session_timeout: Duration::from_secs(3),
        }
    }

    fn crash(nodes: &[NodeState], ids: &[i32], rack: &str) -> String {
        let request = FaultRequest {
            kind: FaultKind::Crash,
            nodes: ids.iter().copied().map(NodeId).collect(),
            rack: rack.to_owned(),
            duration: Duration::ZERO,
            validate_only: false,
        };
        match victims(&request, nodes) {
            Ok(victims) => ottla_model::drill::named(&victims),
            Err(error) => error.message,
        }
    }

    #[test]
    fn every_node_of_a_fault_must_allow_it() {
        let mut nodes = [
            node(1, "a", &[FaultKind::Crash]),
            node(2, "a", &[FaultKind::Crash]),
            node(3, "b", &[FaultKind::Crash]),
            node(4, "b", &[]),
            node(5, "", &[FaultKind::Pause]),
        ];
        for (ids, rack, expected) in [
            (&[][..], "a", "nodes 1, 2"),
            (&[3, 3], "", "node 3"),
            (&[], "b", "node 4 does not allow drills"),
            (&[5], "", "node 5 shares its process"),
            (&[1, 9], "", "the cluster has no node 9"),
            (&[], "c", "no node has node.rack"),
            (&[], "", "name the nodes that fail"),
            (&[1], "a", "name nodes or a rack"),
        ] {
            let found = crash(&nodes, ids, rack);
            assert!(found.starts_with(expected), "{found}");
        }
        nodes[2].has_fault = true;
        assert_eq!(crash(&nodes, &[1], ""), "node 3 still has a drill's fault");
    }

    #[test]
    fn a_silence_outlasts_the_session_and_has_an_end() {
        let nodes = [node(1, "", &[])];
        let of = |ms: u32, kind| {
            let found = duration(Duration::from_millis(ms.into()), kind, &nodes);
            found.ok().map(|it| it.as_millis())
        };
        assert_eq!(of(0, FaultKind::Pause), Some(5_000));
        assert_eq!(of(4_000, FaultKind::Isolate), Some(4_000));
        assert_eq!(of(3_999, FaultKind::Pause), None);
        assert_eq!(of(u32::MAX, FaultKind::Pause), None);
        assert_eq!(of(0, FaultKind::Crash), Some(0));
        assert_eq!(of(5_000, FaultKind::Crash), None);
    }
}
