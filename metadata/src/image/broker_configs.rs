//! The settings of single brokers.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ottla_model::NodeId;
use ottla_model::config::{CORDONED_LOG_DIRS, ClusterConfig, Cordoned, FULLY_CORDONED, Overrides};

use super::{MetadataImage, overrides, put_config};

impl MetadataImage {
    /// The settings that are set for a broker.
    pub fn broker_overrides(&self, broker: NodeId) -> Overrides<'_> {
        self.broker_configs
            .get(&broker)
            .map(overrides)
            .unwrap_or_default()
    }

    /// The settings in effect on a broker: its own over the cluster's.
    pub fn broker_config(&self, broker: NodeId) -> Cow<'_, ClusterConfig> {
        match self.broker_configs.get(&broker) {
            Some(own) => Cow::Owned(ClusterConfig::resolve(
                self.cluster_overrides().into_iter().chain(overrides(own)),
            )),
            None => Cow::Borrowed(self.cluster_config()),
        }
    }

    pub fn cordoned_dirs(&self, broker: NodeId) -> Cordoned<'_> {
        Cordoned(
            self.broker_overrides(broker)
                .get(CORDONED_LOG_DIRS)
                .unwrap_or(&""),
        )
    }

    /// Whether all log directories of a broker are cordoned, so that it gets no new replicas.
    pub fn is_cordoned(&self, broker: NodeId) -> bool {
        self.broker_configs
            .get(&broker)
            .is_some_and(|it| it.contains_key(FULLY_CORDONED))
    }

    /// How many bytes a second each leader may send to fill the replicas of a follower. The leaders
    /// share the follower's throttle equally.
    pub fn refill_rate_to(&self, follower: NodeId) -> Option<u64> {
        let rate = self.broker_config(follower).follower_rate?;
        let partitions = self
            .partitions_with_replica(follower)
            .filter_map(|id| self.partition(id));
        let behind = partitions.filter(|it| !it.isr.contains(&follower));
        let leaders: BTreeSet<_> = behind.filter_map(|it| it.leader).collect();
        Some(rate.div_ceil(leaders.len().max(1) as u64))
    }

    pub(crate) fn put_broker_config(&mut self, broker: NodeId, name: &str, value: Option<&str>) {
        let mut configs = self.broker_configs.remove(&broker).unwrap_or_default();
        put_config(&mut configs, name, value);
        if !configs.is_empty() {
            self.broker_configs.insert(broker, configs);
        }
    }
}
