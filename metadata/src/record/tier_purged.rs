//! The objects of a topic that is deleted, or no longer tiered, have left the store.

use ottla_model::{MetadataOffset, TopicId};

use super::RecordError;
use super::wire::{WireRecord, uuid};

/// The objects that a topic had before a metadata offset have left the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierPurged {
    pub topic: TopicId,
    pub before: MetadataOffset,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(bytes = "vec", tag = "1")]
    topic: Vec<u8>,
    #[prost(int64, tag = "2")]
    before: i64,
}

impl WireRecord for TierPurged {
    const ID: u32 = 22;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        Wire {
            topic: self.topic.as_bytes().to_vec(),
            before: self.before.0,
        }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<TierPurged, RecordError> {
        Ok(TierPurged {
            topic: uuid(Self::ID, "topic", TopicId::from_slice, &wire.topic)?,
            before: MetadataOffset(wire.before),
        })
    }
}
