//! Whether the appends of a broker's producers take longer than usual, from samples of all its
//! replication streams. Refills and consumers that catch up slow down while they do.

use std::mem::take;
use std::time::Duration;

use ottla_broker_core::catch_up::{CatchUpPace, Writes};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long after an append producers still count as writing.
pub(super) const QUIET: Duration = Duration::from_millis(100);
/// The samples of this period are averaged.
const WINDOW: Duration = Duration::from_millis(250);
/// Producers count as delayed when their appends take this many times as long as usual.
const DELAYED: f64 = 1.5;
/// The weights of one window in the usual latency, which falls in seconds and rises in minutes.
const FALLING_WEIGHT: f64 = 1.0 / 8.0;
const RISING_WEIGHT: f64 = 1.0 / 256.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Producers {
    Quiet,
    Writing,
    Delayed,
}

#[derive(Debug, Default)]
pub struct ProducerLatency(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// In seconds.
    usual: Option<f64>,
    is_delayed: bool,
    last_sample: Option<Instant>,
    window: Window,
    catch_up: CatchUpPace,
}

#[derive(Debug, Default)]
struct Window {
    began: Option<Instant>,
    sum: Duration,
    count: u32,
    bytes: usize,
    has_fast_refill: bool,
}

impl ProducerLatency {
    /// A follower took so long to sync an append.
    pub(super) fn sample(&self, took: Duration, now: Instant) {
        let mut state = self.0.lock();
        state.last_sample = Some(now);
        state.window.sum += took;
        state.window.count += 1;
        if now < *state.window.began.get_or_insert(now) + WINDOW {
            return;
        }
        let window = take(&mut state.window);
        state.window.began = Some(now);
        let mean = (window.sum / window.count).as_secs_f64();
        let usual = state.usual.unwrap_or(mean);
        let weight = match () {
            () if mean < usual => FALLING_WEIGHT,
            () if window.has_fast_refill => 0.0,
            () => RISING_WEIGHT,
        };
        state.usual = Some(usual + (mean - usual) * weight);
        state.is_delayed = mean > usual * DELAYED;
        state.catch_up.end_window(&Writes {
            period: window.began.map_or(WINDOW, |it| now - it),
            bytes: window.bytes,
            samples: window.count,
            latency: mean,
        });
    }

    /// Producers have sent so many bytes.
    pub fn note_produced(&self, bytes: usize) {
        let window = &mut self.0.lock().window;
        window.bytes = window.bytes.saturating_add(bytes);
    }

    /// Until when a response with so many bytes from segments waits, for the sake of producers.
    pub fn pause_catch_up(&self, bytes: usize, now: Instant) -> Option<Instant> {
        if self.producers(now) == Producers::Quiet {
            return None;
        }
        Some(now + self.0.lock().catch_up.pause(bytes)?)
    }

    /// A refill runs faster than it has to, so a delay is not usual. One that lasts at the slowest
    /// pace has another cause, such as more load.
    pub(super) fn note_fast_refill(&self) {
        self.0.lock().window.has_fast_refill = true;
    }

    pub(super) fn producers(&self, now: Instant) -> Producers {
        let state = self.0.lock();
        match state.last_sample.is_some_and(|at| now <= at + QUIET) {
            false => Producers::Quiet,
            true if state.is_delayed => Producers::Delayed,
            true => Producers::Writing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_becomes_usual_only_if_no_refill_causes_it() {
        let (latency, mut now) = (ProducerLatency::default(), Instant::now());
        assert_eq!(latency.producers(now), Producers::Quiet);
        let mut after = |seconds: u32, latency_ms: u64, has_fast_refill: bool| {
            for _ in 0..seconds * 4 {
                if has_fast_refill {
                    latency.note_fast_refill();
                }
                now += WINDOW;
                latency.sample(Duration::from_millis(latency_ms), now);
            }
            latency.producers(now)
        };
        // A burst is soon forgotten.
        assert_eq!(after(10, 200, false), Producers::Writing);
        assert_eq!(after(15, 10, false), Producers::Writing);
        assert_eq!(after(10, 14, true), Producers::Writing);
        assert_eq!(after(3_600, 20, true), Producers::Delayed);
        assert_eq!(after(10, 20, false), Producers::Delayed);
        assert_eq!(after(60, 20, false), Producers::Writing);
        assert_eq!(latency.producers(now + QUIET * 2), Producers::Quiet);
    }
}
