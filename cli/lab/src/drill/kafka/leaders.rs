//! The leaders of a topic's partitions. All brokers are asked and the highest leader epoch counts,
//! so a broker that is cut off misleads nobody.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_kafka::Text;
use ottla_kafka::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use ottla_proto::convert::endpoint_text;
use ottla_proto::v1::Endpoint;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::connection::Dialer;

/// The time between two Metadata requests to any of the brokers.
const INTERVAL: Duration = Duration::from_millis(20);

/// The leader epoch and the leader's address of each partition.
#[derive(Debug, Default)]
pub struct Leaders(BTreeMap<i32, (i32, String)>);

impl Leaders {
    pub fn address(&self, partition: i32) -> Option<&str> {
        self.0.get(&partition).map(|(_, address)| address.as_str())
    }

    /// Returns whether anything has changed.
    fn merge(&mut self, metadata: &MetadataResponse) -> bool {
        let mut has_changed = false;
        for partition in metadata.topics.iter().flat_map(|it| &it.partitions) {
            let (index, epoch) = (partition.partition_index, partition.leader_epoch);
            let is_newer = self.0.get(&index).is_none_or(|(known, _)| epoch > *known);
            let mut brokers = metadata.brokers.iter();
            let leader = brokers.find(|it| it.node_id == partition.leader_id);
            if let Some(leader) = leader.filter(|_| is_newer) {
                let address = endpoint_text(&Endpoint {
                    host: leader.host.to_string(),
                    port: leader.port.try_into().unwrap_or_default(),
                });
                self.0.insert(index, (epoch, address));
                has_changed = true;
            }
        }
        has_changed
    }
}

/// Asks the brokers until the tasks are dropped.
pub fn follow(
    dialer: &Arc<Dialer>,
    brokers: &[String],
    topic: &Text,
) -> (watch::Receiver<Leaders>, JoinSet<()>) {
    let (leaders, receiver) = watch::channel(Leaders::default());
    let interval = INTERVAL * u32::try_from(brokers.len()).unwrap_or(u32::MAX);
    let mut tasks = JoinSet::new();
    for (address, place) in brokers.iter().cloned().zip(0..) {
        let (dialer, topic, leaders) = (Arc::clone(dialer), topic.clone(), leaders.clone());
        tasks.spawn(async move {
            sleep(INTERVAL * place).await;
            loop {
                let Err(error) = poll(&dialer, &address, &topic, &leaders, interval).await;
                tracing::debug!(%error, address, "a Metadata request failed");
                sleep(interval).await;
            }
        });
    }
    (receiver, tasks)
}

async fn poll(
    dialer: &Dialer,
    address: &str,
    topic: &Text,
    leaders: &watch::Sender<Leaders>,
    interval: Duration,
) -> anyhow::Result<std::convert::Infallible> {
    let topic = MetadataRequestTopic {
        name: Some(topic.clone()),
        ..MetadataRequestTopic::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let mut connection = dialer.open(address).await?;
    loop {
        let metadata = connection.call(12, &request).await?;
        leaders.send_if_modified(|leaders| leaders.merge(&metadata));
        sleep(interval).await;
    }
}

#[cfg(test)]
mod tests {
    use ottla_kafka::messages::metadata::{MetadataBroker, MetadataPartition, MetadataTopic};

    use super::*;

    fn metadata(leader_id: i32, leader_epoch: i32) -> MetadataResponse {
        let broker = |node_id| MetadataBroker {
            node_id,
            host: "::1".into(),
            port: node_id,
            rack: None,
        };
        let partitions = vec![MetadataPartition {
            leader_id,
            leader_epoch,
            ..MetadataPartition::default()
        }];
        MetadataResponse {
            brokers: vec![broker(1), broker(2)],
            topics: vec![MetadataTopic {
                partitions,
                ..MetadataTopic::default()
            }],
            ..MetadataResponse::default()
        }
    }

    #[test]
    fn a_stale_broker_does_not_bring_an_old_leader_back() {
        let mut leaders = Leaders::default();
        assert!(leaders.merge(&metadata(1, 4)));
        assert!(!leaders.merge(&metadata(-1, 5)));
        assert!(leaders.merge(&metadata(2, 5)));
        assert!(!leaders.merge(&metadata(1, 4)));
        assert_eq!(leaders.address(0), Some("[::1]:2"));
    }
}
