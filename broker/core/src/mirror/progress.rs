//! How far a mirror is: what its leaders report, how fast it catches up, and its lag over many
//! partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::mirror::{Findings, PartitionProgress};
use ottla_model::{Instant, TopicIdPartition};

use super::MirrorTopicView;

/// Rates are measured over one to two such periods.
const PERIOD: Duration = Duration::from_secs(5);
/// A shorter time gives no rate.
const SPAN_MIN: Duration = Duration::from_secs(1);

/// What all brokers that answer report of a mirror.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MirrorProgress {
    pub asked_at: Instant,
    /// Lacks the partitions whose leader has not answered.
    pub partitions: BTreeMap<TopicIdPartition, PartitionProgress>,
    pub findings: Findings,
}

impl MirrorProgress {
    /// The report of a partition's leader, or else an error that says that there is none.
    pub fn of(&self, id: TopicIdPartition) -> PartitionProgress {
        let reported = self.partitions.get(&id).cloned();
        reported.unwrap_or_else(|| PartitionProgress {
            error: Some("it has no leader that reports".to_owned()),
            ..PartitionProgress::new(id)
        })
    }

    pub(super) fn has_caught_up(&self, topic: &MirrorTopicView) -> bool {
        let mut copies = topic.partitions().map(|id| self.partitions.get(&id));
        copies.all(|copy| copy.is_some_and(|copy| copy.has_caught_up))
    }
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Instant,
    lag: i64,
    bytes: u64,
}

/// The rates of one partition.
#[derive(Debug, Clone, Default)]
pub struct Meter {
    bytes: u64,
    /// The older one first.
    samples: Option<[Sample; 2]>,
}

impl Meter {
    /// Notes that so many bytes were copied, and the lag afterwards.
    pub fn note(&mut self, at: Instant, copied: usize, lag: i64) {
        self.bytes += copied as u64;
        let bytes = self.bytes;
        let now = Sample { at, lag, bytes };
        let samples = self.samples.get_or_insert([now; 2]);
        if at.since(samples[1].at) >= PERIOD {
            *samples = [samples[1], now];
        }
    }

    /// By how much the lag shrinks in a second, and the bytes copied in one.
    pub fn rates(&self, now: Instant, lag: i64) -> (f64, f64) {
        match self.samples {
            Some([then, _]) if now.since(then.at) >= SPAN_MIN => {
                let seconds = now.since(then.at).as_secs_f64();
                let (gain, bytes) = (then.lag - lag, self.bytes - then.bytes);
                (gain as f64 / seconds, bytes as f64 / seconds)
            }
            _ => (0.0, 0.0),
        }
    }
}

/// The lag of some partitions. What is unknown of one is unknown of all.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Lag {
    pub records: Option<i64>,
    pub age: Option<Duration>,
    pub bytes_per_second: f64,
    pub open_transactions: usize,
    gain_per_second: f64,
}

impl Lag {
    pub fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionProgress>) -> Lag {
        let none = Lag {
            records: Some(0),
            age: Some(Duration::ZERO),
            bytes_per_second: 0.0,
            open_transactions: 0,
            gain_per_second: 0.0,
        };
        partitions.into_iter().fold(none, |sum, it| Lag {
            records: (sum.records.zip(it.lag())).map(|(a, b)| a.saturating_add(b)),
            age: sum.age.zip(it.synced_age).map(|(a, b)| a.max(b)),
            bytes_per_second: sum.bytes_per_second + it.bytes_per_second,
            open_transactions: sum.open_transactions + it.open_transactions,
            gain_per_second: sum.gain_per_second + it.gain_per_second,
        })
    }

    /// When the lag will be gone, if it keeps shrinking as it does.
    pub fn time_left(&self) -> Option<Duration> {
        match self.records? {
            0 => Some(Duration::ZERO),
            records => Duration::try_from_secs_f64(records as f64 / self.gain_per_second).ok(),
        }
    }
}
