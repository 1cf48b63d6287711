use std::net::TcpStream;
use std::time::Duration;

use ottla_client::{
    Client, ClientConfig, ConsumerConfig, NewTopic, ProducerConfig, ProducerRecord, StartPosition,
};
use tokio::time::timeout;

use super::Cluster;

const TIMEOUT: Duration = Duration::from_secs(60);

async fn connect(cluster: &Cluster) -> Client {
    let config = ClientConfig::new([cluster.bootstrap()]);
    Client::connect(config).await.expect("a broker")
}

#[tokio::test]
async fn acknowledged_records_survive_a_power_failure_of_all_nodes() {
    let mut cluster = Cluster::start(3).await.unwrap();
    let client = connect(&cluster).await;
    client
        .admin()
        .create_topic(NewTopic::new("t"))
        .await
        .unwrap();
    let producer = client.producer(ProducerConfig::default());
    for number in 0..20 {
        let sent = producer.send(ProducerRecord::new("t", number.to_string()));
        sent.await.unwrap().await.unwrap();
    }
    for id in 1..=3 {
        cluster.cut_power(id).await.unwrap();
    }
    cluster.start_stopped().await.unwrap();
    cluster.stop(1).await.unwrap();
    let mut consumer = connect(&cluster).await.consumer(ConsumerConfig::default());
    consumer
        .assign_all("t", StartPosition::Earliest)
        .await
        .unwrap();
    for number in 0..20 {
        let record = timeout(TIMEOUT, consumer.next()).await.unwrap().unwrap();
        assert_eq!(record.value.unwrap(), number.to_string());
    }
}

#[tokio::test]
async fn a_dropped_cluster_has_released_its_ports() {
    let address = Cluster::start(1).await.unwrap().bootstrap();
    assert!(TcpStream::connect(address).is_err());
}

#[tokio::test]
async fn mistakes_are_named() {
    let none = Cluster::start(0).await.unwrap_err().to_string();
    assert!(none.contains("at least one node"), "{none}");
    let refused = Cluster::start_with(1, "[broker]\nthreads = 0")
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("broker.threads"), "{refused}");
    let unknown = Cluster::start(1).await.unwrap().stop(2).await.unwrap_err();
    assert!(unknown.to_string().contains("no node 2"), "{unknown}");
}
