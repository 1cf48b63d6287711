//! Where a restore point ends a log.

use std::sync::Arc;

use bytes::Bytes;
use ottla_model::{LeaderEpoch, Offset};

use crate::producers::Aborted;

/// The end of a log at a moment when no transaction was committed in part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    pub leader_epoch: LeaderEpoch,
    /// Below it the point shares the partition's objects. The rest is its own *tail*.
    pub stable: Offset,
    pub end: Offset,
    /// Those of the tail, including all that were open.
    pub aborted: Vec<Aborted>,
    /// They follow `end`, and abort the open transactions.
    pub markers: Bytes,
}

/// A cut that a restore point waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingCut {
    pub cut: Arc<Cut>,
    /// Whether the metadata has the point, so that its objects are safe from deletion.
    pub is_begun: bool,
}
