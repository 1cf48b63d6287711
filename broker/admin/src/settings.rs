//! The settings of topics, groups and the cluster with their values in effect, for callers who may
//! see them.

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_metadata::{MetadataImage, TopicImage, overrides};
use ottla_model::config::{ClusterConfig, Overrides, Scope, Setting, TopicConfig};
use ottla_model::error::ApiError;

use super::Broker;

/// Whether a caller may see the settings of a topic. Describe alone does not allow that.
pub fn are_shown(broker: &Broker, caller: &Caller, topic: &str) -> bool {
    broker.permits(caller, Operation::DescribeConfigs, Resource::topic(topic))
}

/// All settings of a topic.
pub fn of_topic(image: &MetadataImage, topic: &TopicImage) -> Vec<Setting> {
    let replicas = topic.partitions.front().map_or(1, |it| it.replica_count());
    of_new_topic(image, &overrides(&topic.configs), replicas)
}

/// All settings that a topic with these own ones would have.
pub fn of_new_topic(image: &MetadataImage, own: &Overrides<'_>, replicas: usize) -> Vec<Setting> {
    TopicConfig::describe(own, &image.cluster_overrides(), replicas)
}

/// All settings of a group.
pub fn of_group(broker: &Broker, caller: &Caller, group: &str) -> Result<Vec<Setting>, ApiError> {
    broker.permit(caller, Operation::DescribeConfigs, Resource::group(group))?;
    let image = broker.image.current();
    Ok(Scope::Group.describe(&image.group_overrides(group), &image.cluster_overrides()))
}

/// All settings of the cluster.
pub fn of_cluster(broker: &Broker, caller: &Caller) -> Result<Vec<Setting>, ApiError> {
    permit_cluster(broker, caller)?;
    let image = broker.image.current();
    Ok(ClusterConfig::describe(
        &image.cluster_overrides(),
        image.brokers.len(),
    ))
}

/// The settings that a single broker can have.
pub fn of_broker(
    broker: &Broker,
    caller: &Caller,
    id: ottla_model::NodeId,
) -> Result<Vec<Setting>, ApiError> {
    permit_cluster(broker, caller)?;
    let image = broker.image.current();
    Ok(Scope::Broker.describe(&image.broker_overrides(id), &image.cluster_overrides()))
}

/// Refuses a caller who may not see the cluster's settings, or what has settings.
pub fn permit_cluster(broker: &Broker, caller: &Caller) -> Result<(), ApiError> {
    broker.permit(caller, Operation::DescribeConfigs, Resource::cluster())
}
