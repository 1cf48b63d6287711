//! Conditions: what a resource waits for, in words.

use k8s_openapi::jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What is known of a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// `Ready`, `Progressing`, `UpgradeFinished` or `Passed`.
    pub r#type: String,
    /// Whether it holds.
    pub status: Truth,
    /// Why, in one word for programs.
    pub reason: String,
    /// Why, and what is waited for.
    pub message: String,
    /// When the status last changed.
    pub last_transition_time: String,
    /// The generation of the resource that this is about.
    pub observed_generation: i64,
}

/// Whether a condition holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Truth {
    True,
    False,
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Truth {
        match holds {
            true => Truth::True,
            false => Truth::False,
        }
    }
}

/// The conditions that follow on `before`. Each is a type, whether it holds, a reason and a
/// message.
pub fn conditions(
    before: &[Condition],
    generation: i64,
    now: Timestamp,
    wanted: &[(&str, bool, &str, String)],
) -> Vec<Condition> {
    let each = wanted.iter().map(|(kind, holds, reason, message)| {
        let status = Truth::from(*holds);
        let same = before
            .iter()
            .find(|it| it.r#type == *kind && it.status == status);
        let now = || now.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        Condition {
            r#type: (*kind).to_owned(),
            status,
            reason: (*reason).to_owned(),
            message: message.clone(),
            last_transition_time: same.map_or_else(now, |it| it.last_transition_time.clone()),
            observed_generation: generation,
        }
    });
    each.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_is_that_of_the_last_change() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let ready = |holds| [("Ready", holds, "Because", "it is so".to_owned())];
        let first = conditions(&[], 1, at(0), &ready(false));
        let second = conditions(&first, 2, at(60), &ready(false));
        assert_eq!(second[0].last_transition_time, "1970-01-01T00:00:00Z");
        assert_eq!(second[0].observed_generation, 2);
        let third = conditions(&second, 2, at(60), &ready(true));
        assert_eq!(third[0].last_transition_time, "1970-01-01T00:01:00Z");
    }
}
