//! What an event is about, and the keys by which the events of an object are found. Events of
//! topics are kept by name, so that those of deleted topics are found, too. Pure.

use ottla_model::error::ApiError;
use ottla_model::name::{TopicName, TopicNameError};
use ottla_model::{ErrorCode, NodeId, PartitionIndex, TopicId};
use ottla_proto::v1;

const CLUSTER: &str = "cluster";
const CONTROLLER: &str = "controller";
const BROKER: &str = "broker";
const TOPIC: &str = "topic";
const PARTITION: &str = "partition";

/// Begins the keys of an object's events; the metadata offset follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectKey(Vec<u8>);

impl ObjectKey {
    fn new(kind: u8, parts: &[&[u8]]) -> ObjectKey {
        let mut key = vec![kind];
        for part in parts {
            key.extend_from_slice(part);
        }
        ObjectKey(key)
    }

    pub fn cluster() -> ObjectKey {
        ObjectKey::new(0, &[])
    }

    /// The elections of the active controller.
    fn elections() -> ObjectKey {
        ObjectKey::new(1, &[])
    }

    fn controller(node: i32) -> ObjectKey {
        ObjectKey::new(2, &[&node.to_be_bytes()])
    }

    fn broker(node: i32) -> ObjectKey {
        ObjectKey::new(3, &[&node.to_be_bytes()])
    }

    /// A topic with its partitions. No topic name contains a zero byte.
    fn topic(name: &str) -> ObjectKey {
        ObjectKey::new(4, &[name.as_bytes(), &[0]])
    }

    fn partition(name: &str, partition: i32) -> ObjectKey {
        ObjectKey::new(5, &[name.as_bytes(), &[0], &partition.to_be_bytes()])
    }

    /// The key of the event at this offset.
    pub fn at(&self, offset: i64) -> Vec<u8> {
        [&self.0[..], &offset.to_be_bytes()].concat()
    }
}

pub fn cluster() -> v1::HistoryObject {
    v1::HistoryObject {
        kind: CLUSTER.to_owned(),
        ..v1::HistoryObject::default()
    }
}

pub fn controller(node: NodeId) -> v1::HistoryObject {
    v1::HistoryObject {
        kind: CONTROLLER.to_owned(),
        node_id: Some(node.0),
        ..v1::HistoryObject::default()
    }
}

pub fn broker(node: NodeId) -> v1::HistoryObject {
    v1::HistoryObject {
        kind: BROKER.to_owned(),
        ..controller(node)
    }
}

pub fn topic(name: String, id: TopicId, partition: Option<PartitionIndex>) -> v1::HistoryObject {
    let kind = if partition.is_some() {
        PARTITION
    } else {
        TOPIC
    };
    v1::HistoryObject {
        kind: kind.to_owned(),
        topic: name,
        topic_id: id.as_bytes().to_vec().into(),
        partition: partition.map(|partition| partition.0),
        node_id: None,
    }
}

/// The keys under which an event is kept.
pub fn keys_of(event: &v1::HistoryEvent) -> Vec<ObjectKey> {
    let Some(object) = &event.object else {
        return Vec::new();
    };
    let node = object.node_id.unwrap_or(-1);
    let topic = || ObjectKey::topic(&object.topic);
    match (object.kind.as_str(), object.partition) {
        (CONTROLLER, _) if event.election.is_some() => {
            vec![ObjectKey::elections(), ObjectKey::controller(node)]
        }
        (CONTROLLER, _) => vec![ObjectKey::controller(node)],
        // Brokers get producer ids again and again, which tells nothing about them.
        (BROKER, _) if event.record == "ProducerIdsAllocated" => Vec::new(),
        (BROKER, _) => vec![ObjectKey::broker(node)],
        (TOPIC, _) => vec![topic()],
        (PARTITION, Some(partition)) => {
            let own = ObjectKey::partition(&object.topic, partition);
            // One event of the topic stands for all partitions that were created together.
            let is_covered = event.partition_before.is_none() && event.new_partitions == 0;
            match is_covered {
                true => vec![own],
                false => vec![own, topic()],
            }
        }
        _ => vec![ObjectKey::cluster()],
    }
}

/// The key of the events that a request asks for.
///
/// # Errors
/// `InvalidRequest` if the object is incomplete or of an unknown kind, `InvalidTopic` for a name
/// that no topic can have.
pub fn requested(object: &v1::HistoryObject) -> Result<ObjectKey, ApiError> {
    let refused = |field: &str, message: String| {
        Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field(field))
    };
    let v1::HistoryObject {
        kind,
        node_id,
        topic: name,
        topic_id: _,
        partition,
    } = object;
    let topic = || {
        let invalid = |error: TopicNameError| {
            ApiError::new(ErrorCode::InvalidTopic, error.to_string()).in_field("object.topic")
        };
        TopicName::new(name).map_err(invalid)
    };
    match (kind.as_str(), node_id, partition) {
        (CLUSTER, _, _) => Ok(ObjectKey::cluster()),
        (CONTROLLER, None, _) => Ok(ObjectKey::elections()),
        (CONTROLLER, Some(node), _) => Ok(ObjectKey::controller(*node)),
        (BROKER, Some(node), _) => Ok(ObjectKey::broker(*node)),
        (BROKER, None, _) => refused("object.node_id", "a broker needs a node_id".to_owned()),
        (TOPIC, _, _) => Ok(ObjectKey::topic(topic()?.as_str())),
        (PARTITION, _, Some(index)) => Ok(ObjectKey::partition(topic()?.as_str(), *index)),
        (PARTITION, _, None) => refused("object.partition", "the partition is missing".to_owned()),
        _ => {
            let kinds = [CLUSTER, CONTROLLER, BROKER, TOPIC, PARTITION].join(", ");
            refused("object.kind", format!("the kind must be one of {kinds}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(object: v1::HistoryObject) -> v1::HistoryEvent {
        v1::HistoryEvent {
            object: Some(object),
            ..v1::HistoryEvent::default()
        }
    }

    #[test]
    fn an_event_is_found_by_the_object_that_it_names() {
        let id = TopicId::from_random(1);
        for object in [
            cluster(),
            controller(NodeId(1)),
            broker(NodeId(1)),
            topic("t".to_owned(), id, None),
            topic("t".to_owned(), id, Some(PartitionIndex(3))),
        ] {
            let key = requested(&object).unwrap();
            assert!(keys_of(&event(object.clone())).contains(&key), "{object:?}");
        }
    }

    #[test]
    fn a_topic_has_the_changes_of_its_partitions_and_one_event_for_those_created_together() {
        let partition = |index| topic("t".to_owned(), TopicId::ZERO, Some(PartitionIndex(index)));
        let topic = requested(&topic("t".to_owned(), TopicId::ZERO, None)).unwrap();
        let mut created = event(partition(1));
        assert!(!keys_of(&created).contains(&topic));
        created.new_partitions = 3;
        assert!(keys_of(&created).contains(&topic));
        let mut changed = event(partition(1));
        changed.partition_before = Some(v1::PartitionView::default());
        assert!(keys_of(&changed).contains(&topic));
    }

    #[test]
    fn an_incomplete_object_is_refused_with_the_field() {
        let field = |kind: &str, topic: &str| {
            let object = v1::HistoryObject {
                kind: kind.to_owned(),
                topic: topic.to_owned(),
                ..v1::HistoryObject::default()
            };
            requested(&object).unwrap_err().field.unwrap_or_default()
        };
        assert_eq!(field("", ""), "object.kind");
        assert_eq!(field("broker", ""), "object.node_id");
        assert_eq!(field("topic", "a/b"), "object.topic");
        assert_eq!(field("topic", &"n".repeat(100_000)), "object.topic");
        assert_eq!(field("partition", "t"), "object.partition");
    }
}
