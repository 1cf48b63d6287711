//! What a dead letter says (KIP-1191), and what keeps a retry from writing it twice.

use ottla_model::dead_letter::HEADER_PREFIX;
use ottla_model::{Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicIdPartition};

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

/// A batch of one share partition's dead letters. Each has a producer epoch of its own and begins
/// at sequence 0, so the dead-letter topic takes a retry for a duplicate, and no batch depends on
/// the outcome of an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterBatch {
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub to: TopicIdPartition,
    /// Those of the source, ascending.
    offsets: Vec<Offset>,
}

impl DeadLetterBatch {
    pub fn first(producer: ProducerId, to: TopicIdPartition, offsets: &[Offset]) -> Self {
        DeadLetterBatch {
            producer,
            epoch: ProducerEpoch(0),
            to,
            offsets: offsets.to_vec(),
        }
    }

    /// The batch that is sent after this one. `None` if it needs a new producer id.
    pub fn next(&self, to: TopicIdPartition, offsets: &[Offset]) -> Option<Self> {
        let is_retry = self.to == to && self.offsets == offsets;
        Some(DeadLetterBatch {
            epoch: ProducerEpoch(self.epoch.0.checked_add(i16::from(!is_retry))?),
            ..DeadLetterBatch::first(self.producer, to, offsets)
        })
    }

    pub fn contains(&self, offset: Offset) -> bool {
        self.offsets.binary_search(&offset).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::TopicId;

    use super::*;

    fn to(partition: i32) -> TopicIdPartition {
        TopicIdPartition::new(TopicId::from_bytes([1; 16]), PartitionIndex(partition))
    }

    #[test]
    fn only_a_retry_of_the_same_letters_keeps_the_producer_epoch() {
        let sent = DeadLetterBatch::first(ProducerId(7), to(0), &[Offset(1), Offset(3)]);
        let epoch = |to, offsets: [i64; 2]| sent.next(to, &offsets.map(Offset)).unwrap().epoch.0;
        assert_eq!(epoch(to(0), [1, 3]), 0);
        assert_eq!(epoch(to(0), [1, 2]), 1);
        assert_eq!(epoch(to(1), [1, 3]), 1);
    }

    #[test]
    fn the_last_producer_epoch_allows_only_retries() {
        let sent = DeadLetterBatch {
            epoch: ProducerEpoch(i16::MAX),
            ..DeadLetterBatch::first(ProducerId(7), to(0), &[Offset(1)])
        };
        assert_eq!(sent.next(to(0), &[Offset(1)]).as_ref(), Some(&sent));
        assert_eq!(sent.next(to(0), &[Offset(2)]), None);
    }
}
