//! The registry of settings, with Kafka's names and meanings: of topics, of consumer groups, of
//! mirrors and of the cluster. Each is declared once; validation, descriptions and the manual
//! follow from that.

mod broker;
mod cluster;
mod group;
mod key;
mod mirror;
mod offset_reset;
mod registry;
mod scope;
mod tiering;
mod topic;
mod typed;
mod validation;

pub use broker::{CORDONED_LOG_DIRS, Cordoned, FULLY_CORDONED, THROTTLES, with_own_settings};
pub use cluster::{ClusterConfig, FOLLOWER_RATE, LOG_DIRS_RATE, REFILL_RATE, TRANSACTION_MIN_ISR};
pub use group::{DEAD_LETTER_TOPIC, DeadLetterAuthor, GroupConfig};
pub use key::{ConfigKey, ConfigType};
pub use mirror::{MirrorConfig, is_mirrored_setting};
pub use offset_reset::OffsetReset;
pub use scope::{ConfigError, Overrides, Scope, Setting, Synonym};
pub use tiering::{
    DEFAULT_REMOTE_STORAGE, REMOTE_BACKUP, REMOTE_STORAGE, Retention, is_tiering_setting,
};
pub use topic::{CleanupPolicy, TimestampType, TopicConfig};
pub use typed::{shown_value, typed_value};
pub use validation::{SchemaValidation, SubjectStrategy};
