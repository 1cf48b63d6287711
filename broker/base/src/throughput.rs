//! How much clients write and read now: the average of the last seconds.

use std::collections::VecDeque;

use ottla_model::Instant;
use parking_lot::Mutex;

use super::traffic::TrafficCounts;

/// The average is over so many periods between two notes.
const PERIODS: usize = 5;

/// The counters at the last few moments.
#[derive(Debug, Default)]
pub struct Throughput(Mutex<VecDeque<(Instant, TrafficCounts)>>);

/// Records and bytes in a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PerSecond {
    pub records_in: u64,
    pub bytes_in: u64,
    pub records_out: u64,
    pub bytes_out: u64,
}

impl Throughput {
    /// Called once in a while, with all that was counted until now.
    pub fn note(&self, now: Instant, counts: TrafficCounts) {
        let mut noted = self.0.lock();
        noted.push_back((now, counts));
        while noted.len() > PERIODS + 1 {
            noted.pop_front();
        }
    }

    pub fn now(&self) -> PerSecond {
        let noted = self.0.lock();
        let (Some((began, first)), Some((ended, last))) = (noted.front(), noted.back()) else {
            return PerSecond::default();
        };
        let seconds = ended.since(*began).as_secs_f64();
        // A topic may turn out to be internal, so the counters may fall once.
        let rate = |first: u64, last: u64| match last.saturating_sub(first) {
            0 => 0,
            count => (count as f64 / seconds).round() as u64,
        };
        PerSecond {
            records_in: rate(first.records_in, last.records_in),
            bytes_in: rate(first.bytes_in, last.bytes_in),
            records_out: rate(first.records_out, last.records_out),
            bytes_out: rate(first.bytes_out, last.bytes_out),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_throughput_is_the_average_of_the_last_seconds() {
        let throughput = Throughput::default();
        assert_eq!(throughput.now(), PerSecond::default());
        let mut counts = TrafficCounts::default();
        let mut pass = |second: u64, records| {
            counts.records_in += records;
            counts.bytes_out += 2 * records;
            throughput.note(Instant::ZERO + Duration::from_secs(second), counts);
            throughput.now()
        };
        assert_eq!(pass(0, 5_000).records_in, 0);
        let now = pass(1, 100);
        assert_eq!(
            (now.records_in, now.bytes_out, now.records_out),
            (100, 200, 0)
        );
        // A period was missed.
        assert_eq!(pass(4, 100).records_in, 50);
        for second in 5..=9 {
            pass(second, 10);
        }
        assert_eq!(pass(10, 10).records_in, 10);
    }
}
