//! A running node: its data directory, ports and threads, and the broker and the controller that
//! use them. The only file that knows the parts of both.

mod certificates;
pub mod directory;
mod faults;
mod files;
mod inspector;
mod latency;
mod links;
mod listeners;
mod object_store;
mod ports;
mod quorum;
mod refusal;
mod security;
mod site;
mod threads;
mod tokens;
mod traces;

use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use ottla_broker::identity::BrokerIdentity;
use ottla_broker::traces::Traces;
use ottla_broker::{BrokerConfig, BrokerNode, ClientListener, Runtimes, ScrubPace};
use ottla_controller::{ControllerNode, ControllerNodeConfig, FatalError, Voter};

use ottla_metadata::Endpoint;
use ottla_model::IncarnationId;
use ottla_model::admin::CreateTopic;
use ottla_model::error::ApiError;
use ottla_shell::env::{self, Acceptor, Detached, Env};
use ottla_shell::listener::PortPurpose;
use ottla_shell::metrics::Metrics;
use ottla_shell::tasks::{Supervisor, Task};
use ottla_shell::told;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::NodeConfig;
use crate::hooks::Hooks;
use directory::DirectoryLock;
use faults::Faults;
use files::OpenFiles;
pub use inspector::Inspector;
pub use listeners::described as described_listeners;
use ports::{bind, bind_clients, internal_purpose};
use quorum::QuorumClient;
use refusal::{Refusal, patiently};
use security::Security;
use threads::Threads;
use traces::{TraceSender, collector_tls};

/// Why a node could not start, in one line: the file, key or address that caused it, and the
/// remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NodeError(pub(crate) String);

/// The state of a running node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeState {
    Starting,
    Serving,
    Stopping,
}

/// How a node stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Departure {
    /// The other nodes keep running, so leadership moves to them first.
    FromTheCluster,
    /// The whole cluster stops, so no leadership moves.
    WithTheCluster,
}

/// A running node.
pub struct Node {
    /// Dropped first: the tasks that end with the other fields have not failed.
    running: Running,
    controller: Option<ControllerNode>,
    broker: Option<Arc<BrokerNode>>,
    quorum: Arc<QuorumClient>,
    stop: watch::Sender<bool>,
    threads: Threads,
    traces: Option<TraceSender>,
    files: OpenFiles,
    metrics: Metrics,
    hooks: Hooks,
    env: Arc<Env>,
    /// Held as long as the node runs. Only a native disk needs them.
    locks: Vec<DirectoryLock>,
}

/// While it exists, the end of a lasting task is a failure of the node.
struct Running(Arc<Supervisor>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.expect_stop();
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("state", &self.state())
            .finish_non_exhaustive()
    }
}

/// A port that is bound but not yet served.
struct Port {
    listener: Detached<dyn Acceptor>,
    purpose: PortPurpose,
}

impl Node {
    /// Starts a node. Its ports are open when this returns, but it may still recover its logs.
    pub async fn start(config: NodeConfig, hooks: Hooks) -> Result<Node, NodeError> {
        Node::start_in(Env::system(), config, hooks).await
    }

    /// Like [`Node::start`], with another disk, clock, network, randomness or spawner. Files that
    /// the configuration names, such as certificates, are read from the operating system.
    pub fn start_in(
        mut env: Env,
        config: NodeConfig,
        hooks: Hooks,
    ) -> BoxFuture<'static, Result<Node, NodeError>> {
        Box::pin(async move {
            if env.object_store.is_none() {
                env.object_store = object_store::open(&config)?;
            }
            env.supervisor = Arc::default();
            let faults = Faults::install(&mut env, &config, &hooks);
            let env = Arc::new(env);
            env.scope(Node::assemble(Arc::clone(&env), config, hooks, faults))
                .await
        })
    }

    async fn assemble(
        env: Arc<Env>,
        config: NodeConfig,
        hooks: Hooks,
        faults: Faults,
    ) -> Result<Node, NodeError> {
        let files = files::divide_open_files(config.limits.connections).map_err(NodeError)?;
        let locks = match env.disk.is_native() {
            true => patiently(|| DirectoryLock::take_all(&config)).await,
            false => Ok(Vec::new()),
        };
        let locks = locks.map_err(NodeError)?;
        let security = Arc::new(Security::load(&config).map_err(NodeError)?);
        let listen = config.listen;
        let internal = || bind(&env, listen.internal, "listen.internal", internal_purpose());
        let internal = patiently(internal).await.map_err(NodeError)?;
        let clients = bind_clients(&env, &config, &security).await?;
        let internal = security.of_nodes(internal);
        let stop = watch::channel(false).0;
        let threads = Threads::start(&config, env.object_store.is_some())?;
        Task::finite("certificate-reload", Arc::clone(&security).follow_files())
            .start_on(&threads.http);
        Task::finite("jwks-refresh", Arc::clone(&security).follow_issuer()).start_on(&threads.http);
        let mut node = Node {
            running: Running(Arc::clone(&env.supervisor)),
            controller: None,
            broker: None,
            quorum: Arc::new(QuorumClient::new(&config, &security.dialer)),
            stop,
            threads,
            traces: None,
            files,
            metrics: Metrics::new(),
            hooks,
            env,
            locks,
        };
        if let Some(runtimes) = node.threads.broker.clone() {
            let (traces, sender) = TraceSender::start(&config).map_err(NodeError)?.unzip();
            node.traces = sender;
            let broker = node.start_broker(&config, &security, traces, runtimes)?;
            node.broker = Some(Arc::new(broker));
        }
        if config.roles.controller {
            let controller = node.start_controller(&config, &security).await?;
            node.check_clusters(&controller, &config)?;
            node.quorum.controller.get_or_init(|| controller.status());
            node.controller = Some(controller);
        }
        if let (Some(cluster), Some(broker)) = (&config.console.drills, &node.broker)
            && let Some(follow) = node.hooks.follow_full_disk
        {
            let (broker, id) = (Arc::clone(broker), config.id.0);
            let tell = move |is_full| broker.drill_full_disk(is_full);
            let following = follow(cluster.clone(), id, Box::new(tell));
            Task::lasting("full-disk-drill", following).start_on(&node.threads.http);
        }
        let state: Arc<dyn ottla_http::Node> = Arc::new(site::NodeState::new(&node, &security));
        let site = Arc::new(site::of_node(Arc::clone(&state), &config));
        let internal = node.with_http(internal, site);
        node.serve_internal(internal, faults, &security);
        node.serve_exporter(&state, &config);
        node.serve_clients(clients, &state, &config);
        certificates::export(&node.metrics, security.expiries.clone());
        latency::start(&node, &config, &security);
        security.warn();
        (config.client_port_warning()).inspect(|warning| tracing::warn!("{warning}"));
        Ok(node)
    }

    fn fatal(&self) -> impl Fn(String) + Send + Sync + 'static {
        let supervisor = Arc::clone(&self.env.supervisor);
        move |reason| supervisor.fail(reason)
    }

    fn start_broker(
        &self,
        config: &NodeConfig,
        security: &Security,
        traces: Option<Traces>,
        runtimes: Runtimes,
    ) -> Result<BrokerNode, NodeError> {
        let dir = config.data_dir.join("broker");
        let identity = BrokerIdentity::open(&*self.env.disk, &dir, config.id, env::random())
            .map_err(|error| NodeError(told(&error)))?;
        let further = config.listeners.iter().zip(&security.listeners).skip(1);
        let further = further.map(|(it, own)| {
            let (endpoint, login) = (endpoint(&it.advertise), own.login.clone());
            (it.name.clone(), ClientListener { endpoint, login })
        });
        let given = config.kafka.as_ref().map(|it| it.described.clone());
        let broker = BrokerConfig {
            node_id: config.id,
            disk: Arc::clone(&self.env.disk),
            data_dir: dir,
            log_dirs: directory::log_dirs(config),
            mirror_config_dir: config.mirror_config_dir(),
            object_store: self.env.object_store.clone(),
            is_store_read_only: config.tiered_storage.iter().any(|it| it.read_only),
            identity,
            incarnation: IncarnationId::from_random(env::random()),
            client_endpoint: endpoint(&config.advertise.client),
            internal_endpoint: endpoint(&config.advertise.internal),
            rack: config.rack.clone(),
            machine: config.machine,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            roles: config
                .roles
                .to_string()
                .split(',')
                .map(str::to_owned)
                .collect(),
            controllers: self.quorum.known.clone(),
            configured_cluster_id: self.quorum.bootstrap.cluster_id.clone(),
            replica_lag_time_max: config.broker.replica_lag_time_max,
            producer_expiration_ms: millis(config.broker.producer_expiration),
            retention_check_interval: config.broker.retention_check_interval,
            compaction_check_interval: config.broker.compaction_check_interval,
            compaction_bytes_per_second: config.log.compaction_bytes_per_second,
            compaction_memory_bytes: usize::try_from(config.log.compaction_memory_bytes)
                .unwrap_or(usize::MAX),
            journal_file_bytes: config.log.journal_file_bytes,
            checkpoint_bytes: config.log.checkpoint_bytes,
            extent_min_bytes: Some(config.log.extent_min_bytes as usize).filter(|it| *it > 0),
            open_segments_max: self.files.segments,
            tail_cache_bytes: usize::try_from(config.log.tail_cache_bytes).unwrap_or(usize::MAX),
            disk_reserve_bytes: config.log.disk_reserve_bytes,
            erasure_deadline: config.log.erasure_deadline,
            scrub: ScrubPace {
                bytes_per_second: config.log.scrub_bytes_per_second,
                interval: config.log.scrub_interval,
            },
            shutdown_timeout: config.controller.session_timeout,
            traces,
            dialer: security.dialer.clone(),
            access: security.policy.clone(),
            login: security.listeners[0].login.clone(),
            listeners: further.collect(),
            static_configs: config.cluster.clone(),
            described_listeners: [listeners::described(config), given.unwrap_or_default()].concat(),
            schema_worker: self.hooks.schema_worker.clone(),
            log_filter: self.hooks.log_filter.clone(),
            certificates: security.expiries.clone(),
        };
        let fatal = Arc::new(self.fatal());
        Ok(BrokerNode::start(broker, runtimes, &self.metrics, fatal))
    }

    async fn start_controller(
        &self,
        config: &NodeConfig,
        security: &Security,
    ) -> Result<ControllerNode, NodeError> {
        let voters = config.controllers.iter().map(|voter| Voter {
            node_id: voter.id,
            internal_endpoint: endpoint(&voter.address),
        });
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let settings = &config.controller;
        let mut controller = ControllerNodeConfig::new(
            config.id,
            config.data_dir.clone(),
            voters.collect(),
            version,
        );
        controller.disk = Arc::clone(&self.env.disk);
        controller.controller.initial_level = settings.initial_level;
        controller.quorum.log_file_bytes = settings.log_file_bytes;
        controller.dialer = security.dialer.for_controllers();
        if let Some(kafka) = &config.kafka {
            controller.quorum.bootstrap = kafka.bootstrap.clone();
            controller.controller.given_cluster_id =
                Some(kafka.bootstrap.cluster_id.clone()).filter(|it| !it.is_empty());
            controller
                .controller
                .initial_users
                .clone_from(&kafka.initial_users);
        }
        controller.beat_interval = config.broker.beat_interval;
        controller.controller.session_timeout = settings.session_timeout;
        let timeouts = &mut controller.quorum.timeouts;
        timeouts.heartbeat_interval = settings.heartbeat;
        timeouts.election_timeout_min = *settings.election_timeout.start();
        timeouts.election_timeout_max = *settings.election_timeout.end();
        timeouts.is_adaptive = settings.has_adaptive_timeouts;
        controller.quorum.snapshot_entries = settings.snapshot_interval_entries;
        let fatal = self.fatal();
        let fatal = Arc::new(move |error: FatalError| fatal(error.to_string()));
        ControllerNode::start(controller, &self.metrics, fatal)
            .await
            .map_err(|error| NodeError(told(&error)))
    }

    /// Refuses a data directory whose broker and controller belong to different clusters.
    fn check_clusters(
        &self,
        controller: &ControllerNode,
        config: &NodeConfig,
    ) -> Result<(), NodeError> {
        let broker = self.broker.as_ref().and_then(|broker| broker.cluster_id());
        let controller = controller.status().borrow().cluster_id;
        match (broker, controller) {
            (Some(broker), Some(controller)) if broker != controller => {
                let dir = config.data_dir.display();
                Err(NodeError(format!(
                    "the data directory {dir} (node.data_dir) has data of two clusters: \
                     {dir}/broker belongs to cluster {broker}, {dir}/controller to \
                     cluster {controller}; restore the directory, or give this node another one"
                )))
            }
            _ => Ok(()),
        }
    }

    /// What `/metrics` shows.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub fn inspector(&self) -> Inspector {
        Inspector::of(self)
    }

    /// Whether the node has joined its cluster, and serves.
    pub fn is_ready(&self) -> bool {
        (self.quorum.has_current_metadata() || self.quorum.waits_to_be_added())
            && self.broker.as_ref().is_none_or(|it| it.ready().is_ok())
    }

    /// The id that clients see; `None` until the node has metadata.
    pub fn cluster_id(&self) -> Option<String> {
        Some(self.inspector().image()?.public_cluster_id()).filter(|it| !it.is_empty())
    }

    /// Creates a topic unless it exists. Only a broker does.
    pub async fn create_topic(
        &self,
        topic: CreateTopic,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        match &self.broker {
            Some(broker) => self.env.scope(broker.create_topic(topic, deadline)).await,
            None => Ok(()),
        }
    }

    /// Waits for a failure that stops the node, and returns its reason.
    pub fn wait_failed(&self) -> impl Future<Output = String> + Send + 'static {
        self.env.supervisor.wait_failed()
    }

    /// Stops the node. If others keep running, leadership moves to them first. Then all files are
    /// synced and closed.
    pub fn shutdown(self, departure: Departure) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            Arc::clone(&self.env).scope(self.depart(departure)).await;
        })
    }

    async fn depart(self, departure: Departure) {
        drop(self.running);
        match (&self.broker, departure) {
            (Some(broker), Departure::FromTheCluster) => broker.shutdown().await,
            (Some(broker), Departure::WithTheCluster) => broker.stop().await,
            (None, _) => {}
        }
        if let (Some(controller), Departure::FromTheCluster) = (&self.controller, departure) {
            // The successor reports on the internal port, so that port is still open.
            controller.hand_over().await;
        }
        self.stop.send_replace(true);
        if let Some(controller) = self.controller {
            controller.stop().await;
        }
        self.threads.stop().await;
        if let Some(traces) = self.traces {
            traces.stop().await;
        }
        drop(self.locks);
    }

    /// The node's state.
    pub fn state(&self) -> NodeState {
        if *self.stop.borrow() {
            return NodeState::Stopping;
        }
        match &self.broker {
            Some(broker) if !*broker.recovered().borrow() => NodeState::Starting,
            _ => NodeState::Serving,
        }
    }
}

/// Reads certificates and keys as the start of a node does, and starts nothing. `warn` gets the
/// problems that do not prevent a start.
pub fn check_files(config: &NodeConfig, warn: impl FnMut(String)) -> Result<(), NodeError> {
    let security = Security::load(config).map_err(NodeError)?;
    if let Some(error) = security.certificate_error() {
        return Err(NodeError(error));
    }
    let warnings = [
        security.console_error(),
        config.client_port_warning(),
        security.host_name_warning(config),
    ];
    let expiring = certificates::warnings(&security.expiries);
    warnings
        .into_iter()
        .flatten()
        .chain(expiring)
        .for_each(warn);
    object_store::open(config)?;
    collector_tls(config).map(drop).map_err(NodeError)
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

pub(crate) fn endpoint(endpoint: &crate::config::Endpoint) -> Endpoint {
    Endpoint {
        host: endpoint.host().to_owned(),
        port: endpoint.port(),
    }
}

/// The address to connect to from this machine. A port on every address is reached on loopback.
pub fn local_address(mut listen: SocketAddr) -> SocketAddr {
    match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => listen.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => listen.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    listen
}

#[cfg(test)]
mod tests;
