//! The partitions of a broker: their offsets, and how many need attention.

use std::sync::Arc;

use ottla_broker_admin::Broker;
use ottla_broker_core::partition::Role;
use ottla_broker_replicas::replica::Replica;
use ottla_metadata::{MetadataImage, PartitionImage, TopicImage};
use ottla_model::{Offset, TopicIdPartition};
use ottla_shell::metrics::{Family, Sheet};

use super::{LEFT_OUT, PARTITIONS_MAX};

const OF_PARTITION: &[&str] = &["topic", "partition"];

const LOG_START: Family = Family::gauge(
    "ottla_partition_log_start_offset",
    "The first offset of the replica's log.",
    OF_PARTITION,
);
const LOG_END: Family = Family::gauge(
    "ottla_partition_log_end_offset",
    "The offset of the next record in the replica's log.",
    OF_PARTITION,
);
const HIGH_WATERMARK: Family = Family::gauge(
    "ottla_partition_high_watermark",
    "Records below this offset are committed, as far as the replica knows.",
    OF_PARTITION,
);
const SIZE: Family = Family::gauge(
    "ottla_partition_size_bytes",
    "The size of the replica's log.",
    OF_PARTITION,
);
const LEADER: Family = Family::gauge(
    "ottla_partition_leader",
    "1 if this broker leads the partition, else 0.",
    OF_PARTITION,
);
const IN_SYNC: Family = Family::gauge(
    "ottla_partition_in_sync_replicas",
    "The number of in-sync replicas. Only the leader exports it.",
    OF_PARTITION,
);
const REPLICAS: Family = Family::gauge("ottla_replicas", "Replicas on this broker.", &[]);
const LED: Family = Family::gauge(
    "ottla_leader_partitions",
    "Partitions that this broker leads.",
    &[],
);
const UNDER_REPLICATED: Family = Family::gauge(
    "ottla_under_replicated_partitions",
    "Partitions that this broker leads and that have replicas out of sync.",
    &[],
);
const UNDER_MIN_ISR: Family = Family::gauge(
    "ottla_under_min_isr_partitions",
    "Partitions that this broker leads and that refuse writes with acks=all, because there are \
     fewer in-sync replicas than min.insync.replicas.",
    &[],
);
const AT_MIN_ISR: Family = Family::gauge(
    "ottla_at_min_isr_partitions",
    "Partitions that this broker leads and that will refuse writes if one more replica fails.",
    &[],
);
const OFFLINE: Family = Family::gauge(
    "ottla_offline_partitions",
    "Partitions with a replica on this broker that have no leader.",
    &[],
);

/// The number of partitions that need attention, as the broker's metadata says.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    pub replicas: usize,
    pub led: usize,
    pub under_replicated: usize,
    pub under_min_isr: usize,
    pub at_min_isr: usize,
    pub offline: usize,
}

impl Counts {
    pub fn of(broker: &Broker) -> Counts {
        let image = broker.image.current();
        let node = broker.config.node_id;
        let mut counts = Counts::default();
        for id in image.partitions_with_replica(node) {
            let Some((topic, partition)) = find(&image, id) else {
                continue;
            };
            counts.replicas += 1;
            counts.offline += usize::from(partition.leader.is_none());
            if partition.leader != Some(node) {
                continue;
            }
            let standing = Standing::of(&image, topic, partition);
            counts.led += 1;
            counts.under_replicated += usize::from(standing.is_under_replicated);
            counts.under_min_isr += usize::from(standing.is_under_min_isr);
            counts.at_min_isr += usize::from(standing.is_at_min_isr);
        }
        counts
    }
}

/// How a partition's replicas stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Standing {
    pub is_under_replicated: bool,
    pub is_under_min_isr: bool,
    /// One more failure and writes are refused. Does not count partitions with all their replicas.
    pub is_at_min_isr: bool,
}

impl Standing {
    pub fn of(image: &MetadataImage, topic: &TopicImage, partition: &PartitionImage) -> Standing {
        let in_sync = partition.isr.len();
        let needed = image.min_insync_replicas(topic, partition);
        let is_under_replicated = partition.is_under_replicated();
        Standing {
            is_under_replicated,
            is_under_min_isr: in_sync < needed,
            is_at_min_isr: in_sync == needed && is_under_replicated,
        }
    }
}

fn find(image: &MetadataImage, id: TopicIdPartition) -> Option<(&TopicImage, &PartitionImage)> {
    let topic = image.topic(id.topic)?;
    Some((topic, topic.partition(id.partition)?))
}

/// A replica of this broker.
pub struct Row<'i> {
    pub topic: &'i TopicImage,
    pub partition: &'i PartitionImage,
    pub index: i32,
    pub replica: Arc<Replica>,
    pub leads: bool,
    pub log_start: Offset,
    pub log_end: Offset,
    pub high_watermark: Offset,
}

/// The replicas of this broker that have values of their own.
pub fn rows<'i>(broker: &Broker, image: &'i MetadataImage) -> Vec<Row<'i>> {
    let node = broker.config.node_id;
    let here = image.topics.iter_by_name().flat_map(|topic| {
        let partitions = topic.iter();
        partitions.filter_map(move |(id, partition)| {
            let is_here = partition.replicas.contains(&node);
            is_here.then_some((topic, id, partition))
        })
    });
    let rows = here
        .take(PARTITIONS_MAX)
        .filter_map(|(topic, id, partition)| {
            let replica = broker.manager.get(id)?;
            let (leads, log_start, log_end, high_watermark) = replica.with_core(|core| {
                let leads = core.role() == Role::Leader;
                (
                    leads,
                    core.earliest_offset(),
                    core.log_end(),
                    core.high_watermark(),
                )
            });
            Some(Row {
                topic,
                partition,
                index: id.partition.0,
                replica,
                leads,
                log_start,
                log_end,
                high_watermark,
            })
        });
    rows.collect()
}

pub fn gather(broker: &Broker, sheet: &mut Sheet) {
    let counts = Counts::of(broker);
    for (family, count) in [
        (&REPLICAS, counts.replicas),
        (&LED, counts.led),
        (&UNDER_REPLICATED, counts.under_replicated),
        (&UNDER_MIN_ISR, counts.under_min_isr),
        (&AT_MIN_ISR, counts.at_min_isr),
        (&OFFLINE, counts.offline),
    ] {
        sheet.open(family).put(&[], count);
    }
    let left_out = counts.replicas.saturating_sub(PARTITIONS_MAX);
    sheet.open(&LEFT_OUT).put(&[&"partition"], left_out);

    let image = broker.image.current();
    let rows = rows(broker, &image);
    let mut put = |family: &Family, value: &dyn Fn(&Row<'_>) -> Option<i64>| {
        let section = sheet.open(family);
        for row in &rows {
            if let Some(value) = value(row) {
                section.put(&[&row.topic.name, &row.index], value);
            }
        }
    };
    put(&LOG_START, &|row| Some(row.log_start.0));
    put(&LOG_END, &|row| Some(row.log_end.0));
    put(&HIGH_WATERMARK, &|row| Some(row.high_watermark.0));
    put(&SIZE, &|row| {
        i64::try_from(row.replica.log().size_bytes()).ok()
    });
    put(&LEADER, &|row| Some(i64::from(row.leads)));
    put(&IN_SYNC, &|row| {
        row.leads.then_some(row.partition.isr.len() as i64)
    });
}
