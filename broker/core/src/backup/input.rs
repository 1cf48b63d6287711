//! What the shell tells a [`super::RestorePointMaker`].

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_model::backup::{Backup, Captured, PointId};
use ottla_model::error::ApiError;
use ottla_model::{LeaderEpoch, NodeId, TimestampMs, TopicIdPartition, TopicName};

/// A deadline, or the result of a [`super::PointEffect`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PointInput {
    Tick,
    LockAcquired(BackupStatus),
    Metadata(PointMetadata),
    PointsListed(BTreeSet<PointId>),
    Captured {
        broker: NodeId,
        result: Result<Captured, ApiError>,
    },
    /// An effect without a result of its own has succeeded.
    Done,
    /// Any effect but `Capture` has failed.
    Failed(ApiError),
}

/// What decides whether a restore point is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupStatus {
    pub wall_time: TimestampMs,
    /// For the id of an attempt.
    pub random: u64,
    /// The first active broker makes the scheduled points.
    pub is_first_broker: bool,
    /// Whether the metadata has this run of the broker. Older metadata may have other settings.
    pub is_registered: bool,
    /// `None` if the cluster needs no points.
    pub age: Option<PointAge>,
    /// The cluster is restored, and only a point of its own is missing before the source's objects
    /// may be deleted.
    pub needs_first_own_point: bool,
    pub last_begun: Option<PointId>,
    pub point_retention: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PointAge {
    /// The age of the newest restore point, or for how long there should have been a point.
    pub age: Duration,
    pub limit: Duration,
}

/// What an attempt needs of one metadata image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PointMetadata {
    pub backup: Backup,
    pub point_retention: Duration,
    pub active_brokers: Vec<NodeId>,
    /// The partitions that are backed up, and those of the coordinators.
    pub partitions: Vec<PointPartition>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PointPartition {
    pub id: TopicIdPartition,
    pub topic: TopicName,
    pub has_leader: bool,
    pub leader_epoch: LeaderEpoch,
}

impl PointInput {
    pub(super) fn into_result(self) -> Result<(), ApiError> {
        match self {
            PointInput::Done => Ok(()),
            other => Err(other.into_error()),
        }
    }

    /// For an input that is not the awaited result.
    ///
    /// # Panics
    /// Unless the input is a failure: the shell has then answered an effect that is not under way.
    pub(super) fn into_error(self) -> ApiError {
        match self {
            PointInput::Failed(error) => error,
            other => panic!("no effect under way has the result {other:?}"),
        }
    }
}
