//! How Kafka's messages name topics and partitions.

use ottla_broker_service::lookup::{PartitionRef, TopicRef};
use ottla_kafka::Id;
use ottla_model::{PartitionIndex, TopicId};

pub fn id(id: TopicId) -> Id {
    Id(*id.as_bytes())
}

/// The topic that a request names: by its id if it has one.
pub fn topic_ref<'a>(id: Id, name: &'a str) -> TopicRef<'a> {
    match id.is_none() {
        true => TopicRef::Name(name),
        false => TopicRef::Id(TopicId::from_bytes(id.0)),
    }
}

/// A partition of a topic that is named once for several partitions.
pub fn partition_ref(topic: TopicRef<'_>, partition: i32) -> PartitionRef<'_> {
    PartitionRef {
        topic,
        partition: PartitionIndex(partition),
    }
}
