//! The pace of consumers that catch up.
//!
//! Their responses wait while the broker's producers are slower than without such consumers. The
//! limit for each consumer is at least twice what all producers write.

use std::time::Duration;

/// Consumers slow down when appends take this many times as long as their baseline.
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

/// After so many windows, consumers read at their slowest for one window, to renew the baseline.
const WINDOWS_PER_PROBE: u32 = 40;

#[derive(Debug, Default)]
pub struct CatchUpPace {
    rate: Option<f64>,
    /// The rate in a window that measures the baseline.
    slowest: Option<f64>,
    /// The latency of appends while consumers read little or nothing, in seconds.
    baseline: Option<f64>,
    windows_since_baseline: u32,
    read_in_window: usize,
}

/// What the producers did in a period.
#[derive(Debug)]
pub struct Writes {
    pub period: Duration,
    pub bytes: usize,
    pub samples: u32,
    /// The mean latency of appends, in seconds.
    pub latency: f64,
}

impl CatchUpPace {
    /// How long a response with so many bytes from segments waits.
    pub fn pause(&mut self, bytes: usize) -> Option<Duration> {
        self.read_in_window = self.read_in_window.saturating_add(bytes);
        Some(Duration::from_secs_f64(bytes as f64 / self.slowest.or(self.rate)?).min(PAUSE_MAX))
    }

    pub fn end_window(&mut self, writes: &Writes) {
        if writes.samples < SAMPLES_MIN {
            *self = CatchUpPace::default();
            return;
        }
        let per_second = |bytes: usize| bytes as f64 / writes.period.as_secs_f64();
        let read = per_second(std::mem::take(&mut self.read_in_window));
        let least = RATE_MIN.max(2.0 * per_second(writes.bytes));
        self.windows_since_baseline += 1;
        if read <= RATE_MIN || self.slowest.is_some() {
            // Smooths noise, but follows a change of the load at once.
            let similar = self
                .baseline
                .filter(|it| (0.5..2.0).contains(&(it / writes.latency)));
            self.baseline =
                Some(similar.map_or(writes.latency, |it| it + (writes.latency - it) / 4.0));
            self.windows_since_baseline = 0;
        }
        let is_delayed = self
            .baseline
            .is_some_and(|it| writes.latency > it * SLOWDOWN_MAX);
        let rate = match read > RATE_MIN && is_delayed {
            true => Some(self.rate.unwrap_or(read.min(RATE_MAX)) * DECREASE),
            false => self.rate.map(|it| it * INCREASE),
        };
        let probes = self.baseline.is_none() || self.windows_since_baseline >= WINDOWS_PER_PROBE;
        self.slowest = (probes || rate.is_some_and(|it| it <= least)).then_some(least);
        self.rate = rate.map(|it| it.max(least)).filter(|it| *it < RATE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a consumer of up to 500 MB/s reads on average in a minute. `latency` depends on that
    /// rate.
    fn read_rate(
        pace: &mut CatchUpPace,
        written: usize,
        samples: u32,
        latency: fn(f64) -> f64,
    ) -> f64 {
        let rates = (0..240).map(|_| {
            let rate = pace
                .pause(1_000_000)
                .map_or(500.0, |it| it.as_secs_f64().recip().min(500.0));
            pace.pause((rate * 250_000.0) as usize);
            pace.end_window(&Writes {
                period: Duration::from_millis(250),
                bytes: written * 250_000,
                samples,
                latency: latency(rate),
            });
            rate
        });
        rates.sum::<f64>() / 240.0
    }

    #[test]
    fn consumers_yield_only_to_producers_that_they_delay() {
        let pace = &mut CatchUpPace::default();
        let contended: fn(f64) -> f64 = |rate| 1.0 + rate / 500.0;
        assert!(read_rate(pace, 1, 100, |_| 1.0) > 450.0);
        assert!(
            read_rate(pace, 1, 100, |_| 50.0) > 400.0,
            "the load has grown"
        );
        read_rate(pace, 1, 100, contended);
        assert!((50.0..100.0).contains(&read_rate(pace, 1, 100, contended)));
        assert!(read_rate(pace, 100, 100, contended) >= 200.0);
        assert!(read_rate(pace, 1, 3, contended) > 490.0);
    }
}
