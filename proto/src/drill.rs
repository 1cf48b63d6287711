//! The steps and faults of drills on the wire.

use std::time::Duration;

use ottla_model::drill::{DrillRequest, DrillStep, Fault, FaultKind};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId};

use crate::v1;
use crate::v1::drill_step_request::Step;

fn invalid(field: &str) -> ApiError {
    let message = format!("the {field} is missing or unknown");
    ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
}

/// Reads the kind of a fault.
///
/// # Errors
/// If it is missing or unknown.
pub fn fault_kind(wire: i32) -> Result<FaultKind, ApiError> {
    match v1::FaultKind::try_from(wire) {
        Ok(v1::FaultKind::Crash) => Ok(FaultKind::Crash),
        Ok(v1::FaultKind::Pause) => Ok(FaultKind::Pause),
        Ok(v1::FaultKind::Isolate) => Ok(FaultKind::Isolate),
        Ok(v1::FaultKind::SlowDisk) => Ok(FaultKind::SlowDisk),
        Ok(v1::FaultKind::HungDisk) => Ok(FaultKind::HungDisk),
        Ok(v1::FaultKind::SlowLink) => Ok(FaultKind::SlowLink),
        Ok(v1::FaultKind::Unspecified) | Err(_) => Err(invalid("kind")),
    }
}

pub fn fault_kind_wire(kind: FaultKind) -> i32 {
    i32::from(match kind {
        FaultKind::Crash => v1::FaultKind::Crash,
        FaultKind::Pause => v1::FaultKind::Pause,
        FaultKind::Isolate => v1::FaultKind::Isolate,
        FaultKind::SlowDisk => v1::FaultKind::SlowDisk,
        FaultKind::HungDisk => v1::FaultKind::HungDisk,
        FaultKind::SlowLink => v1::FaultKind::SlowLink,
    })
}

/// A duration in whole milliseconds, at most 49 days.
pub fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

pub(crate) fn decode(wire: v1::DrillStepRequest) -> Result<DrillRequest, ApiError> {
    let nodes = wire.node_ids.iter().copied().map(NodeId).collect();
    let step = match wire.step() {
        Step::Unspecified => return Err(invalid("step")),
        Step::Check => DrillStep::Check(nodes),
        Step::Begin => DrillStep::Begin,
        Step::Renew => DrillStep::Renew,
        Step::Inject => DrillStep::Inject(Fault {
            id: wire.fault_id,
            kind: fault_kind(wire.kind)?,
            nodes,
            duration: Duration::from_millis(wire.duration_ms.into()),
        }),
        Step::End => DrillStep::End,
    };
    let drill = wire.drill_id;
    Ok(DrillRequest { drill, step })
}

pub(crate) fn encode(request: &DrillRequest) -> v1::DrillStepRequest {
    let wire = |step: Step, nodes: &[NodeId]| v1::DrillStepRequest {
        drill_id: request.drill,
        step: step.into(),
        node_ids: nodes.iter().map(|node| node.0).collect(),
        ..v1::DrillStepRequest::default()
    };
    match &request.step {
        DrillStep::Check(nodes) => wire(Step::Check, nodes),
        DrillStep::Begin => wire(Step::Begin, &[]),
        DrillStep::Renew => wire(Step::Renew, &[]),
        DrillStep::Inject(fault) => v1::DrillStepRequest {
            fault_id: fault.id,
            kind: fault_kind_wire(fault.kind),
            duration_ms: millis(fault.duration),
            ..wire(Step::Inject, &fault.nodes)
        },
        DrillStep::End => wire(Step::End, &[]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_read_as_it_was_written() {
        let fault = |kind| {
            DrillStep::Inject(Fault {
                id: 9,
                kind,
                nodes: vec![NodeId(1), NodeId(4)],
                duration: Duration::from_secs(5),
            })
        };
        let faults = [FaultKind::Crash, FaultKind::Pause, FaultKind::Isolate].map(fault);
        let check = DrillStep::Check(vec![NodeId(2)]);
        let others = [check, DrillStep::Begin, DrillStep::Renew, DrillStep::End];
        for step in faults.into_iter().chain(others) {
            let request = DrillRequest { drill: 7, step };
            assert_eq!(decode(encode(&request)), Ok(request));
        }
        assert!(decode(v1::DrillStepRequest::default()).is_err());
    }
}
