//! A share group with dead letters: its settings, its workers, and the end at which it has finished
//! every record.

mod grpc;
mod kafka;

use bytes::Bytes;
use ottla_kafka::Text;
use ottla_kafka::messages::configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, IncrementalConfig,
    IncrementalResource,
};
use ottla_kafka::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ottla_kafka::messages::share_groups::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, WantedShareOffsets,
};
use ottla_kafka::messages::topics::{
    CreatableConfig, CreatableTopic, CreateTopicsRequest, CreateTopicsResponse,
};
use ottla_model::ErrorCode as E;
use ottla_model::batch::{Record, decode_records, each_batch};

use super::admin::REPLICAS;
use super::read::{Cursor, note_read};
use super::{Client, Coordinator, back_off, metadata};
use crate::check::{Delivery, Partition};
use crate::heal::{Check, until};
use crate::world::{dice, trace};

const GROUP: &str = "workers";
const DEAD_LETTERS: &str = "dlq.workers";
const CLUSTER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
/// What an acknowledgement may fail with.
const NOT_ACKNOWLEDGED: [E; 6] = [
    E::InvalidRecordState,
    E::NotLeaderOrFollower,
    E::CoordinatorNotAvailable,
    E::UnknownTopicId,
    E::UnknownTopicOrPartition,
    E::FencedStateEpoch,
];

pub async fn run(mut client: Client, number: usize) {
    if number == 0 {
        configure(&mut client).await;
    }
    while client.run.shares.borrow().settings.is_none() {
        if !client.think().await {
            return;
        }
    }
    match number == 1 && dice::percent(50) {
        true => grpc::run(client).await,
        false => kafka::run(client).await,
    }
}

fn group_settings(lock_ms: u64, is_committed: bool) -> [(&'static str, String); 8] {
    let isolation = if is_committed {
        "read_committed"
    } else {
        "read_uncommitted"
    };
    [
        ("share.auto.offset.reset", "earliest".to_owned()),
        ("share.isolation.level", isolation.to_owned()),
        ("share.record.lock.duration.ms", lock_ms.to_string()),
        (
            "share.delivery.count.limit",
            dice::pick(&[2, 3, 5]).to_string(),
        ),
        ("share.partition.max.record.locks", "100".to_owned()),
        (
            "share.redelivery.backoff.ms",
            dice::pick(&[0, 100]).to_string(),
        ),
        ("errors.deadletterqueue.topic.name", DEAD_LETTERS.to_owned()),
        (
            "errors.deadletterqueue.copy.record.enable",
            dice::percent(50).to_string(),
        ),
    ]
}

async fn configure(client: &mut Client) {
    let (lock_ms, is_committed) = (dice::pick(&[1_000_u64, 4_000]), dice::percent(50));
    let of_cluster = [
        ("group.share.min.record.lock.duration.ms", "1000".to_owned()),
        ("group.share.heartbeat.interval.ms", "500".to_owned()),
        ("group.share.session.timeout.ms", "6000".to_owned()),
    ];
    let of_group = group_settings(lock_ms, is_committed);
    for (resource_type, name, configs) in [
        (CLUSTER_RESOURCE, "", &of_cluster[..]),
        (GROUP_RESOURCE, GROUP, &of_group[..]),
    ] {
        let configs = configs.iter().map(|(name, value)| IncrementalConfig {
            name: Text::from_static(name),
            value: Some(value.as_str().into()),
            ..Default::default()
        });
        let resources = vec![IncrementalResource {
            resource_type,
            resource_name: name.into(),
            configs: configs.collect(),
        }];
        let request = IncrementalAlterConfigsRequest {
            resources,
            validate_only: false,
        };
        while !client
            .administer::<IncrementalAlterConfigsResponse>(
                "share: configured",
                client.any_broker(),
                1,
                request.clone(),
                &[],
            )
            .await
        {
            if !client.rest(500).await {
                return;
            }
        }
    }
    // A leader that does not know the settings yet would apply the defaults.
    for broker in client.run.plan.brokers.clone() {
        while !has_dead_letter_topic(client, broker.into()).await {
            if !client.rest(500).await {
                return;
            }
        }
    }
    client.run.shares.borrow_mut().settings = Some((lock_ms, is_committed));
}

/// Creates it if that broker does not have it.
async fn has_dead_letter_topic(client: &mut Client, broker: i32) -> bool {
    let known = client.metadata(broker).await;
    if known.is_ok_and(|it| {
        it.topics
            .iter()
            .any(|it| it.name.as_deref() == Some(DEAD_LETTERS))
    }) {
        return true;
    }
    let configs = [
        ("errors.deadletterqueue.group.enable", "true"),
        ("retention.ms", "-1"),
    ];
    let configs = configs.map(|(name, value)| CreatableConfig {
        name: name.into(),
        value: Some(value.into()),
    });
    let topic = CreatableTopic {
        name: DEAD_LETTERS.into(),
        num_partitions: 1,
        replication_factor: REPLICAS as i16,
        assignments: Vec::new(),
        configs: configs.to_vec(),
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 3_000,
        validate_only: false,
    };
    client
        .administer::<CreateTopicsResponse>(
            "share: dead-letter topic created",
            broker,
            7,
            request,
            &[],
        )
        .await;
    false
}

/// What a worker does with a record; `None` lets the lock expire. Some records always fail.
fn verdict(offset: i64) -> Option<i8> {
    match dice::range(0..100) {
        _ if offset % 23 == 7 => Some(RELEASE),
        0..5 => Some(RELEASE),
        5..8 => Some(REJECT),
        8..10 => None,
        _ => Some(ACCEPT),
    }
}

fn note_delivery(client: &Client, partition: Partition, record: &Record, delivery: Delivery) {
    let mut shares = client.run.shares.borrow_mut();
    let is_committed = shares.settings.is_some_and(|it| it.1);
    note_read(
        &mut client.run.records.borrow_mut(),
        partition,
        record,
        is_committed,
    );
    shares.delivered((partition, record.offset.0), delivery);
}

fn records_of(batches: &[Bytes]) -> Vec<Record> {
    let bytes = Bytes::from(batches.concat());
    let decoded = each_batch(&bytes).map(|(_, it)| decode_records(&bytes.slice_ref(it), 1 << 24));
    let decoded: Result<Vec<_>, _> = decoded.collect();
    decoded
        .inspect_err(|it| trace::violation("I8", format_args!("a corrupt batch was served: {it}")))
        .unwrap_or_default()
        .concat()
}

/// A worker accepts what is left. Then every record must be accepted, or have a dead letter.
pub async fn finish(client: &mut Client) {
    let Some((_, is_committed)) = client.run.shares.borrow().settings else {
        return;
    };
    let partitions = client.run.topics.borrow().live().to_vec();
    let mut starts = Vec::new();
    until("I9", async || {
        grpc::drain(client).await;
        starts = start_offsets(client, &partitions).await?;
        Ok(())
    })
    .await;
    until("I9", async || read_dead_letters(client).await).await;
    for (partition, start) in partitions.into_iter().zip(starts) {
        let mut cursor = Cursor::new(partition, is_committed);
        until("I9", async || {
            while cursor.position < start {
                let fetched = cursor.fetch(client, 1 << 20, 200).await;
                fetched.map_err(|it| format!("{partition:?} cannot be read: {it:?}"))?;
            }
            Ok(())
        })
        .await;
        // An earlier leader may have compacted what this one still has.
        let is_replaced = |offset| (client.run.records.borrow()).may_be_replaced(partition, offset);
        (cursor.delivered).retain(|it| *it < start && !is_replaced(*it));
        client
            .run
            .shares
            .borrow()
            .check_finished(partition, &cursor.delivered);
    }
}

/// Fails while the group has a lag.
async fn start_offsets(client: &mut Client, partitions: &[Partition]) -> Result<Vec<i64>, String> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![WantedShareOffsets {
            group_id: GROUP.into(),
            topics: None,
        }],
    };
    let described: Result<DescribeShareGroupOffsetsResponse, _> = client
        .coordinate(&Coordinator::OfGroup(GROUP), 1, request, 0)
        .await;
    let described = described.map_err(|it| format!("the share group is not described: {it:?}"))?;
    let start = |partition: &Partition| {
        let topic = described.groups[0]
            .topics
            .iter()
            .find(|it| it.topic_id == partition.id())?;
        let found = topic
            .partitions
            .iter()
            .find(|it| it.partition_index == partition.index)?;
        (found.lag == 0).then_some(found.start_offset)
    };
    let starts: Option<_> = partitions.iter().map(start).collect();
    starts.ok_or_else(|| format!("the share group has a lag: {described:?}"))
}

async fn read_dead_letters(client: &mut Client) -> Check {
    let topics = metadata::topics(client, client.any_broker())
        .await
        .unwrap_or_default();
    let topic = topics
        .iter()
        .find(|it| it.name.as_deref() == Some(DEAD_LETTERS))
        .ok_or("no dead-letter topic")?;
    let (leader, mut fetch_offset) = (&topic.partitions[0], 0);
    loop {
        let part = FetchPartition {
            fetch_offset,
            current_leader_epoch: leader.leader_epoch,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topics = vec![FetchTopic {
            topic_id: topic.topic_id,
            partitions: vec![part],
            ..Default::default()
        }];
        let response: Result<FetchResponse, _> = client
            .call(
                leader.leader_id,
                16,
                FetchRequest {
                    topics,
                    ..Default::default()
                },
            )
            .await;
        let found = response
            .ok()
            .and_then(|mut it| it.topics.pop()?.partitions.pop())
            .filter(|it| it.error_code == 0);
        let found = found.ok_or("the dead letters cannot be read")?;
        let bytes = Bytes::from(found.records.pieces.concat());
        for (header, batch) in each_batch(&bytes) {
            for record in records_of(&[bytes.slice_ref(batch)]) {
                let mut shares = client.run.shares.borrow_mut();
                shares.dead_letter(source_of(&record), header.producer_id, record.offset.0);
                fetch_offset = record.offset.0 + 1;
            }
        }
        // A new leader's high watermark may be behind.
        let end = end_of_dead_letters(client, leader.leader_id)
            .await
            .ok_or("the dead letters have no end")?;
        if fetch_offset >= end {
            return Ok(());
        }
        back_off().await;
    }
}

/// The topic, partition and offset that a dead letter names.
fn source_of(letter: &Record) -> (String, i32, i64) {
    let header = |name: &str| {
        let key = format!("__dlq.errors.{name}");
        let header = letter.headers.iter().find(|it| it.key == key);
        let value = header.and_then(|it| it.value.clone()).unwrap_or_default();
        String::from_utf8_lossy(&value).into_owned()
    };
    (
        header("topic"),
        header("partition").parse().unwrap_or(-1),
        header("offset").parse().unwrap_or(-1),
    )
}

async fn end_of_dead_letters(client: &mut Client, leader: i32) -> Option<i64> {
    use ottla_kafka::messages::offsets::{
        ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
    };
    let partitions = vec![ListOffsetsPartition {
        timestamp: -1,
        ..Default::default()
    }];
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: DEAD_LETTERS.into(),
            partitions,
        }],
        ..Default::default()
    };
    let mut response: ListOffsetsResponse = client.call(leader, 7, request).await.ok()?;
    response
        .topics
        .pop()?
        .partitions
        .pop()
        .filter(|it| it.error_code == 0)
        .map(|it| it.offset)
}
