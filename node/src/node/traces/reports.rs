//! What the log says of a collector: once that it is away, and once that it is back. Pure.

use std::time::{Duration, Instant};

/// How long the log is silent after a complaint, if the collector keeps coming and going.
const SILENCE: Duration = Duration::from_secs(600);

/// A line of the log. `lost` is a number of requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    Away(String),
    Back {
        lost: u64,
    },
    /// The collector takes traces, but not as many as there are.
    Behind {
        lost: u64,
    },
}

#[derive(Debug, Default)]
pub struct Reports {
    /// The number of requests whose traces were lost since the last report.
    lost: u64,
    /// Whether the log says that the collector is away.
    is_away: bool,
    complained: Option<Instant>,
}

impl Reports {
    /// The traces of `count` requests were sent, or not. Those of `left_out` others did not fit
    /// into the queue.
    pub fn sent(
        &mut self,
        now: Instant,
        sent: Result<(), String>,
        count: u64,
        left_out: u64,
    ) -> Option<Report> {
        self.lost += left_out;
        let is_silent = self.complained.is_some_and(|last| now < last + SILENCE);
        let report = match sent {
            Err(reason) => {
                self.lost += count;
                if self.is_away || is_silent {
                    return None;
                }
                self.is_away = true;
                self.complained = Some(now);
                return Some(Report::Away(reason));
            }
            Ok(()) if self.is_away => Report::Back { lost: self.lost },
            Ok(()) if self.lost > 0 && !is_silent => {
                self.complained = Some(now);
                Report::Behind { lost: self.lost }
            }
            Ok(()) => return None,
        };
        self.is_away = false;
        self.lost = 0;
        Some(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collector_that_is_away_is_reported_once_and_so_is_its_return() {
        let mut reports = Reports::default();
        let now = Instant::now();
        let away = || Err("refused".to_owned());
        assert_eq!(reports.sent(now, Ok(()), 5, 0), None);
        let told = reports.sent(now, away(), 5, 0);
        assert_eq!(told, Some(Report::Away("refused".to_owned())));
        for _ in 0..100 {
            assert_eq!(reports.sent(now + 2 * SILENCE, away(), 1, 1), None);
        }
        let told = reports.sent(now, Ok(()), 5, 0);
        assert_eq!(told, Some(Report::Back { lost: 205 }));
        assert_eq!(reports.sent(now, Ok(()), 5, 0), None);
    }

    #[test]
    fn one_that_comes_and_goes_does_not_fill_the_log() {
        let mut reports = Reports::default();
        let begin = Instant::now();
        let mut told = 0;
        for second in 0..1_200 {
            let sent = match second % 2 {
                0 => Err("late".to_owned()),
                _ => Ok(()),
            };
            let now = begin + Duration::from_secs(second);
            told += usize::from(reports.sent(now, sent, 1, 1).is_some());
        }
        assert!((2..=4).contains(&told), "{told}");
    }

    #[test]
    fn more_traces_than_the_collector_takes_are_reported_with_their_number() {
        let mut reports = Reports::default();
        let now = Instant::now();
        assert_eq!(
            reports.sent(now, Ok(()), 1, 7),
            Some(Report::Behind { lost: 7 })
        );
        assert_eq!(reports.sent(now, Ok(()), 1, 7), None);
        let later = reports.sent(now + SILENCE, Ok(()), 1, 1);
        assert_eq!(later, Some(Report::Behind { lost: 8 }));
    }
}
