//! What happens to the leader of a share partition, besides the requests of members.

use ottla_model::config::GroupConfig;
use ottla_model::{ErrorCode, Offset};

use super::LoadAnswer;
use crate::partition::FetchBounds;
use crate::share::{DeadLetterBatch, WriteStamp};

/// A `serial` must be higher than every one that this broker has used for the partition, also in
/// an earlier leader of the same epoch. The shell draws it while it holds the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaderInput {
    /// Begins an attempt to load the state.
    Load {
        serial: i64,
    },
    LoadAnswered(LoadAnswer),
    /// A call to the coordinator has room for the partition.
    Write {
        serial: i64,
    },
    WriteAnswered(WriteOutcome),
    /// Time has passed, and the replica still leads in this epoch.
    Tick {
        log_start: Offset,
    },
    /// The replica no longer leads in this epoch.
    Resign,
    /// A batch is about to be appended to the dead-letter topic.
    DeadLettersSent(DeadLetterBatch),
    /// The dead letters of these offsets are committed.
    DeadLettersCommitted(Vec<Offset>),
    DeadLetterRoundEnded {
        error: Option<String>,
    },
}

/// What became of the write of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteOutcome {
    pub stamp: WriteStamp,
    /// `None` if the coordinator has not replied. It may store the write all the same.
    pub reply: Option<Result<(), ErrorCode>>,
}

/// The offsets of the log that members may get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadableOffsets {
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// `None` while it is being read from the log.
    pub last_stable_offset: Option<Offset>,
}

impl ReadableOffsets {
    pub(super) fn end(&self, config: &GroupConfig) -> Option<Offset> {
        match config.reads_committed {
            true => self.last_stable_offset,
            false => Some(self.high_watermark),
        }
    }
}

impl From<FetchBounds> for ReadableOffsets {
    fn from(bounds: FetchBounds) -> ReadableOffsets {
        ReadableOffsets {
            log_start: bounds.log_start,
            high_watermark: bounds.limit,
            last_stable_offset: bounds.stable,
        }
    }
}
