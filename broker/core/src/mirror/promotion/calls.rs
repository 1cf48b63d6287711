//! The inputs and effects of a promotion. At most one call is under way at a time.

use std::sync::Arc;

use ottla_model::error::ApiError;
use ottla_model::mirror::{Findings, Transition};
use ottla_model::{Instant, TopicId};

use super::SourceEnds;
use crate::mirror::{CopiedGroups, MirrorProgress, MirrorTopicView, MirrorView};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PromotionKind {
    /// Waits for the source, and loses nothing.
    Lossless,
    /// Makes the topics writable as they are, without a call to the source.
    Failover,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PromotionRequest {
    pub kind: PromotionKind,
    pub mirror: String,
    /// No names stand for all read-only topics.
    pub topics: Vec<String>,
    /// When the caller stops waiting.
    pub deadline: Instant,
}

#[derive(Debug, Clone, PartialEq)]
pub enum PromotionInput {
    /// The current metadata; `None` if the mirror does not exist. It causes no effect. The shell
    /// gives it before every other input.
    Metadata(Option<Arc<MirrorView>>),
    /// The reply to the last call.
    Reply(PromotionReply),
    /// The first tick starts the promotion.
    Tick,
}

#[derive(Debug, Clone, PartialEq)]
pub enum PromotionEffect {
    /// Drop the call that is under way, if any, and make this call.
    Call(PromotionCall),
    /// Write this change to the audit log.
    Audit(String),
    /// Answer the caller. No effect follows.
    Finish(Result<PromotedTopics, ApiError>),
}

#[derive(Debug, Clone, PartialEq)]
pub enum PromotionCall {
    /// Bring the mirror's topics and their settings up to date.
    SyncTopics { copies_acls_and_quotas: bool },
    /// Have the controller apply a transition to all of these topics, or to none.
    RecordTransition {
        topics: Vec<TopicId>,
        transition: Transition,
        deadline: Instant,
    },
    /// List where the source's partitions end. Fails unless the source has the same topics, with as
    /// many partitions.
    ListSourceEnds(Vec<MirrorTopicView>),
    /// Ask all brokers how far their partitions are.
    GatherProgress,
    /// Find the source's coordinators of groups and transactions. Fails if one is unavailable.
    FindCoordinators,
    /// Copy the groups' offsets in these topics for the last time.
    CopyOffsets {
        topics: Vec<TopicId>,
        progress: MirrorProgress,
    },
    /// Copy the last commits of the source's transactional ids.
    CopyTransactionalIds,
    /// Fails unless the coordinators that were found last still have their leader epochs.
    ConfirmCoordinators,
    /// Copy all schemas.
    CopySchemas,
    /// List the copied ACLs that deny access to one of these topics.
    ListDenyAcls(Vec<MirrorTopicView>),
}

/// One variant for each [`PromotionCall`], in the same order.
#[derive(Debug, Clone, PartialEq)]
pub enum PromotionReply {
    TopicsSynced(Findings),
    /// After an error, the transition may still have been applied.
    TransitionRecorded(Result<(), ApiError>),
    SourceEndsListed(Result<SourceEnds, ApiError>),
    ProgressGathered(MirrorProgress),
    /// `Some` says why not all coordinators can be checked.
    CoordinatorsFound(Result<Option<String>, ApiError>),
    OffsetsCopied(CopiedGroups),
    TransactionalIdsCopied(Result<(), ApiError>),
    CoordinatorsConfirmed(Result<(), ApiError>),
    /// Conflicts between the registries are problems in the findings.
    SchemasCopied(Result<Findings, ApiError>),
    DenyAclsListed(Vec<String>),
}

/// The result of a promotion or a failover.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PromotedTopics {
    /// Sorted. Includes the named topics that were writable before.
    pub names: Vec<String>,
    /// Where each partition ended at the barrier, and what is known of its source.
    pub progress: MirrorProgress,
    /// How many groups have offsets in the topics.
    pub groups: usize,
    pub warnings: Vec<String>,
}
