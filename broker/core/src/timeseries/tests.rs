use super::*;

const MINUTES_5: Duration = Duration::from_secs(300);
const HOUR: Duration = Duration::from_secs(3_600);

fn topic(number: u128) -> TopicId {
    TopicId::from_random(number)
}

/// A broker whose state the test changes between samples.
struct Broker {
    series: TimeSeries,
    now: Duration,
    sample: Sample,
    deleted: Deleted,
}

#[derive(Default)]
struct Deleted(Vec<TopicId>, Vec<Name>);

impl Deletions for Deleted {
    fn is_topic_deleted(&self, topic: TopicId) -> bool {
        self.0.contains(&topic)
    }

    fn is_group_deleted(&self, group: &Name) -> bool {
        self.1.contains(group)
    }
}

impl Broker {
    fn new() -> Broker {
        // 1 ms, 2 ms and so on.
        let mut bounds = std::array::from_fn(|at| (at + 1) as f32);
        bounds[LATENCY_BUCKETS - 1] = f32::INFINITY;
        let now = RETENTION * 20_000;
        Broker {
            series: TimeSeries::new(now, bounds),
            now,
            sample: Sample::default(),
            deleted: Deleted::default(),
        }
    }

    fn tick(&mut self) {
        self.now += SAMPLE_INTERVAL;
        self.series.record(self.now, &self.sample, &self.deleted);
    }

    fn topic(&mut self, number: u128) -> &mut TopicSample {
        self.sample.topics.entry(topic(number)).or_default()
    }

    /// Sets a group's epoch, and its offset and lag in each topic.
    fn group(&mut self, name: &str, epoch: i32, topics: &[(u128, i64, i64)]) {
        let topics = topics.iter().map(|(number, offsets, lag)| LagSample {
            topic: topic(*number),
            partitions: 1,
            offsets: *offsets,
            lag: Some((*lag, Duration::ZERO)),
        });
        let topics = topics.collect();
        (self.sample.groups).insert(Name::from(name), GroupSample { epoch, topics });
    }

    fn read_only(&self, range: Duration, is_visible: &dyn Fn(TopicId) -> bool) -> Reading {
        self.series.read(&Selection {
            range,
            uses_total: false,
            traffic_of: is_visible,
            lag_of: &|_| true,
            lag_in: is_visible,
        })
    }

    fn last(&self, range: Duration, metric: Metric, count: usize) -> Vec<Option<f64>> {
        let mut values = self.read_only(range, &|_| true).values;
        let values = values.remove(&metric).unwrap_or_default();
        values[values.len().saturating_sub(count)..].to_vec()
    }
}

#[test]
fn counters_become_rates_and_missed_samples_gaps() {
    let mut broker = Broker::new();
    broker.topic(1).counters.bytes_in = 500;
    broker.tick();
    broker.tick();
    broker.now += SAMPLE_INTERVAL * 2;
    broker.topic(1).counters.bytes_in += 300;
    broker.tick();
    let expected = [None, Some(100.0), Some(0.0), None, None, Some(20.0)];
    assert_eq!(broker.last(MINUTES_5, Metric::BytesIn, 6), expected);
    assert_eq!(broker.last(HOUR, Metric::BytesIn, 2), [None, Some(40.0)]);
}

#[test]
fn each_tier_covers_its_range_and_forgets_what_is_older() {
    let mut broker = Broker::new();
    for tick in 0..2 * 17_280 {
        // As many records a second as quarters of an hour have passed.
        broker.topic(1).counters.records_in += 5 * (tick / 180);
        broker.topic(1).events.reassignment = tick == 1_000;
        broker.tick();
    }
    let quarters: Vec<_> = (95..192).map(|it| Some(f64::from(it))).collect();
    assert_eq!(broker.last(RETENTION, Metric::RecordsIn, 999), quarters);
    assert_eq!(
        broker.last(HOUR * 6, Metric::RecordsIn, 999),
        quarters[72..]
    );
    assert_eq!(broker.last(HOUR, Metric::RecordsIn, 999)[0], Some(187.0));
    assert!(broker.read_only(RETENTION, &|_| true).marks.is_empty());

    broker.now += RETENTION * 3;
    broker.tick();
    for range in [MINUTES_5, HOUR, RETENTION] {
        let values = broker.last(range, Metric::RecordsIn, 999);
        assert_eq!(values.iter().flatten().count(), 1);
    }
}

#[test]
fn a_spike_of_latency_and_a_mark_survive_in_coarse_tiers() {
    let mut broker = Broker::new();
    // 50 requests took up to 1 ms, and 50 between 4 and 5 ms.
    let buckets = &mut broker.topic(1).counters.produce_buckets;
    *buckets = std::array::from_fn(|at| if at < 4 { 50 } else { 100 });
    broker.topic(1).events.leader_election = true;
    broker.tick();
    broker.topic(1).events.leader_election = false;
    broker.tick();
    assert_eq!(broker.last(MINUTES_5, Metric::ProduceP99Ms, 1), [Some(0.0)]);
    let p99 = broker.last(RETENTION, Metric::ProduceP99Ms, 1)[0].unwrap();
    assert!((p99 - 4.98).abs() < 0.01, "{p99}");
    let marked = |range| broker.read_only(range, &|_| true).marks.into_keys().next();
    assert_eq!(marked(MINUTES_5), Some((59, MarkKind::LeaderElection)));
    assert_eq!(marked(RETENTION), Some((96, MarkKind::LeaderElection)));
}

#[test]
fn sums_and_marks_leave_out_hidden_topics() {
    let mut broker = Broker::new();
    broker.group("both", 1, &[(1, 0, 7), (2, 0, 1_000)]);
    broker.group("other", 1, &[(2, 0, 500)]);
    broker.tick();
    broker.group("other", 2, &[(2, 0, 500)]);
    broker.topic(1).disk_bytes = 10;
    broker.topic(2).disk_bytes = 1_000;
    broker.topic(2).events.reassignment = true;
    broker.tick();
    let seen = broker.read_only(MINUTES_5, &|id| id == topic(1));
    assert_eq!(seen.values[&Metric::DiskBytes][60], Some(10.0));
    assert_eq!(seen.values[&Metric::LagRecords][60], Some(7.0));
    assert!(seen.marks.is_empty());
    let all = broker.read_only(MINUTES_5, &|_| true);
    assert_eq!(all.values[&Metric::LagRecords][60], Some(1_507.0));
    assert_eq!(all.marks.len(), 2);
}

#[test]
fn a_group_that_moves_away_keeps_its_past_and_counts_no_more() {
    let mut broker = Broker::new();
    for (offset, lag) in [(1_000, 10), (1_050, 20)] {
        broker.group("g", 1, &[(1, offset, lag)]);
        broker.tick();
    }
    broker.sample.groups.clear();
    broker.tick();
    // The new coordinator has the value of this minute.
    assert_eq!(broker.last(HOUR, Metric::LagRecords, 1), [None]);
    broker.group("g", 5, &[(1, 9_000, 30)]);
    broker.tick();
    let lags = [Some(10.0), Some(20.0), None, Some(30.0)];
    assert_eq!(broker.last(MINUTES_5, Metric::LagRecords, 4), lags);
    let rates = [Some(0.0), Some(10.0), None, Some(0.0)];
    assert_eq!(broker.last(MINUTES_5, Metric::RecordsCommitted, 4), rates);
    assert!(broker.read_only(MINUTES_5, &|_| true).marks.is_empty());
}

#[test]
fn what_is_deleted_loses_its_series() {
    let mut broker = Broker::new();
    broker.topic(1).disk_bytes = 1;
    broker.group("of-topic", 1, &[(1, 0, 1)]);
    broker.group("deleted", 1, &[(2, 0, 10)]);
    broker.group("recreated", 9, &[(2, 0, 100)]);
    broker.tick();
    broker.sample = Sample::default();
    broker.deleted = Deleted(vec![topic(1)], vec![Name::from("deleted")]);
    broker.group("recreated", 1, &[(2, 0, 5)]);
    broker.tick();
    assert!(!broker.series.has_topic(topic(1)));
    let lags = broker.last(MINUTES_5, Metric::LagRecords, 2);
    assert_eq!(lags, [None, Some(5.0)]);
}

#[test]
fn groups_beyond_the_limit_are_dropped_whole_until_there_is_room() {
    let mut broker = Broker::new();
    let many: Vec<_> = (1..GROUP_TOPICS_MAX as u128).map(|it| (it, 0, 0)).collect();
    broker.group("a", 1, &many);
    broker.tick();
    assert!(!broker.series.drops_groups());
    broker.group("b", 1, &[(1, 0, 1), (2, 0, 1)]);
    broker.tick();
    assert!(broker.series.drops_groups() && !broker.series.has_group("b"));
    broker.sample.groups.remove("a");
    broker.tick();
    assert!(!broker.series.drops_groups() && broker.series.has_group("b"));
    let long = "g".repeat(GROUP_NAME_BYTES_MAX + 1);
    broker.group(&long, 1, &[(1, 0, 1)]);
    broker.tick();
    assert!(broker.series.drops_groups() && !broker.series.has_group(&long));
}
