//! What a coordinator writes to its log: one record for each transactional id, which replaces the
//! one before, so that the log can be compacted.

use std::collections::BTreeSet;

use ottla_model::{ProducerEpoch, ProducerId, TimestampMs, TopicIdPartition};

pub use crate::groups::Name;

/// The partitions of a transaction.
pub type Partitions = BTreeSet<TopicIdPartition>;

/// A producer id with its epoch.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// Counts the transactions of a transactional id. Those without partitions are not counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct TransactionNumber(pub i64);

/// The version of the protocol that a producer uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// The producer registers partitions, and keeps its epoch from one transaction to the next.
    One,
    /// Leaders register partitions, and each transaction has an epoch of its own (KIP-890).
    Two,
}

/// The state of a transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// A producer has the id, and has not begun a transaction.
    Empty,
    /// A transaction is open.
    Ongoing,
    /// The transaction is committed, and some partitions do not have its marker yet.
    PrepareCommit,
    /// The transaction is aborted, and some partitions do not have its marker yet.
    PrepareAbort,
    /// All partitions have the marker of the last transaction.
    CompleteCommit,
    CompleteAbort,
}

/// The state of a transactional id after a change; `None` if the id is forgotten.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub id: Name,
    pub value: Option<Value>,
}

/// What is known of a transactional id. Kafka's records have all of it but `previous` and `number`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value {
    /// The producer that has the id. In the states `Prepare…`, the one that markers name.
    pub producer: Producer,
    /// Replaces the producer id, with epoch 0, once the transaction is complete. Present if the
    /// epochs of the current one are used up.
    pub next_producer: Option<ProducerId>,
    /// What the owner of the id was before its last change, if it may not know of the change yet.
    pub previous: Option<Producer>,
    pub timeout_ms: i32,
    pub state: State,
    /// The partitions of the transaction; none unless it is open or lacks markers.
    pub partitions: Partitions,
    /// The number of the last transaction.
    pub number: TransactionNumber,
    /// The version that the last transaction used.
    pub version: Version,
    /// When the last transaction began; [`TimestampMs::NONE`] before the first one.
    pub started: TimestampMs,
    pub updated: TimestampMs,
}
