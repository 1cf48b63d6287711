//! Members of a group: commits, rebalances and what the application is told of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::{
    Client, ConsumeError, GroupConsumer, GroupConsumerConfig, ProducerConfig, ProducerRecord,
    RebalanceListener,
};
use ottla_model::{ErrorCode, Offset, PartitionIndex};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::tests::fake::{FakeCluster, Group};

const PATIENCE: Duration = Duration::from_secs(20);
const ZERO: PartitionIndex = PartitionIndex(0);

/// A cluster with `count` records in each of two partitions.
async fn filled(count: usize) -> (FakeCluster, Client) {
    let cluster = FakeCluster::with_topic(1, "t", 2);
    let client = cluster.client().await;
    let producer = client.producer(ProducerConfig::default());
    for partition in 0..2 {
        for value in 0..count {
            let record = ProducerRecord::new("t", value.to_string());
            let record = record.to_partition(PartitionIndex(partition));
            drop(producer.send(record).await.unwrap());
        }
    }
    producer.close().await;
    (cluster, client)
}

/// A member that commits by itself only when it must.
fn manual() -> GroupConsumerConfig {
    GroupConsumerConfig {
        auto_commit: None,
        ..GroupConsumerConfig::new("g", ["t"])
    }
}

async fn next(consumer: &mut GroupConsumer) -> (i32, i64) {
    let record = timeout(PATIENCE, consumer.next()).await;
    let record = record.expect("a record in time").unwrap();
    (record.partition.0, record.offset.0)
}

#[tokio::test]
async fn commits_keep_their_order_and_those_that_wait_are_merged() {
    let (cluster, client) = filled(3).await;
    cluster.group(|group| {
        group.assign([0]);
        group.holds_commits = true;
    });
    let mut consumer = client.group_consumer(manual());
    let mut commits = Vec::new();
    for offset in 0..3 {
        assert_eq!(next(&mut consumer).await, (0, offset));
        commits.push(consumer.commit_async());
        if offset == 0 {
            let has_arrived = |group: &Group| group.arrived == 1;
            cluster.wait_for_group("it commits", has_arrived).await;
        }
    }
    cluster.group(|group| group.holds_commits = false);
    for commit in commits {
        timeout(PATIENCE, commit).await.unwrap().unwrap();
    }
    let commits = cluster.group(|group| group.commits.clone());
    assert_eq!(
        commits,
        [BTreeMap::from([(0, 1)]), BTreeMap::from([(0, 3)])]
    );
    // Nothing is new.
    consumer.commit().await.unwrap();
    assert_eq!(cluster.group(|group| group.arrived), 2);
    assert_eq!(consumer.committed("t", ZERO).await, Ok(Some(Offset(3))));
}

#[tokio::test]
async fn a_refused_commit_is_reported_and_made_again() {
    let (cluster, client) = filled(2).await;
    cluster.group(|group| {
        group.assign([0]);
        group.refusals.push_back(ErrorCode::OffsetMetadataTooLarge);
    });
    let mut consumer = client.group_consumer(manual());
    next(&mut consumer).await;
    let error = consumer.commit_async().await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::OffsetMetadataTooLarge));
    consumer.commit().await.unwrap();
    let committed = cluster.group(|group| group.committed.clone());
    assert_eq!(committed, BTreeMap::from([(0, 1)]));
}

#[tokio::test]
async fn a_given_record_is_committed_with_all_before_it() {
    let (cluster, client) = filled(3).await;
    cluster.group(|group| group.assign([0]));
    let mut consumer = client.group_consumer(manual());
    next(&mut consumer).await;
    let second = consumer.next().await.unwrap();
    next(&mut consumer).await;
    consumer.commit_offsets([&second]).await.unwrap();
    let committed = cluster.group(|group| group.committed.clone());
    assert_eq!(committed, BTreeMap::from([(0, 2)]));
}

#[tokio::test]
async fn a_record_is_committed_automatically_once_the_next_one_is_asked_for() {
    let (cluster, client) = filled(1).await;
    cluster.group(|group| group.assign([0]));
    let mut consumer = client.group_consumer(GroupConsumerConfig {
        auto_commit: Some(Duration::from_millis(10)),
        ..GroupConsumerConfig::new("g", ["t"])
    });
    assert_eq!(next(&mut consumer).await, (0, 0));
    let is_committed = |group: &Group| group.committed.get(&0) == Some(&1);
    assert!(!cluster.group(|group| is_committed(group)));
    tokio::select! {
        record = consumer.next() => panic!("there is no further record: {record:?}"),
        () = cluster.wait_for_group("it is committed", is_committed) => {}
    }
}

type Told = Arc<Mutex<Vec<String>>>;

/// Notes what it is told, and commits before partitions are given up.
struct Notes(Told);

impl Notes {
    fn add(&self, what: &str, partitions: &[(String, PartitionIndex)]) {
        let partitions: Vec<_> = partitions.iter().map(|(_, it)| it.0).collect();
        self.0.lock().push(format!("{what} {partitions:?}"));
    }
}

impl RebalanceListener for Notes {
    async fn partitions_revoked(
        &mut self,
        consumer: &mut GroupConsumer,
        partitions: &[(String, PartitionIndex)],
    ) {
        consumer.commit().await.unwrap();
        self.add("revoked", partitions);
    }

    async fn partitions_lost(
        &mut self,
        _consumer: &mut GroupConsumer,
        partitions: &[(String, PartitionIndex)],
    ) {
        self.add("lost", partitions);
    }

    async fn partitions_assigned(
        &mut self,
        consumer: &mut GroupConsumer,
        partitions: &[(String, PartitionIndex)],
    ) {
        // Moves partitions that are new to the group to their second record.
        for (topic, partition) in partitions {
            let position = consumer.position(topic, *partition).unwrap();
            let first = position.max(Offset(1));
            consumer.seek(topic, *partition, first).unwrap();
            self.add(&format!("from {first}:"), partitions);
        }
    }
}

/// Reads until the listener was told as much.
async fn read_until_told(consumer: &mut GroupConsumer, told: &Told, count: usize) {
    let reading = async {
        while told.lock().len() < count {
            consumer.poll(Duration::from_millis(20)).await.unwrap();
        }
    };
    timeout(PATIENCE, reading).await.expect("it is told");
}

#[tokio::test]
async fn the_listener_is_told_before_partitions_go_and_after_they_come() {
    let (cluster, client) = filled(3).await;
    cluster.group(|group| group.assign([0]));
    let mut consumer = client.group_consumer(manual());
    let told = Told::default();
    consumer.set_listener(Notes(Arc::clone(&told)));
    assert_eq!(next(&mut consumer).await, (0, 1));
    cluster.group(|group| group.assign([1]));
    read_until_told(&mut consumer, &told, 3).await;
    assert_eq!(*told.lock(), ["from 1: [0]", "revoked [0]", "from 1: [1]"]);
    let has_given_up = |group: &Group| group.owned.iter().eq([&1]);
    cluster
        .wait_for_group("it has only partition 1", has_given_up)
        .await;
    let committed = cluster.group(|group| group.committed.get(&0).copied());
    assert!(committed >= Some(2), "{committed:?}");
    assert_eq!(consumer.take_rebalances().len(), 2);

    timeout(PATIENCE, consumer.close()).await.unwrap().unwrap();
    assert_eq!(told.lock().last().unwrap(), "revoked [1]");
    assert!(cluster.group(|group| group.has_left));
}

#[tokio::test]
async fn a_member_that_was_removed_goes_on_where_the_group_is() {
    let (cluster, client) = filled(3).await;
    cluster.group(|group| group.assign([0]));
    let mut consumer = client.group_consumer(manual());
    let told = Told::default();
    consumer.set_listener(Notes(Arc::clone(&told)));
    assert_eq!(next(&mut consumer).await, (0, 1));
    // Another member has read one record more, and this one gets the partition again.
    cluster.group(|group| {
        group.committed.insert(0, 2);
        group.remove();
    });
    read_until_told(&mut consumer, &told, 3).await;
    assert_eq!(*told.lock(), ["from 1: [0]", "lost [0]", "from 2: [0]"]);
}

/// Is never done with the first revocation that it is told of.
struct Stuck(Told);

impl RebalanceListener for Stuck {
    async fn partitions_revoked(
        &mut self,
        _consumer: &mut GroupConsumer,
        _partitions: &[(String, PartitionIndex)],
    ) {
        let is_first = {
            let mut told = self.0.lock();
            told.push("revoked".to_owned());
            told.len() == 1
        };
        if is_first {
            std::future::pending::<()>().await;
        }
    }
}

#[tokio::test]
async fn a_listener_whose_call_was_cancelled_is_called_again() {
    let (cluster, client) = filled(1).await;
    cluster.group(|group| group.assign([0]));
    let mut consumer = client.group_consumer(manual());
    let told = Told::default();
    consumer.set_listener(Stuck(Arc::clone(&told)));
    next(&mut consumer).await;
    cluster.group(|group| group.assign([]));
    let is_told = async {
        while told.lock().is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = is_told => {}
        record = consumer.next() => panic!("there is no further record: {record:?}"),
    }
    assert_eq!(consumer.assignment().len(), 1);
    read_until_told(&mut consumer, &told, 2).await;
    assert_eq!(consumer.assignment(), []);
}

#[tokio::test]
async fn a_regular_expression_goes_to_the_coordinator() {
    let (cluster, client) = filled(1).await;
    cluster.group(|group| group.assign([0]));
    let mut consumer = client.group_consumer(GroupConsumerConfig::matching("g", "t.*"));
    next(&mut consumer).await;
    let said = cluster.group(|group| group.said.clone());
    assert_eq!((said.regex.as_str(), said.topics.len()), ("t.*", 0));
}

#[tokio::test]
async fn a_paused_partition_stays_with_the_member() {
    let (cluster, client) = filled(2).await;
    cluster.group(|group| group.assign([0, 1]));
    let mut consumer = client.group_consumer(manual());
    let first = consumer.next().await.unwrap();
    consumer.pause("t", first.partition).unwrap();
    let other = 1 - first.partition.0;
    for offset in 0..2 {
        assert_eq!(next(&mut consumer).await, (other, offset));
    }
    assert_eq!(consumer.assignment().len(), 2);
    consumer.unpause("t", first.partition).unwrap();
    assert_eq!(next(&mut consumer).await, (first.partition.0, 1));
    let unknown = consumer.pause("u", ZERO);
    assert!(matches!(unknown, Err(ConsumeError::NotAssigned { .. })));
}

#[tokio::test]
async fn a_closed_consumer_has_left_its_group() {
    let (cluster, client) = filled(1).await;
    cluster.group(|group| group.assign([0]));
    let mut consumer = client.group_consumer(manual());
    next(&mut consumer).await;
    consumer.close().await.unwrap();
    assert!(cluster.group(|group| group.has_left));
}
