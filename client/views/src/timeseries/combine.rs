//! Combines the series of several brokers on one time axis. Pure.
//!
//! A broker says how old its newest step is, so a wrong wall clock shifts its series by less than
//! a step.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::v1::{self, TimeSeriesMetric as Wire};

use super::{Mark, MarkKind, Metric, Range, TimeSeries};
use crate::timestamp;

/// The most topics or groups that a mark names.
const NAMES_MAX: usize = 3;

type Values = Vec<Option<f64>>;

/// The response of one broker.
#[derive(Debug, Clone)]
pub struct Part {
    pub broker: i32,
    pub received_ms: i64,
    pub response: v1::DescribeTimeSeriesResponse,
}

impl Part {
    /// The number of its newest step since 1970. `None` before its first sample.
    fn newest(&self, step_ms: i64) -> Option<i64> {
        let age = i64::try_from(self.response.newest_age_ms).ok()?;
        let has_samples = self.response.sampled.contains(&true);
        has_samples.then(|| (self.received_ms - age + step_ms / 2).div_euclid(step_ms))
    }

    /// Where one of its steps is in `series`.
    fn place(&self, series: &TimeSeries, step: usize) -> Option<usize> {
        let oldest = self.newest(series.step_ms)? + 1 - self.response.sampled.len() as i64;
        let place = oldest + step as i64 - series.start_ms / series.step_ms;
        usize::try_from(place).ok().filter(|it| *it < series.steps)
    }

    fn first_sample(&self, series: &TimeSeries) -> Option<usize> {
        let sampled = self.response.sampled.iter().enumerate();
        (sampled.filter(|(_, is)| **is)).find_map(|(step, _)| self.place(series, step))
    }
}

pub fn combine(now_ms: i64, range: Range, parts: &[Part]) -> TimeSeries {
    let (length, step) = range.seconds();
    let (steps, step_ms) = ((length / step) as usize, i64::from(step) * 1_000);
    let newest: BTreeSet<i64> = parts.iter().filter_map(|it| it.newest(step_ms)).collect();
    // A step that some brokers are about to sample would show as a dip.
    let last = match newest.last() {
        Some(last) => last - i64::from(newest.contains(&(last - 1))),
        None => now_ms / step_ms,
    };
    let mut series = TimeSeries {
        start_ms: (last + 1 - steps as i64) * step_ms,
        step_ms,
        steps,
        ..TimeSeries::default()
    };
    series.series = metrics(sums(&series, parts));
    series.marks = marks(&series, parts);
    series.notes = notes(&series, parts);
    let last_start = late_starts(&series, parts).map(|(_, first)| first).max();
    drop_zeros_before(&mut series, last_start.unwrap_or(0));
    series
}

/// Where the part of a broker is missing, no traffic at the others is a gap, not an outage.
pub fn drop_zeros_before(series: &mut TimeSeries, step: usize) {
    use Metric::{BytesInPerSecond, BytesOutPerSecond, RecordsInPerSecond};
    for metric in [BytesInPerSecond, BytesOutPerSecond, RecordsInPerSecond] {
        let values = series.series.get_mut(&metric).into_iter().flatten();
        for value in values.take(step) {
            value.take_if(|it| *it == 0.0);
        }
    }
    (series.series).retain(|_, values| values.iter().any(Option::is_some));
}

/// The brokers that have started later than the others, with their first step.
fn late_starts(series: &TimeSeries, parts: &[Part]) -> impl Iterator<Item = (i32, usize)> {
    let earliest = parts.iter().filter_map(|it| it.first_sample(series)).min();
    let start = |it: &Part| (it.broker, it.first_sample(series).unwrap_or(series.steps));
    // Brokers that start together may take their first samples a step apart.
    let is_late = move |(_, first): &(i32, usize)| earliest.is_some_and(|it| *first > it + 1);
    parts.iter().map(start).filter(is_late)
}

fn sums(series: &TimeSeries, parts: &[Part]) -> BTreeMap<Wire, Values> {
    let mut sums = BTreeMap::new();
    for part in parts {
        let places = (0..part.response.sampled.len()).map(|step| part.place(series, step));
        let places: Vec<_> = places.collect();
        for of in &part.response.series {
            let sum: &mut Values = sums.entry(of.metric()).or_default();
            sum.resize(series.steps, None);
            for (value, place) in of.values.iter().zip(&places) {
                if let Some(place) = place.filter(|_| value.is_finite()) {
                    let before = sum[place].unwrap_or(0.0);
                    sum[place] = Some(match of.is_maximum {
                        true => before.max(*value),
                        false => before + value,
                    });
                }
            }
        }
    }
    sums
}

fn metrics(mut sums: BTreeMap<Wire, Values>) -> BTreeMap<Metric, Values> {
    let mut take = |metric| sums.remove(&metric).unwrap_or_default();
    let requests = take(Wire::ProduceRequests);
    // A step without requests has no latency.
    let latency = |values: Values, to_ms: fn(f64, f64) -> f64| -> Values {
        let both = values.iter().zip(&requests);
        both.map(|(value, count)| Some(to_ms((*value)?, count.filter(|it| *it > 0.0)?)))
            .collect()
    };
    let mean = latency(take(Wire::ProduceMicros), |sum, count| sum / count / 1e3);
    let p99 = latency(take(Wire::ProduceP99Ms), |ms, _| ms);
    let committed = take(Wire::RecordsCommitted);
    let mut metrics = BTreeMap::from([
        (Metric::BytesInPerSecond, take(Wire::BytesIn)),
        (Metric::BytesOutPerSecond, take(Wire::BytesOut)),
        (Metric::RecordsInPerSecond, take(Wire::RecordsIn)),
        (Metric::ProduceMeanMs, mean),
        (Metric::ProduceP99Ms, p99),
        (Metric::DiskBytes, take(Wire::DiskBytes)),
        (Metric::LagRecords, take(Wire::LagRecords)),
        (Metric::LagSeconds, take(Wire::LagSeconds)),
        (Metric::RecordsCommittedPerSecond, committed),
    ]);
    metrics.retain(|_, values| values.iter().any(Option::is_some));
    for value in metrics.values_mut().flatten().flatten() {
        *value = (*value * 1e3).round() / 1e3;
    }
    metrics
}

/// Each replica's broker reports the same election, so marks of one step and kind are merged.
fn marks(series: &TimeSeries, parts: &[Part]) -> Vec<Mark> {
    let mut merged: BTreeMap<_, (BTreeSet<&str>, bool)> = BTreeMap::new();
    for part in parts {
        for mark in &part.response.marks {
            let (kind, what) = match mark.kind() {
                v1::TimeSeriesMarkKind::LeaderElection => {
                    (MarkKind::LeaderElection, "partition leaders changed in")
                }
                v1::TimeSeriesMarkKind::Reassignment => {
                    (MarkKind::Reassignment, "a reassignment began or ended in")
                }
                v1::TimeSeriesMarkKind::Rebalance => (MarkKind::Rebalance, "rebalance of"),
                v1::TimeSeriesMarkKind::Unspecified => continue,
            };
            if let Some(step) = part.place(series, mark.step as usize) {
                let (names, has_more) = merged.entry((step, kind, what)).or_default();
                names.extend(mark.names.iter().map(String::as_str));
                *has_more |= mark.has_more_names || names.len() > NAMES_MAX;
            }
        }
    }
    let marks = merged.into_iter().filter(|(_, it)| !it.0.is_empty());
    let marks = marks.map(|((step, kind, what), (names, has_more))| {
        let names: Vec<&str> = names.into_iter().take(NAMES_MAX).collect();
        let more = if has_more { " and others" } else { "" };
        Mark {
            step,
            timestamp_ms: series.start_of(step),
            kind,
            text: format!("{what} {}{more}", names.join(", ")),
        }
    });
    marks.collect()
}

fn notes(series: &TimeSeries, parts: &[Part]) -> Vec<String> {
    let late: BTreeMap<i32, usize> = late_starts(series, parts).collect();
    let mut notes = Vec::new();
    for part in parts {
        let broker = part.broker;
        if let Some(first) = late.get(&broker) {
            let since = timestamp::show(series.start_of(*first));
            notes.push(format!(
                "The values before {since} lack broker {broker}, which has started since."
            ));
        }
        for (drops, what) in [
            (part.response.drops_topics, "topics"),
            (part.response.drops_groups, "groups"),
        ] {
            if drops {
                notes.push(format!(
                    "Broker {broker} has too many {what} to keep the series of all."
                ));
            }
        }
    }
    notes
}

/// Marks elections of controllers. One that is newer than the last sample is in the last step.
pub fn mark_elections(series: &mut TimeSeries, events: Vec<v1::HistoryEvent>) {
    for event in events.into_iter().filter(|it| it.election.is_some()) {
        let step = (event.timestamp_ms - series.start_ms).div_euclid(series.step_ms);
        if let Ok(step) = usize::try_from(step) {
            series.marks.push(Mark {
                step: step.min(series.steps - 1),
                timestamp_ms: event.timestamp_ms,
                kind: MarkKind::ControllerElection,
                text: event.text,
            });
        }
    }
    (series.marks).sort_by_key(|it| (it.step, it.kind, it.timestamp_ms));
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000_001_000;

    /// A broker whose newest step began `age_ms` ago.
    fn part(broker: i32, age_ms: u64, series: &[(Wire, &[f64])]) -> Part {
        let wire = series.iter().map(|(metric, values)| v1::TimeSeries {
            metric: (*metric).into(),
            values: values.to_vec(),
            is_maximum: *metric == Wire::ProduceP99Ms,
        });
        Part {
            broker,
            received_ms: NOW,
            response: v1::DescribeTimeSeriesResponse {
                step_ms: 5_000,
                newest_age_ms: age_ms,
                sampled: series[0].1.iter().map(|it| !it.is_nan()).collect(),
                series: wire.collect(),
                ..Default::default()
            },
        }
    }

    fn last(series: &TimeSeries, metric: Metric, count: usize) -> &[Option<f64>] {
        &series.values(metric)[series.steps - count..]
    }

    #[test]
    fn a_step_counts_once_all_brokers_have_sampled_it() {
        let parts = [
            part(1, 6_000, &[(Wire::BytesIn, &[1.0, 2.0, 3.0])]),
            part(2, 10_900, &[(Wire::BytesIn, &[10.0, 20.0])]),
        ];
        let series = combine(NOW, Range::FiveMinutes, &parts);
        let sums = last(&series, Metric::BytesInPerSecond, 3);
        assert_eq!(sums, [None, Some(11.0), Some(22.0)]);
        assert_eq!(series.start_of(series.steps - 1), NOW - 11_000);
        assert_eq!(series.notes, [""; 0]);
    }

    #[test]
    fn latency_is_weighted_by_requests_and_absent_without_any() {
        let of = |broker, requests, micros, p99| {
            let series: [(Wire, &[f64]); 3] = [
                (Wire::ProduceRequests, &[0.0, requests]),
                (Wire::ProduceMicros, &[0.0, micros]),
                (Wire::ProduceP99Ms, &[0.0, p99]),
            ];
            part(broker, 6_000, &series)
        };
        let parts = [of(1, 9.0, 9_000.0, 2.0), of(2, 1.0, 11_000.0, 12.0)];
        let series = combine(NOW, Range::FiveMinutes, &parts);
        assert_eq!(last(&series, Metric::ProduceMeanMs, 2), [None, Some(2.0)]);
        assert_eq!(last(&series, Metric::ProduceP99Ms, 2), [None, Some(12.0)]);
    }

    #[test]
    fn a_broker_that_has_restarted_or_drops_series_is_named() {
        let none = f64::NAN;
        let mut parts = [
            part(1, 6_000, &[(Wire::DiskBytes, &[1.0, 1.0, 1.0])]),
            part(2, 6_000, &[(Wire::DiskBytes, &[none, none, 1.0])]),
            part(3, NOW as u64, &[(Wire::DiskBytes, &[none])]),
        ];
        parts[0].response.drops_groups = true;
        let series = combine(NOW, Range::FiveMinutes, &parts);
        assert_eq!(last(&series, Metric::DiskBytes, 2), [Some(1.0), Some(2.0)]);
        let expected = ["1 has too many groups", "lack broker 2", "lack broker 3"];
        assert_eq!(series.notes.len(), expected.len());
        for (note, expected) in series.notes.iter().zip(expected) {
            assert!(note.contains(expected), "{note}");
        }
    }

    #[test]
    fn the_past_of_a_restarted_broker_is_a_gap_not_an_outage() {
        let none = f64::NAN;
        let parts = [
            part(1, 6_000, &[(Wire::BytesIn, &[5.0, 0.0, 0.0])]),
            part(2, 6_000, &[(Wire::BytesIn, &[none, none, 0.0])]),
        ];
        let series = combine(NOW, Range::FiveMinutes, &parts);
        let values = last(&series, Metric::BytesInPerSecond, 3);
        assert_eq!(values, [Some(5.0), None, Some(0.0)]);
    }

    #[test]
    fn an_election_that_several_brokers_report_is_one_mark() {
        let parts = [["a", "b"], ["b", "c"], ["c", "d"]].map(|names| {
            let mut part = part(1, 6_000, &[(Wire::BytesIn, &[1.0, 1.0])]);
            part.response.marks.push(v1::TimeSeriesMark {
                step: 0,
                kind: v1::TimeSeriesMarkKind::LeaderElection.into(),
                names: names.map(str::to_owned).to_vec(),
                has_more_names: false,
            });
            part
        });
        let mut series = combine(NOW, Range::FiveMinutes, &parts);
        let elected = |timestamp_ms| v1::HistoryEvent {
            timestamp_ms,
            text: "elected".to_owned(),
            election: Some(v1::ControllerElection::default()),
            ..Default::default()
        };
        mark_elections(&mut series, vec![elected(NOW), elected(NOW - 400_000)]);
        let marks: Vec<_> = series.marks.iter().map(|it| (it.step, &*it.text)).collect();
        let leaders = "partition leaders changed in a, b, c and others";
        assert_eq!(marks, [(58, leaders), (59, "elected")]);
    }

    #[test]
    fn without_a_response_there_is_still_a_time_axis() {
        let series = combine(NOW, Range::Day, &[]);
        assert_eq!((series.steps, series.series.len()), (96, 0));
        assert!(series.start_of(95) <= NOW && NOW < series.start_of(96));
    }
}
