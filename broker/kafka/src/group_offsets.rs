//! `OffsetCommit`, `OffsetFetch` and `OffsetDelete`.

use std::collections::BTreeMap;

use ottla_broker_base::Isolation;
use ottla_broker_core::groups::{
    Commit, ListedOffset, MemberRef, Name, NamedPartitions, NewOffset,
};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, number};
use ottla_broker_kafka_data::names::{id, partition_ref};
use ottla_broker_service::groups;
use ottla_broker_service::lookup::{TopicRef, find};
use ottla_kafka::messages::group_offsets::{
    FetchedGroup, FetchedOffset, FetchedTopic, OffsetCommitRequest, OffsetCommitResponse,
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchGroup, OffsetFetchRequest,
    OffsetFetchResponse, OffsetFetchTopic, OffsetPartitionResult, OffsetTopicResult,
};
use ottla_kafka::{Id, Text};
use ottla_metadata::MetadataImage;
use ottla_model::{ErrorCode, TopicId};

use super::groups::{name, names, outcome};
use super::metadata::text;

/// The offset beside `UNSTABLE_OFFSET_COMMIT`, which only librdkafka reads. If its assignment
/// changed during the request, it takes -1 for "no commit" and resets, and this for "fetch again".
const OFFSET_STORED: i64 = -1000;

/// Fills in the name of a topic that a request has by id. That of an unknown id stays empty.
pub fn resolve(image: &MetadataImage, topic_id: Id, name: &mut Text) {
    if let Some(topic) = image.topic(TopicId::from_bytes(topic_id.0)) {
        *name = text(topic.name.as_str());
    }
}

/// The error of a partition whose topic went through [`resolve`].
pub fn resolved(code: ErrorCode, topic_id: Id, name: &str) -> ErrorCode {
    let is_of_topic = matches!(
        code,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::TopicAuthorizationFailed
    );
    match is_of_topic && name.is_empty() && !topic_id.is_none() {
        true => ErrorCode::UnknownTopicId,
        false => code,
    }
}

/// Groups one result for each partition by topic, in the order of the request.
fn by_topic(
    partitions: impl Iterator<Item = (Text, Id, i32)>,
    results: impl IntoIterator<Item = Result<(), ErrorCode>>,
) -> Vec<OffsetTopicResult> {
    let mut topics: Vec<OffsetTopicResult> = Vec::new();
    for ((topic, topic_id, partition_index), result) in partitions.zip(results) {
        let result = OffsetPartitionResult {
            partition_index,
            error_code: outcome(result.map_err(|code| resolved(code, topic_id, &topic))),
        };
        match topics.last_mut() {
            Some(last) if last.name == topic && last.topic_id == topic_id => {
                last.partitions.push(result)
            }
            _ => topics.push(OffsetTopicResult {
                name: topic,
                topic_id,
                partitions: vec![result],
            }),
        }
    }
    topics
}

pub async fn commit(call: Call, mut request: OffsetCommitRequest) -> Answer {
    let image = call.broker.image.current();
    for topic in &mut request.topics {
        resolve(&image, topic.topic_id, &mut topic.name);
    }
    let offsets = request.topics.iter().flat_map(|topic| {
        let topic_name = name(&topic.name);
        topic.partitions.iter().map(move |partition| NewOffset {
            topic: topic_name.clone(),
            partition: partition.partition_index,
            offset: partition.committed_offset,
            leader_epoch: partition.committed_leader_epoch,
            metadata: names(partition.committed_metadata.as_ref())
                .unwrap_or_else(|| Name::from("")),
        })
    });
    let commit = Commit {
        at: MemberRef {
            group: name(&request.group_id),
            member: name(&request.member_id),
            instance: names(request.group_instance_id.as_ref()),
            generation: request.generation_or_epoch,
        },
        offsets: offsets.collect(),
    };
    let count = commit.offsets.len();
    let committed = groups::commit(&call.broker.groups, &call.caller, commit).await;
    let results = committed.unwrap_or_else(|code| vec![Err(code); count]);
    let partitions = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| {
            (
                topic.name.clone(),
                topic.topic_id,
                partition.partition_index,
            )
        })
    });
    call.answer(&OffsetCommitResponse {
        topics: by_topic(partitions, results),
        ..OffsetCommitResponse::default()
    })
}

fn wanted(topics: Option<&Vec<OffsetFetchTopic>>) -> Option<NamedPartitions> {
    let topics = topics?.iter();
    Some(
        topics
            .map(|it| (name(&it.name), it.partition_indexes.clone()))
            .collect(),
    )
}

fn no_offset(partition_index: i32, error: Option<ErrorCode>) -> FetchedOffset {
    let is_unstable = error == Some(ErrorCode::UnstableOffsetCommit);
    FetchedOffset {
        partition_index,
        committed_offset: if is_unstable { OFFSET_STORED } else { -1 },
        metadata: Some(text("")),
        error_code: error.map_or(errors::NONE, number),
        ..FetchedOffset::default()
    }
}

/// The topics of the response for a group that failed with `code`.
fn failed(version: i16, asked: Vec<OffsetFetchTopic>, code: ErrorCode) -> Vec<FetchedTopic> {
    let code = match version {
        // These versions have errors of partitions only.
        ..2 => code,
        // After NOT_COORDINATOR, librdkafka finds the new coordinator but repeats the request only
        // for unstable partitions. It would never start to consume the others.
        7.. if code.is_retriable() => ErrorCode::UnstableOffsetCommit,
        _ => return Vec::new(),
    };
    asked
        .into_iter()
        .map(|topic| refused(topic, code))
        .collect()
}

fn refused(topic: OffsetFetchTopic, code: ErrorCode) -> FetchedTopic {
    let indexes = topic.partition_indexes.into_iter();
    FetchedTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: indexes.map(|it| no_offset(it, Some(code))).collect(),
    }
}

fn fetched(image: &MetadataImage, listed: Vec<ListedOffset>) -> Vec<FetchedTopic> {
    let mut topics: BTreeMap<Name, Vec<FetchedOffset>> = BTreeMap::new();
    for (topic, partition_index, value) in listed {
        let offset = match value {
            Ok(Some(value)) => FetchedOffset {
                partition_index,
                committed_offset: value.offset,
                committed_leader_epoch: value.leader_epoch,
                metadata: Some(text(&value.metadata)),
                error_code: errors::NONE,
            },
            unknown => no_offset(partition_index, unknown.err()),
        };
        topics.entry(topic).or_default().push(offset);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| FetchedTopic {
        name: text(&topic),
        topic_id: image
            .topic_by_name(&topic)
            .map_or_else(Id::default, |it| id(it.id)),
        partitions,
    });
    topics.collect()
}

pub async fn fetch(call: Call, request: OffsetFetchRequest) -> Answer {
    let isolation = Isolation::new(request.require_stable);
    if call.version >= 8 {
        let mut groups = Vec::with_capacity(request.groups.len());
        for group in request.groups {
            groups.push(fetch_group(&call, group, isolation).await);
        }
        return call.answer(&OffsetFetchResponse {
            groups,
            ..OffsetFetchResponse::default()
        });
    }
    let group = OffsetFetchGroup {
        group_id: request.group_id,
        // Only later versions can ask for all topics.
        topics: match (call.version, request.topics) {
            (..2, None) => Some(Vec::new()),
            (_, topics) => topics,
        },
        ..OffsetFetchGroup::default()
    };
    let fetched = fetch_group(&call, group, isolation).await;
    call.answer(&OffsetFetchResponse {
        topics: fetched.topics,
        error_code: fetched.error_code,
        ..OffsetFetchResponse::default()
    })
}

/// Kafka reports an unstable offset for its partition, also in the list of all offsets.
async fn offsets(
    call: &Call,
    group: &str,
    member: Option<(Name, i32)>,
    wanted: Option<NamedPartitions>,
    isolation: Isolation,
) -> Result<Vec<ListedOffset>, ErrorCode> {
    let (broker, caller) = (&call.broker, &call.caller);
    let list = |wanted, isolation| {
        groups::offsets(
            &broker.groups,
            caller,
            group,
            member.clone(),
            wanted,
            isolation,
        )
    };
    match list(wanted, isolation).await {
        Err(ErrorCode::UnstableOffsetCommit) => {
            let all = list(None, Isolation::Uncommitted).await?.into_iter();
            let named = all.map(|(topic, partition, _)| (topic, vec![partition]));
            list(Some(named.collect()), isolation).await
        }
        listed => listed,
    }
}

async fn fetch_group(
    call: &Call,
    mut group: OffsetFetchGroup,
    isolation: Isolation,
) -> FetchedGroup {
    let member = names(group.member_id.as_ref()).map(|member| (member, group.member_epoch));
    let image = call.broker.image.current();
    let mut unknown = Vec::new();
    if let Some(topics) = group.topics.as_mut().filter(|_| call.version >= 10) {
        topics
            .iter_mut()
            .for_each(|it| resolve(&image, it.topic_id, &mut it.name));
        unknown.extend(topics.extract_if(.., |it| it.name.is_empty()));
    }
    let topics = wanted(group.topics.as_ref());
    let (topics, error_code) = match offsets(call, &group.group_id, member, topics, isolation).await
    {
        Ok(listed) => {
            let mut topics = fetched(&image, listed);
            topics.retain(|it| call.version < 10 || !it.topic_id.is_none());
            topics.extend(
                unknown
                    .into_iter()
                    .map(|it| refused(it, ErrorCode::UnknownTopicId)),
            );
            (topics, errors::NONE)
        }
        Err(code) => {
            let asked = group.topics.unwrap_or_default();
            (failed(call.version, asked, code), number(code))
        }
    };
    FetchedGroup {
        group_id: group.group_id,
        topics,
        error_code,
    }
}

pub async fn delete(call: Call, request: OffsetDeleteRequest) -> Answer {
    let partitions = |topic: &ottla_kafka::messages::group_offsets::OffsetDeleteTopic| {
        let indexes = topic.partitions.iter().map(|it| it.partition_index);
        indexes.collect::<Vec<_>>()
    };
    let wanted = request
        .topics
        .iter()
        .map(|it| (name(&it.name), partitions(it)));
    let wanted: NamedPartitions = wanted.collect();
    let deleted = groups::delete_offsets(
        &call.broker.groups,
        &call.caller,
        &name(&request.group_id),
        &wanted,
    )
    .await;
    let (results, error_code) = match deleted {
        Ok(results) => (results, errors::NONE),
        Err(code) => (Vec::new(), number(code)),
    };
    let named = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| (topic.name.clone(), Id::default(), partition.partition_index))
    });
    let image = call.broker.image.current();
    let results = named
        .clone()
        .zip(results)
        .map(|((topic, _, partition), result)| {
            let is_known = find(&image, partition_ref(TopicRef::Name(&topic), partition)).is_ok();
            match result {
                Err(ErrorCode::TopicAuthorizationFailed) => result,
                _ if is_known => result,
                _ => Err(ErrorCode::UnknownTopicOrPartition),
            }
        });
    call.answer(&OffsetDeleteResponse {
        error_code,
        topics: by_topic(named, results),
        ..OffsetDeleteResponse::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_that_a_transaction_may_change_is_an_error_of_its_partition() {
        let at = |partition, value| (Name::from("t"), partition, value);
        let topics = fetched(
            &MetadataImage::default(),
            vec![at(0, Ok(None)), at(1, Err(ErrorCode::UnstableOffsetCommit))],
        );
        let partitions = topics[0].partitions.iter();
        let told = partitions.map(|it| (it.committed_offset, it.error_code));
        let unstable = ErrorCode::UnstableOffsetCommit.number();
        assert_eq!(told.collect::<Vec<_>>(), [(-1, 0), (-1000, unstable)]);
    }

    #[test]
    fn a_coordinator_move_makes_the_requested_partitions_unstable() {
        let codes = |version, code| {
            let asked = OffsetFetchTopic {
                name: text("t"),
                partition_indexes: vec![0, 1],
                ..OffsetFetchTopic::default()
            };
            let topics = failed(version, vec![asked], code).into_iter();
            topics
                .flat_map(|it| it.partitions)
                .map(|it| it.error_code)
                .collect::<Vec<_>>()
        };
        assert_eq!(codes(1, ErrorCode::NotCoordinator), [16, 16]);
        assert!(codes(6, ErrorCode::NotCoordinator).is_empty());
        assert_eq!(codes(7, ErrorCode::NotCoordinator), [88, 88]);
        assert_eq!(codes(9, ErrorCode::CoordinatorNotAvailable), [88, 88]);
        assert!(codes(9, ErrorCode::GroupAuthorizationFailed).is_empty());
        assert!(codes(9, ErrorCode::StaleMemberEpoch).is_empty());
    }
}
