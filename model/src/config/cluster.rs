//! The settings of the whole cluster. Its defaults for topics and groups are declared with those.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::key::{Kind, address_limit, between, entries, int_from, key, long_from};
use super::registry::{flag, millis, number, optional, registry};
use super::topic::majority;
use super::{Overrides, Scope, Setting};
use crate::limits::{
    LARGE_FETCH_BYTES_MAX, METADATA_RECORDS_PER_REQUEST_MAX, PARTITIONS_PER_TOPIC_MAX,
    PRODUCE_MESSAGE_BYTES_MAX, REPLICATION_FACTOR_MAX,
};

/// The limit of refills and reassignments.
pub const REFILL_RATE: &str = "leader.replication.throttled.rate";

/// The limit of what a broker receives for refills and reassignments.
pub const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
/// The limit of moves between log directories.
pub const LOG_DIRS_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// The `min.insync.replicas` of `__transaction_state`.
pub const TRANSACTION_MIN_ISR: &str = "transaction.state.log.min.isr";

const REPLICAS: Kind = between(1, REPLICATION_FACTOR_MAX as i64);
/// An internal topic is created by one request, which also has records for its settings.
const INTERNAL_PARTITIONS: Kind = between(1, METADATA_RECORDS_PER_REQUEST_MAX as i64 / 2);
/// The replication factor of new topics, if there are enough brokers.
const REPLICATION_FACTOR_DEFAULT: usize = 3;

/// `None` for Kafka's largest number, which stands for no limit.
fn rate(value: &str) -> Option<u64> {
    optional(value).filter(|it| *it < i64::MAX as u64)
}

registry! {
    /// The settings in effect for the cluster.
    ClusterConfig in Scope::Cluster {
        auto_create_topics: bool = flag,
        key("auto.create.topics.enable", "false", Kind::Boolean,
            "Whether a Kafka client creates a topic by producing to it or reading from it.");

        // CoreDNS caches for 30 s, and librdkafka waits up to 10 s before it reconnects.
        leader_rebalance_delay: Duration = millis,
        key("auto.leader.rebalance.delay.ms", "45000", long_from(0),
            "How long a restarted broker runs before leadership returns to it. Longer than DNS \
             caches keep its old address, plus the reconnect backoff of clients.");

        balance_delay: Duration = millis,
        key("balancer.delay.ms", "60000", long_from(0),
            "For how long brokers must be uneven before partitions move between them.");

        balances: bool = flag,
        key("balancer.enable", "true", Kind::Boolean,
            "Whether partitions move by themselves to keep replicas, bytes and leaders even over \
             the brokers. Partitions that were assigned by hand stay. Drained brokers are \
            emptied in any case.");

        idle_timeout: Duration =
            |value| optional(value).map_or(Duration::MAX, Duration::from_millis),
        key("connections.max.idle.ms", "600000", Kind::Timeout,
            "A Kafka connection is closed after this time without a request; -1 keeps it open.");

        /// `None`: [`ClusterConfig::replication_factor_for`] chooses.
        tiers_new_topics: bool = flag,
        key(super::DEFAULT_REMOTE_STORAGE, "false", Kind::Boolean,
            "Whether a topic that is created without `remote.storage.enable` gets it. Kafka has no \
             such setting.");

        replication_factor: Option<usize> = optional,
        key("default.replication.factor", "", REPLICAS,
            "The replication factor of a topic that is created without one; by default 3, or the \
             number of brokers if that is less.")
            .by_default("min(3, brokers)");

        degraded_disk_latency: Duration = millis,
        key("degraded.disk.latency.ms", "100", int_from(10),
            "A disk is degraded if its syncs take this long, and five times as long as on most \
             other nodes. Kafka has no such setting.");

        degraded_link_latency: Duration = millis,
        key("degraded.link.latency.ms", "400", int_from(10),
            "A node's link is degraded if its round trips take this long, and five times as long \
             as those of most other nodes. Keep it above the round trip to the farthest node. \
             Kafka has no such setting.");

        detects_degraded_nodes: bool = flag,
        key("degraded.node.detection.enable", "true", Kind::Boolean,
            "Whether nodes measure their disks and links, so that a degraded node gives up its \
             leaderships and leaves the ISRs. Kafka has no \
             such setting.");

        degraded_probation: Duration = millis,
        key("degraded.node.probation.ms", "30000", int_from(1_000),
            "How long a degraded disk or link must be fast until its node returns; twice as long \
             if the node had returned within the ten minutes before. Kafka has no such setting.");

        deletes_topics: bool = flag,
        key("delete.topic.enable", "true", Kind::Boolean, "Whether topics can be deleted.");

        creates_dead_letter_topics: bool = flag,
        key("errors.deadletterqueue.auto.create.topics.enable", "false", Kind::Boolean,
            "Whether the dead-letter topic of a share group is created when it is first needed.");

        dead_letter_prefix: String = |it: &str| it.to_owned(),
        key("errors.deadletterqueue.topic.name.prefix", "dlq.", Kind::Text,
            "What the names of dead-letter topics must begin with; may be empty.");

        fetch_bytes_max: usize = |value| number::<usize>(value).min(LARGE_FETCH_BYTES_MAX),
        key("fetch.max.bytes", "8388608", int_from(1024),
            "The most bytes of batches in a fetch response; the first batch may exceed it. Above \
             8 MiB it holds for Kafka clients that keep up, while memory is free. A value above \
             64 MiB counts as that.");

        consumer_group_size_max: usize = number,
        key("group.consumer.max.size", "10000", int_from(1),
            "The most members of a group with `group.protocol=consumer`.");

        initial_rebalance_delay: Duration = millis,
        key("group.initial.rebalance.delay.ms", "500", int_from(0),
            "How long an empty classic group waits for a further member after each one that \
             joins; in all at most six times as long.");

        groups_per_user_max: usize = number,
        key("group.max.groups.per.user", "100000", int_from(1),
            "The most groups that one user may create at one broker. An id counts once more for \
             each KiB. Kafka has no such setting.");

        session_timeout_max: Duration = millis,
        key("group.max.session.timeout.ms", "1800000", int_from(1),
            "The longest `session.timeout.ms` of a classic member.");

        group_size_max: usize = number,
        key("group.max.size", "10000", int_from(1), "The most members of a classic group.");

        session_timeout_min: Duration = millis,
        key("group.min.session.timeout.ms", "6000", int_from(0),
            "The shortest `session.timeout.ms` of a classic member.");

        share_sessions_max: usize = number,
        key("group.share.max.share.sessions", "2000", int_from(1),
            "The most share sessions of a broker. A Kafka consumer has one with each of its leaders.");

        share_group_size_max: usize = number,
        key("group.share.max.size", "200", between(1, 1_000), "The most members of a share group.");

        streams_group_size_max: usize = number,
        key("group.streams.max.size", "10000", int_from(1),
            "The most members of a streams group. Each stream thread is one.");

        /// `None`: no limit.
        refill_rate: Option<u64> = rate,
        key(REFILL_RATE, "9223372036854775807", long_from(1),
            "How many bytes a second each broker sends at most to replicas that are being filled: \
             by reassignments, and after a failure. Less than what producers write keeps such a \
             replica from ever being in sync.")
            .per_broker();

        follower_rate: Option<u64> = rate,
        key(FOLLOWER_RATE, "9223372036854775807", long_from(1),
            "How many bytes a second each broker receives at most for replicas that are being \
            filled. Their leaders share it equally.")
            .per_broker().dynamic_only();

        log_dirs_rate: Option<u64> = rate,
        key(LOG_DIRS_RATE, "9223372036854775807", long_from(1),
            "How many bytes a second each broker copies at most between its log directories. \
            Without it, `leader.replication.throttled.rate` limits them.")
            .per_broker().dynamic_only();

        connection_rate: u32 = number,
        key("max.connection.creation.rate", "2147483647", int_from(1),
            "How many new client connections a second each broker serves. Further ones wait.")
            .per_broker().dynamic_only();

        connections: usize = number,
        key("max.connections", "2147483647", int_from(1),
            "The most client connections of each broker. `limits.connections` applies, too.")
            .per_broker().dynamic_only();

        connections_per_ip: usize = number,
        key("max.connections.per.ip", "2147483647", int_from(0),
            "The most connections of one address to one broker, over all its client listeners.")
            .per_broker();

        connections_per_ip_overrides: BTreeMap<IpAddr, usize> =
            |value| entries(value).filter_map(address_limit).collect(),
        key("max.connections.per.ip.overrides", "", Kind::AddressLimits,
            "Other limits for some addresses.")
            .per_broker();

        metadata_staleness_max: Option<Duration> =
            |value| optional(value).map(Duration::from_millis),
        key("metadata.max.staleness.ms", "600000", Kind::Timeout,
            "How long a secured broker serves clients after the active controller last confirmed \
             its users and ACLs; -1 for no limit. Values below 5000 count as 5000. Kafka has no \
             such limit.");

        partitions: i32 = number,
        key("num.partitions", "1", between(1, PARTITIONS_PER_TOPIC_MAX as i64),
            "The number of partitions of a topic that is created without one.");

        offset_metadata_bytes_max: usize = number,
        key("offset.metadata.max.bytes", "4096", between(0, i16::MAX as i64),
            "The longest metadata of a committed offset.");

        offsets_retention_check_interval: Duration = millis,
        key("offsets.retention.check.interval.ms", "600000", int_from(1),
            "How often coordinators look for expired offsets.");

        offsets_retention_ms: i64 = |value| number::<i64>(value) * 60_000,
        key("offsets.retention.minutes", "10080", int_from(1),
            "How long committed offsets are kept after their group became empty, or stopped \
             reading their topic.");

        offsets_partitions: usize = number,
        key("offsets.topic.num.partitions", "50", INTERNAL_PARTITIONS,
            "The number of partitions with which `__consumer_offsets` is created.");

        offsets_replication_factor: usize = number,
        key("offsets.topic.replication.factor", "3", REPLICAS,
            "The replication factor of `__consumer_offsets` and `__schema_registry`. With fewer brokers it has a replica \
             on each, and grows as brokers join.");

        remote_fetch_wait: Duration = millis,
        key("remote.fetch.max.wait.ms", "500", int_from(1),
            "How long a fetch without other records waits for the object store. The download goes \
             on for the next fetch.");

        remote_list_offsets_timeout: Duration = millis,
        key("remote.list.offsets.request.timeout.ms", "30000", int_from(1),
            "How long a search by time waits for the object store.");

        audit_interval: Duration = millis,
        key("remote.log.audit.interval.ms", "3600000", int_from(1_000),
            "How often a leader compares a partition's objects with its manifest, and verifies the \
             checksums of some. Kafka has no such setting.");

        remote_delete_delay: Duration = millis,
        key("remote.log.delete.delay.ms", "600000", int_from(0),
            "How long objects stay in the store after their records were deleted. Kafka has no \
             such setting.");

        upload_rate: u64 = number,
        key("remote.log.manager.copy.max.bytes.per.second", "9223372036854775807", long_from(1),
            "How many bytes a second each broker uploads at most.")
            .per_broker();

        download_rate: u64 = number,
        key("remote.log.manager.fetch.max.bytes.per.second", "9223372036854775807", long_from(1),
            "How many bytes a second each broker downloads at most for consumers.")
            .per_broker();

        uploads_at_once: usize = number,
        key("remote.log.max.concurrent.uploads", "3", between(1, 256),
            "How many objects each broker uploads at once, from its memory. Kafka has no such \
             setting.");

        object_bytes: usize = number,
        key("remote.log.object.bytes", "8388608", between(1024, 1 << 30),
            "A partition uploads an object whenever it has about so many new bytes. Kafka uploads \
             whole segments.");

        remote_cache_bytes: usize = number,
        key("remote.log.reader.cache.bytes", "33554432", long_from(65536),
            "Each broker's memory for downloaded records, including read-ahead. Kafka has no such \
             setting.");

        upload_interval: Duration = millis,
        key("remote.log.upload.interval.ms", "600000", int_from(0),
            "Records are uploaded after this time even if they fill no object and no segment. \
             Kafka has no such setting.");

        point_age_max: Option<Duration> = |it| Some(millis(it)).filter(|it| !it.is_zero()),
        key("remote.restore.point.max.age.ms", "1200000", int_from(0),
            "How old the newest restore point may be. One is made after half of this time; with 0, \
             only on request. Kafka has no such setting.");

        point_retention: Duration = millis,
        key("remote.restore.point.retention.ms", "86400000", long_from(0),
            "How long older restore points stay, with the deleted records that they need. Kafka \
             has no such setting.");

        store_heartbeat_interval: Duration = millis,
        key("remote.store.heartbeat.interval.ms", "5000", between(200, 600_000),
            "How often the cluster renews its ownership of the object store. After a restart of \
             all brokers, uploads wait for twice this time. Kafka has no such setting.");

        request_bytes_max: usize = |value| number::<usize>(value).min(PRODUCE_MESSAGE_BYTES_MAX),
        key("socket.request.max.bytes", "104857600", int_from(1),
            "The largest Kafka request; a larger one closes the connection. A value above 101 MiB \
             counts as that, and for other requests than Produce one above 16 MiB.");

        transaction_timeout_max_ms: i32 = number,
        key("transaction.max.timeout.ms", "3600000", int_from(1),
            "The longest `transaction.timeout.ms` of a producer.");

        /// Passed on to the topic when it is set.
        transactions_min_isr: usize = number,
        key(TRANSACTION_MIN_ISR, "2", REPLICAS,
            "Sets `min.insync.replicas` of `__transaction_state`. If it is not set, that topic has \
             the cluster's, or a majority of its replicas: 2 of 3.");

        transactions_partitions: usize = number,
        key("transaction.state.log.num.partitions", "50", INTERNAL_PARTITIONS,
            "The number of partitions with which `__transaction_state` is created.");

        transactions_replication_factor: usize = number,
        key("transaction.state.log.replication.factor", "3", REPLICAS,
            "The replication factor of `__transaction_state`. With fewer brokers it has a replica \
             on each, and grows as brokers join.");

        transactional_id_expiration_ms: i64 = number,
        key("transactional.id.expiration.ms", "604800000", int_from(1),
            "How long an unused transactional id is kept. Coordinators look every ten minutes.");

        schemas_bytes_max: usize = number,
        key("schema.registry.max.bytes", "536870912", long_from(0),
            "The most bytes of schemas and subjects. Each replica of the registry has them in \
             memory.");
    }
    without effect {
        key("background.threads", "10", int_from(1),
            "Ottla sizes its threads and buffers itself.");
        key("log.cleaner.io.buffer.size", "524288", int_from(0),
            "Ottla sizes its threads and buffers itself.");
        key("log.cleaner.threads", "1", int_from(0),
            "Ottla sizes its threads and buffers itself.");
        key("num.io.threads", "8", int_from(1),
            "Ottla sizes its threads and buffers itself.");
        key("num.network.threads", "3", int_from(1),
            "Ottla sizes its threads and buffers itself.");
        key("num.recovery.threads.per.data.dir", "2", int_from(1),
            "Ottla sizes its threads and buffers itself.");
        key("num.replica.fetchers", "1", int_from(1),
            "Ottla sizes its threads and buffers itself.");
    }
}

impl ClusterConfig {
    /// The settings that result from those that are set.
    pub fn resolve<'a>(set: impl IntoIterator<Item = (&'a str, &'a str)>) -> ClusterConfig {
        ClusterConfig::read(&set.into_iter().collect(), &Overrides::new())
    }

    /// All settings of a cluster with this many brokers.
    pub fn describe(set: &Overrides<'_>, brokers: usize) -> Vec<Setting> {
        let none = Overrides::new();
        let factor = |set| ClusterConfig::read(set, &none).replication_factor_for(brokers);
        let settings = Scope::Cluster.describe(set, &none).into_iter();
        let filled = settings.map(|setting| match setting.key.name {
            "default.replication.factor" => setting.with_default(factor(&none)),
            "min.insync.replicas" => setting.with_default(majority(factor(set))),
            _ => setting,
        });
        filled.collect()
    }

    /// How many connections an address may have to a broker.
    pub fn connections_max(&self, address: IpAddr) -> usize {
        let own = self.connections_per_ip_overrides.get(&address);
        own.copied().unwrap_or(self.connections_per_ip)
    }

    /// The replication factor to which an internal topic grows; `None` for other topics.
    pub fn target_replication_factor(&self, topic: &str) -> Option<usize> {
        match topic {
            "__consumer_offsets" | crate::name::SCHEMAS_TOPIC => {
                Some(self.offsets_replication_factor)
            }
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
    fn an_address_may_have_its_own_limit_of_connections() {
        let overrides = "max.connections.per.ip.overrides";
        let set = [
            ("max.connections.per.ip", "5"),
            (overrides, "10.0.0.1:7, [::1]:0"),
        ];
        let config = ClusterConfig::resolve(set);
        let limits =
            ["10.0.0.1", "::1", "10.0.0.2"].map(|it| config.connections_max(it.parse().unwrap()));
        assert_eq!(limits, [7, 0, 5]);
        assert!(Scope::Cluster.check(overrides, "host:7").is_err());
    }

    #[test]
    fn the_replication_factor_follows_the_number_of_brokers_unless_it_is_set() {
        let default = ClusterConfig::default();
        let factors = [0, 1, 2, 3, 9].map(|brokers| default.replication_factor_for(brokers));
        assert_eq!(factors, [1, 1, 2, 3, 3]);
        let set = ClusterConfig::resolve([("default.replication.factor", "2")]);
        assert_eq!([1, 9].map(|n| set.replication_factor_for(n)), [2, 2]);
    }
}
