//! The errors of this crate. The message has the path and the offset; the operating system's error
//! is the source.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_model::batch::BatchError;
use ottla_model::{LeaderEpoch, Offset, TopicIdPartition};

/// Why a change of a log, of the store or of a write-ahead log failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LogError {
    #[error("could not {action} {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: Arc<io::Error>,
    },
    #[error("{} is corrupt at byte {position}: {what}", path.display())]
    Corrupt {
        path: PathBuf,
        position: u64,
        what: String,
    },
    #[error(
        "{} was written by a newer version of this program ({what}); start that version",
        path.display()
    )]
    Newer { path: PathBuf, what: String },
    /// A write or a sync failed earlier, and earlier writes may be lost. The store accepts no more
    /// changes until the process has restarted and recovered.
    #[error("storage failed earlier and accepts no more changes; restart the process")]
    Failed {
        #[source]
        cause: Arc<LogError>,
    },
    /// A bug. The storage stops, because it cannot work without that thread.
    #[error("the thread {thread} panicked; the log lines before this one say where")]
    Panicked { thread: &'static str },
    #[error("the store is closed")]
    Closed,
    #[error("an entry of {bytes} bytes is too large for the journal; the limit is {limit} bytes")]
    TooLarge { bytes: u64, limit: u64 },
    #[error("batches that start at offset {base} do not continue {id}, which ends at {log_end}")]
    NotContinuing {
        id: TopicIdPartition,
        base: Offset,
        log_end: Offset,
    },
    #[error("a batch for {id} at offset {at} is malformed")]
    Batch {
        id: TopicIdPartition,
        at: Offset,
        #[source]
        source: BatchError,
    },
    #[error("a batch for {id} has leader epoch {epoch}, but the log already has epoch {last}")]
    EpochWentBack {
        id: TopicIdPartition,
        epoch: LeaderEpoch,
        last: LeaderEpoch,
    },
    #[error("the log start of {id} cannot move to {to}, beyond the log end {log_end}")]
    LogStartBeyondEnd {
        id: TopicIdPartition,
        to: Offset,
        log_end: Offset,
    },
    #[error("the log of {id} was removed from this node")]
    Gone { id: TopicIdPartition },
    #[error("could not read {id}")]
    Read {
        id: TopicIdPartition,
        #[source]
        source: Box<ReadError>,
    },
}

impl LogError {
    /// Whether the same call can succeed later without a restart.
    pub fn is_retriable(&self) -> bool {
        false
    }

    pub(crate) fn corrupt(path: &Path, position: u64, what: impl Into<String>) -> LogError {
        LogError::Corrupt {
            path: path.to_owned(),
            position,
            what: what.into(),
        }
    }

    /// Whether the error is that a file or directory does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, LogError::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }
}

/// Why a read failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReadError {
    #[error("the offset is outside of the log, which has offsets {log_start} to {log_end}")]
    OutOfRange { log_start: Offset, log_end: Offset },
    /// The bytes on disk are not what was written. They are never returned.
    #[error("the segment {} is corrupt at byte {position}: {what}", path.display())]
    Damaged {
        path: PathBuf,
        position: u64,
        what: String,
    },
    #[error("could not {action} {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: Arc<io::Error>,
    },
    #[error("the log was removed")]
    Gone,
}

impl ReadError {
    /// Whether the same read can succeed later.
    pub fn is_retriable(&self) -> bool {
        matches!(self, ReadError::Io { .. })
    }

    /// Whether the stored bytes are lost or wrong, rather than unreadable for now.
    pub fn is_damage(&self) -> bool {
        match self {
            ReadError::Damaged { .. } => true,
            ReadError::Io { source, .. } => is_of_the_file(source),
            ReadError::OutOfRange { .. } | ReadError::Gone => false,
        }
    }

    pub(crate) fn damaged(path: &Path, position: u64, what: impl Into<String>) -> ReadError {
        ReadError::Damaged {
            path: path.to_owned(),
            position,
            what: what.into(),
        }
    }
}

/// An error with its sources, for people.
pub(crate) fn describe(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    Vec::from_iter(chain.map(ToString::to_string)).join(": ")
}

/// Whether an operating system error concerns this file rather than the whole disk.
pub(crate) fn is_of_the_file(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(libc::EIO)
}

/// Adds the path and the attempted operation to an error.
pub(crate) trait IoContext<T> {
    fn or_log(self, action: &'static str, path: &Path) -> Result<T, LogError>;
    fn or_read(self, action: &'static str, path: &Path) -> Result<T, ReadError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn or_log(self, action: &'static str, path: &Path) -> Result<T, LogError> {
        self.map_err(|source| LogError::Io {
            action,
            path: path.to_owned(),
            source: Arc::new(source),
        })
    }

    fn or_read(self, action: &'static str, path: &Path) -> Result<T, ReadError> {
        self.map_err(|source| ReadError::Io {
            action,
            path: path.to_owned(),
            source: Arc::new(source),
        })
    }
}
