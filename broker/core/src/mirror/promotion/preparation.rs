//! The middle of a promotion: waits until this cluster has all records, group offsets,
//! transactional ids and schemas of a source that gets no more records.
//!
//! The source's ends are listed before and after everything is copied, at least
//! `promotion.quiet.ms` apart, and must be equal. Invariants: offsets are copied only once every
//! copy is complete, and the preparation is complete only after the quiet period.

use std::time::Duration;

use ottla_model::error::ApiError;
use ottla_model::mirror::MirrorState;
use ottla_model::{Instant, TopicIdPartition};

use super::source_ends::{check_still, is_complete, why_incomplete};
use super::{Effects, PromotionCall, PromotionEffect, PromotionReply, SourceEnd, SourceEnds};
use crate::mirror::{
    CopiedGroups, MirrorProgress, MirrorTopicView, MirrorView, refusal, some_of, source_timeout,
};

/// How often the leaders are asked whether their copies are complete.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a stage may fail, as during an election in either cluster.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// In the order in which they pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PreparationStage {
    ListingEnds,
    WaitingForCopies,
    /// A leader has seen a later end at the source. Leads back to `WaitingForCopies`.
    RelistingEnds,
    FindingCoordinators,
    CopyingOffsets,
    CopyingTransactionalIds,
    ConfirmingCoordinators,
    CopyingSchemas,
    ListingFinalEnds,
    ListingDenyAcls,
    Complete,
}

use PreparationStage as Stage;

#[derive(Debug)]
pub(super) struct Preparation {
    /// Fixed at the start, so that partitions that the source adds fail the promotion.
    topics: Vec<MirrorTopicView>,
    quiet: Duration,
    deadline: Instant,
    stage: Stage,
    /// When the stage's call is to be made; `None` while the call is under way.
    call_at: Option<Instant>,
    /// When the first attempt of the stage began. The stages for coordinators share it.
    first_attempt_at: Instant,
    /// The first listing of the source's ends.
    ends: SourceEnds,
    first_listed_at: Instant,
    last_listed_at: Instant,
    progress: MirrorProgress,
    pub groups: usize,
    pub warnings: Vec<String>,
}

impl Preparation {
    pub fn start(
        now: Instant,
        topics: Vec<MirrorTopicView>,
        quiet: Duration,
        deadline: Instant,
        effects: &mut Effects,
    ) -> Preparation {
        let mut preparation = Preparation {
            topics,
            quiet,
            deadline,
            stage: Stage::ListingEnds,
            call_at: Some(now),
            first_attempt_at: now,
            ends: Vec::new(),
            first_listed_at: now,
            last_listed_at: now,
            progress: MirrorProgress::default(),
            groups: 0,
            warnings: Vec::new(),
        };
        preparation.call_if_due(now, effects);
        preparation
    }

    pub fn is_complete(&self) -> bool {
        self.stage == Stage::Complete
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.call_at.into_iter().chain(self.timeout_at()).min()
    }

    pub fn check_invariants(&self, request_deadline: Instant) {
        let (stage, deadline) = (self.stage, self.deadline);
        assert!(
            deadline <= request_deadline,
            "the preparation may last until {deadline:?}, after the call's {request_deadline:?}"
        );
        if stage > Stage::ListingFinalEnds {
            let apart = self.last_listed_at.since(self.first_listed_at);
            assert!(
                apart >= self.quiet,
                "the source's ends were listed {apart:?} apart, within the quiet period"
            );
        }
        if cfg!(debug_assertions) && stage >= Stage::FindingCoordinators {
            assert_eq!(
                self.incomplete_copy(),
                None,
                "an incomplete copy in stage {stage:?}"
            );
        }
    }

    pub fn on_tick(&mut self, now: Instant, effects: &mut Effects) -> Result<(), ApiError> {
        if self
            .timeout_at()
            .is_some_and(|timeout_at| timeout_at <= now)
        {
            return Err(source_timeout());
        }
        self.call_if_due(now, effects);
        Ok(())
    }

    /// `mirror` is the current metadata. An error ends the promotion.
    pub fn on_reply(
        &mut self,
        now: Instant,
        reply: PromotionReply,
        mirror: Option<&MirrorView>,
        effects: &mut Effects,
    ) -> Result<(), ApiError> {
        use PromotionReply as Reply;
        match (self.stage, reply) {
            _ if self.call_at.is_some() => {}
            (
                Stage::ListingEnds | Stage::RelistingEnds | Stage::ListingFinalEnds,
                Reply::SourceEndsListed(listed),
            ) => match listed {
                Ok(ends) => self.on_ends(now, &ends, mirror)?,
                Err(error) => self.retry(now, error)?,
            },
            (Stage::WaitingForCopies, Reply::ProgressGathered(progress)) => {
                self.on_progress(now, progress, mirror)?;
            }
            (Stage::FindingCoordinators, Reply::CoordinatorsFound(Ok(unchecked))) => {
                self.warnings = Vec::from_iter(unchecked.map(|why| {
                    format!(
                        "cannot tell whether all coordinators of the source were available: {why}"
                    )
                }));
                self.continue_attempt(now, Stage::CopyingOffsets);
            }
            (Stage::CopyingOffsets, Reply::OffsetsCopied(copied)) => {
                self.on_offsets(now, &copied, mirror)?
            }
            (Stage::CopyingTransactionalIds, Reply::TransactionalIdsCopied(copied)) => match copied
            {
                Ok(()) => self.continue_attempt(now, Stage::ConfirmingCoordinators),
                Err(error) => {
                    let message = format!("cannot copy transactional ids: {}", error.message);
                    self.retry(now, refusal(message))?;
                }
            },
            (Stage::ConfirmingCoordinators, Reply::CoordinatorsConfirmed(Ok(()))) => {
                self.enter(now, Stage::CopyingSchemas);
            }
            (Stage::CopyingSchemas, Reply::SchemasCopied(Ok(mut findings))) => {
                // Records with such an id would be decoded with the wrong schema.
                if let Some(conflict) = findings.problems.pop() {
                    return Err(refusal(format!(
                        "{conflict}; subjects.exclude leaves them out"
                    )));
                }
                self.enter(now, Stage::ListingFinalEnds);
            }
            (Stage::FindingCoordinators, Reply::CoordinatorsFound(Err(error)))
            | (Stage::ConfirmingCoordinators, Reply::CoordinatorsConfirmed(Err(error)))
            | (Stage::CopyingSchemas, Reply::SchemasCopied(Err(error))) => {
                self.retry(now, error)?
            }
            (Stage::ListingDenyAcls, Reply::DenyAclsListed(acls)) => self.on_deny_acls(&acls),
            _ => {}
        }
        self.call_if_due(now, effects);
        Ok(())
    }

    /// Only the stages that call the source end at the deadline.
    fn timeout_at(&self) -> Option<Instant> {
        match self.stage {
            Stage::WaitingForCopies | Stage::ListingDenyAcls | Stage::Complete => None,
            _ => Some(self.deadline),
        }
    }

    fn call_if_due(&mut self, now: Instant, effects: &mut Effects) {
        if self.call_at.take_if(|call_at| *call_at <= now).is_none() {
            return;
        }
        effects.push(PromotionEffect::Call(match self.stage {
            Stage::ListingEnds | Stage::RelistingEnds | Stage::ListingFinalEnds => {
                PromotionCall::ListSourceEnds(self.topics.clone())
            }
            Stage::WaitingForCopies => PromotionCall::GatherProgress,
            Stage::FindingCoordinators => PromotionCall::FindCoordinators,
            Stage::CopyingOffsets => PromotionCall::CopyOffsets {
                topics: self.topics.iter().map(|topic| topic.id).collect(),
                progress: self.progress.clone(),
            },
            Stage::CopyingTransactionalIds => PromotionCall::CopyTransactionalIds,
            Stage::ConfirmingCoordinators => PromotionCall::ConfirmCoordinators,
            Stage::CopyingSchemas => PromotionCall::CopySchemas,
            Stage::ListingDenyAcls => PromotionCall::ListDenyAcls(self.topics.clone()),
            Stage::Complete => return,
        }));
    }

    /// Goes to a stage that has its own time for retries.
    fn enter(&mut self, call_at: Instant, stage: Stage) {
        self.first_attempt_at = call_at;
        self.continue_attempt(call_at, stage);
    }

    fn continue_attempt(&mut self, call_at: Instant, stage: Stage) {
        self.stage = stage;
        self.call_at = Some(call_at);
    }

    /// A coordinator that was missing or replaced may have hidden groups and transactional ids, so
    /// the stages for coordinators are repeated together.
    fn retry(&mut self, now: Instant, error: ApiError) -> Result<(), ApiError> {
        if now.since(self.first_attempt_at) >= RETRY_TIMEOUT {
            return Err(error);
        }
        let stage = match self.stage {
            Stage::CopyingOffsets
            | Stage::CopyingTransactionalIds
            | Stage::ConfirmingCoordinators => Stage::FindingCoordinators,
            stage => stage,
        };
        self.continue_attempt(now + RETRY_INTERVAL, stage);
        Ok(())
    }

    fn on_ends(
        &mut self,
        now: Instant,
        ends: &SourceEnds,
        mirror: Option<&MirrorView>,
    ) -> Result<(), ApiError> {
        if self.stage == Stage::ListingEnds {
            self.ends.clone_from(ends);
            self.first_listed_at = now;
        }
        self.last_listed_at = now;
        for ((id, before), (_, after)) in self.ends.iter().zip(ends) {
            let refuse = |why| refusal(format!("{} {why}", partition_name(mirror, *id)));
            check_still(*before, *after).map_err(refuse)?;
        }
        match self.stage {
            Stage::ListingEnds => self.enter(now, Stage::WaitingForCopies),
            Stage::RelistingEnds => self.wait_for_copies(now, mirror)?,
            _ => self.enter(now, Stage::ListingDenyAcls),
        }
        Ok(())
    }

    fn on_progress(
        &mut self,
        now: Instant,
        progress: MirrorProgress,
        mirror: Option<&MirrorView>,
    ) -> Result<(), ApiError> {
        self.progress = progress;
        let has_source_grown = self.incomplete_copy().is_some_and(|(id, end)| {
            let copy = self.progress.partitions.get(&id);
            copy.is_some_and(|copy| copy.source_end > Some(end.high_watermark))
        });
        if has_source_grown && now.since(self.last_listed_at) >= POLL_INTERVAL {
            self.enter(now, Stage::RelistingEnds);
            return Ok(());
        }
        self.wait_for_copies(now, mirror)
    }

    /// Goes on if all copies are complete. Otherwise polls again, while the copy can still finish.
    fn wait_for_copies(
        &mut self,
        now: Instant,
        mirror: Option<&MirrorView>,
    ) -> Result<(), ApiError> {
        let Some((id, end)) = self.incomplete_copy() else {
            let quiet_until = self.first_listed_at + self.quiet;
            if quiet_until > now && quiet_until >= self.deadline {
                return Err(timeout_within_quiet_period());
            }
            self.enter(quiet_until.max(now), Stage::FindingCoordinators);
            return Ok(());
        };
        let topic = mirror.and_then(|mirror| mirror.topics.get(&id.topic));
        let is_promoting = topic.is_some_and(|topic| topic.state() == MirrorState::Promoting);
        if is_promoting && now + POLL_INTERVAL < self.deadline {
            self.enter(now + POLL_INTERVAL, Stage::WaitingForCopies);
            return Ok(());
        }
        let why = match topic.map(|topic| &topic.mirrored.reason) {
            Some(stop_reason) if !stop_reason.is_empty() => stop_reason.clone(),
            _ => why_incomplete(self.progress.partitions.get(&id), end),
        };
        let partition = partition_name(mirror, id);
        Err(refusal(format!("{partition} has not caught up: {why}")))
    }

    /// The first partition that is not known to have everything up to its listed end.
    fn incomplete_copy(&self) -> Option<(TopicIdPartition, SourceEnd)> {
        let elapsed = self.progress.asked_at.since(self.first_listed_at);
        self.ends.iter().copied().find(|(id, end)| {
            let copy = self.progress.partitions.get(id);
            !copy.is_some_and(|copy| is_complete(copy, *end, elapsed))
        })
    }

    fn on_offsets(
        &mut self,
        now: Instant,
        copied: &CopiedGroups,
        mirror: Option<&MirrorView>,
    ) -> Result<(), ApiError> {
        if let Some(error) = copied.errors.first() {
            let mut topics = self
                .topics
                .iter()
                .filter_map(|it| mirror?.topics.get(&it.id));
            if let Some(topic) = topics.find(|it| it.state() == MirrorState::Mirroring) {
                return Err(refusal(format!(
                    "topic {} is no longer being promoted; another promotion of it may have \
                     failed, so repeat this one",
                    topic.name
                )));
            }
            return self.retry(now, refusal(format!("cannot copy offsets: {error}")));
        }
        if let Some(active) = copied.active_here_note() {
            return self.retry(
                now,
                refusal(format!("{active}; stop them until the promotion")),
            );
        }
        self.groups = copied.groups.len();
        self.warnings.extend(copied.promotion_warnings());
        self.continue_attempt(now, Stage::CopyingTransactionalIds);
        Ok(())
    }

    /// Such ACLs may have been meant to stop clients only at the source.
    fn on_deny_acls(&mut self, acls: &[String]) {
        if !acls.is_empty() {
            let acls = some_of(acls.iter().map(|acl| format!("'{acl}'")));
            self.warnings
                .push(format!("these ACLs were copied, and apply here: {acls}"));
        }
        self.stage = Stage::Complete;
    }
}

pub(super) fn timeout_within_quiet_period() -> ApiError {
    refusal("the timeout is shorter than promotion.quiet.ms".to_owned())
}

fn partition_name(mirror: Option<&MirrorView>, id: TopicIdPartition) -> String {
    mirror.map_or_else(|| id.to_string(), |mirror| mirror.partition_name(id))
}
