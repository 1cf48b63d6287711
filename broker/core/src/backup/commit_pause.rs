//! One broker's pause of transaction commits for a restore point. The broker answers once the
//! markers of earlier commits are written, and resumes by itself if nobody tells it to.

use std::time::Duration;

use ottla_model::Instant;
use ottla_model::error::ApiError;

use super::refusal;

/// Commits go on after this time, whatever has become of the point.
const PAUSE_MAX: Duration = Duration::from_secs(2);
const MARKERS_TIMEOUT: Duration = Duration::from_secs(1);
const MARKERS_CHECK_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PauseInput {
    Tick,
    MarkersChecked { are_written: bool },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PauseEffect {
    /// Asks whether all committed transactions have their markers: `MarkersChecked`, at once.
    CheckMarkers,
    Reply(Result<(), ApiError>),
    /// Has no effect on coordinators that have resumed, or are paused for another attempt.
    ResumeCommits,
}

#[derive(Debug)]
pub struct CommitPause {
    began: Instant,
    phase: PausePhase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PausePhase {
    AwaitingMarkers { check_at: Instant },
    Replied,
    Resumed,
}

impl CommitPause {
    /// The coordinators have just paused their commits.
    pub fn new(now: Instant) -> CommitPause {
        CommitPause {
            began: now,
            phase: PausePhase::AwaitingMarkers { check_at: now },
        }
    }

    pub fn step(&mut self, now: Instant, input: PauseInput, effects: &mut Vec<PauseEffect>) {
        let is_due = self.next_deadline().is_some_and(|deadline| deadline <= now);
        match (self.phase, input) {
            (PausePhase::AwaitingMarkers { .. }, PauseInput::Tick) if is_due => {
                effects.push(PauseEffect::CheckMarkers);
            }
            (PausePhase::AwaitingMarkers { .. }, PauseInput::MarkersChecked { are_written }) => {
                self.phase = self.on_markers_checked(now, are_written, effects);
            }
            (PausePhase::Replied, PauseInput::Tick) if is_due => {
                effects.push(PauseEffect::ResumeCommits);
                self.phase = PausePhase::Resumed;
            }
            _ => {}
        }
        self.check_invariants();
    }

    /// `None` once commits are resumed.
    pub fn next_deadline(&self) -> Option<Instant> {
        match self.phase {
            PausePhase::AwaitingMarkers { check_at } => Some(check_at),
            PausePhase::Replied => Some(self.began + PAUSE_MAX),
            PausePhase::Resumed => None,
        }
    }

    /// No wait ends later than the longest pause.
    pub fn check_invariants(&self) {
        let deadline = self.next_deadline();
        assert!(deadline <= Some(self.began + PAUSE_MAX), "{self:?}");
    }

    fn on_markers_checked(
        &self,
        now: Instant,
        are_written: bool,
        effects: &mut Vec<PauseEffect>,
    ) -> PausePhase {
        let reply = if are_written {
            Ok(())
        } else if now.since(self.began) > MARKERS_TIMEOUT {
            Err(refusal("a committed transaction waits for its markers"))
        } else {
            let check_at = now + MARKERS_CHECK_INTERVAL;
            return PausePhase::AwaitingMarkers { check_at };
        };
        effects.push(PauseEffect::Reply(reply));
        PausePhase::Replied
    }
}
