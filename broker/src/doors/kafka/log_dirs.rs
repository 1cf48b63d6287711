//! `DescribeLogDirs` and `AlterReplicaLogDirs`. A broker has one directory, so a replica can only
//! be asked to be where it is.

use std::collections::BTreeMap;

use ottla_access::{Operation, Resource};
use ottla_kafka::Text;
use ottla_kafka::messages::cluster::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, AlteredLogDirPartition,
    AlteredLogDirTopic, DescribeLogDirsRequest, DescribeLogDirsResponse, LogDir, LogDirPartition,
    LogDirTopic, LogDirsTopic,
};

use super::call::{Answer, Call};
use super::errors::{self, number};
use super::metadata::partition_ref;
use crate::service::brokers::ReplicaStatus;
use crate::service::lookup::{TopicRef, find};

/// Kafka's number for a replica that the broker does not have, or not yet.
const REPLICA_NOT_AVAILABLE: i16 = 9;
/// Kafka's number for a directory that the broker does not use.
const LOG_DIR_NOT_FOUND: i16 = 57;

/// The directory of this broker's replicas.
fn path(call: &Call) -> String {
    let path = call.broker.config.data_dir.join("log");
    path.display().to_string()
}

pub async fn describe(call: Call, request: DescribeLogDirsRequest) -> Answer {
    let overseen = match call.broker.oversee(&call.caller) {
        Ok(overseen) => overseen,
        Err(denied) => {
            return call.answer(&DescribeLogDirsResponse {
                error_code: number(denied.code),
                ..DescribeLogDirsResponse::default()
            });
        }
    };
    let is_wanted = |replica: &ReplicaStatus| {
        let names_it = |topic: &LogDirsTopic| {
            *topic.topic == *replica.topic && topic.partitions.contains(&replica.id.partition.0)
        };
        let topics = request.topics.as_ref();
        topics.is_none_or(|topics| topics.iter().any(names_it))
    };
    let mut topics: BTreeMap<String, Vec<LogDirPartition>> = BTreeMap::new();
    for replica in overseen.replicas().into_iter().filter(is_wanted) {
        let partition = LogDirPartition {
            partition_index: replica.id.partition.0,
            partition_size: i64::try_from(replica.size_bytes).unwrap_or(i64::MAX),
            offset_lag: 0,
            is_future_key: false,
        };
        topics.entry(replica.topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| LogDirTopic {
        name: Text::from(name),
        partitions,
    });
    let directory = LogDir {
        log_dir: Text::from(path(&call)),
        topics: topics.collect(),
        usable_bytes: i64::try_from(call.broker.space.free_bytes()).unwrap_or(i64::MAX),
        total_bytes: i64::try_from(call.broker.config.file_system_bytes()).unwrap_or(-1),
        ..LogDir::default()
    };
    call.answer(&DescribeLogDirsResponse {
        results: vec![directory],
        ..DescribeLogDirsResponse::default()
    })
}

pub async fn alter(call: Call, request: AlterReplicaLogDirsRequest) -> Answer {
    let permitted = call
        .broker
        .permit(&call.caller, Operation::Alter, Resource::cluster());
    let denied = permitted.err().map(|error| number(error.code));
    let (image, own) = (call.broker.image.current(), path(&call));
    let outcome = |path: &Text, topic: &Text, partition: i32| {
        let id = find(&image, partition_ref(TopicRef::Name(topic), partition));
        match (denied, id) {
            (Some(denied), _) => denied,
            (None, _) if **path != *own => LOG_DIR_NOT_FOUND,
            (None, Ok(id)) if call.broker.manager.get(id).is_some() => errors::NONE,
            (None, Ok(_)) => REPLICA_NOT_AVAILABLE,
            (None, Err(unknown)) => number(unknown.code),
        }
    };
    let results = request.dirs.iter().flat_map(|dir| {
        dir.topics.iter().map(|topic| AlteredLogDirTopic {
            topic_name: topic.topic.clone(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| AlteredLogDirPartition {
                    partition_index: *partition,
                    error_code: outcome(&dir.path, &topic.topic, *partition),
                })
                .collect(),
        })
    });
    call.answer(&AlterReplicaLogDirsResponse {
        results: results.collect(),
        ..AlterReplicaLogDirsResponse::default()
    })
}
