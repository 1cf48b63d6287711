//! Partitions and errors of partitions on the wire.

use ottla_broker_core::transactions::Producer;
use ottla_broker_service::lookup::{PartitionError, PartitionRef, TopicRef};
use ottla_metadata::{Endpoint, MetadataImage};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_model::{PartitionIndex, TopicId};
use ottla_model::{ProducerEpoch, ProducerId};
use ottla_proto::v1;

/// The partition that a message names: by the topic's id if it has one, or else by its name.
pub fn partition_ref(named: &v1::TopicPartition) -> PartitionRef<'_> {
    let topic = match named.topic_id.is_empty() {
        true => TopicRef::Name(&named.topic),
        // No topic has an id of another length, nor one of zeros.
        false => {
            let id = TopicId::from_slice(&named.topic_id);
            TopicRef::Id(id.unwrap_or(TopicId::from_bytes([0; 16])))
        }
    };
    PartitionRef {
        topic,
        partition: PartitionIndex(named.partition),
    }
}

/// Adds the topic's name to a partition that has only its id.
pub fn add_name(image: &MetadataImage, named: &mut v1::TopicPartition) {
    let id = TopicId::from_slice(&named.topic_id);
    if let Some(topic) = id.and_then(|id| image.topic(id)) {
        named.topic = topic.name.to_string();
    }
}

/// An error, with the partition's leader if it is about leadership.
pub fn error(refused: &PartitionError, listener: Option<&str>) -> v1::Error {
    let leader = refused.leader.as_ref().map(|leader| v1::LeaderHint {
        node_id: leader.id.0,
        leader_epoch: leader.epoch.0,
        endpoint: leader.endpoint(listener).map(endpoint),
    });
    v1::Error {
        leader,
        ..v1::Error::from(&refused.error)
    }
}

pub fn endpoint(endpoint: &Endpoint) -> v1::Endpoint {
    v1::Endpoint {
        host: endpoint.host.clone(),
        port: u32::from(endpoint.port),
    }
}

/// A producer id with its epoch.
pub fn producer(id: i64, epoch: i32) -> Result<Producer, ApiError> {
    let valid = i16::try_from(epoch)
        .ok()
        .filter(|epoch| *epoch >= 0 && id >= 0);
    let epoch = valid.ok_or_else(|| {
        let message = format!("producer id {id} with epoch {epoch} is invalid");
        ApiError::new(ErrorCode::InvalidRequest, message).in_field("producer")
    })?;
    Ok(Producer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    })
}
