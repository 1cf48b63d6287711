//! The settings of mirrors, with the names of KIP-1279 where it has them.

use std::time::Duration;

use super::key::{Kind, between, entries, int_from, key, long_from};
use super::registry::{flag, millis, number, optional, registry};
use super::{Overrides, Scope};

const FETCH_BYTES_MAX: i64 = 64 << 20;

registry! {
    /// The settings in effect for a mirror.
    MirrorConfig in Scope::Mirror {
        bootstrap: Vec<String> = |value| entries(value).map(str::to_owned).collect(),
        key("bootstrap.servers", "", Kind::List,
            "Brokers of the source, as `host:port`. If the file of `source.config.file` names \
             some, only those are used.");

        config_file: String = str::to_owned,
        key("source.config.file", "", Kind::Text,
            "The source's `client.properties`, in every broker's `mirrors.config_dir`.");

        topics_include: String = str::to_owned,
        key("topics.include", ".*", Kind::Text,
            "The topics to mirror: regular expressions for whole names, separated by commas.");

        topics_exclude: String = str::to_owned,
        key("topics.exclude", "__.*", Kind::Text, "Topics to leave out.");

        groups_include: String = str::to_owned,
        key("groups.include", ".*", Kind::Text, "The groups whose offsets are copied.");

        groups_exclude: String = str::to_owned,
        key("groups.exclude", "", Kind::Text, "Groups to leave out.");

        syncs_acls: bool = flag,
        key("sync.acls.enabled", "true", Kind::Boolean, "Whether the source's ACLs are copied.");

        syncs_quotas: bool = flag,
        key("sync.quotas.enabled", "true", Kind::Boolean,
            "Whether the source's quotas are copied.");

        syncs_schemas: bool = flag,
        key("sync.schemas.enabled", "true", Kind::Boolean,
            "Whether schemas are copied with their ids: from `schema.registry.url`, or else from \
             the source's own registry if it is Ottla.");

        registry_url: String = str::to_owned,
        key("schema.registry.url", "", Kind::Text,
            "The source's schema registry. It gets the credentials of `source.config.file` only if \
             it is set there.");

        subjects_include: String = str::to_owned,
        key("subjects.include", ".*", Kind::Text, "The subjects whose schemas are copied.");

        subjects_exclude: String = str::to_owned,
        key("subjects.exclude", "", Kind::Text, "Subjects to leave out.");

        schemas_interval: Duration = millis,
        key("sync.schemas.interval.ms", "10000", int_from(100),
            "The pause between two copies of new schemas.");

        commits_max: usize = number,
        key("sync.transactional.ids.max", "1000", between(0, 20_000),
            "How many transactional ids a promotion copies the last commit of, the newest first. \
             A job of Flink repeats that commit when it starts from a savepoint.");

        refresh_interval: Duration = millis,
        key("mirror.metadata.refresh.interval.ms", "10000", int_from(100),
            "How often new topics and partitions, settings, ACLs and quotas are looked for.");

        offsets_interval: Duration = millis,
        key("sync.group.offsets.interval.ms", "5000", int_from(100),
            "How often the offsets of groups are copied.");

        /// `None`: the cluster's default.
        replication_factor: Option<i16> = optional,
        key("replication.factor", "", between(1, 32), "The replicas of each new topic.")
            .by_default("the cluster's");

        /// `None`: the earliest offset.
        start_timestamp: Option<i64> = optional,
        key("start.timestamp.ms", "-1", long_from(-1),
            "A new partition begins with its first record at or after this time, or else at its \
             end. Compacted topics are always copied whole. -1 copies everything.");

        /// `None`: no limit.
        rate: Option<u64> = |value| optional(value).filter(|rate| *rate > 0),
        key("mirror.replication.throttled.rate", "0", long_from(0),
            "The most bytes per second that each broker fetches from the source; 0 is no limit.");

        fetch_wait: Duration = millis,
        key("fetch.wait.max.ms", "100", between(1, 10_000),
            "How long the source waits for `fetch.min.bytes`.");

        fetch_min_bytes: i32 = number,
        key("fetch.min.bytes", "262144", between(1, FETCH_BYTES_MAX),
            "How much the source gathers before it responds.");

        partition_fetch_bytes: i32 = number,
        key("fetch.max.bytes", "2097152", between(1, FETCH_BYTES_MAX),
            "The most bytes of one partition in a response, unless a single batch is larger.");

        fetch_bytes: i32 = number,
        key("fetch.response.max.bytes", "8388608", between(1, FETCH_BYTES_MAX),
            "The most bytes of a whole response. A broker holds one for each broker of the source.");

        topics_skip_deleted: String = str::to_owned,
        key("topics.skip.deleted", ".*-repartition", Kind::Text,
            "Topics that go on, instead of stopping, if the source deletes records before they \
             are copied. Kafka Streams deletes those of its repartition topics within seconds.");

        delete_retention_min: Duration = millis,
        key("delete.retention.min.ms", "60000", long_from(0),
            "A compacted topic stops if it is behind by more than its `delete.retention.ms`, and \
             by more than this, and the source has compacted what it lacks.");

        promotion_quiet: Duration = millis,
        key("promotion.quiet.ms", "1000", between(0, 60_000),
            "How long the source's partitions must get no record before a promotion.");
    }
    without effect {}
}

impl MirrorConfig {
    /// The settings that result from a mirror's own ones.
    pub fn resolve(own: &Overrides<'_>) -> MirrorConfig {
        MirrorConfig::read(own, &Overrides::new())
    }
}

/// Whether a topic setting follows the source. The others describe this cluster's replicas and
/// storage, or have no effect.
pub fn is_mirrored_setting(name: &str) -> bool {
    const LOCAL: [&str; 3] = [
        "compression.validation.enable",
        "min.insync.replicas",
        "unclean.leader.election.enable",
    ];

    Scope::Topic.key(name).is_ok_and(|key| key.has_effect)
        && !LOCAL.contains(&name)
        && !crate::config::is_tiering_setting(name)
}
