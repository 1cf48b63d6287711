//! One pass over a partition's objects. Compaction first learns the keys of the dirty segments, one
//! segment at a time. Every pass then replaces the objects from the log start offset on, a few with
//! each commit. A piece of work that fails is repeated on the state that is then current.

use std::ops::Range;
use std::time::Duration;

use ottla_model::tier::Tier;
use ottla_model::{Backoff, Instant, Offset, TimestampMs};

use super::context::{LeaderStep, NextPhase, UnconfirmedObjects};
use super::cursor::{ManifestCursor, NextSegment};
use super::effect::is_partition_changed;
use super::replacement::{Replacement, ReplacementPhase};
use super::{CleanerState, TierEffect, TierEvent, TierPermit};

/// A pass is given up after so many failures in a row.
const ATTEMPTS: u32 = 5;
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(1));

#[derive(Debug)]
pub(super) struct RewritePass {
    stage: PassStage,
    /// The offsets that the stage has yet to cover.
    pub remaining: Range<Offset>,
    /// The state at the start of `remaining`. Without a cleaner, inherited segments are copied.
    pub cleaner: Option<CleanerState>,
    pub began: TimestampMs,
    backoff: Backoff,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PassStage {
    LearningKeys { known_to: Offset },
    Replacing,
}

#[derive(Debug)]
pub(super) enum PassPhase {
    FindingDirtySegment(ManifestCursor),
    LearningKeys {
        log_start: Offset,
        segment_end: Offset,
    },
    AwaitingWritePermit,
    Replacing(Replacement, ReplacementPhase),
    BackingOff {
        until: Instant,
    },
}

impl RewritePass {
    pub fn copy(tier: &Tier, began: TimestampMs) -> RewritePass {
        RewritePass {
            stage: PassStage::Replacing,
            remaining: tier.start..tier.end,
            cleaner: None,
            began,
            backoff: RETRY_BACKOFF,
        }
    }

    pub fn compaction(dirty: Range<Offset>, began: TimestampMs) -> RewritePass {
        let known_to = dirty.start;
        RewritePass {
            stage: PassStage::LearningKeys { known_to },
            remaining: dirty,
            cleaner: Some(CleanerState::default()),
            began,
            backoff: RETRY_BACKOFF,
        }
    }

    /// Begins the next piece of work, or ends the pass.
    pub fn proceed(&self, step: &mut LeaderStep<'_>) -> NextPhase<PassPhase> {
        if self.stage != PassStage::Replacing {
            let cursor = ManifestCursor::open(step.tier_to_rewrite()?, step.effects);
            return Ok(Some(PassPhase::FindingDirtySegment(cursor)));
        }
        if !self.remaining.is_empty() {
            step.effects.push(TierEffect::Acquire(TierPermit::Write));
            return Ok(Some(PassPhase::AwaitingWritePermit));
        }
        let to = self.remaining.end;
        step.effects.push(match self.cleaner {
            Some(_) => TierEffect::ObjectsCompacted { to },
            None => TierEffect::InheritedObjectsCopied,
        });
        Ok(None)
    }

    pub fn on_event(
        &mut self,
        phase: PassPhase,
        step: &mut LeaderStep<'_>,
        event: TierEvent,
    ) -> NextPhase<PassPhase> {
        let next = match phase {
            PassPhase::BackingOff { .. } => return self.proceed(step),
            PassPhase::FindingDirtySegment(cursor) => self.find_dirty_segment(cursor, step, event),
            PassPhase::LearningKeys {
                log_start,
                segment_end,
            } => self.on_keys_learned(log_start, segment_end, event),
            PassPhase::AwaitingWritePermit => {
                let next = Replacement::begin(self, step);
                continue_replacement(step, next)
            }
            PassPhase::Replacing(replacement, phase) => {
                let next = replacement.on_event(phase, self, step, event);
                continue_replacement(step, next)
            }
        };
        match next {
            Ok(Some(phase)) => Ok(Some(phase)),
            Ok(None) => {
                self.backoff.on_success();
                self.proceed(step)
            }
            Err(error) => {
                let until = step.now + self.backoff.on_failure();
                match self.backoff.attempts() >= ATTEMPTS || is_partition_changed(&error) {
                    true => Err(error),
                    false => Ok(Some(PassPhase::BackingOff { until })),
                }
            }
        }
    }

    pub fn check_invariants(&self, phase: &PassPhase, unconfirmed: &UnconfirmedObjects) {
        assert!(self.backoff.attempts() < ATTEMPTS, "a pass fails for ever");
        let is_learning = self.stage != PassStage::Replacing;
        assert!(!is_learning || self.cleaner.is_some(), "a copy learns keys");
        if let PassPhase::Replacing(replacement, phase) = phase {
            assert!(!is_learning, "objects are replaced before keys are known");
            replacement.check_invariants(phase, unconfirmed);
        }
    }

    /// The remaining offsets that retention has not deleted.
    pub fn remaining_in(&self, tier: &Tier) -> Range<Offset> {
        self.remaining.start.max(tier.start)..self.remaining.end
    }

    fn find_dirty_segment(
        &mut self,
        mut cursor: ManifestCursor,
        step: &mut LeaderStep<'_>,
        event: TierEvent,
    ) -> NextPhase<PassPhase> {
        cursor.on_event(event)?;
        let (offsets, log_start) = (self.remaining_in(&cursor.tier), cursor.tier.start);
        match cursor.seek(&|entry| entry.overlaps(&offsets), step.effects) {
            NextSegment::AwaitsPage => Ok(Some(PassPhase::FindingDirtySegment(cursor))),
            NextSegment::Known(Some(segment)) if !offsets.is_empty() => {
                step.effects.push(TierEffect::LearnKeys(segment));
                Ok(Some(PassPhase::LearningKeys {
                    log_start,
                    segment_end: segment.end,
                }))
            }
            NextSegment::Known(_) => {
                self.end_learning(log_start);
                Ok(None)
            }
        }
    }

    fn on_keys_learned(
        &mut self,
        log_start: Offset,
        segment_end: Offset,
        event: TierEvent,
    ) -> NextPhase<PassPhase> {
        let TierEvent::KeysLearned {
            is_table_full,
            known_to,
        } = event
        else {
            return Err(event.into_error());
        };
        self.stage = PassStage::LearningKeys { known_to };
        match is_table_full {
            true => self.end_learning(log_start),
            false => self.remaining.start = segment_end,
        }
        Ok(None)
    }

    /// The pass replaces objects only as far as it knows the keys.
    fn end_learning(&mut self, log_start: Offset) {
        if let PassStage::LearningKeys { known_to } = self.stage {
            self.remaining = log_start..known_to;
            self.stage = PassStage::Replacing;
        }
    }
}

/// Uploads get their turn after each replacement, whether that succeeds or fails.
fn continue_replacement(
    step: &mut LeaderStep<'_>,
    next: NextPhase<(Replacement, ReplacementPhase)>,
) -> NextPhase<PassPhase> {
    if let Ok(Some((replacement, phase))) = next {
        return Ok(Some(PassPhase::Replacing(replacement, phase)));
    }
    *step.unconfirmed = UnconfirmedObjects::default();
    step.effects.push(TierEffect::Release(TierPermit::Write));
    next.map(|_| None)
}
