//! The round for group offsets. It gathers the leaders' progress, records checkpoints, cancels
//! abandoned promotions, and copies the offsets if they are due.
//!
//! Offsets are cut down to the end of the copy. So a topic that has just caught up gets its offsets
//! at once, and is *settled* afterwards.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::limits::METADATA_RECORDS_PER_REQUEST_MAX;
use ottla_model::mirror::{Findings, MirrorState, Transition};
use ottla_model::{Instant, TimestampMs, TopicId};

use super::{MirrorSync, MirrorSyncEffect, RETRY_PAUSE, SyncTurn};
use crate::mirror::{CopiedGroups, Lag, MirrorProgress, MirrorTopicView, MirrorView};

/// How often the progress is gathered while a topic is not settled.
const CATCH_UP_POLL: Duration = Duration::from_millis(500);
/// Longer than any call: the broker that began the promotion is gone.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(130);
/// The shortest time between two checkpoints of a topic.
const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct OffsetsRound {
    /// The metadata at the round's start. The leaders' reports reflect it, but may predate later
    /// metadata: a report from before a resume must not end that resume's `accepts_loss`.
    mirror: Arc<MirrorView>,
    stage: OffsetsStage,
}

#[derive(Debug)]
enum OffsetsStage {
    Gathering,
    Recording {
        progress: MirrorProgress,
        unsent: Vec<(TopicId, Transition)>,
    },
    Copying {
        caught_up: BTreeSet<TopicId>,
    },
}

impl OffsetsRound {
    pub fn new(mirror: Arc<MirrorView>) -> OffsetsRound {
        let stage = OffsetsStage::Gathering;
        OffsetsRound { mirror, stage }
    }

    pub fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        if let OffsetsStage::Copying { caught_up } = &self.stage {
            for id in caught_up {
                let state = self.mirror.topics.get(id).map(MirrorTopicView::state);
                assert_eq!(
                    state,
                    Some(MirrorState::Mirroring),
                    "topic {id} is about to settle"
                );
            }
        }
    }
}

impl MirrorSync {
    pub(super) fn on_progress(
        &mut self,
        now: Instant,
        progress: MirrorProgress,
        wall_ms: TimestampMs,
        effects: &mut Vec<MirrorSyncEffect>,
    ) {
        self.end_stale_offsets_round(now);
        let Some(OffsetsRound {
            mirror,
            stage: OffsetsStage::Gathering,
        }) = &self.offsets_round
        else {
            return;
        };
        let mirror = Arc::clone(mirror);
        let checkpoints = mirror
            .topics_in(MirrorState::Mirroring)
            .filter_map(|topic| {
                let synced_at = due_checkpoint(topic, &progress, now, wall_ms)?;
                Some((topic.id, Transition::Synced(synced_at)))
            });
        let mut unsent: Vec<_> = checkpoints.collect();
        unsent.extend(self.cancel_abandoned_promotions(now));
        let stage = OffsetsStage::Recording { progress, unsent };
        self.offsets_round = Some(OffsetsRound { mirror, stage });
        self.on_transitions_recorded(now, effects);
    }

    /// Sends the next transitions. After the last, copies the offsets if they are due.
    pub(super) fn on_transitions_recorded(
        &mut self,
        now: Instant,
        effects: &mut Vec<MirrorSyncEffect>,
    ) {
        self.end_stale_offsets_round(now);
        let (Some(turn), Some(round)) = (&mut self.turn, &mut self.offsets_round) else {
            return;
        };
        let OffsetsStage::Recording { progress, unsent } = &mut round.stage else {
            return;
        };
        if !unsent.is_empty() {
            let count = unsent.len().min(METADATA_RECORDS_PER_REQUEST_MAX);
            return effects.push(MirrorSyncEffect::RecordTransitions(
                unsent.drain(..count).collect(),
            ));
        }
        let mirroring = || round.mirror.topics_in(MirrorState::Mirroring);
        let caught_up = mirroring().filter(|topic| progress.has_caught_up(topic));
        let caught_up: BTreeSet<_> = caught_up.map(|topic| topic.id).collect();
        let interval = round.mirror.config.offsets_interval;
        let is_due = (turn.offsets_copied_at).is_none_or(|at| now.since(at) >= interval);
        if !is_due && caught_up.is_subset(&turn.settled) {
            return self.finish_offsets_round(now);
        }
        turn.offsets_copied_at = Some(now);
        let topics: Vec<_> = mirroring().map(|topic| topic.id).collect();
        let progress = std::mem::take(progress);
        round.stage = OffsetsStage::Copying { caught_up };
        match topics.is_empty() {
            true => self.on_offsets_copied(now, &CopiedGroups::default()),
            false => effects.push(MirrorSyncEffect::CopyOffsets { topics, progress }),
        }
    }

    pub(super) fn on_offsets_copied(&mut self, now: Instant, copied: &CopiedGroups) {
        self.end_stale_offsets_round(now);
        let (Some(turn), Some(round)) = (&mut self.turn, &mut self.offsets_round) else {
            return;
        };
        let OffsetsStage::Copying { caught_up } = &mut round.stage else {
            return;
        };
        turn.group_findings = match copied.errors.first() {
            Some(error) => Findings::problem(format!("cannot copy group offsets: {error}")),
            None => {
                turn.settled = std::mem::take(caught_up);
                Findings::default()
            }
        };
        turn.group_findings.notes.extend(copied.active_here_note());
        self.finish_offsets_round(now);
    }

    /// A round of an earlier turn ends with the answer that it waits for.
    fn end_stale_offsets_round(&mut self, now: Instant) {
        if !self.offsets_timer.is_current() {
            self.finish_offsets_round(now);
        }
    }

    fn finish_offsets_round(&mut self, now: Instant) {
        let pause = match (&self.turn, self.offsets_round.take()) {
            (Some(turn), Some(round)) => pause_after(turn, &round.mirror, now),
            _ => Duration::ZERO,
        };
        self.offsets_timer.finish(now, pause);
    }

    /// The transitions for the promotions that no broker is left to finish.
    fn cancel_abandoned_promotions(&mut self, now: Instant) -> Vec<(TopicId, Transition)> {
        let mirror = self.turn.iter().map(|turn| &turn.mirror);
        for topic in mirror.flat_map(|mirror| mirror.topics_in(MirrorState::Promoting)) {
            self.promoting_since.entry(topic.id).or_insert(now);
        }
        let promoting = self.promoting_since.iter();
        let abandoned = promoting.filter(|(_, since)| now.since(**since) > PROMOTION_TIMEOUT);
        abandoned
            .map(|(id, _)| (*id, Transition::CancelPromotion))
            .collect()
    }
}

fn pause_after(turn: &SyncTurn, mirror: &MirrorView, now: Instant) -> Duration {
    let interval = mirror.config.offsets_interval;
    let mirroring = mirror.topics_in(MirrorState::Mirroring);
    let findings = turn.findings(mirroring.map(|topic| topic.id));
    match (findings.lacks_offsets, findings.problems.is_empty()) {
        (false, _) => {
            (turn.offsets_copied_at).map_or(Duration::ZERO, |at| (at + interval).since(now))
        }
        (true, true) => interval.min(CATCH_UP_POLL),
        (true, false) => interval.min(RETRY_PAUSE),
    }
}

/// The time at which a topic was last in sync, if the metadata is to record it. A new leader of a
/// compacted topic needs that time to tell whether tombstones were missed. A checkpoint also ends
/// `accepts_loss`.
fn due_checkpoint(
    topic: &MirrorTopicView,
    progress: &MirrorProgress,
    now: Instant,
    wall_ms: TimestampMs,
) -> Option<TimestampMs> {
    if !progress.has_caught_up(topic) {
        return None;
    }
    let copies = topic
        .partitions()
        .filter_map(|id| progress.partitions.get(&id));
    let age = Lag::of(copies)
        .age?
        .checked_add(now.since(progress.asked_at))?;
    let synced_at = wall_ms
        .0
        .checked_sub(i64::try_from(age.as_millis()).ok()?)?;
    let gain_ms = u64::try_from(synced_at.checked_sub(topic.mirrored.synced_at.0)?).ok()?;
    let interval = (topic.tombstone_limit).map(|limit| (limit / 4).max(CHECKPOINT_INTERVAL_MIN));
    let is_due = interval.is_some_and(|interval| Duration::from_millis(gain_ms) >= interval);
    (is_due || topic.mirrored.accepts_loss).then_some(TimestampMs(synced_at))
}
