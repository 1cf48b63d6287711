//! Makes an event of a metadata record: what it is about, and what it changed. The values before
//! come from the image that the record was applied to. Pure.

use std::sync::Arc;

use ottla_metadata::{
    BrokerRegistration, Cause, ConfigChanged, ConfigResource, DegradationChanged, DrillChanged,
    Endpoint, MetadataDelta, MetadataImage, MetadataRecord, PartitionImage, PartitionRestored,
    Predecessor, QuorumChanged,
};
use ottla_model::backup::Restore;
use ottla_model::{MetadataOffset, NodeId, PartitionIndex, TimestampMs, TopicId, TopicIdPartition};
use ottla_proto::v1;

use super::{access, mirror, object, words};
use crate::feed::CommittedBatch;

/// A record and its surroundings.
struct Change<'a> {
    offset: MetadataOffset,
    wall_ms: TimestampMs,
    record: &'a MetadataRecord,
    /// The image before all records that were decided together with this one.
    base: &'a MetadataImage,
    /// The images before and after the record.
    before: &'a MetadataImage,
    after: &'a MetadataImage,
    /// How many partitions were created together, if this record stands for them.
    new_partitions: usize,
    /// The time of the last record before the batch, if it is known.
    previous_ms: Option<TimestampMs>,
}

/// The events of a batch that was decided on `base`, without their sentences. `None` if its records
/// cannot be applied, which the state machine would have refused.
pub fn events_of(
    batch: &CommittedBatch,
    base: &Arc<MetadataImage>,
    previous_ms: Option<TimestampMs>,
) -> Option<Vec<v1::HistoryEvent>> {
    let records = batch.records.iter();
    let records: Result<Vec<_>, _> = records.map(|bytes| MetadataRecord::decode(bytes)).collect();
    let records = records.ok()?;
    let mut delta = MetadataDelta::new(Arc::clone(base));
    let mut events = Vec::with_capacity(records.len());
    let author = records.iter().find_map(|record| match record {
        MetadataRecord::ChangeAuthored(record) => Some(record.principal.as_str()),
        _ => None,
    });
    for (at, record) in records.iter().enumerate() {
        let before = delta.apply();
        delta.replay(record).ok()?;
        // Uploads and restore points are too frequent for the history.
        match record {
            MetadataRecord::ChangeAuthored(_)
            | MetadataRecord::TierChanged(_)
            | MetadataRecord::TierPurged(_) => continue,
            // The election that ends a handover is the event.
            MetadataRecord::PartitionChanged(it) if it.handover.is_some() => continue,
            MetadataRecord::BackupChanged(it) if it.0.restore == before.backup.restore => continue,
            _ => {}
        }
        let event = event_of(&Change {
            offset: batch.base_offset + at as i64,
            wall_ms: batch.wall_ms,
            record,
            base,
            before: &before,
            after: delta.image(),
            new_partitions: new_partitions(base, &records, at),
            previous_ms,
        });
        events.push(v1::HistoryEvent {
            author: author.unwrap_or_default().to_owned(),
            ..event
        });
    }
    Some(events)
}

/// How many partitions were created with a topic, or together from this one on. 0 for a partition
/// that another record stands for.
fn new_partitions(base: &MetadataImage, records: &[MetadataRecord], at: usize) -> usize {
    let created = |record: &MetadataRecord| match record {
        MetadataRecord::PartitionCreated(created)
        | MetadataRecord::PartitionRestored(PartitionRestored { created, .. }) => {
            Some(created.topic)
        }
        _ => None,
    };
    let (topic, from) = match &records[at] {
        MetadataRecord::TopicCreated(record) => (record.topic, at + 1),
        MetadataRecord::PartitionCreated(record) => {
            let is_first = at == 0 || created(&records[at - 1]) != Some(record.topic);
            if !is_first || base.topic(record.topic).is_none() {
                return 0;
            }
            (record.topic, at)
        }
        _ => return 0,
    };
    let is_setting = |record: &MetadataRecord| matches!(record, MetadataRecord::ConfigChanged(_));
    let rest = records[from..].iter();
    let rest = rest.skip_while(|record| is_setting(record));
    rest.take_while(|record| created(record) == Some(topic))
        .count()
}

/// The event of a record.
fn event_of(change: &Change<'_>) -> v1::HistoryEvent {
    let mut event = v1::HistoryEvent {
        offset: change.offset.0,
        timestamp_ms: change.wall_ms.0,
        object: Some(object_of(change)),
        record: change.record.kind().to_owned(),
        new_partitions: count(change.new_partitions),
        ..v1::HistoryEvent::default()
    };
    let cause = add_change(change, &mut event);
    event.cause = cause.map_or_else(String::new, |cause| cause.name().to_owned());
    event
}

fn degraded_setting(record: &DegradationChanged) -> v1::SettingChange {
    let reason = ottla_model::latency::reason(&record.degradations);
    v1::SettingChange {
        name: "degraded".to_owned(),
        before: None,
        after: Some(reason).filter(|it| !it.is_empty()),
    }
}

fn drill_setting(record: &DrillChanged) -> v1::SettingChange {
    v1::SettingChange {
        name: format!("drill {:x}", record.drill),
        before: None,
        after: Some(words::drill(&record.event)),
    }
}

fn restore_setting(restore: Restore) -> v1::SettingChange {
    v1::SettingChange {
        name: format!("the restore from {}", restore.source),
        before: None,
        after: Some(
            if restore.is_complete {
                "is complete"
            } else {
                "began"
            }
            .to_owned(),
        ),
    }
}

fn count(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}

fn object_of(change: &Change<'_>) -> v1::HistoryObject {
    use MetadataRecord as R;
    let topic = |id: TopicId, partition: Option<PartitionIndex>| {
        // A deleted topic is known only before, a created one only after.
        let known = change.before.topic(id).or_else(|| change.after.topic(id));
        let name = known.map_or_else(|| id.to_string(), |topic| topic.name.to_string());
        object::topic(name, id, partition)
    };
    match change.record {
        R::ClusterCreated(_)
        | R::FeatureLevelChanged(_)
        | R::AccessChanged(_)
        | R::DrillChanged(_)
        | R::MirrorChanged(_)
        | R::MirrorAccessCopied(_)
        | R::TierChanged(_)
        | R::TierPurged(_)
        | R::BackupChanged(_)
        | R::ChangeAuthored(_) => object::cluster(),
        R::BrokerRegistered(record) => object::broker(record.broker),
        R::BrokerChanged(record) => object::broker(record.broker),
        R::DegradationChanged(record) => match change.after.broker(record.node) {
            Some(_) => object::broker(record.node),
            None => object::controller(record.node),
        },
        R::BrokerUnregistered(record) => object::broker(record.broker),
        R::ProducerIdsAllocated(record) => object::broker(record.broker),
        R::ControllerRegistered(record) => object::controller(record.controller),
        R::QuorumChanged(record) => object::controller(record.controller),
        R::ControllerActivated(record) => object::controller(record.controller),
        R::TopicCreated(record) => topic(record.topic, None),
        R::TopicDeleted(record) => topic(record.topic, None),
        R::MirrorTopicChanged(record) => topic(record.topic, None),
        R::PartitionCreated(record)
        | R::PartitionRestored(PartitionRestored {
            created: record, ..
        }) => topic(record.topic, Some(record.partition)),
        R::PartitionChanged(record) => topic(record.topic, Some(record.partition)),
        R::ConfigChanged(record) => match record.resource {
            ConfigResource::Topic(id) => topic(id, None),
            ConfigResource::Cluster
            | ConfigResource::Static
            | ConfigResource::Group(_)
            | ConfigResource::Broker(_) => object::cluster(),
        },
    }
}

/// Adds what the record changed. Returns its cause.
fn add_change(change: &Change<'_>, event: &mut v1::HistoryEvent) -> Option<Cause> {
    use MetadataRecord as R;
    match change.record {
        R::BrokerRegistered(record) => add_broker(change, record.broker, event),
        R::BrokerUnregistered(record) => add_broker(change, record.broker, event),
        R::BrokerChanged(record) => {
            add_broker(change, record.broker, event);
            let leaves = record.fenced == Some(true) || record.in_controlled_shutdown == Some(true);
            if leaves {
                // Its partitions change first, by records of the same decision.
                event.partitions_led = count(change.base.leader_count(record.broker));
            }
            return Some(record.cause);
        }
        R::PartitionCreated(record)
        | R::PartitionRestored(PartitionRestored {
            created: record, ..
        }) => {
            let id = TopicIdPartition::new(record.topic, record.partition);
            event.partition_after = partition_view(change.after, id);
        }
        R::PartitionChanged(record) => {
            let id = record.id();
            event.partition_before = partition_view(change.before, id);
            event.partition_after = partition_view(change.after, id);
            let states = change.before.partition(id).zip(change.after.partition(id));
            let at_fault = states.and_then(|(before, after)| left(before, after));
            event.cause_broker_id = at_fault
                .filter(|_| words::is_about_a_broker(record.cause))
                .map(|broker| broker.0);
            return Some(record.cause);
        }
        R::ConfigChanged(record) => event.setting = Some(config_setting(change.before, record)),
        R::FeatureLevelChanged(record) => {
            let level = |image: &MetadataImage| image.features.get(&record.name).copied();
            event.setting = Some(v1::SettingChange {
                name: record.name.clone(),
                before: level(change.before).map(|level| level.to_string()),
                after: level(change.after).map(|level| level.to_string()),
            });
        }
        R::AccessChanged(record) => {
            event.setting = Some(access::setting(&change.before.access, &record.0));
        }
        R::QuorumChanged(it) => event.setting = Some(quorum_setting(change.before, it)),
        R::DegradationChanged(record) => event.setting = Some(degraded_setting(record)),
        R::DrillChanged(record) => event.setting = Some(drill_setting(record)),
        R::BackupChanged(record) => event.setting = record.0.restore.map(restore_setting),
        R::MirrorChanged(record) => event.setting = Some(mirror::changed(change.before, record)),
        R::MirrorTopicChanged(record) => event.setting = Some(mirror::topic(change.before, record)),
        R::MirrorAccessCopied(record) => event.setting = Some(mirror::copied(record)),
        R::ChangeAuthored(_) | R::TierChanged(_) | R::TierPurged(_) => {}
        R::ProducerIdsAllocated(_) => {
            event.setting = Some(v1::SettingChange {
                name: "next producer id".to_owned(),
                before: Some(change.before.next_producer_id.to_string()),
                after: Some(change.after.next_producer_id.to_string()),
            });
        }
        R::ControllerActivated(record) => {
            event.election = Some(election(change, record.predecessor));
        }
        R::ClusterCreated(_)
        | R::TopicCreated(_)
        | R::TopicDeleted(_)
        | R::ControllerRegistered(_) => {}
    }
    None
}

fn config_setting(before: &MetadataImage, record: &ConfigChanged) -> v1::SettingChange {
    let mut name = record.name.clone();
    let configs = match &record.resource {
        ConfigResource::Cluster => Some(&before.configs),
        ConfigResource::Broker(id) => {
            name = format!("{name} of broker {id}");
            before.broker_configs.get(id)
        }
        ConfigResource::Static => {
            name = format!("{name} in the configuration of brokers");
            Some(&before.static_configs)
        }
        ConfigResource::Topic(id) => before.topic(*id).map(|topic| &topic.configs),
        ConfigResource::Group(group) => {
            name = format!("{name} of group {group}");
            before.group_configs.get(group)
        }
    };
    v1::SettingChange {
        name,
        before: configs.and_then(|configs| configs.get(&record.name).cloned()),
        after: record.value.clone(),
    }
}

fn quorum_setting(before: &MetadataImage, record: &QuorumChanged) -> v1::SettingChange {
    let known = before.quorum_changes.get(&record.controller);
    let shown = |endpoint: &Endpoint| endpoint.to_string();
    v1::SettingChange {
        name: "quorum".to_owned(),
        before: known.and_then(|endpoint| endpoint.as_ref().map(shown)),
        after: record.endpoint.as_ref().map(shown),
    }
}

fn election(change: &Change<'_>, previous: Option<Predecessor>) -> v1::ControllerElection {
    let without_ms = previous.map(|it| i64::try_from(it.silent_ms).unwrap_or(i64::MAX));
    let since = change.previous_ms.map(|at| change.wall_ms.0 - at.0);
    v1::ControllerElection {
        previous_id: previous.map(|previous| previous.controller.0),
        handed_over: previous.is_some_and(|previous| previous.handed_over),
        without_ms,
        // The clocks of two controllers may differ.
        without_ms_max: since.map(|since| since.max(without_ms.unwrap_or(0))),
    }
}

fn add_broker(change: &Change<'_>, broker: NodeId, event: &mut v1::HistoryEvent) {
    event.broker_before = change.before.broker(broker).map(broker_view);
    event.broker_after = change.after.broker(broker).map(broker_view);
}

/// The replica that lost the leadership, or else the only one that left the in-sync replicas.
fn left(before: &PartitionImage, after: &PartitionImage) -> Option<NodeId> {
    if let Some(leader) = before.leader.filter(|leader| after.leader != Some(*leader)) {
        return Some(leader);
    }
    let mut gone = before.isr.iter().filter(|node| !after.isr.contains(node));
    let first = gone.next().copied();
    first.filter(|_| gone.next().is_none())
}

fn endpoint(endpoint: &Endpoint) -> v1::Endpoint {
    v1::Endpoint {
        host: endpoint.host.clone(),
        port: u32::from(endpoint.port),
    }
}

fn broker_view(broker: &BrokerRegistration) -> v1::BrokerView {
    v1::BrokerView {
        node_id: broker.broker.0,
        client_endpoint: Some(endpoint(&broker.client_endpoint)),
        rack: broker.rack.clone().unwrap_or_default(),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        broker_epoch: broker.epoch.0,
        version: broker.version.clone(),
        internal_endpoint: Some(endpoint(&broker.internal_endpoint)),
        clock_ms: None,
        draining: broker.draining,
        // A degradation has events of its own.
        degraded: false,
    }
}

fn partition_view(image: &MetadataImage, id: TopicIdPartition) -> Option<v1::PartitionView> {
    let topic = image.topic(id.topic)?;
    let partition = topic.partition(id.partition)?;
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    Some(v1::PartitionView {
        partition: id.partition.0,
        leader_id: partition.leader.map(|leader| leader.0),
        leader_epoch: partition.leader_epoch.0,
        partition_epoch: partition.partition_epoch.0,
        replicas: ids(&partition.replicas),
        isr: ids(&partition.isr),
        elr: ids(&partition.elr),
        min_insync_replicas: count(image.min_insync_replicas(topic, partition)),
        adding: ids(&partition.adding),
    })
}

#[cfg(test)]
mod tests;
