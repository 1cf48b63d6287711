//! The series of one topic, and of one group in one topic: from counters to rates.

use std::time::Duration;

use super::ring::{Column, Cursor, Flags, Rollup};
use super::{LATENCY_BUCKETS, LagSample, Metric, TopicSample, TrafficCounters};

/// Metrics that are sampled together.
#[derive(Debug, Clone)]
pub struct Series<const N: usize> {
    metrics: &'static [Metric; N],
    /// The slots that have values.
    pub present: Flags,
    columns: [Column; N],
}

impl<const N: usize> Series<N> {
    fn new(metrics: &'static [Metric; N]) -> Series<N> {
        Series {
            metrics,
            present: Flags::default(),
            columns: metrics.map(|metric| Column::new(metric.rollup(), 0.0)),
        }
    }

    fn record(&mut self, cursor: &Cursor, values: Option<[f32; N]>) {
        let is_first = self.present.is_empty();
        self.present.record_last(cursor, values.is_some());
        for (at, column) in self.columns.iter_mut().enumerate() {
            let rollup = self.metrics[at].rollup();
            match values {
                Some(values) => {
                    if is_first && rollup == Rollup::Last {
                        *column = Column::new(rollup, values[at]);
                    }
                    column.record(cursor, rollup, values[at]);
                }
                None if rollup == Rollup::Last => {}
                None => column.record(cursor, rollup, 0.0),
            }
        }
    }

    pub fn columns(&self) -> impl Iterator<Item = (Metric, &Column)> {
        self.metrics.iter().copied().zip(&self.columns)
    }
}

/// A topic on one broker, or all of them.
#[derive(Debug, Clone)]
pub struct TopicSeries {
    pub series: Series<7>,
    pub leader_elections: Flags,
    pub reassignments: Flags,
    previous: TrafficCounters,
}

impl Default for TopicSeries {
    fn default() -> TopicSeries {
        TopicSeries {
            series: Series::new(&Metric::OF_TOPICS),
            leader_elections: Flags::default(),
            reassignments: Flags::default(),
            previous: TrafficCounters::default(),
        }
    }
}

impl TopicSeries {
    pub fn record(
        &mut self,
        cursor: &Cursor,
        elapsed: Duration,
        bounds_ms: &[f32; LATENCY_BUCKETS],
        sample: &TopicSample,
    ) {
        let (now, before) = (&sample.counters, &self.previous);
        let seconds = elapsed.as_secs_f32();
        let rate = |now: u64, before: u64| now.saturating_sub(before) as f32 / seconds;
        let mut requests = [0; LATENCY_BUCKETS];
        for (at, count) in requests.iter_mut().enumerate() {
            *count = now.produce_buckets[at].wrapping_sub(before.produce_buckets[at]);
        }
        let values = [
            rate(now.records_in, before.records_in),
            rate(now.bytes_in, before.bytes_in),
            rate(now.bytes_out, before.bytes_out),
            requests[LATENCY_BUCKETS - 1] as f32 / seconds,
            rate(now.produce_micros, before.produce_micros),
            p99(bounds_ms, &requests),
            sample.disk_bytes as f32,
        ];
        self.series.record(cursor, Some(values));
        (self.leader_elections).record_any(cursor, sample.events.leader_election);
        (self.reassignments).record_any(cursor, sample.events.reassignment);
        self.previous = sample.counters;
    }
}

/// The 99th percentile of a cumulative histogram, interpolated within its bucket.
fn p99(bounds: &[f32; LATENCY_BUCKETS], counts: &[u32; LATENCY_BUCKETS]) -> f32 {
    let rank = counts[LATENCY_BUCKETS - 1] as f32 * 0.99;
    let (mut lower, mut below) = (0.0, 0.0);
    for (upper, count) in bounds.iter().zip(counts) {
        let count = *count as f32;
        if rank == 0.0 || upper.is_infinite() {
            break;
        }
        if count >= rank {
            return lower + (upper - lower) * (rank - below) / (count - below);
        }
        (lower, below) = (*upper, count);
    }
    lower
}

/// A group in one topic.
#[derive(Debug, Clone)]
pub struct LagSeries {
    pub series: Series<3>,
    /// The number of partitions and the sum of their offsets, if the last sample had them.
    previous: Option<(u32, i64)>,
}

impl Default for LagSeries {
    fn default() -> LagSeries {
        LagSeries {
            series: Series::new(&Metric::OF_GROUPS),
            previous: None,
        }
    }
}

impl LagSeries {
    pub fn record(&mut self, cursor: &Cursor, elapsed: Duration, sample: Option<&LagSample>) {
        // The offset of a further partition is no progress.
        let consumed = match (self.previous, sample) {
            (Some((partitions, offsets)), Some(now)) if partitions == now.partitions => {
                now.offsets.wrapping_sub(offsets).max(0) as f32 / elapsed.as_secs_f32()
            }
            _ => 0.0,
        };
        let lag = sample.and_then(|it| it.lag);
        let values = lag.map(|(records, age)| [records as f32, age.as_secs_f32(), consumed]);
        self.series.record(cursor, values);
        self.previous = sample.map(|it| (it.partitions, it.offsets));
    }
}
