//! The settings of the whole cluster.

use std::time::Duration;

use super::key::{ConfigKey, Kind};
use crate::limits::{PARTITIONS_PER_TOPIC_MAX, REPLICATION_FACTOR_MAX};

/// The limit of refills and reassignments.
pub const REFILL_RATE: &str = "leader.replication.throttled.rate";

/// The `min.insync.replicas` of `__transaction_state`.
pub const TRANSACTION_MIN_ISR: &str = "transaction.state.log.min.isr";

/// All settings of the cluster.
pub const CLUSTER_CONFIGS: &[ConfigKey] = &[
    ConfigKey {
        name: "auto.create.topics.enable",
        default: "false",
        doc: "Whether a Kafka client creates a topic by producing to it or reading from it.",
        kind: Kind::Boolean,
    },
    ConfigKey {
        name: "auto.leader.rebalance.delay.ms",
        default: "45000",
        doc: "How long a restarted broker runs before leadership returns to it. Longer than DNS \
              caches keep its old address, plus the reconnect backoff of clients.",
        kind: Kind::Integer {
            min: 0,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "balancer.delay.ms",
        default: "60000",
        doc: "For how long brokers must be uneven before partitions move between them.",
        kind: Kind::Integer {
            min: 0,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "balancer.enable",
        default: "true",
        doc: "Whether partitions move by themselves to keep replicas, bytes and leaders even over \
              the brokers. Drained brokers are emptied in any case.",
        kind: Kind::Boolean,
    },
    ConfigKey {
        name: "default.replication.factor",
        default: "",
        doc: "The replication factor of a topic that is created without one; by default 3, or the \
              number of brokers if that is less.",
        kind: Kind::Integer {
            min: 1,
            max: REPLICATION_FACTOR_MAX as i64,
        },
    },
    ConfigKey {
        name: REFILL_RATE,
        default: "9223372036854775807",
        doc: "How many bytes a second each broker sends at most to replicas that are being filled: by \
              reassignments, and after a failure. Less than what producers write keeps such a \
              replica from ever being in sync.",
        kind: Kind::Integer {
            min: 1,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "num.partitions",
        default: "1",
        doc: "The number of partitions of a topic that is created without one.",
        kind: Kind::Integer {
            min: 1,
            max: PARTITIONS_PER_TOPIC_MAX as i64,
        },
    },
    ConfigKey {
        name: "offsets.topic.replication.factor",
        default: "3",
        doc: "The replication factor of `__consumer_offsets`. With fewer brokers it has a replica \
              on each, and grows as brokers join.",
        kind: Kind::Integer {
            min: 1,
            max: REPLICATION_FACTOR_MAX as i64,
        },
    },
    ConfigKey {
        name: TRANSACTION_MIN_ISR,
        default: "2",
        doc: "Sets `min.insync.replicas` of `__transaction_state`. If it is not set, that is a \
              majority of the replicas: 2 of 3.",
        kind: Kind::Integer {
            min: 1,
            max: REPLICATION_FACTOR_MAX as i64,
        },
    },
    ConfigKey {
        name: "transaction.state.log.replication.factor",
        default: "3",
        doc: "The replication factor of `__transaction_state`. With fewer brokers it has a replica \
              on each, and grows as brokers join.",
        kind: Kind::Integer {
            min: 1,
            max: REPLICATION_FACTOR_MAX as i64,
        },
    },
];

/// The replication factor of new topics, if there are enough brokers.
const REPLICATION_FACTOR_DEFAULT: usize = 3;

/// A setting of the cluster was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClusterConfigError {
    #[error("there is no cluster setting '{name}'; known are: {}", known_names())]
    UnknownName { name: String },
    #[error("the cluster setting {name} cannot be '{value}': {expected}")]
    BadValue {
        name: &'static str,
        value: String,
        expected: String,
    },
}

fn known_names() -> String {
    let names: Vec<_> = CLUSTER_CONFIGS.iter().map(|key| key.name).collect();
    names.join(", ")
}

/// Checks the name and, if there is one, the value of a setting.
///
/// # Errors
/// If there is no setting of this name, or it cannot have this value.
pub fn check_cluster_config(name: &str, value: Option<&str>) -> Result<(), ClusterConfigError> {
    let key = CLUSTER_CONFIGS.iter().find(|key| key.name == name);
    let key = key.ok_or_else(|| ClusterConfigError::UnknownName {
        name: name.to_owned(),
    })?;
    let Some(value) = value else {
        return Ok(());
    };
    key.check(value)
        .map_err(|expected| ClusterConfigError::BadValue {
            name: key.name,
            value: value.to_owned(),
            expected,
        })
}

/// The settings in effect for the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterConfig {
    pub auto_create_topics: bool,
    /// `None`: [`ClusterConfig::replication_factor_for`] chooses.
    pub replication_factor: Option<usize>,
    pub partitions: i32,
    /// Whether partitions move by themselves to keep the brokers even.
    pub balances: bool,
    /// For how long brokers must be uneven before.
    pub balance_delay: Duration,
    /// How many bytes a second each broker sends for refills and reassignments. `None`: no limit.
    pub refill_rate: Option<u64>,
    /// How long a broker runs before leadership returns to it.
    pub leader_rebalance_delay: Duration,
    pub offsets_replication_factor: usize,
    pub transactions_replication_factor: usize,
}

impl Default for ClusterConfig {
    fn default() -> ClusterConfig {
        ClusterConfig {
            auto_create_topics: false,
            replication_factor: None,
            partitions: 1,
            balances: true,
            balance_delay: Duration::from_secs(60),
            refill_rate: None,
            // CoreDNS caches for 30 s, and librdkafka waits up to 10 s before it reconnects.
            leader_rebalance_delay: Duration::from_secs(45),
            offsets_replication_factor: REPLICATION_FACTOR_DEFAULT,
            transactions_replication_factor: REPLICATION_FACTOR_DEFAULT,
        }
    }
}

impl ClusterConfig {
    /// The settings that result from those that are set. One that this version does not accept is
    /// ignored.
    pub fn resolve<'a>(set: impl IntoIterator<Item = (&'a str, &'a str)>) -> ClusterConfig {
        let mut config = ClusterConfig::default();
        let valid = |(name, value): &(&str, &str)| check_cluster_config(name, Some(value)).is_ok();
        for (name, value) in set.into_iter().filter(valid) {
            match name {
                "auto.create.topics.enable" => config.auto_create_topics = value == "true",
                "default.replication.factor" => config.replication_factor = value.parse().ok(),
                "balancer.delay.ms" => {
                    config.balance_delay = Duration::from_millis(value.parse().unwrap_or(60_000));
                }
                "balancer.enable" => config.balances = value == "true",
                REFILL_RATE => {
                    let rate = value.parse::<i64>().ok().filter(|rate| *rate < i64::MAX);
                    config.refill_rate = rate.and_then(|rate| u64::try_from(rate).ok());
                }
                "num.partitions" => config.partitions = value.parse().unwrap_or(1),
                "auto.leader.rebalance.delay.ms" => {
                    config.leader_rebalance_delay =
                        Duration::from_millis(value.parse().unwrap_or(0));
                }
                "offsets.topic.replication.factor" => {
                    config.offsets_replication_factor = value.parse().unwrap_or(1);
                }
                "transaction.state.log.replication.factor" => {
                    config.transactions_replication_factor = value.parse().unwrap_or(1);
                }
                _ => {}
            }
        }
        config
    }

    /// The replication factor to which an internal topic grows; `None` for other topics.
    pub fn target_replication_factor(&self, topic: &str) -> Option<usize> {
        match topic {
            "__consumer_offsets" => Some(self.offsets_replication_factor),
            "__transaction_state" => Some(self.transactions_replication_factor),
            _ => None,
        }
    }

    /// The replication factor of a new topic in a cluster with this many brokers.
    pub fn replication_factor_for(&self, brokers: usize) -> usize {
        self.replication_factor
            .unwrap_or_else(|| REPLICATION_FACTOR_DEFAULT.min(brokers).max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documented_defaults_are_the_effective_ones() {
        let documented = CLUSTER_CONFIGS.iter().map(|key| (key.name, key.default));
        let set = documented.filter(|(_, value)| !value.is_empty());
        assert_eq!(ClusterConfig::resolve(set), ClusterConfig::default());
    }

    #[test]
    fn the_replication_factor_follows_the_number_of_brokers_unless_it_is_set() {
        let default = ClusterConfig::default();
        let factors = [0, 1, 2, 3, 9].map(|brokers| default.replication_factor_for(brokers));
        assert_eq!(factors, [1, 1, 2, 3, 3]);
        let set = ClusterConfig::resolve([("default.replication.factor", "2")]);
        assert_eq!([1, 9].map(|n| set.replication_factor_for(n)), [2, 2]);
    }

    #[test]
    fn a_refusal_says_what_is_expected() {
        let text = |name, value| check_cluster_config(name, value).unwrap_err().to_string();
        assert!(text("num.partition", None).contains("num.partitions"));
        assert!(text("num.partitions", Some("0")).contains("whole number from 1"));
        assert_eq!(check_cluster_config("num.partitions", None), Ok(()));
    }
}
