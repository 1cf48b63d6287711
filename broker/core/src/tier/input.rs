//! What the shell tells a [`super::TierRound`] and a [`super::TierRewrite`].

use std::sync::Arc;
use std::time::Duration;

use ottla_model::backup::Backup;
use ottla_model::config::TopicConfig;
use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, ObjectId, Tier};
use ottla_model::{ClusterId, LeaderEpoch, Offset, TimestampMs, TopicIdPartition, TopicName};

use super::{CleanerState, Cut, Entry, Inventory, Manifest, Segment, UploadPlan};

#[derive(Debug, Clone, PartialEq)]
pub struct TierInput {
    pub view: TierView,
    pub event: TierEvent,
}

/// The replica and the metadata as they are now. The shell reads them anew for every step.
#[derive(Debug, Clone, PartialEq)]
pub struct TierView {
    pub wall_time: TimestampMs,
    /// For the ids of new objects.
    pub random: u64,
    pub cluster: ClusterId,
    pub leader_epoch: LeaderEpoch,
    /// The committed state, as the replica knows it.
    pub tier: Option<Tier>,
    /// The manifest whose producers the replica waits for, and the manifest's end.
    pub wanted_producers: Option<(ManifestRef, Offset)>,
    /// `None` if the topic is deleted.
    pub config: Option<Arc<TopicConfig>>,
    /// Whether the store is known to be the cluster's. If not, nothing is uploaded or deleted.
    pub may_write: bool,
    pub upload_interval: Duration,
    pub audit_interval: Duration,
    /// Whether a download has found an object missing or corrupt since the last audit.
    pub has_suspect_object: bool,
    /// How long readers of a replaced state have to finish.
    pub delete_delay: Duration,
    pub backup: Backup,
    /// The committed state in the same metadata image as `backup`.
    pub tier_in_metadata: Option<Tier>,
    /// The committed state when the oldest restore point began, or when an earlier point began.
    pub tier_at_oldest_point: Option<Tier>,
}

/// A leader's log at the moment when a round or a rewrite is started.
#[derive(Debug, Clone, PartialEq)]
pub struct LeaderLog {
    pub id: TopicIdPartition,
    pub topic: TopicName,
    pub leader_epoch: LeaderEpoch,
    /// Records below are not on this broker's disk.
    pub local_start: Offset,
    pub high_watermark: Offset,
    pub tier: Option<Tier>,
    pub plan: UploadPlan,
    pub config: Arc<TopicConfig>,
    /// The cut of a restore point that waits for its upload.
    pub cut: Option<Arc<Cut>>,
    /// Where retention would start the log if nothing were uploaded.
    pub expired_locally: Offset,
}

impl LeaderLog {
    /// Readers of a tiered topic change to the disks, which may have older records of a key.
    pub(super) fn keeps_tombstones_from(&self) -> Offset {
        match self.config.is_tiered {
            true => self.local_start,
            false => self.high_watermark,
        }
    }
}

/// The regular check, or the result of a [`super::TierEffect`].
#[derive(Debug, Clone, PartialEq)]
pub enum TierEvent {
    /// Starts work that is due. The log is absent unless this broker leads and may write.
    Check(Option<Arc<LeaderLog>>),
    /// The deadline has passed.
    Tick,
    /// An effect without a result of its own has succeeded.
    Done,
    /// Any effect but `UploadSegment` has failed.
    Failed(ApiError),
    /// Other partitions hold all permits for sweeps.
    NoPermit,
    ManifestLoaded(Arc<Manifest>),
    PageLoaded(Vec<Entry>),
    Audited(Inventory),
    SegmentRead(Segment),
    /// These results arrive in any order, also while another effect is under way.
    SegmentUploaded {
        id: ObjectId,
        result: Result<(), ApiError>,
    },
    ObjectUploaded(ObjectId),
    ManifestUploaded {
        id: ObjectId,
        /// The size of the object's first section.
        bytes: u64,
    },
    KeysLearned {
        is_table_full: bool,
        /// The last offsets of keys are known up to this offset.
        known_to: Offset,
    },
    SegmentsMerged {
        /// `None` if the only segment of the group stays as it is.
        uploaded: Option<Entry>,
        cleaner: Option<CleanerState>,
    },
}

impl TierEvent {
    /// The object that the store has confirmed with this event.
    pub(super) fn uploaded_object(&self) -> Option<ObjectId> {
        match self {
            TierEvent::SegmentUploaded { id, result: Ok(()) }
            | TierEvent::ObjectUploaded(id)
            | TierEvent::ManifestUploaded { id, .. } => Some(*id),
            TierEvent::SegmentsMerged { uploaded, .. } => uploaded.map(|segment| segment.id),
            _ => None,
        }
    }

    pub(super) fn into_result(self) -> Result<(), ApiError> {
        match self {
            TierEvent::Done | TierEvent::ObjectUploaded(_) => Ok(()),
            other => Err(other.into_error()),
        }
    }

    /// For an event that is not the awaited result.
    ///
    /// # Panics
    /// Unless the event is a failure: the shell has then answered an effect that is not under way.
    pub(super) fn into_error(self) -> ApiError {
        match self {
            TierEvent::Failed(error) => error,
            other => panic!("no effect under way has the result {other:?}"),
        }
    }
}
