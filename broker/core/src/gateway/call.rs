//! A publisher's call, as its coordinator stores it and as brokers report it. The JSON of these
//! types is a format of feature level 4.

use ottla_model::error::ApiError;
use ottla_model::limits::PARTITIONS_PER_MESSAGE_MAX;
use ottla_model::{MetadataOffset, Offset, PartitionIndex, TopicId, TopicIdPartition};
use serde::{Deserialize, Serialize};

use super::PublisherId;
use crate::transactions::Producer;

/// The most batches of a publisher's open calls. They fit into one produce request.
pub const BATCHES_MAX: usize = PARTITIONS_PER_MESSAGE_MAX;

/// All that decides how records are split into batches. Every attempt uses the first one's layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    pub topic: TopicId,
    /// If metadata from this offset on lacks the topic, the topic was deleted.
    pub known_at: MetadataOffset,
    pub partitions: i32,
    /// The partition of the records without a key.
    pub keyless: PartitionIndex,
    /// The room for records in one batch.
    pub batch_bytes: usize,
}

/// A call may have thousands of batches, so their stored names are short.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedBatch {
    /// The index of its layout.
    #[serde(rename = "w")]
    pub write: usize,
    #[serde(rename = "p")]
    pub partition: PartitionIndex,
    #[serde(rename = "n")]
    pub records: i32,
    /// Kafka's sequence number of its first record. The coordinator assigns it.
    #[serde(rename = "s")]
    pub base_sequence: i32,
    /// Present once the batch is committed.
    #[serde(rename = "o")]
    pub base_offset: Option<Offset>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallState {
    /// Any broker that gets the call may append its batches.
    Open,
    Stored,
    /// No batch was appended.
    Refused(ApiError),
    /// Some batches may be stored, unless the call is a transaction.
    Failed(ApiError),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishCall {
    /// The client's number of the call.
    pub sequence: u64,
    /// A checksum of the request's content.
    pub digest: u64,
    /// One for each write of the request.
    pub layouts: Vec<Layout>,
    pub batches: Vec<PlannedBatch>,
    pub state: CallState,
}

impl PublishCall {
    pub fn refused(sequence: u64, digest: u64, error: ApiError) -> PublishCall {
        PublishCall {
            sequence,
            digest,
            layouts: Vec::new(),
            batches: Vec::new(),
            state: CallState::Refused(error),
        }
    }

    pub fn partition_of(&self, batch: &PlannedBatch) -> TopicIdPartition {
        TopicIdPartition::new(self.layouts[batch.write].topic, batch.partition)
    }

    pub fn is_open(&self) -> bool {
        self.state == CallState::Open
    }

    pub fn error(&self) -> Option<&ApiError> {
        match &self.state {
            CallState::Open | CallState::Stored => None,
            CallState::Refused(error) | CallState::Failed(error) => Some(error),
        }
    }
}

/// A call as the broker that serves it knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallReport {
    pub call: PublishCall,
    /// The producer of its batches. `None` until the coordinator has opened the call.
    pub producer: Option<Producer>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatePublisher {
    pub id: PublisherId,
    pub transaction_timeout_ms: i32,
}

/// Finishes the calls that a broker has carried out, and opens the next ones. Can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishReport {
    pub id: PublisherId,
    /// With consecutive numbers.
    pub calls: Vec<CallReport>,
    /// For how long partitions remember a silent producer.
    pub producer_expiration_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishReply {
    /// The producer of the open calls.
    pub producer: Producer,
    /// The first calls of the report, at least one. The others have to wait.
    pub calls: Vec<PublishCall>,
}
