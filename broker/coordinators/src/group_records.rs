//! The records of consumer groups in Kafka's layout.

use bytes::Bytes;
use ottla_broker_core::groups::{
    ClassicMemberValue, ClassicPhase, ClassicSession, ClassicValue, CommittedOffset, CurrentValue,
    HistoryEntry, MemberValue, Name, Partitions, Record,
};
use ottla_kafka::group_records::{
    ClassicGroupMember, ClassicGroupValue, ClassicMemberMetadata, ClassicProtocol, ConsumerValue,
    CurrentAssignmentValue, EpochValue, EventKey, EventValue, GroupKey, GroupRecord, MemberKey,
    OffsetKey, OffsetValue, RecordedPartitions, TargetValue,
};
use ottla_kafka::{Id, Nullable, Text};
use ottla_model::{TimestampMs, TopicId};

use super::{share_records, streams_records};

#[cfg(test)]
mod tests;

pub(super) fn text(name: &Name) -> Text {
    Text::from(&**name)
}

pub(super) fn name(text: &Text) -> Name {
    Name::from(&**text)
}

pub(super) fn texts(name: Option<&Name>) -> Option<Text> {
    name.map(text)
}

pub(super) fn names(text: Option<&Text>) -> Option<Name> {
    text.map(name)
}

pub(super) fn recorded(partitions: &Partitions) -> Vec<RecordedPartitions> {
    let recorded = partitions
        .iter()
        .map(|(topic, partitions)| RecordedPartitions {
            topic_id: Id(*topic.as_bytes()),
            partitions: partitions.iter().copied().collect(),
            assignment_epochs: Vec::new(),
        });
    recorded.collect()
}

pub(super) fn partitions(recorded: &[RecordedPartitions]) -> Partitions {
    let all = recorded.iter().filter(|it| !it.partitions.is_empty());
    all.map(|it| {
        let partitions = it.partitions.iter().copied().collect();
        (TopicId::from_bytes(it.topic_id.0), partitions)
    })
    .collect()
}

/// `None` for what is not in a record, but in the header of a batch.
pub fn to_wire(record: &Record) -> Option<GroupRecord> {
    let group_key = |group: &Name| GroupKey { group: text(group) };
    let member_key = |group: &Name, member: &Name| MemberKey {
        group: text(group),
        member: text(member),
    };
    Some(match record {
        Record::Offset {
            group,
            topic,
            partition,
            value,
        } => offset_record(group, topic, *partition, value.as_ref()),
        Record::Unstable {
            group,
            topic,
            partition,
            value,
            ..
        } => offset_record(group, topic, *partition, Some(value)),
        Record::Ended { .. } => return None,
        Record::Share { group, record } => share_records::to_wire(group, record),
        Record::Streams { group, record } => {
            GroupRecord::Streams(streams_records::to_wire(group, record))
        }
        Record::Classic { group, value } => {
            GroupRecord::Classic(group_key(group), value.as_ref().map(classic_value))
        }
        Record::Epoch { group, epoch } => {
            GroupRecord::Epoch(group_key(group), epoch.map(|epoch| EpochValue { epoch }))
        }
        Record::TargetEpoch { group, epoch } => {
            GroupRecord::TargetEpoch(group_key(group), epoch.map(|epoch| EpochValue { epoch }))
        }
        Record::Member {
            group,
            member,
            value,
        } => {
            let value = value.as_ref().map(consumer_value);
            GroupRecord::Consumer(member_key(group, member), value)
        }
        Record::Target {
            group,
            member,
            value,
        } => {
            let value = value.as_ref().map(|value| TargetValue {
                topic_partitions: recorded(value),
            });
            GroupRecord::Target(member_key(group, member), value)
        }
        Record::Current {
            group,
            member,
            value,
        } => {
            let value = value.as_ref().map(current_value);
            GroupRecord::CurrentAssignment(member_key(group, member), value)
        }
        Record::Event {
            group,
            place,
            value,
        } => {
            let (group, place) = (text(group), *place);
            GroupRecord::Event(EventKey { group, place }, value.as_ref().map(event_value))
        }
    })
}

fn offset_record(
    group: &Name,
    topic: &Name,
    partition: i32,
    value: Option<&CommittedOffset>,
) -> GroupRecord {
    let key = OffsetKey {
        group: text(group),
        topic: text(topic),
        partition,
    };
    GroupRecord::Offset(key, value.map(offset_value))
}

fn offset_value(value: &CommittedOffset) -> OffsetValue {
    OffsetValue {
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: text(&value.metadata),
        commit_timestamp: value.committed_at.0,
        topic_id: value
            .topic_id
            .map_or_else(Id::default, |id| Id(*id.as_bytes())),
    }
}

fn current_value(value: &CurrentValue) -> CurrentAssignmentValue {
    let with_epochs = |partitions: &Partitions| {
        let mut topics = recorded(partitions);
        if !value.assignment_epochs.is_empty() {
            for (topic, (id, partitions)) in topics.iter_mut().zip(partitions) {
                topic.assignment_epochs = partitions
                    .iter()
                    .map(|it| value.assignment_epoch(*id, *it))
                    .collect();
            }
        }
        topics
    };
    CurrentAssignmentValue {
        member_epoch: value.epoch,
        previous_member_epoch: value.previous_epoch,
        // Kafka's numbers: 0 for stable, 1 for partitions to give up.
        state: i8::from(!value.revoking.is_empty()),
        assigned_partitions: with_epochs(&value.assigned),
        partitions_pending_revocation: with_epochs(&value.revoking),
    }
}

fn current(value: &CurrentAssignmentValue) -> CurrentValue {
    let topics = value
        .assigned_partitions
        .iter()
        .chain(&value.partitions_pending_revocation);
    let epochs = topics.flat_map(|topic| {
        let id = TopicId::from_bytes(topic.topic_id.0);
        topic
            .partitions
            .iter()
            .map(move |it| (id, *it))
            .zip(topic.assignment_epochs.iter().copied())
    });
    CurrentValue {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        assigned: partitions(&value.assigned_partitions),
        revoking: partitions(&value.partitions_pending_revocation),
        assignment_epochs: epochs.filter(|(_, it)| *it != value.member_epoch).collect(),
    }
}

fn event_value(entry: &HistoryEntry) -> EventValue {
    EventValue {
        timestamp: entry.at.0,
        epoch: entry.epoch,
        what: Text::from(entry.what.as_str()),
    }
}

fn history_entry(value: EventValue) -> HistoryEntry {
    HistoryEntry {
        at: TimestampMs(value.timestamp),
        epoch: value.epoch,
        what: (*value.what).to_owned(),
    }
}

fn consumer_value(value: &MemberValue) -> ConsumerValue {
    ConsumerValue {
        instance_id: texts(value.instance.as_ref()),
        rack_id: texts(value.rack.as_ref()),
        client_id: text(&value.client),
        client_host: text(&value.host),
        subscribed_topic_names: value.topics.iter().map(text).collect(),
        subscribed_topic_regex: texts(value.regex.as_ref()),
        matched_topic_names: value
            .matched
            .as_ref()
            .map(|it| it.iter().map(text).collect()),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        server_assignor: texts(value.assignor.as_ref()),
        classic_member_metadata: Nullable(value.classic.as_ref().map(classic_metadata)),
    }
}

fn classic_metadata(session: &ClassicSession) -> ClassicMemberMetadata {
    let protocols = session.protocols.iter();
    let protocols = protocols.map(|(name, metadata)| ClassicProtocol {
        name: text(name),
        metadata: metadata.clone(),
    });
    ClassicMemberMetadata {
        session_timeout_ms: session.session_timeout_ms,
        supported_protocols: protocols.collect(),
    }
}

fn classic_session(metadata: ClassicMemberMetadata) -> ClassicSession {
    let protocols = metadata.supported_protocols.into_iter();
    ClassicSession {
        session_timeout_ms: metadata.session_timeout_ms,
        protocols: protocols
            .map(|protocol| (name(&protocol.name), protocol.metadata))
            .collect(),
    }
}

fn recorded_protocols(all: &[(Name, Bytes)], chosen: Option<&Name>) -> Vec<ClassicProtocol> {
    if matches!(all, [(only, _)] if Some(only) == chosen) {
        return Vec::new();
    }
    let recorded = all.iter().map(|(name, metadata)| ClassicProtocol {
        name: text(name),
        metadata: if Some(name) == chosen {
            Bytes::new()
        } else {
            metadata.clone()
        },
    });
    recorded.collect()
}

fn classic_value(value: &ClassicValue) -> ClassicGroupValue {
    let members = value.members.iter().map(|member| ClassicGroupMember {
        member_id: text(&member.id),
        group_instance_id: texts(member.instance.as_ref()),
        client_id: text(&member.client),
        client_host: text(&member.host),
        rebalance_timeout: member.rebalance_timeout_ms,
        session_timeout: member.session_timeout_ms,
        subscription: member.subscription(value.protocol.as_ref()),
        protocols: recorded_protocols(&member.protocols, value.protocol.as_ref()),
        assignment: member.assignment.clone(),
    });
    ClassicGroupValue {
        protocol_type: text(&value.protocol_type),
        generation: value.generation,
        protocol: texts(value.protocol.as_ref()),
        leader: texts(value.leader.as_ref()),
        current_state_timestamp: value.since.0,
        phase: match value.phase {
            ClassicPhase::Complete => 0,
            ClassicPhase::Joining => 1,
            ClassicPhase::Syncing => 2,
        },
        members: members.collect(),
    }
}

pub fn from_wire(record: GroupRecord) -> Record {
    match record {
        GroupRecord::ShareGroup(key, value) => share_records::group(&key, value),
        GroupRecord::ShareMember(key, value) => share_records::member(&key, value),
        GroupRecord::ShareState(key, value) => share_records::state(&key, value),
        GroupRecord::Streams(record) => streams_records::from_wire(record),
        GroupRecord::Offset(key, value) => Record::Offset {
            group: name(&key.group),
            topic: name(&key.topic),
            partition: key.partition,
            value: value.map(|value| CommittedOffset {
                offset: value.offset,
                leader_epoch: value.leader_epoch,
                metadata: name(&value.metadata),
                committed_at: TimestampMs(value.commit_timestamp),
                topic_id: (value.topic_id != Id::default())
                    .then(|| TopicId::from_bytes(value.topic_id.0)),
            }),
        },
        GroupRecord::Classic(key, value) => Record::Classic {
            group: name(&key.group),
            value: value.as_ref().map(classic_group),
        },
        GroupRecord::Epoch(key, value) => Record::Epoch {
            group: name(&key.group),
            epoch: value.map(|value| value.epoch),
        },
        GroupRecord::TargetEpoch(key, value) => Record::TargetEpoch {
            group: name(&key.group),
            epoch: value.map(|value| value.epoch),
        },
        GroupRecord::Consumer(key, value) => Record::Member {
            group: name(&key.group),
            member: name(&key.member),
            value: value.map(|value| MemberValue {
                instance: names(value.instance_id.as_ref()),
                rack: names(value.rack_id.as_ref()),
                client: name(&value.client_id),
                host: name(&value.client_host),
                topics: value.subscribed_topic_names.iter().map(name).collect(),
                regex: names(value.subscribed_topic_regex.as_ref()),
                matched: value
                    .matched_topic_names
                    .map(|it| it.iter().map(name).collect()),
                rebalance_timeout_ms: value.rebalance_timeout_ms,
                assignor: names(value.server_assignor.as_ref()),
                classic: value.classic_member_metadata.0.map(classic_session),
            }),
        },
        GroupRecord::Target(key, value) => Record::Target {
            group: name(&key.group),
            member: name(&key.member),
            value: value.map(|value| partitions(&value.topic_partitions)),
        },
        GroupRecord::CurrentAssignment(key, value) => Record::Current {
            group: name(&key.group),
            member: name(&key.member),
            value: value.as_ref().map(current),
        },
        GroupRecord::Event(key, value) => Record::Event {
            group: name(&key.group),
            place: key.place,
            value: value.map(history_entry),
        },
    }
}

fn classic_group(value: &ClassicGroupValue) -> ClassicValue {
    let protocol = value.protocol.as_ref();
    ClassicValue {
        protocol_type: name(&value.protocol_type),
        generation: value.generation,
        phase: match value.phase {
            0 => ClassicPhase::Complete,
            2 => ClassicPhase::Syncing,
            _ => ClassicPhase::Joining,
        },
        protocol: names(protocol),
        leader: names(value.leader.as_ref()),
        since: TimestampMs(value.current_state_timestamp),
        members: value
            .members
            .iter()
            .map(|it| classic_member(it, protocol))
            .collect(),
    }
}

fn classic_member(member: &ClassicGroupMember, chosen: Option<&Text>) -> ClassicMemberValue {
    let mut protocols: Vec<_> = member
        .protocols
        .iter()
        .map(|it| (name(&it.name), it.metadata.clone()))
        .collect();
    if let Some(chosen) = names(chosen) {
        if protocols.is_empty() {
            protocols.push((chosen.clone(), Bytes::new()));
        }
        if let Some((_, metadata)) = protocols.iter_mut().find(|(name, _)| *name == chosen) {
            *metadata = member.subscription.clone();
        }
    }
    ClassicMemberValue {
        id: name(&member.member_id),
        instance: names(member.group_instance_id.as_ref()),
        client: name(&member.client_id),
        host: name(&member.client_host),
        rebalance_timeout_ms: member.rebalance_timeout,
        session_timeout_ms: member.session_timeout,
        protocols,
        assignment: member.assignment.clone(),
    }
}
