//! Which producers share one schema worker, because their batches were slow to validate.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::Instant;

/// A batch is costly if it takes more than this part of its CPU budget.
const COSTLY_DIVISOR: u32 = 8;
/// A producer counts as costly for this multiple of the time that its batch took.
const PENALTY_FACTOR: u32 = 50;
const PENALTY_MAX: Duration = Duration::from_secs(60);

/// Until when a producer counts as costly, by topic and tenant.
#[derive(Debug, Default)]
pub struct CostlyProducers(BTreeMap<[String; 2], Instant>);

impl CostlyProducers {
    pub fn on_batch(
        &mut self,
        now: Instant,
        producer: &[String; 2],
        took: Duration,
        budget: Duration,
    ) {
        if took > budget / COSTLY_DIVISOR {
            self.0.retain(|_, until| *until > now);
            let until = self.0.entry(producer.clone()).or_insert(now);
            *until = (*until).max(now + (took * PENALTY_FACTOR).min(PENALTY_MAX));
        }
    }

    pub fn contains(&self, now: Instant, producer: &[String; 2]) -> bool {
        self.0.get(producer).is_some_and(|until| *until > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_penalty_grows_with_the_batch_and_ends_within_a_minute() {
        let (ms, producer) = (Duration::from_millis, ["t", "u"].map(String::from));
        let penalty_s = |took| {
            let mut costly = CostlyProducers::default();
            costly.on_batch(Instant::ZERO, &producer, ms(took), ms(800));
            (0..99)
                .filter(|it| costly.contains(Instant::ZERO + ms(it * 1_000), &producer))
                .count()
        };
        assert_eq!([100, 200, 5_000].map(penalty_s), [0, 10, 60]);
    }
}
