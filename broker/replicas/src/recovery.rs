//! Recovers a broker's logs, and makes replicas of them from the metadata on its disk.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_broker_base::config::{BrokerConfig, Runtimes};
use ottla_broker_base::{Fatal, Measures};
use ottla_broker_cluster::controllers::Controllers;
use ottla_broker_cluster::image::{ImageChange, ImageStore};
use ottla_broker_cluster::registration::Registration;
use ottla_broker_cluster::registration::refusal::what_to_do;
use ottla_broker_cluster::watcher::Watcher;
use ottla_log::{StoreConfig, StoreFormat};
use ottla_shell::metrics::Metrics;
use ottla_shell::tasks::Task;
use ottla_shell::{Clock, env};
use tokio::task::JoinSet;

use crate::DamageFound;
use crate::clean_shutdown::CleanShutdown;
use crate::dirs::{LogDirs, Opening};
use crate::high_watermarks::Unsaved;
use crate::isr::IsrUpdates;
use crate::manager::ReplicaManager;
use crate::replica::{Alarms, ReplicaContext};
use crate::replication::{LeaderLinkContext, LeaderLinks};
use crate::timers;

/// How long appends that the journal has wait for their segments.
const SEGMENT_LINGER: Duration = Duration::from_millis(100);

/// What recovery needs.
pub struct Recovery {
    pub config: BrokerConfig,
    pub runtimes: Runtimes,
    pub metrics: Metrics,
    pub fatal: Fatal,
    /// Set as soon as the directories are open, so that a stop can close them.
    pub dirs: Arc<OnceLock<Arc<LogDirs>>>,
}

/// A broker's replicas and its part in the cluster, before any of its tasks runs.
pub struct Recovered {
    pub config: BrokerConfig,
    pub runtimes: Runtimes,
    pub image: Arc<ImageStore>,
    pub controllers: Arc<Controllers>,
    pub registration: Arc<Registration>,
    pub manager: Arc<ReplicaManager>,
    pub replicas: Arc<ReplicaContext>,
}

impl Recovery {
    /// Recovers the logs. Blocks.
    pub fn run(&self) -> Result<Recovered, String> {
        let config = &self.config;
        let manager_cell: Arc<OnceLock<Arc<ReplicaManager>>> = Arc::new(OnceLock::new());
        let began = std::time::Instant::now();
        let damage = Arc::new(DamageFound::default());
        let shutdown = CleanShutdown::read(&*config.disk, &config.data_dir);
        let dirs = Arc::new(self.open_dirs(&manager_cell, &damage, &shutdown)?);
        let (logs, logs_after) = (dirs.ids().len(), began.elapsed());
        // Set once, by this thread.
        let _ = self.dirs.set(Arc::clone(&dirs));
        let (image, controllers) = self.metadata();
        let clean_epoch = shutdown.take(&*config.disk, &config.data_dir, &dirs);
        let registration = Arc::new(Registration::new(config.clone(), clean_epoch));
        let streams = config.machine.replication_streams();
        let leader_links = Arc::new(LeaderLinks::new(self.runtimes.shards.clone(), streams));
        let clock = Clock::start();
        let measures = self.measures(&dirs, clock);
        let replicas = self.context(clock, &leader_links, &measures, damage);
        let manager = Arc::new(ReplicaManager::new(config, dirs, Arc::clone(&replicas)));
        let _ = manager_cell.set(Arc::clone(&manager));
        leader_links.set_context(LeaderLinkContext {
            manager: Arc::clone(&manager),
            image: Arc::clone(&image),
            registration: Arc::clone(&registration),
            dialer: config.dialer.clone(),
        });
        manager.apply(&ImageChange {
            image: image.current(),
            delta: None,
        });
        tracing::info!(logs, ?logs_after, replicas_after = ?began.elapsed(), "recovered");
        Ok(Recovered {
            config: config.clone(),
            runtimes: self.runtimes.clone(),
            image,
            controllers,
            registration,
            manager,
            replicas,
        })
    }

    fn context(
        &self,
        clock: Clock,
        leader_links: &Arc<LeaderLinks>,
        measures: &Arc<Measures>,
        damage: Arc<DamageFound>,
    ) -> Arc<ReplicaContext> {
        Arc::new(ReplicaContext {
            clock,
            isr: Arc::new(IsrUpdates::default()),
            leader_links: Arc::clone(leader_links),
            damage,
            alarms: Alarms::default(),
            unsaved: Unsaved::default(),
            measures: Arc::clone(measures),
            fatal: Arc::clone(&self.fatal),
        })
    }

    /// The saved metadata, and the controllers that have the rest.
    fn metadata(&self) -> (Arc<ImageStore>, Arc<Controllers>) {
        let (config, disk) = (&self.config, Arc::clone(&self.config.disk));
        let image = Arc::new(ImageStore::open(
            disk,
            &config.data_dir,
            config.identity.clone(),
        ));
        let (all, dialer) = (config.controllers.clone(), config.dialer.clone());
        let runtime = self.runtimes.control.clone();
        let controllers = Controllers::new(all, Arc::clone(&image), dialer, runtime);
        (image, Arc::new(controllers))
    }

    /// The handles of the broker's metrics, which the stores use from now on.
    fn measures(&self, dirs: &LogDirs, clock: Clock) -> Arc<Measures> {
        let measures = Arc::new(Measures::new(&self.metrics));
        for dir in dirs.opened() {
            let journal_sync = measures.journal_sync.clone();
            (dir.store).observe_commits(move |took| journal_sync.observe(took));
        }
        if dirs.has_unreported_loss() {
            measures.damage_found(clock.wall());
        }
        measures
    }

    fn open_dirs(
        &self,
        manager: &Arc<OnceLock<Arc<ReplicaManager>>>,
        damage: &Arc<DamageFound>,
        shutdown: &CleanShutdown,
    ) -> Result<LogDirs, String> {
        let (config, machine) = (&self.config, self.config.machine);
        // The directories share memory and open files.
        let dirs = config.log_dirs.len().max(1);
        let store = StoreConfig {
            scheduler: env::scheduler(),
            // Raised with the feature level.
            format: StoreFormat::Plain,
            extent_bytes_min: config.extent_min_bytes.unwrap_or(usize::MAX),
            // Copied extents begin and end within blocks, so a file's can take twice its size.
            reserve_bytes: (2 * config.journal_file_bytes).min(config.disk_reserve_bytes),
            free_bytes_min: config.disk_reserve_bytes,
            lanes: machine.segment_writers(),
            linger: SEGMENT_LINGER,
            recovery_threads: machine.recovery_threads(),
            index_cache_bytes: machine.index_cache_bytes() as usize / dirs,
            journal_file_bytes: config.journal_file_bytes,
            journal_spare_files: StoreConfig::spare_files_for(
                config.checkpoint_bytes,
                config.journal_file_bytes,
            ),
            checkpoint_bytes: config.checkpoint_bytes,
            open_files_max: config.open_segments_max.div_ceil(dirs),
            cache_bytes: (config.tail_cache_bytes / dirs) as u64,
            compaction_memory_bytes: config.compaction_memory_bytes,
            compaction_bytes_per_second: config.compaction_bytes_per_second,
            ..StoreConfig::default()
        };
        let manager = Arc::clone(manager);
        let flushed = Arc::new(move |dir, parts: &[ottla_log::Flushed]| {
            // Nothing is appended before the manager is set.
            if let Some(manager) = manager.get() {
                manager.flushed(dir, parts);
            }
        });
        let opening = Opening {
            config,
            store,
            shutdown,
            flushed,
            found: Arc::clone(damage),
            fatal: Arc::clone(&self.fatal),
        };
        opening.open()
    }
}

impl Recovered {
    /// Joins the cluster: starts the tasks that register the broker, follow the metadata and keep
    /// the replicas going.
    pub fn start(&self, tasks: &mut JoinSet<()>) {
        let (control, background) = (&self.runtimes.control, &self.runtimes.background);
        let refused = what_to_do(Arc::clone(&self.replicas.fatal));
        let manager = Arc::clone(&self.manager);
        let watcher = Arc::new(Watcher {
            configured_cluster_id: self.config.configured_cluster_id.clone(),
            node_id: self.config.node_id,
            incarnation: self.config.incarnation,
            image: Arc::clone(&self.image),
            apply: Arc::new(move |change| manager.apply(change)),
            controllers: Arc::clone(&self.controllers),
            refused: Arc::clone(&refused),
        });
        for task in watcher.tasks() {
            task.start_in_on(tasks, background);
        }
        let (controllers, image) = (Arc::clone(&self.controllers), Arc::clone(&self.image));
        let registration = Arc::clone(&self.registration).task(controllers, image, refused);
        registration.start_in_on(tasks, control);
        let isr_updates = Arc::clone(&self.replicas.isr).run(
            Arc::clone(&self.manager),
            Arc::clone(&self.image),
            Arc::clone(&self.controllers),
            Arc::clone(&self.registration),
            Arc::clone(&self.replicas.measures),
        );
        Task::lasting("isr-updates", isr_updates).start_in_on(tasks, control);
        for dir in self.manager.dirs().opened() {
            // It ends when the directory goes offline.
            let measuring = Arc::clone(&dir.space).run(Arc::clone(dir));
            Task::finite("disk-space", measuring).start_in_on(tasks, background);
        }
        let ticking = timers::tick(Arc::clone(&self.manager));
        Task::lasting("replica-timers", ticking).start_in_on(tasks, background);
    }
}
