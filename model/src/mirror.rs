//! Mirrors: topics that are copied from another cluster with their offsets, the changes that
//! brokers ask for, and what they report of their progress.

use std::fmt;
use std::time::Duration;

use ottla_access::AccessChange;

use crate::admin::CreateTopic;
use crate::name::TopicName;
use crate::{LeaderEpoch, Offset, TimestampMs, TopicId, TopicIdPartition};

/// The leader epoch at which a partition continues once it is writable. No election gets there, so
/// a batch's header tells whether it was mirrored, and no offset is spent on the barrier.
pub const PROMOTED_EPOCH: LeaderEpoch = LeaderEpoch(1_000_000_000);
/// The most mirrors of a cluster.
pub const MIRRORS_MAX: usize = 32;

/// Where a topic of a mirror stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorState {
    Mirroring,
    Paused,
    /// The source no longer continues the copy.
    Stopped,
    /// Still mirroring, while a promotion checks the source.
    Promoting,
    Promoted,
    FailedOver,
}

impl MirrorState {
    /// Whether the topic has passed the barrier, which is final.
    pub fn is_writable(self) -> bool {
        matches!(self, MirrorState::Promoted | MirrorState::FailedOver)
    }

    pub fn is_fetching(self) -> bool {
        matches!(self, MirrorState::Mirroring | MirrorState::Promoting)
    }

    /// Clients see the name, so it never changes.
    pub fn name(self) -> &'static str {
        match self {
            MirrorState::Mirroring => "mirroring",
            MirrorState::Paused => "paused",
            MirrorState::Stopped => "stopped",
            MirrorState::Promoting => "promoting",
            MirrorState::Promoted => "promoted",
            MirrorState::FailedOver => "failed-over",
        }
    }
}

impl fmt::Display for MirrorState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What the metadata has of a topic that a mirror created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredTopic {
    pub mirror: String,
    /// `None` if the source has no topic ids.
    pub source_id: Option<TopicId>,
    pub state: MirrorState,
    /// Why it is stopped.
    pub reason: String,
    /// It has all that the source had at this time, or was created then. Kept up to date only for
    /// compacted topics.
    pub synced_at: TimestampMs,
    /// Until it has caught up, it goes on past what the source has deleted.
    pub accepts_loss: bool,
    /// It was once resumed with `accept_loss`, so it may differ from its source.
    pub has_accepted_loss: bool,
}

/// A change of the mirror with this name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorRequest {
    pub name: String,
    pub change: MirrorChange,
}

/// Each may be repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorChange {
    Create {
        source_cluster: String,
        configs: Vec<(String, String)>,
    },
    Alter {
        set: Vec<(String, String)>,
        unset: Vec<String>,
    },
    Delete,
    /// Pauses or resumes the whole mirror.
    SetPaused(bool),
    Follow(FollowedTopic),
    /// Changes of ACLs and quotas that the source has made.
    CopyAccess(Vec<AccessChange>),
    /// All or none.
    Transition(Vec<(TopicId, Transition)>),
}

/// Creates a topic of the source, or brings its partitions and settings up to date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowedTopic {
    pub name: TopicName,
    pub source_id: Option<TopicId>,
    pub partitions: i32,
    pub set: Vec<(String, String)>,
    pub unset: Vec<String>,
    pub now: TimestampMs,
}

impl FollowedTopic {
    pub fn creation(&self, replication_factor: Option<i16>) -> CreateTopic {
        CreateTopic {
            name: self.name.clone(),
            partitions: Some(self.partitions),
            replication_factor,
            assignments: Vec::new(),
            configs: self.set.clone(),
            validate_only: false,
            request_id: None,
        }
    }
}

/// A step of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transition {
    Pause,
    Resume {
        accepts_loss: bool,
    },
    Stop(String),
    /// It has all that the source had at this time.
    Synced(TimestampMs),
    BeginPromotion,
    CancelPromotion,
    Promote,
    FailOver,
}

/// What a leader reports of a partition.
#[derive(Debug, Clone, PartialEq)]
pub struct PartitionProgress {
    pub id: TopicIdPartition,
    /// Where the committed copy ends; of a writable topic, where it ended at the barrier.
    pub end: Option<Offset>,
    /// The source's high watermark when it last answered.
    pub source_end: Option<Offset>,
    /// Where the copy begins.
    pub start: Option<Offset>,
    /// Of a writable topic: the first record that the barrier has aborted, or else `end`.
    pub complete_to: Option<Offset>,
    /// The copy has all that the source had so long ago.
    pub synced_age: Option<Duration>,
    /// Whether it was in sync since it was last paused or stopped.
    pub has_caught_up: bool,
    /// By how many offsets the lag shrinks in a second.
    pub gain_per_second: f64,
    pub bytes_per_second: f64,
    pub open_transactions: usize,
    /// Why the last attempt failed.
    pub error: Option<String>,
}

impl PartitionProgress {
    /// A partition of which nothing is known.
    pub fn new(id: TopicIdPartition) -> PartitionProgress {
        PartitionProgress {
            id,
            end: None,
            source_end: None,
            start: None,
            complete_to: None,
            synced_age: None,
            has_caught_up: false,
            gain_per_second: 0.0,
            bytes_per_second: 0.0,
            open_transactions: 0,
            error: None,
        }
    }

    /// How many offsets of the source the copy lacks.
    pub fn lag(&self) -> Option<i64> {
        Some((self.source_end? - self.end?).max(0))
    }
}

/// What syncing a mirror has found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    /// Why selected topics or groups are not copied.
    pub problems: Vec<String>,
    /// What else does not carry over.
    pub notes: Vec<String>,
    /// Whether a topic's group offsets are yet to be copied since it has caught up.
    pub lacks_offsets: bool,
}

impl Findings {
    pub fn problem(problem: String) -> Findings {
        Findings {
            problems: vec![problem],
            ..Findings::default()
        }
    }

    /// Keeps a hundred sentences of each kind.
    pub fn add(&mut self, other: Findings) {
        for (own, more) in [
            (&mut self.problems, other.problems),
            (&mut self.notes, other.notes),
        ] {
            for sentence in more {
                if own.len() < 100 && !own.contains(&sentence) {
                    own.push(sentence);
                }
            }
        }
        self.lacks_offsets |= other.lacks_offsets;
    }
}

/// What one broker knows of a mirror.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MirrorReport {
    /// Those that it leads.
    pub partitions: Vec<PartitionProgress>,
    /// From the broker that syncs the mirror.
    pub findings: Findings,
    /// From the same: where the source's partitions of writable topics end.
    pub source_ends: Vec<(TopicIdPartition, Offset)>,
}

/// The offsets that a group has committed at the source, limited to the ends of the copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredGroup {
    pub group: String,
    pub offsets: Vec<(TopicIdPartition, Offset, String)>,
    /// They are the start offsets of a share group. Only restore points have those.
    pub is_share: bool,
}

/// The last transaction of a transactional id, which the source has committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredCommit {
    pub transactional_id: String,
    pub producer_id: crate::ProducerId,
    pub producer_epoch: crate::ProducerEpoch,
}

/// Why offsets of the source's groups are sent to their coordinators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSync {
    /// For topics that are mirroring. A late one cannot undo a final one.
    Periodic,
    /// For topics that are promoting.
    Final,
    /// Changes nothing.
    Compare,
    /// For a cluster that is being restored.
    Restore,
}

/// What became of a group's offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupOutcome {
    /// This cluster has them.
    Synced,
    /// The same, except where its own consumers have committed later ones.
    Ahead,
    /// Only for [`OffsetSync::Compare`].
    Differs,
    /// The group has members in this cluster, and is left alone.
    HasMembers,
    Failed(crate::ErrorCode),
}
