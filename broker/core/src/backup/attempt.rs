//! One attempt to make a restore point. The attempt counts only if, after the brokers' steps, the
//! controllers still know the leaders that took the steps.
//!
//! Invariants: while commits are paused, the attempt waits only for brokers, and it does not end. A
//! point is kept only after it is written, and earlier points are deleted only after it is kept.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use ottla_model::backup::{BackupRequest, CaptureStep, Captured, KeptPoints, PointId, RESTORING};
use ottla_model::error::ApiError;
use ottla_model::{Instant, LeaderEpoch, NodeId, TimestampMs, TopicIdPartition};

use super::broker_calls::BrokerCalls;
use super::points::retained_points;
use super::{PointEffect, PointInput, PointMetadata, PointPartition, refusal};

#[derive(Debug)]
pub(super) struct PointAttempt {
    id: u64,
    /// The point has everything that was acknowledged before this time.
    time: TimestampMs,
    phase: AttemptPhase,
    brokers: Vec<NodeId>,
    /// The cluster's points in the store when the attempt began.
    stored: BTreeSet<PointId>,
    /// The leader epochs in which the brokers took their steps.
    epochs: BTreeMap<TopicIdPartition, LeaderEpoch>,
    /// The groups' offsets, and later the uploaded partitions.
    captured: Captured,
    /// Whether the point goes on without partitions of users' topics that have no steady leader.
    skips_offline: bool,
    skipped: BTreeSet<TopicIdPartition>,
    are_commits_paused: bool,
    written: Option<PointId>,
    committed: Option<KeptPoints>,
}

/// In the order in which an attempt passes them. [`KeptPoints`] are those that stay if the attempt
/// succeeds; their newest is the attempt's point.
#[derive(Debug, Default)]
enum AttemptPhase {
    #[default]
    ReadingCluster,
    /// No commit is paused while the store is away.
    ListingPoints,
    Checking(BrokerCalls),
    /// Pauses commits, reads the groups' offsets, and cuts the logs.
    Capturing(BrokerCalls),
    /// Follows also after a failure of `Capturing`.
    Resuming {
        calls: BrokerCalls,
        failure: Option<ApiError>,
    },
    Beginning,
    CheckingLeaders,
    Uploading(BrokerCalls, KeptPoints),
    /// Follows the cuts, so that the copy has the schemas of all their records.
    SavingSchemas(KeptPoints),
    Writing(KeptPoints),
    Keeping(KeptPoints),
    Pruning(KeptPoints),
    Ended(Result<PointId, ApiError>),
}

type NextAttemptPhase = Result<AttemptPhase, ApiError>;

impl PointAttempt {
    pub fn begin(
        id: u64,
        time: TimestampMs,
        skips_offline: bool,
        effects: &mut Vec<PointEffect>,
    ) -> PointAttempt {
        effects.push(PointEffect::ReadCluster);
        PointAttempt {
            id,
            time,
            phase: AttemptPhase::ReadingCluster,
            brokers: Vec::new(),
            stored: BTreeSet::new(),
            epochs: BTreeMap::new(),
            captured: Captured::default(),
            skips_offline,
            skipped: BTreeSet::new(),
            are_commits_paused: false,
            written: None,
            committed: None,
        }
    }

    pub fn step(&mut self, now: Instant, input: PointInput, effects: &mut Vec<PointEffect>) {
        let next = match (mem::take(&mut self.phase), input) {
            (mut phase, input @ (PointInput::Tick | PointInput::Captured { .. })) => {
                if let Some(calls) = phase.calls_mut() {
                    calls.on_input(now, input, effects);
                }
                self.await_brokers(phase, effects)
            }
            (phase, input) => self.on_result(phase, input, effects),
        };
        self.phase = next.unwrap_or_else(|error| AttemptPhase::Ended(Err(error)));
        self.check_invariants();
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        match &self.phase {
            AttemptPhase::Checking(calls)
            | AttemptPhase::Capturing(calls)
            | AttemptPhase::Resuming { calls, .. }
            | AttemptPhase::Uploading(calls, _) => calls.next_deadline(),
            _ => None,
        }
    }

    /// `None` until the attempt has ended.
    pub fn outcome(&self) -> Option<Result<PointId, ApiError>> {
        match &self.phase {
            AttemptPhase::Ended(outcome) => Some(outcome.clone()),
            _ => None,
        }
    }

    pub fn check_invariants(&self) {
        let is_capturing = matches!(self.phase, AttemptPhase::Capturing(_));
        assert_eq!(self.are_commits_paused, is_capturing, "{:?}", self.phase);
        match &self.phase {
            AttemptPhase::Keeping(kept) => assert_eq!(self.written, Some(kept.newest)),
            AttemptPhase::Pruning(kept) => assert_eq!(self.committed, Some(*kept)),
            AttemptPhase::Ended(Ok(id)) => {
                assert_eq!(self.committed.map(|kept| kept.newest), Some(*id));
            }
            _ => {}
        }
    }

    /// Takes the result of an effect on the metadata or the store.
    fn on_result(
        &mut self,
        phase: AttemptPhase,
        input: PointInput,
        effects: &mut Vec<PointEffect>,
    ) -> NextAttemptPhase {
        match (phase, input) {
            (AttemptPhase::ReadingCluster, PointInput::Metadata(metadata)) => {
                if metadata.backup.is_restoring() {
                    return Err(refusal(RESTORING));
                }
                check_partitions(&metadata, "has no leader", &|partition| {
                    partition.has_leader || self.may_skip(partition)
                })?;
                self.brokers = metadata.active_brokers;
                effects.push(PointEffect::ListPoints);
                Ok(AttemptPhase::ListingPoints)
            }
            (AttemptPhase::ListingPoints, PointInput::PointsListed(stored)) => {
                self.stored = stored;
                let calls = self.call_brokers(CaptureStep::Check, effects);
                self.await_brokers(AttemptPhase::Checking(calls), effects)
            }
            (AttemptPhase::Beginning, PointInput::Done) => {
                effects.push(PointEffect::SnapshotMetadata);
                Ok(AttemptPhase::CheckingLeaders)
            }
            (AttemptPhase::CheckingLeaders, PointInput::Metadata(snapshot)) => {
                let kept = self.check_snapshot(&snapshot)?;
                let calls = self.call_brokers(CaptureStep::Upload, effects);
                self.await_brokers(AttemptPhase::Uploading(calls, kept), effects)
            }
            (AttemptPhase::SavingSchemas(kept), PointInput::Done) => {
                let (id, captured) = (kept.newest, mem::take(&mut self.captured));
                effects.push(PointEffect::WritePoint { id, captured });
                Ok(AttemptPhase::Writing(kept))
            }
            (AttemptPhase::Writing(kept), PointInput::Done) => {
                self.written = Some(kept.newest);
                effects.push(PointEffect::Commit(BackupRequest::KeepPoints {
                    last_begun: kept.newest,
                    kept: Some(kept),
                }));
                Ok(AttemptPhase::Keeping(kept))
            }
            (AttemptPhase::Keeping(kept), PointInput::Done) => {
                self.committed = Some(kept);
                effects.push(PointEffect::PointMade(kept.newest));
                if self
                    .stored
                    .first()
                    .is_none_or(|first| *first >= kept.oldest)
                {
                    return Ok(AttemptPhase::Ended(Ok(kept.newest)));
                }
                let before = kept.oldest.offset;
                effects.push(PointEffect::DeletePoints { before });
                Ok(AttemptPhase::Pruning(kept))
            }
            (AttemptPhase::Pruning(kept), input) => {
                effects.extend(input.into_result().err().map(PointEffect::PruningFailed));
                Ok(AttemptPhase::Ended(Ok(kept.newest)))
            }
            (_, other) => Err(other.into_error()),
        }
    }

    /// Stays in the phase until all brokers have answered.
    fn await_brokers(
        &mut self,
        mut phase: AttemptPhase,
        effects: &mut Vec<PointEffect>,
    ) -> NextAttemptPhase {
        while let Some(result) = phase.calls_mut().and_then(BrokerCalls::take_result) {
            phase = match phase {
                AttemptPhase::Checking(_) => {
                    result?;
                    AttemptPhase::Capturing(self.call_brokers(CaptureStep::PauseCommits, effects))
                }
                AttemptPhase::Capturing(calls) => self.on_captured(calls.step, result, effects),
                AttemptPhase::Resuming { failure, .. } => {
                    self.note_leaders(failure.map_or(result, Err)?.led);
                    effects.push(PointEffect::Commit(BackupRequest::BeginPoint(self.time)));
                    AttemptPhase::Beginning
                }
                AttemptPhase::Uploading(_, kept) => {
                    self.captured.partitions = result?.partitions;
                    self.captured
                        .partitions
                        .retain(|it| !self.skipped.contains(&it.id));
                    effects.push(PointEffect::SaveSchemas(kept.newest));
                    AttemptPhase::SavingSchemas(kept)
                }
                other => unreachable!("{other:?} calls no broker"),
            };
        }
        Ok(phase)
    }

    fn on_captured(
        &mut self,
        step: CaptureStep,
        result: Result<Captured, ApiError>,
        effects: &mut Vec<PointEffect>,
    ) -> AttemptPhase {
        let failure = match (step, result) {
            // A coordinator counts only if it is still paused when it is told to resume.
            (CaptureStep::PauseCommits, Ok(_)) => {
                return AttemptPhase::Capturing(
                    self.call_brokers(CaptureStep::ReadOffsets, effects),
                );
            }
            (CaptureStep::ReadOffsets, Ok(offsets)) => {
                self.note_leaders(offsets.led);
                self.captured.groups = offsets.groups;
                return AttemptPhase::Capturing(self.call_brokers(CaptureStep::CutLogs, effects));
            }
            (_, Ok(cuts)) => {
                self.note_leaders(cuts.led);
                None
            }
            (_, Err(error)) => Some(error),
        };
        let calls = self.call_brokers(CaptureStep::ResumeCommits, effects);
        AttemptPhase::Resuming { calls, failure }
    }

    fn call_brokers(&mut self, step: CaptureStep, effects: &mut Vec<PointEffect>) -> BrokerCalls {
        match step {
            CaptureStep::PauseCommits => self.are_commits_paused = true,
            CaptureStep::ResumeCommits => self.are_commits_paused = false,
            _ => {}
        }
        BrokerCalls::begin(step, self.id, &self.brokers, effects)
    }

    /// Of two brokers that believed to lead a partition, the earlier epoch counts.
    fn note_leaders(&mut self, leaders: Vec<(TopicIdPartition, LeaderEpoch)>) {
        for (id, epoch) in leaders {
            let earliest = self.epochs.entry(id).or_insert(epoch);
            *earliest = epoch.min(*earliest);
        }
    }

    fn may_skip(&self, partition: &PointPartition) -> bool {
        self.skips_offline && !partition.topic.is_internal()
    }

    /// Returns the points that stay once this point is complete.
    fn check_snapshot(&mut self, snapshot: &PointMetadata) -> Result<KeptPoints, ApiError> {
        let begun = snapshot.backup.last_begun.filter(|id| id.time == self.time);
        let newest = begun.ok_or_else(|| refusal("another broker has begun a restore point"))?;
        let is_cut = |it: &PointPartition| self.epochs.get(&it.id) == Some(&it.leader_epoch);
        check_partitions(snapshot, "has a new leader, or was too slow", &|it| {
            is_cut(it) || self.may_skip(it)
        })?;
        self.skipped = snapshot
            .partitions
            .iter()
            .filter(|it| !is_cut(it))
            .map(|it| it.id)
            .collect();
        let oldest = snapshot.backup.kept.map_or(newest, |kept| kept.oldest);
        let (all, retention) = (KeptPoints { oldest, newest }, snapshot.point_retention);
        Ok(retained_points(&self.stored, all, self.time, retention))
    }
}

impl AttemptPhase {
    fn calls_mut(&mut self) -> Option<&mut BrokerCalls> {
        match self {
            AttemptPhase::Checking(calls)
            | AttemptPhase::Capturing(calls)
            | AttemptPhase::Resuming { calls, .. }
            | AttemptPhase::Uploading(calls, _) => Some(calls),
            _ => None,
        }
    }
}

/// Fails unless a condition holds for each partition that takes part in a point.
fn check_partitions(
    metadata: &PointMetadata,
    otherwise: &str,
    holds: &dyn Fn(&PointPartition) -> bool,
) -> Result<(), ApiError> {
    match metadata
        .partitions
        .iter()
        .find(|partition| !holds(partition))
    {
        Some(PointPartition { id, topic, .. }) => {
            Err(refusal(format!("{topic}-{} {otherwise}", id.partition)))
        }
        None => Ok(()),
    }
}
