//! The configuration of a broker.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_access::Policy;
use ottla_log::Disk;
use ottla_metadata::Endpoint;
use ottla_model::{IncarnationId, NodeId};
use ottla_shell::env::ObjectStore;
use ottla_shell::{Connection, Dialer};
use tokio::runtime::Handle;

use crate::identity::BrokerIdentity;
use crate::sizing::Machine;
use crate::traces::Traces;
use crate::{Caller, LoginPolicy};

/// A broker's settings, already checked.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    pub node_id: NodeId,
    pub disk: Arc<dyn Disk>,
    /// The broker's directory within the node's data directory.
    pub data_dir: PathBuf,
    /// The directories for replicas (`log.dirs`). If there are none, the data directory has them.
    pub log_dirs: Vec<PathBuf>,
    /// The only directory whose files mirrors may name.
    pub mirror_config_dir: PathBuf,
    /// `None` without tiered storage.
    pub object_store: Option<Arc<dyn ObjectStore>>,
    pub is_store_read_only: bool,
    /// The identity of the directory.
    pub identity: BrokerIdentity,
    /// Random for each run of the process.
    pub incarnation: IncarnationId,
    /// This broker's address for clients.
    pub client_endpoint: Endpoint,
    /// Its address for other nodes.
    pub internal_endpoint: Endpoint,
    pub rack: Option<String>,
    /// Sizes its threads and caches.
    pub machine: Machine,
    pub version: String,
    /// The roles of the process, for display.
    pub roles: Vec<String>,
    /// The controllers' addresses.
    pub controllers: KnownControllers,
    /// `CLUSTER_ID`; may be empty.
    pub configured_cluster_id: String,
    pub replica_lag_time_max: Duration,
    pub producer_expiration_ms: i64,
    /// How often retention runs.
    pub retention_check_interval: Duration,
    /// How often compaction looks for logs to compact.
    pub compaction_check_interval: Duration,
    /// The most bytes that compaction reads and writes per second.
    pub compaction_bytes_per_second: u64,
    /// The most bytes that compaction's table of keys takes.
    pub compaction_memory_bytes: usize,
    pub journal_file_bytes: u64,
    pub checkpoint_bytes: u64,
    /// The size from which appends stay in the journal's files; `None` if none do.
    pub extent_min_bytes: Option<usize>,
    /// The most segment files that are open at once.
    pub open_segments_max: usize,
    pub tail_cache_bytes: usize,
    /// With fewer free bytes on the disk than this, writes of producers are refused.
    pub disk_reserve_bytes: u64,
    /// Removed records are in no file after this time.
    pub erasure_deadline: Duration,
    /// How fast and how often the scrubber checks stored data for damage.
    pub scrub: ScrubPace,
    /// How long a controlled shutdown waits until this broker's leaders have moved.
    pub shutdown_timeout: Duration,
    /// Where the traces of requests go; `None` if there are none.
    pub traces: Option<Traces>,
    /// How this broker connects to other nodes.
    pub dialer: Dialer,
    /// What decides about access where no rule does.
    pub access: Policy,
    /// How clients authenticate at the client port.
    pub login: LoginPolicy,
    /// The further listeners for clients, by name.
    pub listeners: BTreeMap<String, ClientListener>,
    /// The settings of the cluster that the node's configuration has.
    pub static_configs: BTreeMap<String, String>,
    /// Kafka's settings that describe the listeners, the quorum and ACLs, for DescribeConfigs.
    pub described_listeners: Vec<(&'static str, String)>,
    pub log_filter: Option<Arc<dyn LogFilter>>,
    /// The program of schema workers; `None` to run their jobs on threads.
    pub schema_worker: Option<PathBuf>,
    pub certificates: CertificateExpiries,
}

/// When the certificates in use expire, in seconds since 1970, by their files.
pub type CertificateExpiries = tokio::sync::watch::Sender<BTreeMap<PathBuf, i64>>;

/// The controllers of the configuration, or those that its bootstrap servers have named.
pub type KnownControllers = tokio::sync::watch::Sender<BTreeMap<NodeId, Endpoint>>;

/// Where a broker's own tasks run.
#[derive(Debug, Clone)]
pub struct Runtimes {
    /// Heartbeats, changes of the ISR, and the connections to the controllers.
    pub control: Handle,
    /// Metadata, coordinators and timers.
    pub background: Handle,
    /// Replication, and the connections of Kafka's producers; at least one.
    pub shards: Vec<Handle>,
    /// The calls of the object store, if there is one.
    pub tiering: Option<Handle>,
}

/// A listener for clients.
#[derive(Debug, Clone)]
pub struct ClientListener {
    pub endpoint: Endpoint,
    pub login: LoginPolicy,
}

/// What the process logs, in the form `level,module=level`.
pub trait LogFilter: std::fmt::Debug + Send + Sync {
    fn get(&self) -> String;
    fn set(&self, filter: &str) -> Result<(), String>;
}

impl BrokerConfig {
    /// Whether users or ACLs in the metadata can refuse a client.
    pub fn is_secured(&self) -> bool {
        let mut logins = self
            .listeners
            .values()
            .map(|it| &it.login)
            .chain([&self.login]);
        self.access.enforces_acls() || logins.any(|it| it.is_required && it.checks_credentials)
    }

    /// The log directories, under the names that clients see.
    pub fn described_log_dirs(&self) -> Vec<PathBuf> {
        match self.log_dirs.is_empty() {
            true => vec![self.data_dir.join("log")],
            false => self.log_dirs.clone(),
        }
    }

    /// Whether one of `log_dirs` is the node's data directory.
    pub fn is_data_dir(&self, path: &Path) -> bool {
        self.data_dir.parent() == Some(path)
    }

    /// How the client of a connection authenticates.
    pub fn login_at(&self, connection: Option<&Connection>) -> &LoginPolicy {
        let name = connection.and_then(Connection::listener);
        let listener = name.and_then(|name| self.listeners.get(name));
        listener.map_or(&self.login, |it| &it.login)
    }

    pub fn login_of(&self, caller: &Caller) -> &LoginPolicy {
        self.login_at(caller.connection.as_ref())
    }
}

/// The rate and the interval of the scrubber.
#[derive(Debug, Clone, Copy)]
pub struct ScrubPace {
    /// The average number of bytes read in a second.
    pub bytes_per_second: u64,
    /// The minimum time between the starts of two rounds.
    pub interval: Duration,
}
