//! Groups, their members and their assignments as messages.

use bytes::Bytes;
use ottla_broker_coordinators::classic_assignment;
use ottla_broker_core::groups::{
    GroupDescription, GroupKind, GroupSummary, MemberDescription, Partitions,
};
use ottla_metadata::MetadataImage;
use ottla_proto::v1;

pub fn to_wire(image: &MetadataImage, partitions: &Partitions) -> Vec<v1::TopicPartitions> {
    let topics = partitions
        .iter()
        .map(|(id, partitions)| v1::TopicPartitions {
            topic_id: Bytes::copy_from_slice(id.as_bytes()),
            topic: image
                .topic(*id)
                .map(|topic| topic.name.to_string())
                .unwrap_or_default(),
            partitions: partitions.iter().copied().collect(),
        });
    topics.collect()
}

pub fn summary(group: GroupSummary) -> v1::GroupSummary {
    v1::GroupSummary {
        group: group.group.to_string(),
        state: group.state.name().to_owned(),
        protocol: group.kind.name().to_owned(),
        purpose: group.protocol_type.to_string(),
    }
}

pub fn description(image: &MetadataImage, found: GroupDescription) -> v1::DescribeGroupResponse {
    let is_classic = found.summary.kind == GroupKind::Classic;
    let member = |member: MemberDescription| v1::GroupMember {
        assignment: match is_classic {
            true => to_wire(image, &classic_assignment(image, &member.assignment)),
            false => to_wire(image, &member.assigned),
        },
        target: to_wire(image, &member.target),
        member: member.id.to_string(),
        instance: member.instance.as_deref().unwrap_or_default().to_owned(),
        client: member.client.id.to_string(),
        host: member.client.host.trim_start_matches('/').to_owned(),
        epoch: member.epoch,
    };
    let event = |event: ottla_broker_core::groups::HistoryEntry| v1::GroupEvent {
        timestamp_ms: event.at.0,
        epoch: event.epoch,
        what: event.what,
    };
    v1::DescribeGroupResponse {
        epoch: found.epoch,
        assignment_epoch: found.assignment_epoch,
        not_ready_reason: found.not_ready_reason.unwrap_or_default(),
        assignor: found.protocol.to_string(),
        members: found.members.into_iter().map(member).collect(),
        history: found.history.into_iter().map(event).collect(),
        summary: Some(summary(found.summary)),
    }
}
