//! Measures how long groups wait for their next coordinator when the present one dies.
//!
//!     cargo run -r -p ottla-client -F benchmarks --example takeover -- 127.0.0.1:9092 1000000
//!
//! The arguments are a broker and the number of offsets to commit. It prints the id of the broker
//! that coordinates the observed group, and expects a line of input after that broker was killed.

use std::error::Error;
use std::time::{Duration, Instant};

use ottla_client::{Client, ClientConfig, GroupConsumerConfig, NewTopic, ProducerConfig};
use ottla_client::{ProducerRecord, v1};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

const TOPIC: &str = "takeover";
const PARTITIONS: i32 = 1_000;
/// Groups that commit at the same time.
const AT_ONCE: usize = 16;
/// How long the groups are observed after the coordinator has died.
const WATCHED: Duration = Duration::from_secs(10);

type Fault = Box<dyn Error + Send + Sync>;

/// Commits an offset for each partition, in as many groups as needed.
async fn fill(client: &Client, offsets: usize) -> Result<(), Fault> {
    let mut tasks = JoinSet::new();
    for group in 0..offsets.div_ceil(usize::try_from(PARTITIONS)?) {
        let groups = client.groups();
        let offsets = (0..PARTITIONS).map(|partition| v1::CommittedOffset {
            topic: TOPIC.to_owned(),
            partition,
            ..v1::CommittedOffset::default()
        });
        let offsets: Vec<_> = offsets.collect();
        tasks.spawn(async move { groups.set_offsets(&format!("group-{group}"), offsets).await });
        if tasks.len() == AT_ONCE
            && let Some(done) = tasks.join_next().await
        {
            done??;
        }
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(())
}

/// The longest time between two answers of a group's coordinator.
async fn longest_silence(client: Client, group: String) -> Result<Duration, Fault> {
    let began = Instant::now();
    let (mut last, mut longest) = (began, Duration::ZERO);
    while began.elapsed() < WATCHED {
        client.groups().offsets(&group).await?;
        let now = Instant::now();
        longest = longest.max(now.duration_since(last));
        last = now;
        sleep(Duration::from_millis(5)).await;
    }
    Ok(longest)
}

/// The longest time between two records that a member of a group gets.
async fn longest_pause(client: Client, group: String) -> Result<Duration, Fault> {
    let mut consumer = client.group_consumer(GroupConsumerConfig::new(group, [TOPIC]));
    // Joining is not part of the measurement.
    while consumer.poll(Duration::from_millis(100)).await?.is_empty() {}
    let began = Instant::now();
    let (mut last, mut longest) = (began, Duration::ZERO);
    while began.elapsed() < WATCHED {
        if !consumer.poll(Duration::from_millis(100)).await?.is_empty() {
            let now = Instant::now();
            longest = longest.max(now.duration_since(last));
            last = now;
        }
    }
    consumer.close().await?;
    Ok(longest)
}

#[tokio::main]
async fn main() -> Result<(), Fault> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next().ok_or("name a broker")?;
    let offsets: usize = arguments
        .next()
        .ok_or("give the number of offsets")?
        .parse()?;
    let client = Client::connect(ClientConfig::new([address.as_str()])).await?;
    let topic = NewTopic {
        partitions: Some(PARTITIONS),
        ..NewTopic::new(TOPIC)
    };
    client.admin().create_topic(topic).await?;
    fill(&client, offsets).await?;

    let producer = client.producer(ProducerConfig::default());
    let writer = tokio::spawn(async move {
        let mut pulses = interval(Duration::from_millis(2));
        loop {
            pulses.tick().await;
            drop(producer.send(ProducerRecord::new(TOPIC, "pulse")).await);
        }
    });
    let observed = "group-0".to_owned();
    let silence = tokio::spawn(longest_silence(client.clone(), observed.clone()));
    let pause = tokio::spawn(longest_pause(client.clone(), observed.clone()));
    println!("{observed}");
    let mut line = String::new();
    timeout(WATCHED, BufReader::new(stdin()).read_line(&mut line)).await??;
    let (silence, pause) = (silence.await??, pause.await??);
    writer.abort();
    println!("longest time without an answer {silence:?}, without a record {pause:?}");
    Ok(())
}
