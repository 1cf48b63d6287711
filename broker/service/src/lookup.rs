//! Finds the partitions that requests name, and says where their leaders are.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::{BrokerRegistration, Endpoint, MetadataImage, TopicImage};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, LeaderEpoch, NodeId, PartitionIndex, TopicId, TopicIdPartition};

use super::records::RefusedRecord;
use crate::{BrokerContext, DataPlane};
pub use ottla_broker_cluster::image::shown;
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_replicas::replica::Replica;

/// A topic as a request names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// A partition as a request names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionRef<'a> {
    pub topic: TopicRef<'a>,
    pub partition: PartitionIndex,
}

impl From<TopicIdPartition> for PartitionRef<'_> {
    fn from(id: TopicIdPartition) -> Self {
        PartitionRef {
            topic: TopicRef::Id(id.topic),
            partition: id.partition,
        }
    }
}

/// The leader of a partition, for clients that asked another broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    pub id: NodeId,
    pub epoch: LeaderEpoch,
    client_endpoint: Endpoint,
    listeners: Arc<BTreeMap<String, Endpoint>>,
}

impl Leader {
    pub fn new(broker: &BrokerRegistration, epoch: LeaderEpoch) -> Leader {
        Leader {
            id: broker.broker,
            epoch,
            client_endpoint: broker.client_endpoint.clone(),
            listeners: Arc::clone(&broker.listeners),
        }
    }

    /// Its address for the clients of a listener, if it has that listener.
    pub fn endpoint(&self, listener: Option<&str>) -> Option<&Endpoint> {
        listener.map_or(Some(&self.client_endpoint), |name| self.listeners.get(name))
    }
}

/// The error of a request for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionError {
    pub error: ApiError,
    /// The current leader, if the error is about leadership and there is one.
    pub leader: Option<Box<Leader>>,
    /// The records for which a batch is refused, if the others are not at fault.
    pub records: Vec<RefusedRecord>,
    /// For a refused batch, the start of its partition's log.
    pub log_start: Option<ottla_model::Offset>,
}

impl From<ApiError> for PartitionError {
    fn from(error: ApiError) -> PartitionError {
        PartitionError {
            error,
            leader: None,
            records: Vec::new(),
            log_start: None,
        }
    }
}

/// Finds a topic.
pub fn topic<'i>(
    image: &'i MetadataImage,
    named: TopicRef<'_>,
) -> Result<&'i TopicImage, ApiError> {
    match named {
        TopicRef::Name(name) => image.topic_by_name(name).ok_or_else(|| {
            let message = format!("there is no topic '{name}'");
            ApiError::new(ErrorCode::UnknownTopicOrPartition, message)
        }),
        TopicRef::Id(id) => image.topic(id).ok_or_else(|| no_topic_with(id)),
    }
}

/// The error for an id that no topic has.
pub fn no_topic_with(id: TopicId) -> ApiError {
    let message = format!("there is no topic with the id {id}; it was probably deleted");
    ApiError::new(ErrorCode::UnknownTopicId, message)
}

/// Finds a partition.
pub fn find(image: &MetadataImage, named: PartitionRef<'_>) -> Result<TopicIdPartition, ApiError> {
    let topic = topic(image, named.topic)?;
    if topic.partition(named.partition).is_none() {
        return Err(no_partition(topic, named.partition));
    }
    Ok(TopicIdPartition::new(topic.id, named.partition))
}

/// The error for a partition that a topic does not have.
pub fn no_partition(topic: &TopicImage, partition: PartitionIndex) -> ApiError {
    let message = format!(
        "topic '{}' has no partition {partition}; it has {} partitions, counted from 0",
        topic.name,
        topic.partition_count()
    );
    ApiError::new(ErrorCode::UnknownTopicOrPartition, message)
}

/// The message for a request to a broker that does not lead the partition in the requested epoch.
pub fn not_leader(partition: &str, epoch: Option<LeaderEpoch>) -> String {
    match epoch {
        Some(epoch) => {
            format!("{partition}: this broker is not the leader for leader epoch {epoch}")
        }
        None => format!("{partition}: this broker is not the leader"),
    }
}

/// This broker's replica of a partition that a request names.
pub fn replica(
    broker: &BrokerContext,
    manager: &ReplicaManager,
    image: &MetadataImage,
    named: PartitionRef<'_>,
) -> Result<Arc<Replica>, PartitionError> {
    let id = find(image, named)?;
    manager.get(id).ok_or_else(|| {
        let leader = image.partition(id).and_then(|partition| partition.leader);
        let partition = shown(image, id);
        if leader == Some(broker.config.node_id) && manager.dirs().awaits(id) {
            let message = format!("the only copy of {partition} is in an offline log directory");
            return ApiError::new(ErrorCode::StorageError, message).into();
        }
        let message = match leader {
            Some(leader) => {
                format!("this broker is not the leader of {partition}; broker {leader} is")
            }
            None => format!("{partition} has no leader now"),
        };
        broker.explained(id, ApiError::new(ErrorCode::NotLeaderOrFollower, message))
    })
}

impl DataPlane {
    /// See [`replica`].
    pub fn replica(
        &self,
        image: &MetadataImage,
        named: PartitionRef<'_>,
    ) -> Result<Arc<Replica>, PartitionError> {
        replica(self, &self.manager, image, named)
    }
}

impl BrokerContext {
    /// Adds the current leader to an error about leadership.
    pub fn explained(&self, id: TopicIdPartition, error: ApiError) -> PartitionError {
        let is_about_leadership = matches!(
            error.code,
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::UnknownLeaderEpoch
        );
        let leader = match is_about_leadership {
            true => leader(&self.image.current(), id).map(Box::new),
            false => None,
        };
        PartitionError {
            leader,
            ..error.into()
        }
    }
}

/// The current leader of a partition.
fn leader(image: &MetadataImage, id: TopicIdPartition) -> Option<Leader> {
    let partition = image.partition(id)?;
    let leader = image.broker(partition.leader?)?;
    Some(Leader::new(leader, partition.leader_epoch))
}
