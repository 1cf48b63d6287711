//! `ListGroups`, `DescribeGroups`, `DeleteGroups`, and the groups whose partitions the coordinator
//! assigns (KIP-848): `ConsumerGroupHeartbeat` and `ConsumerGroupDescribe`.

use ottla_access::Resource;
use ottla_broker_core::groups::{
    Beat, GroupDescription, GroupKind, GroupState, MemberDescription, Partitions,
};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, number};
use ottla_broker_service::groups;
use ottla_kafka::messages::consumer_groups::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use ottla_kafka::messages::group_admin::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DeletedGroup, DescribeGroupsRequest, DescribeGroupsResponse,
    DescribedAssignment, DescribedConsumer, DescribedConsumerGroup, DescribedGroup,
    DescribedMember, DescribedTopicPartitions, ListGroupsRequest, ListGroupsResponse, ListedGroup,
};
use ottla_kafka::messages::metadata::NO_OPERATIONS;
use ottla_kafka::{Id, Nullable, Text};
use ottla_metadata::MetadataImage;
use ottla_model::{ErrorCode, TopicId};
use ottla_shell::env;

use super::allowed::operations;
use super::groups::{client, name, names, outcome};
use super::metadata::text;

pub async fn list(call: Call, request: ListGroupsRequest) -> Answer {
    if groups::is_loading(&call.broker.groups) {
        return call.answer(&ListGroupsResponse {
            error_code: number(ErrorCode::CoordinatorLoadInProgress),
            ..ListGroupsResponse::default()
        });
    }
    let is_wanted = |filter: &[Text], value: &str| {
        filter.is_empty()
            || filter
                .iter()
                .any(|wanted| wanted.eq_ignore_ascii_case(value))
    };
    let listed = groups::list(&call.broker.groups, &call.caller)
        .into_iter()
        .filter(|group| {
            is_wanted(&request.states_filter, group.state.name())
                && is_wanted(&request.types_filter, group.kind.name())
        });
    let listed = listed.map(|group| ListedGroup {
        group_id: text(&group.group),
        protocol_type: text(&group.protocol_type),
        group_state: text(group.state.name()),
        group_type: text(group.kind.name()),
    });
    call.answer(&ListGroupsResponse {
        groups: listed.collect(),
        ..ListGroupsResponse::default()
    })
}

pub async fn describe(call: Call, request: DescribeGroupsRequest) -> Answer {
    let wants_operations = request.include_authorized_operations;
    let described = request.groups.into_iter().map(|group_id| {
        let group = DescribedGroup {
            group_id: group_id.clone(),
            authorized_operations: operations(&call, Resource::group(&group_id), wants_operations),
            ..DescribedGroup::default()
        };
        match groups::describe(&call.broker.groups, &call.caller, &name(&group_id)) {
            Ok(Some(found)) if found.summary.kind == GroupKind::Classic => classic(group, found),
            // Clients describe such a group with another request.
            Ok(_) => DescribedGroup {
                error_code: match call.version {
                    ..6 => errors::NONE,
                    _ => number(ErrorCode::GroupIdNotFound),
                },
                group_state: text("Dead"),
                authorized_operations: match call.version {
                    ..6 => group.authorized_operations,
                    _ => NO_OPERATIONS,
                },
                ..group
            },
            Err(code) => DescribedGroup {
                error_code: number(code),
                authorized_operations: NO_OPERATIONS,
                ..group
            },
        }
    });
    call.answer(&DescribeGroupsResponse {
        groups: described.collect(),
        ..DescribeGroupsResponse::default()
    })
}

fn classic(group: DescribedGroup, found: GroupDescription) -> DescribedGroup {
    // As in Kafka, only a stable group has a protocol.
    let is_stable = found.summary.state == GroupState::Stable;
    let member = |member: MemberDescription| DescribedMember {
        member_id: text(&member.id),
        group_instance_id: member.instance.as_deref().map(text),
        client_id: text(&member.client.id),
        client_host: text(&member.client.host),
        member_metadata: if is_stable {
            member.subscription
        } else {
            Default::default()
        },
        member_assignment: member.assignment,
    };
    DescribedGroup {
        group_state: text(found.summary.state.name()),
        protocol_type: text(&found.summary.protocol_type),
        protocol_data: text(if is_stable { &found.protocol } else { "" }),
        members: found.members.into_iter().map(member).collect(),
        ..group
    }
}

pub async fn delete(call: Call, request: DeleteGroupsRequest) -> Answer {
    let mut results = Vec::with_capacity(request.group_names.len());
    for group_id in request.group_names {
        let deleted = groups::delete(&call.broker.groups, &call.caller, &name(&group_id)).await;
        results.push(DeletedGroup {
            group_id,
            error_code: outcome(deleted),
            error_message: None,
        });
    }
    call.answer(&DeleteGroupsResponse {
        results,
        ..DeleteGroupsResponse::default()
    })
}

fn partitions(wire: &[TopicPartitions]) -> Partitions {
    let all = wire.iter().filter(|it| !it.partitions.is_empty());
    all.map(|it| {
        let partitions = it.partitions.iter().copied().collect();
        (TopicId::from_bytes(it.topic_id.0), partitions)
    })
    .collect()
}

pub fn assignment(partitions: &Partitions) -> Assignment {
    let topics = partitions
        .iter()
        .map(|(topic, partitions)| TopicPartitions {
            topic_id: Id(*topic.as_bytes()),
            partitions: partitions.iter().copied().collect(),
        });
    Assignment {
        topic_partitions: topics.collect(),
    }
}

pub async fn beat(call: Call, request: ConsumerGroupHeartbeatRequest) -> Answer {
    // In version 0, the coordinator gives a new member its id.
    let member = match request.member_id.is_empty() && request.member_epoch == 0 {
        true => Text::from(TopicId::from_random(env::random()).to_string()),
        false => request.member_id.clone(),
    };
    let topics = request.subscribed_topic_names.as_ref();
    let beat = Beat {
        removal: None,
        group: name(&request.group_id),
        member: name(&member),
        epoch: request.member_epoch,
        instance: names(request.instance_id.as_ref()),
        rack: names(request.rack_id.as_ref()),
        client: client(&call),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|millis| *millis >= 0),
        topics: topics.map(|topics| topics.iter().map(name).collect()),
        regex: names(request.subscribed_topic_regex.as_ref()),
        assignor: names(request.server_assignor.as_ref()),
        owned: request.topic_partitions.as_deref().map(partitions),
        classic: None,
    };
    let config = call.broker.image.current().group_config(&beat.group);
    let interval = i32::try_from(config.heartbeat_interval.as_millis()).unwrap_or(i32::MAX);
    call.answer(
        &match groups::beat(&call.broker.groups, &call.caller, &beat).await {
            Ok(beaten) => ConsumerGroupHeartbeatResponse {
                member_id: Some(text(&beaten.member)),
                member_epoch: beaten.epoch,
                heartbeat_interval_ms: if beaten.epoch < 0 { 0 } else { interval },
                assignment: Nullable(beaten.assignment.as_ref().map(assignment)),
                ..ConsumerGroupHeartbeatResponse::default()
            },
            Err((code, why)) => ConsumerGroupHeartbeatResponse {
                error_code: number(code),
                error_message: Some(text(&why)).filter(|why| !why.is_empty()),
                ..ConsumerGroupHeartbeatResponse::default()
            },
        },
    )
}

pub async fn describe_consumers(call: Call, request: ConsumerGroupDescribeRequest) -> Answer {
    let wants_operations = request.include_authorized_operations;
    let image = call.broker.image.current();
    let described = request.group_ids.into_iter().map(|group_id| {
        let group = DescribedConsumerGroup {
            group_id: group_id.clone(),
            authorized_operations: operations(&call, Resource::group(&group_id), wants_operations),
            ..DescribedConsumerGroup::default()
        };
        let error_code = match groups::describe(&call.broker.groups, &call.caller, &name(&group_id))
        {
            Ok(Some(found)) if found.summary.kind == GroupKind::Consumer => {
                if may_see_assignments(&call, &image, &found) {
                    return consumers(&image, group, found);
                }
                number(ErrorCode::TopicAuthorizationFailed)
            }
            Ok(_) => number(ErrorCode::GroupIdNotFound),
            Err(code) => number(code),
        };
        DescribedConsumerGroup {
            error_code,
            authorized_operations: NO_OPERATIONS,
            ..group
        }
    });
    call.answer(&ConsumerGroupDescribeResponse {
        groups: described.collect(),
        ..ConsumerGroupDescribeResponse::default()
    })
}

pub fn named(image: &MetadataImage, partitions: &Partitions) -> DescribedAssignment {
    let topics = partitions
        .iter()
        .map(|(topic, partitions)| DescribedTopicPartitions {
            topic_id: Id(*topic.as_bytes()),
            topic_name: text(image.topic(*topic).map_or("", |topic| topic.name.as_str())),
            partitions: partitions.iter().copied().collect(),
        });
    DescribedAssignment {
        topic_partitions: topics.collect(),
    }
}

/// Whether the caller may describe all topics that the members have.
pub fn may_see_assignments(call: &Call, image: &MetadataImage, found: &GroupDescription) -> bool {
    let members = found.members.iter();
    let assigned = members.flat_map(|it| it.assigned.keys().chain(it.target.keys()));
    let mut topics = assigned.filter_map(|id| image.topic(*id));
    topics.all(|it| groups::may_describe_topic(&call.broker, &call.caller, it.name.as_str()))
}

fn consumers(
    image: &MetadataImage,
    group: DescribedConsumerGroup,
    found: GroupDescription,
) -> DescribedConsumerGroup {
    let member = |member: MemberDescription| DescribedConsumer {
        member_id: text(&member.id),
        instance_id: member.instance.as_deref().map(text),
        rack_id: member.rack.as_deref().map(text),
        member_epoch: member.epoch,
        client_id: text(&member.client.id),
        client_host: text(&member.client.host),
        subscribed_topic_names: member.topics.iter().map(|topic| text(topic)).collect(),
        subscribed_topic_regex: Some(text(member.regex.as_deref().unwrap_or_default())),
        assignment: named(image, &member.assigned),
        target_assignment: named(image, &member.target),
        // Kafka's numbers: 0 for the classic protocol, 1 for the consumer protocol.
        member_type: i8::from(!member.is_classic),
    };
    DescribedConsumerGroup {
        group_state: text(found.summary.state.name()),
        group_epoch: found.epoch,
        assignment_epoch: found.assignment_epoch,
        assignor_name: text(&found.protocol),
        members: found.members.into_iter().map(member).collect(),
        ..group
    }
}
