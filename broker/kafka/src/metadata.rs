//! `Metadata` and `DescribeTopicPartitions`: brokers, topics and leaders.

use std::collections::BTreeSet;

use ottla_access::{Operation, Resource};
use ottla_broker_admin::advertised;
use ottla_broker_admin::brokers::beside_partitions;
use ottla_broker_admin::topics::{create_missing, permitted, seen};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, number};
use ottla_broker_kafka_data::names::{id, topic_ref};
use ottla_broker_service::lookup::TopicRef;
use ottla_kafka::messages::cluster::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, DescribedPartition,
    DescribedTopic,
};
use ottla_kafka::messages::metadata::{
    MetadataBroker, MetadataPartition, MetadataRequest, MetadataResponse, MetadataTopic,
};
use ottla_kafka::{Nullable, Text};
use ottla_metadata::{BrokerRegistration, MetadataImage, PartitionImage, TopicImage};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId, TopicName};

use super::allowed::operations;

/// The most partitions in one response to `DescribeTopicPartitions`, as in Kafka.
const PARTITIONS_MAX: usize = 2_000;

pub fn text(text: &str) -> Text {
    Text::from(text)
}

/// The broker that clients take for the controller: this broker if possible, because any broker
/// forwards their changes. As in Kafka, it is an unfenced broker that the response lists, or -1.
pub fn controller(call: &Call, image: &MetadataImage) -> i32 {
    let is_listed = |broker: &&BrokerRegistration| {
        !broker.fenced && broker.endpoint(call.caller.listener_name()).is_some()
    };
    let own = image.broker(call.broker.config.node_id);
    let mut candidates = own.into_iter().chain(image.brokers.values());
    candidates.find(is_listed).map_or(-1, |it| it.broker.0)
}

/// An admin client asks for no topics, and then sends requests to any broker of the response.
fn brokers(call: &Call, image: &MetadataImage, has_topics: bool) -> Vec<MetadataBroker> {
    let listed = beside_partitions(&call.broker, image).into_iter();
    let listed = listed.filter(|broker| has_topics || !broker.fenced);
    let described = listed.filter_map(|broker| {
        let endpoint = broker.endpoint(call.caller.listener_name())?;
        Some(MetadataBroker {
            node_id: broker.broker.0,
            host: text(&endpoint.host),
            port: i32::from(endpoint.port),
            rack: broker.rack.as_deref().map(text),
        })
    });
    described.collect()
}

pub fn cluster_id(image: &MetadataImage) -> Text {
    Text::from(image.public_cluster_id())
}

pub async fn answer(call: Call, request: MetadataRequest) -> Answer {
    let wanted = match request.topics {
        // In version 0, an empty list stands for all.
        Some(topics) if call.version == 0 && topics.is_empty() => None,
        topics => topics,
    };
    if let Some(wanted) = &wanted
        && request.allow_auto_topic_creation
    {
        let names = wanted.iter().filter_map(|topic| topic.name.as_deref());
        create_missing(&call.broker, &call.caller, names).await;
    }
    advertised::check(&call.broker, &call.caller);
    let image = call.broker.image.current();
    let wants_operations = request.include_topic_authorized_operations;
    let described = |topic| described(&call, &image, topic, wants_operations);
    let topics: Vec<_> = match wanted {
        None => seen(&call.broker, &call.caller, &image)
            .map(described)
            .collect(),
        Some(mut wanted) => {
            let mut seen = BTreeSet::new();
            wanted.retain(|it| seen.insert((it.topic_id.0, it.name.clone())));
            let wanted = wanted.iter().map(|wanted| {
                let name = wanted.name.as_deref().unwrap_or_default();
                let named = topic_ref(wanted.topic_id, name);
                match described_topic(&call, &image, named) {
                    Ok(topic) => described(topic),
                    Err(error) => MetadataTopic {
                        error_code: number(error.code),
                        name: wanted.name.clone(),
                        topic_id: wanted.topic_id,
                        topic_authorized_operations: operations(
                            &call,
                            Resource::topic(name),
                            wants_operations && is_described(&error),
                        ),
                        ..MetadataTopic::default()
                    },
                }
            });
            wanted.collect()
        }
    };
    call.answer(&MetadataResponse {
        brokers: brokers(&call, &image, !topics.is_empty()),
        cluster_id: Some(cluster_id(&image)),
        controller_id: controller(&call, &image),
        topics,
        cluster_authorized_operations: operations(
            &call,
            Resource::cluster(),
            request.include_cluster_authorized_operations,
        ),
        ..MetadataResponse::default()
    })
}

/// Finds a topic that a client wants to know of.
fn described_topic<'i>(
    call: &Call,
    image: &'i MetadataImage,
    named: TopicRef<'_>,
) -> Result<&'i TopicImage, ApiError> {
    let (broker, caller) = (&call.broker, &call.caller);
    let topic = permitted(broker, caller, Operation::Describe, image, named);
    topic.map_err(|error| missing(named, error))
}

/// The error for a topic that was not found. Clients wait for a missing topic to be created, but
/// not for one whose name no topic can have.
pub fn missing(named: TopicRef<'_>, error: ApiError) -> ApiError {
    let TopicRef::Name(name) = named else {
        return error;
    };
    match TopicName::new(name) {
        Err(invalid) if error.code == ErrorCode::UnknownTopicOrPartition => {
            ApiError::new(ErrorCode::InvalidTopic, invalid.to_string())
        }
        _ => error,
    }
}

fn described(
    call: &Call,
    image: &MetadataImage,
    topic: &TopicImage,
    wants_operations: bool,
) -> MetadataTopic {
    let partitions = topic.partitions.iter().enumerate();
    let partitions = partitions.map(|(index, partition)| {
        let states = States::of(call, image, partition);
        MetadataPartition {
            error_code: states.error_code,
            partition_index: i32::try_from(index).unwrap_or(i32::MAX),
            leader_id: states.leader,
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: ids(&partition.replicas),
            isr_nodes: ids(&partition.isr),
            offline_replicas: states.offline,
        }
    });
    MetadataTopic {
        error_code: errors::NONE,
        name: Some(text(topic.name.as_str())),
        topic_id: id(topic.id),
        is_internal: topic.name.is_internal(),
        partitions: partitions.collect(),
        topic_authorized_operations: operations(
            call,
            Resource::topic(topic.name.as_str()),
            wants_operations,
        ),
    }
}

/// The state of a partition, for clients.
struct States {
    error_code: i16,
    leader: i32,
    offline: Vec<i32>,
}

impl States {
    /// A broker that lacks the client's listener is out of its reach.
    fn of(call: &Call, image: &MetadataImage, partition: &PartitionImage) -> States {
        let listener = call.caller.listener_name();
        let reached = |id: NodeId| {
            image
                .broker(id)
                .filter(|it| it.endpoint(listener).is_some())
        };
        let is_offline = |id: &&NodeId| reached(**id).is_none_or(|broker| broker.fenced);
        let offline = partition.replicas.iter().filter(is_offline);
        let leader = partition
            .leader
            .filter(|it| listener.is_none() || reached(*it).is_some());
        States {
            error_code: match leader {
                Some(_) => errors::NONE,
                None => number(ErrorCode::LeaderNotAvailable),
            },
            leader: leader.map_or(-1, |leader| leader.0),
            offline: offline.map(|id| id.0).collect(),
        }
    }
}

fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}

pub async fn topic_partitions(call: Call, request: DescribeTopicPartitionsRequest) -> Answer {
    let image = call.broker.image.current();
    let mut names: Vec<&str> = match request.topics.is_empty() {
        true => seen(&call.broker, &call.caller, &image)
            .map(|topic| topic.name.as_str())
            .collect(),
        false => request.topics.iter().map(|topic| &*topic.name).collect(),
    };
    names.sort_unstable();
    names.dedup();
    let cursor = request.cursor.0.unwrap_or_default();
    let most = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let mut room = most.clamp(1, PARTITIONS_MAX);
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in names
        .into_iter()
        .filter(|name| *name >= &*cursor.topic_name)
    {
        let from = match name == &*cursor.topic_name {
            true => usize::try_from(cursor.partition_index).unwrap_or(0),
            false => 0,
        };
        if room == 0 {
            response.next_cursor = next(name, 0);
            break;
        }
        let named = TopicRef::Name(name);
        let topic = match described_topic(&call, &image, named) {
            Ok(topic) => topic,
            Err(error) => {
                response.topics.push(unknown(&call, name, &error));
                continue;
            }
        };
        let partitions = topic.partitions.iter().enumerate().skip(from).take(room);
        let partitions: Vec<_> = partitions
            .map(|(index, partition)| described_partition(&call, &image, index, partition))
            .collect();
        room -= partitions.len();
        let end = from + partitions.len();
        response.topics.push(DescribedTopic {
            name: Some(text(name)),
            topic_id: id(topic.id),
            is_internal: topic.name.is_internal(),
            partitions,
            topic_authorized_operations: operations(&call, Resource::topic(name), true),
            ..DescribedTopic::default()
        });
        if end < topic.partition_count() {
            response.next_cursor = next(name, end);
            break;
        }
    }
    call.answer(&response)
}

fn next(name: &str, partition: usize) -> Nullable<Cursor> {
    Nullable(Some(Cursor {
        topic_name: text(name),
        partition_index: i32::try_from(partition).unwrap_or(i32::MAX),
    }))
}

/// Whether a topic with this error has authorized operations, as in Kafka.
fn is_described(error: &ApiError) -> bool {
    matches!(
        error.code,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopic
    )
}

fn unknown(call: &Call, name: &str, error: &ApiError) -> DescribedTopic {
    DescribedTopic {
        error_code: number(error.code),
        name: Some(text(name)),
        topic_authorized_operations: operations(call, Resource::topic(name), is_described(error)),
        ..DescribedTopic::default()
    }
}

fn described_partition(
    call: &Call,
    image: &MetadataImage,
    index: usize,
    partition: &PartitionImage,
) -> DescribedPartition {
    let states = States::of(call, image, partition);
    DescribedPartition {
        error_code: states.error_code,
        partition_index: i32::try_from(index).unwrap_or(i32::MAX),
        leader_id: states.leader,
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: ids(&partition.replicas),
        isr_nodes: ids(&partition.isr),
        eligible_leader_replicas: Some(ids(&partition.elr)),
        last_known_elr: Some(Vec::new()),
        offline_replicas: states.offline,
    }
}

#[cfg(test)]
mod tests {
    use ottla_broker_service::lookup::topic;
    use ottla_model::TopicId;

    use super::*;

    #[test]
    fn a_topic_that_cannot_exist_is_not_just_missing() {
        let image = MetadataImage::default();
        for (name, code) in [
            ("orders", ErrorCode::UnknownTopicOrPartition),
            ("orders$#!", ErrorCode::InvalidTopic),
            ("", ErrorCode::InvalidTopic),
        ] {
            let named = TopicRef::Name(name);
            let refused = missing(named, topic(&image, named).unwrap_err());
            assert_eq!(refused.code, code, "{name}");
        }
        let named = TopicRef::Id(TopicId::from_bytes([1; 16]));
        let refused = missing(named, topic(&image, named).unwrap_err());
        assert_eq!(refused.code, ErrorCode::UnknownTopicId);
    }
}
