//! `DescribeLogDirs` and `AlterReplicaLogDirs`.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_broker_admin::brokers::ReplicaStatus;
use ottla_broker_admin::log_dirs::{self, DirStatus, MoveError};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, number};
use ottla_broker_kafka_data::names::partition_ref;
use ottla_broker_service::lookup::TopicRef;
use ottla_kafka::Text;
use ottla_kafka::messages::cluster::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, AlteredLogDirPartition,
    AlteredLogDirTopic, DescribeLogDirsRequest, DescribeLogDirsResponse, LogDir, LogDirPartition,
    LogDirTopic, LogDirsTopic,
};
use ottla_model::ErrorCode;

/// Kafka's number for a replica that the broker does not have, or not yet.
const REPLICA_NOT_AVAILABLE: i16 = 9;
/// Kafka's number for a directory that the broker does not use.
const LOG_DIR_NOT_FOUND: i16 = 57;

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
    let replicas: Vec<_> = overseen.replicas().into_iter().filter(is_wanted).collect();
    let dirs = overseen.log_dirs();
    call.answer(&DescribeLogDirsResponse {
        results: dirs.iter().map(|dir| described(dir, &replicas)).collect(),
        ..DescribeLogDirsResponse::default()
    })
}

fn described(dir: &DirStatus, replicas: &[ReplicaStatus]) -> LogDir {
    let log_dir = Text::from(dir.path.display().to_string());
    if dir.error.is_some() {
        return LogDir {
            error_code: number(ErrorCode::StorageError),
            log_dir,
            ..LogDir::default()
        };
    }
    let bytes = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    let mut topics: BTreeMap<&str, Vec<LogDirPartition>> = BTreeMap::new();
    for replica in replicas {
        let future = replica.future.as_ref().filter(|it| it.log_dir == dir.path);
        if future.is_some() || replica.log_dir == dir.path {
            let partition = LogDirPartition {
                partition_index: replica.id.partition.0,
                partition_size: bytes(future.map_or(replica.size_bytes, |it| it.size_bytes)),
                offset_lag: future.map_or(0, |it| (replica.log_end - it.log_end).max(0)),
                is_future_key: future.is_some(),
            };
            topics.entry(&replica.topic).or_default().push(partition);
        }
    }
    let topics = topics.into_iter().map(|(name, partitions)| LogDirTopic {
        name: Text::from(name.to_owned()),
        partitions,
    });
    LogDir {
        error_code: errors::NONE,
        log_dir,
        topics: topics.collect(),
        usable_bytes: bytes(dir.free_bytes),
        total_bytes: bytes(dir.total_bytes),
        is_cordoned: dir.is_cordoned,
    }
}

pub async fn alter(call: Call, request: AlterReplicaLogDirsRequest) -> Answer {
    let topics = || {
        let dirs = request.dirs.iter();
        dirs.flat_map(|dir| dir.topics.iter().map(|it| (Path::new(&*dir.path), it)))
    };
    let mut wanted = Vec::new();
    for (path, topic) in topics() {
        let at = |partition: &i32| partition_ref(TopicRef::Name(&topic.topic), *partition);
        wanted.extend(topic.partitions.iter().map(|it| (at(it), path)));
    }
    let outcomes = log_dirs::alter(&call.broker, &call.caller, &wanted).await;
    let outcomes = outcomes.unwrap_or_else(|it| vec![Err(MoveError::Other(it)); wanted.len()]);
    let mut codes = outcomes.into_iter().map(|outcome| match outcome {
        Ok(()) => errors::NONE,
        Err(MoveError::UnknownDir) => LOG_DIR_NOT_FOUND,
        Err(MoveError::NoReplica) => REPLICA_NOT_AVAILABLE,
        Err(MoveError::Other(error)) => number(error.code),
    });
    // As in Kafka, a partition that is named twice has one result, the last.
    let mut by_topic: BTreeMap<&str, BTreeMap<i32, i16>> = BTreeMap::new();
    for (_, topic) in topics() {
        for (partition, code) in topic.partitions.iter().zip(&mut codes) {
            let partitions = by_topic.entry(&topic.topic).or_default();
            partitions.insert(*partition, code);
        }
    }
    let results = by_topic.into_iter().map(|(topic, partitions)| {
        let altered = |(partition_index, error_code)| AlteredLogDirPartition {
            partition_index,
            error_code,
        };
        AlteredLogDirTopic {
            topic_name: Text::from(topic.to_owned()),
            partitions: partitions.into_iter().map(altered).collect(),
        }
    });
    call.answer(&AlterReplicaLogDirsResponse {
        results: results.collect(),
        ..AlterReplicaLogDirsResponse::default()
    })
}
