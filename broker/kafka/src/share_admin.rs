//! What a share group's coordinator answers: heartbeats, descriptions, and start offsets.

use std::collections::BTreeMap;

use ottla_access::Resource;
use ottla_broker_core::groups::{GroupDescription, ShareHeartbeat};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{message, number};
use ottla_broker_kafka_data::names::id;
use ottla_broker_service::groups::may_describe_topic;
use ottla_broker_share::coordinator::{self, Described};
use ottla_kafka::messages::share_groups::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, AlteredSharePartition,
    AlteredShareTopic, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DeletedShareTopic, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    DescribedShareGroup, DescribedShareMember, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    ShareOffset, ShareOffsetsOfGroup, ShareOffsetsOfTopic, WantedShareTopic,
};
use ottla_kafka::{Id, Nullable, Text};
use ottla_metadata::MetadataImage;
use ottla_model::{ErrorCode, PartitionIndex, TopicId, TopicIdPartition};

use super::allowed::operations;
use super::group_admin::{assignment, may_see_assignments, named};
use super::groups::{client, name, names, outcome};
use super::metadata::text;

pub async fn heartbeat(call: Call, request: ShareGroupHeartbeatRequest) -> Answer {
    let heartbeat = ShareHeartbeat {
        group: name(&request.group_id),
        member: name(&request.member_id),
        epoch: request.member_epoch,
        rack: names(request.rack_id.as_ref()),
        client: client(&call),
        topics: request
            .subscribed_topic_names
            .map(|it| it.iter().map(name).collect()),
        takes_all: false,
    };
    let interval = call
        .broker
        .image
        .current()
        .group_config(&heartbeat.group)
        .share_heartbeat_interval;
    call.answer(
        &match coordinator::heartbeat(&call.broker.shares, &call.caller, &heartbeat).await {
            Ok(it) => ShareGroupHeartbeatResponse {
                member_id: Some(request.member_id),
                member_epoch: it.epoch,
                heartbeat_interval_ms: if it.epoch < 0 {
                    0
                } else {
                    interval.as_millis() as i32
                },
                assignment: Nullable(it.assignment.as_ref().map(assignment)),
                ..ShareGroupHeartbeatResponse::default()
            },
            Err(error) => ShareGroupHeartbeatResponse {
                error_code: number(error.code),
                error_message: message(&error),
                ..ShareGroupHeartbeatResponse::default()
            },
        },
    )
}

pub async fn describe(call: Call, request: ShareGroupDescribeRequest) -> Answer {
    let image = call.broker.image.current();
    let groups = request.group_ids.into_iter().map(|group_id| {
        let (code, error_message) =
            match coordinator::describe(&call.broker.shares, &call.caller, &name(&group_id)) {
                Ok(found) if may_see_assignments(&call, &image, &found) => {
                    let authorized_operations = operations(
                        &call,
                        Resource::group(&group_id),
                        request.include_authorized_operations,
                    );
                    return DescribedShareGroup {
                        group_id,
                        authorized_operations,
                        ..described(&image, found)
                    };
                }
                Ok(_) => (ErrorCode::TopicAuthorizationFailed, None),
                Err(error) => (error.code, message(&error)),
            };
        DescribedShareGroup {
            error_code: number(code),
            error_message,
            group_id,
            ..DescribedShareGroup::default()
        }
    });
    call.answer(&ShareGroupDescribeResponse {
        groups: groups.collect(),
        ..ShareGroupDescribeResponse::default()
    })
}

fn described(image: &MetadataImage, found: GroupDescription) -> DescribedShareGroup {
    let members = found.members.iter().map(|it| DescribedShareMember {
        member_id: text(&it.id),
        rack_id: it.rack.as_deref().map(text),
        member_epoch: it.epoch,
        client_id: text(&it.client.id),
        client_host: text(&it.client.host),
        subscribed_topic_names: it.topics.iter().map(|it| text(it)).collect(),
        assignment: named(image, &it.assigned),
    });
    DescribedShareGroup {
        group_state: text(found.summary.state.name()),
        group_epoch: found.epoch,
        assignment_epoch: found.assignment_epoch,
        assignor_name: text(&found.protocol),
        members: members.collect(),
        ..DescribedShareGroup::default()
    }
}

/// Zeros for a topic that does not exist, or that the caller may not describe.
fn topic_id(call: &Call, topic: &str) -> Id {
    let known = call
        .broker
        .image
        .current()
        .topic_by_name(topic)
        .map(|it| id(it.id));
    known
        .filter(|_| may_describe_topic(&call.broker, &call.caller, topic))
        .unwrap_or_default()
}

pub async fn describe_offsets(call: Call, request: DescribeShareGroupOffsetsRequest) -> Answer {
    let mut groups = Vec::with_capacity(request.groups.len());
    for wanted in request.groups {
        let group = ShareOffsetsOfGroup {
            group_id: wanted.group_id,
            ..ShareOffsetsOfGroup::default()
        };
        groups.push(
            match coordinator::offsets(&call.broker.shares, &call.caller, &name(&group.group_id))
                .await
            {
                Ok(found) => {
                    let found = found.unwrap_or_default();
                    let topics = wanted.topics.unwrap_or_else(|| all_topics(&found));
                    ShareOffsetsOfGroup {
                        topics: topics
                            .into_iter()
                            .map(|it| offsets_of(&call, &found, it))
                            .collect(),
                        ..group
                    }
                }
                Err(error) => ShareOffsetsOfGroup {
                    error_code: number(error.code),
                    error_message: message(&error),
                    ..group
                },
            },
        );
    }
    call.answer(&DescribeShareGroupOffsetsResponse {
        groups,
        ..DescribeShareGroupOffsetsResponse::default()
    })
}

fn all_topics(found: &BTreeMap<TopicIdPartition, Described>) -> Vec<WantedShareTopic> {
    let mut topics = BTreeMap::<_, Vec<i32>>::new();
    for (id, it) in found {
        topics
            .entry(&it.state.topic)
            .or_default()
            .push(id.partition.0);
    }
    topics
        .into_iter()
        .map(|(topic, partitions)| WantedShareTopic {
            topic_name: text(topic),
            partitions,
        })
        .collect()
}

fn offsets_of(
    call: &Call,
    found: &BTreeMap<TopicIdPartition, Described>,
    wanted: WantedShareTopic,
) -> ShareOffsetsOfTopic {
    let topic_id = topic_id(call, &wanted.topic_name);
    let is_denied = !may_describe_topic(&call.broker, &call.caller, &wanted.topic_name);
    let partitions = wanted.partitions.into_iter().map(|partition_index| {
        let known = found.get(&TopicIdPartition::new(
            TopicId::from_bytes(topic_id.0),
            PartitionIndex(partition_index),
        ));
        ShareOffset {
            partition_index,
            start_offset: known
                .and_then(|it| it.state.progress.as_ref())
                .map_or(-1, |it| it.start().0),
            leader_epoch: known.map_or(0, |it| it.state.stamp.leader_epoch.0),
            lag: known.and_then(|it| it.lag).unwrap_or(-1),
            error_code: outcome(if is_denied {
                Err(ErrorCode::TopicAuthorizationFailed)
            } else {
                Ok(())
            }),
            error_message: None,
        }
    });
    ShareOffsetsOfTopic {
        partitions: partitions.collect(),
        topic_name: wanted.topic_name,
        topic_id,
    }
}

fn explained(result: Result<(), ErrorCode>) -> Option<Text> {
    result
        .err()
        .map(|it| text(coordinator::explain_offset_error(it)))
}

pub async fn alter_offsets(call: Call, request: AlterShareGroupOffsetsRequest) -> Answer {
    let offsets = request.topics.iter().flat_map(|topic| {
        let topic_name = name(&topic.topic_name);
        topic
            .partitions
            .iter()
            .map(move |it| (topic_name.clone(), it.partition_index, it.start_offset))
    });
    let (group, offsets) = (name(&request.group_id), Vec::from_iter(offsets));
    call.answer(&match coordinator::alter_offsets(
        &call.broker.shares,
        &call.caller,
        &group,
        &offsets,
    )
    .await
    {
        Ok(results) => {
            let mut results = results.into_iter();
            let topics = request.topics.into_iter().map(|topic| {
                let partitions = topic
                    .partitions
                    .iter()
                    .zip(&mut results)
                    .map(|(it, result)| AlteredSharePartition {
                        partition_index: it.partition_index,
                        error_code: outcome(result),
                        error_message: explained(result),
                    });
                AlteredShareTopic {
                    partitions: partitions.collect(),
                    topic_id: topic_id(&call, &topic.topic_name),
                    topic_name: topic.topic_name,
                }
            });
            AlterShareGroupOffsetsResponse {
                responses: topics.collect(),
                ..AlterShareGroupOffsetsResponse::default()
            }
        }
        Err(error) => AlterShareGroupOffsetsResponse {
            error_code: number(error.code),
            error_message: message(&error),
            ..AlterShareGroupOffsetsResponse::default()
        },
    })
}

pub async fn delete_offsets(call: Call, request: DeleteShareGroupOffsetsRequest) -> Answer {
    let (group, topics) = (
        name(&request.group_id),
        Vec::from_iter(request.topics.iter().map(|it| name(&it.topic_name))),
    );
    call.answer(&match coordinator::delete_offsets(
        &call.broker.shares,
        &call.caller,
        &group,
        &topics,
    )
    .await
    {
        Ok(results) => {
            let topics = topics
                .iter()
                .zip(results)
                .map(|(topic, result)| DeletedShareTopic {
                    topic_name: text(topic),
                    topic_id: result.map(|()| topic_id(&call, topic)).unwrap_or_default(),
                    error_code: outcome(result),
                    error_message: explained(result),
                });
            DeleteShareGroupOffsetsResponse {
                responses: topics.collect(),
                ..DeleteShareGroupOffsetsResponse::default()
            }
        }
        Err(error) => DeleteShareGroupOffsetsResponse {
            error_code: number(error.code),
            error_message: message(&error),
            ..DeleteShareGroupOffsetsResponse::default()
        },
    })
}
