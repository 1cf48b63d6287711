//! Converts the metadata image into the messages for clients.

use bytes::Bytes;
use ottla_broker_admin::Broker;
use ottla_broker_grpc_data::named::endpoint;
use ottla_metadata::{BrokerRegistration, MetadataImage, PartitionImage, TopicImage};
use ottla_model::NodeId;
use ottla_proto::v1;
use ottla_shell::Clock;

/// The cluster without topics, as this broker sees it. A broker that lacks the listener has no
/// address for clients.
pub fn cluster(broker: &Broker, image: &MetadataImage, listener: Option<&str>) -> v1::ClusterView {
    v1::ClusterView {
        cluster_id: image.public_cluster_id(),
        instance_id: image
            .given_cluster_id
            .as_ref()
            .and(image.cluster_id)
            .map(|id| id.to_string())
            .unwrap_or_default(),
        metadata_offset: image.offset.0,
        active_controller_id: broker.image.active_controller().map(|id| id.0),
        brokers: image
            .brokers
            .values()
            .map(|it| registered_broker(image, it, listener))
            .collect(),
        topics: Vec::new(),
        answered_by: broker.config.node_id.0,
        controllers: image
            .controllers
            .iter()
            .map(|(id, controller)| v1::ControllerView {
                node_id: id.0,
                internal_endpoint: Some(endpoint(&controller.internal_endpoint)),
            })
            .collect(),
        is_open: !broker.config.access.is_closed || broker.config.access.only_reports,
    }
}

/// This broker as it describes itself: its registration, and the time by its clock.
pub fn broker_view(
    image: &MetadataImage,
    broker: &BrokerRegistration,
    listener: Option<&str>,
) -> v1::BrokerView {
    v1::BrokerView {
        clock_ms: Some(Clock::start().wall().0),
        ..registered_broker(image, broker, listener)
    }
}

fn registered_broker(
    image: &MetadataImage,
    broker: &BrokerRegistration,
    listener: Option<&str>,
) -> v1::BrokerView {
    v1::BrokerView {
        node_id: broker.broker.0,
        client_endpoint: broker.endpoint(listener).map(endpoint),
        rack: broker.rack.clone().unwrap_or_default(),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        broker_epoch: broker.epoch.0,
        version: broker.version.clone(),
        internal_endpoint: Some(endpoint(&broker.internal_endpoint)),
        clock_ms: None,
        draining: broker.draining,
        degraded: image.is_degraded_broker(broker.broker),
    }
}

pub fn topic(image: &MetadataImage, topic: &TopicImage) -> v1::TopicView {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|id| id.0).collect();
    let partitions = topic
        .partitions
        .iter()
        .enumerate()
        .map(|(index, partition)| v1::PartitionView {
            partition: i32::try_from(index).unwrap_or(i32::MAX),
            leader_id: partition.leader.map(|id| id.0),
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: partition.partition_epoch.0,
            replicas: ids(&partition.replicas),
            isr: ids(&partition.isr),
            elr: ids(&partition.elr),
            min_insync_replicas: i32::try_from(image.min_insync_replicas(topic, partition))
                .unwrap_or(i32::MAX),
            adding: ids(&partition.adding),
        })
        .collect();
    v1::TopicView {
        name: topic.name.to_string(),
        topic_id: Bytes::copy_from_slice(topic.id.as_bytes()),
        partitions,
        internal: topic.name.is_internal(),
    }
}

pub fn topic_summary(topic: &TopicImage, shows_configs: bool) -> v1::TopicSummary {
    let count = |wanted: &dyn Fn(&PartitionImage) -> bool| {
        let matching = topic
            .partitions
            .iter()
            .filter(|partition| wanted(partition))
            .count();
        i32::try_from(matching).unwrap_or(i32::MAX)
    };
    let cleanup = topic.config.cleanup;
    let policies = [(cleanup.compact, "compact"), (cleanup.delete, "delete")].into_iter();
    let policies = policies.filter_map(|(is_on, name)| (is_on && shows_configs).then_some(name));
    v1::TopicSummary {
        cleanup_policy: Vec::from_iter(policies).join(","),
        name: topic.name.to_string(),
        topic_id: Bytes::copy_from_slice(topic.id.as_bytes()),
        partitions: count(&|_| true),
        replication_factor: topic
            .partitions
            .iter()
            .map(|partition| i32::try_from(partition.replicas.len()).unwrap_or(i32::MAX))
            .max()
            .unwrap_or(0),
        under_replicated: count(&PartitionImage::is_under_replicated),
        leaderless: count(&|partition| partition.leader.is_none()),
    }
}

/// Leaves out the ranges of deleted topics.
pub fn ranges(
    image: &MetadataImage,
    ranges: Vec<ottla_broker_admin::storage_health::AffectedRange>,
    names_topics: bool,
) -> Vec<v1::OffsetRangeView> {
    let views = ranges.into_iter().filter_map(|range| {
        let topic = image.topic(range.id.topic)?;
        let folder = range.folder.map(|path| path.display().to_string());
        Some(v1::OffsetRangeView {
            partition: names_topics.then(|| v1::TopicPartition {
                topic: topic.name.to_string(),
                topic_id: Bytes::copy_from_slice(range.id.topic.as_bytes()),
                partition: range.id.partition.0,
            }),
            from_offset: range.from.0,
            to_offset: range.to.map(|offset| offset.0),
            reason: range.reason,
            folder: folder.unwrap_or_default(),
        })
    });
    views.collect()
}
