//! Positions in a log that requests ask for.

use ottla_model::{Offset, TimestampMs};

/// A position in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetAt {
    /// The first offset of the log.
    Earliest,
    /// The offset of the next record that will be committed.
    Latest,
    /// The first record with this timestamp or a later one.
    Time(TimestampMs),
    /// The same, but a transaction marker counts as a record, as in Kafka.
    TimeWithMarkers(TimestampMs),
    /// The first record at this offset or behind it.
    From(Offset),
    /// The first of the records with the largest timestamp.
    MaxTimestamp,
    /// The first offset on the leader's disk.
    EarliestLocal,
    /// The last offset in the object store.
    LatestTiered,
    /// The first offset that waits for its upload.
    EarliestPendingUpload,
}

/// Which records a consumer reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Isolation {
    /// All that are on enough replicas.
    #[default]
    Uncommitted,
    /// Of transactions only those that are committed, and nothing behind an open one.
    Committed,
}

impl Isolation {
    pub fn new(read_committed: bool) -> Isolation {
        match read_committed {
            true => Isolation::Committed,
            false => Isolation::Uncommitted,
        }
    }
}
