//! The errors of this crate. A producer's errors also say whether the record may have been written.

use std::fmt;
use std::time::Duration;

use ottla_model::compression::Compression;
use ottla_model::error::{ApiError, Outcome};
use ottla_model::{ErrorCode, Offset, PartitionIndex};

/// A broker that did not answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedAttempt {
    /// The address that was tried, as `host:port`.
    pub endpoint: String,
    /// Why it did not answer.
    pub reason: String,
}

impl fmt::Display for FailedAttempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.endpoint, self.reason)
    }
}

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// A setting is invalid.
    #[error("{0}")]
    Config(String),
    /// None of the bootstrap addresses answered.
    #[error("no bootstrap address answered: {}", list(tried))]
    Bootstrap {
        /// Every address, and why it did not answer.
        tried: Vec<FailedAttempt>,
    },
    /// The cluster rejected the call.
    #[error("{0}")]
    Api(ApiError),
    /// No broker answered before the deadline.
    #[error("{what} failed: no broker answered within {after:?}: {}", list(tried))]
    Unavailable {
        /// What the call was to do.
        what: &'static str,
        /// How long it was tried.
        after: Duration,
        /// The brokers, and why they did not answer.
        tried: Vec<FailedAttempt>,
    },
    /// An expected change did not happen in time.
    #[error("{what} did not happen within {after:?}")]
    TimedOut {
        /// The expected change.
        what: String,
        /// How long it was awaited.
        after: Duration,
    },
}

impl ClientError {
    /// The error code; `None` if the cluster did not answer.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Api(error) => Some(error.code),
            _ => None,
        }
    }

    /// Whether the same call may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            ClientError::Api(error) => error.code.is_retriable(),
            ClientError::Config(_) => false,
            _ => true,
        }
    }
}

impl From<ApiError> for ClientError {
    fn from(error: ApiError) -> ClientError {
        ClientError::Api(error)
    }
}

fn list(tried: &[FailedAttempt]) -> String {
    if tried.is_empty() {
        return "no address is known".to_owned();
    }
    let tried: Vec<_> = tried.iter().map(ToString::to_string).collect();
    tried.join("; ")
}

/// Why a record was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ProduceError {
    /// What to decide on.
    pub code: ErrorCode,
    /// [`Outcome::Definite`]: the record was not written. [`Outcome::Indefinite`]: it may have
    /// been, so sending it again may create a duplicate.
    pub outcome: Outcome,
    /// What happened, for people.
    pub message: String,
}

impl ProduceError {
    pub(crate) fn definite(code: ErrorCode, message: impl Into<String>) -> ProduceError {
        ProduceError {
            code,
            outcome: Outcome::Definite,
            message: message.into(),
        }
    }
}

/// Why a transaction was not committed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct CommitError {
    /// What to decide on.
    pub code: ErrorCode,
    /// [`Outcome::Definite`]: nothing of the transaction is committed. [`Outcome::Indefinite`]: it
    /// may have been committed as a whole.
    pub outcome: Outcome,
    /// What happened, for people.
    pub message: String,
}

/// Describes the offsets that a partition holds. `end` is the high watermark.
fn extent(first: Offset, end: Offset) -> String {
    match end.0 - 1 {
        last if last >= first.0 => format!("the partition holds offsets {first} to {last}"),
        _ => format!("the partition is empty; the next record gets offset {end}"),
    }
}

/// Why a call of a consumer failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConsumeError {
    /// The position is outside the log. Seek, or set [`crate::ConsumerConfig::auto_reset`].
    #[error(
        "offset {offset} of {topic}-{partition} is out of range: {}", extent(*log_start_offset, *high_watermark)
    )]
    OffsetOutOfRange {
        /// The topic's name.
        topic: String,
        /// The partition that cannot be read.
        partition: PartitionIndex,
        /// The position.
        offset: Offset,
        /// The first offset that the log has.
        log_start_offset: Offset,
        /// The end of the readable log, exclusive.
        high_watermark: Offset,
    },
    /// The batch at this position is invalid.
    #[error("the records at offset {offset} of {topic}-{partition} are corrupt: {reason}")]
    Corrupt {
        /// The topic's name.
        topic: String,
        /// The partition that cannot be read.
        partition: PartitionIndex,
        /// The first offset that cannot be read.
        offset: Offset,
        /// What is wrong with the batch.
        reason: String,
    },
    /// A batch has a valid checksum but cannot be decompressed or decoded: its producer wrote it
    /// like that to a topic without validation. Seek to `next_offset` to continue after it.
    #[error(
        "the batch with offsets {base_offset} to {} of {topic}-{partition}, compressed with \
         {compression}, cannot be decompressed: {reason}; its checksum is valid, so the producer \
         wrote it like that; reading can continue at offset {next_offset}", next_offset.0 - 1
    )]
    Unpackable {
        /// The topic's name.
        topic: String,
        /// The partition that has the batch.
        partition: PartitionIndex,
        /// The first offset of the batch.
        base_offset: Offset,
        /// The first offset after the batch.
        next_offset: Offset,
        /// The compression that the batch header names.
        compression: Compression,
        /// What is wrong with the content.
        reason: String,
    },
    /// The broker rejected the fetch, and retrying does not help.
    #[error("cannot fetch {topic}-{partition}: {error}")]
    Refused {
        /// The topic's name.
        topic: String,
        /// The partition that cannot be fetched.
        partition: PartitionIndex,
        /// What the broker says.
        error: ApiError,
    },
    /// The topic was deleted while it was being read.
    #[error("the topic {topic} was deleted")]
    TopicDeleted {
        /// The topic's name.
        topic: String,
    },
    /// The partition is not assigned to the consumer; assign it first.
    #[error("{topic}-{partition} is not assigned to this consumer")]
    NotAssigned {
        /// The topic's name.
        topic: String,
        /// The partition that was named.
        partition: PartitionIndex,
    },
    /// A call to the cluster failed, for instance to look up an offset.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl ConsumeError {
    /// The error code, if there is one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ConsumeError::OffsetOutOfRange { .. } => Some(ErrorCode::OffsetOutOfRange),
            ConsumeError::Corrupt { .. } | ConsumeError::Unpackable { .. } => {
                Some(ErrorCode::CorruptMessage)
            }
            ConsumeError::Refused { error, .. } => Some(error.code),
            ConsumeError::TopicDeleted { .. } => Some(ErrorCode::UnknownTopicOrPartition),
            ConsumeError::NotAssigned { .. } => None,
            ConsumeError::Client(error) => error.code(),
        }
    }

    /// The partition whose data cannot be read any further; other partitions are not affected.
    /// `None` for any other error.
    pub fn unreadable_partition(&self) -> Option<PartitionIndex> {
        match self {
            ConsumeError::Corrupt { partition, .. }
            | ConsumeError::Unpackable { partition, .. } => Some(*partition),
            _ => None,
        }
    }

    /// The offset at which reading can continue after an unreadable batch; `None` if it is unknown,
    /// and for any other error.
    pub fn next_offset(&self) -> Option<Offset> {
        match self {
            ConsumeError::Unpackable { next_offset, .. } => Some(*next_offset),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_offset_that_is_named_is_one_that_can_be_read() {
        let holds = |first, end| extent(Offset(first), Offset(end));
        assert_eq!(holds(0, 101), "the partition holds offsets 0 to 100");
        assert_eq!(holds(7, 8), "the partition holds offsets 7 to 7");
        assert_eq!(
            holds(102, 102),
            "the partition is empty; the next record gets offset 102"
        );
    }
}
