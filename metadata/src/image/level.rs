//! The feature level: what every node of the cluster knows, and may therefore be used.
//!
//! A node of a new version uses nothing new until the level is raised, so that each node can go
//! back to its earlier version until then.

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use super::MetadataImage;

/// The name under which the level stands among the features.
pub const LEVEL_FEATURE: &str = "cluster.level";
/// The level of data that has none on record.
const LEVEL_UNRECORDED: u16 = 1;
/// The oldest level at which this version runs. Stored data of a lower level is raised to it.
pub const LEVEL_OLDEST: u16 = LEVELS[0].number;
/// The newest level that this version knows. A feature names the level that brought it instead.
pub const LEVEL_NEWEST: u16 = LEVELS[LEVELS.len() - 1].number;

/// Elections compare logs, and replicas repair each other.
pub const LEVEL_BEST_COPY: u16 = 5;
/// Subscribers acknowledge parts of responses, and brokers commit their progress over markers.
/// Publishers write records that fit only when compressed.
pub const LEVEL_WHOLE_GRPC: u16 = 5;

/// What comes with a level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Level {
    pub number: u16,
    /// The first version whose nodes know it.
    pub since: (u32, u32),
    /// What it makes possible, for a cluster that runs at the level before.
    pub gains: &'static [&'static str],
}

/// The levels at which this version runs, in order.
pub const LEVELS: &[Level] = &[
    Level {
        number: 4,
        since: (0, 4),
        gains: &[],
    },
    Level {
        number: LEVEL_BEST_COPY,
        since: (0, 5),
        gains: &[
            "elections that compare logs after a crash",
            "the repair of corrupt segments from other replicas",
            "checkpoints that detect lost and exchanged files",
            "partial acknowledgements and compressed large records over gRPC",
        ],
    },
];

/// Why this version cannot join the running nodes of a cluster below [`LEVEL_OLDEST`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster runs at feature level {level}, and this version needs level {LEVEL_OLDEST}; start \
     this node with version 0.4.0 and finish that upgrade with `ottla cluster upgrade`, or stop \
     all nodes and start them with this version"
)]
pub struct LevelTooOld {
    pub level: u16,
}

impl MetadataImage {
    /// The level of the cluster.
    pub fn level(&self) -> u16 {
        let level = self.features.get(LEVEL_FEATURE);
        level.copied().unwrap_or(LEVEL_UNRECORDED)
    }

    /// The first version whose nodes know everything that this cluster may use. `None` at a level
    /// at which this version does not run.
    pub fn oldest_version(&self) -> Option<(u32, u32)> {
        let level = LEVELS.iter().find(|level| level.number == self.level());
        level.map(|level| level.since)
    }

    /// `Some` if the cluster exists, and its level has yet to be raised to [`LEVEL_OLDEST`].
    pub fn level_too_old(&self) -> Option<LevelTooOld> {
        let level = self.level();
        (self.cluster_id.is_some() && level < LEVEL_OLDEST).then_some(LevelTooOld { level })
    }

    /// Refuses `feature`, which came with the level `needed`, while the cluster is below it.
    ///
    /// # Errors
    /// `UNSUPPORTED_VERSION`.
    pub fn check_level(&self, needed: u16, feature: &str) -> Result<(), ApiError> {
        let level = self.level();
        if level >= needed {
            return Ok(());
        }
        let message = format!(
            "the cluster is at feature level {level}, which does not have {feature}; upgrade every \
             node, then run `ottla cluster upgrade`"
        );
        Err(ApiError::new(ErrorCode::UnsupportedVersion, message))
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::ClusterId;

    use super::*;

    fn cluster_at(level: Option<u16>) -> MetadataImage {
        let mut image = MetadataImage {
            cluster_id: Some(ClusterId::from_random(1)),
            ..MetadataImage::default()
        };
        let feature = level.map(|level| (LEVEL_FEATURE.to_owned(), level));
        image.features.extend(feature);
        image
    }

    #[test]
    fn only_an_existing_cluster_is_too_old() {
        let too_old = |level| cluster_at(level).level_too_old().map(|error| error.level);
        assert_eq!(MetadataImage::default().level_too_old(), None);
        assert_eq!(
            [None, Some(3), Some(LEVEL_OLDEST)].map(too_old),
            [Some(1), Some(3), None]
        );
    }

    #[test]
    fn no_version_is_known_for_a_later_level() {
        assert_eq!(cluster_at(Some(4)).oldest_version(), Some((0, 4)));
        assert_eq!(cluster_at(Some(LEVEL_NEWEST + 1)).oldest_version(), None);
    }

    #[test]
    fn a_feature_waits_for_its_level() {
        let image = cluster_at(Some(LEVEL_OLDEST));
        assert_eq!(image.check_level(LEVEL_OLDEST, "topics"), Ok(()));
        let refused = image.check_level(LEVEL_OLDEST + 1, "news").unwrap_err();
        assert_eq!(refused.code, ErrorCode::UnsupportedVersion);
    }
}
