//! A publisher's call, as its coordinator stores it and as brokers report it. The JSON of these
//! types is a format of feature level 4.

use ottla_model::error::ApiError;
use ottla_model::limits::{PARTITIONS_PER_MESSAGE_MAX, PRODUCER_BATCHES};
use ottla_model::{ErrorCode, MetadataOffset, Offset, PartitionIndex, TopicId, TopicIdPartition};
use serde::{Deserialize, Serialize};

use super::PublisherId;
use crate::producers::numbered::sequence_of_call;
use crate::transactions::Producer;

/// The most batches of a publisher's open calls. They fit into one produce request.
pub const BATCHES_MAX: usize = PARTITIONS_PER_MESSAGE_MAX;

pub fn too_many_batches() -> ApiError {
    let message = format!(
        "a call may fill {PRODUCER_BATCHES} batches of max.message.bytes in each partition, and \
         {BATCHES_MAX} batches in all; send fewer records in a call"
    );
    ApiError::new(ErrorCode::RecordListTooLarge, message).in_field("records")
}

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
    /// The base sequence in its header.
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

    /// The call with the base sequences of numbered batches. Those of a partition must be adjacent.
    pub(super) fn numbered(mut self) -> PublishCall {
        let (sequence, digest) = (self.sequence, self.digest);
        let mut most = 0;
        for batches in self.batches.chunk_by_mut(|a, b| a.partition == b.partition) {
            most = batches.len().max(most);
            for (index, batch) in batches.iter_mut().enumerate() {
                batch.base_sequence = sequence_of_call(sequence, index, digest);
            }
        }
        match most <= PRODUCER_BATCHES && self.batches.len() <= BATCHES_MAX {
            true => self,
            false => PublishCall::refused(sequence, digest, too_many_batches()),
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
