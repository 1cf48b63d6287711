//! The protocol of restore points (`docs/adr/0038-restore-points.md`).
//!
//! On the broker that makes a point, [`RestorePointMaker`] decides when to try, and an `attempt`
//! leads all brokers through their steps. On each of those brokers, [`CommitPause`] holds back the
//! commits of transactions, and [`LogCuts`] has the ends of the logs until they are uploaded.

mod attempt;
mod broker_calls;
mod commit_pause;
mod cuts;
mod effect;
mod input;
mod maker;
mod points;
#[cfg(test)]
mod tests;

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

pub use commit_pause::{CommitPause, PauseEffect, PauseInput};
pub use cuts::LogCuts;
pub use effect::PointEffect;
pub use input::{BackupStatus, PointAge, PointInput, PointMetadata, PointPartition};
pub use maker::RestorePointMaker;
pub use points::{choose_point, may_restore_topic_from, point_age, retention_note};

/// An error that clients do not retry.
pub fn refusal(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, message.into())
}
