//! Streams groups (KIP-1071): `StreamsGroupHeartbeat`, `StreamsGroupDescribe` and
//! `StreamsGroupTopologyDescriptionUpdate`.

use std::time::Duration;

use ottla_access::{Operation, Resource};
use ottla_broker_admin::streams_groups;
use ottla_broker_coordinators::streams_records::{
    assignment, endpoint, endpoint_to_wire, pairs, pairs_to_wire, tasks, topology, topology_to_wire,
};
use ottla_broker_core::groups::Partitions;
use ottla_broker_core::groups::streams::{
    ASSIGNOR, DescribedMember, Description, EndpointPartitions, Heartbeat, Response, StatusCode,
    TaskOffsets,
};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, number};
use ottla_kafka::messages::streams_groups::{
    self as wire, DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TopologyDescriptionUpdateRequest,
    TopologyDescriptionUpdateResponse,
};
use ottla_kafka::{Nullable, Text};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use super::allowed::operations;
use super::groups::{client, name, names};
use super::metadata::text;

/// The first version of the heartbeat whose clients know the status `MISSING_CLIENT_TAGS`.
const TAG_STATUS_FROM: i16 = 1;
/// How often members report their task offsets, and the lag at which a warm-up task has caught up.
/// Kafka's settings for them are internal; these are their defaults.
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;
const ACCEPTABLE_RECOVERY_LAG: i64 = 10_000;

fn message(error: &ApiError) -> Option<Text> {
    errors::message(error).filter(|it| !it.is_empty())
}

pub async fn heartbeat(call: Call, request: StreamsGroupHeartbeatRequest) -> Answer {
    let offsets = |all: &[wire::TaskOffset]| {
        let each = all
            .iter()
            .map(|it| ((name(&it.subtopology_id), it.partition), it.offset));
        each.collect()
    };
    let heartbeat = Heartbeat {
        group: name(&request.group_id),
        member: name(&request.member_id),
        epoch: request.member_epoch,
        endpoints_epoch: request.endpoint_information_epoch,
        instance: names(request.instance_id.as_ref()),
        rack: names(request.rack_id.as_ref()),
        client: client(&call),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|millis| *millis >= 0),
        topology: request.topology.0.as_ref().map(topology),
        active_tasks: request.active_tasks.as_deref().map(tasks),
        standby_tasks: request.standby_tasks.as_deref().map(tasks),
        warmup_tasks: request.warmup_tasks.as_deref().map(tasks),
        process: names(request.process_id.as_ref()),
        endpoint: request.user_endpoint.0.as_ref().map(endpoint),
        tags: request.client_tags.as_deref().map(pairs),
        task_offsets: request.task_offsets.as_deref().map(offsets),
        task_end_offsets: request.task_end_offsets.as_deref().map(offsets),
        shutdown: request.shutdown_application,
    };
    let taken = streams_groups::heartbeat(&call.broker.groups, &call.caller, &heartbeat).await;
    call.answer(&match taken {
        Ok(left) if left.epoch < 0 => StreamsGroupHeartbeatResponse {
            member_id: request.member_id,
            member_epoch: left.epoch,
            ..StreamsGroupHeartbeatResponse::default()
        },
        Ok(response) => response_to_wire(&call, &heartbeat, response),
        Err(error) => StreamsGroupHeartbeatResponse {
            error_code: number(error.code),
            error_message: message(&error),
            ..StreamsGroupHeartbeatResponse::default()
        },
    })
}

fn response_to_wire(
    call: &Call,
    heartbeat: &Heartbeat,
    response: Response,
) -> StreamsGroupHeartbeatResponse {
    let image = call.broker.image.current();
    let config = image.group_config(&heartbeat.group);
    let millis = |it: Duration| i32::try_from(it.as_millis()).unwrap_or(i32::MAX);
    let named = |partitions: Partitions| {
        let each = partitions.into_iter().filter_map(|(id, partitions)| {
            Some(wire::TopicPartitions {
                topic: text(image.topic(id)?.name.as_str()),
                partitions: partitions.into_iter().collect(),
            })
        });
        each.collect()
    };
    let hosted = |it: EndpointPartitions| wire::EndpointToPartitions {
        user_endpoint: endpoint_to_wire(&it.endpoint),
        active_partitions: named(it.active),
        standby_partitions: named(it.standby),
    };
    let statuses = response.statuses.into_iter();
    let statuses = statuses
        .filter(|it| it.code != StatusCode::MissingClientTags || call.version >= TAG_STATUS_FROM)
        .map(|it| wire::Status {
            status_code: it.code as i8,
            status_detail: Text::from(it.detail),
        });
    let tasks = response.tasks.as_ref().map(assignment);
    let warmup_tasks = tasks.as_ref().map(|_| Vec::new());
    let (active_tasks, standby_tasks) = tasks.map(|it| (it.active_tasks, it.standby_tasks)).unzip();
    StreamsGroupHeartbeatResponse {
        member_id: text(&heartbeat.member),
        member_epoch: response.epoch,
        heartbeat_interval_ms: millis(config.streams_heartbeat_interval),
        task_offset_interval_ms: TASK_OFFSET_INTERVAL_MS,
        acceptable_recovery_lag: ACCEPTABLE_RECOVERY_LAG,
        status: statuses.collect(),
        active_tasks,
        standby_tasks,
        warmup_tasks,
        endpoint_information_epoch: response.endpoints_epoch,
        partitions_by_user_endpoint: response
            .endpoints
            .map(|it| it.into_iter().map(hosted).collect()),
        ..StreamsGroupHeartbeatResponse::default()
    }
}

pub async fn describe(call: Call, request: StreamsGroupDescribeRequest) -> Answer {
    let wants_operations = request.include_authorized_operations;
    let each = request.group_ids.into_iter().map(|group_id| {
        match streams_groups::describe(&call.broker.groups, &call.caller, &group_id) {
            Ok(found) => DescribedGroup {
                authorized_operations: operations(
                    &call,
                    Resource::group(&group_id),
                    wants_operations,
                ),
                topology_description_status: i8::from(request.include_topology_description),
                ..described(group_id.clone(), &found)
            },
            Err(error) => DescribedGroup {
                error_code: number(error.code),
                error_message: message(&error),
                group_id,
                ..DescribedGroup::default()
            },
        }
    });
    call.answer(&StreamsGroupDescribeResponse {
        groups: each.collect(),
        ..StreamsGroupDescribeResponse::default()
    })
}

fn described(group_id: Text, found: &Description) -> DescribedGroup {
    let subtopologies = topology_to_wire(&found.topology).subtopologies.into_iter();
    let subtopologies = subtopologies.map(|it| wire::DescribedSubtopology {
        subtopology_id: it.subtopology_id,
        source_topics: it.source_topics,
        repartition_sink_topics: it.repartition_sink_topics,
        state_changelog_topics: it.state_changelog_topics,
        repartition_source_topics: it.repartition_source_topics,
    });
    DescribedGroup {
        group_id,
        group_state: text(found.state.name()),
        group_epoch: found.epoch,
        assignment_epoch: found.assignment_epoch,
        topology: Nullable(Some(wire::DescribedTopology {
            epoch: found.topology.epoch,
            subtopologies: subtopologies.collect(),
        })),
        members: found.members.iter().map(described_member).collect(),
        assignor_name: Some(text(ASSIGNOR)),
        ..DescribedGroup::default()
    }
}

fn described_member(member: &DescribedMember) -> wire::DescribedMember {
    let offsets = |all: &TaskOffsets| {
        let each = all
            .iter()
            .map(|((id, partition), offset)| wire::TaskOffset {
                subtopology_id: text(id),
                partition: *partition,
                offset: *offset,
            });
        each.collect()
    };
    let value = &member.value;
    wire::DescribedMember {
        member_id: text(&member.id),
        member_epoch: member.epoch,
        instance_id: value.instance.as_deref().map(text),
        rack_id: value.rack.as_deref().map(text),
        client_id: text(&value.client.id),
        client_host: text(&value.client.host),
        topology_epoch: value.topology_epoch,
        process_id: text(&value.process),
        user_endpoint: Nullable(value.endpoint.as_ref().map(endpoint_to_wire)),
        client_tags: pairs_to_wire(&value.tags),
        task_offsets: offsets(&member.task_offsets),
        task_end_offsets: offsets(&member.task_end_offsets),
        assignment: assignment(&member.assigned),
        target_assignment: assignment(&member.target),
        is_classic: false,
    }
}

/// Refuses as Kafka does without a plugin that stores descriptions. No heartbeat asks for one.
pub async fn update_description(call: Call, request: TopologyDescriptionUpdateRequest) -> Answer {
    let group = Resource::group(&request.group_id);
    let permitted = call.broker.permit(&call.caller, Operation::Read, group);
    let error = permitted.err().unwrap_or_else(|| {
        ApiError::new(
            ErrorCode::UnsupportedVersion,
            "descriptions of topologies are not stored",
        )
    });
    call.answer(&TopologyDescriptionUpdateResponse {
        error_code: number(error.code),
        error_message: message(&error),
        ..TopologyDescriptionUpdateResponse::default()
    })
}
