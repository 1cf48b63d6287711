//! Where the dead letters of share groups may go, and how their headers are named (KIP-1191).

use crate::config::{ClusterConfig, TopicConfig};

/// The prefix of the headers that describe a dead letter.
pub const HEADER_PREFIX: &str = "__dlq.errors.";

/// Why a topic cannot take the dead letters of `source`. `config` is `None` if it does not exist;
/// it may be created if the check passes.
pub fn check_dead_letter_topic(
    name: &str,
    source: &str,
    config: Option<&TopicConfig>,
    cluster: &ClusterConfig,
) -> Result<(), String> {
    let prefix = &cluster.dead_letter_prefix;
    let problem = match config {
        // Each rejection would add a record to reject.
        _ if name == source => "is the one that the group reads; name another one".to_owned(),
        _ if !name.starts_with(prefix) => {
            format!("does not begin with '{prefix}' (errors.deadletterqueue.topic.name.prefix)")
        }
        Some(config) if !config.takes_dead_letters => {
            "needs the setting errors.deadletterqueue.group.enable=true".to_owned()
        }
        // A dead letter would replace an earlier one, or be refused for lack of a key.
        Some(config) if config.cleanup.compact => "must not have cleanup.policy=compact".to_owned(),
        None if !cluster.creates_dead_letter_topics => {
            "does not exist; create it with errors.deadletterqueue.group.enable=true".to_owned()
        }
        _ => return Ok(()),
    };
    Err(format!("the dead-letter topic {name} {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_letter_topic_needs_the_prefix_and_its_own_consent() {
        let check = |name, settings: Option<&[(&str, &str)]>| {
            let config = settings.map(|it| TopicConfig::resolve(it.iter().copied()));
            check_dead_letter_topic(name, "dlq.s", config.as_ref(), &ClusterConfig::default())
        };
        let consent = ("errors.deadletterqueue.group.enable", "true");
        assert_eq!(check("dlq.t", Some(&[consent])), Ok(()));
        for (refused, hint) in [
            (check("t", Some(&[consent])), "'dlq.'"),
            (check("dlq.t", Some(&[])), consent.0),
            (
                check("dlq.t", Some(&[consent, ("cleanup.policy", "compact")])),
                "compact",
            ),
            (check("dlq.t", None), "does not exist"),
            (check("dlq.s", Some(&[consent])), "that the group reads"),
        ] {
            assert!(refused.unwrap_err().contains(hint));
        }
    }
}
