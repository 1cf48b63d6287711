//! Recovers a broker's logs, puts its parts together, and starts its background work.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_log::{Disk, StoreConfig};
use ottla_model::BrokerEpoch;
use ottla_shell::metrics::Metrics;
use ottla_shell::{Clock, env};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::gauges;
use crate::base::config::{BrokerConfig, Runtimes};
use crate::base::memory::UnreadRoom;
use crate::base::meters::Meters;
use crate::base::stop::Stop;
use crate::base::{Fatal, Measures};
use crate::cluster::controllers::Controllers;
use crate::cluster::image::{ImageChange, ImageStore};
use crate::cluster::peers::Peers;
use crate::cluster::producer_ids::ProducerIds;
use crate::cluster::registration::Registration;
use crate::cluster::registration::refusal::what_to_do;
use crate::cluster::watcher::Watcher;
use crate::coordinators::Coordinators;
use crate::doors::grpc::Health;
use crate::partitions::DamageFound;
use crate::partitions::dirs::{LogDirs, Opening};
use crate::partitions::disk_reads::DiskReads;
use crate::partitions::isr::IsrUpdates;
use crate::partitions::manager::ReplicaManager;
use crate::partitions::replica::{Alarms, ReplicaContext};
use crate::partitions::replication::{LeaderLinkContext, LeaderLinks};
use crate::service::advertised::AddressWarning;
use crate::service::audit::Refusals;
use crate::service::backup;
use crate::service::brokers::FencedSince;
use crate::service::identify::KnownPasswords;
use crate::service::lag::LogEnds;
use crate::service::logins::Logins;
use crate::service::markers;
use crate::service::mirrors::Links;
use crate::service::produce::BYTES_IN_FLIGHT;
use crate::service::share::Shares;
use crate::service::timeseries::{self, Recorder};
use crate::service::validation::Validators;
use crate::service::{Broker, BrokerCell};
use crate::tier::Tiering;
use crate::upkeep::compaction::{Compaction, Schedule, Unreadable};
use crate::upkeep::damage::DamageReports;
use crate::upkeep::mover::Mover;
use crate::upkeep::periodic::{self, CaughtUp};
use crate::upkeep::{producer_state, scrubber};

/// How long appends that the journal has wait for their segments.
const SEGMENT_LINGER: Duration = Duration::from_millis(100);

/// The broker epoch of the last run, if it was shut down cleanly. The file is removed, because this
/// run may not be.
fn take_clean_epoch(disk: &dyn Disk, dir: &Path) -> Option<BrokerEpoch> {
    let file = dir.join(super::CLEAN_SHUTDOWN_FILE);
    let text = String::from_utf8(disk.read(&file).ok()?).ok()?;
    disk.unlink(&file).ok()?;
    disk.sync_dir(dir).ok()?;
    text.trim().parse().ok()
}

/// The parts that recovery needs.
pub struct Starter {
    pub config: BrokerConfig,
    pub background: Arc<Stop>,
    pub cell: BrokerCell,
    pub dirs: Arc<OnceLock<Arc<LogDirs>>>,
    pub tasks: Arc<Mutex<Vec<JoinHandle<()>>>>,
    pub runtimes: Runtimes,
    pub health: Health,
    pub fatal: Fatal,
    pub metrics: Metrics,
}

impl Starter {
    /// Recovers the logs and assembles the broker. Blocks.
    pub fn recover(&self) -> Result<(), String> {
        let (config, dir) = (&self.config, &self.config.data_dir);
        let manager_cell: Arc<OnceLock<Arc<ReplicaManager>>> = Arc::new(OnceLock::new());
        let began = std::time::Instant::now();
        let damage = Arc::new(DamageFound::default());
        let dirs = Arc::new(self.open_dirs(&manager_cell, &damage)?);
        let (logs, logs_after) = (dirs.ids().len(), began.elapsed());
        // Set once, by this thread.
        let _ = self.dirs.set(Arc::clone(&dirs));
        let (image, controllers) = self.metadata();
        let clean_epoch = take_clean_epoch(&*config.disk, dir);
        let registration = Arc::new(Registration::new(config.clone(), clean_epoch));
        let streams = config.machine.replication_streams();
        let leader_links = Arc::new(LeaderLinks::new(self.runtimes.replication.clone(), streams));
        let clock = Clock::start();
        let measures = self.measures(&dirs, clock);
        let context = self.context(clock, &leader_links, &measures, damage);
        let manager = ReplicaManager::new(config, Arc::clone(&dirs), Arc::clone(&context));
        let manager = Arc::new(manager);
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
        let disk_reads = Arc::new(DiskReads::new(config.machine.disk_reads()));
        let store = Option::zip(config.object_store.clone(), self.runtimes.tiering.clone());
        let broker = Arc::new(Broker {
            producer_ids: ProducerIds::new(&image),
            tiering: store
                .map(|it| Tiering::new(it, config, clock, &image, &controllers, &disk_reads)),
            config: config.clone(),
            clock: context.clock,
            coordinators: Coordinators::new(context.clock, &image, &manager),
            transactions: Coordinators::new(context.clock, &image, &manager),
            schema_coordinators: Coordinators::new(context.clock, &image, &manager),
            image,
            manager,
            controllers,
            registration,
            leader_links,
            unread: Arc::default(),
            incoming: Arc::new(UnreadRoom::of_requests()),
            answers: Arc::new(UnreadRoom::of_answers()),
            disk_reads,
            mirrors: Links::default(),
            shares: Shares::default(),
            schemas: Default::default(),
            peers: Peers::new(config.dialer.clone()),
            measures,
            meters: Meters::default(),
            log_ends: LogEnds::default(),
            recorder: Recorder::new(clock),
            address_warning: AddressWarning::default(),
            fenced_since: FencedSince::default(),
            produce_bytes: Arc::new(Semaphore::new(BYTES_IN_FLIGHT)),
            validators: Validators::default(),
            known_passwords: KnownPasswords::default(),
            logins: Logins::default(),
            refusals: Refusals::default(),
        });
        self.cell.set(Arc::clone(&broker));
        gauges::register(&self.metrics, &broker);
        self.start_upkeep(&broker, &context, &dirs)?;
        self.spawn(&broker, &context);
        self.start_cleanup(&broker)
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

    /// Starts the units of the scrubbers, of moves between directories and of the producers' state.
    fn start_upkeep(
        &self,
        broker: &Broker,
        context: &ReplicaContext,
        dirs: &Arc<LogDirs>,
    ) -> Result<(), String> {
        let (stop, pace) = (&self.background, self.config.scrub);
        for dir in dirs.opened() {
            let damage = Arc::clone(&context.damage);
            scrubber::start(Arc::clone(dirs), Arc::clone(dir), damage, pace, stop)?;
        }
        if !self.config.log_dirs.is_empty() || dirs.has_leftovers() {
            let mut mover = Mover::new(Arc::clone(&broker.manager));
            stop.start("log-mover", move |_| mover.step())?;
        }
        producer_state::start(Arc::clone(&broker.manager), stop)
    }

    /// Starts what removes records: retention, the search for stray logs, and compaction.
    fn start_cleanup(&self, broker: &Broker) -> Result<(), String> {
        let (sender, caught_up) = tokio::sync::watch::channel(false);
        let (manager, image) = (|| Arc::clone(&broker.manager), || Arc::clone(&broker.image));
        let catch_up = periodic::catch_up(Arc::clone(&broker.registration), image(), sender);
        let every = self.config.retention_check_interval;
        let retention = periodic::retention(manager(), every, caught_up.clone());
        let strays = periodic::set_strays_aside(manager(), image(), caught_up.clone());
        self.tasks.lock().extend([
            self.runtimes.background.spawn(catch_up),
            self.runtimes.background.spawn(retention),
            self.runtimes.background.spawn(strays),
        ]);
        if let Some(tiering) = &broker.tiering {
            self.tasks
                .lock()
                .push(tiering.start(&broker.manager, &self.config));
        }
        self.start_compaction(broker, &caught_up)
    }

    /// Starts the units of compaction, which end when the store closes.
    fn start_compaction(&self, broker: &Broker, caught_up: &CaughtUp) -> Result<(), String> {
        let shards = self.config.machine.compaction_threads();
        (0..shards).try_for_each(|shard| {
            let mut compaction = Compaction {
                manager: Arc::clone(&broker.manager),
                tiering: broker.tiering.clone(),
                shard: (shard, shards),
                clock: broker.clock,
                schedule: Schedule::new(self.config.compaction_check_interval),
                caught_up: caught_up.clone(),
                paused: BTreeMap::new(),
                told: Unreadable::default(),
            };
            self.background
                .start("log-compaction", move |_| compaction.step())
        })
    }

    fn open_dirs(
        &self,
        manager: &Arc<OnceLock<Arc<ReplicaManager>>>,
        damage: &Arc<DamageFound>,
    ) -> Result<LogDirs, String> {
        let (config, machine) = (&self.config, self.config.machine);
        // The directories share memory and open files.
        let dirs = config.log_dirs.len().max(1);
        let store = StoreConfig {
            scheduler: env::scheduler(),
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
            // Until all brokers run a version that knows placed appends.
            place_from_bytes: usize::MAX,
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
            flushed,
            found: Arc::clone(damage),
            fatal: Arc::clone(&self.fatal),
        };
        opening.open()
    }

    fn spawn(&self, broker: &Arc<Broker>, context: &Arc<ReplicaContext>) {
        let (control, background) = (&self.runtimes.control, &self.runtimes.background);
        let mut tasks = self.tasks.lock();
        let mut spawn = |task: JoinHandle<()>| tasks.push(task);
        let refused = what_to_do(Arc::clone(&self.fatal));
        let manager = Arc::clone(&broker.manager);
        let watcher = Watcher {
            node_id: self.config.node_id,
            incarnation: self.config.incarnation,
            image: Arc::clone(&broker.image),
            apply: Arc::new(move |change| manager.apply(change)),
            controllers: Arc::clone(&broker.controllers),
            refused: Arc::clone(&refused),
        };
        spawn(background.spawn(Arc::new(watcher).run()));
        spawn(control.spawn(Arc::clone(&broker.registration).run(
            Arc::clone(&broker.controllers),
            Arc::clone(&broker.image),
            refused,
        )));
        spawn(control.spawn(Arc::clone(&context.isr).run(
            Arc::clone(&broker.manager),
            Arc::clone(&broker.image),
            Arc::clone(&broker.controllers),
            Arc::clone(&broker.registration),
            Arc::clone(&broker.measures),
        )));
        for dir in broker.manager.dirs().opened() {
            spawn(background.spawn(Arc::clone(&dir.space).run(Arc::clone(dir))));
        }
        let damage = DamageReports {
            manager: Arc::clone(&broker.manager),
            controllers: Arc::clone(&broker.controllers),
            registration: Arc::clone(&broker.registration),
            image: Arc::clone(&broker.image),
            found: Arc::clone(&context.damage),
        };
        spawn(background.spawn(Arc::new(damage).run()));
        spawn(background.spawn(keep_producer_ids(Arc::clone(broker))));
        spawn(background.spawn(LogEnds::run(Arc::clone(broker))));
        let (measures, image) = (Arc::clone(&broker.measures), Arc::clone(&broker.image));
        let throughput = periodic::note_throughput(measures, broker.clock, image);
        spawn(background.spawn(throughput));
        spawn(background.spawn(timeseries::run(Arc::clone(broker))));
        spawn(background.spawn(Logins::run(Arc::clone(broker))));
        let manager = Arc::clone(&broker.manager);
        spawn(background.spawn(periodic::tick(manager)));
        let coordinators = Arc::clone(&broker.coordinators);
        spawn(background.spawn(coordinators.run()));
        let coordinators = Arc::clone(&broker.transactions);
        spawn(background.spawn(coordinators.run()));
        spawn(background.spawn(Arc::clone(&broker.schema_coordinators).run()));
        spawn(background.spawn(markers::run(Arc::clone(broker))));
        spawn(background.spawn(Shares::run(Arc::clone(broker))));
        spawn(background.spawn(backup::points::run(Arc::clone(broker))));
        let fetching = self.runtimes.replication.clone();
        spawn(background.spawn(Links::run(Arc::clone(broker), fetching)));
        let registration = Arc::clone(&broker.registration);
        spawn(background.spawn(self.health.clone().follow(registration)));
    }
}

async fn keep_producer_ids(broker: Arc<Broker>) {
    let (controllers, registration) = (&broker.controllers, &broker.registration);
    broker
        .producer_ids
        .run(Arc::clone(controllers), Arc::clone(registration))
        .await;
}

/// Runs the work, and turns a panic into an error: otherwise the node would stay up without a
/// working broker.
pub fn or_panic(work: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|_| Err("recovering the logs panicked".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The process must end, so that its supervisor can restart it.
    #[test]
    fn a_recovery_that_panics_has_failed() {
        assert_eq!(or_panic(|| Ok(())), Ok(()));
        assert!(or_panic(|| panic!("on purpose")).is_err());
    }
}
