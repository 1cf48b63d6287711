//! What a [`super::RestorePointMaker`] asks of the shell.

use ottla_model::backup::{BackupRequest, CaptureStep, Captured, PointId};
use ottla_model::error::ApiError;
use ottla_model::{MetadataOffset, NodeId};

/// Each effect names the [`super::PointInput`] that answers it, unless it fails. Apart from
/// `Capture`, at most one effect awaits its answer at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PointEffect {
    /// Waits until no other maker of this broker makes or deletes points: `LockAcquired`.
    AcquireLock,
    /// Also cancels all effects that are under way: their answers must not arrive. No answer.
    ReleaseLock,
    /// Reads the current metadata: `Metadata`.
    ReadCluster,
    /// Reads the current metadata, and keeps the image as the point's snapshot: `Metadata`.
    SnapshotMetadata,
    /// Lists the points of this cluster: `PointsListed`.
    ListPoints,
    /// Has a broker take a step: `Captured`.
    Capture {
        broker: NodeId,
        step: CaptureStep,
        attempt: u64,
        /// Whether the broker first waits until its metadata is as new as this broker's.
        awaits_metadata: bool,
    },
    /// Has the active controller commit a change: `Done`.
    Commit(BackupRequest),
    /// Copies the schema registry to the store, if the registry has changed: `Done`.
    SaveSchemas(PointId),
    /// Uploads the point, with the snapshot: `Done`.
    WritePoint { id: PointId, captured: Captured },
    /// Deletes the points that began before a metadata offset: `Done`.
    DeletePoints { before: MetadataOffset },
    /// For the log. No answer.
    PointMade(PointId),
    /// For the log: expired points stay until the next point is made. No answer.
    PruningFailed(ApiError),
    /// For the log and for health: the result of a scheduled check. No answer.
    ReportCheck(Result<(), ApiError>),
    /// The last effect of a maker for a request. No answer.
    Reply(Result<PointId, ApiError>),
}
