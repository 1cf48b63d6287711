//! Injects the fault of a drill. Every node is asked first, then the active controller checks and
//! records the fault, and only then are its nodes armed.

use std::time::Duration;

use futures::future::join_all;
use ottla_model::admin::AdminRequest;
use ottla_model::drill::{COUNTDOWN, DrillRequest, DrillStep, Fault, FaultKind, SILENCE_MAX};
use ottla_model::error::ApiError;
use ottla_model::units::show_duration;
use ottla_model::{ErrorCode, NodeId};
use ottla_proto::drill::{fault_kind, fault_kind_wire, millis};
use ottla_proto::v1;
use ottla_shell::env;
use tokio::time::Instant;

use super::Broker;
use super::admin::{change_permitted, permit_change};
use crate::base::Caller;
use crate::cluster::faults::{Probed, probe_all};

/// By how much a silence exceeds the session timeout: at least, and by default.
const BEYOND_SESSION_MIN: Duration = Duration::from_secs(1);
const BEYOND_SESSION: Duration = Duration::from_secs(2);

type NodeState = v1::DescribeFaultsResponse;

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

    pub async fn inject(
        &self,
        request: &v1::InjectFaultRequest,
    ) -> Result<v1::InjectFaultResponse, ApiError> {
        let (arrived, kind) = (Instant::now(), fault_kind(request.kind)?);
        // The controller has the better reason for a node that would not respond.
        self.step(DrillStep::Check(Vec::new())).await?;
        let (broker, image) = (self.broker, self.broker.image.current());
        let probed = probe_all(&image, &broker.controllers, &broker.config.dialer).await?;
        let states: Vec<&NodeState> = probed.iter().map(|it| &it.state).collect();
        let fault = Fault {
            id: env::random(),
            kind,
            nodes: victims(request, kind, &states)?,
            duration: duration(request.duration_ms, kind, &states)?,
        };
        let node = |state: &&NodeState| v1::DrillNode {
            node_id: state.node_id,
            fails: fault.nodes.contains(&NodeId(state.node_id)),
            rack: state.rack.clone(),
            process_id: state.process_id,
        };
        let principal = self.caller.principal.as_ref().map(ToString::to_string);
        let mut response = v1::InjectFaultResponse {
            nodes: states.iter().map(node).collect(),
            duration_ms: millis(fault.duration),
            begins_in_us: 0,
            principal: principal.unwrap_or_default(),
        };
        if request.validate_only {
            self.step(DrillStep::Check(fault.nodes)).await?;
            return Ok(response);
        }
        self.step(DrillStep::Inject(fault.clone())).await?;
        let begins_in = arrived.elapsed() + COUNTDOWN;
        response.begins_in_us = u32::try_from(begins_in.as_micros()).unwrap_or(u32::MAX);
        self.arm(&fault, &probed, &response.principal).await?;
        Ok(response)
    }

    async fn arm(&self, fault: &Fault, nodes: &[Probed], principal: &str) -> Result<(), ApiError> {
        let request = v1::ArmFaultRequest {
            drill_id: self.id,
            process_id: 0,
            kind: fault_kind_wire(fault.kind),
            duration_ms: millis(fault.duration),
            principal: principal.to_owned(),
        };
        let is_victim = |it: &&Probed| fault.nodes.contains(&NodeId(it.state.node_id));
        let arming = nodes.iter().filter(is_victim).map(async |node| {
            node.arm(request.clone()).await.map_err(|reason| {
                let id = node.state.node_id;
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
fn victims(
    request: &v1::InjectFaultRequest,
    kind: FaultKind,
    nodes: &[&NodeState],
) -> Result<Vec<NodeId>, ApiError> {
    let (ids, rack) = (&request.node_ids, request.rack.as_str());
    if !ids.is_empty() && !rack.is_empty() {
        return Err(invalid("rack", "name nodes or a rack, not both"));
    }
    let missing = |message: String| Err(ApiError::new(ErrorCode::ResourceNotFound, message));
    let is_known = |id: &&i32| nodes.iter().any(|it| it.node_id == **id);
    if let Some(id) = ids.iter().find(|id| !is_known(id)) {
        return missing(format!("the cluster has no node {id}"));
    }
    let is_named =
        |it: &NodeState| ids.contains(&it.node_id) || (it.rack == rack && !rack.is_empty());
    let victims: Vec<&NodeState> = nodes.iter().copied().filter(|it| is_named(it)).collect();
    if victims.is_empty() && !rack.is_empty() {
        let rack: String = rack.chars().take(256).collect();
        return missing(format!("no node has node.rack = {rack:?}"));
    }
    if victims.is_empty() && !request.validate_only {
        return Err(invalid("node_ids", "name the nodes that fail, or a rack"));
    }
    let refuse = |message: String| Err(ApiError::new(ErrorCode::PolicyViolation, message));
    if let Some(node) = nodes.iter().find(|it| it.has_fault) {
        return refuse(format!("node {} still has a drill's fault", node.node_id));
    }
    let kind = fault_kind_wire(kind);
    match victims.iter().find(|it| !it.allowed.contains(&kind)) {
        Some(node) if node.allowed.is_empty() => refuse(format!(
            "node {} does not allow drills; set drills.enabled = true in its configuration, and \
             restart it",
            node.node_id
        )),
        Some(node) => refuse(format!(
            "node {} shares its process, so it cannot crash alone",
            node.node_id
        )),
        None => Ok(victims.iter().map(|it| NodeId(it.node_id)).collect()),
    }
}

/// A silence within the session timeout would cause no failover.
fn duration(
    requested_ms: u32,
    kind: FaultKind,
    nodes: &[&NodeState],
) -> Result<Duration, ApiError> {
    let session = nodes.iter().map(|it| it.session_timeout_ms).max();
    let session = Duration::from_millis(session.unwrap_or(0).into());
    let (least, requested) = (
        session + BEYOND_SESSION_MIN,
        Duration::from_millis(requested_ms.into()),
    );
    match (kind, requested_ms) {
        (FaultKind::Crash, 0) => Ok(Duration::ZERO),
        (FaultKind::Crash, _) => Err(invalid("duration_ms", "a crash has no duration")),
        (_, 0) => Ok(session + BEYOND_SESSION),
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

    fn node(node_id: i32, rack: &str, allowed: &[FaultKind]) -> NodeState {
        NodeState {
            node_id,
            rack: rack.to_owned(),
            allowed: allowed.iter().copied().map(fault_kind_wire).collect(),
            session_timeout_ms: 3_000,
            ..NodeState::default()
        }
    }

    fn crash(nodes: &[NodeState], ids: &[i32], rack: &str) -> String {
        let request = v1::InjectFaultRequest {
            node_ids: ids.to_vec(),
            rack: rack.to_owned(),
            ..v1::InjectFaultRequest::default()
        };
        let nodes: Vec<_> = nodes.iter().collect();
        match victims(&request, FaultKind::Crash, &nodes) {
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
        let node = node(1, "", &[]);
        let of = |ms, kind| duration(ms, kind, &[&node]).ok().map(millis);
        assert_eq!(of(0, FaultKind::Pause), Some(5_000));
        assert_eq!(of(4_000, FaultKind::Isolate), Some(4_000));
        assert_eq!(of(3_999, FaultKind::Pause), None);
        assert_eq!(of(u32::MAX, FaultKind::Pause), None);
        assert_eq!(of(0, FaultKind::Crash), Some(0));
        assert_eq!(of(5_000, FaultKind::Crash), None);
    }
}
