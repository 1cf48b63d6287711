//! The settings of topics.

use super::key::{Kind, between, entries, int_from, key, long_from};
use super::registry::{flag, number, optional, registry};
use super::validation::{STEPS, STRATEGIES, SchemaValidation, SubjectStrategy, TOPIC_NAME};
use super::{Overrides, REMOTE_BACKUP, REMOTE_STORAGE, Scope, Setting};
use crate::compression::Compression;
use crate::limits::BATCH_BYTES_MAX;

const MINUTES: i64 = 60_000;
const HOURS: i64 = 60 * MINUTES;
const UNLIMITED: &str = "9223372036854775807";
const MIN_ISR: &str = "min.insync.replicas";
const CODECS: &[&str] = &["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"];
const ALWAYS_SYNCED: &str = "every batch is synced before it is acknowledged.";
const ONE_THROTTLE: &str =
    "the cluster's `leader.replication.throttled.rate` holds for all replicas.";

registry! {
    /// The settings in effect for a topic: its own ones, and defaults for the others.
    TopicConfig in Scope::Topic {
        cleanup: CleanupPolicy = CleanupPolicy::parse,
        key("cleanup.policy", "delete", Kind::ListOf(&["compact", "delete"]),
            "What happens to old segments: delete them, compact them to the last record of each \
             key, or both. An empty value keeps everything.")
            .inherits(&[("log.cleanup.policy", 1)]);

        /// `None`: as the producer compressed the batch.
        compression: Option<Compression> = codec,
        key("compression.type", "producer", Kind::OneOf(CODECS),
            "The codec of stored batches. The leader recompresses those that arrive with another.")
            .inherits(&[("compression.type", 1)]);

        gzip_level: i32 = number,
        key("compression.gzip.level", "-1", between(-1, 9),
            "The level with which the leader compresses to gzip; -1 means 6.")
            .inherits(&[("compression.gzip.level", 1)]);

        zstd_level: i32 = number,
        key("compression.zstd.level", "3", between(-131_072, 22),
            "The level with which the leader compresses to zstd.")
            .inherits(&[("compression.zstd.level", 1)]);

        validates_compressed: bool = flag,
        key("compression.validation.enable", "true", Kind::Boolean,
            "Whether the leader decompresses batches to validate their records. Without that, one \
             faulty producer can stop all consumers of a partition. Kafka has no such setting.")
            .inherits(&[("compression.validation.enable", 1)]);

        delete_retention_ms: i64 = number,
        key("delete.retention.ms", "86400000", long_from(0),
            "How long compaction keeps a tombstone after it has first seen it, in milliseconds. \
             Longer than any consumer stays away.")
            .inherits(&[("log.cleaner.delete.retention.ms", 1)]);

        /// As set; [`TopicConfig::local_retention`] gives the one in effect.
        local_retention_bytes: i64 = number,
        key("local.retention.bytes", "-2", long_from(-2),
            "With tiered storage, uploaded segments leave the disks while a replica is larger than \
             this; -2 takes `retention.bytes`, and -1 keeps all.")
            .inherits(&[("log.local.retention.bytes", 1)]);

        local_retention_ms: i64 = number,
        key("local.retention.ms", "-2", long_from(-2),
            "With tiered storage, uploaded segments leave the disks when their newest record is \
             older than this; -2 takes `retention.ms`, and -1 keeps all.")
            .inherits(&[("log.local.retention.ms", 1)]);

        max_compaction_lag_ms: i64 = number,
        key("max.compaction.lag.ms", UNLIMITED, long_from(1),
            "A record is compacted at the latest after this time, in milliseconds, however little \
             there is to compact.")
            .inherits(&[("log.cleaner.max.compaction.lag.ms", 1)]);

        max_decompressed_record_bytes: usize = number,
        key("max.decompressed.message.bytes", "2147483639", between(1, 2_147_483_639),
            "The largest record in a compressed batch, in bytes. In any case a batch decompresses \
             to at most 128 MiB.")
            .inherits(&[("max.decompressed.message.bytes", 1)]);

        max_message_bytes: usize = |value| number::<usize>(value).min(BATCH_BYTES_MAX),
        key("max.message.bytes", "1048588", int_from(0),
            "The largest record batch accepted, in bytes. A value above 100 MiB counts as that.")
            .inherits(&[("message.max.bytes", 1)]);

        timestamp_after_max_ms: i64 = number,
        key("message.timestamp.after.max.ms", "3600000", long_from(0),
            "How far ahead of the broker's clock a record's timestamp may be, in milliseconds; \
             not looked at with LogAppendTime.")
            .inherits(&[("log.message.timestamp.after.max.ms", 1)]);

        timestamp_before_max_ms: i64 = number,
        key("message.timestamp.before.max.ms", UNLIMITED, long_from(0),
            "How far behind the broker's clock a record's timestamp may be, in milliseconds; not \
             looked at with LogAppendTime.")
            .inherits(&[("log.message.timestamp.before.max.ms", 1)]);

        timestamp_type: TimestampType = TimestampType::parse,
        key("message.timestamp.type", "CreateTime", Kind::OneOf(&["CreateTime", "LogAppendTime"]),
            "Whether a record carries its producer's time or the time of its append.")
            .inherits(&[("log.message.timestamp.type", 1)]);

        min_cleanable_dirty_permille: u32 = |value| (number::<f64>(value) * 1e3).round() as u32,
        key("min.cleanable.dirty.ratio", "0.5", Kind::Ratio,
            "A partition is compacted when this part of it has not been compacted yet.")
            .inherits(&[("log.cleaner.min.cleanable.ratio", 1)]);

        min_compaction_lag_ms: i64 = number,
        key("min.compaction.lag.ms", "0", long_from(0),
            "A record stays uncompacted for at least this time, in milliseconds.")
            .inherits(&[("log.cleaner.min.compaction.lag.ms", 1)]);

        /// As set; [`TopicConfig::min_insync_replicas_for`] gives the one in effect.
        min_insync_replicas: Option<usize> = optional,
        key(MIN_ISR, "", int_from(1),
            "The fewest in-sync replicas with which a write is accepted; by default a majority of \
             the replicas, so that with two of them one stopped broker already stops writes. \
             Counts as the number of replicas where it is more.")
            .by_default("a majority")
            .inherits(&[(MIN_ISR, 1)]);

        /// As set; [`TopicConfig::upload_delay`] gives the one in effect.
        copy_lag_bytes: i64 = number,
        key("remote.copy.lag.bytes", "-1", long_from(-1),
            "A segment is uploaded when so many bytes follow it, or after `remote.copy.lag.ms`; -1 \
             takes the local retention.")
            .inherits(&[("log.remote.copy.lag.bytes", 1)]);

        copy_lag_ms: i64 = number,
        key("remote.copy.lag.ms", "0", long_from(-1),
            "A segment is uploaded when its newest record is older than this, or after \
             `remote.copy.lag.bytes`; 0 is no delay, and -1 takes the local retention.")
            .inherits(&[("log.remote.copy.lag.ms", 1)]);

        is_copy_disabled: bool = flag,
        key("remote.log.copy.disable", "false", Kind::Boolean,
            "Stops uploads. What is uploaded stays readable until retention deletes it.");

        deletes_on_disable: bool = flag,
        key("remote.log.delete.on.disable", "false", Kind::Boolean,
            "Allows `remote.storage.enable=false`, which deletes all that is not on the disks.");

        wants_backup: bool = flag,
        key(REMOTE_BACKUP, "false", Kind::Boolean,
            "Whether the records are in restore points although the topic is not tiered. They stay \
             on the disks. Kafka has no such setting.")
            .inherits(&[(REMOTE_BACKUP, 1)]);

        is_tiered: bool = flag,
        key(REMOTE_STORAGE, "false", Kind::Boolean,
            "Whether records are uploaded to the object store, and read from there once they have \
             left the disks.");

        /// `None`: no limit.
        retention_bytes: Option<u64> = optional,
        key("retention.bytes", "-1", long_from(i64::MIN),
            "Old segments are deleted while a partition is larger than this, in bytes; a negative \
             value keeps all.")
            .inherits(&[("log.retention.bytes", 1)]);

        /// `None`: no limit.
        retention_ms: Option<i64> = optional,
        key("retention.ms", "604800000", long_from(-1),
            "Segments are deleted when their newest record is older than this, in milliseconds; \
             -1 keeps all.")
            .inherits(&[
                ("log.retention.ms", 1),
                ("log.retention.minutes", MINUTES),
                ("log.retention.hours", HOURS),
            ]);

        segment_bytes: u64 = number,
        key("segment.bytes", "1073741824", int_from(1024),
            "A new segment file is started when this size would be passed, in bytes.")
            .inherits(&[("log.segment.bytes", 1)]);

        segment_ms: i64 = number,
        key("segment.ms", "604800000", long_from(1),
            "A new segment file is started when the current one is older than this, in \
             milliseconds.")
            .inherits(&[("log.roll.ms", 1), ("log.roll.hours", HOURS)]);

        unclean_leader_election: bool = flag,
        key("unclean.leader.election.enable", "false", Kind::Boolean,
            "Whether a replica that is not in sync may lead when no other is left, losing records.")
            .inherits(&[("unclean.leader.election.enable", 1)]);

        takes_dead_letters: bool = flag,
        key("errors.deadletterqueue.group.enable", "false", Kind::Boolean,
            "Whether share groups may use this topic for their dead letters.");

        /// As set; [`TopicConfig::schema_validation`] gives the one in effect.
        key_validation: SchemaValidation = SchemaValidation::parse,
        key("key.schema.validation", "off", STEPS,
            "Refuses keys whose schema is not registered under their subject (`id`), or does not \
             decode them (`payload`); `report` only counts both. Kafka has no such setting.");

        confluent_key_validation: SchemaValidation = SchemaValidation::parse,
        key("confluent.key.schema.validation", "false", Kind::Boolean,
            "Confluent's name for `key.schema.validation=id`.");

        key_strategy: SubjectStrategy = SubjectStrategy::parse,
        key("confluent.key.subject.name.strategy", TOPIC_NAME, STRATEGIES,
            "Which subject the schema of a key must be registered under.");

        /// As set; [`TopicConfig::schema_validation`] gives the one in effect.
        value_validation: SchemaValidation = SchemaValidation::parse,
        key("value.schema.validation", "off", STEPS,
            "Refuses values whose schema is not registered under their subject (`id`), or does not \
             decode them (`payload`); `report` only counts both. Kafka has no such setting.");

        confluent_value_validation: SchemaValidation = SchemaValidation::parse,
        key("confluent.value.schema.validation", "false", Kind::Boolean,
            "Confluent's name for `value.schema.validation=id`.");

        value_strategy: SubjectStrategy = SubjectStrategy::parse,
        key("confluent.value.subject.name.strategy", TOPIC_NAME, STRATEGIES,
            "Which subject the schema of a value must be registered under.");
    }
    without effect {
        key("compression.lz4.level", "9", between(1, 17), "lz4 has one level here.")
            .inherits(&[("compression.lz4.level", 1)]);
        key("file.delete.delay.ms", "60000", long_from(0),
            "the file of a deleted segment goes with the next checkpoint.")
            .inherits(&[("log.segment.delete.delay.ms", 1)]);
        key("flush.messages", UNLIMITED, long_from(1), ALWAYS_SYNCED)
            .inherits(&[("log.flush.interval.messages", 1)]);
        key("flush.ms", UNLIMITED, long_from(0), ALWAYS_SYNCED)
            .inherits(&[("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)]);
        key("follower.replication.throttled.replicas", "", Kind::List, ONE_THROTTLE);
        key("index.interval.bytes", "4096", int_from(0), "indexes have a fixed density.")
            .inherits(&[("log.index.interval.bytes", 1)]);
        key("leader.replication.throttled.replicas", "", Kind::List, ONE_THROTTLE);
        key("preallocate", "false", Kind::Boolean, "only the journal is preallocated.")
            .inherits(&[("log.preallocate", 1)]);
        key("segment.index.bytes", "10485760", int_from(4), "an index grows with its segment.")
            .inherits(&[("log.index.size.max.bytes", 1)]);
        key("segment.jitter.ms", "0", long_from(0), "segments roll at `segment.ms`.")
            .inherits(&[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOURS)]);
    }
}

fn codec(value: &str) -> Option<Compression> {
    match value {
        "uncompressed" => Some(Compression::None),
        name => name.parse().ok(),
    }
}

/// Which timestamp a record has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TimestampType {
    #[default]
    CreateTime,
    LogAppendTime,
}

impl TimestampType {
    fn parse(value: &str) -> TimestampType {
        match value {
            "LogAppendTime" => TimestampType::LogAppendTime,
            _ => TimestampType::CreateTime,
        }
    }
}

/// How old records are removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

impl CleanupPolicy {
    fn parse(value: &str) -> CleanupPolicy {
        CleanupPolicy {
            delete: entries(value).any(|it| it == "delete"),
            compact: entries(value).any(|it| it == "compact"),
        }
    }
}

impl TopicConfig {
    /// The settings that result from a topic's own ones alone.
    pub fn resolve<'a>(own: impl IntoIterator<Item = (&'a str, &'a str)>) -> TopicConfig {
        TopicConfig::read(&own.into_iter().collect(), &Overrides::new())
    }

    /// The settings that result from a topic's own ones and the cluster's.
    pub fn inherit(own: &Overrides<'_>, cluster: &Overrides<'_>) -> TopicConfig {
        TopicConfig::read(own, cluster).within_total_retention(own)
    }

    /// All settings of a topic with this many replicas.
    pub fn describe(own: &Overrides<'_>, cluster: &Overrides<'_>, replicas: usize) -> Vec<Setting> {
        let settings = Scope::Topic.describe(own, cluster).into_iter();
        let filled = settings.map(|setting| match setting.key.name {
            MIN_ISR => setting.with_default(majority(replicas)),
            _ => setting,
        });
        filled.collect()
    }

    /// The minimum of in-sync replicas in effect for a partition with this many replicas: the
    /// topic's setting or a majority, and never more than the number of replicas.
    pub fn min_insync_replicas_for(&self, replicas: usize) -> usize {
        self.min_insync_replicas
            .unwrap_or(majority(replicas))
            .min(replicas.max(1))
    }
}

pub(super) fn majority(replicas: usize) -> usize {
    replicas / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::BATCH_BYTES_DEFAULT;

    #[test]
    fn a_batch_is_never_larger_than_a_request() {
        let limit = |value| TopicConfig::resolve([("max.message.bytes", value)]).max_message_bytes;
        assert_eq!(
            TopicConfig::default().max_message_bytes,
            BATCH_BYTES_DEFAULT
        );
        assert_eq!(limit("50000000"), 50_000_000);
        assert_eq!(limit("2147483647"), BATCH_BYTES_MAX);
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
    fn a_topic_may_delete_compact_or_do_both() {
        let policy = |value| {
            let cleanup = TopicConfig::resolve([("cleanup.policy", value)]).cleanup;
            (cleanup.delete, cleanup.compact)
        };
        assert_eq!(policy("delete"), (true, false));
        assert_eq!(policy("compact"), (false, true));
        assert_eq!(policy("compact,delete"), (true, true));
        assert_eq!(policy("delete, compact"), (true, true));
        assert_eq!(policy(""), (false, false));
        let ratio = TopicConfig::resolve([("min.cleanable.dirty.ratio", "0.125")]);
        assert_eq!(ratio.min_cleanable_dirty_permille, 125);
    }
}
