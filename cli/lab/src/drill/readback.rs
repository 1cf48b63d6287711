//! The readers of a drill: one follows the writers, and one reads everything at the end.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use ottla_client::{Client, ConsumedRecord, Consumer, ConsumerConfig, OffsetSpec, StartPosition};
use ottla_model::{Offset, PartitionIndex};
use ottla_views::text::counted;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::audit::{ReadBack, Seen};
use super::kafka::Kafka;
use super::load::{Load, decode};
use super::scene::Scene;

const POLL: Duration = Duration::from_millis(200);
/// How long a read may wait for records that must be there.
const PATIENCE: Duration = Duration::from_secs(30);

fn partitions(count: usize) -> impl Iterator<Item = PartitionIndex> {
    (0..i32::try_from(count).unwrap_or(i32::MAX)).map(PartitionIndex)
}

/// A consumer of the first `count` partitions.
async fn from_beginning(client: &Client, load: &Load, count: usize) -> anyhow::Result<Consumer> {
    let mut consumer = client.consumer(ConsumerConfig::default());
    let start = partitions(count)
        .map(|index| (index, StartPosition::Earliest))
        .collect();
    consumer
        .assign(&load.topic, start)
        .await
        .context("cannot read the drill's topic")?;
    Ok(consumer)
}

/// Who wrote a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum By {
    /// The load's writers, or nobody who is known.
    Load,
    /// Those that keep to the victim.
    Direct,
}

/// A record as the audit sees it, with the index of its partition.
type Found = (By, usize, Seen);

fn seen(load: &Load, record: &ConsumedRecord) -> Option<Found> {
    let partition = usize::try_from(record.partition.0).ok()?;
    let found = found(load, partition, record.offset, record.value.as_deref());
    (partition < load.partitions).then_some(found)
}

fn found(load: &Load, partition: usize, offset: Offset, value: Option<&[u8]>) -> Found {
    let (by, sequence) = match decode(load.direct_run(), partition, value) {
        Some(sequence) => (By::Direct, Some(sequence)),
        None => (By::Load, decode(load.run, partition, value)),
    };
    let offset = offset.0;
    (by, partition, Seen { offset, sequence })
}

/// All records of the topic, by who wrote them.
pub struct AllRead {
    pub load: ReadBack,
    pub direct: ReadBack,
}

/// Follows the writers until it is dropped.
pub struct Follower {
    _tasks: JoinSet<()>,
}

impl Follower {
    /// Starts to read.
    pub async fn start(
        client: &Client,
        kafka: Option<&Kafka>,
        load: &Load,
        scene: &Scene,
    ) -> anyhow::Result<Follower> {
        let mut tasks = JoinSet::new();
        let mut consumer = from_beginning(client, load, load.grpc_partitions).await?;
        for partition in load.grpc_partitions..load.partitions {
            let mut consumer = kafka.context("no Kafka client")?.consumer(partition);
            let (load, scene) = (load.clone(), scene.clone());
            tasks.spawn(async move {
                loop {
                    let records = consumer.poll().await.map(|records| {
                        let records = records.into_iter();
                        records.map(|it| found(&load, partition, it.offset, it.value.as_deref()))
                    });
                    note(&scene, records).await;
                }
            });
        }
        let (load, scene) = (load.clone(), scene.clone());
        tasks.spawn(async move {
            loop {
                let records = consumer.poll(POLL).await.map_err(anyhow::Error::from);
                let seen = |record| seen(&load, &record);
                note(&scene, records.map(|it| it.into_iter().filter_map(seen))).await;
            }
        });
        Ok(Follower { _tasks: tasks })
    }
}

async fn note(scene: &Scene, records: anyhow::Result<impl Iterator<Item = Found>>) {
    match records {
        Ok(records) => records.for_each(|(by, partition, seen)| match by {
            By::Load => scene.read(partition, seen),
            By::Direct => scene.read_direct(partition, seen),
        }),
        Err(error) => {
            // The measurements show the resulting pause.
            tracing::warn!(%error, "the drill's reader was refused");
            scene.reader_refused();
            sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Reads everything from the beginning to the ends found now.
pub async fn read_all(client: &Client, load: &Load) -> anyhow::Result<AllRead> {
    let latest = partitions(load.partitions)
        .map(|index| (index, OffsetSpec::Latest))
        .collect();
    let ends = client.admin().list_offsets(&load.topic, latest).await?;
    let mut open: BTreeMap<PartitionIndex, Offset> = ends
        .into_iter()
        .map(|listed| (listed.partition, listed.offset.unwrap_or(Offset::ZERO)))
        .filter(|(_, end)| *end > Offset::ZERO)
        .collect();
    let mut consumer = from_beginning(client, load, load.partitions).await?;
    let mut read = AllRead {
        load: ReadBack::new(load.partitions),
        direct: ReadBack::new(load.partitions),
    };
    let mut progress = Instant::now();
    while !open.is_empty() {
        let records = consumer
            .poll(POLL)
            .await
            .context("cannot read the drill's topic back")?;
        for (by, partition, seen) in records.iter().filter_map(|record| seen(load, record)) {
            match by {
                By::Load => read.load.see(partition, seen),
                By::Direct => read.direct.see(partition, seen),
            }
        }
        open.retain(|index, end| {
            consumer
                .position(&load.topic, *index)
                .is_none_or(|position| position < *end)
        });
        if !records.is_empty() {
            progress = Instant::now();
        }
        anyhow::ensure!(
            progress.elapsed() < PATIENCE,
            "the final read did not reach the end of {}",
            counted(open.len(), "partition")
        );
    }
    Ok(read)
}
