//! Records one by one: their order, pauses, positions by time, and values of the wrong format.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::{
    Client, ConsumedRecord, Consumer, ConsumerConfig, Json, ProducerConfig, ProducerRecord,
    StartPosition,
};
use futures::StreamExt;
use ottla_model::{Offset, PartitionIndex, TimestampMs};
use tokio::time::timeout;

use crate::tests::fake::FakeCluster;

const PATIENCE: Duration = Duration::from_secs(20);
const ZERO: PartitionIndex = PartitionIndex(0);

/// Writes numbers, with the timestamps 1000, 1001, … in small batches.
async fn produce(client: &Client, partition: i32, values: std::ops::Range<i64>) {
    let producer = client.producer(ProducerConfig {
        batch_bytes: 300,
        ..ProducerConfig::default()
    });
    for value in values {
        let mut record = ProducerRecord::serialize("t", &value, Json).unwrap();
        record.partition = Some(PartitionIndex(partition));
        record.timestamp = Some(TimestampMs(1_000 + value));
        drop(producer.send(record).await.unwrap());
    }
    timeout(PATIENCE, producer.close()).await.unwrap();
}

async fn next(consumer: &mut Consumer) -> ConsumedRecord {
    let record = timeout(PATIENCE, consumer.next()).await;
    record.expect("a record in time").unwrap()
}

#[tokio::test]
async fn each_record_comes_once_and_in_order_whether_awaited_streamed_or_polled() {
    let cluster = FakeCluster::with_topic(2, "t", 2);
    let client = cluster.client().await;
    produce(&client, 0, 0..100).await;
    produce(&client, 1, 0..100).await;
    let mut consumer = client.consumer(ConsumerConfig {
        max_poll_records: 3,
        ..ConsumerConfig::default()
    });
    consumer
        .assign_all("t", StartPosition::Earliest)
        .await
        .unwrap();
    let mut read = [Vec::new(), Vec::new()];
    let mut add = |record: &ConsumedRecord| {
        let value: i64 = record.deserialize(Json).unwrap();
        assert_eq!(value, record.offset.0);
        read[record.partition.0 as usize].push(value);
    };
    for _ in 0..20 {
        add(&next(&mut consumer).await);
        // A call that is cancelled at once loses nothing.
        let cancelled = futures::FutureExt::now_or_never(consumer.next());
        cancelled.into_iter().for_each(|it| add(&it.unwrap()));
        let polled = consumer.poll(PATIENCE).await.unwrap();
        polled.iter().for_each(&mut add);
    }
    let rest = consumer.stream().map(|record| record.unwrap());
    let missing = 200 - read.iter().map(Vec::len).sum::<usize>();
    let rest: Vec<_> = timeout(PATIENCE, rest.take(missing).collect())
        .await
        .unwrap();
    for record in &rest {
        read[record.partition.0 as usize].push(record.offset.0);
    }
    for partition in read {
        assert_eq!(partition, (0..100).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn a_paused_partition_goes_on_where_it_was() {
    let cluster = FakeCluster::with_topic(1, "t", 2);
    let client = cluster.client().await;
    produce(&client, 0, 0..50).await;
    produce(&client, 1, 0..50).await;
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer
        .assign_all("t", StartPosition::Earliest)
        .await
        .unwrap();
    while next(&mut consumer).await.partition != ZERO {}
    let position = consumer.position("t", ZERO).unwrap();
    consumer.pause("t", ZERO).unwrap();
    assert_eq!(consumer.paused(), [("t".into(), ZERO)]);
    produce(&client, 1, 50..60).await;
    loop {
        let record = next(&mut consumer).await;
        assert_eq!(record.partition, PartitionIndex(1));
        if record.offset == Offset(59) {
            break;
        }
    }
    assert_eq!(consumer.position("t", ZERO), Some(position));
    consumer.unpause("t", ZERO).unwrap();
    for offset in position.0..50 {
        assert_eq!(next(&mut consumer).await.offset, Offset(offset));
    }
}

#[tokio::test]
async fn a_partition_moves_to_a_time_and_to_an_end() {
    let cluster = FakeCluster::with_topic(1, "t", 1);
    let client = cluster.client().await;
    produce(&client, 0, 0..50).await;
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer
        .assign_all("t", StartPosition::Latest)
        .await
        .unwrap();
    let time = StartPosition::Timestamp(TimestampMs(1_030));
    consumer.seek_to("t", ZERO, time).await.unwrap();
    let found = next(&mut consumer).await.offset;
    assert!(found > Offset(20) && found <= Offset(30), "{found}");
    let start = StartPosition::Earliest;
    consumer.seek_to("t", ZERO, start).await.unwrap();
    assert_eq!(next(&mut consumer).await.offset, Offset(0));
    let other = consumer.seek_to("t", PartitionIndex(1), start).await;
    assert!(other.is_err());
}

#[tokio::test]
async fn a_value_of_the_wrong_format_is_named_and_passed_over() {
    let cluster = FakeCluster::with_topic(1, "t", 1);
    let client = cluster.client().await;
    produce(&client, 0, 0..3).await;
    let producer = client.producer(ProducerConfig::default());
    let wrong = producer
        .send(ProducerRecord::new("t", "tea"))
        .await
        .unwrap();
    wrong.await.unwrap();
    produce(&client, 0, 4..6).await;
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer
        .assign_all("t", StartPosition::Earliest)
        .await
        .unwrap();
    let mut values = BTreeSet::new();
    let mut errors = Vec::new();
    for _ in 0..6 {
        match next(&mut consumer).await.deserialize::<i64>(Json) {
            Ok(value) => drop(values.insert(value)),
            Err(error) => errors.push(error),
        }
    }
    assert_eq!(values, BTreeSet::from([0, 1, 2, 4, 5]));
    assert_eq!(errors.len(), 1);
    let text = errors[0].to_string();
    assert!(text.contains("value at offset 3 of t-0"), "{text}");
}
