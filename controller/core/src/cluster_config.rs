//! Changes the settings of the cluster.

use std::collections::BTreeSet;

use ottla_metadata::{ConfigResource, MetadataImage, overrides};
use ottla_model::admin::AlterCluster;
use ottla_model::config::{ClusterConfig, GroupConfig, Overrides, Scope, TopicConfig};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId};

use crate::draft::Draft;
use crate::internal_topic;
use crate::request::Reply;
use crate::settings::Changes;
use crate::topic_config::Reconfiguration;

/// Changes settings of the cluster. Its defaults hold at once for all topics and groups without a
/// value of their own.
pub(crate) fn alter_cluster(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    request: &AlterCluster,
) -> Result<Reply, ApiError> {
    let image = draft.image();
    let changes = Changes::check(image, Scope::Cluster, &request.set, &request.unset)?;
    let before = overrides(&image.configs);
    let after = changes.applied_to(before.clone());
    check_groups(image, &after).map_err(|it| ApiError::new(ErrorCode::InvalidConfig, it))?;
    let records = changes.records(&ConfigResource::Cluster, &before);
    let topics = image.topics.iter();
    let topics = topics.map(|it| (it, TopicConfig::inherit(&overrides(&it.configs), &after)));
    let reconfiguration = Reconfiguration::of(records.clone(), topics)?;
    if !request.validate_only {
        reconfiguration.write(draft, gone)?;
        for record in records {
            internal_topic::apply_cluster_setting(
                draft,
                gone,
                &record.name,
                record.value.as_deref(),
            )?;
        }
    }
    Ok(Reply::Done)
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
