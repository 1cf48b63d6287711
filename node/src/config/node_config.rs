//! The checked configuration of a node, in the types that the node uses.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use ottla_access::Policy;
use ottla_model::NodeId;
use ottla_tls::{Files, PrincipalMapping};
use tonic::metadata::{AsciiMetadataKey, AsciiMetadataValue};

use super::endpoint::Endpoint;
use super::file::{ClientTlsMode, ConsoleSection, SecurityMode, TokensSection};
use super::kafka::FromKafka;
use super::listener::Listener;

/// A checked configuration. Made only by the functions of [`NodeConfig`].
#[derive(Debug, Clone, PartialEq)]
pub struct NodeConfig {
    pub id: NodeId,
    pub roles: Roles,
    pub data_dir: PathBuf,
    pub rack: Option<String>,
    pub machine: ottla_broker::Machine,
    pub listen: Listen,
    pub advertise: Advertise,
    /// The listeners for clients. The first is the client port.
    pub listeners: Vec<Listener>,
    /// Settings of the cluster, which count where none is set.
    pub cluster: BTreeMap<String, String>,
    /// Every voter of the quorum, in ascending order of id.
    pub controllers: Vec<Voter>,
    pub controller: ControllerSettings,
    pub broker: BrokerSettings,
    pub log: LogSettings,
    pub limits: Limits,
    pub console: ConsoleSection,
    /// The file of certificate revocation lists.
    pub crl: Option<PathBuf>,
    pub allows_drills: bool,
    pub mirror_config_dir: Option<PathBuf>,
    pub tiered_storage: Option<super::TieredStorageSection>,
    pub traces: TraceSettings,
    /// `None` if everybody may do everything.
    pub security: Option<SecuritySettings>,
    /// `None` unless the configuration is Kafka's.
    pub kafka: Option<FromKafka>,
}

/// The roles of a node; at least one is true.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roles {
    pub controller: bool,
    pub broker: bool,
}

impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.controller, self.broker) {
            (true, true) => "controller,broker",
            (true, false) => "controller",
            (false, _) => "broker",
        })
    }
}

/// The addresses that the node listens on. `client` is used by brokers only.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listen {
    pub client: SocketAddr,
    pub internal: SocketAddr,
}

/// The addresses at which others reach the node. `client` is used by brokers only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advertise {
    pub client: Endpoint,
    pub internal: Endpoint,
}

/// A controller of the quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    pub id: NodeId,
    /// Its internal address.
    pub address: Endpoint,
}

/// The quorum's timing; see `[controller]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerSettings {
    pub heartbeat: Duration,
    pub election_timeout: RangeInclusive<Duration>,
    /// Whether measured round trips and syncs are added to the election timeout.
    pub has_adaptive_timeouts: bool,
    pub session_timeout: Duration,
    pub snapshot_interval_entries: u64,
    /// The size of one file of the Raft log. Only a program that embeds the node can change it.
    pub log_file_bytes: u64,
    /// The feature level of a new cluster. Only a program that embeds the node can change it.
    pub initial_level: u16,
}

/// A broker's timing and threads; see `[broker]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerSettings {
    pub beat_interval: Duration,
    pub replica_lag_time_max: Duration,
    pub threads: usize,
    pub producer_expiration: Duration,
    pub retention_check_interval: Duration,
    pub compaction_check_interval: Duration,
}

/// Sizes of the journal and the cache; see `[log]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSettings {
    /// Empty if the data directory has all replicas.
    pub dirs: Vec<PathBuf>,
    pub journal_file_bytes: u64,
    pub checkpoint_bytes: u64,
    /// 0 if no append becomes an extent.
    pub extent_min_bytes: u64,
    pub tail_cache_bytes: u64,
    pub disk_reserve_bytes: u64,
    pub erasure_deadline: Duration,
    pub scrub_bytes_per_second: u64,
    pub scrub_interval: Duration,
    pub compaction_bytes_per_second: u64,
    pub compaction_memory_bytes: u64,
}

/// Limits for clients; see `[limits]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    pub connections: usize,
    pub streams_per_connection: u32,
    pub sasl_max_receive_bytes: usize,
}

/// Encryption, identities and permissions; see `[security]`.
#[derive(Debug, Clone, PartialEq)]
pub struct SecuritySettings {
    pub mode: SecurityMode,
    /// The files for connections between nodes.
    pub nodes: Files,
    /// The files for connections of clients.
    pub clients: Files,
    pub client_certificate_ca: Option<PathBuf>,
    pub client_tls: ClientTlsMode,
    pub principal_mapping: Option<PrincipalMapping>,
    pub anonymous_clients: bool,
    pub policy: Policy,
    pub tokens: Option<TokensSection>,
}

/// Where traces go, and how many; see `[traces]`.
#[derive(Debug, Clone, PartialEq)]
pub struct TraceSettings {
    pub endpoint: Option<Endpoint>,
    pub sample_ratio: f64,
    pub tls: Option<Files>,
    pub headers: Vec<(AsciiMetadataKey, AsciiMetadataValue)>,
}

impl NodeConfig {
    /// Names a setting that has a client port in place of an internal port. Other nodes cannot
    /// connect there.
    pub fn client_port_warning(&self) -> Option<String> {
        let advertised = &self.advertise.internal;
        if self.roles.broker && self.listeners.iter().any(|it| it.advertise == *advertised) {
            return Some(format!(
                "advertise.internal is {advertised}, which is also this node's address for \
                 clients; name the internal port (listen.internal is {})",
                self.listen.internal
            ));
        }
        let internal = [self.listen.internal.port(), self.advertise.internal.port()];
        let is_client_port = |voter: &&Voter| {
            let port = voter.address.port();
            self.listeners.iter().any(|it| {
                let ports = [it.listen.port(), it.advertise.port()];
                let is_own = voter.id == self.id && ports.contains(&port);
                (is_own || voter.address == it.advertise) && !internal.contains(&port)
            })
        };
        let voter = self.controllers.iter().find(is_client_port);
        let Voter { id, address } = voter.filter(|_| self.roles.broker)?;
        Some(format!(
            "[[controllers]] names controller {id} at {address}, which is this node's client port; \
             name the internal port of each controller (here {})",
            self.advertise.internal
        ))
    }
}
