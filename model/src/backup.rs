//! Restore points, and the restore of a cluster from one (`docs/adr/0038-restore-points.md`).

use std::fmt;

use crate::mirror::MirroredGroup;
use crate::name::TopicName;
use crate::tier::TierChange;
use crate::{
    ClusterId, LeaderEpoch, MetadataOffset, ProducerId, TimestampMs, TopicId, TopicIdPartition,
};

pub const RESTORING: &str =
    "the cluster is being restored; if that was interrupted, run `ottla cluster restore` again";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PointId {
    pub cluster: ClusterId,
    /// The metadata record that began it. It needs no object that was garbage by then.
    pub offset: MetadataOffset,
    /// It has everything that was acknowledged before.
    pub time: TimestampMs,
}

impl PointId {
    /// The reverse of `to_string`.
    pub fn parse(text: &str) -> Option<PointId> {
        let (cluster, rest) = text.split_once('/')?;
        let (offset, time) = rest.split_once('-')?;
        let id = PointId {
            cluster: cluster.parse().ok()?,
            offset: MetadataOffset(offset.parse().ok()?),
            time: TimestampMs(time.parse().ok()?),
        };
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for PointId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}-{}", self.cluster, self.offset.0, self.time.0)
    }
}

/// What the metadata has of restore points.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Backup {
    /// No other point can be completed.
    pub last_begun: Option<PointId>,
    pub kept: Option<KeptPoints>,
    /// Present if this cluster was restored, or is being restored.
    pub restore: Option<Restore>,
    pub ownership: Option<StoreOwnership>,
}

/// A heartbeat of the cluster in its object store (`docs/adr/0048-the-bucket-is-checked.md`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OwnerToken {
    pub sequence: u64,
    pub nonce: u64,
}

impl OwnerToken {
    /// The reverse of `to_string`.
    pub fn parse(text: &str) -> Option<OwnerToken> {
        let (sequence, nonce) = text.split_once('-')?;
        let token = OwnerToken {
            sequence: sequence.parse().ok()?,
            nonce: u64::from_str_radix(nonce, 16).ok()?,
        };
        (token.to_string() == text).then_some(token)
    }
}

impl fmt::Display for OwnerToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:016x}", self.sequence, self.nonce)
    }
}

/// The cluster's object store has one of these tokens, and no later token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreOwnership {
    /// It is committed first, and uploaded afterwards.
    pub issued: OwnerToken,
    /// The store had this token before `issued` was committed; `None` for a new store.
    pub seen: Option<OwnerToken>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeptPoints {
    pub oldest: PointId,
    pub newest: PointId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restore {
    pub source: PointId,
    /// Lower ones may belong to producers of the source.
    pub first_producer_id: ProducerId,
    pub is_complete: bool,
}

impl Backup {
    pub fn is_restoring(&self) -> bool {
        self.restore.is_some_and(|it| !it.is_complete)
    }

    /// Whether a point may need objects that were dropped at this metadata offset.
    pub fn needs_dropped(&self, at: MetadataOffset) -> bool {
        match self.kept {
            Some(kept) => kept.oldest.offset <= at,
            // Any earlier attempt may have stored its point, which a restore would then take.
            None => self.last_begun.is_some(),
        }
    }
}

/// What a broker asks the controller to commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupRequest {
    BeginPoint(TimestampMs),
    /// Completes a point, or lets points expire, unless another has begun since.
    KeepPoints {
        last_begun: PointId,
        kept: Option<KeptPoints>,
    },
    /// Begins or completes a restore.
    Restore(Restore),
    RestoreTopic(RestoredTopic),
    /// Creates a topic from a restore point, in a cluster that is in use.
    RestoreSingleTopic {
        point: PointId,
        topic: RestoredTopic,
        validate_only: bool,
    },
    /// Refused unless the token's sequence is above the last.
    IssueToken(StoreOwnership),
}

/// A topic of a restore point, with some of its partitions in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoredTopic {
    pub id: TopicId,
    pub name: TopicName,
    pub configs: Vec<(String, String)>,
    pub replication_factor: usize,
    pub partitions: Vec<TierChange>,
}

/// All brokers take each step before any takes the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaptureStep {
    /// Changes nothing, so that no commit is paused for a broker that cannot take part.
    Check,
    /// Pauses commits of transactions, and waits for the markers of earlier ones.
    PauseCommits,
    /// Precedes the cuts, so that no group is ahead of them.
    ReadOffsets,
    CutLogs,
    ResumeCommits,
    /// Repeated until the records before the cuts are in the object store.
    Upload,
}

/// The result of a step.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Captured {
    /// The partitions that the broker took the step for.
    pub led: Vec<(TopicIdPartition, LeaderEpoch)>,
    pub groups: Vec<MirroredGroup>,
    pub partitions: Vec<TierChange>,
    pub is_pending: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_objects_stay_until_a_later_point_is_complete() {
        let (mut backup, dropped_at) = (Backup::default(), MetadataOffset(10));
        assert!(!backup.needs_dropped(dropped_at));
        let later = PointId {
            cluster: ClusterId::from_bytes([1; 16]),
            offset: MetadataOffset(20),
            time: TimestampMs(0),
        };
        backup.last_begun = Some(later);
        assert!(backup.needs_dropped(dropped_at));
        backup.kept = Some(KeptPoints {
            oldest: later,
            newest: later,
        });
        assert!(!backup.needs_dropped(dropped_at));
        assert!(backup.needs_dropped(later.offset));
    }
}
