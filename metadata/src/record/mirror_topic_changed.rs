//! A topic became a mirror's, or changed its state.

use ottla_model::mirror::{MirrorState, MirroredTopic};
use ottla_model::{TimestampMs, TopicId};

use super::RecordError;
use super::wire::{WireRecord, bad, uuid};

/// A topic became a mirror's, or changed its state. The record that makes it writable is the
/// barrier: it also raises the leader epoch of every partition to `PROMOTED_EPOCH`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorTopicChanged {
    pub topic: TopicId,
    pub mirrored: MirroredTopic,
}

/// The persisted numbers; never reused.
const STATES: [(u32, MirrorState); 6] = [
    (1, MirrorState::Mirroring),
    (2, MirrorState::Paused),
    (3, MirrorState::Stopped),
    (4, MirrorState::Promoting),
    (5, MirrorState::Promoted),
    (6, MirrorState::FailedOver),
];

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(bytes = "vec", tag = "1")]
    topic: Vec<u8>,
    #[prost(string, tag = "2")]
    mirror: String,
    #[prost(bytes = "vec", optional, tag = "3")]
    source_id: Option<Vec<u8>>,
    #[prost(uint32, tag = "4")]
    state: u32,
    #[prost(string, tag = "5")]
    reason: String,
    #[prost(int64, tag = "6")]
    synced_at_ms: i64,
    #[prost(bool, tag = "7")]
    accepts_loss: bool,
    #[prost(bool, tag = "8")]
    has_accepted_loss: bool,
}

impl WireRecord for MirrorTopicChanged {
    const ID: u32 = 19;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        let mirrored = &self.mirrored;
        let state = STATES.iter().find(|(_, state)| *state == mirrored.state);
        Wire {
            topic: self.topic.as_bytes().to_vec(),
            mirror: mirrored.mirror.clone(),
            source_id: mirrored.source_id.map(|id| id.as_bytes().to_vec()),
            state: state.map_or(0, |(number, _)| *number),
            reason: mirrored.reason.clone(),
            synced_at_ms: mirrored.synced_at.0,
            accepts_loss: mirrored.accepts_loss,
            has_accepted_loss: mirrored.has_accepted_loss,
        }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<MirrorTopicChanged, RecordError> {
        let id = |field, bytes: &[u8]| uuid(Self::ID, field, TopicId::from_slice, bytes);
        let state = STATES.iter().find(|(number, _)| *number == wire.state);
        Ok(MirrorTopicChanged {
            topic: id("topic", &wire.topic)?,
            mirrored: MirroredTopic {
                mirror: wire.mirror,
                source_id: wire.source_id.map(|it| id("source_id", &it)).transpose()?,
                state: state.ok_or_else(|| bad(Self::ID, "state"))?.1,
                reason: wire.reason,
                synced_at: TimestampMs(wire.synced_at_ms),
                accepts_loss: wire.accepts_loss,
                has_accepted_loss: wire.has_accepted_loss,
            },
        })
    }
}
