//! The nodes and the duration of a drill's fault, from a request and from what the nodes report.

use std::time::Duration;

use ottla_model::drill::{FaultKind, SILENCE_MAX, named};
use ottla_model::error::ApiError;
use ottla_model::units::show_duration;
use ottla_model::{ErrorCode, NodeId};

/// By how much a silence exceeds the session timeout: at least, and by default.
const BEYOND_SESSION_MIN: Duration = Duration::from_secs(1);
const BEYOND_SESSION: Duration = Duration::from_secs(2);
/// How long a slow disk or link lasts: at least, and by default. The node must be found degraded.
const DEGRADED_MIN: Duration = Duration::from_secs(8);
const DEGRADED: Duration = Duration::from_secs(15);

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

/// What a node says of itself.
#[derive(Debug, Clone)]
pub struct NodeState {
    pub node: NodeId,
    /// Changes with each start.
    pub process_id: u64,
    pub rack: String,
    pub allowed: Vec<FaultKind>,
    pub has_fault: bool,
    /// Zero unless it is a controller.
    pub session_timeout: Duration,
}

fn invalid(field: &str, message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
}

/// The nodes that a request names, if each allows the fault and no node has one.
pub fn victims(request: &FaultRequest, nodes: &[NodeState]) -> Result<Vec<NodeId>, ApiError> {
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
    let disabled = victims.iter().filter(|it| it.allowed.is_empty());
    let disabled: Vec<NodeId> = disabled.map(|it| it.node).collect();
    if !disabled.is_empty() {
        let (verb, its, it) = match disabled.len() {
            1 => ("does", "its", "it"),
            _ => ("do", "their", "them"),
        };
        return refuse(format!(
            "{} {verb} not allow drills; set drills.enabled = true in {its} configuration, and \
             restart {it}",
            named(&disabled)
        ));
    }
    match victims
        .iter()
        .find(|it| !it.allowed.contains(&request.kind))
    {
        Some(node) => refuse(format!(
            "node {} shares its process, so it cannot crash alone",
            node.node
        )),
        None => Ok(victims.iter().map(|it| it.node).collect()),
    }
}

/// A silence within the session timeout would cause no failover.
pub fn duration(
    requested: Duration,
    kind: FaultKind,
    nodes: &[NodeState],
) -> Result<Duration, ApiError> {
    let session = nodes
        .iter()
        .map(|it| it.session_timeout)
        .max()
        .unwrap_or_default();
    let (least, usual, why) = match kind.degrades() {
        true => (DEGRADED_MIN, DEGRADED, "in which a node is found degraded"),
        false => (
            session + BEYOND_SESSION_MIN,
            session + BEYOND_SESSION,
            "a second above the session timeout",
        ),
    };
    match (kind, requested.is_zero()) {
        (FaultKind::Crash, true) => Ok(Duration::ZERO),
        (FaultKind::Crash, false) => Err(invalid("duration_ms", "a crash has no duration")),
        (_, true) => Ok(usual),
        _ if (least..=SILENCE_MAX).contains(&requested) => Ok(requested),
        _ => Err(invalid(
            "duration_ms",
            format!(
                "the duration must be from {}, {why}, to {}",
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
            Ok(victims) => named(&victims),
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
            node(6, "", &[]),
        ];
        for (ids, rack, expected) in [
            (&[][..], "a", "nodes 1, 2"),
            (&[3, 3], "", "node 3"),
            (&[], "b", "node 4 does not allow drills"),
            (&[6, 3, 4], "", "nodes 4, 6 do not allow drills"),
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
