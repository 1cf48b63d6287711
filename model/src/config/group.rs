//! The settings of groups, and the bounds that a cluster gives them.

use std::cmp::Ordering;
use std::time::Duration;

use super::key::{ConfigKey, Kind, between, entries, int_from, key};
use super::registry::{flag, millis, number, registry};
use super::{OffsetReset, Overrides, Scope};

/// Names the dead-letter topic of a share group.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// The user who last changed a group's dead-letter settings. Dead letters and redrives need that
/// user's ACLs. The author is stored among the group's settings, but no client can set it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterAuthor {
    pub principal: ottla_access::Principal,
    /// For ACLs that name a host.
    pub address: Option<std::net::IpAddr>,
}

impl DeadLetterAuthor {
    pub const KEY: &str = "errors.deadletterqueue.author";

    /// Whether a change of this setting gives the group a new author.
    pub fn follows(setting: &str) -> bool {
        setting.starts_with("errors.deadletterqueue.")
    }

    pub fn parse(value: &str) -> Option<DeadLetterAuthor> {
        let (principal, address) = value.rsplit_once(" from ")?;
        Some(DeadLetterAuthor {
            principal: ottla_access::Principal::parse(principal)?,
            address: address.parse().ok(),
        })
    }

    pub fn value(&self) -> String {
        let address = self.address.map_or("*".to_owned(), |it| it.to_string());
        format!("{} from {address}", self.principal)
    }
}

registry! {
    /// The settings in effect for a group that does not use the classic protocol.
    GroupConfig in Scope::Group {
        heartbeat_interval: Duration = millis,
        key("consumer.heartbeat.interval.ms", "3000", int_from(1),
            "How often members with `group.protocol=consumer` send a heartbeat.")
            .inherits(&[("group.consumer.heartbeat.interval.ms", 1)]);

        session_timeout: Duration = millis,
        key("consumer.session.timeout.ms", "45000", int_from(1),
            "Such a member is removed after this time without a heartbeat.")
            .inherits(&[("group.consumer.session.timeout.ms", 1)]);

        copies_dead_letters: bool = flag,
        key("errors.deadletterqueue.copy.record.enable", "false", Kind::Boolean,
            "Whether a dead letter has the record's key, value and headers, besides its position.");

        dead_letter_topic: Option<String> = |it: &str| (!it.is_empty()).then(|| it.to_owned()),
        key(DEAD_LETTER_TOPIC, "", Kind::OptionalTopic,
            "The topic for records that a share group rejects, or that reach the delivery limit.");

        offset_reset: OffsetReset = |it| OffsetReset::parse(it).unwrap_or_default(),
        key("share.auto.offset.reset", "latest", Kind::OffsetReset,
            "Where a share group begins in a topic.");

        delivery_limit: i16 = number,
        key("share.delivery.count.limit", "5", between(2, 25),
            "How often a record is delivered at most.")
            .inherits(&[("group.share.delivery.count.limit", 1)]);

        share_heartbeat_interval: Duration = millis,
        key("share.heartbeat.interval.ms", "5000", int_from(1),
            "How often the members of a share group send a heartbeat.")
            .inherits(&[("group.share.heartbeat.interval.ms", 1)]);

        reads_committed: bool = |it| it == "read_committed",
        key("share.isolation.level", "read_uncommitted",
            Kind::OneOf(&["read_committed", "read_uncommitted"]),
            "Whether a share group gets the records of open and aborted transactions.");

        record_locks_max: i64 = number,
        key("share.partition.max.record.locks", "2000", between(100, 10_000),
            "The most records of a partition that were delivered and are not finished.")
            .inherits(&[("group.share.partition.max.record.locks", 1)]);

        lock_duration: Duration = millis,
        key("share.record.lock.duration.ms", "30000", between(1_000, 3_600_000),
            "How long a member has to acknowledge a record.")
            .inherits(&[("group.share.record.lock.duration.ms", 1)]);

        backoff_max: Duration = millis,
        key("share.redelivery.backoff.max.ms", "300000", int_from(0),
            "The longest back-off before a redelivery. Kafka has no such setting.")
            .inherits(&[("group.share.redelivery.backoff.max.ms", 1)]);

        backoff: Duration = millis,
        key("share.redelivery.backoff.ms", "0", int_from(0),
            "How long a record waits after its first failed delivery; twice as long after each \
             further one. Kafka has no such setting.")
            .inherits(&[("group.share.redelivery.backoff.ms", 1)]);

        renews_locks: bool = flag,
        key("share.renew.acknowledge.enable", "true", Kind::Boolean,
            "Whether members may renew their locks.");

        share_session_timeout: Duration = millis,
        key("share.session.timeout.ms", "45000", int_from(1),
            "A member of a share group is removed after this time without a heartbeat.")
            .inherits(&[("group.share.session.timeout.ms", 1)]);

        streams_assignment_interval: Duration = millis,
        key("streams.assignment.interval.ms", "1000", int_from(0),
            "The shortest time between two assignments of a streams group.")
            .inherits(&[("group.streams.assignment.interval.ms", 1)]);

        streams_heartbeat_interval: Duration = millis,
        key("streams.heartbeat.interval.ms", "5000", int_from(1),
            "How often members with `group.protocol=streams` send a heartbeat.")
            .inherits(&[("group.streams.heartbeat.interval.ms", 1)]);

        streams_initial_rebalance_delay: Duration = millis,
        key("streams.initial.rebalance.delay.ms", "3000", int_from(0),
            "How long an empty streams group waits for further members after the first one.")
            .inherits(&[("group.streams.initial.rebalance.delay.ms", 1)]);

        streams_standby_replicas: usize = number,
        key("streams.num.standby.replicas", "0", int_from(0),
            "How many other processes keep a copy of each task's state.")
            .inherits(&[("group.streams.num.standby.replicas", 1)]);

        streams_rack_aware_tags: Vec<String> = |it| entries(it).map(str::to_owned).collect(),
        key("streams.rack.aware.assignment.tags", "", Kind::List,
            "Members without these client tags get a warning. As in Kafka, the assignor does not \
             use them.")
            .inherits(&[("group.streams.rack.aware.assignment.tags", 1)]);

        streams_session_timeout: Duration = millis,
        key("streams.session.timeout.ms", "45000", int_from(1),
            "A member of a streams group is removed after this time without a heartbeat.")
            .inherits(&[("group.streams.session.timeout.ms", 1)]);
    }
    without effect {
        key("streams.assignor.name", "sticky", Kind::OneOf(&["sticky"]), "there is one assignor.");
        key("share.assignment.interval.ms", "1000", int_from(0),
            "assignments are computed at once.")
            .inherits(&[("group.share.assignment.interval.ms", 1)]);
        key("share.assignor.offload.enable", "true", Kind::Boolean,
            "the coordinator computes assignments itself.")
            .inherits(&[("group.share.assignor.offload.enable", 1)]);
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
        for (kind, heartbeat, session) in [
            ("consumer", self.heartbeat_interval, self.session_timeout),
            (
                "share",
                self.share_heartbeat_interval,
                self.share_session_timeout,
            ),
            (
                "streams",
                self.streams_heartbeat_interval,
                self.streams_session_timeout,
            ),
        ] {
            if heartbeat >= session {
                return Err(format!(
                    "{kind}.heartbeat.interval.ms would be {}, which is not less than \
                     {kind}.session.timeout.ms, {}",
                    heartbeat.as_millis(),
                    session.as_millis()
                ));
            }
        }
        Ok(())
    }

    /// Refuses a group's own value outside the bounds that the cluster sets.
    pub fn check_bounds(name: &str, value: &str, cluster: &Overrides<'_>) -> Result<(), String> {
        let (kind, what) = name.split_once('.').unwrap_or_default();
        let what = what.strip_prefix("num.").unwrap_or(what);
        for (side, word, beyond) in [
            ("min", "least", Ordering::Less),
            ("max", "most", Ordering::Greater),
        ] {
            let Ok(key) = Scope::Cluster.key(&format!("group.{kind}.{side}.{what}")) else {
                continue;
            };
            let (bound, _) = Scope::Cluster.in_effect(key, cluster, &Overrides::new());
            if number::<i64>(value).cmp(&number(&bound)) == beyond {
                return Err(format!(
                    "the group setting {name} cannot be {value}: the cluster allows at {word} \
                     {bound} ({})",
                    key.name
                ));
            }
        }
        Ok(())
    }
}

/// Declares `group.KIND.min.NAME` and `group.KIND.max.NAME` for the group setting `KIND.NAME`, each
/// with its default and its permitted values.
macro_rules! bounds {
    (
        $($kind:literal $name:literal: $($side:literal $default:literal $values:expr),+;)*
        and $other:expr
    ) => {
        &[$($(key(
            concat!("group.", $kind, ".", $side, ".", $name),
            $default,
            $values,
            concat!("The ", $side, "imum `", $kind, ".", $name, "` that can be set for a group."),
        ),)+)* $other]
    };
}

/// Settings of the cluster.
pub(super) const BOUNDS: &[ConfigKey] = bounds! {
    "consumer" "heartbeat.interval.ms": "min" "3000" int_from(1), "max" "15000" int_from(1);
    "consumer" "session.timeout.ms": "min" "45000" int_from(1), "max" "60000" int_from(1);
    "share" "delivery.count.limit": "min" "2" between(2, 5), "max" "10" between(5, 25);
    "share" "heartbeat.interval.ms": "min" "5000" int_from(1), "max" "15000" int_from(1);
    "share" "partition.max.record.locks":
        "min" "100" between(100, 2_000), "max" "4000" between(2_000, 10_000);
    "share" "record.lock.duration.ms":
        "min" "15000" between(1_000, 30_000), "max" "60000" between(30_000, 3_600_000);
    "share" "session.timeout.ms": "min" "45000" int_from(1), "max" "60000" int_from(1);
    "streams" "assignment.interval.ms": "min" "0" int_from(0), "max" "15000" int_from(0);
    "streams" "heartbeat.interval.ms": "min" "5000" int_from(1), "max" "15000" int_from(1);
    "streams" "session.timeout.ms": "min" "45000" int_from(1), "max" "60000" int_from(1);
    and key("group.streams.max.standby.replicas", "2", int_from(0),
        "The maximum `streams.num.standby.replicas` that can be set for a group.")
};
