//! What is asked of a coordinator, and its replies.

use std::collections::BTreeSet;

use ottla_model::error::ApiError;
use ottla_model::{ProducerId, TimestampMs};

use super::record::{Name, Partitions, Producer, State, TransactionNumber, Version};
use super::refusal::Refusal;

use crate::gateway::{Lease, PublishReply};
pub use crate::groups::ReplyId;

/// Gives a transactional id to a producer. Its former producer is fenced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Init {
    pub id: Name,
    pub timeout_ms: i32,
    /// What the producer was before, if it only wants a new epoch (KIP-360). It is refused if
    /// another one has the id by now.
    pub expected: Option<Producer>,
}

/// Adds partitions to the transaction of a producer, and begins one if none is open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Add {
    pub id: Name,
    pub producer: Producer,
    pub partitions: Partitions,
    /// Whether to say only which partitions belong to the transaction (KIP-890).
    pub verify_only: bool,
    pub version: Version,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Added {
    pub number: TransactionNumber,
    /// The partitions that do not belong to the transaction. Always empty unless the request was to
    /// verify only.
    pub missing: Partitions,
}

/// Commits or aborts the transaction of a producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct End {
    pub id: Name,
    pub producer: Producer,
    pub commits: bool,
    pub version: Version,
}

/// Aborts the open transaction of an id, whoever its producer is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Abort {
    pub id: Name,
    /// Refuses to abort another transaction than this one.
    pub number: Option<TransactionNumber>,
}

/// A reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Initialized(Result<Producer, Refusal>),
    Added(Result<Added, Refusal>),
    /// The producer of the next transaction.
    Ended(Result<Producer, Refusal>),
    Aborted(Result<(), Refusal>),
    Mirrored(Result<(), Refusal>),
    Published(Result<PublishReply, ApiError>),
    /// `None` if the call needs the ledger.
    Leased(Result<Option<Lease>, ApiError>),
}

impl Reply {
    /// Whether it ends a producer or its transaction because of the coordinator's state.
    pub fn is_fatal(&self) -> bool {
        let refusal = match self {
            Reply::Added(Ok(added)) => return !added.missing.is_empty(),
            Reply::Initialized(Err(it)) | Reply::Added(Err(it)) | Reply::Ended(Err(it)) => it,
            Reply::Published(Ok(reply)) => {
                return reply.calls.iter().any(|it| it.error().is_some());
            }
            Reply::Published(Err(error)) | Reply::Leased(Err(error)) => {
                return !error.code.is_retriable();
            }
            _ => return false,
        };
        matches!(
            refusal,
            Refusal::UnknownProducer
                | Refusal::Fenced
                | Refusal::NotOpen
                | Refusal::Aborted
                | Refusal::WrongState { .. }
        )
    }
}

/// A decided transaction, and the partitions that still need its marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decision<'a> {
    pub id: &'a Name,
    pub number: TransactionNumber,
    /// The producer id and the epoch of the marker.
    pub producer: Producer,
    pub commits: bool,
    pub partitions: &'a Partitions,
}

/// A transactional id, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    pub id: Name,
    pub producer: Producer,
    pub state: State,
}

/// A transactional id with its last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    pub summary: Summary,
    pub number: TransactionNumber,
    pub version: Version,
    pub timeout_ms: i32,
    /// When the last transaction began.
    pub started: Option<TimestampMs>,
    pub updated: TimestampMs,
    pub partitions: Partitions,
    /// The partitions that do not have the marker of the transaction yet, once that is decided.
    pub unmarked: Partitions,
}

/// Selects transactional ids. Without any condition it selects all.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Filter {
    pub producers: BTreeSet<ProducerId>,
    pub states: BTreeSet<State>,
    /// Selects transactions that are not complete and began longer ago than this.
    pub longer_than_ms: Option<i64>,
}
