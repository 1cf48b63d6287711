//! One step of a restore point on all brokers at once. The step ends when every broker has
//! answered, also after a failure, so that no broker takes two steps in the wrong order.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::backup::{CaptureStep, Captured};
use ottla_model::error::ApiError;
use ottla_model::{Instant, NodeId};

use super::{PointEffect, PointInput, refusal};

/// The wait before a broker is asked again whose step is pending.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) struct BrokerCalls {
    pub step: CaptureStep,
    attempt: u64,
    calls: BTreeMap<NodeId, CallState>,
}

#[derive(Debug, PartialEq, Eq)]
enum CallState {
    InFlight,
    RepeatsAt(Instant),
    Answered(Result<Captured, ApiError>),
}

impl BrokerCalls {
    pub fn begin(
        step: CaptureStep,
        attempt: u64,
        brokers: &[NodeId],
        effects: &mut Vec<PointEffect>,
    ) -> BrokerCalls {
        let mut calls = BrokerCalls {
            step,
            attempt,
            calls: BTreeMap::new(),
        };
        for broker in brokers {
            calls.call(*broker, effects);
        }
        calls
    }

    pub fn on_input(&mut self, now: Instant, input: PointInput, effects: &mut Vec<PointEffect>) {
        match input {
            PointInput::Captured { broker, result } => {
                let state = match result {
                    Ok(captured) if captured.is_pending => {
                        CallState::RepeatsAt(now + POLL_INTERVAL)
                    }
                    result => CallState::Answered(result),
                };
                let before = self.calls.insert(broker, state);
                assert_eq!(before, Some(CallState::InFlight), "broker {broker}");
            }
            PointInput::Tick => {
                let is_due = |state: &CallState| state.deadline().is_some_and(|at| at <= now);
                let due = self.calls.iter().filter(|(_, state)| is_due(state));
                for broker in Vec::from_iter(due.map(|(broker, _)| *broker)) {
                    self.call(broker, effects);
                }
            }
            other => panic!("no call to a broker has the result {other:?}"),
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.calls.values().filter_map(CallState::deadline).min()
    }

    /// Once all brokers have answered: their results together, or the error of the first broker.
    pub fn take_result(&mut self) -> Option<Result<Captured, ApiError>> {
        let is_answered = |state: &CallState| matches!(state, CallState::Answered(_));
        if !self.calls.values().all(is_answered) {
            return None;
        }
        let mut all = Captured::default();
        for (broker, state) in std::mem::take(&mut self.calls) {
            match state {
                CallState::Answered(Ok(captured)) => {
                    all.led.extend(captured.led);
                    all.groups.extend(captured.groups);
                    all.partitions.extend(captured.partitions);
                }
                CallState::Answered(Err(error)) => {
                    return Some(Err(refusal(format!("broker {broker}: {}", error.message))));
                }
                CallState::InFlight | CallState::RepeatsAt(_) => {}
            }
        }
        Some(Ok(all))
    }

    fn call(&mut self, broker: NodeId, effects: &mut Vec<PointEffect>) {
        self.calls.insert(broker, CallState::InFlight);
        effects.push(PointEffect::Capture {
            broker,
            step: self.step,
            attempt: self.attempt,
            // A broker whose metadata is behind must not prolong the pause of commits.
            awaits_metadata: matches!(self.step, CaptureStep::Check | CaptureStep::Upload),
        });
    }
}

impl CallState {
    fn deadline(&self) -> Option<Instant> {
        match self {
            CallState::RepeatsAt(at) => Some(*at),
            _ => None,
        }
    }
}
