//! Where dead letters may go, and what they say (KIP-1191).

use ottla_model::config::{ClusterConfig, TopicConfig};
use ottla_model::{Offset, PartitionIndex};

use super::Cause;

/// A record that a share group has given up.
#[derive(Debug, Clone, Copy)]
pub struct DeadLetter<'a> {
    pub group: &'a str,
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub delivery_count: i16,
    pub cause: Cause,
}

impl DeadLetter<'_> {
    /// Kafka's headers.
    pub fn headers(&self) -> [(&'static str, String); 6] {
        let message = match self.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        [
            ("__dlq.errors.topic", self.topic.to_owned()),
            ("__dlq.errors.partition", self.partition.to_string()),
            ("__dlq.errors.offset", self.offset.to_string()),
            ("__dlq.errors.group", self.group.to_owned()),
            (
                "__dlq.errors.delivery.count",
                self.delivery_count.to_string(),
            ),
            ("__dlq.errors.message", message.to_owned()),
        ]
    }
}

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
