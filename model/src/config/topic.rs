//! The settings of topics.

use super::key::{ConfigKey, Kind};
use crate::limits::{BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, REPLICATION_FACTOR_MAX};

/// A setting of a topic was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopicConfigError {
    #[error("there is no topic setting '{name}'; known are: {}", known_names())]
    UnknownName { name: String },
    #[error("the topic setting {name} cannot be '{value}': {expected}")]
    BadValue {
        name: &'static str,
        value: String,
        expected: String,
    },
}

/// All topic settings.
pub const TOPIC_CONFIGS: &[ConfigKey] = &[
    ConfigKey {
        name: "cleanup.policy",
        default: "delete",
        doc: "What happens to old segments: delete them, compact them to the last record of each \
              key, or both (compact,delete).",
        kind: Kind::CleanupPolicy,
    },
    ConfigKey {
        name: "compression.type",
        default: "producer",
        doc: "Batches are kept as the producer compressed them.",
        kind: Kind::OneOf(&["producer"]),
    },
    ConfigKey {
        name: "delete.retention.ms",
        default: "86400000",
        doc: "How long compaction keeps a tombstone after it has first seen it, in milliseconds. \
              Longer than any consumer stays away.",
        kind: Kind::Integer {
            min: 0,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "max.compaction.lag.ms",
        default: "9223372036854775807",
        doc: "A record is compacted at the latest after this time, in milliseconds, however little \
              there is to compact.",
        kind: Kind::Integer {
            min: 1,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "max.message.bytes",
        default: const_str_batch_bytes(),
        doc: "The largest record batch accepted, in bytes.",
        kind: Kind::Integer {
            min: 0,
            max: BATCH_BYTES_MAX as i64,
        },
    },
    ConfigKey {
        name: "message.timestamp.after.max.ms",
        default: "3600000",
        doc: "How far ahead of the broker's clock a record's timestamp may be, in milliseconds; \
              not looked at with LogAppendTime.",
        kind: Kind::Integer {
            min: 0,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "message.timestamp.before.max.ms",
        default: "9223372036854775807",
        doc: "How far behind the broker's clock a record's timestamp may be, in milliseconds; not \
              looked at with LogAppendTime.",
        kind: Kind::Integer {
            min: 0,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "message.timestamp.type",
        default: "CreateTime",
        doc: "Whether a record carries its producer's time or the time of its append.",
        kind: Kind::OneOf(&["CreateTime", "LogAppendTime"]),
    },
    ConfigKey {
        name: "min.cleanable.dirty.ratio",
        default: "0.5",
        doc: "A partition is compacted when this part of it has not been compacted yet, from 0 to 1.",
        kind: Kind::Ratio,
    },
    ConfigKey {
        name: "min.compaction.lag.ms",
        default: "0",
        doc: "A record stays uncompacted for at least this time, in milliseconds.",
        kind: Kind::Integer {
            min: 0,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "min.insync.replicas",
        default: "",
        doc: "The fewest in-sync replicas with which a write is accepted; by default a majority of \
              the replicas, so that with two of them one stopped broker already stops writes. \
              Counts as the number of replicas where it is more.",
        kind: Kind::Integer {
            min: 1,
            max: REPLICATION_FACTOR_MAX as i64,
        },
    },
    ConfigKey {
        name: "retention.bytes",
        default: "-1",
        doc: "Old segments are deleted while a partition is larger than this, in bytes; -1 keeps \
              all.",
        kind: Kind::Integer {
            min: -1,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "retention.ms",
        default: "604800000",
        doc: "Segments are deleted when their newest record is older than this, in milliseconds; \
              -1 keeps all.",
        kind: Kind::Integer {
            min: -1,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "segment.bytes",
        default: "1073741824",
        doc: "A new segment file is started when this size would be passed, in bytes.",
        kind: Kind::Integer {
            min: 1024,
            max: i32::MAX as i64,
        },
    },
    ConfigKey {
        name: "segment.ms",
        default: "604800000",
        doc: "A new segment file is started when the current one is older than this, in \
              milliseconds.",
        kind: Kind::Integer {
            min: 1,
            max: i64::MAX,
        },
    },
    ConfigKey {
        name: "unclean.leader.election.enable",
        default: "false",
        doc: "Whether a replica that is not in sync may lead when no other is left, losing records.",
        kind: Kind::Boolean,
    },
];

/// Topic settings of Kafka that topics here do not have. They are always at their default, so
/// returning them to it changes nothing.
const OF_KAFKA: &[&str] = &[
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "follower.replication.throttled.replicas",
    "index.interval.bytes",
    "leader.replication.throttled.replicas",
    "local.retention.bytes",
    "local.retention.ms",
    "preallocate",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
    "segment.index.bytes",
    "segment.jitter.ms",
];

/// Whether a setting of Kafka's names the replicas whose copying is throttled. Here the limit of
/// the cluster holds for every replica, so such a setting is accepted and has no effect.
pub fn names_throttled_replicas(name: &str) -> bool {
    let sides = ["leader", "follower"];
    let rest = name.strip_suffix(".replication.throttled.replicas");
    rest.is_some_and(|side| sides.contains(&side))
}

/// Whether a setting of this name can be returned to its default.
pub fn has_topic_default(name: &str) -> bool {
    topic_config(name).is_some() || OF_KAFKA.contains(&name)
}

const fn const_str_batch_bytes() -> &'static str {
    const { assert!(BATCH_BYTES_DEFAULT == 1_048_588) };
    "1048588"
}

fn known_names() -> String {
    TOPIC_CONFIGS
        .iter()
        .map(|key| key.name)
        .collect::<Vec<_>>()
        .join(", ")
}

/// The topic setting of this name.
pub fn topic_config(name: &str) -> Option<&'static ConfigKey> {
    TOPIC_CONFIGS.iter().find(|key| key.name == name)
}

/// Checks the name and the value of a setting.
pub fn check_topic_config(name: &str, value: &str) -> Result<(), TopicConfigError> {
    let key = topic_config(name).ok_or_else(|| TopicConfigError::UnknownName {
        name: name.to_owned(),
    })?;
    key.check(value)
        .map_err(|expected| TopicConfigError::BadValue {
            name: key.name,
            value: value.to_owned(),
            expected,
        })
}

/// Which timestamp a record has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TimestampType {
    #[default]
    CreateTime,
    LogAppendTime,
}

/// How old records are removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

impl CleanupPolicy {
    /// Parses `delete`, `compact`, or both separated by a comma, in any order.
    pub(super) fn parse(value: &str) -> Option<CleanupPolicy> {
        let mut policy = CleanupPolicy {
            delete: false,
            compact: false,
        };
        for part in value.split(',') {
            match part.trim() {
                "delete" => policy.delete = true,
                "compact" => policy.compact = true,
                _ => return None,
            }
        }
        Some(policy)
    }
}

impl Default for CleanupPolicy {
    fn default() -> CleanupPolicy {
        CleanupPolicy {
            delete: true,
            compact: false,
        }
    }
}

/// The settings in effect for a topic: its own ones, and defaults for the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicConfig {
    pub cleanup: CleanupPolicy,
    pub delete_retention_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub max_message_bytes: usize,
    /// `min.cleanable.dirty.ratio`, in thousandths.
    pub min_cleanable_dirty_permille: u32,
    pub min_compaction_lag_ms: i64,
    pub timestamp_type: TimestampType,
    /// How far a producer's timestamp may be ahead of the broker's clock, in milliseconds.
    pub timestamp_after_max_ms: i64,
    /// How far a producer's timestamp may be behind the broker's clock, in milliseconds.
    pub timestamp_before_max_ms: i64,
    /// The topic's own value; [`TopicConfig::min_insync_replicas_for`] gives the one in effect.
    pub min_insync_replicas: Option<usize>,
    /// `None`: no limit.
    pub retention_bytes: Option<u64>,
    /// `None`: no limit.
    pub retention_ms: Option<i64>,
    pub segment_bytes: u64,
    pub segment_ms: i64,
    pub unclean_leader_election: bool,
}

impl Default for TopicConfig {
    fn default() -> TopicConfig {
        TopicConfig {
            cleanup: CleanupPolicy::default(),
            delete_retention_ms: 86_400_000,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_permille: 500,
            min_compaction_lag_ms: 0,
            max_message_bytes: BATCH_BYTES_DEFAULT,
            timestamp_type: TimestampType::CreateTime,
            timestamp_after_max_ms: 3_600_000,
            timestamp_before_max_ms: i64::MAX,
            min_insync_replicas: None,
            retention_bytes: None,
            retention_ms: Some(604_800_000),
            segment_bytes: 1 << 30,
            segment_ms: 604_800_000,
            unclean_leader_election: false,
        }
    }
}

impl TopicConfig {
    /// The settings that result from a topic's own ones. Values were checked when they were set;
    /// one that this version does not accept is ignored.
    pub fn resolve<'a>(overrides: impl IntoIterator<Item = (&'a str, &'a str)>) -> TopicConfig {
        let mut config = TopicConfig::default();
        for (name, value) in overrides {
            if check_topic_config(name, value).is_ok() {
                config.set(name, value);
            }
        }
        config
    }

    fn set(&mut self, name: &str, value: &str) {
        let number = value.parse::<i64>().unwrap_or(0);
        let unsigned = u64::try_from(number).ok();
        match name {
            "cleanup.policy" => self.cleanup = CleanupPolicy::parse(value).unwrap_or_default(),
            "delete.retention.ms" => self.delete_retention_ms = number,
            "max.compaction.lag.ms" => self.max_compaction_lag_ms = number,
            "min.cleanable.dirty.ratio" => {
                let ratio = value.parse::<f64>().unwrap_or(0.5);
                self.min_cleanable_dirty_permille = (ratio * 1_000.0).round() as u32;
            }
            "min.compaction.lag.ms" => self.min_compaction_lag_ms = number,
            "max.message.bytes" => self.max_message_bytes = unsigned.unwrap_or(0) as usize,
            "message.timestamp.after.max.ms" => self.timestamp_after_max_ms = number,
            "message.timestamp.before.max.ms" => self.timestamp_before_max_ms = number,
            "message.timestamp.type" if value == "LogAppendTime" => {
                self.timestamp_type = TimestampType::LogAppendTime;
            }
            "message.timestamp.type" => self.timestamp_type = TimestampType::CreateTime,
            "min.insync.replicas" => self.min_insync_replicas = unsigned.map(|n| n as usize),
            "retention.bytes" => self.retention_bytes = unsigned,
            "retention.ms" => self.retention_ms = unsigned.map(|_| number),
            "segment.bytes" => self.segment_bytes = unsigned.unwrap_or(1 << 30),
            "segment.ms" => self.segment_ms = number,
            "unclean.leader.election.enable" => self.unclean_leader_election = value == "true",
            _ => {}
        }
    }

    /// The minimum of in-sync replicas in effect for a partition with this many replicas: the
    /// topic's setting or a majority, and never more than the number of replicas.
    pub fn min_insync_replicas_for(&self, replicas: usize) -> usize {
        self.min_insync_replicas
            .unwrap_or(replicas / 2 + 1)
            .min(replicas.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documented_defaults_are_the_effective_ones() {
        let documented = TOPIC_CONFIGS.iter().map(|key| (key.name, key.default));
        let set = documented.filter(|(_, value)| !value.is_empty());
        assert_eq!(TopicConfig::resolve(set), TopicConfig::default());
    }

    #[test]
    fn min_insync_replicas_is_a_majority_unless_set_and_never_above_the_replicas() {
        let default = TopicConfig::default();
        assert_eq!(
            [1, 2, 3, 5].map(|n| default.min_insync_replicas_for(n)),
            [1, 2, 2, 3]
        );
        let three = TopicConfig::resolve([("min.insync.replicas", "3")]);
        assert_eq!(
            [1, 3, 5].map(|n| three.min_insync_replicas_for(n)),
            [1, 3, 3]
        );
    }

    #[test]
    fn a_refusal_says_what_is_expected() {
        let text = |name, value| check_topic_config(name, value).unwrap_err().to_string();
        assert!(text("retention.hours", "1").contains("retention.ms"));
        assert!(text("retention.ms", "soon").contains("whole number"));
        assert!(text("segment.bytes", "1").contains("1024"));
        assert!(check_topic_config("retention.ms", "-1").is_ok());
        assert!(text("cleanup.policy", "compress").contains("compact,delete"));
        assert!(text("min.cleanable.dirty.ratio", "1.5").contains("0 to 1"));
        assert!(check_topic_config("min.cleanable.dirty.ratio", "NaN").is_err());
    }

    #[test]
    fn a_topic_may_delete_compact_or_do_both() {
        let policy = |value| {
            let cleanup = TopicConfig::resolve([("cleanup.policy", value)]).cleanup;
            (cleanup.delete, cleanup.compact)
        };
        assert_eq!(policy("delete"), (true, false));
        assert_eq!(policy("compact"), (false, true));
        assert_eq!(policy("compact,delete"), (true, true));
        assert_eq!(policy("delete, compact"), (true, true));
        let ratio = TopicConfig::resolve([("min.cleanable.dirty.ratio", "0.125")]);
        assert_eq!(ratio.min_cleanable_dirty_permille, 125);
    }
}
