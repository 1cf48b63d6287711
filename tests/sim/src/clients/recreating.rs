//! Deletes a topic and creates it again between two attempts of a numbered call (I21).

use ottla_kafka::Id;
use ottla_model::{ErrorCode as E, TopicId};
use ottla_proto::v1;
use ottla_proto::v1::log_service_client::LogServiceClient;
use tonic::transport::Channel;

use super::publisher::Publisher;
use super::subscribers::create_topic;
use super::{Client, admin};
use crate::world::dice;
use crate::world::trace::{self, require};

/// The mirror leaves out the topics with this prefix.
const TOPIC: &str = "subscribed-again";
/// Below the newest feature level, a call belongs to the topic of its first attempt.
const DESERVED: [E; 3] = [
    E::UnknownTopicOrPartition,
    E::UnknownTopicId,
    E::UnknownProducerId,
];

type Service = LogServiceClient<Channel>;

pub async fn run(mut client: Client) {
    while client.rest(2_000).await {
        round(&mut client).await;
    }
}

/// Ends at the first request without a response.
async fn round(client: &mut Client) -> Option<()> {
    create_topic(client, TOPIC).await.then_some(())?;
    let producer = Publisher::create(client, "").await.ok()?.producer;
    let call = v1::PublishRequest {
        producer: producer.clone(),
        sequence: 1,
        ..request(&producer)
    };
    let first = publish(client, &mut client.log_service(), call.clone()).await;
    let deleted = read(client, &mut client.log_service()).await?.topic_id;
    let id = Id(*deleted.parse::<TopicId>().ok()?.as_bytes());
    admin::delete(client, id).await.then_some(())?;
    create_topic(client, TOPIC).await.then_some(())?;
    // One broker serves the rest, and has heard of the new topic.
    let service = &mut client.log_service();
    let created = Some(read(client, service).await?.topic_id).filter(|it| *it != deleted)?;
    for _ in 0..dice::range(0..4) {
        publish(client, service, request("other")).await?;
    }
    let second = publish(client, service, call.clone()).await?;
    let third = publish(client, service, call).await?;
    let stored = Some(read(client, service).await?).filter(|it| it.topic_id == created)?;
    // A leader that was replaced may serve a shorter log.
    (stored.records.last()?.offset >= second).then_some(())?;
    let own = (stored.records.iter()).filter(|it| it.value.as_ref() == Some(&producer));
    let own = Vec::from_iter(own.map(|it| it.offset));
    require!(
        "I21",
        second == third && own == [second],
        "a call had {first:?}, and in the new topic {second} and {third}, but is at {own:?}"
    );
    trace::count("publisher: repeated in a new topic");
    Some(())
}

fn request(value: &str) -> v1::PublishRequest {
    v1::PublishRequest {
        topic: TOPIC.to_owned(),
        records: vec![v1::PlainRecord {
            value: value.to_owned(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// The offset of the record.
async fn publish(client: &Client, service: &mut Service, call: v1::PublishRequest) -> Option<i64> {
    let response = match call.producer.is_empty() {
        true => (tokio::time::timeout(client.timeout(), service.publish(call))
            .await
            .ok()?)
        .ok(),
        false => client.attempt(&DESERVED, service.publish(call)).await.ok(),
    };
    Some(response?.into_inner().records[0].offset)
}

async fn read(client: &Client, service: &mut Service) -> Option<v1::ReadResponse> {
    let request = v1::ReadRequest {
        topic: TOPIC.to_owned(),
        from: Some(v1::read_request::From::Earliest(true)),
        ..Default::default()
    };
    let response = tokio::time::timeout(client.timeout(), service.read(request)).await;
    Some(response.ok()?.ok()?.into_inner())
}
