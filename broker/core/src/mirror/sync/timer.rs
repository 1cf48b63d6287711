//! When one kind of round runs: one round at a time, with a pause between two rounds.

use std::time::Duration;

use ottla_model::Instant;

/// The shortest pause between two rounds.
const PAUSE_MIN: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RoundTimer {
    Waiting {
        earliest: Instant,
        due: Instant,
    },
    Running {
        /// Whether the next round follows after the shortest pause.
        is_hurried: bool,
        /// Whether the broker has lost its turn since the round began. The result is dropped then.
        is_stale: bool,
    },
}

impl RoundTimer {
    pub const DUE: RoundTimer = RoundTimer::Waiting {
        earliest: Instant::ZERO,
        due: Instant::ZERO,
    };

    /// `None` while a round runs.
    pub fn due(self) -> Option<Instant> {
        match self {
            RoundTimer::Waiting { due, .. } => Some(due),
            RoundTimer::Running { .. } => None,
        }
    }

    /// Whether a round of the current turn runs.
    pub fn is_current(self) -> bool {
        matches!(
            self,
            RoundTimer::Running {
                is_stale: false,
                ..
            }
        )
    }

    /// Starts a round if one is due.
    pub fn maybe_start(&mut self, now: Instant) -> bool {
        let is_due = self.due().is_some_and(|due| due <= now);
        if is_due {
            *self = RoundTimer::Running {
                is_hurried: false,
                is_stale: false,
            };
        }
        is_due
    }

    /// Ends the round that runs. The next round is due after `pause`.
    pub fn finish(&mut self, now: Instant, pause: Duration) {
        if let RoundTimer::Running { is_hurried, .. } = *self {
            let pause = if is_hurried { Duration::ZERO } else { pause };
            *self = RoundTimer::Waiting {
                earliest: now + PAUSE_MIN,
                due: now + pause.max(PAUSE_MIN),
            };
        }
    }

    /// Cuts the pause before the next round to the shortest.
    pub fn hurry(&mut self) {
        match self {
            RoundTimer::Waiting { earliest, due } => *due = *earliest,
            RoundTimer::Running { is_hurried, .. } => *is_hurried = true,
        }
    }

    /// The next turn begins with a round.
    pub fn on_turn_lost(&mut self) {
        self.hurry();
        if let RoundTimer::Running { is_stale, .. } = self {
            *is_stale = true;
        }
    }
}
