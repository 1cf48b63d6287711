//! A publisher fills a topic that gains partitions. One group of subscribers acknowledges the
//! records, and another copies them with `PublishAtomic` (I22).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_model::ErrorCode as E;
use ottla_proto::v1::admin_service_client::AdminServiceClient;
use ottla_proto::v1::{self, subscribe_request::From};
use tokio::time::timeout;

use super::admin::REPLICAS;
use super::publisher::{Publisher, publish_all};
use super::{Client, Failure, back_off};
use crate::heal::{holds, until};
use crate::world::dice;
use crate::world::trace::{self, require};

const INPUT: &str = "subscribed-input";
const OUTPUTS: [&str; 2] = ["subscribed-left", "subscribed-right"];
const PARTITIONS_MAX: i32 = 4;
/// A broker may not know a new topic yet. A late `CreateProducer` fences its own repetition.
const DESERVED: [E; 3] = [
    E::FencedMemberEpoch,
    E::UnknownTopicOrPartition,
    E::ProducerFenced,
];

/// The values of a topic by partition and offset. Each value is unique.
type Values = BTreeMap<(i32, i64), String>;

#[derive(Default)]
pub struct Subscribed {
    has_topics: bool,
    published: Values,
    /// What the acknowledging group has processed.
    processed: BTreeSet<(i32, i64)>,
    /// The last offset whose acknowledgement has succeeded, by partition.
    acknowledged: BTreeMap<i32, i64>,
}

pub async fn run(client: Client, number: usize) {
    if number == 0 {
        return publish(&client).await;
    }
    while client.think().await {
        if client.run.subscribed.borrow().has_topics {
            let life = Duration::from_millis(dice::range(500..15_000));
            let _ = timeout(life, subscribe(&client, number)).await;
        }
    }
}

pub(super) async fn create_topic(client: &Client, name: &str) -> bool {
    let request = v1::CreateTopicRequest {
        name: name.to_owned(),
        partitions: 1,
        replication_factor: REPLICAS as i32,
        configs: vec![v1::ConfigEntry {
            name: "retention.ms".into(),
            value: "-1".into(),
        }],
        ..Default::default()
    };
    let created = timeout(
        client.timeout(),
        AdminServiceClient::new(client.channel()).create_topic(request),
    )
    .await;
    created.is_ok_and(|it| {
        it.err()
            .is_none_or(|it| it.code() == tonic::Code::AlreadyExists)
    })
}

async fn publish(client: &Client) {
    for name in [INPUT, OUTPUTS[0], OUTPUTS[1]] {
        while !create_topic(client, name).await {
            if !client.think().await {
                return;
            }
        }
    }
    client.run.subscribed.borrow_mut().has_topics = true;
    let mut records = (0..).map(|number| v1::PlainRecord {
        key: dice::pick(&["", "a", "b", "c", "d"]).to_owned(),
        value: format!("{number}"),
        ..Default::default()
    });
    while client.think().await {
        let Ok(mut publisher) = Publisher::create(client, "").await else {
            continue;
        };
        while client.think().await {
            let requests = Vec::from_iter(
                (0..dice::range(1..=2))
                    .map(|_| publisher.request(INPUT, None, records.by_ref().take(3).collect())),
            );
            let (answers, ()) = futures::join!(
                publish_all(client, &requests, &[E::UnknownTopicOrPartition]),
                grow(client)
            );
            for (at, record) in answers
                .iter()
                .flatten()
                .zip(requests.iter().flat_map(|it| &it.records))
            {
                let before = client
                    .run
                    .subscribed
                    .borrow_mut()
                    .published
                    .insert((at.partition, at.offset), record.value.clone());
                require!("I21", before.is_none(), "two records are at {at:?}");
            }
            if answers.len() < requests.len() {
                break;
            }
        }
    }
}

async fn grow(client: &Client) {
    if dice::percent(10) {
        let request = v1::CreatePartitionsRequest {
            name: INPUT.to_owned(),
            total: dice::range(2..=PARTITIONS_MAX),
            ..Default::default()
        };
        let _ = timeout(
            client.timeout(),
            AdminServiceClient::new(client.channel()).create_partitions(request),
        )
        .await;
    }
}

/// Subscribers with an even number copy.
async fn subscribe(client: &Client, number: usize) -> Result<(), Failure> {
    let mut copier = match number % 2 {
        0 => Some(Publisher::create(client, &format!("copier-{number}")).await?),
        _ => None,
    };
    let request = v1::SubscribeRequest {
        topic: INPUT.to_owned(),
        group: format!("subscribers-{}", number % 2),
        from: Some(From::Earliest(true)),
        max_response_records: if client.run.is_over() {
            0
        } else {
            dice::pick(&[0, 2])
        },
        ack_timeout_ms: dice::pick(&[2_000, 10_000]),
        ..Default::default()
    };
    let acknowledged = client.run.subscribed.borrow().acknowledged.clone();
    let mut stream = client
        .attempt(&DESERVED, client.log_service().subscribe(request))
        .await?
        .into_inner();
    while let Some(response) = stream
        .message()
        .await
        .map_err(|it| client.judge(&it, &DESERVED))?
    {
        let v1::SubscribedRecord {
            partition, offset, ..
        } = response.records[0];
        tracing::trace!("subscriber {number} gets {offset}: {}", response.ack_token);
        if let Some(copier) = &mut copier {
            copy(client, copier, response).await?;
            continue;
        }
        require!(
            "I22",
            acknowledged.get(&partition) < Some(&offset),
            "{partition}@{offset} is delivered after its acknowledgement"
        );
        acknowledge(client, response).await?;
    }
    Ok(())
}

async fn acknowledge(client: &Client, response: v1::SubscribeResponse) -> Result<(), Failure> {
    let positions = Vec::from_iter(response.records.iter().map(|it| (it.partition, it.offset)));
    client
        .run
        .subscribed
        .borrow_mut()
        .processed
        .extend(&positions);
    let request = v1::AckRequest {
        ack_tokens: vec![response.ack_token],
        ack_before_offset: None,
    };
    repeat(async || {
        client
            .attempt(&DESERVED, client.log_service().ack(request.clone()))
            .await
    })
    .await?;
    trace::count("subscriber: acknowledged");
    let acknowledged = &mut client.run.subscribed.borrow_mut().acknowledged;
    for (partition, offset) in positions {
        let last = acknowledged.entry(partition).or_default();
        *last = offset.max(*last);
    }
    Ok(())
}

async fn copy(
    client: &Client,
    copier: &mut Publisher,
    response: v1::SubscribeResponse,
) -> Result<(), Failure> {
    let records = response.records.iter().map(|it| v1::PlainRecord {
        value: it.value().to_owned(),
        ..Default::default()
    });
    let writes = OUTPUTS.map(|it| v1::TopicRecords {
        topic: it.to_owned(),
        partition: None,
        records: records.clone().collect(),
    });
    copier.sequence += 1;
    let request = v1::PublishAtomicRequest {
        producer: copier.producer.clone(),
        sequence: copier.sequence,
        writes: writes.into(),
        ack_tokens: vec![response.ack_token],
        ack_before_offset: None,
    };
    repeat(async || {
        client
            .attempt(
                &DESERVED,
                client.log_service().publish_atomic(request.clone()),
            )
            .await
    })
    .await?;
    trace::count("subscriber: copied");
    Ok(())
}

async fn repeat<T>(call: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    loop {
        match call().await {
            Err(Failure::NoResponse) => back_off().await,
            answer => return answer,
        }
    }
}

async fn read_all(client: &Client, topic: &str) -> Result<Values, Failure> {
    let mut request = v1::ReadRequest {
        topic: topic.to_owned(),
        from: Some(v1::read_request::From::Earliest(true)),
        read_committed: true,
        ..Default::default()
    };
    let mut values = Values::new();
    loop {
        let read = client
            .attempt(&[], client.log_service().read(request.clone()))
            .await?
            .into_inner();
        if read.records.is_empty() {
            break;
        }
        values.extend(
            read.records
                .iter()
                .map(|it| ((it.partition, it.offset), it.value().to_owned())),
        );
        request.positions = read.positions;
    }
    require!(
        "I22",
        BTreeSet::from_iter(values.values()).len() == values.len(),
        "{topic} has a duplicate"
    );
    Ok(values)
}

async fn is_complete(client: &Client) -> Result<bool, Failure> {
    let input = read_all(client, INPUT).await?;
    for (at, value) in &client.run.subscribed.borrow().published {
        require!(
            "I21",
            input.get(at) == Some(value),
            "{value} is not at {at:?} of {INPUT}"
        );
    }
    let origins = BTreeMap::from_iter(input.iter().map(|(at, value)| (value, *at)));
    let mut is_complete = input
        .keys()
        .all(|it| client.run.subscribed.borrow().processed.contains(it));
    for topic in OUTPUTS {
        let mut copied = Vec::from_iter(
            read_all(client, topic)
                .await?
                .values()
                .map(|it| origins.get(it).copied()),
        );
        copied.sort_by_key(|it| it.map(|(partition, _)| partition));
        require!(
            "I22",
            copied.is_sorted(),
            "{topic} has another order than {INPUT}"
        );
        is_complete &= copied.into_iter().eq(input.keys().copied().map(Some));
    }
    Ok(is_complete)
}

/// Both groups get through the topic, and the copies have each record once.
pub async fn finish(client: &Client) {
    if client.run.subscribed.borrow().published.is_empty() {
        return;
    }
    let work = async |number| loop {
        let _ = subscribe(client, number).await;
        back_off().await;
    };
    let is_done = async || is_complete(client).await == Ok(true);
    tokio::select! {
        biased;
        () = until("I22", holds(is_done, "a group of subscribers lacks records")) => {}
        () = work(1) => {}
        () = work(2) => {}
    }
}
