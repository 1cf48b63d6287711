//! Why a record cannot be applied to an image.

use ottla_model::{BrokerEpoch, ClusterId, NodeId, ProducerId, TopicId, TopicIdPartition};

/// A record that contradicts the image: the decision was wrong, or was made on another image.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error("the cluster was already bootstrapped as {existing}")]
    AlreadyFounded { existing: ClusterId },
    #[error("broker {broker} is not registered with epoch {epoch}")]
    NoSuchBroker { broker: NodeId, epoch: BrokerEpoch },
    #[error("topic {topic} does not exist")]
    NoSuchTopic { topic: TopicId },
    #[error("topic {topic} exists already, or its name is taken or collides with another")]
    TopicExists { topic: TopicId },
    #[error("partition {id} does not exist")]
    NoSuchPartition { id: TopicIdPartition },
    #[error("partition {id} cannot be created: the topic has {partitions} partitions")]
    NotTheNextPartition {
        id: TopicIdPartition,
        partitions: usize,
    },
    #[error("partition {id} would be invalid: {reason}")]
    InvalidPartition {
        id: TopicIdPartition,
        reason: &'static str,
    },
    #[error("mirror {mirror} does not exist")]
    NoSuchMirror { mirror: String },
    #[error("topic {topic} is still mirrored")]
    StillMirrored { topic: TopicId },
    #[error("the next producer id cannot go from {from} to {to}")]
    ProducerIdsGoBack { from: ProducerId, to: ProducerId },
}
