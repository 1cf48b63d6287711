//! The causes of errors that callers tell from other failures.

use std::fmt::Display;

/// The cause of an error that callers tell from other failures.
#[derive(Debug, thiserror::Error)]
pub enum LabError {
    /// The options are wrong, or do not fit the cluster or its directory.
    #[error("{0}")]
    Usage(String),
    /// The cluster did not reach a state in time.
    #[error("{0}")]
    TimedOut(String),
}

pub(crate) fn usage(reason: impl Display) -> anyhow::Error {
    LabError::Usage(reason.to_string()).into()
}

pub(crate) fn timed_out(reason: impl Display) -> anyhow::Error {
    LabError::TimedOut(reason.to_string()).into()
}

pub(crate) fn is_usage(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(LabError::Usage(_)))
}
