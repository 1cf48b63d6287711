//! Makes mirrored topics writable: by a promotion, which loses nothing, or by a failover. Both end
//! with one metadata record for each topic, from which the leaders complete the barrier.
//!
//! ```text
//! promotion:  sync topics → BeginPromotion → preparation → Promote  → report
//!                                                 └─ on error ─┴─→ CancelPromotion
//! failover:   gather the last progress     →               FailOver → report
//! ```
//!
//! Invariants: `Promote` is sent only after a complete preparation; a promotion whose
//! `BeginPromotion` was acknowledged ends only after `Promote` has succeeded or `CancelPromotion`
//! was sent; a failover never calls the source.

mod calls;
mod preparation;
mod source_ends;

use std::sync::Arc;
use std::time::Duration;

use ottla_model::Instant;
use ottla_model::error::ApiError;
use ottla_model::mirror::{Findings, MirrorState, Transition};

use super::{MirrorProgress, MirrorTopicView, MirrorView, no_such_mirror, refusal, source_timeout};
pub use calls::{
    PromotedTopics, PromotionCall, PromotionEffect, PromotionInput, PromotionKind, PromotionReply,
    PromotionRequest,
};
use preparation::{Preparation, timeout_within_quiet_period};
pub use source_ends::{SourceEnd, SourceEnds};

/// The most of a call's time that is kept for the barrier.
const BARRIER_TIME: Duration = Duration::from_secs(3);
/// A cancellation has its own timeout, because the call's deadline may have passed.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);

type Effects = Vec<PromotionEffect>;

#[derive(Debug)]
enum PromotionPhase {
    New,
    SyncingTopics,
    Beginning,
    Preparing(Preparation),
    Promoting(Preparation),
    Cancelling(ApiError),
    GatheringLastProgress,
    FailingOver,
    Reporting,
    Finished,
}

/// The state machine of one call that promotes topics or fails them over.
#[derive(Debug)]
pub struct Promotion {
    request: PromotionRequest,
    mirror: Option<Arc<MirrorView>>,
    phase: PromotionPhase,
    /// The topics whose state changes.
    topics: Vec<MirrorTopicView>,
    /// Whether the topics are in the state `Promoting`, and this promotion has to end that.
    holds_topics: bool,
    /// What the sync of topics has found.
    findings: Findings,
    /// What the leaders knew of the source before a failover. They forget it at the barrier.
    last_progress: MirrorProgress,
    result: PromotedTopics,
}

impl Promotion {
    pub fn new(request: PromotionRequest) -> Promotion {
        Promotion {
            request,
            mirror: None,
            phase: PromotionPhase::New,
            topics: Vec::new(),
            holds_topics: false,
            findings: Findings::default(),
            last_progress: MirrorProgress::default(),
            result: PromotedTopics::default(),
        }
    }

    /// Takes one input and appends the resulting effects to `effects`.
    pub fn step(&mut self, now: Instant, input: PromotionInput, effects: &mut Effects) {
        let phase = std::mem::replace(&mut self.phase, PromotionPhase::Finished);
        let next = match input {
            PromotionInput::Metadata(mirror) => {
                self.mirror = mirror;
                Ok(phase)
            }
            PromotionInput::Reply(reply) => self.on_reply(now, phase, reply, effects),
            PromotionInput::Tick => self.on_tick(now, phase, effects),
        };
        self.phase = next.unwrap_or_else(|error| self.fail(now, error, effects));
        self.check_invariants();
    }

    /// The time of the next tick, if there is no reply before. Calls within this cluster have
    /// timeouts of their own.
    pub fn next_deadline(&self) -> Option<Instant> {
        match &self.phase {
            PromotionPhase::New => Some(Instant::ZERO),
            PromotionPhase::SyncingTopics => Some(self.request.deadline),
            PromotionPhase::Preparing(preparation) => preparation.next_deadline(),
            _ => None,
        }
    }

    /// Asserts the invariants that hold between any two steps.
    pub fn check_invariants(&self) {
        use PromotionPhase as Phase;
        let phase = &self.phase;
        let kind = match phase {
            Phase::New | Phase::Reporting | Phase::Finished => self.request.kind,
            Phase::GatheringLastProgress | Phase::FailingOver => PromotionKind::Failover,
            _ => PromotionKind::Lossless,
        };
        assert_eq!(self.request.kind, kind, "wrong phase {phase:?}");
        assert_eq!(
            self.holds_topics,
            matches!(phase, Phase::Preparing(_) | Phase::Promoting(_)),
            "whether topics wait for Promote or CancelPromotion, in phase {phase:?}"
        );
        if let Phase::Preparing(preparation) | Phase::Promoting(preparation) = phase {
            assert!(!self.topics.is_empty(), "a promotion of no topics");
            assert_eq!(
                preparation.is_complete(),
                matches!(phase, Phase::Promoting(_)),
                "Promote is sent exactly when the preparation is complete: {phase:?}"
            );
            preparation.check_invariants(self.request.deadline);
        }
    }

    fn on_tick(
        &mut self,
        now: Instant,
        phase: PromotionPhase,
        effects: &mut Effects,
    ) -> Result<PromotionPhase, ApiError> {
        match phase {
            PromotionPhase::New => match self.request.kind {
                PromotionKind::Lossless => self.start_promotion(now, effects),
                PromotionKind::Failover => self.start_failover(effects),
            },
            PromotionPhase::SyncingTopics if now >= self.request.deadline => {
                Err(not_promoted(source_timeout()))
            }
            PromotionPhase::Preparing(mut preparation) => {
                preparation.on_tick(now, effects).map_err(not_promoted)?;
                Ok(PromotionPhase::Preparing(preparation))
            }
            phase => Ok(phase),
        }
    }

    fn on_reply(
        &mut self,
        now: Instant,
        phase: PromotionPhase,
        reply: PromotionReply,
        effects: &mut Effects,
    ) -> Result<PromotionPhase, ApiError> {
        use PromotionPhase as Phase;
        use PromotionReply::{ProgressGathered, TopicsSynced, TransitionRecorded};
        match (phase, reply) {
            (Phase::SyncingTopics, TopicsSynced(findings)) => {
                self.findings = findings;
                self.begin(effects)
            }
            (Phase::Beginning, TransitionRecorded(recorded)) => {
                recorded?;
                self.holds_topics = true;
                self.prepare(now, effects).map_err(not_promoted)
            }
            (Phase::Preparing(mut preparation), reply) => {
                let mirror = self.mirror.as_deref();
                (preparation.on_reply(now, reply, mirror, effects)).map_err(not_promoted)?;
                if !preparation.is_complete() {
                    return Ok(Phase::Preparing(preparation));
                }
                self.record(Transition::Promote, self.request.deadline, effects);
                Ok(Phase::Promoting(preparation))
            }
            (Phase::Promoting(preparation), TransitionRecorded(recorded)) => {
                recorded?;
                self.holds_topics = false;
                self.result.groups = preparation.groups;
                self.result.warnings = preparation.warnings;
                self.audit("promoted", effects);
                self.report(effects)
            }
            // If the cancellation has failed, the broker that syncs the mirror repeats it.
            (Phase::Cancelling(error), TransitionRecorded(_)) => Err(error),
            (Phase::GatheringLastProgress, ProgressGathered(progress)) => {
                self.last_progress = progress;
                self.record(Transition::FailOver, self.request.deadline, effects);
                Ok(Phase::FailingOver)
            }
            (Phase::FailingOver, TransitionRecorded(recorded)) => {
                recorded?;
                self.audit("failed over", effects);
                self.report(effects)
            }
            (Phase::Reporting, ProgressGathered(progress)) => {
                Ok(self.finish(now, progress, effects))
            }
            (phase, _) => Ok(phase),
        }
    }

    fn mirror(&self) -> Result<&MirrorView, ApiError> {
        let mirror = self.mirror.as_deref();
        mirror.ok_or_else(|| no_such_mirror(&self.request.mirror))
    }

    fn start_promotion(
        &mut self,
        now: Instant,
        effects: &mut Effects,
    ) -> Result<PromotionPhase, ApiError> {
        let (mirror, names) = (self.mirror()?, &self.request.topics);
        let has_work = mirror.select(names)?.iter().any(needs_promotion);
        if mirror.is_paused && has_work {
            return Err(not_promoted(refusal("the mirror is paused".to_owned())));
        }
        if has_work && now + mirror.config.promotion_quiet >= self.preparation_deadline(now) {
            return Err(not_promoted(timeout_within_quiet_period()));
        }
        if mirror.is_paused || !(has_work || names.is_empty()) {
            return self.begin(effects);
        }
        // "All topics" includes those that the source has just created.
        effects.push(PromotionEffect::Call(PromotionCall::SyncTopics {
            copies_acls_and_quotas: !mirror.is_fully_released(),
        }));
        Ok(PromotionPhase::SyncingTopics)
    }

    fn start_failover(&mut self, effects: &mut Effects) -> Result<PromotionPhase, ApiError> {
        self.topics = self.mirror()?.select(&self.request.topics)?;
        self.result.names = names_of(&self.topics);
        effects.push(PromotionEffect::Call(PromotionCall::GatherProgress));
        Ok(PromotionPhase::GatheringLastProgress)
    }

    fn begin(&mut self, effects: &mut Effects) -> Result<PromotionPhase, ApiError> {
        let mirror = self.mirror()?;
        if let Some(problem) = self.findings.problems.first()
            && mirror.topics.is_empty()
        {
            return Err(not_promoted(refusal(problem.clone())));
        }
        self.topics = mirror.select(&self.request.topics)?;
        self.result.names = names_of(&self.topics);
        self.topics.retain(needs_promotion);
        if self.topics.is_empty() {
            return self.report(effects);
        }
        self.record(Transition::BeginPromotion, self.request.deadline, effects);
        Ok(PromotionPhase::Beginning)
    }

    fn preparation_deadline(&self, now: Instant) -> Instant {
        let left = self.request.deadline.since(now);
        (now + (left - BARRIER_TIME.min(left / 4))).min(self.request.deadline)
    }

    fn prepare(&self, now: Instant, effects: &mut Effects) -> Result<PromotionPhase, ApiError> {
        let deadline = self.preparation_deadline(now);
        // The topics may have got more partitions meanwhile.
        let mirror = self.mirror()?;
        let topics = mirror.select(&names_of(&self.topics))?;
        let quiet = mirror.config.promotion_quiet;
        let preparation = Preparation::start(now, topics, quiet, deadline, effects);
        Ok(PromotionPhase::Preparing(preparation))
    }

    /// Cancels the promotion if it has begun, and else answers the caller.
    fn fail(&mut self, now: Instant, error: ApiError, effects: &mut Effects) -> PromotionPhase {
        if std::mem::take(&mut self.holds_topics) {
            self.record(Transition::CancelPromotion, now + CANCEL_TIMEOUT, effects);
            return PromotionPhase::Cancelling(error);
        }
        effects.push(PromotionEffect::Finish(Err(error)));
        PromotionPhase::Finished
    }

    /// Asks the leaders where their partitions ended at the barrier.
    fn report(&self, effects: &mut Effects) -> Result<PromotionPhase, ApiError> {
        self.mirror()?;
        effects.push(PromotionEffect::Call(PromotionCall::GatherProgress));
        Ok(PromotionPhase::Reporting)
    }

    fn finish(
        &mut self,
        now: Instant,
        mut progress: MirrorProgress,
        effects: &mut Effects,
    ) -> PromotionPhase {
        if self.request.kind == PromotionKind::Lossless {
            for partition in progress.partitions.values_mut() {
                partition.source_end = partition.source_end.or(partition.end);
            }
        }
        let elapsed = now.since(self.last_progress.asked_at);
        for (id, last) in &self.last_progress.partitions {
            let mut partition = progress.of(*id);
            partition.source_end = last.source_end;
            partition.synced_age = last.synced_age.map(|age| age.saturating_add(elapsed));
            partition.open_transactions = last.open_transactions;
            progress.partitions.insert(*id, partition);
        }
        let Findings {
            problems, notes, ..
        } = std::mem::take(&mut self.findings);
        let mut result = std::mem::take(&mut self.result);
        result.progress = progress;
        result.warnings = [problems, result.warnings, notes].concat();
        effects.push(PromotionEffect::Finish(Ok(result)));
        PromotionPhase::Finished
    }

    fn record(&self, transition: Transition, deadline: Instant, effects: &mut Effects) {
        effects.push(PromotionEffect::Call(PromotionCall::RecordTransition {
            topics: self.topics.iter().map(|topic| topic.id).collect(),
            transition,
            deadline,
        }));
    }

    fn audit(&self, verb: &str, effects: &mut Effects) {
        let names = names_of(&self.topics).join(", ");
        effects.push(PromotionEffect::Audit(format!("{verb} {names}")));
    }
}

fn needs_promotion(topic: &MirrorTopicView) -> bool {
    topic.state() != MirrorState::Promoted
}

fn names_of(topics: &[MirrorTopicView]) -> Vec<String> {
    topics.iter().map(|topic| topic.name.to_string()).collect()
}

/// A client must not repeat the whole call by itself, so the error is not retriable.
fn not_promoted(error: ApiError) -> ApiError {
    refusal(format!("nothing was promoted: {}", error.message))
}
