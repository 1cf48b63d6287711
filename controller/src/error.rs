//! Why a controller node cannot start, or cannot go on.

use std::path::PathBuf;

use ottla_log::LogError;
use ottla_metadata::LevelTooOld;
use ottla_model::{ClusterId, DirectoryId, NodeId};

/// The remedy for a damaged directory, where the node cannot join as a new voter by itself.
const RESTORE: &str = "restore it; if it is lost and the other controllers are a majority, move the \
     directory `controller` away, and they take this node in anew";

/// Why a controller node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("invalid controller configuration: {0}")]
    Config(String),
    #[error("could not {action} {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error(
        "{} belongs to node {found}{of_cluster}, but this is node {expected}; give each node a directory of its own", path.display()
    )]
    OtherNode {
        path: PathBuf,
        found: NodeId,
        /// ` of cluster …`, where it is known.
        of_cluster: String,
        expected: NodeId,
    },
    #[error("{} is corrupt: {what}; {RESTORE}", path.display())]
    Damaged { path: PathBuf, what: String },
    #[error("{} is missing although the directory holds a controller's data; {RESTORE}", path.display())]
    NoIdentity {
        path: PathBuf,
        /// Whether it is a log or snapshots that the directory holds.
        lost_state: bool,
    },
    #[error("{} has format {found}, but this build reads {known}; start the build that wrote it", path.display())]
    OtherFormat {
        path: PathBuf,
        found: u32,
        known: u32,
    },
    #[error("{} is in use by another process; stop that one, or give this node a directory of its own", path.display())]
    InUse { path: PathBuf },
    #[error("cannot open the Raft log")]
    Log(#[source] LogError),
    #[error("cannot start Raft: {0}")]
    Consensus(String),
}

impl StartError {
    /// Whether stored data is missing or damaged.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            StartError::Damaged { .. }
                | StartError::NoIdentity {
                    lost_state: true,
                    ..
                }
                | StartError::Log(LogError::Corrupt { .. })
        )
    }
}

/// Why a running controller node must stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FatalError {
    #[error(
        "controller {node} of cluster {cluster} is registered with directory {registered}, which replaced this one ({ours}); start the node with that directory, or move `controller` in its data_dir away, so that it joins as a new voter"
    )]
    ReplacedDirectory {
        node: NodeId,
        cluster: String,
        registered: DirectoryId,
        ours: DirectoryId,
    },
    #[error(
        "this node's directory belongs to cluster {ours}, but other configured controllers belong to cluster {theirs}; start this node with its own directory, or with an empty directory to join the others, or configure the controllers of its cluster"
    )]
    ForeignCluster { ours: ClusterId, theirs: String },
    #[error(
        "the cluster is at feature level {level}, but this version knows none above {known}; install a later version"
    )]
    UnknownLevel { level: u16, known: u16 },
    #[error("node {node} runs an earlier version: {reason}")]
    OldLevel { node: NodeId, reason: LevelTooOld },
    #[error("Raft has stopped: {0}")]
    Consensus(String),
}
