//! Asks brokers what they know of partitions and of the quorum, and has the answers checked.

use ottla_kafka::Text;
use ottla_kafka::messages::cluster::{
    DescribeQuorumRequest, DescribeQuorumResponse, DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse, DescribedTopic, QuorumPartition, QuorumPartitionResponse,
    QuorumTopic,
};
use ottla_kafka::messages::metadata::{MetadataRequest, MetadataResponse};

use super::admin::REPLICAS;
use super::{Client, Failure};
use crate::world::{sleep_ms, trace};

/// All topics, the internal ones included.
pub async fn topics(client: &mut Client, node: i32) -> Result<Vec<DescribedTopic>, Failure> {
    let response: DescribeTopicPartitionsResponse = client
        .call(node, 0, DescribeTopicPartitionsRequest::default())
        .await?;
    for topic in &response.topics {
        let mut leaders = client.run.leaders.borrow_mut();
        topic
            .partitions
            .iter()
            .for_each(|it| leaders.partition(topic.topic_id, it));
    }
    Ok(response.topics)
}

pub async fn quorum(client: &mut Client) -> Result<QuorumPartitionResponse, Failure> {
    let topic = QuorumTopic {
        topic_name: Text::from_static("__cluster_metadata"),
        partitions: vec![QuorumPartition::default()],
    };
    let response: DescribeQuorumResponse = client
        .call(
            client.any_broker(),
            2,
            DescribeQuorumRequest {
                topics: vec![topic],
            },
        )
        .await?;
    let mut found = response.topics.into_iter().flat_map(|it| it.partitions);
    let found = found
        .find(|it| it.error_code == 0 && it.leader_id >= 0)
        .ok_or(Failure::NoResponse)?;
    client
        .run
        .leaders
        .borrow_mut()
        .controller(found.leader_epoch, found.leader_id);
    Ok(found)
}

async fn is_replicated(client: &mut Client, broker: i32) -> bool {
    let Ok(metadata) = client.metadata(broker).await else {
        return false;
    };
    let mut partitions = metadata.topics.iter().flat_map(|it| &it.partitions);
    metadata.brokers.len() == client.run.plan.brokers.len()
        && partitions.all(|it| it.replica_nodes.len() == REPLICAS && it.isr_nodes.len() == REPLICAS)
}

/// An admin client asks for no topics, and cannot reach a controller that the response omits.
async fn check_controller_id(client: &mut Client, broker: i32) {
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        ..MetadataRequest::default()
    };
    let Ok(response) = client.call::<MetadataResponse>(broker, 12, request).await else {
        return;
    };
    let id = response.controller_id;
    if id != -1 && response.brokers.iter().all(|it| it.node_id != id) {
        let text = format!("broker {broker} names {id} as the controller, and does not list it");
        trace::violation("I6", text);
    }
}

pub async fn observe(mut client: Client) {
    while !client.run.is_over() {
        let broker = client.any_broker();
        let _ = topics(&mut client, broker).await;
        let _ = quorum(&mut client).await;
        check_controller_id(&mut client, broker).await;
        if !client.run.is_replicated.get() {
            let is_replicated = is_replicated(&mut client, broker).await;
            client.run.is_replicated.set(is_replicated);
        }
        sleep_ms(500).await;
    }
}
