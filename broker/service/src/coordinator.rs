//! Finds the coordinator of a group or a transactional id: the leader of the partition of an
//! internal topic that stands for it.

use std::time::Duration;

use futures::future::BoxFuture;
use ottla_broker_base::Caller;
use ottla_metadata::MetadataImage;
use ottla_model::admin::AdminRequest;
use ottla_model::backup::RESTORING;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, PartitionIndex, TopicIdPartition, TopicName};
use tokio::time::Instant;

use super::admin::change;
use crate::BrokerContext;

/// How long the creation of the internal topic may take.
const CREATION_PATIENCE: Duration = Duration::from_secs(10);

/// The partition that stands for a name: by the hash that Java has for texts, as in Kafka.
fn partition_of(name: &str, partitions: usize) -> PartitionIndex {
    let units = name.encode_utf16();
    let hash = units.fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    // Kafka takes the absolute value, with 0 for the smallest number.
    let hash = hash.checked_abs().unwrap_or(0);
    let partitions = i32::try_from(partitions.max(1)).unwrap_or(i32::MAX);
    PartitionIndex(hash % partitions)
}

/// The partition of an internal topic that stands for a name; `None` if there is no such topic.
pub fn partition_in(image: &MetadataImage, topic: &str, name: &str) -> Option<TopicIdPartition> {
    let topic = image.topic_by_name(topic)?;
    let partition = partition_of(name, topic.partition_count());
    Some(TopicIdPartition::new(topic.id, partition))
}

/// During a restore, a consumer would find no offsets, and reset its position.
pub fn refuse_while_restoring(broker: &BrokerContext) -> Result<(), ApiError> {
    match broker.image.current().backup.is_restoring() {
        true => Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, RESTORING)),
        false => Ok(()),
    }
}

/// A coordinator, and its address for the client that asked.
#[derive(Debug)]
pub struct Located {
    pub id: ottla_model::NodeId,
    pub endpoint: ottla_metadata::Endpoint,
}

/// The broker that coordinates a name. Creates the internal topic when it is first needed.
pub fn coordinator_of<'a>(
    broker: &'a BrokerContext,
    caller: &'a Caller,
    topic: &'a str,
    name: &'a str,
) -> BoxFuture<'a, Result<Located, ApiError>> {
    Box::pin(async move {
        refuse_while_restoring(broker)?;
        let id = state_of(broker, caller, topic, name).await?;
        let image = broker.image.current();
        let unavailable =
            |message: &str| ApiError::new(ErrorCode::CoordinatorNotAvailable, message);
        let partition = image.partition(id);
        let leader = partition.and_then(|partition| partition.leader);
        let id = leader.ok_or_else(|| unavailable("the coordinator is being elected"))?;
        let registered = image
            .broker(id)
            .ok_or_else(|| unavailable("the coordinator is not registered"))?;
        let endpoint = registered.endpoint(caller.listener_name()).cloned();
        let endpoint =
            endpoint.ok_or_else(|| unavailable("the coordinator lacks this listener"))?;
        Ok(Located { id, endpoint })
    })
}

/// The partition with the state of a name. Creates the topic when it is first needed.
pub fn state_of<'a>(
    broker: &'a BrokerContext,
    caller: &'a Caller,
    topic: &'a str,
    name: &'a str,
) -> BoxFuture<'a, Result<TopicIdPartition, ApiError>> {
    Box::pin(async move {
        if broker.image.current().topic_by_name(topic).is_none() {
            create(broker, caller, topic).await?;
        }
        partition_in(&broker.image.current(), topic, name).ok_or_else(|| {
            let message = format!("the topic {topic} is being created");
            ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
        })
    })
}

async fn create(broker: &BrokerContext, caller: &Caller, topic: &str) -> Result<(), ApiError> {
    let name = TopicName::new(topic)
        .map_err(|error| ApiError::new(ErrorCode::InvalidTopic, error.to_string()))?;
    let deadline = Instant::now() + CREATION_PATIENCE;
    let create = AdminRequest::CreateInternalTopic(name);
    match change(broker, caller, deadline, create).await {
        Ok(_) => Ok(()),
        Err(refused) if refused.error.code == ErrorCode::TopicAlreadyExists => Ok(()),
        // Too few brokers are running at the moment.
        Err(refused) if refused.error.code == ErrorCode::InvalidReplicationFactor => Err(
            ApiError::new(ErrorCode::CoordinatorNotAvailable, refused.error.message),
        ),
        Err(refused) => Err(refused.error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_where_kafka_has_them() {
        for (name, partition) in [
            ("", 0),
            ("test-group", 12),
            ("console-consumer", 40),
            ("größe", 7),
            // Its hash has no absolute value.
            ("polygenelubricants", 0),
        ] {
            assert_eq!(partition_of(name, 50), PartitionIndex(partition), "{name}");
        }
    }
}
