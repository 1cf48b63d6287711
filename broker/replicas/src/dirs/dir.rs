//! One log directory: its store, its free space, and whether it has failed.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use ottla_broker_base::Fatal;
use ottla_log::{LogError, LogStore};
use ottla_model::DirectoryId;
use ottla_model::error::ApiError;
use ottla_model::latency::{Resource, ResourceKind};
use ottla_shell::error_chain;

use crate::DamageFound;
use crate::disk_space::DiskSpace;
use crate::erasure::DirErasure;
use crate::journal_room::JournalRoom;

/// What the failure of a directory leads to.
#[derive(Clone)]
pub enum OnFailure {
    /// The data directory also holds the broker's identity and metadata.
    Stop(Fatal),
    /// The task that reports damage takes the replicas offline.
    Report(Arc<DamageFound>),
}

/// The first failure of a directory, which is final for this run.
pub struct Failure {
    path: PathBuf,
    reason: OnceLock<String>,
    then: OnFailure,
}

impl Failure {
    pub fn new(path: PathBuf, then: OnFailure) -> Failure {
        let reason = OnceLock::new();
        Failure { path, reason, then }
    }

    pub fn set(&self, reason: String) {
        match &self.then {
            OnFailure::Stop(fatal) => fatal(reason),
            OnFailure::Report(found) => {
                if self.reason.set(reason.clone()).is_ok() {
                    tracing::error!(dir = %self.path.display(), reason,
                        "a log directory is offline; replicas that other brokers have are rebuilt");
                    found.wake();
                }
            }
        }
    }
}

/// A directory whose store was opened.
pub struct LogDir {
    pub id: DirectoryId,
    /// Its name for clients.
    pub path: PathBuf,
    /// Where its store is.
    pub store_path: PathBuf,
    pub store: Arc<LogStore>,
    pub space: Arc<DiskSpace>,
    pub journal_room: JournalRoom,
    pub erasure: DirErasure,
    /// False for a data directory that `log.dirs` leaves out.
    pub takes_replicas: bool,
    pub failure: Arc<Failure>,
}

impl LogDir {
    /// Why it is offline, if it is.
    pub fn why_offline(&self) -> Option<&str> {
        self.failure.reason.get().map(String::as_str)
    }

    /// Refuses a leader's batches if the disk is full, or is degraded and far behind.
    pub fn admit(&self, bytes: usize) -> Result<(), ApiError> {
        self.journal_room.admit()?;
        self.space.admit(bytes)
    }

    /// The name of its disk in reports of latency.
    pub fn resource(&self) -> Resource {
        let kind = match self.failure.then {
            OnFailure::Stop(_) => ResourceKind::DataDir,
            OnFailure::Report(_) => ResourceKind::LogDir,
        };
        let path = self.path.display().to_string();
        Resource { kind, path }
    }

    pub fn is_online(&self) -> bool {
        self.why_offline().is_none()
    }

    /// The result of a change of its store. An error is a failure of the directory.
    pub fn checked<T>(&self, what: &str, result: Result<T, LogError>) -> Option<T> {
        let fail = |error| self.failure.set(format!("{what}: {}", error_chain(&error)));
        result.map_err(fail).ok()
    }
}
