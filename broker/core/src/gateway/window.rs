//! When a member gets its next response: just before it has finished the earlier ones. Records
//! gather in the log meanwhile, so a slow member gets large responses, and no queue of responses
//! holds up a rebalance. The member's pace is measured by its acknowledgements.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_model::Instant;

/// A response is sent when the earlier ones have at most so much work left.
const WORK_AHEAD: Duration = Duration::from_millis(200);
/// If acknowledgements are overdue, at most so much work waits behind the current response.
const WORK_QUEUED_MAX: Duration = Duration::from_secs(1);
/// At any pace, the unacknowledged records are limited to so many full responses, plus those that
/// were acknowledged within [`RECENT`].
const RESPONSES_MAX: u32 = 10;
const RECENT: Duration = Duration::from_secs(1);
/// Responses with so much work cannot have been done between two looks at the acknowledgements.
const BULK_WORK_MIN: Duration = Duration::from_millis(500);

/// How long the next response has to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    No,
    /// Unless an acknowledgement comes first.
    For(Duration),
    ForAcknowledgement,
}

impl Wait {
    /// Whether it pays to ask the coordinator for acknowledgements.
    pub fn is_long(self) -> bool {
        self > Wait::For(WORK_AHEAD / 10)
    }
}

/// The time that a member needs, if all of it goes to responses, and if all of it goes to records.
#[derive(Debug, Clone, Copy, Default)]
struct Pace {
    per_response: Duration,
    per_record: Duration,
}

impl Pace {
    const ASSUMED: Pace = Pace {
        per_response: WORK_AHEAD,
        per_record: Duration::from_millis(50),
    };

    /// From the record counts of responses that were acknowledged together. A member that
    /// acknowledges in bulk shows no pace, and may be waiting for more responses.
    fn measured(responses: &[u32], elapsed: Duration) -> Option<Pace> {
        let records: u32 = responses.iter().sum();
        let per_record = elapsed / records.max(1);
        let besides_largest = records - responses.iter().max()?;
        (per_record * besides_largest < BULK_WORK_MIN).then(|| Pace {
            per_response: elapsed / responses.len() as u32,
            per_record,
        })
    }
}

#[derive(Debug)]
pub(super) struct Window {
    response_records: u32,
    /// After so long without an acknowledgement, the pace holds no response back.
    patience: Duration,
    /// The unacknowledged responses, and their records.
    responses: u32,
    records: u32,
    /// Since when the member works on them.
    since: Instant,
    pace: Option<Pace>,
    recently_acknowledged: VecDeque<(Instant, u32)>,
}

impl Window {
    pub fn new(response_records: u32, ack_timeout: Duration) -> Window {
        Window {
            response_records,
            patience: ack_timeout / RESPONSES_MAX,
            responses: 0,
            records: 0,
            since: Instant::ZERO,
            pace: None,
            recently_acknowledged: VecDeque::new(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.responses == 0
    }

    pub fn wait(&self, now: Instant) -> Wait {
        let recent: u32 = self.recently_acknowledged.iter().map(|it| it.1).sum();
        if self.records >= RESPONSES_MAX * self.response_records + recent {
            return Wait::ForAcknowledgement;
        }
        let pace = self.pace.unwrap_or(Pace::ASSUMED);
        let work = (pace.per_response * self.responses).max(pace.per_record * self.records);
        let queued = work - work / self.responses.max(1);
        let due = match queued < WORK_QUEUED_MAX {
            true => work.saturating_sub(WORK_AHEAD).min(self.patience),
            false => self.patience,
        };
        match due.saturating_sub(now.since(self.since)) {
            Duration::ZERO => Wait::No,
            left => Wait::For(left),
        }
    }

    pub fn on_delivered(&mut self, now: Instant, records: u32) {
        if self.is_empty() {
            self.since = now;
        }
        self.responses += 1;
        self.records += records;
    }

    /// Takes the record counts of the responses that were acknowledged since the last call.
    pub fn on_acknowledged(&mut self, now: Instant, responses: &[u32]) {
        self.recently_acknowledged.retain(|it| it.0 + RECENT > now);
        if responses.is_empty() {
            return;
        }
        let records = responses.iter().sum();
        self.recently_acknowledged.push_back((now, records));
        self.responses -= responses.len() as u32;
        self.records -= records;
        let (before, elapsed) = (self.pace.unwrap_or_default(), now.since(self.since));
        // An acknowledgement that was seen late makes the next one look early.
        let smoothed = Pace::measured(responses, elapsed).map(|it| Pace {
            per_response: it.per_response.max(before.per_response / 2),
            per_record: it.per_record.max(before.per_record / 2),
        });
        (self.pace, self.since) = (Some(smoothed.unwrap_or_default()), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: u32 = 500;
    /// The broker sees acknowledgements only this often, in milliseconds.
    const LOOK_MS: u64 = 100;

    #[derive(Debug, Default)]
    struct Outcome {
        acknowledged: u64,
        /// The most records that were produced and not acknowledged, in the second half.
        lag_max: u64,
        /// The most work that the member had in hand, in milliseconds.
        work_max_ms: u64,
    }

    /// A minute of one partition. The member needs `cost_ms` for a response with so many records,
    /// and acknowledges its finished responses at the multiples of `ack_ms`.
    fn run(per_second: u64, ack_ms: u64, cost_ms: impl Fn(u32) -> u64) -> Outcome {
        let mut window = Window::new(FULL, Duration::from_secs(300));
        let (mut outcome, mut sent, mut busy_until) = (Outcome::default(), 0, 0);
        let (mut in_hand, mut unseen) = (VecDeque::<(u64, u32)>::new(), Vec::new());
        for ms in 1..=60_000 {
            let (now, produced) = (
                Instant::ZERO + Duration::from_millis(ms),
                per_second * ms / 1_000,
            );
            while let Some((_, records)) = in_hand.pop_front_if(|it| it.0 <= ms && ms % ack_ms == 0)
            {
                outcome.acknowledged += u64::from(records);
                unseen.push(records);
            }
            if ms % LOOK_MS == 0 {
                window.on_acknowledged(now, &std::mem::take(&mut unseen));
            }
            if sent < produced && window.wait(now) == Wait::No {
                let records = (produced - sent).min(FULL.into()) as u32;
                window.on_delivered(now, records);
                sent += u64::from(records);
                busy_until = ms.max(busy_until) + cost_ms(records);
                in_hand.push_back((busy_until, records));
                outcome.work_max_ms = outcome.work_max_ms.max(busy_until - ms);
            }
            if ms > 30_000 {
                outcome.lag_max = outcome.lag_max.max(produced - outcome.acknowledged);
            }
        }
        outcome
    }

    #[test]
    fn a_member_that_pays_for_each_response_stays_within_a_second() {
        for (per_second, cost_ms) in [(50, 100), (2_000, 100), (200, 20), (2_000, 130), (300, 7)] {
            let outcome = run(per_second, 1, |_| cost_ms);
            assert!(outcome.lag_max < per_second, "{cost_ms} ms: {outcome:?}");
        }
    }

    #[test]
    fn a_slow_member_with_a_backlog_has_one_response_in_hand() {
        let outcome = run(1_000_000, 1, |records| 20 * u64::from(records));
        assert!(outcome.work_max_ms < 10_500, "{outcome:?}");
        assert_eq!(outcome.acknowledged, 2_500);
    }

    #[test]
    fn a_fast_member_is_not_held_to_the_looks_at_its_acknowledgements() {
        let outcome = run(1_000_000, 1, |_| 2);
        assert!(outcome.acknowledged > 14_000_000, "{outcome:?}");
    }

    #[test]
    fn a_member_that_acknowledges_by_a_timer_keeps_up() {
        for (per_second, ack_ms) in [(10, 5_000), (800, 5_000), (4_000, 600)] {
            let outcome = run(per_second, ack_ms, |_| 0);
            let behind = per_second * 60 - outcome.acknowledged;
            assert!(behind < per_second, "{ack_ms} ms: {outcome:?}");
        }
    }

    #[test]
    fn a_member_that_waits_for_ten_full_responses_gets_them() {
        let mut window = Window::new(FULL, Duration::from_secs(300));
        window.on_delivered(Instant::ZERO, FULL);
        let later = Instant::ZERO + Duration::from_secs(30);
        for _ in 1..10 {
            assert_eq!(window.wait(later), Wait::No);
            window.on_delivered(later, FULL);
        }
        assert_eq!(window.wait(later), Wait::ForAcknowledgement);
        window.on_acknowledged(later, &[FULL; 10]);
        for _ in 0..10 {
            assert_eq!(window.wait(later), Wait::No);
            window.on_delivered(later, FULL);
        }
    }
}
