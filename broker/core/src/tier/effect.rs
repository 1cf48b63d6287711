//! What a [`super::TierRound`] and a [`super::TierRewrite`] ask of the shell.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, ObjectId, TierChange};
use ottla_model::{ErrorCode, Offset, ProducerId, TimestampMs};

use super::{AuditRequest, Cut, Entry, Garbage, Kind, Manifest};

/// Each effect names the [`super::TierEvent`] that answers it, unless it fails. Apart from
/// `UploadSegment`, at most one effect awaits its answer at a time.
#[derive(Debug, Clone, PartialEq)]
pub enum TierEffect {
    /// Waits for a permit: `Done`. The shell returns all permits when the machine is idle.
    Acquire(TierPermit),
    /// Takes a permit for a sweep without waiting: `Done` or `NoPermit`.
    TryAcquireSweep,
    /// No answer.
    Release(TierPermit),
    /// Downloads a manifest's producers and hands them to the replica: `Done`.
    LoadProducers { manifest: ManifestRef, end: Offset },
    /// `ManifestLoaded`. Without a reference, the manifest is empty.
    LoadManifest(Option<ManifestRef>),
    /// Hands the replica the producers of a lost manifest, from these intact segments: `Done`.
    RebuildProducers { segments: Vec<Entry>, end: Offset },
    /// `Audited`.
    Audit(AuditRequest),
    /// Builds an object from the local log, and uploads it: `SegmentsMerged`.
    RebuildSegment(SegmentSource),
    /// For the log and the metrics. No answer.
    ObjectsRepaired(usize),
    /// Lets the restore point that made the cut go on without this partition. No answer.
    AbandonCut(Arc<Cut>),
    /// `PageLoaded`.
    LoadPage(Entry),
    /// Builds an object from the local log: `SegmentRead`.
    ReadSegment(SegmentSource),
    /// Uploads the segment that was just read, in the background, and then returns the permit for
    /// its upload: `SegmentUploaded`.
    UploadSegment,
    /// `ObjectUploaded`.
    UploadObject {
        kind: Kind,
        id: ObjectId,
        parts: Vec<Bytes>,
    },
    /// Uploads a manifest with the replica's producers below `end`: `ManifestUploaded`.
    UploadManifest {
        id: ObjectId,
        manifest: Arc<Manifest>,
        end: Offset,
    },
    /// Has the active controller commit a change: `Done`. A change that fails may still be
    /// committed, also later.
    Commit(TierChange),
    /// Hands the partition's state to the restore point that made the cut. No answer.
    CompleteCut { cut: Arc<Cut>, change: TierChange },
    /// Lists the partition's objects, and deletes those that are garbage: `Done`.
    DeleteGarbage(Arc<Garbage>),
    /// Creates the cleaner for a pass of compaction. No answer.
    CreateCleaner(CleanerSetup),
    /// Shows a segment's batches to the cleaner: `KeysLearned`.
    LearnKeys(Entry),
    /// `SegmentsMerged`.
    MergeSegments(SegmentMerge),
    /// For the log. No answer.
    ObjectsCompacted { to: Offset },
    /// For the log. No answer.
    InheritedObjectsCopied,
    /// For the log and for health. No answer.
    ReportError { activity: Activity, error: ApiError },
    /// No answer.
    ClearError(Activity),
}

/// Limits what runs at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TierPermit {
    Round,
    Rewrite,
    SegmentUpload,
    /// A partition has one. Uploads and rewrites take turns, because the commit of either voids the
    /// objects of the other.
    Write,
}

/// What health names as failing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    Upload,
    Read,
    LoadProducers,
    Retention,
    Cleanup,
    Check,
    Rewrite,
    Audit,
    Release,
}

/// The records of a new segment. The segment ends before `limit` if it is full.
#[derive(Debug, Clone, PartialEq)]
pub struct SegmentSource {
    pub id: ObjectId,
    pub base: Offset,
    pub limit: Offset,
    /// Present for the tail of a cut, whose open transactions count as aborted.
    pub cut: Option<Arc<Cut>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CleanerSetup {
    pub log_start: Offset,
    pub dirty: Range<Offset>,
    pub now: TimestampMs,
    pub delete_retention_ms: i64,
    /// Tombstones and markers stay from this offset on: the disks may have their older records.
    pub keeps_tombstones_from: Offset,
}

/// What a cleaner carries from one segment to the next.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CleanerState {
    /// The producers whose current transaction keeps a record, and so its marker.
    pub in_transaction: BTreeSet<ProducerId>,
    /// As in [`super::LastPass`].
    pub first_expiring: Option<Offset>,
}

/// Makes one object of what remains of neighbouring segments, and uploads it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentMerge {
    pub id: ObjectId,
    pub base: Offset,
    pub dated: TimestampMs,
    pub group: Vec<Entry>,
    /// If false, the object is uploaded only if the cleaner changes a batch.
    pub must_upload: bool,
    /// The state before the group. Without a cleaner, all batches are copied.
    pub cleaner: Option<CleanerState>,
}

/// The partition has changed under some work, which begins again. Health does not show this error.
pub fn partition_changed() -> ApiError {
    ApiError::new(ErrorCode::FencedLeaderEpoch, "the partition has changed")
}

/// Also true if the controller has refused a commit as outdated.
pub(super) fn is_partition_changed(error: &ApiError) -> bool {
    error.code == ErrorCode::FencedLeaderEpoch
}
