//! Builds a controller node: its directory, threads, quorum, decision loop and services.

use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use ottla_controller_core::ControllerCore;
use ottla_log::Disk;
use ottla_metadata::{LEVEL_NEWEST, MetadataImage};
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_model::{ClusterId, DirectoryId, MetadataOffset, NodeId};
use ottla_proto::v1::controller_service_server::ControllerServiceServer;
use ottla_proto::v1::raft_service_server::RaftServiceServer;
use ottla_shell::Clock;
use ottla_shell::env::{self, Runtime};
use ottla_shell::metrics::Metrics;
use ottla_shell::tasks::Task;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tonic::service::RoutesBuilder;

use crate::active::{Decisions, Worker};
use crate::aside;
use crate::balancer::Balancer;
use crate::config::ControllerNodeConfig;
use crate::contacts::{AskOthers, ContactBook};
use crate::dir_lock::DirLock;
use crate::error::{FatalError, StartError};
use crate::feed::{Current, Feed};
use crate::history::History;
use crate::identity::Identity;
use crate::liveness::{self, Prober};
use crate::log_surveys::LogSurveys;
use crate::metrics::{self, Measures};
use crate::old_level::OldLevelGuard;
use crate::quorum::{Guard, OnFatal, Quorum, QuorumParts, QuorumStatus};
use crate::rpc::{ControllerHandler, Timings};
use crate::sizes::Sizes;
use crate::versions::Versions;

/// What a controller node knows of itself and of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ControllerStatus {
    /// The active controller, as far as this node knows.
    pub active_id: Option<NodeId>,
    /// The controllers' epoch.
    pub term: u64,
    /// Whether this node is the active controller.
    pub is_active: bool,
    /// The end of what this node has applied.
    pub applied: MetadataOffset,
    /// `None` until the cluster is founded and this node knows it.
    pub cluster_id: Option<ClusterId>,
}

/// A running controller node.
pub struct ControllerNode {
    handler: ControllerHandler,
    identity: Arc<Identity>,
    status: watch::Receiver<ControllerStatus>,
    runtime: Handle,
    /// Ends the threads when it is dropped.
    stop: Vec<Runtime>,
}

impl ControllerNode {
    /// Opens the node's directory and begins to take part in the quorum. The node's services must
    /// be reachable at its internal endpoint soon after. `fatal` is called, once and from any
    /// thread, if the node must stop.
    ///
    /// # Errors
    /// [`StartError`] if the configuration or the directory cannot be used.
    pub fn start(
        config: ControllerNodeConfig,
        metrics: &Metrics,
        fatal: OnFatal,
    ) -> BoxFuture<'_, Result<ControllerNode, StartError>> {
        Box::pin(async move {
            config.validate()?;
            let (raft_runtime, stop_raft) = spawn_runtime("controller-raft")?;
            let (decision_runtime, stop_decisions) = spawn_runtime("controller")?;
            let starting = Task::request(open(config.clone(), fatal)).start_on(&raft_runtime);
            let opened = starting.await;
            let Opened {
                quorum,
                feed,
                history,
                identity,
            } = opened.map_err(|error| StartError::Consensus(error.to_string()))??;
            let measures = Arc::new(Measures::new(metrics));
            metrics::register(metrics, &quorum, &feed, &measures);
            let (timing, status) = (Arc::clone(&measures), quorum.status());
            let timer = async move { timing.time_elections(status).await };
            Task::lasting("election-timer", timer).start_on(&raft_runtime);
            let core = ControllerCore::new(config.controller.clone());
            let prober = Prober {
                dialer: config.dialer,
                timeout: config.probe_timeout,
            };
            let old_level = OldLevelGuard::new(&quorum, &feed, &prober, &config.version);
            Task::finite("old-level-guard", old_level.clone().run()).start_on(&decision_runtime);
            let (decisions, worker) = Worker::new(
                core,
                Clock::start(),
                Arc::clone(&quorum),
                Arc::clone(&feed),
                measures,
                config.version.clone(),
            );
            Task::lasting("controller-decisions", worker.run(old_level))
                .start_on(&decision_runtime);
            let (id, session) = (config.node_id, config.controller.session_timeout);
            let unseen = liveness::look_after_unseen(decisions.clone(), prober.clone());
            let asking = AskOthers::new(decisions.clone(), &feed, id, session, &prober);
            let versions = Versions::new(decisions.clone(), &quorum, &feed, id);
            Task::lasting("broker-liveness", unseen).start_on(&decision_runtime);
            Task::lasting("broker-contacts", asking.run()).start_on(&decision_runtime);
            Task::lasting("node-versions", versions.run()).start_on(&decision_runtime);
            let sizes = Sizes::new(prober.dialer.clone());
            let balancer = Balancer::new(decisions.clone(), &feed, sizes.clone());
            Task::lasting("balancer", balancer.run()).start_on(&decision_runtime);
            let surveys = LogSurveys::new(decisions.clone(), &feed, &prober.dialer);
            Task::lasting("log-surveys", surveys.run()).start_on(&decision_runtime);
            let status = follow(&raft_runtime, &quorum, &identity, &feed);
            let timings = Timings {
                beat_interval: config.beat_interval,
                session_timeout: config.controller.session_timeout,
                watch_stall: config.watch_stall,
            };
            Ok(ControllerNode {
                handler: ControllerHandler {
                    certificates: Arc::default(),
                    decisions,
                    quorum,
                    feed,
                    timings,
                    prober,
                    contacts: ContactBook::default(),
                    history,
                    sizes,
                },
                identity,
                status,
                runtime: raft_runtime,
                stop: vec![stop_decisions, stop_raft],
            })
        })
    }

    /// Adds the node's services to those of its internal port.
    pub fn add_services(&self, routes: &mut RoutesBuilder) {
        let raft = RaftServiceServer::new(self.handler.quorum.handler())
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
        let controller = ControllerServiceServer::new(self.handler.clone())
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
        routes.add_service(raft).add_service(controller);
    }

    /// The Raft runtime. It can also serve the connections of other controllers.
    pub fn runtime(&self) -> Handle {
        self.runtime.clone()
    }

    /// What the node knows, and every change of it.
    pub fn status(&self) -> watch::Receiver<ControllerStatus> {
        self.status.clone()
    }

    /// What the node has applied.
    pub fn feed(&self) -> Arc<Feed> {
        Arc::clone(&self.handler.feed)
    }

    /// The way to decisions without the network, for a broker of the same process.
    pub fn decisions(&self) -> Decisions {
        self.handler.decisions.clone()
    }

    /// Tells which write the Raft log waits for longest.
    pub fn oldest_write(&self) -> Box<dyn Fn() -> Option<u64> + Send + Sync> {
        Box::new(self.handler.quorum.oldest_write())
    }

    /// The id of the node's directory.
    pub fn directory_id(&self) -> DirectoryId {
        self.identity.directory_id
    }

    /// Hands over the active role, if this node has it. The node's services must stay reachable
    /// meanwhile, because the successor reports its election to this node.
    pub fn hand_over(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let quorum = Arc::clone(&self.handler.quorum);
            let handing_over = async move { quorum.hand_over(None).await };
            if let Err(error) = Task::request(handing_over).start_on(&self.runtime).await {
                tracing::warn!(%error, "could not hand over the active role");
            }
        })
    }

    /// Stops taking part, without handing over.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // The whole node moves in, so that no field is dropped before the shutdown.
            let mut node = self;
            let quorum = Arc::clone(&node.handler.quorum);
            let history = node.handler.history.clone();
            let stopping = Task::request(async move {
                quorum.shutdown().await;
                let closed = env::spawn_blocking(move || history.close()).await;
                drop(closed);
            })
            .start_on(&node.runtime);
            if let Err(error) = stopping.await {
                tracing::warn!(%error, "the controller did not shut down cleanly");
            }
            node.stop.clear();
        })
    }
}

struct Opened {
    quorum: Arc<Quorum>,
    feed: Arc<Feed>,
    history: History,
    identity: Arc<Identity>,
}

/// Opens the directory and joins the quorum, on the Raft thread. If the directory is damaged, it is
/// moved aside, and the controller joins as a new voter.
async fn open(config: ControllerNodeConfig, fatal: OnFatal) -> Result<Opened, StartError> {
    let disk = Arc::clone(&config.disk);
    let dir = config.data_dir.join("controller");
    disk.create_synced_path(&dir)
        .map_err(|source| StartError::Io {
            action: "create",
            path: dir.clone(),
            source,
        })?;
    let why = match open_dir(&disk, &dir, config.clone(), Arc::clone(&fatal)).await {
        Err(error) if error.is_damage() && config.quorum.can_lose_one() => error,
        opened => return opened,
    };
    let moved = aside::move_aside(&disk, &config.data_dir, &dir);
    let Some(kept) = moved.unwrap_or_else(|error| {
        tracing::error!(%error, "cannot quarantine the corrupt directory");
        None
    }) else {
        return Err(why);
    };
    tracing::error!(error = &why as &dyn std::error::Error, kept = %kept.display(),
        "this controller's directory is corrupt and was quarantined; the controller joins the \
         quorum as a new voter");
    open_dir(&disk, &dir, config, fatal).await
}

async fn open_dir(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    config: ControllerNodeConfig,
    fatal: OnFatal,
) -> Result<Opened, StartError> {
    let (disk, dir) = (Arc::clone(disk), dir.to_owned());
    let lock = match disk.is_native() {
        true => DirLock::wait(&dir).await?,
        false => DirLock::needless(),
    };
    let directory_id = DirectoryId::from_random(env::random());
    let if_new = aside::identity_after(&disk, &config.data_dir, directory_id)?;
    let identity = Identity::open(Arc::clone(&disk), &dir, config.node_id, if_new)?;
    let identity = Arc::new(identity.holding(lock.clone()));
    let feed = Arc::new(Feed::new(config.watch_bytes));
    let retention = i64::try_from(config.history_retention.as_millis()).unwrap_or(i64::MAX);
    let history = match disk.is_native() {
        true => History::open(&dir.join("history"), retention, Some(lock.clone())),
        false => History::none(),
    };
    let guard = Arc::new(Guard::new(Arc::clone(&identity), fatal));
    let quorum = Quorum::open(QuorumParts {
        disk,
        lock,
        dir,
        guard,
        config: config.quorum,
        dialer: config.dialer,
        feed: Arc::clone(&feed),
        history: history.clone(),
        log_id_if_new: env::random(),
    })
    .await?;
    Ok(Opened {
        quorum: Arc::new(quorum),
        feed,
        history,
        identity,
    })
}

/// A runtime, which ends when it is dropped, and its handle.
fn spawn_runtime(name: &str) -> Result<(Handle, Runtime), StartError> {
    let runtime = env::start_runtime(name).map_err(|source| StartError::Io {
        action: "start a thread for",
        path: name.into(),
        source,
    })?;
    Ok((runtime.handle().clone(), runtime))
}

/// Why this node cannot take part in a cluster at a level that it does not know.
fn unknown_level(image: &MetadataImage) -> Option<FatalError> {
    let (level, known) = (image.level(), LEVEL_NEWEST);
    (level > known).then_some(FatalError::UnknownLevel { level, known })
}

/// Keeps the status of the node true.
fn follow(
    runtime: &Handle,
    quorum: &Quorum,
    identity: &Arc<Identity>,
    feed: &Arc<Feed>,
) -> watch::Receiver<ControllerStatus> {
    let (sender, status) = watch::channel(ControllerStatus {
        cluster_id: identity.cluster_id(),
        ..ControllerStatus::default()
    });
    Task::lasting(
        "controller-status",
        publish(
            Arc::clone(quorum.guard()),
            Arc::clone(identity),
            Arc::clone(feed),
            quorum.status(),
            sender,
        ),
    )
    .start_on(runtime);
    status
}

/// Keeps the node's status up to date, and the cluster id in its directory.
async fn publish(
    guard: Arc<Guard>,
    identity: Arc<Identity>,
    feed: Arc<Feed>,
    mut quorum: watch::Receiver<QuorumStatus>,
    sender: watch::Sender<ControllerStatus>,
) {
    let mut current: watch::Receiver<Current> = feed.subscribe();
    loop {
        let image = current.borrow_and_update().image.clone();
        let status = *quorum.borrow_and_update();
        if let Some(error) = unknown_level(&image) {
            guard.fatal(error);
        }
        if let Some(cluster_id) = image.cluster_id
            && identity.cluster_id() != Some(cluster_id)
        {
            let identity = Arc::clone(&identity);
            let set = move || identity.set_cluster_id(cluster_id);
            match env::spawn_blocking(set).await {
                Ok(Ok(())) => tracing::info!(%cluster_id, "this node is a member of the cluster"),
                Ok(Err(error)) => tracing::error!(%error, "cannot store the cluster id"),
                Err(error) => tracing::error!(%error, "cannot store the cluster id"),
            }
        }
        let status = ControllerStatus {
            active_id: status.leader,
            term: status.term,
            is_active: status.is_leader,
            applied: image.offset,
            // What was applied before a restart may wait for a majority to be applied again.
            cluster_id: image.cluster_id.or_else(|| identity.cluster_id()),
        };
        sender.send_if_modified(|now| std::mem::replace(now, status) != status);
        let changed = tokio::select! {
            changed = quorum.changed() => changed.is_ok(),
            changed = current.changed() => changed.is_ok(),
        };
        if !changed {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::LEVEL_FEATURE;

    use super::*;

    #[test]
    fn a_later_level_ends_the_node() {
        let mut image = MetadataImage::default();
        let mut at = |level| {
            image.features.insert(LEVEL_FEATURE.to_owned(), level);
            unknown_level(&image)
        };
        assert_eq!(at(LEVEL_NEWEST), None);
        let error = at(LEVEL_NEWEST + 1).unwrap();
        assert!(error.to_string().contains("install a later version"));
    }
}
