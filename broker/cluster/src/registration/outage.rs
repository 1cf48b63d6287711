//! Logs an outage of the controllers as this broker sees it: after a few seconds, then at growing
//! intervals, and when it is over.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::NodeId;
use tokio::time::Instant;
use tonic::Status;

/// The age of an outage at its first log line. An election takes less time.
const FIRST_AFTER: Duration = Duration::from_secs(5);
/// The longest time between two lines.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// A period without an active controller.
#[derive(Debug)]
pub struct Outage {
    since: Instant,
    /// The age of the outage at which the next line is due.
    next: Duration,
    /// The latest failure of each controller.
    reasons: BTreeMap<NodeId, String>,
}

impl Outage {
    pub fn new(now: Instant) -> Outage {
        Outage {
            since: now,
            next: FIRST_AFTER,
            reasons: BTreeMap::new(),
        }
    }

    /// Records a failed attempt with a controller. Returns a log line if one is due.
    pub fn note(&mut self, now: Instant, controller: NodeId, reason: String) -> Option<String> {
        self.reasons.insert(controller, reason);
        let age = now.duration_since(self.since);
        if age < self.next {
            return None;
        }
        self.next = age + age.min(PAUSE_MAX);
        let reasons = self.reasons.iter();
        let reasons: Vec<_> = reasons
            .map(|(id, reason)| format!("controller {id} {reason}"))
            .collect();
        Some(format!(
            "no active controller has been reached for {} s: {}",
            age.as_secs(),
            reasons.join("; ")
        ))
    }

    /// The age of the outage, if it was logged.
    pub fn told(&self, now: Instant) -> Option<Duration> {
        (self.next > FIRST_AFTER).then(|| now.duration_since(self.since))
    }
}

/// The innermost cause of a failed call.
pub fn cause_of(status: &Status) -> String {
    if status.code() == tonic::Code::Unimplemented {
        return "it is no controller's internal port; is it a client port?".to_owned();
    }
    let mut cause: Option<String> = None;
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        cause = Some(error.to_string());
        source = error.source();
    }
    cause.unwrap_or_else(|| status.message().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_without_the_controllers_service_is_named_as_such() {
        assert!(cause_of(&Status::unimplemented("")).contains("client port"));
    }

    #[tokio::test]
    async fn an_outage_is_told_after_a_few_seconds_and_then_less_and_less_often() {
        let begun = Instant::now();
        let mut outage = Outage::new(begun);
        let mut told = Vec::new();
        for second in 0..100 {
            let now = begun + Duration::from_secs(second);
            assert_eq!(outage.told(now).is_some(), !told.is_empty());
            let reason = "at 10.0.0.9:9093: Connection refused".to_owned();
            if let Some(line) = outage.note(now, NodeId(9), reason) {
                assert!(line.contains("controller 9 at 10.0.0.9:9093"), "{line}");
                told.push(second);
            }
        }
        assert_eq!(told, [5, 10, 20, 40, 80]);
    }
}
