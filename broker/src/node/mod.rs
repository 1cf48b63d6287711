//! A broker's life: it starts, serves and stops. This room knows all others.

mod gauges;
mod recovery;

use std::sync::{Arc, OnceLock};

use ottla_auth::Secret;
use ottla_log::unit::Next;
use ottla_model::admin::{AdminRequest, CreateTopic};
use ottla_model::error::ApiError;
use ottla_model::limits::{
    ADMIN_MESSAGE_BYTES_MAX, CLIENT_MESSAGE_BYTES_MAX, CLUSTER_MESSAGE_BYTES_MAX,
    FETCH_MESSAGE_BYTES_MAX, INTERNAL_MESSAGE_BYTES_MAX, SMALL_MESSAGE_BYTES_MAX,
};
use ottla_model::{BrokerEpoch, ClusterId, ErrorCode};
use ottla_proto::messages::{PRODUCE_PATH, ReadByItself};
use ottla_proto::v1::access_service_server::AccessServiceServer;
use ottla_proto::v1::admin_service_server::AdminServiceServer;
use ottla_proto::v1::cluster_service_server::ClusterServiceServer;
use ottla_proto::v1::drill_service_server::DrillServiceServer;
use ottla_proto::v1::group_service_server::GroupServiceServer;
use ottla_proto::v1::log_service_server::LogServiceServer;
use ottla_proto::v1::mirror_service_server::MirrorServiceServer;
use ottla_proto::v1::operations_service_server::OperationsServiceServer;
use ottla_proto::v1::replica_service_server::ReplicaServiceServer;
use ottla_proto::v1::schema_service_server::SchemaServiceServer;
use ottla_proto::v1::share_peer_service_server::SharePeerServiceServer;
use ottla_proto::v1::share_service_server::ShareServiceServer;
use ottla_proto::v1::transaction_service_server::TransactionServiceServer;
use ottla_shell::env;
use ottla_shell::listener::ServeKafka;
use ottla_shell::metrics::Metrics;
use ottla_shell::{Connection, error_chain};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::service::{Routes, RoutesBuilder};

use crate::base::config::{BrokerConfig, Runtimes};
use crate::base::stop::Stop;
use crate::base::{Caller, Fatal, Listener};
use crate::doors::grpc::{
    AccessRpc, AdminRpc, ClusterRpc, Counted, DrillRpc, GroupRpc, Health, HoldUntilSent,
    Identified, LogRpc, MirrorRpc, OperationsRpc, Paced, ProbeIdentity, ReplicaRpc, SchemaRpc,
    SharePeerRpc, ShareRpc, TransactionRpc, Watches,
};
use crate::doors::kafka;
use crate::partitions::dirs::LogDirs;
use crate::service::admin::change;
use crate::service::{Broker, BrokerCell};
use crate::upkeep::producer_state;
use recovery::{Starter, or_panic};

/// The file that marks a clean shutdown. It holds the broker epoch of that run.
const CLEAN_SHUTDOWN_FILE: &str = "clean-shutdown";

/// Somebody who visits the node over HTTP.
pub struct Visit {
    broker: Arc<Broker>,
    caller: Caller,
}

impl Visit {
    /// The visitor's name; `None` for somebody anonymous.
    pub fn user(&self) -> Option<String> {
        let principal = self.caller.principal.as_ref();
        let known = principal.filter(|it| !it.is_anonymous());
        known.map(|it| it.name().to_owned())
    }

    /// Refuses a visitor that may not see the node's state, or change it.
    pub fn admit(&self, changes: bool) -> Result<(), ApiError> {
        self.broker.admit(&self.caller, changes)
    }

    /// The schema registry, with the visitor's permissions.
    pub fn schema_registry(self) -> Arc<dyn ottla_schema_rest::Registry> {
        crate::doors::http::registry(&self.broker, self.caller)
    }

    /// Opens a session, and says how long it lasts, in seconds.
    pub fn open_session(&self) -> Result<(Secret, i64), ApiError> {
        self.broker.session(&self.caller)
    }
}

/// A broker that is starting, running or stopping.
pub struct BrokerNode {
    cell: BrokerCell,
    identity: ProbeIdentity,
    health: Health,
    dirs: Arc<OnceLock<Arc<LogDirs>>>,
    tasks: Arc<Mutex<Vec<JoinHandle<()>>>>,
    config: Arc<BrokerConfig>,
    background: Arc<Stop>,
    recovered: watch::Receiver<bool>,
    metrics: Metrics,
}

impl BrokerNode {
    /// Starts a broker: recovers its logs on a separate thread, and then serves. Until then, its
    /// services answer that the broker is starting.
    pub fn start(
        config: BrokerConfig,
        runtimes: Runtimes,
        metrics: &Metrics,
        fatal: Fatal,
    ) -> BrokerNode {
        let cell = BrokerCell::default();
        let dirs = Arc::new(OnceLock::new());
        let tasks = Arc::new(Mutex::new(Vec::new()));
        let health = Health::starting();
        let identity = ProbeIdentity {
            node_id: config.node_id,
            incarnation: Some(config.incarnation),
            directory: config.identity.directory_id,
            roles: config.roles.clone(),
        };
        let (recovered_sender, recovered) = watch::channel(false);
        let background = Arc::new(Stop::default());
        let starter = Starter {
            config: config.clone(),
            background: Arc::clone(&background),
            cell: cell.clone(),
            dirs: Arc::clone(&dirs),
            tasks: Arc::clone(&tasks),
            runtimes,
            health: health.clone(),
            fatal: Arc::clone(&fatal),
            metrics: metrics.clone(),
        };
        let recovering = background.start("recovery", move |_| {
            match or_panic(|| starter.recover()) {
                Ok(()) => drop(recovered_sender.send_replace(true)),
                Err(reason) => (starter.fatal)(reason),
            }
            Next::Never
        });
        if let Err(reason) = recovering {
            fatal(reason);
        }
        BrokerNode {
            cell,
            identity,
            health,
            dirs,
            tasks,
            config: Arc::new(config),
            background,
            recovered,
            metrics: metrics.clone(),
        }
    }

    fn log_service(
        &self,
        listener: Listener,
    ) -> HoldUntilSent<ReadByItself<LogServiceServer<LogRpc>>> {
        let cell = self.cell.clone();
        let service = LogServiceServer::new(LogRpc { cell, listener })
            .max_decoding_message_size(CLIENT_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(FETCH_MESSAGE_BYTES_MAX);
        HoldUntilSent::new(ReadByItself::new(service, PRODUCE_PATH))
    }

    /// A service whose calls are counted, whose callers are known, and held to their quotas.
    fn for_clients<S>(&self, service: S) -> Counted<Identified<Paced<S>>> {
        let paced = Paced::new(service, &self.cell);
        let identified = Identified::new(paced, self.cell.clone(), Arc::clone(&self.config));
        Counted::new(identified, &self.metrics)
    }

    /// The services for clients.
    pub fn client_routes(&self) -> Routes {
        let mut routes = RoutesBuilder::default();
        self.health.add_to(&mut routes);
        let cell = &self.cell;
        let admin = AdminServiceServer::new(AdminRpc(cell.clone()))
            .max_decoding_message_size(ADMIN_MESSAGE_BYTES_MAX);
        let access = AccessServiceServer::new(AccessRpc(cell.clone()))
            .max_decoding_message_size(ADMIN_MESSAGE_BYTES_MAX);
        let groups = GroupServiceServer::new(GroupRpc(cell.clone()))
            .max_decoding_message_size(CLUSTER_MESSAGE_BYTES_MAX);
        let cluster = HoldUntilSent::new(
            ClusterServiceServer::new(ClusterRpc {
                cell: cell.clone(),
                watches: Arc::new(Watches::default()),
            })
            .max_decoding_message_size(CLUSTER_MESSAGE_BYTES_MAX),
        );
        let transactions = TransactionServiceServer::new(TransactionRpc {
            cell: cell.clone(),
            listener: Listener::Client,
        });
        let operations = OperationsServiceServer::new(OperationsRpc(cell.clone()))
            .max_decoding_message_size(CLUSTER_MESSAGE_BYTES_MAX);
        let drills = DrillServiceServer::new(DrillRpc(cell.clone()))
            .max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX);
        let mirrors = MirrorServiceServer::new(MirrorRpc(cell.clone()))
            .max_decoding_message_size(ADMIN_MESSAGE_BYTES_MAX);
        let shares = HoldUntilSent::new(ShareServiceServer::new(ShareRpc(cell.clone())));
        let schemas = SchemaServiceServer::new(SchemaRpc(cell.clone()))
            .max_decoding_message_size(CLIENT_MESSAGE_BYTES_MAX / 2);
        let log = self.log_service(Listener::Client);
        routes
            .add_service(self.for_clients(log))
            .add_service(self.for_clients(admin))
            .add_service(self.for_clients(access))
            .add_service(self.for_clients(cluster))
            .add_service(self.for_clients(drills))
            .add_service(self.for_clients(groups))
            .add_service(self.for_clients(mirrors))
            .add_service(self.for_clients(schemas))
            .add_service(self.for_clients(shares))
            .add_service(self.for_clients(transactions))
            .add_service(self.for_clients(operations));
        add_reflection(&mut routes);
        routes.routes()
    }

    /// Serves Kafka clients on the client port.
    pub fn kafka(&self) -> ServeKafka {
        kafka::door(self.cell.clone())
    }

    /// Adds the services for other nodes. They include `LogService`, because brokers forward plain
    /// records to each other, and may not be able to reach the address for clients.
    pub fn add_internal_services(&self, routes: &mut RoutesBuilder) {
        let service = ReplicaRpc {
            cell: self.cell.clone(),
            identity: self.identity.clone(),
        };
        self.health.add_to(routes);
        routes.add_service(self.log_service(Listener::Internal));
        routes.add_service(TransactionServiceServer::new(TransactionRpc {
            cell: self.cell.clone(),
            listener: Listener::Internal,
        }));
        routes.add_service(
            SharePeerServiceServer::new(SharePeerRpc(self.cell.clone()))
                .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX),
        );
        routes.add_service(HoldUntilSent::new(
            ReplicaServiceServer::new(service)
                .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX),
        ));
    }

    /// The cluster to which the broker's directory belonged when it started.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.config.identity.cluster_id
    }

    /// Whether the logs are recovered.
    pub fn recovered(&self) -> watch::Receiver<bool> {
        self.recovered.clone()
    }

    /// Finds out who visits the node over HTTP. Fails while the broker recovers.
    pub async fn visitor(
        &self,
        connection: Connection,
        authorization: Option<&str>,
    ) -> Result<Visit, ApiError> {
        let broker = self.cell.get()?;
        let caller = broker.visitor(connection, authorization).await?;
        let broker = Arc::clone(broker);
        Ok(Visit { broker, caller })
    }

    /// Whether the client of a connection has to authenticate.
    pub fn needs_login(&self, connection: &Connection) -> bool {
        self.config.login_at(Some(connection)).is_required
    }

    /// Creates a topic that the node's configuration names, unless it exists.
    pub async fn create_topic(
        &self,
        topic: CreateTopic,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let (broker, caller) = (self.cell.get()?, Caller::this_broker("configuration"));
        match change(broker, &caller, deadline, AdminRequest::CreateTopic(topic)).await {
            Err(refused) if refused.error.code != ErrorCode::TopicAlreadyExists => {
                Err(refused.error)
            }
            _ => Ok(()),
        }
    }

    /// Whether the console's calls for this user name the visitor's address.
    pub fn forwards_address(
        &self,
        connection: &Connection,
        user: Option<&str>,
    ) -> Result<bool, ApiError> {
        self.cell.get()?.forwards_address(connection, user)
    }

    /// Whether clients are served; otherwise why not.
    pub fn ready(&self) -> Result<(), String> {
        let Some(broker) = self.cell.ready() else {
            return Err("the broker recovers its logs".to_owned());
        };
        let standing = broker.registration.standing();
        let standing = standing.borrow();
        match (standing.epoch, standing.fenced) {
            (None, _) => Err("the broker is not registered with the controllers yet".to_owned()),
            (Some(_), true) => Err("the controllers do not count the broker as active".to_owned()),
            (Some(_), false) => Ok(()),
        }
    }

    /// For drills: whether the broker's disk counts as full.
    pub fn drill_full_disk(&self, is_full: bool) {
        if let Some(broker) = self.cell.ready() {
            let dirs = broker.manager.dirs().online();
            dirs.for_each(|it| it.space.drill(is_full));
        }
    }

    pub fn broker(&self) -> Option<Arc<Broker>> {
        self.cell.ready().cloned()
    }

    /// Controlled shutdown: moves the leaders to other brokers, stops, and closes the logs cleanly.
    pub async fn shutdown(&self) {
        self.background.stop();
        self.health.stop().await;
        if let Some(broker) = self.cell.ready() {
            let granted = broker
                .registration
                .leave(self.config.shutdown_timeout)
                .await;
            if !granted {
                tracing::warn!(
                    "the controllers did not release this broker in time; stopping anyway"
                );
            }
        }
        self.stop().await;
    }

    /// Stops without moving leaders, as when the whole cluster stops. The logs are closed cleanly
    /// too.
    pub async fn stop(&self) {
        let mut epoch = None;
        self.health.stop().await;
        if let Some(broker) = self.cell.ready() {
            epoch = broker.registration.epoch();
            broker.leader_links.stop();
        }
        for task in std::mem::take(&mut *self.tasks.lock()) {
            task.abort();
        }
        self.background.stop();
        if let Some(dirs) = self.dirs.get().cloned() {
            let manager = self.cell.ready().map(|broker| Arc::clone(&broker.manager));
            let close = move || {
                if let Some(manager) = manager {
                    producer_state::save_all(&manager);
                }
                let closed = dirs.online().map(|it| it.store.shutdown());
                closed.fold(Ok(()), Result::and)
            };
            let stopped = env::spawn_blocking(close).await;
            match stopped {
                Ok(Ok(())) => self.mark_clean(epoch),
                Ok(Err(error)) => {
                    tracing::error!(error = %error_chain(&error), "the logs did not close cleanly")
                }
                Err(_) => tracing::error!("closing the logs panicked"),
            }
        }
    }

    fn mark_clean(&self, epoch: Option<BrokerEpoch>) {
        let Some(epoch) = epoch else { return };
        let path = self.config.data_dir.join(CLEAN_SHUTDOWN_FILE);
        let written = self
            .config
            .disk
            .replace(&path, epoch.to_string().as_bytes());
        if let Err(error) = written {
            tracing::warn!(%error, "cannot write the mark of the clean shutdown");
        }
    }
}

impl Drop for BrokerNode {
    fn drop(&mut self) {
        self.background.stop();
    }
}

/// Adds reflection of the services for clients, in both versions: older tools support only
/// `v1alpha`.
pub fn add_reflection(routes: &mut RoutesBuilder) {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(ottla_proto::CLIENT_DESCRIPTORS)
            .register_encoded_file_descriptor_set(ottla_proto::ERROR_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    // The descriptors are our own and were checked when they were compiled.
    if let (Ok(v1), Ok(v1alpha)) = (builder().build_v1(), builder().build_v1alpha()) {
        routes
            .add_service(v1.max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX))
            .add_service(v1alpha.max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX));
    }
}
