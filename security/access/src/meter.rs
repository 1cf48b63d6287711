//! How much of a quota is used up, and how long whoever used more has to pause. Pure: the time is
//! an argument.

use std::time::Duration;

use crate::quota::{Limit, LimitKey};

/// The longest pause. With a quota that is far too low for its requests, clients would take a
/// longer one for a failure.
pub const PAUSE_MAX: Duration = Duration::from_secs(30);

impl LimitKey {
    /// The time over which the use is averaged: so much of it may be used at once.
    pub const fn window(self) -> Duration {
        match self {
            // Kafka's default of `controller.quota.window.num`, for scripts that create many
            // topics.
            LimitKey::ControllerMutationRate => Duration::from_secs(11),
            _ => Duration::from_secs(1),
        }
    }

    /// What may be used at once.
    pub fn burst(self, limit: Limit) -> f64 {
        limit.value() * self.window().as_secs_f64()
    }
}

/// What was used of a quota. The use sinks by the limit each second. Above the window's share, its
/// payer pauses until it has sunk there.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Meter {
    used: f64,
    /// When `used` was right.
    at: Duration,
    /// When nothing is left of it.
    idle_at: Duration,
}

impl Meter {
    fn used_at(&self, now: Duration, limit: Limit) -> f64 {
        let passed = now.saturating_sub(self.at).as_secs_f64();
        (self.used - passed * limit.value()).max(0.0)
    }

    /// How long the payer has to pause.
    pub fn pause(&self, now: Duration, key: LimitKey, limit: Limit) -> Duration {
        let over = self.used_at(now, limit) - key.burst(limit);
        seconds(over / limit.value())
    }

    /// Adds use, and returns how long the payer has to pause. A negative amount gives back what was
    /// not used after all.
    pub fn add(&mut self, now: Duration, key: LimitKey, limit: Limit, amount: f64) -> Duration {
        let most = key.burst(limit) + limit.value() * PAUSE_MAX.as_secs_f64();
        self.used = (self.used_at(now, limit) + amount).clamp(0.0, most);
        self.at = now.max(self.at);
        self.idle_at = self.at + seconds(self.used / limit.value());
        self.pause(self.at, key, limit)
    }

    /// Whether a new meter would say the same.
    pub fn is_idle(&self, now: Duration) -> bool {
        now >= self.idle_at
    }
}

/// Zero for less. Limits may be so low that the time has no other bound.
fn seconds(count: f64) -> Duration {
    let longest = Duration::from_secs(u64::from(u32::MAX));
    Duration::try_from_secs_f64(count.max(0.0)).map_or(longest, |it| it.min(longest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const KEY: LimitKey = LimitKey::ProducerByteRate;

    fn limit(value: f64) -> Limit {
        Limit::new(value).unwrap()
    }

    /// Requests as a time after the previous one may be sent, and an amount.
    fn requests() -> impl Strategy<Value = Vec<(u64, f64)>> {
        proptest::collection::vec((0..3_000_u64, 0.0..2_000.0), 1..60)
    }

    proptest! {
        /// Whoever keeps the pauses gets no more than the limit, besides one window and the last
        /// request, between any two requests.
        #[test]
        fn use_stays_within_the_limit(requests in requests(), rate in 100.0..5_000.0) {
            let (mut meter, limit) = (Meter::default(), limit(rate));
            let mut now = Duration::ZERO;
            let mut sent: Vec<(Duration, f64)> = Vec::new();
            for (gap, amount) in requests {
                now += Duration::from_millis(gap);
                sent.push((now, amount));
                now += meter.add(now, KEY, limit, amount);
            }
            for (first, (from, _)) in sent.iter().enumerate() {
                let mut total = 0.0;
                for (to, amount) in &sent[first..] {
                    let allowed = rate * (*to - *from).as_secs_f64() + KEY.burst(limit);
                    prop_assert!(total <= allowed + 1e-3, "{total} > {allowed}");
                    total += amount;
                }
            }
        }

        /// Whoever always has something to send gets the limit, not less.
        #[test]
        fn a_busy_payer_gets_its_limit(amounts in proptest::collection::vec(1.0..9_000.0, 20..99)) {
            let (mut meter, limit) = (Meter::default(), limit(1_000.0));
            let (mut now, mut total) = (Duration::ZERO, 0.0);
            for amount in amounts {
                total += amount;
                now += meter.add(now, KEY, limit, amount);
            }
            let allowed = 1_000.0 * now.as_secs_f64() + KEY.burst(limit);
            prop_assert!(total >= allowed - 1e-3 || now.is_zero(), "{total} < {allowed}");
        }

        #[test]
        fn whoever_uses_less_than_the_limit_never_pauses(requests in requests()) {
            let (mut meter, limit) = (Meter::default(), limit(1_000.0));
            let mut now = Duration::ZERO;
            for (gap, amount) in requests {
                let gap = gap.min(KEY.window().as_millis() as u64);
                now += Duration::from_millis(gap);
                let amount = amount.min(gap as f64);
                prop_assert_eq!(meter.add(now, KEY, limit, amount), Duration::ZERO);
            }
        }

        /// So idle payers can be forgotten.
        #[test]
        fn an_idle_meter_is_like_a_new_one(requests in requests(), amount in 0.0..9_000.0) {
            let (mut meter, limit) = (Meter::default(), limit(700.0));
            let mut now = Duration::from_secs(1);
            for (gap, amount) in requests {
                now += Duration::from_millis(gap);
                meter.add(now, KEY, limit, amount);
            }
            now += Duration::from_secs(32);
            prop_assert!(meter.is_idle(now));
            let pause = meter.add(now, KEY, limit, amount);
            prop_assert_eq!(pause, Meter::default().add(now, KEY, limit, amount));
        }
    }

    #[test]
    fn a_pause_ends_sooner_when_the_limit_is_raised() {
        let mut meter = Meter::default();
        let now = Duration::from_secs(5);
        assert_eq!(meter.add(now, KEY, limit(10.0), 110.0).as_secs(), 10);
        assert_eq!(meter.pause(now, KEY, limit(100.0)).as_millis(), 100);
    }

    #[test]
    fn no_request_makes_its_payer_pause_longer_than_the_longest_pause() {
        let mut meter = Meter::default();
        for _ in 0..3 {
            assert_eq!(meter.add(Duration::ZERO, KEY, limit(1e-9), 1e12), PAUSE_MAX);
        }
    }

    #[test]
    fn what_is_given_back_does_not_count() {
        let mut meter = Meter::default();
        let (key, limit) = (LimitKey::ControllerMutationRate, limit(1.0));
        assert_eq!(meter.add(Duration::ZERO, key, limit, 13.0).as_secs(), 2);
        assert_eq!(meter.add(Duration::ZERO, key, limit, -13.0), Duration::ZERO);
        assert!(meter.is_idle(Duration::ZERO));
    }
}
