//! Another cluster takes over the addresses: nothing that was meant for the old one reaches it.

use std::time::Duration;

use crate::{Client, ClientConfig, ConsumerConfig, ProducerConfig, ProducerRecord, StartPosition};
use ottla_model::{ErrorCode, PartitionIndex};
use tokio::time::timeout;

use crate::tests::fake::FakeCluster;

const PATIENCE: Duration = Duration::from_secs(20);

fn record() -> ProducerRecord {
    ProducerRecord::new("t", "x").to_partition(PartitionIndex(0))
}

#[tokio::test]
async fn producers_consumers_and_calls_end_and_say_which_cluster_answers() {
    let old = FakeCluster::with_topic(2, "t", 1);
    let client = old.client().await;
    let producer = client.producer(ProducerConfig::default());
    let mut consumer = client.consumer(ConsumerConfig::default());
    let start = vec![(PartitionIndex(0), StartPosition::Earliest)];
    consumer.assign("t", start).await.unwrap();
    producer.send(record()).await.unwrap().await.unwrap();
    assert_eq!(consumer.poll(PATIENCE).await.unwrap().len(), 1);

    let new = old.replace("new");
    new.create_topic("t", 1);
    // A call may reach the new cluster before the client has noticed the replacement.
    let refused = async {
        loop {
            if let Err(error) = client.admin().describe_topic("t").await {
                return error;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let call = timeout(PATIENCE, refused).await.expect("it is noticed");
    assert_eq!(
        call.code(),
        Some(ErrorCode::InconsistentClusterId),
        "{call}"
    );
    let sent = producer.send(record());
    let failed = match timeout(PATIENCE, sent).await.expect("it ends") {
        Ok(delivery) => timeout(PATIENCE, delivery)
            .await
            .expect("it ends")
            .unwrap_err(),
        Err(error) => error,
    };
    assert_eq!(failed.code, ErrorCode::InconsistentClusterId, "{failed}");
    let read = consumer.poll(PATIENCE).await.unwrap_err();
    assert_eq!(
        read.code(),
        Some(ErrorCode::InconsistentClusterId),
        "{read}"
    );
    for error in [call.to_string(), failed.to_string(), read.to_string()] {
        assert!(error.contains("now belongs to the cluster new"), "{error}");
    }
    assert!(new.values("t", 0).is_empty());
    // A new client uses the new cluster.
    let client = Client::connect(ClientConfig::new(new.bootstrap()))
        .await
        .unwrap();
    let producer = client.producer(ProducerConfig::default());
    producer.send(record()).await.unwrap().await.unwrap();
}

#[tokio::test]
async fn a_record_on_its_way_when_the_cluster_is_replaced_fails() {
    let old = FakeCluster::with_topic(1, "t", 1);
    let client = old.client().await;
    let producer = client.producer(ProducerConfig {
        linger: Duration::from_secs(1),
        ..ProducerConfig::default()
    });
    let delivery = producer.send(record()).await.unwrap();
    let new = old.replace("new");
    new.create_topic("t", 1);
    let failed = timeout(PATIENCE, delivery)
        .await
        .expect("it ends")
        .unwrap_err();
    assert_eq!(failed.code, ErrorCode::InconsistentClusterId, "{failed}");
    assert!(new.values("t", 0).is_empty());
}

#[tokio::test]
async fn a_client_works_again_once_its_own_cluster_is_back() {
    let old = FakeCluster::with_topic(1, "t", 1);
    let client = old.client().await;
    let producer = client.producer(ProducerConfig::default());
    producer.send(record()).await.unwrap().await.unwrap();
    let other = old.replace("other");
    let is_replaced = |cluster: &crate::ClusterSnapshot| cluster.replaced().is_some();
    client.wait_for(is_replaced, PATIENCE).await.unwrap();
    let back = other.replace("fake");
    back.create_topic("u", 1);
    let is_back = |cluster: &crate::ClusterSnapshot| cluster.topic("u").is_some();
    client.wait_for(is_back, PATIENCE).await.unwrap();
    let record = ProducerRecord::new("u", "x");
    producer.send(record).await.unwrap().await.unwrap();
    client.admin().describe_topic("u").await.unwrap();
}
