//! The wait between retries, for clients, cores and shells alike. There is no jitter, because one
//! retry serves many partitions at once.

use std::time::Duration;

const DOUBLINGS_MAX: u32 = 16;

/// A wait that doubles with each failure, between two bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    attempts: u32,
}

impl Backoff {
    pub const fn new(min: Duration, max: Duration) -> Backoff {
        Backoff {
            min,
            max,
            attempts: 0,
        }
    }

    /// Counts a failure and returns the wait before the next attempt.
    pub fn on_failure(&mut self) -> Duration {
        let factor = 1u32 << self.attempts.min(DOUBLINGS_MAX);
        self.attempts = self.attempts.saturating_add(1);
        self.min.saturating_mul(factor).min(self.max)
    }

    /// The next failure waits for the upper bound.
    pub fn saturate(&mut self) {
        self.attempts = self.attempts.max(DOUBLINGS_MAX);
    }

    /// The next failure waits for the lower bound again.
    pub fn on_success(&mut self) {
        self.attempts = 0;
    }

    /// The failures since the last success.
    pub fn attempts(&self) -> u32 {
        self.attempts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_the_bound_and_start_over_after_a_success() {
        let ms = Duration::from_millis;
        let mut backoff = Backoff::new(ms(20), ms(100));
        let waits: Vec<_> = (0..5).map(|_| backoff.on_failure()).collect();
        assert_eq!(waits, [ms(20), ms(40), ms(80), ms(100), ms(100)]);
        backoff.on_success();
        assert_eq!(backoff.on_failure(), ms(20));
        backoff.saturate();
        assert_eq!(backoff.on_failure(), ms(100));
    }
}
