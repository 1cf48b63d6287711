//! The latency of a node's link, from the round trips of its calls to the controllers.

use std::collections::VecDeque;
use std::time::Duration;

use super::Latency;
use crate::Instant;

/// So many calls in a row must be slow. A link that was cut for a while has one slow call.
const SAMPLES: usize = 4;

/// The calls to one controller, one at a time.
#[derive(Debug, Default)]
pub struct RoundTrips {
    call_began: Option<Instant>,
    last_ended: Option<Instant>,
    samples: VecDeque<Duration>,
}

impl RoundTrips {
    /// Returns whether a call begins, which it does this long after the last one.
    pub fn on_tick(&mut self, now: Instant, pause: Duration) -> bool {
        let is_due = self.last_ended.is_none_or(|at| at + pause <= now);
        let begins = self.call_began.is_none() && is_due;
        if begins {
            self.call_began = Some(now);
        }
        begins
    }

    pub fn on_call_ended(&mut self, now: Instant, is_answered: bool) {
        self.last_ended = Some(now);
        match self.call_began.take().filter(|_| is_answered) {
            Some(began) => self.samples.push_front(now.since(began)),
            None => self.samples.clear(),
        }
        self.samples.truncate(SAMPLES);
    }

    /// The latency to the nearest of these controllers: the others may be slow themselves. `None`
    /// if no controller answers.
    pub fn nearest<'a>(now: Instant, all: impl Iterator<Item = &'a Self>) -> Option<Latency> {
        all.filter_map(|it| it.latency(now)).reduce(|a, b| Latency {
            sustained: a.sustained.min(b.sustained),
            peak: a.peak.min(b.peak),
        })
    }

    fn latency(&self, now: Instant) -> Option<Latency> {
        let waiting = now.since(self.call_began.unwrap_or(now));
        let peak = waiting.max(*self.samples.iter().max()?);
        let fastest = self.samples.iter().copied().min();
        let sustained = fastest.filter(|_| self.samples.len() == SAMPLES);
        let sustained = sustained.unwrap_or_default();
        Some(Latency { sustained, peak })
    }
}
