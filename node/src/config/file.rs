//! The keys of the configuration file. Each key's comment is its reference.

use std::path::PathBuf;

use ottla_model::limits;
use serde::{Deserialize, Serialize};

use super::listener::ListenerEntry;

/// The whole file. Unknown keys are refused, because a misspelt key would silently keep its
/// default.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConfigFile {
    pub node: NodeSection,
    #[serde(default)]
    pub listen: ListenSection,
    #[serde(default)]
    pub advertise: AdvertiseSection,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<ListenerEntry>,
    /// Settings of the cluster, which count where none is set.
    #[serde(default, skip_serializing_if = "toml::Table::is_empty")]
    pub cluster: toml::Table,
    /// Every controller of the cluster, the same list on every node, brokers included.
    #[serde(default)]
    pub controllers: Vec<ControllerEntry>,
    #[serde(default)]
    pub controller: ControllerSection,
    #[serde(default)]
    pub broker: BrokerSection,
    #[serde(default)]
    pub log: LogSection,
    #[serde(default)]
    pub limits: LimitsSection,
    #[serde(default)]
    pub console: ConsoleSection,
    /// Left out by default, so that earlier versions read the files of `ottla dev`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drills: Option<DrillsSection>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsSection>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirrors: Option<MirrorsSection>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiered_storage: Option<TieredStorageSection>,
    #[serde(default)]
    pub traces: TracesSection,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security: Option<SecuritySection>,
}

/// `[node]`: the identity of this node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSection {
    /// The node's number, from 0; no other node of the cluster may have it, whatever its role.
    pub id: i32,
    /// The node's roles: `controller`, `broker`, or both (the default).
    #[serde(default = "both_roles")]
    pub roles: Vec<RoleName>,
    /// The directory in which the node keeps all its data. Required, here or as `--data-dir`. A
    /// relative path is relative to the directory of this file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<PathBuf>,
    /// The rack or zone of the machine; replicas of a partition are spread over racks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// The cores for which threads and caches are sized. By default those that the process may use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cores: Option<usize>,
    /// The memory for which caches are sized, in bytes. By default what the process may use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

/// A role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RoleName {
    Controller,
    Broker,
}

fn both_roles() -> Vec<RoleName> {
    vec![RoleName::Controller, RoleName::Broker]
}

/// `[listen]`: the addresses this node accepts connections on, as `IP:port`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ListenSection {
    /// For clients. Used by brokers only.
    pub client: String,
    /// For the other nodes of the cluster; closed to clients by a firewall if need be.
    pub internal: String,
}

impl Default for ListenSection {
    fn default() -> ListenSection {
        ListenSection {
            client: "0.0.0.0:9092".to_owned(),
            internal: "0.0.0.0:9093".to_owned(),
        }
    }
}

/// `[advertise]`: the addresses, as `host:port`, that others are told to reach this node at. By
/// default what it listens on, unless that is every address (`0.0.0.0`, `[::]`).
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AdvertiseSection {
    /// Told to clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// Told to the other nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub internal: Option<String>,
}

/// `[[controllers]]`: one voter of the quorum.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ControllerEntry {
    /// The controller's `node.id`.
    pub id: i32,
    /// Its internal address as the other nodes reach it, `host:port`.
    pub address: String,
}

/// `[controller]`: the quorum. Give every controller the same values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ControllerSection {
    /// How often the active controller sends heartbeats to the others, in milliseconds.
    pub heartbeat_ms: u64,
    /// How long a controller waits for a heartbeat before it starts an election: a random time
    /// between these two, in milliseconds. The second is also the length of the leader's lease.
    /// If it is not set, they are 400 and 600, plus two round trips and two syncs as measured.
    pub election_timeout_ms: Option<[u64; 2]>,
    /// How long a broker counts as alive without a heartbeat while its connection stays open, in
    /// milliseconds.
    pub session_timeout_ms: u64,
    /// After how many new entries of the Raft log a snapshot is taken and the log truncated.
    pub snapshot_interval_entries: u64,
}

impl Default for ControllerSection {
    fn default() -> ControllerSection {
        ControllerSection {
            heartbeat_ms: 100,
            election_timeout_ms: None,
            session_timeout_ms: 3_000,
            snapshot_interval_entries: 50_000,
        }
    }
}

/// `[broker]`: partitions and their replication.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BrokerSection {
    /// How often the broker sends a heartbeat to the active controller, in milliseconds.
    pub beat_interval_ms: u64,
    /// How long a follower may lag before it is removed from the in-sync replicas, in milliseconds
    /// (Kafka's `replica.lag.time.max.ms`).
    pub replica_lag_time_max_ms: u64,
    /// How many threads serve clients; each accepts its share of the connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub threads: Option<usize>,
    /// How long a partition keeps the state of an idempotent producer that writes nothing, in
    /// milliseconds (Kafka's `producer.id.expiration.ms`).
    pub producer_expiration_ms: u64,
    /// How often the broker looks for segments to delete, in milliseconds (Kafka's
    /// `log.retention.check.interval.ms`).
    pub retention_check_interval_ms: u64,
    /// How often the broker looks for partitions to compact, in milliseconds (Kafka's
    /// `log.cleaner.backoff.ms`).
    pub compaction_check_interval_ms: u64,
}

impl Default for BrokerSection {
    fn default() -> BrokerSection {
        BrokerSection {
            beat_interval_ms: 500,
            replica_lag_time_max_ms: 10_000,
            threads: None,
            producer_expiration_ms: 86_400_000,
            retention_check_interval_ms: 300_000,
            compaction_check_interval_ms: 15_000,
        }
    }
}

/// `[log]`: the journal, caches, and background work on the log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogSection {
    /// The directories for replicas, each on a disk of its own. By default `node.data_dir`.
    /// Relative paths are relative to the directory of this file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dirs: Option<Vec<PathBuf>>,
    /// The size of each preallocated journal file, in bytes.
    pub journal_file_bytes: u64,
    /// How many bytes the journal may grow by before a checkpoint syncs the segments and frees its
    /// files. If few segments were written, a checkpoint starts at half of it. If the disk is too
    /// slow, the journal grows to eight times this size, and appends then wait. A larger value
    /// means fewer syncs and a longer recovery.
    pub checkpoint_bytes: u64,
    /// Appends of at least this size to one partition are written once, and stay in the journal's
    /// files. A read from the disk then takes a request for each of them. With 0, all appends are
    /// copied into their segments, as spinning disks need it.
    pub extent_min_bytes: u64,
    /// The memory for the newest batches, from which consumers and followers read, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tail_cache_bytes: Option<u64>,
    /// With less free space than this on the file system, in bytes, the broker refuses writes, so
    /// that retention, deletion and metadata still work. Should be at least two journal files and
    /// 128 MiB.
    pub disk_reserve_bytes: u64,
    /// Records that retention, compaction, a trim or a deletion has removed are in no file after
    /// this time, in milliseconds. A shorter time makes the broker copy more of the other records.
    pub erasure_deadline_ms: u64,
    /// How many bytes per second the scrubber reads to find damaged data.
    pub scrub_bytes_per_second: u64,
    /// How often the scrubber starts to read all data, in milliseconds. A pass that takes longer is
    /// finished first.
    pub scrub_interval_ms: u64,
    /// How many bytes per second compaction reads and writes at most, so that it does not slow down
    /// producers (Kafka's `log.cleaner.io.max.bytes.per.second`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compaction_bytes_per_second: Option<u64>,
    /// The memory for compaction's table of keys, in bytes; each key takes 24. If the keys of a
    /// partition do not fit, it takes several passes (Kafka's `log.cleaner.dedupe.buffer.size`).
    pub compaction_memory_bytes: u64,
}

impl Default for LogSection {
    fn default() -> LogSection {
        LogSection {
            dirs: None,
            journal_file_bytes: 64 << 20,
            checkpoint_bytes: 256 << 20,
            extent_min_bytes: 4 << 10,
            tail_cache_bytes: None,
            disk_reserve_bytes: 512 << 20,
            erasure_deadline_ms: 3_600_000,
            scrub_bytes_per_second: 4 << 20,
            scrub_interval_ms: 86_400_000,
            compaction_bytes_per_second: None,
            compaction_memory_bytes: 16 << 20,
        }
    }
}

/// `[limits]`: limits for the connections of clients.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsSection {
    /// The most connections on the client port. A low limit of open files reduces it.
    pub connections: usize,
    /// The most concurrent calls on one connection.
    pub streams_per_connection: u32,
    /// The largest Kafka request of a client that has yet to authenticate, in bytes (Kafka's
    /// `sasl.server.max.receive.size`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sasl_max_receive_bytes: Option<usize>,
}

impl Default for LimitsSection {
    fn default() -> LimitsSection {
        LimitsSection {
            connections: limits::CONNECTIONS_MAX,
            streams_per_connection: limits::STREAMS_PER_CONNECTION_MAX,
            sasl_max_receive_bytes: None,
        }
    }
}

/// `[console]`: the console of a broker, at its client port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ConsoleSection {
    /// Whether the broker serves the console. Health and metrics are served in any case.
    pub enabled: bool,
    /// Public names under which browsers reach this node, such as that of a proxy.
    pub hosts: Vec<String>,
    /// The name that the console shows for the cluster, instead of its id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_name: Option<String>,
    /// A path under which the console is served, too, such as `/ottla`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base_path: Option<String>,
    /// The directory of the cluster of `ottla dev` that this node belongs to. It allows the console
    /// to kill the cluster's nodes, for drills. A relative path is relative to the directory of
    /// this file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drills: Option<PathBuf>,
}

impl Default for ConsoleSection {
    fn default() -> ConsoleSection {
        ConsoleSection {
            enabled: true,
            hosts: Vec::new(),
            cluster_name: None,
            base_path: None,
            drills: None,
        }
    }
}

/// `[tls]`: what holds for all ports with TLS.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TlsSection {
    /// A file of certificate revocation lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crl: Option<PathBuf>,
}

/// `[drills]`: drills on the running cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DrillsSection {
    /// Whether a user with Alter on the cluster may have this node crash or go silent.
    pub enabled: bool,
}

/// `[mirrors]`: how this broker reaches the sources of mirrors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MirrorsSection {
    /// The only directory whose `client.properties` a mirror may name. A relative path is relative
    /// to the directory of this file.
    pub config_dir: PathBuf,
}

/// `[tiered_storage]`: the object store, which is the same for all brokers. Relative paths are
/// relative to the directory of this file.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TieredStorageSection {
    /// `s3://`, `gs://` or `az://` with a bucket and a prefix, or `file://` with a directory.
    pub url: String,
    /// A file with the store's endpoint, region and credentials, over the environment's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub options_file: Option<PathBuf>,
    /// Whether credentials may come from the cloud's instance metadata service.
    #[serde(default)]
    pub instance_metadata: bool,
    /// Whether the broker only reads from the store, as in a cluster that tries out a backup.
    #[serde(default)]
    pub read_only: bool,
}

impl TieredStorageSection {
    pub fn directory(&self) -> Option<&str> {
        self.url.strip_prefix("file://").filter(|it| !it.is_empty())
    }
}

/// `[traces]`: the traces of requests, which a broker sends to an OpenTelemetry collector.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TracesSection {
    /// The collector, `host:port`, or `https://host:port` for TLS. It must accept OTLP over gRPC.
    /// Without one there are no traces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The part of the requests that is traced, from 0 to 1, among those whose client does not say
    /// whether they are.
    pub sample_ratio: f64,
    /// The CA of the collector's certificate. By default the CAs of the operating system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// A client certificate for the collector (mTLS).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
    /// The private key of `certificate`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
    /// Headers of each export, as `name=value`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headers: Option<Vec<String>>,
}

impl Default for TracesSection {
    fn default() -> TracesSection {
        TracesSection {
            endpoint: None,
            sample_ratio: 0.01,
            ca: None,
            certificate: None,
            key: None,
            headers: None,
        }
    }
}

/// `[security]`: encryption, identities and permissions. Without this section, everybody who
/// reaches a port may do everything. Relative paths are relative to the directory of this file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SecuritySection {
    /// `closed`, or `transition` while a running cluster is closed: connections may be encrypted,
    /// nobody has to authenticate, and what the rules deny is logged and allowed.
    #[serde(default)]
    pub mode: SecurityMode,
    /// The node's certificate in PEM form, followed by those that lead to its authority. Other
    /// nodes know it by the URI `ottla:node:ID` among its alternative names.
    pub certificate: PathBuf,
    /// The private key of the certificate, in PEM form.
    pub key: PathBuf,
    /// The certificates of the authorities that this node trusts, in PEM form.
    pub authorities: PathBuf,
    /// The certificate for clients, if it is another than that for nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<PathBuf>,
    /// The private key of `client_certificate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_key: Option<PathBuf>,
    /// The CA of `client_certificate`, for the console's calls to brokers. It vouches for no user
    /// and no node. By default the CAs of the operating system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificate_ca: Option<PathBuf>,
    /// Whether clients encrypt their connections: `required`, `allowed`, or `refused` behind a
    /// proxy that does it. By default `required`, and in a transition `allowed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_tls: Option<ClientTlsMode>,
    /// How the subject of a client's certificate becomes a user (Kafka's
    /// `ssl.principal.mapping.rules`). By default the user is the common name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal_mapping_rules: Option<String>,
    /// The users who may do everything, as `User:NAME`.
    #[serde(default = "admin")]
    pub super_users: Vec<String>,
    /// Whether clients may stay anonymous. The rules decide what `User:ANONYMOUS` may do.
    #[serde(default)]
    pub anonymous_clients: bool,
    /// Whether everybody may use a resource that no rule is about (Kafka's
    /// `allow.everyone.if.no.acl.found`).
    #[serde(default)]
    pub open_without_rules: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tokens: Option<TokensSection>,
}

impl SecuritySection {
    /// A closed node with these files, and defaults for all other keys.
    pub fn new(certificate: PathBuf, key: PathBuf, authorities: PathBuf) -> SecuritySection {
        SecuritySection {
            mode: SecurityMode::default(),
            certificate,
            key,
            authorities,
            client_certificate: None,
            client_key: None,
            client_certificate_ca: None,
            client_tls: None,
            principal_mapping_rules: None,
            super_users: admin(),
            anonymous_clients: false,
            open_without_rules: false,
            tokens: None,
        }
    }
}

fn admin() -> Vec<String> {
    vec!["User:admin".to_owned()]
}

/// Whether a node insists on its rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SecurityMode {
    #[default]
    Closed,
    Transition,
}

/// Whether clients encrypt their connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientTlsMode {
    Required,
    Allowed,
    Refused,
}

/// `[security.tokens]`: the tokens (JWT) with which clients may authenticate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokensSection {
    /// A file with the issuer's public keys (JWKS), or the `https://` address where they are.
    pub keys: String,
    /// The issuer that tokens must name.
    pub issuer: String,
    /// Tokens must be for one of these audiences. With an empty list, any or none will do.
    pub audiences: Vec<String>,
    /// The claim with the user's name.
    #[serde(default = "subject")]
    pub user_claim: String,
}

fn subject() -> String {
    "sub".to_owned()
}

impl ConfigFile {
    /// The file of this node, with defaults for all other keys.
    pub fn for_node(node: NodeSection) -> ConfigFile {
        ConfigFile {
            node,
            listen: ListenSection::default(),
            advertise: AdvertiseSection::default(),
            listeners: Vec::new(),
            cluster: toml::Table::new(),
            controllers: Vec::new(),
            controller: ControllerSection::default(),
            broker: BrokerSection::default(),
            log: LogSection::default(),
            limits: LimitsSection::default(),
            console: ConsoleSection::default(),
            mirrors: None,
            tiered_storage: None,
            tls: None,
            drills: None,
            traces: TracesSection::default(),
            security: None,
        }
    }
}
