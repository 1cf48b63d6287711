//! Decides when a leader rewrites the objects of a partition: to compact them, or to copy those
//! that a restored cluster has inherited into its own folder. A rewrite runs beside the rounds.
//!
//! Invariant: nothing is committed that was not uploaded.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::config::TopicConfig;
use ottla_model::error::ApiError;
use ottla_model::tier::Tier;
use ottla_model::{Instant, TimestampMs};

use super::context::{LeaderStep, NextPhase, UnconfirmedObjects};
use super::cursor::{ManifestCursor, NextSegment};
use super::effect::is_partition_changed;
use super::pass::{PassPhase, RewritePass};
use super::{
    Activity, CleanerSetup, Dirty, LeaderLog, TierEffect, TierEvent, TierInput, TierPermit,
};

/// The wait after a rewrite that has failed, in addition to the time that the rewrite took.
const FAILURE_BACKOFF: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct TierRewrite {
    state: RewriteState,
    unconfirmed: UnconfirmedObjects,
}

#[derive(Debug)]
enum RewriteState {
    Idle(NextRewrite),
    Running {
        log: Arc<LeaderLog>,
        /// When the rewrite got its permit.
        began: Instant,
        phase: RewritePhase,
    },
}

impl Default for RewriteState {
    fn default() -> RewriteState {
        RewriteState::Idle(NextRewrite::AtOnce)
    }
}

/// When the objects are examined again.
#[derive(Debug)]
enum NextRewrite {
    AtOnce,
    /// At this time, or when the tier or the settings differ.
    WhenChanged {
        at: Instant,
        tier: Option<Tier>,
        config: Arc<TopicConfig>,
    },
    AfterFailure(Instant),
}

#[derive(Debug)]
enum RewritePhase {
    AwaitingPermit,
    /// Reads the manifest, to decide whether a pass is due.
    Planning(PassPlanner),
    Pass(RewritePass, PassPhase),
}

impl TierRewrite {
    pub fn step(&mut self, now: Instant, input: TierInput, effects: &mut Vec<TierEffect>) {
        let TierInput { mut view, event } = input;
        self.unconfirmed.observe(&event);
        let is_awake = self.next_deadline().is_some_and(|deadline| deadline <= now);
        self.state = match (mem::take(&mut self.state), event) {
            (RewriteState::Idle(next), TierEvent::Check(Some(log))) if next.is_due(now, &log) => {
                effects.push(TierEffect::Acquire(TierPermit::Rewrite));
                let (began, phase) = (now, RewritePhase::AwaitingPermit);
                RewriteState::Running { log, began, phase }
            }
            (state, TierEvent::Check(_)) => state,
            (state, TierEvent::Tick) if !is_awake => state,
            (RewriteState::Idle(_), event) => panic!("no rewrite awaits {event:?}"),
            (RewriteState::Running { log, began, phase }, event) => {
                let began = match phase {
                    RewritePhase::AwaitingPermit => now,
                    _ => began,
                };
                let mut step = LeaderStep {
                    now,
                    view: &mut view,
                    log: &log,
                    unconfirmed: &mut self.unconfirmed,
                    effects,
                };
                match phase.on_event(&mut step, event) {
                    Ok(Some(phase)) => RewriteState::Running { log, began, phase },
                    ended => RewriteState::Idle(end(&mut step, began, ended.map(drop))),
                }
            }
        };
        self.check_invariants();
    }

    /// When a pass that has met a failure goes on.
    pub fn next_deadline(&self) -> Option<Instant> {
        match self.pass()? {
            (_, PassPhase::BackingOff { until }) => Some(*until),
            _ => None,
        }
    }

    pub fn is_idle(&self) -> bool {
        matches!(self.state, RewriteState::Idle(_))
    }

    pub fn check_invariants(&self) {
        if let Some((pass, phase)) = self.pass() {
            pass.check_invariants(phase, &self.unconfirmed);
        }
    }

    fn pass(&self) -> Option<(&RewritePass, &PassPhase)> {
        match &self.state {
            RewriteState::Running {
                phase: RewritePhase::Pass(pass, phase),
                ..
            } => Some((pass, phase)),
            _ => None,
        }
    }
}

impl NextRewrite {
    fn is_due(&self, now: Instant, log: &LeaderLog) -> bool {
        let manifest = log.tier.and_then(|tier| tier.manifest);
        if !manifest.is_some_and(|manifest| manifest.is_inherited || log.config.cleanup.compact) {
            return false;
        }
        match self {
            NextRewrite::AtOnce => true,
            NextRewrite::WhenChanged { at, tier, config } => {
                *at <= now || *tier != log.tier || *config != log.config
            }
            NextRewrite::AfterFailure(at) => *at <= now,
        }
    }
}

impl RewritePhase {
    fn on_event(self, step: &mut LeaderStep<'_>, event: TierEvent) -> NextPhase<RewritePhase> {
        match self {
            RewritePhase::AwaitingPermit => Ok(Some(RewritePhase::Planning(PassPlanner {
                cursor: ManifestCursor::open(step.tier_to_rewrite()?, step.effects),
                dirty: None,
                began: step.view.wall_time,
            }))),
            RewritePhase::Planning(planner) => planner.on_event(step, event),
            RewritePhase::Pass(mut pass, phase) => {
                let next = pass.on_event(phase, step, event)?;
                Ok(next.map(|phase| RewritePhase::Pass(pass, phase)))
            }
        }
    }
}

fn end(step: &mut LeaderStep<'_>, began: Instant, result: Result<(), ApiError>) -> NextRewrite {
    *step.unconfirmed = UnconfirmedObjects::default();
    let activity = Activity::Rewrite;
    match result {
        Ok(()) => {
            step.effects.push(TierEffect::ClearError(activity));
            NextRewrite::WhenChanged {
                at: step.now + check_interval(step),
                tier: step.log.tier,
                config: Arc::clone(&step.log.config),
            }
        }
        Err(error) if is_partition_changed(&error) => NextRewrite::AtOnce,
        Err(error) => {
            step.effects
                .push(TierEffect::ReportError { activity, error });
            NextRewrite::AfterFailure(step.now + FAILURE_BACKOFF + step.now.since(began))
        }
    }
}

/// The time between checks of a partition without uploads, and between passes for its tombstones.
fn check_interval(step: &LeaderStep<'_>) -> Duration {
    let lag_max = Duration::from_millis(step.log.config.max_compaction_lag_ms.unsigned_abs());
    lag_max.min(step.view.upload_interval)
}

#[derive(Debug)]
struct PassPlanner {
    cursor: ManifestCursor,
    /// The dirty segments so far; `None` until the manifest is loaded.
    dirty: Option<Dirty>,
    began: TimestampMs,
}

impl PassPlanner {
    fn on_event(mut self, step: &mut LeaderStep<'_>, event: TierEvent) -> NextPhase<RewritePhase> {
        self.cursor.on_event(event)?;
        let (tier, log) = (self.cursor.tier, step.log);
        if tier.manifest.is_some_and(|manifest| manifest.is_inherited) {
            return begin_pass(RewritePass::copy(&tier, self.began), step);
        }
        if !log.config.cleanup.compact {
            return Ok(None);
        }
        let last_pass = self.cursor.manifest.last_pass;
        let from = last_pass.map_or(tier.start, |last| last.compacted_to.max(tier.start));
        let dirty = self.dirty.get_or_insert(Dirty::new(from));
        loop {
            match self.cursor.seek(&|entry| entry.end > from, step.effects) {
                NextSegment::AwaitsPage => return Ok(Some(RewritePhase::Planning(self))),
                NextSegment::Known(Some(next)) if dirty.add(&next, &log.config, self.began) => {
                    self.cursor.advance();
                }
                NextSegment::Known(_) => break,
            }
        }
        let has_expiring = last_pass.is_some_and(|last| {
            last.has_expiring(
                &log.config,
                log.keeps_tombstones_from(),
                self.began,
                check_interval(step),
            )
        });
        if !dirty.is_due(&log.config) && !has_expiring {
            return Ok(None);
        }
        step.effects.push(TierEffect::CreateCleaner(CleanerSetup {
            log_start: tier.start,
            dirty: dirty.offsets.clone(),
            now: self.began,
            delete_retention_ms: log.config.delete_retention_ms,
            keeps_tombstones_from: log.keeps_tombstones_from(),
        }));
        let pass = RewritePass::compaction(dirty.offsets.clone(), self.began);
        begin_pass(pass, step)
    }
}

fn begin_pass(pass: RewritePass, step: &mut LeaderStep<'_>) -> NextPhase<RewritePhase> {
    let next = pass.proceed(step)?;
    Ok(next.map(|phase| RewritePhase::Pass(pass, phase)))
}
