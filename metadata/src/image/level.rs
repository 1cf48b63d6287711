//! The feature level: what every node of the cluster knows, and may therefore be used.
//!
//! A node of a new version uses nothing new until the level is raised, so that each node can go
//! back to its earlier version until then.

use super::MetadataImage;

/// The name under which the level stands among the features.
pub const LEVEL_FEATURE: &str = "cluster.level";
/// The level of a cluster that has none on record: that of version 0.1.
const LEVEL_FIRST: u16 = 1;
/// The level of version 0.2.
pub const LEVEL_0_2: u16 = 2;
/// The level of version 0.3.
pub const LEVEL_0_3: u16 = 3;
/// The level of version 0.4.
pub const LEVEL_0_4: u16 = 4;
/// The newest level that this version knows. A feature names the level that brought it instead.
pub const LEVEL_NEWEST: u16 = LEVEL_0_4;

/// What comes with a level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Level {
    pub number: u16,
    /// The first version whose nodes know it.
    pub since: (u32, u32),
    /// What it makes possible.
    pub gains: &'static [&'static str],
}

/// All levels, in order.
pub const LEVELS: &[Level] = &[
    Level {
        number: LEVEL_FIRST,
        since: (0, 1),
        gains: &[],
    },
    Level {
        number: LEVEL_0_2,
        since: (0, 2),
        gains: &[
            "consumer groups and transactions",
            "permissions, passwords and quotas",
            "partitions that move, drained brokers, and controllers that are added and removed",
        ],
    },
    Level {
        number: LEVEL_0_3,
        since: (0, 3),
        gains: &[
            "committed offsets are stored with the id of their topic",
            "a new group coordinator continues rebalances and knows assignment epochs",
            "batches above 8 MiB, `compression.type`, and topics whose names begin with `__`",
            "settings of groups and coordinators, and the cluster's defaults for topics",
            "several listeners, and settings of the cluster in the configurations of brokers",
            "drills on the running cluster",
            "mirrors of other clusters",
            "tiered storage",
            "share groups and streams groups",
            "the schema registry",
        ],
    },
    Level {
        number: LEVEL_0_4,
        since: (0, 4),
        gains: &[
            "planned leader moves keep the records of `acks=1`",
            "a node with a slow disk or link steps aside, and drills for that",
            "dead letters need the ACLs of whoever configured them",
            "Burrow can read the members of classic groups",
            "Kafka's clients can store ACLs that never match",
            "backups of topics that are not tiered, and `ottla topic restore`",
            "a clone of the cluster and a copy of its bucket are recognised",
            "settings of a single broker, and the follower's replication throttle",
            "the balancer leaves partitions alone that are assigned by hand",
            "replication without HTTP/2, which takes less CPU time",
            "batches of 4 KiB or more are written to the disk once instead of twice",
        ],
    },
];

impl MetadataImage {
    /// The level of the cluster.
    pub fn level(&self) -> u16 {
        let level = self.features.get(LEVEL_FEATURE);
        level.copied().unwrap_or(LEVEL_FIRST)
    }

    /// The first version whose nodes know everything that this cluster may use. `None` if only
    /// later versions than this one know that.
    pub fn oldest_version(&self) -> Option<(u32, u32)> {
        let level = LEVELS.iter().find(|level| level.number == self.level());
        level.map(|level| level.since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_without_a_level_is_at_the_first() {
        let mut image = MetadataImage::default();
        assert_eq!((image.level(), image.oldest_version()), (1, Some((0, 1))));
        image.features.insert(LEVEL_FEATURE.to_owned(), LEVEL_0_2);
        assert_eq!(image.oldest_version(), Some((0, 2)));
        image.features.insert(LEVEL_FEATURE.to_owned(), 99);
        assert_eq!(image.oldest_version(), None);
    }

    #[test]
    fn levels_are_numbered_in_order() {
        let numbers: Vec<u16> = LEVELS.iter().map(|level| level.number).collect();
        assert_eq!(numbers, (LEVEL_FIRST..=LEVEL_NEWEST).collect::<Vec<_>>());
    }
}
