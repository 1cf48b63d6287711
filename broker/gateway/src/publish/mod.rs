//! Appends plain records at the partitions' leaders: once for each attempt of a call without a
//! producer, and once in all for a numbered call.

mod call;
mod content;
mod plain;
mod publisher;
mod records;
mod split;

pub use call::NumberedCall;
pub use content::AdmittedCall;
use ottla_model::{Offset, PartitionIndex};
pub use plain::publish;
pub use publisher::{PublishedCall, Publisher, create_publisher};
pub use records::PublishRecords;

#[derive(Debug, Clone, Default)]
pub struct TopicWrite {
    pub topic: String,
    /// The partition for all records; `None` chooses it by key.
    pub partition: Option<PartitionIndex>,
    pub records: PublishRecords,
}

/// In the order of a write's records.
pub type RecordPositions = Vec<(PartitionIndex, Offset)>;
