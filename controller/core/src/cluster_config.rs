//! Changes the settings of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::{ConfigChanged, ConfigResource, MetadataImage, overrides};
use ottla_model::admin::{AdminReply, AlterCluster};
use ottla_model::config::{ClusterConfig, GroupConfig, Overrides, Scope, TopicConfig};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId};

use crate::draft::Draft;
use crate::internal_topic;
use crate::settings::Changes;
use crate::topic_config::Reconfiguration;

/// Changes settings of the cluster. Its defaults hold at once for all topics and groups without a
/// value of their own.
pub(crate) fn alter_cluster(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    request: &AlterCluster,
) -> Result<AdminReply, ApiError> {
    // Brokers send an empty change to learn the end of the metadata.
    if request.set.is_empty() && request.unset.is_empty() {
        return Ok(AdminReply::Done);
    }
    let image = draft.image();
    let changes = Changes::check(image, Scope::Cluster, &request.set, &request.unset)?;
    let before = overrides(&image.configs);
    let after = image.over_static(changes.applied_to(before.clone()));
    let change = plan(
        image,
        changes.records(&ConfigResource::Cluster, &before),
        &after,
    )?;
    if !request.validate_only {
        write(draft, gone, change)?;
    }
    Ok(AdminReply::Done)
}

/// The value that most brokers have for a setting; the current one wins a tie. Brokers without the
/// setting count against introducing it, but do not remove it.
fn elect<'a>(
    current: Option<&'a String>,
    values: impl Iterator<Item = Option<&'a String>>,
) -> Option<&'a String> {
    let mut votes = BTreeMap::new();
    for value in values.filter(|it| it.is_some() || current.is_none()) {
        *votes.entry(value).or_insert(0) += 1;
    }
    let votes = votes.into_iter();
    let most = votes.max_by_key(|(value, count)| (*count, *value == current));
    most.and_then(|(value, _)| value)
}

/// The settings of a broker's configuration for which the cluster has another value, or none.
pub(crate) fn outvoted(image: &MetadataImage, own: &BTreeMap<String, String>) -> Vec<String> {
    let has_effect = |name: &str| Scope::Cluster.key(name).is_ok_and(|it| it.has_effect);
    let own = own.iter().filter(|(name, _)| has_effect(name));
    own.filter(|(name, value)| image.static_configs.get(*name) != Some(*value))
        .map(|(name, value)| format!("{name}={value}"))
        .collect()
}

/// Takes over the settings in the configuration of a broker that registers. They hold for all
/// partitions, so one misconfigured broker must not decide them.
pub(crate) fn register_static(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    broker: NodeId,
    own: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let image = draft.image();
    if image
        .broker(broker)
        .is_some_and(|it| *it.static_configs == *own)
    {
        return Ok(());
    }
    let others = image.brokers.values().filter(|it| it.broker != broker);
    let brokers: Vec<_> = others.map(|it| &*it.static_configs).chain([own]).collect();
    let names: BTreeSet<_> = brokers.iter().flat_map(|it| it.keys()).collect();
    let elected = names.into_iter().filter_map(|name| {
        let values = brokers.iter().map(|it| it.get(name));
        let value = elect(image.static_configs.get(name), values)?;
        Some((name.clone(), value.clone()))
    });
    let all: BTreeMap<_, _> = elected.collect();
    let unset = image
        .static_configs
        .keys()
        .filter(|it| !all.contains_key(*it));
    let unset: Vec<_> = unset.cloned().collect();
    let changes = Changes::check(image, Scope::Cluster, &Vec::from_iter(all), &unset)?;
    let before = overrides(&image.static_configs);
    let mut after = changes.applied_to(before.clone());
    after.extend(overrides(&image.configs));
    let change = plan(
        image,
        changes.records(&ConfigResource::Static, &before),
        &after,
    )?;
    write(draft, gone, change)
}

/// Checks records that make `after` the cluster's settings.
fn plan(
    image: &MetadataImage,
    records: Vec<ConfigChanged>,
    after: &Overrides<'_>,
) -> Result<Reconfiguration, ApiError> {
    check_groups(image, after).map_err(|it| ApiError::new(ErrorCode::InvalidConfig, it))?;
    let topics = image.topics.iter();
    let topics = topics.map(|it| (it, TopicConfig::inherit(&overrides(&it.configs), after)));
    Reconfiguration::of(records, topics)
}

fn write(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    change: Reconfiguration,
) -> Result<(), ApiError> {
    let before = internal_topic::transactions_min_isr(draft.image());
    change.write(draft, gone)?;
    match internal_topic::transactions_min_isr(draft.image()) {
        after if after == before => Ok(()),
        after => internal_topic::set_transactions_min_isr(draft, gone, after.as_deref()),
    }
}

/// Refuses settings under which no member could join a group, or stay in it.
fn check_groups(image: &MetadataImage, cluster: &Overrides<'_>) -> Result<(), String> {
    let config = ClusterConfig::resolve(cluster.clone());
    if config.session_timeout_min > config.session_timeout_max {
        return Err(
            "group.min.session.timeout.ms would be above group.max.session.timeout.ms".into(),
        );
    }
    GroupConfig::resolve(&Overrides::new(), cluster).check()?;
    image.group_configs.iter().try_for_each(|(group, own)| {
        let checked = GroupConfig::resolve(&overrides(own), cluster).check();
        checked.map_err(|message| format!("for group {group}, {message}"))
    })
}

#[cfg(test)]
mod tests;
