//! When each record is due, fixed before the first one is sent. Pure.
//!
//! Latency counts from this time, not from when the record was sent. A stall therefore shows in
//! every record that it delayed, and there is no coordinated omission.

use std::time::Duration;

/// The times at which the records of one writer are due, since the start of the run.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Schedule {
    /// Records per second of all writers together.
    rate: f64,
    /// The number of writers that share the rate, and the index of this one.
    writers: u32,
    writer: u32,
}

impl Schedule {
    /// The share of one of several writers: every n-th record.
    ///
    /// # Panics
    /// If the rate is not positive, or the index of the writer is out of range.
    pub fn new(rate: f64, writers: u32, writer: u32) -> Schedule {
        assert!(rate > 0.0 && rate.is_finite(), "a rate of {rate}");
        assert!(writer < writers, "writer {writer} of {writers}");
        Schedule {
            rate,
            writers,
            writer,
        }
    }

    /// When this writer's record with this number is due.
    pub fn due(&self, number: u64) -> Duration {
        let overall = number * u64::from(self.writers) + u64::from(self.writer);
        Duration::from_secs_f64(overall as f64 / self.rate)
    }

    /// The number of this writer's records that are due by then in a run of this length. The end is
    /// exclusive, so that the total is the rate times the length.
    pub fn due_within(&self, elapsed: Duration, length: Duration) -> u64 {
        self.due_by(elapsed.min(length.saturating_sub(Duration::from_nanos(1))))
    }

    /// The number of this writer's records that are due by then.
    fn due_by(&self, elapsed: Duration) -> u64 {
        let overall = elapsed.as_secs_f64() * self.rate - f64::from(self.writer);
        if overall < 0.0 {
            return 0;
        }
        let mut count = (overall / f64::from(self.writers)) as u64;
        // Division rounds; the exact times decide.
        while count > 0 && self.due(count - 1) > elapsed {
            count -= 1;
        }
        while self.due(count) <= elapsed {
            count += 1;
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_evenly_spaced_from_the_first_moment_on() {
        let schedule = Schedule::new(1_000.0, 1, 0);
        assert_eq!(schedule.due(0), Duration::ZERO);
        assert_eq!(schedule.due(1), Duration::from_millis(1));
        assert_eq!(schedule.due_by(Duration::ZERO), 1);
        assert_eq!(schedule.due_by(Duration::from_micros(999)), 1);
        assert_eq!(schedule.due_by(Duration::from_secs(1)), 1_001);
    }

    #[test]
    fn a_stall_does_not_move_what_was_due() {
        // A load that is two seconds late still owes all their records.
        let schedule = Schedule::new(500.0, 1, 0);
        assert_eq!(schedule.due_by(Duration::from_secs(2)), 1_001);
        assert_eq!(schedule.due(500), Duration::from_secs(1));
    }

    #[test]
    fn a_run_sends_its_rate_times_its_length() {
        let schedule = Schedule::new(1_000.0, 1, 0);
        let length = Duration::from_secs(3);
        assert_eq!(schedule.due_within(Duration::from_secs(1), length), 1_001);
        assert_eq!(schedule.due_within(length, length), 3_000);
        assert_eq!(schedule.due_within(Duration::MAX, length), 3_000);
    }

    #[test]
    fn writers_share_the_rate_without_gap_or_overlap() {
        let writers = 3;
        let mut moments: Vec<Duration> = (0..writers)
            .flat_map(|writer| {
                let schedule = Schedule::new(300.0, writers, writer);
                (0..10).map(move |number| schedule.due(number))
            })
            .collect();
        moments.sort();
        let all = Schedule::new(300.0, 1, 0);
        let expected: Vec<Duration> = (0..30).map(|number| all.due(number)).collect();
        assert_eq!(moments, expected);
    }

    #[test]
    fn what_is_due_by_a_moment_agrees_with_when_it_is_due() {
        for rate in [0.3, 7.0, 1_234.5, 1_000_000.0] {
            let schedule = Schedule::new(rate, 4, 2);
            for milliseconds in [0, 1, 3, 250, 1_000, 9_999] {
                let elapsed = Duration::from_millis(milliseconds);
                let count = schedule.due_by(elapsed);
                assert!(schedule.due(count) > elapsed, "{rate} {milliseconds}");
                if count > 0 {
                    assert!(schedule.due(count - 1) <= elapsed, "{rate} {milliseconds}");
                }
            }
        }
    }
}
