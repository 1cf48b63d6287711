//! A broker's metrics over the last 24 hours, in bounded memory: for the broker, for each topic,
//! and for each group in each topic.
//!
//! Times are durations on a monotonic clock. Slots begin at multiples of their length.

mod query;
mod ring;
mod series;

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::TopicId;

use crate::groups::Name;
pub use query::{Mark, MarkKind, Reading, Selection, Subject};
use ring::{Cursor, Flags, Rollup};
pub use ring::{RETENTION, SAMPLE_INTERVAL};
use series::{LagSeries, TopicSeries};

/// The most topics with series: 5,000 and the internal ones, with some to spare.
pub const TOPICS_MAX: usize = 5_120;
/// The most pairs of a group and a topic with series.
pub const GROUP_TOPICS_MAX: usize = 5_120;
/// Groups with longer names have no series.
pub const GROUP_NAME_BYTES_MAX: usize = 255;
/// The number of buckets in a histogram of latencies.
pub const LATENCY_BUCKETS: usize = 18;

/// What a series measures. Rates are per second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    RecordsIn,
    BytesIn,
    BytesOut,
    ProduceRequests,
    /// The sum of the latencies. Divided by the requests, it is their mean.
    ProduceMicros,
    ProduceP99Ms,
    DiskBytes,
    LagRecords,
    LagSeconds,
    RecordsCommitted,
}

impl Metric {
    const OF_TOPICS: [Metric; 7] = [
        Metric::RecordsIn,
        Metric::BytesIn,
        Metric::BytesOut,
        Metric::ProduceRequests,
        Metric::ProduceMicros,
        Metric::ProduceP99Ms,
        Metric::DiskBytes,
    ];
    const OF_GROUPS: [Metric; 3] = [
        Metric::LagRecords,
        Metric::LagSeconds,
        Metric::RecordsCommitted,
    ];

    /// Levels keep their last value, so that what moves to another broker within a slot counts
    /// once in a sum over brokers.
    fn rollup(self) -> Rollup {
        match self {
            Metric::ProduceP99Ms | Metric::LagSeconds => Rollup::Max,
            Metric::DiskBytes | Metric::LagRecords => Rollup::Last,
            _ => Rollup::Mean,
        }
    }

    /// Whether series of this metric combine to their maximum instead of their sum.
    pub fn is_maximum(self) -> bool {
        self.rollup() == Rollup::Max
    }
}

/// Counters that began at zero with the broker.
#[derive(Debug, Clone, Copy, Default)]
pub struct TrafficCounters {
    pub records_in: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub produce_micros: u64,
    /// Produce requests up to each bound of latency. They may wrap.
    pub produce_buckets: [u32; LATENCY_BUCKETS],
}

/// What happened to partitions of a topic since the previous sample.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TopicEvents {
    pub leader_election: bool,
    /// A reassignment began or ended.
    pub reassignment: bool,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct TopicSample {
    pub counters: TrafficCounters,
    pub disk_bytes: u64,
    pub events: TopicEvents,
}

/// A group's position in one topic.
#[derive(Debug, Clone, Copy)]
pub struct LagSample {
    pub topic: TopicId,
    pub partitions: u32,
    /// The wrapping sum of its offsets.
    pub offsets: i64,
    /// The unread records and the age of the oldest. `None` if the end of a partition is unknown.
    pub lag: Option<(i64, Duration)>,
}

#[derive(Debug, Clone, Default)]
pub struct GroupSample {
    pub epoch: i32,
    pub topics: Vec<LagSample>,
}

/// A broker at one moment.
#[derive(Debug, Clone, Default)]
pub struct Sample {
    pub total: TopicSample,
    /// A topic that is missing here loses its series.
    pub topics: BTreeMap<TopicId, TopicSample>,
    /// The groups that the broker coordinates.
    pub groups: BTreeMap<Name, GroupSample>,
    /// Whether it coordinates more than these.
    pub has_more_groups: bool,
}

/// What tells a deletion from a move to another broker.
pub trait Deletions {
    fn is_topic_deleted(&self, topic: TopicId) -> bool;
    fn is_group_deleted(&self, group: &Name) -> bool;
}

#[derive(Debug, Default)]
struct Group {
    /// `None` while another broker coordinates it.
    epoch: Option<i32>,
    rebalances: Flags,
    /// Sorted, and never empty.
    topics: Vec<(TopicId, LagSeries)>,
}

impl Group {
    fn find(&self, topic: TopicId) -> Result<usize, usize> {
        self.topics.binary_search_by_key(&topic, |(id, _)| *id)
    }
}

/// All series of a broker.
#[derive(Debug)]
pub struct TimeSeries {
    latency_bounds_ms: [f32; LATENCY_BUCKETS],
    sampled_at: Duration,
    cursor: Cursor,
    total: TopicSeries,
    topics: BTreeMap<TopicId, Box<TopicSeries>>,
    groups: BTreeMap<Name, Group>,
    drops_groups: bool,
}

impl TimeSeries {
    /// Begins at `now`, when all counters are zero. The last bound of latency is infinite.
    pub fn new(now: Duration, latency_bounds_ms: [f32; LATENCY_BUCKETS]) -> TimeSeries {
        TimeSeries {
            latency_bounds_ms,
            sampled_at: now,
            cursor: Cursor::default(),
            total: TopicSeries::default(),
            topics: BTreeMap::new(),
            groups: BTreeMap::new(),
            drops_groups: false,
        }
    }

    /// Records a sample for the interval that ended last. Intervals without one remain gaps.
    pub fn record(&mut self, now: Duration, sample: &Sample, deletions: &dyn Deletions) {
        if now <= self.sampled_at || !self.cursor.advance(now) {
            return;
        }
        let elapsed = now - std::mem::replace(&mut self.sampled_at, now);
        let (cursor, bounds) = (&self.cursor, &self.latency_bounds_ms);
        self.total.record(cursor, elapsed, bounds, &sample.total);
        self.topics.retain(|id, _| sample.topics.contains_key(id));
        for (id, topic) in &sample.topics {
            if self.topics.len() < TOPICS_MAX || self.topics.contains_key(id) {
                let series = self.topics.entry(*id).or_default();
                series.record(cursor, elapsed, bounds, topic);
            }
        }
        self.remove_groups(sample, deletions);
        self.add_groups(sample);
        self.record_groups(elapsed, sample);
    }

    /// Removes what was deleted, and what has had no value for the whole retention.
    fn remove_groups(&mut self, sample: &Sample, deletions: &dyn Deletions) {
        self.groups.retain(|name, group| {
            let is_deleted = match sample.groups.get(name) {
                // Only a new group of the same name has an earlier epoch.
                Some(now) => Some(now.epoch) < group.epoch,
                None => deletions.is_group_deleted(name),
            };
            let known = group.topics.len();
            group.topics.retain(|(topic, lag)| {
                !lag.series.present.is_empty() && !deletions.is_topic_deleted(*topic)
            });
            if group.topics.len() < known {
                group.topics.shrink_to_fit();
            }
            !is_deleted && !group.topics.is_empty()
        });
    }

    /// Adds series as far as there is room. A group has all its series or none, so that its lag is
    /// never understated. Groups that moved to another broker make room.
    fn add_groups(&mut self, sample: &Sample) {
        let mut used: usize = self.groups.values().map(|it| it.topics.len()).sum();
        let is_moved = |name: &&Name| !sample.groups.contains_key(*name);
        let mut moved: Vec<Name> = self.groups.keys().filter(is_moved).cloned().collect();
        self.drops_groups = sample.has_more_groups;
        for (name, now) in &sample.groups {
            let known = self.groups.get(name);
            let is_new = |topic: &TopicId| known.is_none_or(|it| it.find(*topic).is_err());
            let topics = now.topics.iter().map(|it| it.topic);
            let new: Vec<TopicId> = topics.filter(is_new).collect();
            if new.is_empty() {
                continue;
            }
            let mut remove = |name: &Name| self.groups.remove(name).map_or(0, |it| it.topics.len());
            let can_fit = name.len() <= GROUP_NAME_BYTES_MAX && new.len() <= GROUP_TOPICS_MAX;
            while can_fit
                && used + new.len() > GROUP_TOPICS_MAX
                && let Some(other) = moved.pop()
            {
                used -= remove(&other);
            }
            if !can_fit || used + new.len() > GROUP_TOPICS_MAX {
                used -= remove(name);
                self.drops_groups = true;
                continue;
            }
            used += new.len();
            let topics = &mut self.groups.entry(Name::clone(name)).or_default().topics;
            topics.reserve_exact(new.len());
            topics.extend(new.into_iter().map(|id| (id, LagSeries::default())));
            topics.sort_by_key(|(id, _)| *id);
        }
    }

    fn record_groups(&mut self, elapsed: Duration, sample: &Sample) {
        for (name, group) in &mut self.groups {
            let now = sample.groups.get(name);
            let epoch = now.map(|it| it.epoch);
            let has_rebalanced = group.epoch.is_some() && epoch > group.epoch;
            group.rebalances.record_any(&self.cursor, has_rebalanced);
            group.epoch = epoch;
            let mut lags = vec![None; group.topics.len()];
            for lag in now.iter().flat_map(|it| &it.topics) {
                if let Ok(at) = group.find(lag.topic) {
                    lags[at] = Some(lag);
                }
            }
            for ((_, series), lag) in group.topics.iter_mut().zip(lags) {
                series.record(&self.cursor, elapsed, lag);
            }
        }
    }

    pub fn has_topic(&self, topic: TopicId) -> bool {
        self.topics.contains_key(&topic)
    }

    pub fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// Whether further topics get no series.
    pub fn is_full_of_topics(&self) -> bool {
        self.topics.len() >= TOPICS_MAX
    }

    /// Whether a group of the last sample has no series because of a limit.
    pub fn drops_groups(&self) -> bool {
        self.drops_groups
    }
}

#[cfg(test)]
mod tests;
