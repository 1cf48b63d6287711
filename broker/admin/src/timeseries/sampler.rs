//! Samples the counters behind the metrics, the lag of groups, and changes of partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::traffic::TrafficCounts;
use ottla_broker_core::groups::{Groups, Name};
use ottla_broker_core::timeseries::{
    Deletions, GroupSample, LATENCY_BUCKETS, LagSample, SAMPLE_INTERVAL, Sample, TopicEvents,
    TopicSample, TrafficCounters,
};
use ottla_broker_service::groups;
use ottla_metadata::{MetadataDelta, MetadataImage};
use ottla_model::{NodeId, TopicId};
use ottla_shell::metrics::Histogram;
use ottla_shell::tasks;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::sleep;

use super::disk_scan::DiskScan;
use crate::Broker;
use crate::lag::{self, OFFSETS_MAX};

/// What is carried from one sample to the next.
#[derive(Debug, Default)]
pub struct Sampler {
    disk: DiskScan,
    events: BTreeMap<TopicId, TopicEvents>,
}

/// Takes a sample at the end of each interval, for the life of the broker.
pub async fn run(broker: Arc<Broker>) {
    let (node, incarnation) = (broker.config.node_id, broker.config.incarnation);
    let mut changes = broker.image.subscribe();
    let mut sampler = Sampler::default();
    loop {
        let past = broker.recorder.now().as_nanos() % SAMPLE_INTERVAL.as_nanos();
        let due = sleep(SAMPLE_INTERVAL - Duration::from_nanos(past as u64));
        tokio::pin!(due);
        loop {
            let delta = tokio::select! {
                biased;
                () = &mut due => break,
                change = changes.recv() => match change {
                    Ok(change) => change.delta,
                    Err(RecvError::Lagged(_)) => None,
                    Err(RecvError::Closed) => return,
                },
            };
            // What precedes the registration is replayed from the past.
            if let Some(delta) = delta.filter(|it| it.base().is_registered(node, incarnation)) {
                sampler.note(node, &delta);
            }
        }
        let broker = Arc::clone(&broker);
        let sampled = tasks::blocking(move || {
            sampler.record(&broker, broker.recorder.now());
            sampler
        });
        sampler = sampled.await.unwrap_or_default();
    }
}

impl Sampler {
    /// Notes leader elections and reassignments of partitions with a replica on `node`.
    pub fn note(&mut self, node: NodeId, delta: &MetadataDelta) {
        for id in delta.changed_partitions() {
            let states = delta
                .base()
                .partition(*id)
                .zip(delta.image().partition(*id));
            let Some((before, after)) = states else {
                continue;
            };
            if before.replicas.contains(&node) || after.replicas.contains(&node) {
                let events = self.events.entry(id.topic).or_default();
                events.leader_election |= before.leader != after.leader;
                events.reassignment |= before.replicas != after.replicas
                    || before.is_reassigning() != after.is_reassigning();
            }
        }
    }

    pub fn record(&mut self, broker: &Broker, now: Duration) {
        let image = broker.image.current();
        let mut sample = self.topics(broker, &image);
        add_groups(broker, &image, &mut sample);
        let deletions = Lookup {
            broker,
            image: &image,
        };
        (broker.recorder.series.lock()).record(now, &sample, &deletions);
    }

    fn topics(&mut self, broker: &Broker, image: &MetadataImage) -> Sample {
        let measures = &broker.measures;
        let is_internal = |id| image.topic(id).is_some_and(|it| it.name.is_internal());
        let total = counters(measures.traffic.total(is_internal), &measures.produce);
        let replicas = image.partitions_with_replica(broker.config.node_id);
        let size = |id| broker.manager.get(id).map_or(0, |it| it.log().size_bytes());
        let sizes = self.disk.advance(replicas, size);
        let events = std::mem::take(&mut self.events);
        let topics = measures.traffic.each().into_iter();
        let topics = topics.filter(|(id, _)| image.topic(*id).is_some());
        let topics = topics.map(|(id, traffic)| {
            let sample = TopicSample {
                counters: counters(traffic.counts(), &traffic.produce_latency),
                disk_bytes: sizes.topics.get(&id).copied().unwrap_or(0),
                events: events.get(&id).copied().unwrap_or_default(),
            };
            (id, sample)
        });
        Sample {
            total: TopicSample {
                counters: total,
                disk_bytes: sizes.total,
                events: TopicEvents::default(),
            },
            topics: topics.collect(),
            ..Sample::default()
        }
    }
}

fn counters(counts: TrafficCounts, latency: &Histogram) -> TrafficCounters {
    let mut produce_buckets = [0; LATENCY_BUCKETS];
    for (bucket, (_, count)) in produce_buckets.iter_mut().zip(latency.buckets()) {
        *bucket = count as u32;
    }
    TrafficCounters {
        records_in: counts.records_in,
        bytes_in: counts.bytes_in,
        bytes_out: counts.bytes_out,
        produce_micros: (latency.sum() * 1e6) as u64,
        produce_buckets,
    }
}

fn add_groups(broker: &Broker, image: &MetadataImage, sample: &mut Sample) {
    let sizes = lag::sizes(broker);
    if sizes.is_empty() {
        return;
    }
    let mut read = lag::committed(broker);
    sample.has_more_groups = read.len() >= OFFSETS_MAX;
    // The limit may have cut off partitions of the last group.
    let cut = read.last().filter(|_| sample.has_more_groups);
    let cut = cut.map(|it| Name::clone(&it.group));
    read.extend(lag::uncommitted(broker));
    let mut lags: BTreeMap<&Name, BTreeMap<TopicId, LagSample>> = BTreeMap::new();
    for progress in read.iter().filter(|it| Some(&it.group) != cut.as_ref()) {
        let Some(topic) = image.topic_by_name(&progress.topic) else {
            continue;
        };
        let of_group = lags.entry(&progress.group).or_default();
        let sum = of_group.entry(topic.id).or_insert(LagSample {
            topic: topic.id,
            partitions: 0,
            offsets: 0,
            lag: Some((0, Duration::ZERO)),
        });
        sum.partitions += 1;
        sum.offsets = sum.offsets.wrapping_add(progress.offset.0);
        sum.lag = (sum.lag.zip(progress.lag))
            .map(|((records, age), it)| (records.saturating_add(it.records), age.max(it.age)));
    }
    for size in sizes {
        if let Some(topics) = lags.remove(&size.group) {
            let (epoch, topics) = (size.epoch, topics.into_values().collect());
            (sample.groups).insert(size.group, GroupSample { epoch, topics });
        }
    }
}

struct Lookup<'a> {
    broker: &'a Broker,
    image: &'a MetadataImage,
}

impl Deletions for Lookup<'_> {
    fn is_topic_deleted(&self, topic: TopicId) -> bool {
        self.image.topic(topic).is_none()
    }

    /// Only its coordinator knows.
    fn is_group_deleted(&self, group: &Name) -> bool {
        let is_missing = |groups: &Groups| !groups.contains(group);
        groups::shard(&self.broker.groups, group).and_then(|shard| shard.look(is_missing))
            == Ok(true)
    }
}
