//! The state of partitions and groups under the names of kafka_exporter. That program sees a whole
//! cluster, so each value is exported by one broker only: the leader of the partition, the
//! coordinator of the group, and for the rest the first broker that serves.

use std::collections::BTreeMap;

use ottla_broker_admin::Broker;
use ottla_broker_admin::lag::{committed, sizes};
use ottla_metadata::{MetadataImage, PartitionImage, TopicImage};
use ottla_model::{NodeId, TopicIdPartition};
use ottla_shell::metrics::{Family, Sheet};

use super::groups::is_short;
use super::{GROUPS_MAX, PARTITIONS_MAX};

const HELP: &str = "As in kafka_exporter; see docs/metrics.md.";

pub fn gather(broker: &Broker, sheet: &mut Sheet) {
    let image = broker.image.current();
    let node = broker.config.node_id;
    let mut serving = image.brokers.values().filter(|broker| !broker.fenced);
    let is_first = serving.next().is_some_and(|first| first.broker == node);
    if is_first {
        let count = 1 + serving.count();
        let family = Family::gauge("kafka_brokers", HELP, &[]);
        sheet.open(&family).put(&[], count);
    }
    let info = Family::gauge("kafka_broker_info", HELP, &["id", "address"]);
    let address = &broker.config.client_endpoint;
    sheet.open(&info).put(&[&node, address], 1);
    partitions(broker, &image, is_first, sheet);
    groups(broker, sheet);
}

/// A partition for which this broker speaks.
struct Row<'i> {
    topic: &'i TopicImage,
    partition: &'i PartitionImage,
    id: TopicIdPartition,
}

fn rows(image: &MetadataImage, node: NodeId, is_first: bool) -> Vec<Row<'_>> {
    // Somebody has to speak for partitions without a leader.
    let leaderless = image.leaderless_partitions().filter(|_| is_first);
    let ids = image.partitions_led_by(node).chain(leaderless);
    let rows = ids.take(PARTITIONS_MAX).filter_map(|id| {
        let topic = image.topic(id.topic)?;
        let partition = topic.partition(id.partition)?;
        Some(Row {
            topic,
            partition,
            id,
        })
    });
    rows.collect()
}

/// A metric of a partition, and its value.
type Column<'a> = (&'static str, &'a dyn Fn(&Row<'_>) -> Option<i64>);

fn partitions(broker: &Broker, image: &MetadataImage, is_first: bool, sheet: &mut Sheet) {
    let rows = rows(image, broker.config.node_id, is_first);
    let topics = sheet.open(&Family::gauge("kafka_topic_partitions", HELP, &["topic"]));
    for row in rows.iter().filter(|row| row.id.partition.0 == 0) {
        topics.put(&[&row.topic.name], row.topic.partition_count());
    }
    let is_preferred = |partition: &PartitionImage| {
        let leader = partition.leader;
        i64::from(leader == Some(partition.preferred_leader()))
    };
    let columns: [Column<'_>; 7] = [
        ("kafka_topic_partition_current_offset", &|row| {
            Some(broker.manager.get(row.id)?.high_watermark().0)
        }),
        ("kafka_topic_partition_oldest_offset", &|row| {
            Some(
                broker
                    .manager
                    .get(row.id)?
                    .with_core(|it| it.earliest_offset().0),
            )
        }),
        ("kafka_topic_partition_leader", &|row| {
            Some(row.partition.leader.map_or(-1, |leader| leader.0.into()))
        }),
        ("kafka_topic_partition_replicas", &|row| {
            Some(row.partition.replicas.len() as i64)
        }),
        ("kafka_topic_partition_in_sync_replica", &|row| {
            Some(row.partition.isr.len() as i64)
        }),
        ("kafka_topic_partition_leader_is_preferred", &|row| {
            Some(is_preferred(row.partition))
        }),
        ("kafka_topic_partition_under_replicated_partition", &|row| {
            // As kafka_exporter counts: also replicas that a reassignment adds.
            let missing = row.partition.isr.len() < row.partition.replicas.len();
            Some(i64::from(missing))
        }),
    ];
    for (name, value) in columns {
        let section = sheet.open(&Family::gauge(name, HELP, &["partition", "topic"]));
        for row in &rows {
            if let Some(value) = value(row) {
                section.put(&[&row.id.partition, &row.topic.name], value);
            }
        }
    }
}

fn groups(broker: &Broker, sheet: &mut Sheet) {
    let members = Family::gauge("kafka_consumergroup_members", HELP, &["consumergroup"]);
    let members = sheet.open(&members);
    let own = sizes(broker).into_iter().filter(|it| is_short(&it.group));
    for size in own.take(GROUPS_MAX) {
        members.put(&[&size.group], size.members);
    }
    let mut offsets = committed(broker);
    offsets.retain(|it| is_short(&it.group));
    offsets.truncate(PARTITIONS_MAX);
    let labels = &["consumergroup", "partition", "topic"];
    let current = Family::gauge("kafka_consumergroup_current_offset", HELP, labels);
    let section = sheet.open(&current);
    for it in &offsets {
        section.put(&[&it.group, &it.partition, &it.topic], it.offset);
    }
    let section = sheet.open(&Family::gauge("kafka_consumergroup_lag", HELP, labels));
    let mut sums: BTreeMap<_, (i64, i64)> = BTreeMap::new();
    for it in &offsets {
        let Some(lag) = it.lag else { continue };
        section.put(&[&it.group, &it.partition, &it.topic], lag.records);
        let sum = sums.entry((&it.group, &it.topic)).or_default();
        sum.0 += it.offset.0;
        sum.1 += lag.records;
    }
    let labels = &["consumergroup", "topic"];
    let offset_sum = Family::gauge("kafka_consumergroup_current_offset_sum", HELP, labels);
    let section = sheet.open(&offset_sum);
    for ((group, topic), (offset, _)) in &sums {
        section.put(&[group, topic], offset);
    }
    let section = sheet.open(&Family::gauge("kafka_consumergroup_lag_sum", HELP, labels));
    for ((group, topic), (_, lag)) in &sums {
        section.put(&[group, topic], lag);
    }
}
