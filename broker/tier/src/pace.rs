//! Holds transfers to a rate.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// A transfer waits in steps, so that a new rate counts at once.
const STEPS_PER_SECOND: u64 = 10;

/// When the next byte may be sent.
#[derive(Default)]
pub struct Pace(Mutex<Option<Instant>>);

impl Pace {
    pub async fn admit(&self, mut bytes: u64, bytes_per_second: impl Fn() -> u64) {
        while bytes > 0 {
            let (rate, now) = (bytes_per_second(), Instant::now());
            let part = bytes.min(rate.div_ceil(STEPS_PER_SECOND));
            bytes -= part;
            let turn = {
                let mut next = self.0.lock();
                let turn = next.map_or(now, |it| it.max(now));
                *next = Some(turn + Duration::from_secs_f64(part as f64 / rate as f64));
                turn
            };
            if turn > now {
                sleep_until(turn).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn transfers_share_the_rate() {
        let (pace, began) = (Pace::default(), Instant::now());
        tokio::join!(pace.admit(3_000, || 1_000), pace.admit(2_100, || 1_000));
        assert_eq!(began.elapsed().as_secs(), 5);
    }
}
