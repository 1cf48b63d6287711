//! The load of a drill: one idempotent writer per partition, which numbers its records.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use ottla_client::{Client, Outcome, ProduceError, Producer, ProducerConfig, ProducerRecord};
use ottla_model::{Instant, PartitionIndex};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::kafka::{self, Kafka};
use super::scene::Scene;

/// How large each record is made, in bytes.
const RECORD_BYTES: usize = 100;
/// The most unacknowledged records of a partition. At this number its writer waits.
pub const OUTSTANDING_MAX: usize = 20_000;
/// How long a producer tries to write a record. Longer than any round.
pub const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// A record's value: the run, the partition, and the record's number in it.
pub fn encode(run: u64, partition: usize, sequence: u64) -> Bytes {
    let mut text = format!("{run:016x} {partition} {sequence} ");
    while text.len() < RECORD_BYTES {
        text.push('.');
    }
    Bytes::from(text)
}

/// The number of a record of this run and partition; `None` for any other.
pub fn decode(run: u64, partition: usize, value: Option<&[u8]>) -> Option<u64> {
    let text = std::str::from_utf8(value?).ok()?;
    let mut parts = text.split(' ');
    let run_matches = u64::from_str_radix(parts.next()?, 16) == Ok(run);
    let partition_matches = parts.next()?.parse() == Ok(partition);
    let sequence = parts.next()?.parse().ok()?;
    (run_matches && partition_matches).then_some(sequence)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Grpc,
    Kafka,
}

/// The offset of an acknowledged record.
pub type Delivery = Result<i64, GivenUp>;

/// Why a record was not acknowledged.
#[derive(Debug, Clone)]
pub struct GivenUp {
    /// Whether it is certainly not in the log.
    pub is_definite: bool,
    pub reason: String,
}

impl From<ProduceError> for GivenUp {
    fn from(error: ProduceError) -> GivenUp {
        GivenUp {
            is_definite: error.outcome == Outcome::Definite,
            reason: error.to_string(),
        }
    }
}

/// What is written.
#[derive(Debug, Clone)]
pub struct Load {
    pub run: u64,
    pub topic: String,
    pub partitions: usize,
    /// So many of them, the first ones, are written and read over gRPC; the others over Kafka's
    /// protocol.
    pub grpc_partitions: usize,
    /// Records per second over all partitions.
    pub rate: u32,
}

impl Load {
    /// The run that the records of direct writers carry.
    pub fn direct_run(&self) -> u64 {
        !self.run
    }
}

/// Running writers.
pub struct Writers {
    stop: watch::Sender<()>,
    tasks: JoinSet<()>,
}

impl Writers {
    /// Starts to write.
    pub fn start(client: &Client, kafka: Option<&Kafka>, load: &Load, scene: &Scene) -> Writers {
        let producer = client.producer(ProducerConfig {
            linger: Duration::ZERO,
            delivery_timeout: DELIVERY_TIMEOUT,
            ..ProducerConfig::default()
        });
        let (stop, stopped) = watch::channel(());
        let mut tasks = JoinSet::new();
        for partition in 0..load.partitions {
            let sender = match kafka.filter(|_| partition >= load.grpc_partitions) {
                Some(kafka) => Sender::Kafka(kafka.producer(partition)),
                None => Sender::Grpc(producer.clone()),
            };
            let writer = Writer {
                sender,
                load: load.clone(),
                partition,
                scene: scene.clone(),
            };
            tasks.spawn(writer.run(stopped.clone()));
        }
        Writers { stop, tasks }
    }

    /// Stops writing and waits until every record has its outcome.
    pub async fn stop(mut self) {
        self.stop.send_replace(());
        while self.tasks.join_next().await.is_some() {}
    }
}

enum Sender {
    Grpc(Producer),
    Kafka(kafka::Producer),
}

struct Writer {
    sender: Sender,
    load: Load,
    partition: usize,
    scene: Scene,
}

impl Writer {
    async fn run(self, mut stopped: watch::Receiver<()>) {
        let partitions = u32::try_from(self.load.partitions).unwrap_or(u32::MAX);
        let mut ticks = interval(Duration::from_secs(1) * partitions / self.load.rate.max(1));
        // After a pause the rate stays the same; the missed records are not sent in a burst.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut outstanding = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some((sequence, sent_at, result)) = outstanding.next() => {
                    self.note(sequence, sent_at, result);
                }
                _ = stopped.changed() => break,
                _ = ticks.tick(), if outstanding.len() < OUTSTANDING_MAX => {
                    let sequence = self.scene.next_sequence(self.partition);
                    let sent_at = self.scene.now();
                    let delivery = self.send(sequence).await;
                    outstanding.push(async move { (sequence, sent_at, delivery.await) });
                }
            }
        }
        while let Some((sequence, sent_at, result)) = outstanding.next().await {
            self.note(sequence, sent_at, result);
        }
    }

    /// Queues a record.
    async fn send(&self, sequence: u64) -> BoxFuture<'static, Delivery> {
        let value = encode(self.load.run, self.partition, sequence);
        let producer = match &self.sender {
            Sender::Grpc(producer) => producer,
            Sender::Kafka(producer) => return producer.send(value).await,
        };
        let index = i32::try_from(self.partition).unwrap_or(i32::MAX);
        let record = ProducerRecord {
            partition: Some(PartitionIndex(index)),
            ..ProducerRecord::new(self.load.topic.clone(), value)
        };
        match producer.send(record).await {
            Ok(delivery) => delivery.map(|result| Ok(result?.offset.0)).boxed(),
            Err(error) => ready(Err(error.into())).boxed(),
        }
    }

    fn note(&self, sequence: u64, sent_at: Instant, delivery: Delivery) {
        let (scene, partition) = (&self.scene, self.partition);
        let protocol = match self.sender {
            Sender::Grpc(_) => Protocol::Grpc,
            Sender::Kafka(_) => Protocol::Kafka,
        };
        match delivery {
            Ok(offset) => {
                let offset = Some(offset).filter(|offset| *offset >= 0);
                scene.acknowledged(protocol, partition, sequence, offset, sent_at);
            }
            Err(error) => scene.given_up(partition, sequence, error.is_definite, error.reason),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_recognised_only_by_its_own_run_and_partition() {
        let value = encode(7, 3, 42);
        assert_eq!(value.len(), RECORD_BYTES);
        assert_eq!(decode(7, 3, Some(&value)), Some(42));
        assert_eq!(decode(8, 3, Some(&value)), None);
        assert_eq!(decode(7, 2, Some(&value)), None);
        assert_eq!(decode(7, 3, Some(b"else")), None);
        assert_eq!(decode(7, 3, None), None);
    }
}
