//! Checks changes of settings, for topics, groups and the cluster alike.

use std::collections::BTreeMap;

use ottla_metadata::{ConfigChanged, ConfigResource, MetadataImage};
use ottla_model::ErrorCode;
use ottla_model::config::{Overrides, Scope};
use ottla_model::error::ApiError;
use ottla_model::limits::CONFIG_VALUE_BYTES_MAX;

/// Checked changes: the new value of each setting, or `None` for its default.
pub(crate) struct Changes(Vec<(String, Option<String>)>);

pub(crate) fn invalid(name: &str, message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message).in_field(format!("configs[{name}]"))
}

const OVERRIDES: &str = "max.connections.per.ip.overrides";

fn has_overrides(image: &MetadataImage, set: &[(String, String)]) -> bool {
    set.iter()
        .any(|(name, value)| name == OVERRIDES && !value.is_empty())
        || !image
            .cluster_config()
            .connections_per_ip_overrides
            .is_empty()
}

impl Changes {
    /// Checks that each setting is known and given once, with a value that all nodes understand.
    pub fn check(
        image: &MetadataImage,
        scope: Scope,
        set: &[(String, String)],
        unset: &[String],
    ) -> Result<Changes, ApiError> {
        let mut is_set = BTreeMap::new();
        let mut changes = Vec::new();
        for (name, value) in set {
            let refuse = |message: String| invalid(name, message);
            scope.key(name).map_err(|error| refuse(error.to_string()))?;
            if is_set.insert(name, true).is_some() {
                return Err(refuse(format!("the setting {name} is given twice")));
            }
            if value.len() > CONFIG_VALUE_BYTES_MAX {
                return Err(refuse(format!(
                    "the value of {name} has {} bytes; at most {CONFIG_VALUE_BYTES_MAX} are allowed",
                    value.len()
                )));
            }
            let value = scope
                .check(name, value)
                .map_err(|error| refuse(error.to_string()))?;
            if name == "max.connections.per.ip"
                && value.parse() == Ok(0)
                && !has_overrides(image, set)
            {
                return Err(refuse(format!(
                    "{name}=0 locks out all clients; also set {OVERRIDES}"
                )));
            }
            changes.push((name.clone(), Some(value.to_owned())));
        }
        for name in unset {
            scope
                .key(name)
                .map_err(|error| invalid(name, error.to_string()))?;
            match is_set.insert(name, false) {
                None => changes.push((name.clone(), None)),
                Some(false) => {}
                Some(true) => {
                    let message = format!(
                        "the {scope} setting {name} is both set and returned to its default"
                    );
                    return Err(invalid(name, message));
                }
            }
        }
        Ok(Changes(changes))
    }

    /// The values that are set.
    pub fn values(&self) -> impl Iterator<Item = (&str, &str)> {
        let changes = self.0.iter();
        changes.filter_map(|(name, value)| Some((name.as_str(), value.as_deref()?)))
    }

    /// What is set afterwards.
    pub fn applied_to<'a>(&'a self, mut before: Overrides<'a>) -> Overrides<'a> {
        before.retain(|name, _| self.0.iter().all(|(changed, _)| changed != name));
        before.extend(self.values());
        before
    }

    /// The records of the settings that really change.
    pub fn records(&self, resource: &ConfigResource, before: &Overrides<'_>) -> Vec<ConfigChanged> {
        let changes = self.0.iter();
        let changed =
            changes.filter(|(name, value)| before.get(&**name).copied() != value.as_deref());
        let record = |(name, value): &(String, Option<String>)| ConfigChanged {
            resource: resource.clone(),
            name: name.clone(),
            value: value.clone(),
        };
        changed.map(record).collect()
    }
}
