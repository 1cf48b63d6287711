//! The settings of consumer groups.

use std::time::Duration;

use super::key::{Kind, int_from, key};
use super::registry::{millis, registry};
use super::{ClusterConfig, Overrides, Scope};

registry! {
    /// The settings in effect for a group whose partitions the coordinator assigns.
    GroupConfig in Scope::Group {
        heartbeat_interval: Duration = millis,
        key("consumer.heartbeat.interval.ms", "3000", int_from(1),
            "How often members with `group.protocol=consumer` send a heartbeat.")
            .inherits(&[("group.consumer.heartbeat.interval.ms", 1)]);

        session_timeout: Duration = millis,
        key("consumer.session.timeout.ms", "45000", int_from(1),
            "Such a member is removed after this time without a heartbeat.")
            .inherits(&[("group.consumer.session.timeout.ms", 1)]);
    }
    without effect {
        key("consumer.assignment.interval.ms", "1000", int_from(0),
            "assignments are computed at once.")
            .inherits(&[("group.consumer.assignment.interval.ms", 1)]);
        key("consumer.assignor.offload.enable", "true", Kind::Boolean,
            "the coordinator computes assignments itself.")
            .inherits(&[("group.consumer.assignor.offload.enable", 1)]);
    }
}

impl GroupConfig {
    /// The settings that result from a group's own ones and the cluster's.
    pub fn resolve(own: &Overrides<'_>, cluster: &Overrides<'_>) -> GroupConfig {
        GroupConfig::read(own, cluster)
    }

    /// Refuses settings under which healthy members would time out.
    pub fn check(&self) -> Result<(), String> {
        let (heartbeat, session) = (self.heartbeat_interval, self.session_timeout);
        match heartbeat < session {
            true => Ok(()),
            false => Err(format!(
                "consumer.heartbeat.interval.ms would be {}, which is not less than \
                 consumer.session.timeout.ms, {}",
                heartbeat.as_millis(),
                session.as_millis()
            )),
        }
    }

    /// Refuses a group's own value outside the bounds that the cluster sets.
    pub fn check_bounds(name: &str, value: &str, cluster: &ClusterConfig) -> Result<(), String> {
        let (what, min, max) = match name.strip_prefix("consumer.") {
            Some(what @ "heartbeat.interval.ms") => (
                what,
                cluster.heartbeat_interval_min,
                cluster.heartbeat_interval_max,
            ),
            Some(what @ "session.timeout.ms") => (
                what,
                cluster.consumer_session_timeout_min,
                cluster.consumer_session_timeout_max,
            ),
            _ => return Ok(()),
        };
        match (min..=max).contains(&millis(value)) {
            true => Ok(()),
            false => Err(format!(
                "the group setting {name} cannot be {value}: the cluster allows {} \
                 (group.consumer.min.{what}) to {} (group.consumer.max.{what})",
                min.as_millis(),
                max.as_millis()
            )),
        }
    }
}
