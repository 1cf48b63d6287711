//! Settings with Kafka's names, meanings and defaults: of topics, and of the cluster. Values are
//! checked when they are set.

mod cluster;
mod key;
mod topic;
mod typed;

pub use cluster::{
    CLUSTER_CONFIGS, ClusterConfig, ClusterConfigError, REFILL_RATE, TRANSACTION_MIN_ISR,
    check_cluster_config,
};
pub use key::{ConfigKey, ConfigType};
pub use topic::{
    CleanupPolicy, TOPIC_CONFIGS, TimestampType, TopicConfig, TopicConfigError, check_topic_config,
    has_topic_default, names_throttled_replicas, topic_config,
};
pub use typed::{shown_value, typed_value};
