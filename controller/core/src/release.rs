//! Which records can be used: only those that every node can read.

use std::fmt::Write as _;

use ottla_metadata::{
    FeatureLevelChanged, LEVEL_FEATURE, LEVEL_NEWEST, LEVEL_OLDEST, LEVELS, Level, MetadataImage,
    release,
};
use ottla_model::ErrorCode;
use ottla_model::admin::{AdminReply, Upgraded};
use ottla_model::error::ApiError;

use crate::draft::Draft;

fn newest() -> &'static Level {
    &LEVELS[LEVELS.len() - 1]
}

struct Older {
    /// The node, as `broker 3`.
    node: String,
    version: String,
}

/// A registered node of a version before `than`, or else one of unknown version.
fn older_node(image: &MetadataImage, than: (u32, u32)) -> Option<Older> {
    let brokers = image.brokers.values();
    let brokers = brokers.map(|it| ("broker", it.broker, &it.version));
    let controllers = image.controllers.values();
    let controllers = controllers.map(|it| ("controller", it.controller, &it.version));
    let old = brokers
        .chain(controllers)
        .filter(|(_, _, version)| release(version) < than);
    old.min_by_key(|(_, _, version)| version.is_empty())
        .map(|(role, id, version)| Older {
            node: format!("{role} {id}"),
            version: version.clone(),
        })
}

/// Raises the feature level to the newest, or only checks whether that is possible.
pub(crate) fn upgrade(draft: &mut Draft, validate_only: bool) -> Result<AdminReply, ApiError> {
    let image = draft.image();
    let before = image.level();
    let newest = newest();
    let refused = |message: String| Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    if before < newest.number
        && let Some(Older { node, version }) = older_node(image, newest.since)
    {
        let (major, minor) = newest.since;
        let mut message = match version.as_str() {
            "" => format!("the version of {node} is not known: it has not run since"),
            version => format!("{node} runs version {version}"),
        };
        let _ = write!(
            message,
            "; level {} needs version {major}.{minor} or later on every node. Upgrade it, or remove \
             it from the cluster",
            newest.number
        );
        return refused(message);
    }
    let new = LEVELS.iter().filter(|level| level.number > before);
    let gains = new.flat_map(|level| level.gains.iter().map(|it| (*it).to_owned()));
    let reply = AdminReply::Upgraded(Upgraded {
        before,
        level: newest.number.max(before),
        gains: gains.collect(),
    });
    if before < newest.number && !validate_only {
        draft.push(at_level(LEVEL_NEWEST))?;
    }
    Ok(reply)
}

/// Raises the level of stored data to the oldest one at which this version runs. The caller has
/// found no running node of an earlier version.
pub(crate) fn raise_to_oldest(draft: &mut Draft) -> Result<(), ApiError> {
    if draft.image().level_too_old().is_some() {
        draft.push(at_level(LEVEL_OLDEST))?;
    }
    Ok(())
}

/// Puts the cluster at a level.
pub(crate) fn at_level(level: u16) -> FeatureLevelChanged {
    FeatureLevelChanged {
        name: LEVEL_FEATURE.to_owned(),
        level,
    }
}

/// Whether nodes of a version know everything that the cluster may use.
pub(crate) fn knows_level(image: &MetadataImage, version: &str) -> bool {
    let needed = image.oldest_version();
    needed.is_some_and(|needed| release(version) >= needed)
}

/// Refuses a broker that does not know everything that the cluster may use.
pub(crate) fn check_broker(image: &MetadataImage, version: &str) -> Result<(), ApiError> {
    if knows_level(image, version) {
        return Ok(());
    }
    let (major, minor) = image.oldest_version().unwrap_or_default();
    let message = format!(
        "the cluster is at feature level {}, which needs version {major}.{minor} or later; this \
         broker runs version {version}",
        image.level()
    );
    Err(ApiError::new(ErrorCode::UnsupportedVersion, message))
}

#[cfg(test)]
mod tests;
