//! The configuration of a controller node.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_controller_core::ControllerConfig;
use ottla_controller_core::bootstrap::Bootstrap;
use ottla_controller_core::raft::TimeoutConfig;
use ottla_log::{Disk, RealDisk};
use ottla_metadata::Endpoint;
use ottla_model::NodeId;
use ottla_shell::Dialer;

use crate::error::StartError;

/// The usual size of one file of the consensus log.
pub const LOG_FILE_BYTES: u64 = 32 * 1024 * 1024;

/// One of the configured controllers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    pub node_id: NodeId,
    /// Where its internal port is reached.
    pub internal_endpoint: Endpoint,
}

/// Settings of the consensus.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumConfig {
    /// Every controller of the cluster, this one included. The same on each of them.
    pub voters: Vec<Voter>,
    pub bootstrap: Bootstrap,
    /// The other controllers hold an election when they hear no heartbeat for the lease plus an
    /// election timeout. A closed connection is detected at once and waits for neither.
    pub timeouts: TimeoutConfig,
    /// How long an empty directory must answer for a controller before it replaces the registered
    /// directory. A disk may be mounted late after a boot.
    pub lost_after: Duration,
    /// A snapshot is made after so many entries.
    pub snapshot_entries: u64,
    /// A snapshot is made after so many bytes of entries.
    pub snapshot_bytes: u64,
    /// The size of one file of the consensus log, in bytes.
    pub log_file_bytes: u64,
}

impl QuorumConfig {
    /// Whether the other controllers are a majority, so that they can replace this one's directory.
    pub fn can_lose_one(&self) -> bool {
        self.voters.len().max(self.bootstrap.servers.len()) > 2
    }

    /// The usual timings, for these controllers.
    pub fn new(voters: Vec<Voter>) -> QuorumConfig {
        QuorumConfig {
            voters,
            timeouts: TimeoutConfig::default(),
            bootstrap: Bootstrap::default(),
            lost_after: Duration::from_secs(10),
            snapshot_entries: 10_000,
            snapshot_bytes: 64 * 1024 * 1024,
            log_file_bytes: LOG_FILE_BYTES,
        }
    }
}

/// Settings of a controller node.
#[derive(Debug, Clone)]
pub struct ControllerNodeConfig {
    pub node_id: NodeId,
    pub disk: Arc<dyn Disk>,
    /// The node's data directory; the controller's part lies in `controller` below it.
    pub data_dir: PathBuf,
    pub quorum: QuorumConfig,
    pub controller: ControllerConfig,
    /// The interval of the brokers' heartbeats.
    pub beat_interval: Duration,
    /// How long a probe of a broker whose stream closed waits for an answer.
    pub probe_timeout: Duration,
    /// The size of the recent metadata log that is kept in memory for watchers, in bytes.
    pub watch_bytes: usize,
    /// How long a watcher may accept no message before it is disconnected.
    pub watch_stall: Duration,
    /// How far back history is kept.
    pub history_retention: Duration,
    /// The version of the software.
    pub version: String,
    /// How this node connects to others.
    pub dialer: Dialer,
}

impl ControllerNodeConfig {
    /// The usual settings.
    pub fn new(
        node_id: NodeId,
        data_dir: PathBuf,
        voters: Vec<Voter>,
        version: String,
    ) -> ControllerNodeConfig {
        ControllerNodeConfig {
            node_id,
            disk: Arc::new(RealDisk),
            data_dir,
            quorum: QuorumConfig::new(voters),
            controller: ControllerConfig::default(),
            beat_interval: Duration::from_millis(500),
            probe_timeout: Duration::from_millis(300),
            watch_bytes: 16 * 1024 * 1024,
            watch_stall: Duration::from_secs(10),
            history_retention: Duration::from_secs(7 * 24 * 3600),
            version,
            dialer: Dialer::default(),
        }
    }

    /// Where this node's internal port is reached.
    ///
    /// # Errors
    /// [`StartError::Config`] if this node is not among the voters, a voter is named twice, or
    /// the timings do not fit together.
    pub fn validate(&self) -> Result<Endpoint, StartError> {
        let quorum = &self.quorum;
        let mut ids: Vec<_> = quorum.voters.iter().map(|voter| voter.node_id).collect();
        ids.sort_unstable();
        if let Some(twice) = ids.windows(2).find(|pair| pair[0] == pair[1]) {
            let text = format!("controller {} is listed twice", twice[0]);
            return Err(StartError::Config(text));
        }
        if let Some(negative) = ids.iter().find(|id| id.0 < 0) {
            let text = format!("controller {negative} has a negative id");
            return Err(StartError::Config(text));
        }
        let timeouts = &quorum.timeouts;
        if timeouts.heartbeat_interval * 2 > timeouts.election_timeout_min
            || timeouts.election_timeout_min >= timeouts.election_timeout_max
        {
            return Err(StartError::Config(format!(
                "the heartbeat interval ({:?}) must be at most half of the shortest election timeout ({:?}), and that below the longest ({:?})",
                timeouts.heartbeat_interval,
                timeouts.election_timeout_min,
                timeouts.election_timeout_max
            )));
        }
        let own = quorum.voters.iter().find(|v| v.node_id == self.node_id);
        own.map(|voter| voter.internal_endpoint.clone())
            .ok_or_else(|| {
                let id = self.node_id;
                StartError::Config(format!("node {id} is not among the controllers {ids:?}"))
            })
    }
}
