//! The resident memory of the time series. The only test of its process, so that no other counts.

#![cfg(target_os = "linux")]

use std::time::Duration;

use ottla_broker_core::groups::Name;
use ottla_broker_core::timeseries::{
    Deletions, GROUP_NAME_BYTES_MAX, GroupSample, LagSample, RETENTION, Sample, Selection,
    TimeSeries,
};
use ottla_model::TopicId;

const MIB: f64 = 1024.0 * 1024.0;

fn resident_mib() -> f64 {
    let status = std::fs::read_to_string("/proc/self/smaps_rollup").expect("procfs");
    let line = status.lines().find_map(|it| it.strip_prefix("Anonymous:"));
    let kib = line.and_then(|it| it.trim().strip_suffix(" kB")?.parse::<f64>().ok());
    kib.expect("the anonymous memory") * 1024.0 / MIB
}

struct Nothing;

impl Deletions for Nothing {
    fn is_topic_deleted(&self, _: TopicId) -> bool {
        false
    }

    fn is_group_deleted(&self, _: &Name) -> bool {
        false
    }
}

/// Adds topics, and for each a group with the longest name, up to `count`.
fn grow(sample: &mut Sample, count: usize) {
    for number in sample.topics.len()..count {
        let topic = TopicId::from_random((number as u128) << 96);
        sample.topics.entry(topic).or_default().disk_bytes = 1 << 20;
        let lag = LagSample {
            topic,
            partitions: 1,
            offsets: 0,
            lag: Some((0, Duration::ZERO)),
        };
        let name = Name::from(format!("{number:<GROUP_NAME_BYTES_MAX$}"));
        sample.groups.entry(name).or_default().topics.push(lag);
    }
}

/// Changes every metric of every topic and group.
fn work(sample: &mut Sample, round: u64) {
    for topic in sample.topics.values_mut() {
        let counters = &mut topic.counters;
        counters.records_in += 1_000 * round;
        counters.bytes_in += 100_000 * round;
        counters.bytes_out += 200_000 * round;
        counters.produce_micros += 50_000 * round;
        counters.produce_buckets = [100 * round as u32; _];
        topic.disk_bytes += 1 << 20;
        (topic.events.leader_election, topic.events.reassignment) = (true, true);
    }
    for GroupSample { epoch, topics } in sample.groups.values_mut() {
        *epoch += 1;
        topics[0].offsets += 1_000;
        topics[0].lag = Some((round as i64, Duration::from_secs(round)));
    }
}

#[test]
fn a_day_of_5000_topics_and_groups_takes_at_most_32_mib() {
    // The sample counts, too: the series share its names, and a broker has one while it samples.
    let before = resident_mib();
    let mut sample = Sample::default();
    grow(&mut sample, 5_000);
    let mut now = RETENTION * 20_000;
    let mut series = TimeSeries::new(now, std::array::from_fn(|at| (at + 1) as f32));
    let mut record = |series: &mut TimeSeries, sample: &Sample, seconds| {
        now += Duration::from_secs(seconds);
        series.record(now, sample, &Nothing);
    };
    for _ in 0..3 {
        record(&mut series, &sample, 5);
    }
    let idle = resident_mib() - before;

    // More than 24 hours, with a sample in every slot of every tier.
    let pauses = [(900, 97), (60, 61), (5, 61)];
    let pauses = pauses.iter().flat_map(|(it, count)| vec![*it; *count]);
    for (round, seconds) in (1..).zip(pauses) {
        work(&mut sample, round);
        record(&mut series, &sample, seconds);
    }
    let busy = resident_mib() - before;
    let (last, _) = sample.topics.last_key_value().expect("topics");
    for range in [300, 3_600, 86_400].map(Duration::from_secs) {
        let reading = series.read(&Selection {
            range,
            uses_total: false,
            traffic_of: &|id| id == *last,
            lag_of: &|_| true,
            lag_in: &|id| id == *last,
        });
        assert_eq!(reading.values.len(), 10);
        let mut values = reading.values.values().flatten();
        assert!(values.all(|it| *it > Some(0.0)), "{reading:?}");
    }

    // Four times as many add only the few series up to the limits.
    grow(&mut sample, 20_000);
    let larger_sample = resident_mib() - before - busy;
    for round in 300..303 {
        work(&mut sample, round);
        record(&mut series, &sample, 5);
    }
    let full = resident_mib() - before - larger_sample;
    println!("idle {idle:.1} MiB, busy {busy:.1} MiB, at the limits {full:.1} MiB");
    assert!(series.is_full_of_topics() && series.drops_groups());
    assert!(idle <= 10.0 && busy <= 32.0 && full <= 32.0);
}
