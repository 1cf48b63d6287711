//! Where the end of a log was at earlier times. It tells approximately when a record was written,
//! without reading it.

use std::time::Duration;

use ottla_model::{Instant, Offset};

/// The most samples. Old ones are further apart, so they reach back as far as the broker has
/// looked.
const SAMPLES_MAX: usize = 32;

/// The ends of one log, ascending in time and offset.
#[derive(Debug, Default)]
pub struct EndHistory(Vec<(Instant, Offset)>);

impl EndHistory {
    /// The last known end.
    pub fn end(&self) -> Option<Offset> {
        self.0.last().map(|(_, end)| *end)
    }

    /// Whether the record at this offset was there before the first look.
    pub fn began_behind(&self, offset: Offset) -> bool {
        self.0.first().is_some_and(|(_, end)| offset < *end)
    }

    pub fn note(&mut self, now: Instant, end: Offset) {
        // A log that lost its end begins anew.
        if self.end().is_some_and(|last| end < last) {
            self.0.clear();
        }
        // The first and the last time at one end are enough.
        if let [.., (_, before), last] = self.0.as_mut_slice()
            && *before == end
            && last.1 == end
        {
            last.0 = now;
            return;
        }
        if self.0.len() == SAMPLES_MAX {
            self.thin_out(now);
        }
        self.0.push((now, end));
    }

    /// Removes the sample whose neighbours are closest, in proportion to its age.
    fn thin_out(&mut self, now: Instant) {
        let gap = |at: &usize| {
            let gap = self.0[at + 1].0.since(self.0[at - 1].0);
            gap.as_secs_f64() / now.since(self.0[*at].0).as_secs_f64().max(1e-3)
        };
        let inner = 1..self.0.len() - 1;
        if let Some(at) = inner.min_by(|a, b| gap(a).total_cmp(&gap(b))) {
            self.0.remove(at);
        }
    }

    /// For how long the record at this offset has been there. It was written between two samples,
    /// so the time in between is estimated. Zero if the log had not reached it; the time since the
    /// first sample if it was there by then.
    pub fn age(&self, offset: Offset, now: Instant) -> Duration {
        let after = self.0.partition_point(|(_, end)| *end <= offset);
        let Some((reached, above)) = self.0.get(after).copied() else {
            return Duration::ZERO;
        };
        let Some((before, below)) = after.checked_sub(1).and_then(|at| self.0.get(at)).copied()
        else {
            return now.since(reached);
        };
        let part = (offset - below) as f64 / (above - below) as f64;
        now.since(before)
            .saturating_sub(reached.since(before).mul_f64(part))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + SECOND * u32::try_from(seconds).unwrap()
    }

    #[test]
    fn a_record_is_as_old_as_the_log_has_been_longer() {
        let mut ends = EndHistory::default();
        for (seconds, end) in [(10, 100), (20, 100), (30, 100), (40, 200)] {
            ends.note(at(seconds), Offset(end));
        }
        assert_eq!(ends.end(), Some(Offset(200)));
        // Written at 30 at the earliest, and half way through.
        assert_eq!(ends.age(Offset(100), at(50)), 20 * SECOND);
        assert_eq!(ends.age(Offset(150), at(50)), 15 * SECOND);
        assert_eq!(ends.age(Offset(200), at(50)), Duration::ZERO);
        // It was there before the first look.
        assert_eq!(ends.age(Offset(7), at(50)), 40 * SECOND);
        assert!(ends.began_behind(Offset(99)) && !ends.began_behind(Offset(100)));
    }

    #[test]
    fn a_log_that_was_cut_begins_anew() {
        let mut ends = EndHistory::default();
        ends.note(at(1), Offset(100));
        ends.note(at(2), Offset(50));
        assert_eq!(ends.age(Offset(10), at(5)), 3 * SECOND);
    }

    #[test]
    fn a_long_history_takes_little_room_and_stays_about_right() {
        let mut ends = EndHistory::default();
        for second in 0..100_000 {
            ends.note(at(second), Offset(second as i64 * 10));
        }
        assert!(ends.0.len() <= SAMPLES_MAX);
        for age in [100, 5_000, 90_000] {
            let offset = Offset((100_000 - age) * 10);
            let told = ends.age(offset, at(100_000)).as_secs_f64();
            assert!((told / age as f64 - 1.0).abs() < 0.2, "{told} for {age}");
        }
    }
}
