//! A broker's life: it starts, serves and stops. This module knows all its parts.

mod gauges;
mod startup;

use std::sync::{Arc, OnceLock};

use ottla_auth::Secret;
use ottla_broker_admin::{Broker, BrokerCell};
use ottla_broker_base::config::{BrokerConfig, Runtimes};
use ottla_broker_base::stop::Stop;
use ottla_broker_base::{Caller, Fatal};
use ottla_broker_grpc as grpc;
use ottla_broker_grpc::Health;
use ottla_broker_grpc::{ClientLayers, ProbeIdentity};
use ottla_broker_replicas::clean_shutdown::CleanShutdown;
use ottla_broker_replicas::dirs::{LogDir, LogDirs};
use ottla_broker_replicas::recovery::Recovery;
use ottla_broker_replicas::replica::Replica;
use ottla_broker_service::admin::change;
use ottla_broker_service::schemas;
use ottla_log::unit::Next;
use ottla_metadata::MetadataImage;
use ottla_model::admin::{AdminRequest, CreateTopic};
use ottla_model::error::ApiError;
use ottla_model::{BrokerEpoch, ClusterId, ErrorCode};
use ottla_shell::env;
use ottla_shell::listener::{ServeFollower, ServeKafka};
use ottla_shell::metrics::Metrics;
use ottla_shell::{Connection, error_chain};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::service::{Routes, RoutesBuilder};

use crate::upkeep::producer_state;
use startup::Startup;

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
        schemas::rest::timed_registry(&self.broker.schemas, self.caller)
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
    tasks: Arc<Mutex<JoinSet<()>>>,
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
        let tasks = Arc::new(Mutex::default());
        let health = Health::starting();
        let identity = ProbeIdentity {
            node_id: config.node_id,
            incarnation: Some(config.incarnation),
            directory: config.identity.directory_id,
            roles: config.roles.clone(),
        };
        let (recovered_sender, recovered) = watch::channel(false);
        let background = Arc::new(Stop::default());
        let startup = Startup {
            recovery: Recovery {
                config: config.clone(),
                runtimes,
                metrics: metrics.clone(),
                fatal: Arc::clone(&fatal),
                dirs: Arc::clone(&dirs),
            },
            background: Arc::clone(&background),
            cell: cell.clone(),
            tasks: Arc::clone(&tasks),
            health: health.clone(),
        };
        let recovering = background.start("recovery", move |_| {
            match startup.run() {
                Ok(()) => drop(recovered_sender.send_replace(true)),
                Err(reason) => (startup.recovery.fatal)(reason),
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

    /// The services for clients.
    pub fn client_routes(&self) -> Routes {
        let layers = ClientLayers {
            cell: self.cell.clone(),
            config: Arc::clone(&self.config),
            metrics: self.metrics.clone(),
        };
        grpc::client_routes(&layers, &self.health)
    }

    /// Adds the services for other nodes.
    pub fn add_internal_services(&self, routes: &mut RoutesBuilder) {
        grpc::add_internal_services(routes, &self.cell, self.identity.clone(), &self.health);
    }

    /// Serves replication streams on the internal port.
    pub fn followers(&self) -> ServeFollower {
        grpc::serve_followers(self.cell.clone())
    }

    /// Serves Kafka clients on the client port.
    pub fn kafka(&self, shards: Vec<Handle>) -> ServeKafka {
        ottla_broker_kafka::serve(self.cell.clone(), shards)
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
            (Some(_), false) => broker.check_metadata_is_fresh().map_err(|it| it.message),
        }
    }

    /// The broker's metadata, once the logs are recovered.
    pub fn image(&self) -> Option<Arc<MetadataImage>> {
        self.cell.ready().map(|broker| broker.image.current())
    }

    /// The replicas, once the logs are recovered.
    pub fn replicas(&self) -> Vec<Arc<Replica>> {
        let broker = self.cell.ready();
        broker.map_or_else(Vec::new, |it| it.manager.all())
    }

    /// The log directories that are online.
    pub fn log_dirs(&self) -> impl Iterator<Item = &Arc<LogDir>> {
        self.dirs.get().into_iter().flat_map(|dirs| dirs.online())
    }

    /// For drills: whether the broker's disk counts as full.
    pub fn drill_full_disk(&self, is_full: bool) {
        if let Some(broker) = self.cell.ready() {
            let dirs = broker.manager.dirs().online();
            dirs.for_each(|it| it.space.drill(is_full));
        }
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
            let is_verified = !(broker.manager).has_unverified_candidate(&broker.image.current());
            epoch = broker.registration.epoch().filter(|_| is_verified);
            broker.manager.stop_following();
        }
        self.tasks.lock().abort_all();
        self.background.stop();
        if let Some(dirs) = self.dirs.get().cloned() {
            let manager = self.cell.ready().map(|broker| Arc::clone(&broker.manager));
            let close = move || {
                if let Some(manager) = &manager {
                    producer_state::save_all(manager);
                    manager.save_high_watermarks();
                }
                let closed = dirs.online().map(|it| it.store.shutdown());
                let closed = closed.fold(Ok(()), Result::and);
                // A log whose first records were in the journal alone has its folder only now.
                if let Some(manager) = &manager {
                    producer_state::save_all(manager);
                }
                closed
            };
            tracing::info!("syncing and closing the logs");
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
        let Some((epoch, dirs)) = epoch.zip(self.dirs.get()) else {
            return;
        };
        let written = CleanShutdown::write(&*self.config.disk, &self.config.data_dir, epoch, dirs);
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
