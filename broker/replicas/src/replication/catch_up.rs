//! The pace of consumers that catch up. Pure.
//!
//! Their responses wait while the broker's producers are slower than usual. Each consumer may
//! always read twice as fast as all producers write, so every consumer reaches the end.

use std::time::Duration;

/// Consumers slow down when appends take this many times as long as usual.
const SLOWDOWN_MAX: f64 = 1.15;
/// The range of the limit for one consumer, in bytes per second. Above it, there is no limit.
const RATE_MIN: f64 = 16e6;
const RATE_MAX: f64 = 1e9;
const INCREASE: f64 = 1.1;
const DECREASE: f64 = 0.6;
/// With fewer appends in a window, their latency limits no producer.
const SAMPLES_MIN: u32 = 25;
/// A waiting response holds memory that other consumers may need.
const PAUSE_MAX: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct CatchUpPace {
    rate: Option<f64>,
    is_slowest: bool,
    read_in_window: usize,
}

/// What the producers did in a period.
pub(super) struct Writes {
    pub period: Duration,
    pub bytes: usize,
    pub samples: u32,
    /// The latency of appends over their usual latency.
    pub slowdown: f64,
}

impl CatchUpPace {
    /// How long a response with so many bytes from segments waits.
    pub fn pause(&mut self, bytes: usize) -> Option<Duration> {
        self.read_in_window = self.read_in_window.saturating_add(bytes);
        Some(Duration::from_secs_f64(bytes as f64 / self.rate?).min(PAUSE_MAX))
    }

    /// Whether consumers have read faster than they must in this window.
    pub fn is_fast(&self) -> bool {
        self.read_in_window > 0 && !self.is_slowest
    }

    pub fn end_window(&mut self, writes: &Writes) {
        let per_second = |bytes: usize| bytes as f64 / writes.period.as_secs_f64();
        let read = per_second(std::mem::take(&mut self.read_in_window));
        let least = RATE_MIN.max(2.0 * per_second(writes.bytes));
        let rate = match self.rate {
            _ if writes.samples < SAMPLES_MIN => None,
            rate if read > 0.0 && writes.slowdown > SLOWDOWN_MAX => {
                Some(rate.unwrap_or(read.min(RATE_MAX)) * DECREASE)
            }
            rate => rate.map(|it| it * INCREASE),
        };
        self.is_slowest = rate.is_some_and(|it| it <= least);
        self.rate = rate.map(|it| it.max(least)).filter(|it| *it < RATE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1_000_000;

    /// The pause for 1 MB in milliseconds, after a minute of such windows.
    fn settled(
        pace: &mut CatchUpPace,
        megabytes: usize,
        samples: u32,
        slowdown: f64,
    ) -> Option<u128> {
        for _ in 0..60 {
            pace.pause(500 * MB);
            pace.end_window(&Writes {
                period: Duration::from_secs(1),
                bytes: megabytes * MB,
                samples,
                slowdown,
            });
        }
        pace.pause(MB).map(|it| it.as_millis())
    }

    #[test]
    fn consumers_yield_to_delayed_producers_but_stay_twice_as_fast() {
        let pace = &mut CatchUpPace::default();
        assert_eq!(settled(pace, 1, 100, 1.1), None);
        assert_eq!(settled(pace, 1, 100, 2.0), Some(62));
        assert_eq!(settled(pace, 40, 100, 2.0), Some(12));
        assert_eq!(settled(pace, 40, 100, 1.0), None);
        assert_eq!(settled(pace, 1, 3, 9.0), None);
    }
}
