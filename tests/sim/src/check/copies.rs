//! The partitions of the mirror's cluster: I13.
//!
//! Up to its barrier a copy is one more replica of its source, and what is read from it is checked
//! against the source's history. From there on it has a history of its own.

use std::collections::BTreeMap;

use super::Partition;

#[derive(Debug, Clone, Copy)]
pub struct Copy {
    pub source: Partition,
    /// A failover was requested, which aborts transactions that the source may commit.
    pub may_have_aborted: bool,
    /// It was resumed with `accept_loss`.
    pub may_lack_tombstones: bool,
    /// It is promoted, and has got producers.
    pub is_written: bool,
    /// The highest offset that a reader has reached.
    pub read_to: i64,
}

impl Copy {
    /// Whether compaction may remove records that the source keeps.
    pub fn has_own_records(self) -> bool {
        self.may_have_aborted || self.is_written
    }
}

/// By the partition in the mirror's cluster.
pub type Copies = BTreeMap<Partition, Copy>;
