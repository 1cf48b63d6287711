//! What a dead letter says (KIP-1191).

use ottla_model::dead_letter::HEADER_PREFIX;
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
    pub fn headers(&self) -> [(String, String); 6] {
        let message = match self.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        [
            ("topic", self.topic.to_owned()),
            ("partition", self.partition.to_string()),
            ("offset", self.offset.to_string()),
            ("group", self.group.to_owned()),
            ("delivery.count", self.delivery_count.to_string()),
            ("message", message.to_owned()),
        ]
        .map(|(name, value)| (format!("{HEADER_PREFIX}{name}"), value))
    }
}
