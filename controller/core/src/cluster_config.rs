//! Changes the settings of the cluster.

use std::collections::BTreeSet;

use ottla_metadata::{ConfigChanged, ConfigResource};
use ottla_model::admin::AlterCluster;
use ottla_model::config::check_cluster_config;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId};

use crate::draft::Draft;
use crate::internal_topic;
use crate::request::Reply;
use crate::topic_config::check_settings;

/// Changes settings of the cluster. Defaults for topics hold for those that are created afterwards.
pub(crate) fn alter_cluster(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    request: AlterCluster,
) -> Result<Reply, ApiError> {
    check_settings(&request.set, |name, value| {
        check_cluster_config(name, Some(value)).map_err(|error| error.to_string())
    })?;
    for name in &request.unset {
        let is_set_too = request.set.iter().any(|(other, _)| other == name);
        let fault = match check_cluster_config(name, None) {
            Err(error) => error.to_string(),
            Ok(()) if is_set_too => {
                format!("the cluster setting {name} is both set and returned to its default")
            }
            Ok(()) => continue,
        };
        let error = ApiError::new(ErrorCode::InvalidConfig, fault);
        return Err(error.in_field(format!("configs[{name}]")));
    }
    if request.validate_only {
        return Ok(Reply::Done);
    }
    let set = request
        .set
        .into_iter()
        .map(|(name, value)| (name, Some(value)));
    let unset = request.unset.into_iter().map(|name| (name, None));
    for (name, value) in set.chain(unset) {
        if draft.image().configs.get(&name) != value.as_ref() {
            internal_topic::apply_cluster_setting(draft, gone, &name, value.as_deref())?;
            draft.push(ConfigChanged {
                resource: ConfigResource::Cluster,
                name,
                value,
            })?;
        }
    }
    Ok(Reply::Done)
}

#[cfg(test)]
mod tests;
