//! The rounds of one replica. In a round, a replica loads the producers that it lacks. A leader
//! then applies retention, audits and repairs its objects, uploads, completes the cut of a restore
//! point, and deletes garbage. A round in which nothing is due sends no request, and a failed
//! activity does not stop the next.
//!
//! Invariants: nothing is committed that was not uploaded, and nothing is deleted that the
//! committed state or a restore point names.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::error::ApiError;
use ottla_model::{Backoff, Instant, LeaderEpoch, MetadataOffset};

use super::audit::{AuditRequest, AuditSchedule, LostObject};
use super::context::{LeaderStep, NextPhase, UnconfirmedObjects};
use super::effect::{is_partition_changed, partition_changed};
use super::repair::TierRepair;
use super::repair_plan::RepairPlan;
use super::retention::{OldestSegment, RetentionPhase};
use super::sweep::{SweepPhase, SweepSchedule};
use super::upload::{StoredSegments, TierUpload, UploadPhase};
use super::{Activity, LeaderLog, TierEffect, TierEvent, TierInput, TierPermit, TierView};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(15));

/// Forgets everything when the leader epoch changes.
#[derive(Debug)]
pub struct TierRound {
    leader_epoch: Option<LeaderEpoch>,
    phase: RoundPhase,
    /// The log of the round under way, if this broker leads.
    log: Option<Arc<LeaderLog>>,
    unconfirmed: UnconfirmedObjects,
    /// The tier's version when the round began.
    first_version: Option<MetadataOffset>,
    activities: RoundActivities,
    backoff: Backoff,
    retry_at: Option<Instant>,
}

#[derive(Debug, Default)]
enum RoundPhase {
    #[default]
    Idle,
    AwaitingPermit,
    LoadingProducers,
    Leading(LeaderPhase),
}

/// In the order in which a leader passes them.
#[derive(Debug)]
enum LeaderPhase {
    /// The partition has no tier yet. This commit is the whole round.
    CreatingTier,
    Retention(RetentionPhase),
    AwaitingWritePermit,
    Audit(AuditRequest),
    Repair(Box<TierRepair>),
    /// First the records that are due, then the tail of a cut.
    Upload(TierUpload, UploadPhase),
    Sweep(SweepPhase),
}

/// Leads from one activity to the next, and has what the activities keep between rounds.
#[derive(Debug, Default)]
struct RoundActivities {
    oldest: Option<OldestSegment>,
    stored: StoredSegments,
    sweeps: SweepSchedule,
    audits: AuditSchedule,
    /// Whether an activity of the round under way has failed.
    has_failed: bool,
}

impl Default for TierRound {
    fn default() -> TierRound {
        TierRound {
            leader_epoch: None,
            phase: RoundPhase::Idle,
            log: None,
            unconfirmed: UnconfirmedObjects::default(),
            first_version: None,
            activities: RoundActivities::default(),
            backoff: BACKOFF,
            retry_at: None,
        }
    }
}

impl TierRound {
    pub fn step(&mut self, now: Instant, input: TierInput, effects: &mut Vec<TierEffect>) {
        let TierInput { mut view, event } = input;
        let was_idle = self.is_idle();
        self.unconfirmed.observe(&event);
        self.phase = match (mem::take(&mut self.phase), event) {
            (RoundPhase::Idle, TierEvent::Check(log)) => self.on_check(now, &view, log, effects),
            (phase, TierEvent::Check(_) | TierEvent::Tick) => phase,
            (RoundPhase::Idle, event) => panic!("no round awaits {event:?}"),
            (RoundPhase::AwaitingPermit, _) => self.begin(now, &mut view, effects),
            (RoundPhase::LoadingProducers, event) => {
                self.after_producers(now, &mut view, event.into_result(), effects)
            }
            (RoundPhase::Leading(phase), event) => {
                self.lead(now, &mut view, effects, |activities, step| {
                    activities.on_event(phase, step, event)
                })
            }
        };
        if !was_idle && self.is_idle() {
            self.end(now, &view);
        }
        self.check_invariants();
    }

    /// After a failure, no check starts a round before this time.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    pub fn is_idle(&self) -> bool {
        matches!(self.phase, RoundPhase::Idle)
    }

    /// The size of the partition in the object store, as retention last saw it.
    pub fn remote_bytes(&self) -> u64 {
        let oldest = self.activities.oldest;
        oldest.map_or(0, |oldest| oldest.remote_bytes())
    }

    /// What the last audit could not repair.
    pub fn lost_objects(&self) -> &[LostObject] {
        &self.activities.audits.lost
    }

    pub fn check_invariants(&self) {
        let stored = &self.activities.stored;
        stored.check_invariants(&self.unconfirmed);
        let is_waiting = self.retry_at.is_some();
        assert!(
            self.is_idle() || !is_waiting,
            "a round ignores its back-off"
        );
        match &self.phase {
            RoundPhase::Idle => assert!(self.log.is_none(), "a log outlives its round"),
            RoundPhase::Leading(LeaderPhase::Upload(upload, phase)) => {
                upload.check_invariants(phase, stored, &self.unconfirmed);
            }
            RoundPhase::Leading(LeaderPhase::Sweep(sweep)) => sweep.check_invariants(),
            _ => {}
        }
    }

    fn on_check(
        &mut self,
        now: Instant,
        view: &TierView,
        log: Option<Arc<LeaderLog>>,
        effects: &mut Vec<TierEffect>,
    ) -> RoundPhase {
        if self.leader_epoch != Some(view.leader_epoch) {
            *self = TierRound {
                leader_epoch: Some(view.leader_epoch),
                ..TierRound::default()
            };
        }
        // A restore point does not wait for the back-off of a partition that it leaves out.
        let has_cut = log.as_ref().is_some_and(|log| log.cut.is_some());
        let abandons_cut = has_cut && !self.lost_objects().is_empty();
        self.retry_at
            .take_if(|retry_at| *retry_at <= now || abandons_cut);
        if self.retry_at.is_some() || (log.is_none() && view.wanted_producers.is_none()) {
            return RoundPhase::Idle;
        }
        self.log = log;
        effects.push(TierEffect::Acquire(TierPermit::Round));
        RoundPhase::AwaitingPermit
    }

    fn begin(
        &mut self,
        now: Instant,
        view: &mut TierView,
        effects: &mut Vec<TierEffect>,
    ) -> RoundPhase {
        self.first_version = view.tier.map(|tier| tier.version);
        self.activities.has_failed = false;
        let Some((manifest, end)) = view.wanted_producers else {
            return self.after_producers(now, view, Ok(()), effects);
        };
        effects.push(TierEffect::LoadProducers { manifest, end });
        RoundPhase::LoadingProducers
    }

    fn after_producers(
        &mut self,
        now: Instant,
        view: &mut TierView,
        loaded: Result<(), ApiError>,
        effects: &mut Vec<TierEffect>,
    ) -> RoundPhase {
        self.activities
            .record(Activity::LoadProducers, loaded, effects);
        self.lead(now, view, effects, RoundActivities::begin)
    }

    /// Takes a step of a leader. A follower's round ends here.
    fn lead(
        &mut self,
        now: Instant,
        view: &mut TierView,
        effects: &mut Vec<TierEffect>,
        advance: impl FnOnce(&mut RoundActivities, &mut LeaderStep<'_>) -> Option<LeaderPhase>,
    ) -> RoundPhase {
        let Some(log) = &self.log else {
            return RoundPhase::Idle;
        };
        let mut step = LeaderStep {
            now,
            view,
            log,
            unconfirmed: &mut self.unconfirmed,
            effects,
        };
        advance(&mut self.activities, &mut step).map_or(RoundPhase::Idle, RoundPhase::Leading)
    }

    /// A round that has failed backs off, unless an upload was committed meanwhile.
    fn end(&mut self, now: Instant, view: &TierView) {
        self.activities.stored.check_invariants(&self.unconfirmed);
        self.unconfirmed = UnconfirmedObjects::default();
        self.log = None;
        let has_progressed = view.tier.map(|tier| tier.version) != self.first_version;
        match self.activities.has_failed && !has_progressed {
            true => self.retry_at = Some(now + self.backoff.on_failure()),
            false => self.backoff.on_success(),
        }
    }
}

/// Each function returns the phase that awaits the next event; `None` ends the round.
impl RoundActivities {
    fn begin(&mut self, step: &mut LeaderStep<'_>) -> Option<LeaderPhase> {
        if step.log.tier.is_none() {
            step.commit(step.log.local_start, None);
            return Some(LeaderPhase::CreatingTier);
        }
        let next = RetentionPhase::begin(step, self.oldest);
        self.continue_retention(step, next)
    }

    fn on_event(
        &mut self,
        phase: LeaderPhase,
        step: &mut LeaderStep<'_>,
        event: TierEvent,
    ) -> Option<LeaderPhase> {
        match phase {
            LeaderPhase::CreatingTier => {
                self.record(Activity::Upload, event.into_result(), step.effects);
                None
            }
            LeaderPhase::Retention(phase) => {
                let next = phase.on_event(step, &mut self.oldest, event);
                self.continue_retention(step, next)
            }
            LeaderPhase::AwaitingWritePermit => match self.audits.due(step) {
                Some(request) => {
                    step.effects.push(TierEffect::Audit(request));
                    Some(LeaderPhase::Audit(request))
                }
                None => self.begin_upload(step),
            },
            LeaderPhase::Audit(request) => {
                let next = self.on_audited(step, &request, event);
                self.continue_repair(step, next)
            }
            LeaderPhase::Repair(repair) => {
                let next = repair.on_event(step, event);
                self.continue_repair(step, next)
            }
            LeaderPhase::Upload(upload, phase) => {
                let is_tail = upload.is_tail();
                let next = upload.on_event(phase, step, &mut self.stored, event);
                match is_tail {
                    true => self.continue_tail(step, next),
                    false => self.continue_upload(step, next),
                }
            }
            LeaderPhase::Sweep(phase) => match phase.on_event(step, &mut self.sweeps, event) {
                Ok(next) => next.map(LeaderPhase::Sweep),
                // Uploads do not back off for a store that refuses deletions.
                Err(error) => {
                    let activity = Activity::Cleanup;
                    step.effects
                        .push(TierEffect::ReportError { activity, error });
                    None
                }
            },
        }
    }

    fn continue_retention(
        &mut self,
        step: &mut LeaderStep<'_>,
        next: NextPhase<RetentionPhase>,
    ) -> Option<LeaderPhase> {
        if let Ok(Some(phase)) = next {
            return Some(LeaderPhase::Retention(phase));
        }
        self.record(Activity::Retention, next.map(drop), step.effects);
        step.effects.push(TierEffect::Acquire(TierPermit::Write));
        Some(LeaderPhase::AwaitingWritePermit)
    }

    fn on_audited(
        &mut self,
        step: &mut LeaderStep<'_>,
        request: &AuditRequest,
        event: TierEvent,
    ) -> NextPhase<Box<TierRepair>> {
        let TierEvent::Audited(found) = event else {
            return Err(event.into_error());
        };
        if !found.faults.is_empty() && step.tier()? != request.tier {
            return Err(partition_changed());
        }
        self.audits.on_audited(step, request, &found);
        let config = &step.log.config;
        let plan = RepairPlan::of(request, &found, config.cleanup.compact && !config.is_tiered);
        self.audits.lost = plan.lost;
        TierRepair::begin(step, request.tier, found, plan.patches)
    }

    fn continue_repair(
        &mut self,
        step: &mut LeaderStep<'_>,
        next: NextPhase<Box<TierRepair>>,
    ) -> Option<LeaderPhase> {
        if let Ok(Some(repair)) = next {
            return Some(LeaderPhase::Repair(repair));
        }
        self.audits.end(step, next.is_ok());
        self.record(Activity::Audit, next.map(drop), step.effects);
        self.begin_upload(step)
    }

    fn begin_upload(&mut self, step: &mut LeaderStep<'_>) -> Option<LeaderPhase> {
        let next = TierUpload::begin(step, &mut self.stored);
        self.continue_upload(step, next)
    }

    fn continue_upload(
        &mut self,
        step: &mut LeaderStep<'_>,
        next: NextPhase<(TierUpload, UploadPhase)>,
    ) -> Option<LeaderPhase> {
        let next = match next {
            next @ Ok(Some(_)) => next,
            ended if !self.audits.covers_cut(step) => ended,
            ended if !self.audits.lost.is_empty() => {
                step.effects
                    .extend(step.log.cut.clone().map(TierEffect::AbandonCut));
                ended
            }
            Ok(None) => TierUpload::begin_tail(step, &mut self.stored),
            next => next,
        };
        self.continue_tail(step, next)
    }

    fn continue_tail(
        &mut self,
        step: &mut LeaderStep<'_>,
        next: NextPhase<(TierUpload, UploadPhase)>,
    ) -> Option<LeaderPhase> {
        if let Ok(Some((upload, phase))) = next {
            return Some(LeaderPhase::Upload(upload, phase));
        }
        step.effects.push(TierEffect::Release(TierPermit::Write));
        self.record(Activity::Upload, next.map(drop), step.effects);
        // The garbage may have the last copy of lost records.
        if !self.audits.lost.is_empty() {
            return None;
        }
        SweepPhase::begin(step, &mut self.sweeps).map(LeaderPhase::Sweep)
    }

    fn record(
        &mut self,
        activity: Activity,
        result: Result<(), ApiError>,
        effects: &mut Vec<TierEffect>,
    ) {
        effects.push(match result {
            Err(error) if !is_partition_changed(&error) => {
                self.has_failed = true;
                TierEffect::ReportError { activity, error }
            }
            _ => TierEffect::ClearError(activity),
        });
    }
}
