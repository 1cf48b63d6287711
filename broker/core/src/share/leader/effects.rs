//! What a step of a share partition's leader leads to, and when a response may leave.

use ottla_model::config::GroupConfig;
use ottla_model::{ErrorCode, Offset};

use super::LoadRequest;
use crate::groups::StateCall;
use crate::share::Counts;

/// Each effect happens at most once in a step, so a fetch or an acknowledgement allocates none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeaderEffects {
    /// News for the responses that wait. It is published before the leader is released.
    pub stored: Option<StoredVersion>,
    /// What the load needs next.
    pub load: Option<LoadRequest>,
    /// The partition's part of the next call to the coordinator.
    pub write: Option<StateCall>,
    /// The group's [`crate::share::StateWriter`] has to learn that the partition has changed.
    pub needs_write: bool,
    /// A back-off may end before the next tick.
    pub needs_tick: bool,
    /// Records may wait for their dead letters.
    pub needs_dead_letters: bool,
    /// The fetches that wait have to poll again.
    pub wakes_members: bool,
    pub counts: Counts,
    pub warning: Option<LeaderWarning>,
}

impl LeaderEffects {
    pub(super) fn note_failed_records(&mut self, config: &GroupConfig) {
        self.needs_tick |= !config.backoff.is_zero();
        self.needs_dead_letters |= config.dead_letter_topic.is_some();
    }
}

/// Something for the broker's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaderWarning {
    /// The group was beyond the end of the log, and goes back.
    Rewound { from: Offset, to: Offset },
    /// The first of the rounds that fail in a row.
    DeadLettersFail(String),
}

/// A result that no client may learn before [`StoredVersion::confirms`] its version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unconfirmed<T> {
    pub result: T,
    pub version: u64,
}

/// How much of a leader's state the coordinator has committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoredVersion {
    UpTo(u64),
    /// The leader confirms nothing any more, for this reason.
    Ended(ErrorCode),
}

impl StoredVersion {
    /// Whether the response with this version leaves, or an error does. `None` while it must wait.
    pub fn confirms(self, version: u64) -> Option<Result<(), ErrorCode>> {
        match self {
            StoredVersion::UpTo(stored) => (stored >= version).then_some(Ok(())),
            StoredVersion::Ended(reason) => Some(Err(reason)),
        }
    }

    pub fn end_reason(self) -> Option<ErrorCode> {
        match self {
            StoredVersion::UpTo(_) => None,
            StoredVersion::Ended(reason) => Some(reason),
        }
    }
}
