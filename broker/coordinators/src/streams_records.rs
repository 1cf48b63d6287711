//! The records of streams groups in Kafka's layout, and the parts that they share with messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_broker_core::groups::streams::{
    CopartitionGroup, CurrentValue, Endpoint, GroupValue, InternalTopic, MemberValue,
    StreamsRecord, Subtopology, Task, Tasks, Topology,
};
use ottla_broker_core::groups::{ClientName, Name, Record};
use ottla_kafka::group_records::{EpochValue, GroupKey, MemberKey};
use ottla_kafka::messages::streams_groups as wire;
use ottla_kafka::streams_records::{
    CurrentTasksValue, RecordedTasks, StreamsGroupRecord, StreamsGroupValue, StreamsMemberValue,
    TaskCount,
};
use ottla_kafka::{Nullable, Text};

use super::group_records::{name, names, text, texts};

pub fn to_wire(group: &Name, record: &StreamsRecord) -> StreamsGroupRecord {
    use StreamsGroupRecord as Wire;
    let key = GroupKey { group: text(group) };
    let of = |member: &Name| MemberKey {
        group: text(group),
        member: text(member),
    };
    match record {
        StreamsRecord::Group(it) => Wire::Group(key, it.as_ref().map(group_to_wire)),
        StreamsRecord::Topology(it) => Wire::Topology(key, it.as_deref().map(topology_to_wire)),
        StreamsRecord::TargetEpoch(it) => {
            Wire::TargetEpoch(key, it.map(|epoch| EpochValue { epoch }))
        }
        StreamsRecord::Member(id, it) => Wire::Member(of(id), it.as_ref().map(member_to_wire)),
        StreamsRecord::Target(id, it) => Wire::Target(of(id), it.as_ref().map(assignment)),
        StreamsRecord::Current(id, it) => Wire::Current(of(id), it.as_ref().map(current_to_wire)),
    }
}

pub fn from_wire(record: StreamsGroupRecord) -> Record {
    use {StreamsGroupRecord as Wire, StreamsRecord as Core};
    let target = |it: wire::Assignment| Tasks {
        active: tasks(&it.active_tasks),
        standby: tasks(&it.standby_tasks),
    };
    let (group, record) = match record {
        Wire::Group(key, it) => (key.group, Core::Group(it.map(group))),
        Wire::Topology(key, it) => (key.group, Core::Topology(it.as_ref().map(topology))),
        Wire::TargetEpoch(key, it) => (key.group, Core::TargetEpoch(it.map(|it| it.epoch))),
        Wire::Member(key, it) => (key.group, Core::Member(name(&key.member), it.map(member))),
        Wire::Target(key, it) => (key.group, Core::Target(name(&key.member), it.map(target))),
        Wire::Current(key, it) => (key.group, Core::Current(name(&key.member), it.map(current))),
    };
    let group = name(&group);
    Record::Streams { group, record }
}

fn group_to_wire(value: &GroupValue) -> StreamsGroupValue {
    let count = |(id, count): (&Name, &i32)| TaskCount {
        subtopology_id: text(id),
        count: *count,
    };
    StreamsGroupValue {
        epoch: value.epoch,
        metadata_hash: 0,
        task_counts: (value.tasks.as_ref()).map(|it| it.iter().map(count).collect()),
        standby_replicas: i32::try_from(value.standby_replicas).unwrap_or(i32::MAX),
        shutdown_member_id: texts(value.shutdown_by.as_ref()),
    }
}

fn group(value: StreamsGroupValue) -> GroupValue {
    let count = |it: &TaskCount| (name(&it.subtopology_id), it.count);
    GroupValue {
        epoch: value.epoch,
        tasks: value.task_counts.map(|it| it.iter().map(count).collect()),
        standby_replicas: usize::try_from(value.standby_replicas).unwrap_or(0),
        shutdown_by: names(value.shutdown_member_id.as_ref()),
    }
}

fn member_to_wire(value: &MemberValue) -> StreamsMemberValue {
    StreamsMemberValue {
        instance_id: texts(value.instance.as_ref()),
        rack_id: texts(value.rack.as_ref()),
        client_id: text(&value.client.id),
        client_host: text(&value.client.host),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        topology_epoch: value.topology_epoch,
        process_id: text(&value.process),
        user_endpoint: Nullable(value.endpoint.as_ref().map(endpoint_to_wire)),
        client_tags: pairs_to_wire(&value.tags),
    }
}

fn member(value: StreamsMemberValue) -> MemberValue {
    MemberValue {
        instance: names(value.instance_id.as_ref()),
        rack: names(value.rack_id.as_ref()),
        client: ClientName {
            id: name(&value.client_id),
            host: name(&value.client_host),
        },
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        topology_epoch: value.topology_epoch,
        process: name(&value.process_id),
        endpoint: value.user_endpoint.0.as_ref().map(endpoint),
        tags: pairs(&value.client_tags),
    }
}

fn current_to_wire(value: &CurrentValue) -> CurrentTasksValue {
    let recorded = |tasks: &BTreeSet<Task>| {
        let each = tasks_to_wire(tasks).into_iter().map(|it| {
            let id = name(&it.subtopology_id);
            let since = |it: &i32| value.assignment_epochs.get(&(id.clone(), *it)).copied();
            RecordedTasks {
                assignment_epochs: it.partitions.iter().filter_map(since).collect(),
                subtopology_id: it.subtopology_id,
                partitions: it.partitions,
            }
        });
        each.collect()
    };
    CurrentTasksValue {
        member_epoch: value.epoch,
        previous_member_epoch: value.previous_epoch,
        // Kafka's numbers: 1 for stable, 2 for tasks to give up.
        state: 1 + i8::from(!value.revoking.is_empty()),
        active_tasks: recorded(&value.assigned.active),
        standby_tasks: recorded(&value.assigned.standby),
        active_tasks_pending_revocation: recorded(&value.revoking.active),
        standby_tasks_pending_revocation: recorded(&value.revoking.standby),
        ..CurrentTasksValue::default()
    }
}

fn current(value: CurrentTasksValue) -> CurrentValue {
    let of = |it: &RecordedTasks| tasks_of(&it.subtopology_id, &it.partitions);
    let both = |active: &[RecordedTasks], standby: &[RecordedTasks]| Tasks {
        active: active.iter().flat_map(of).collect(),
        standby: standby.iter().flat_map(of).collect(),
    };
    let active = (value.active_tasks.iter()).chain(&value.active_tasks_pending_revocation);
    let epochs = active.flat_map(|it| of(it).into_iter().zip(it.assignment_epochs.iter().copied()));
    CurrentValue {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        assigned: both(&value.active_tasks, &value.standby_tasks),
        revoking: both(
            &value.active_tasks_pending_revocation,
            &value.standby_tasks_pending_revocation,
        ),
        assignment_epochs: epochs.collect(),
    }
}

fn tasks_of(subtopology: &Text, partitions: &[i32]) -> Vec<Task> {
    let id = name(subtopology);
    partitions.iter().map(|it| (id.clone(), *it)).collect()
}

pub fn tasks(all: &[wire::TaskIds]) -> BTreeSet<Task> {
    all.iter()
        .flat_map(|it| tasks_of(&it.subtopology_id, &it.partitions))
        .collect()
}

fn tasks_to_wire(tasks: &BTreeSet<Task>) -> Vec<wire::TaskIds> {
    let tasks = Vec::from_iter(tasks);
    let each = tasks
        .chunk_by(|one, next| one.0 == next.0)
        .map(|it| wire::TaskIds {
            subtopology_id: text(&it[0].0),
            partitions: it.iter().map(|(_, partition)| *partition).collect(),
        });
    each.collect()
}

pub fn assignment(tasks: &Tasks) -> wire::Assignment {
    wire::Assignment {
        active_tasks: tasks_to_wire(&tasks.active),
        standby_tasks: tasks_to_wire(&tasks.standby),
        warmup_tasks: Vec::new(),
    }
}

pub fn endpoint(it: &wire::Endpoint) -> Endpoint {
    Endpoint {
        host: name(&it.host),
        port: it.port,
    }
}

pub fn endpoint_to_wire(it: &Endpoint) -> wire::Endpoint {
    wire::Endpoint {
        host: text(&it.host),
        port: it.port,
    }
}

pub fn pairs(all: &[wire::KeyValue]) -> BTreeMap<Name, Name> {
    all.iter()
        .map(|it| (name(&it.key), name(&it.value)))
        .collect()
}

pub fn pairs_to_wire(all: &BTreeMap<Name, Name>) -> Vec<wire::KeyValue> {
    let each = all.iter().map(|(key, value)| wire::KeyValue {
        key: text(key),
        value: text(value),
    });
    each.collect()
}

pub fn topology(topology: &wire::Topology) -> Arc<Topology> {
    let internal = |it: &wire::TopicInfo| InternalTopic {
        name: name(&it.name),
        partitions: it.partitions,
        replication_factor: it.replication_factor,
        configs: pairs(&it.topic_configs),
    };
    let copartitioned = |it: &wire::CopartitionGroup| CopartitionGroup {
        source_topics: it.source_topics.clone(),
        repartition_sources: it.repartition_source_topics.clone(),
    };
    let each = topology.subtopologies.iter().map(|it| Subtopology {
        id: name(&it.subtopology_id),
        source_topics: it.source_topics.iter().map(name).collect(),
        source_patterns: it.source_topic_regex.iter().map(name).collect(),
        changelog_topics: it.state_changelog_topics.iter().map(internal).collect(),
        repartition_sinks: it.repartition_sink_topics.iter().map(name).collect(),
        repartition_sources: it.repartition_source_topics.iter().map(internal).collect(),
        copartition_groups: it.copartition_groups.iter().map(copartitioned).collect(),
    });
    Arc::new(Topology::new(topology.epoch, each.collect()))
}

pub fn topology_to_wire(topology: &Topology) -> wire::Topology {
    let internal = |it: &InternalTopic| wire::TopicInfo {
        name: text(&it.name),
        partitions: it.partitions,
        replication_factor: it.replication_factor,
        topic_configs: pairs_to_wire(&it.configs),
    };
    let copartitioned = |it: &CopartitionGroup| wire::CopartitionGroup {
        source_topics: it.source_topics.clone(),
        source_topic_regex: Vec::new(),
        repartition_source_topics: it.repartition_sources.clone(),
    };
    let each = topology.subtopologies.iter().map(|it| wire::Subtopology {
        subtopology_id: text(&it.id),
        source_topics: it.source_topics.iter().map(text).collect(),
        source_topic_regex: it.source_patterns.iter().map(text).collect(),
        state_changelog_topics: it.changelog_topics.iter().map(internal).collect(),
        repartition_sink_topics: it.repartition_sinks.iter().map(text).collect(),
        repartition_source_topics: it.repartition_sources.iter().map(internal).collect(),
        copartition_groups: it.copartition_groups.iter().map(copartitioned).collect(),
    });
    wire::Topology {
        epoch: topology.epoch,
        subtopologies: each.collect(),
    }
}

#[cfg(test)]
mod tests {
    use ottla_kafka::group_records::GroupRecord;

    use super::super::group_records;
    use super::*;

    fn assert_bytes(record: StreamsRecord, key: &[u8], value: &[&[u8]]) {
        let group = Name::from("g");
        let record = Record::Streams { group, record };
        let encoded = group_records::to_wire(&record).unwrap().encode();
        assert_eq!(encoded.0, key);
        assert_eq!(encoded.1.as_deref().unwrap_or_default(), value.concat());
        let decoded = GroupRecord::decode(&encoded.0, encoded.1.as_ref()).unwrap();
        assert_eq!(group_records::from_wire(decoded.unwrap()), record);
    }

    fn some(active: i32, standby: i32) -> Tasks {
        Tasks {
            active: [("s".into(), active)].into(),
            standby: [("s".into(), standby)].into(),
        }
    }

    #[test]
    fn the_records_of_a_group_keep_their_bytes() {
        let value = GroupValue {
            epoch: 3,
            tasks: Some([("s".into(), 4)].into()),
            standby_replicas: 1,
            shutdown_by: Some("m".into()),
        };
        let bytes: [&[u8]; 4] = [
            b"\0\0\0\0\0\x03\0\0\0\0\0\0\0\0\x03",
            b"\xe8\x07\x08\x02\x02s\0\0\0\x04\0",
            b"\xe9\x07\x04\0\0\0\x01",
            b"\xea\x07\x02\x02m",
        ];
        assert_bytes(StreamsRecord::Group(Some(value)), b"\0\x11\0\x01g", &bytes);
        assert_bytes(StreamsRecord::Group(None), b"\0\x11\0\x01g", &[]);
        let epoch = StreamsRecord::TargetEpoch(Some(3));
        assert_bytes(epoch, b"\0\x14\0\x01g", &[b"\0\0\0\0\0\x03\0"]);

        let internal = |name: &str, partitions| InternalTopic {
            name: name.into(),
            partitions,
            replication_factor: 3,
            configs: [("k".into(), "v".into())].into(),
        };
        let subtopology = Subtopology {
            id: "s".into(),
            source_topics: vec!["t".into()],
            source_patterns: Vec::new(),
            changelog_topics: vec![internal("c", 0)],
            repartition_sinks: vec!["o".into()],
            repartition_sources: vec![internal("r", 2)],
            copartition_groups: vec![CopartitionGroup {
                source_topics: vec![0],
                repartition_sources: vec![1],
            }],
        };
        let topology = Arc::new(Topology::new(7, vec![subtopology]));
        let bytes: [&[u8]; 4] = [
            b"\0\0\0\0\0\x07\x02\x02s\x02\x02t\x01",
            b"\x02\x02c\0\0\0\0\0\x03\x02\x02k\x02v\0\0\x02\x02o",
            b"\x02\x02r\0\0\0\x02\0\x03\x02\x02k\x02v\0\0",
            b"\x02\x02\0\0\x01\x02\0\x01\0\0\0",
        ];
        assert_bytes(
            StreamsRecord::Topology(Some(topology)),
            b"\0\x17\0\x01g",
            &bytes,
        );
    }

    #[test]
    fn the_records_of_a_member_keep_their_bytes() {
        let id = || Name::from("m");
        let value = MemberValue {
            instance: Some("i".into()),
            rack: Some("r".into()),
            client: ClientName {
                id: "c".into(),
                host: "h".into(),
            },
            rebalance_timeout_ms: 9,
            topology_epoch: 7,
            process: "p".into(),
            endpoint: Some(Endpoint {
                host: "e".into(),
                port: 80,
            }),
            tags: [("k".into(), "v".into())].into(),
        };
        let bytes: [&[u8]; 2] = [
            b"\0\0\x02i\x02r\x02c\x02h\0\0\0\x09\0\0\0\x07\x02p",
            b"\x01\x02e\0\x50\0\x02\x02k\x02v\0\0",
        ];
        assert_bytes(
            StreamsRecord::Member(id(), Some(value)),
            b"\0\x13\0\x01g\0\x01m",
            &bytes,
        );

        let bytes = b"\0\0\x02\x02s\x02\0\0\0\x01\0\x02\x02s\x02\0\0\0\x02\0\x01\0";
        assert_bytes(
            StreamsRecord::Target(id(), Some(some(1, 2))),
            b"\0\x15\0\x01g\0\x01m",
            &[bytes],
        );

        let value = CurrentValue {
            epoch: 6,
            previous_epoch: 5,
            assigned: some(1, 2),
            revoking: some(3, 4),
            assignment_epochs: [(("s".into(), 1), 6), (("s".into(), 3), 2)].into(),
        };
        let bytes: [&[u8]; 3] = [
            b"\0\0\0\0\0\x06\0\0\0\x05\x02",
            b"\x02\x02s\x02\0\0\0\x01\x01\0\x05\x02\0\0\0\x06\x02\x02s\x02\0\0\0\x02\0\x01",
            b"\x02\x02s\x02\0\0\0\x03\x01\0\x05\x02\0\0\0\x02\x02\x02s\x02\0\0\0\x04\0\x01\0",
        ];
        assert_bytes(
            StreamsRecord::Current(id(), Some(value)),
            b"\0\x16\0\x01g\0\x01m",
            &bytes,
        );
    }
}
