//! When a group will have caught up, if the trend of its lag in the last minute holds. Pure.

use serde::Serialize;

use crate::timeseries::{Metric, TimeSeries};

/// The samples of a minute.
const WINDOW: usize = 12;
/// The fewest samples that make a trend.
const TREND_MIN: usize = 3;
/// After so many samples without a commit, a group is stalled. Clients commit every five seconds
/// by default.
const STALL_MIN: usize = 3;
/// A group keeps up if its lag is at most what it consumes in so many seconds.
const KEEPS_UP_SECONDS: f64 = 10.0;

#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum CatchUp {
    CaughtUp,
    /// The lag is no more than what arrives between two commits.
    KeepingUp,
    /// The lag shrinks at this rate.
    CatchingUp {
        in_ms: i64,
        records_per_second: f64,
    },
    /// It consumes, but the lag has no trend.
    Steady,
    /// The lag grows at this rate.
    FallingBehind {
        records_per_second: f64,
    },
    /// Its offsets have not advanced for at least so long.
    Stalled {
        for_ms: i64,
    },
    /// There are too few recent samples.
    Unknown,
}

/// The estimate for a group that is `lag` records behind now. `recent` has steps of five seconds.
pub fn estimate(lag: i64, recent: &TimeSeries) -> CatchUp {
    if lag <= 0 {
        return CatchUp::CaughtUp;
    }
    let lags = recent.values(Metric::LagRecords).iter();
    let steps = lags.zip(recent.values(Metric::RecordsCommittedPerSecond));
    // The newest first, up to a gap. The last step may still lack the coordinator's sample.
    let mut steps = steps.rev().map(|(lag, rate)| lag.zip(*rate)).peekable();
    steps.next_if(Option::is_none);
    let mut samples: Vec<(f64, f64)> = steps.map_while(|it| it).collect();

    let is_stuck = |(lag, rate): &(f64, f64)| *lag > 0.0 && *rate == 0.0;
    let stuck = samples.iter().take_while(|it| is_stuck(it)).count();
    let pause = usual_pause(&samples);
    let stall_min = STALL_MIN.max(pause + 2);
    if stuck >= stall_min {
        let for_ms = (stuck as i64 - 1) * recent.step_ms;
        return CatchUp::Stalled { for_ms };
    }
    // What came before the end of a stall, or before the backlog, says nothing of the trend.
    let stall = (samples.windows(stall_min)).position(|it| it.iter().all(is_stuck));
    let idle = samples.iter().position(|it| *it == (0.0, 0.0));
    let ends = [
        stall.map(|it| it + 1),
        idle,
        Some(WINDOW.max(2 * (pause + 1))),
    ];
    samples.truncate(ends.into_iter().flatten().min().unwrap_or(WINDOW));
    if samples.len() < TREND_MIN {
        return CatchUp::Unknown;
    }
    let consumed = samples.iter().map(|(_, rate)| rate).sum::<f64>() / samples.len() as f64;
    let lags: Vec<f64> = samples.iter().rev().map(|(lag, _)| *lag).collect();
    let growth = slope(&lags).map(|it| it * 1e3 / recent.step_ms as f64);
    let between_commits = (pause + 2) as f64 * recent.step_ms as f64 / 1e3;
    match growth {
        _ if lag as f64 <= consumed * KEEPS_UP_SECONDS.max(between_commits) => CatchUp::KeepingUp,
        Some(growth) if growth < 0.0 => CatchUp::CatchingUp {
            in_ms: (lag as f64 / -growth * 1e3) as i64,
            records_per_second: -growth,
        },
        Some(records_per_second) => CatchUp::FallingBehind { records_per_second },
        None => CatchUp::Steady,
    }
}

/// How many samples the group lets pass between commits: the shorter of its last two pauses.
fn usual_pause(newest_first: &[(f64, f64)]) -> usize {
    let pauses: Vec<_> = newest_first.split(|(_, rate)| *rate > 0.0).collect();
    match pauses[..] {
        // The first is in progress, and the start of the last is unknown.
        [_, last, before, _, ..] => last.len().min(before.len()),
        _ => 0,
    }
}

/// The least-squares slope for each step, if it exceeds twice its standard error.
fn slope(values: &[f64]) -> Option<f64> {
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    let centred = || {
        let points = values.iter().enumerate();
        points.map(|(at, value)| (at as f64 - (count - 1.0) / 2.0, value - mean))
    };
    let spread: f64 = centred().map(|(x, _)| x * x).sum();
    let slope = centred().map(|(x, y)| x * y).sum::<f64>() / spread;
    let residuals: f64 = centred().map(|(x, y)| (y - slope * x).powi(2)).sum();
    let error = (residuals / (count - 2.0) / spread).sqrt();
    (slope.abs() > 2.0 * error).then_some(slope)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples are the lag and the records committed per second, the oldest first.
    fn check(lag: i64, samples: &[(u32, u32)], expected: CatchUp) {
        let value = |it: u32| Some(f64::from(it));
        let (lags, rates) = samples.iter().map(|it| (value(it.0), value(it.1))).unzip();
        let recent = TimeSeries {
            step_ms: 5_000,
            steps: samples.len(),
            series: [
                (Metric::LagRecords, lags),
                (Metric::RecordsCommittedPerSecond, rates),
            ]
            .into(),
            ..TimeSeries::default()
        };
        assert_eq!(estimate(lag, &recent), expected, "{samples:?}");
    }

    const IN_A_MINUTE: CatchUp = CatchUp::CatchingUp {
        in_ms: 60_000,
        records_per_second: 100.0,
    };

    #[test]
    fn the_estimate_goes_by_how_fast_the_lag_shrinks_not_by_how_fast_the_group_reads() {
        let samples = [(7_000, 300), (6_500, 300), (6_000, 300)];
        check(6_000, &samples, IN_A_MINUTE);
    }

    #[test]
    fn the_time_before_a_backlog_or_the_end_of_a_stall_does_not_count() {
        let stall = [(1_000, 0), (3_000, 0), (5_000, 0), (7_000, 0)];
        let samples = [&stall[..], &[(6_500, 500), (6_000, 500)]].concat();
        check(6_000, &samples, IN_A_MINUTE);
        let samples = [(0, 0), (0, 0), (7_000, 100), (6_500, 100), (6_000, 100)];
        check(6_000, &samples, IN_A_MINUTE);
    }

    #[test]
    fn a_group_that_does_not_gain_gets_no_time() {
        let stalled = CatchUp::Stalled { for_ms: 10_000 };
        check(9, &[(0, 0), (0, 0), (3, 0), (6, 0), (9, 0)], stalled);
        let losing = CatchUp::FallingBehind {
            records_per_second: 20.0,
        };
        check(900, &[(700, 5), (800, 5), (900, 5)], losing);
        let noise = [(900, 5), (950, 5), (870, 5), (940, 5), (890, 5)];
        check(900, &noise, CatchUp::Steady);
        check(900, &[(900, 5); 4], CatchUp::Steady);
    }

    #[test]
    fn the_lag_between_two_commits_is_no_backlog() {
        let samples = [(100, 100), (300, 100), (500, 100)];
        check(500, &samples, CatchUp::KeepingUp);
        check(0, &samples, CatchUp::CaughtUp);
    }

    #[test]
    fn a_group_that_commits_every_30_seconds_is_stalled_only_after_longer() {
        let samples = |since_commit: u32| {
            let period = (0..6).map(|at| (at * 500, if at == 0 { 600 } else { 0 }));
            let regular = period.cycle().take(19);
            Vec::from_iter(regular.chain((1..=since_commit).map(|at| (at * 500, 0))))
        };
        for since_commit in 1..=5 {
            let lag = i64::from(since_commit) * 500;
            check(lag, &samples(since_commit), CatchUp::KeepingUp);
        }
        check(3_500, &samples(7), CatchUp::Stalled { for_ms: 30_000 });
    }

    #[test]
    fn few_samples_make_no_estimate() {
        check(5, &[], CatchUp::Unknown);
        check(5, &[(0, 0), (0, 0), (0, 0), (5, 0)], CatchUp::Unknown);
    }
}
