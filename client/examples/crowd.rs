//! Measures a group of many members: how long it takes until each has its partitions, and how long
//! the others wait for records when one leaves.
//!
//!     cargo run -r -p ottla-client -F benchmarks --example crowd -- 127.0.0.1:9092 1000 1000
//!
//! The arguments are a broker, the number of members and that of partitions.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ottla_client::{
    Client, ClientConfig, GroupConsumer, GroupConsumerConfig, NewTopic, Producer, ProducerConfig,
    ProducerRecord, StartPosition,
};
use ottla_model::PartitionIndex;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

const GROUP: &str = "crowd";
const TOPIC: &str = "crowd";
/// Members that share a connection.
const MEMBERS_PER_CLIENT: usize = 50;
/// How often each partition gets a record. The partitions take turns, so that at any time some have
/// a new one.
const PULSE: Duration = Duration::from_millis(1_000);
const TURNS: i32 = 100;

type Fault = Box<dyn Error + Send + Sync>;

/// What the members have in common.
struct Shared {
    began: Instant,
    /// Whether all members have their partitions.
    is_settled: AtomicBool,
    is_over: AtomicBool,
    /// The longest time from writing a record to reading it, in microseconds.
    wait: AtomicU64,
    lost: AtomicU64,
}

impl Shared {
    fn new() -> Shared {
        Shared {
            began: Instant::now(),
            is_settled: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            wait: AtomicU64::new(0),
            lost: AtomicU64::new(0),
        }
    }

    /// The time since the start, in microseconds.
    fn micros(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

/// Reads until the end. A member that leaves ends early.
async fn member(
    mut consumer: GroupConsumer,
    leaves: Arc<AtomicBool>,
    shared: Arc<Shared>,
) -> Result<(), Fault> {
    // Partitions that came from a member that left. Their records may be late.
    let mut inherited = Vec::new();
    while !shared.is_over.load(Ordering::Relaxed) && !leaves.load(Ordering::Relaxed) {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        for change in consumer.take_rebalances() {
            shared
                .lost
                .fetch_add(change.lost.len() as u64, Ordering::Relaxed);
            if shared.is_settled.load(Ordering::Relaxed) {
                inherited.extend(change.gained.into_iter().map(|(_, partition)| partition));
            }
        }
        let kept = records
            .iter()
            .filter(|it| !inherited.contains(&it.partition));
        for written in kept.filter_map(|record| record.value.as_deref()) {
            let written: u64 = std::str::from_utf8(written)?.parse()?;
            let wait = shared.micros().saturating_sub(written);
            shared.wait.fetch_max(wait, Ordering::Relaxed);
        }
    }
    consumer.close().await?;
    Ok(())
}

/// Writes a record to each partition at each pulse.
async fn write(producer: Producer, partitions: i32, shared: Arc<Shared>) -> Result<(), Fault> {
    let topic: Arc<str> = Arc::from(TOPIC);
    let mut pulses = interval(PULSE / TURNS.unsigned_abs());
    let mut turn = 0;
    while !shared.is_over.load(Ordering::Relaxed) {
        pulses.tick().await;
        turn = (turn + 1) % TURNS;
        for partition in (0..partitions).filter(|it| it % TURNS == turn) {
            let record = ProducerRecord::new(Arc::clone(&topic), shared.micros().to_string());
            // What is written is of no interest here.
            drop(
                producer
                    .send(record.to_partition(PartitionIndex(partition)))
                    .await?,
            );
        }
    }
    Ok(())
}

/// Waits until each member has its share, and returns how long that took.
async fn settle(client: &Client, members: usize, partitions: usize) -> Result<Duration, Fault> {
    let began = Instant::now();
    loop {
        let group = client.groups().describe(GROUP).await?;
        let shares = group.members.iter().map(|member| {
            let topics = member.assignment.iter();
            topics.map(|topic| topic.partitions.len()).sum::<usize>()
        });
        let shares: Vec<_> = shares.collect();
        let least = partitions / members;
        let is_even = shares.len() == members && shares.iter().all(|share| *share >= least);
        if is_even && shares.iter().sum::<usize>() == partitions {
            return Ok(began.elapsed());
        }
        if began.elapsed() > Duration::from_secs(120) {
            return Err(format!("not settled: {} members", shares.len()).into());
        }
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::main]
async fn main() -> Result<(), Fault> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next().ok_or("name a broker")?;
    let members: usize = arguments
        .next()
        .ok_or("give the number of members")?
        .parse()?;
    let partitions: i32 = arguments
        .next()
        .ok_or("give the number of partitions")?
        .parse()?;
    let client = Client::connect(ClientConfig::new([address.as_str()])).await?;
    client
        .admin()
        .create_topic(NewTopic {
            partitions: Some(partitions),
            ..NewTopic::new(TOPIC)
        })
        .await?;
    client.groups().offsets(GROUP).await?;

    let shared = Arc::new(Shared::new());
    let leaves = Arc::new(AtomicBool::new(false));
    let stays = Arc::new(AtomicBool::new(false));
    let mut tasks = JoinSet::new();
    let began = Instant::now();
    let mut connection = client.clone();
    for index in 0..members {
        if index % MEMBERS_PER_CLIENT == 0 {
            connection = Client::connect(ClientConfig::new([address.as_str()])).await?;
        }
        let mut config = GroupConsumerConfig::new(GROUP, [TOPIC]);
        config.start = StartPosition::Latest;
        config.auto_commit = None;
        let consumer = connection.group_consumer(config);
        let until = if index == 0 { &leaves } else { &stays };
        tasks.spawn(member(consumer, Arc::clone(until), Arc::clone(&shared)));
    }
    let count = usize::try_from(partitions)?;
    settle(&client, members, count).await?;
    println!(
        "{members} members share {partitions} partitions after {:?}",
        began.elapsed()
    );

    shared.is_settled.store(true, Ordering::Relaxed);
    let producer = client.producer(ProducerConfig::default());
    tasks.spawn(write(producer, partitions, Arc::clone(&shared)));
    for (what, is_leaving) in [("nobody leaves", false), ("one leaves", true)] {
        sleep(Duration::from_secs(3)).await;
        shared.wait.store(0, Ordering::Relaxed);
        shared.lost.store(0, Ordering::Relaxed);
        leaves.store(is_leaving, Ordering::Relaxed);
        sleep(Duration::from_secs(5)).await;
        let wait = Duration::from_micros(shared.wait.load(Ordering::Relaxed));
        let lost = shared.lost.load(Ordering::Relaxed);
        println!(
            "{what}: records of the others arrive within {wait:?}, partitions taken from members {lost}"
        );
    }
    settle(&client, members - 1, count).await?;
    shared.is_over.store(true, Ordering::Relaxed);
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    client.groups().delete(GROUP).await?;
    client.admin().delete_topic(TOPIC).await?;
    Ok(())
}
