//! Recovers a broker's logs, puts its parts together, and starts its background work.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_broker_admin::{Broker, BrokerCell};
use ottla_broker_base::stop::Stop;
use ottla_broker_grpc::Health;
use ottla_broker_replicas::recovery::{Recovered, Recovery};
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::gauges;
use crate::upkeep::compaction::{Compaction, Schedule, Unreadable};
use crate::upkeep::damage::DamageReports;
use crate::upkeep::mover::Mover;
use crate::upkeep::periodic::{self, CaughtUp};
use crate::upkeep::repair::Repairs;
use crate::upkeep::{producer_state, scrubber};

/// What the start of a broker needs.
pub struct Startup {
    pub recovery: Recovery,
    pub background: Arc<Stop>,
    pub cell: BrokerCell,
    pub tasks: Arc<Mutex<JoinSet<()>>>,
    pub health: Health,
}

impl Startup {
    /// Recovers the logs and assembles the broker. Blocks.
    pub fn run(&self) -> Result<(), String> {
        let recovered = self.recovery.run()?;
        let tasks = &mut *self.tasks.lock();
        let broker = Broker::start(&recovered, tasks);
        self.cell.set(Arc::clone(&broker));
        gauges::register(&self.recovery.metrics, &broker);
        self.start_upkeep(&recovered)?;
        recovered.start(tasks);
        let caught_up = self.start_tasks(&broker, &recovered, tasks);
        self.start_compaction(&broker, &caught_up)
    }

    /// Starts the units of the scrubbers, of moves between directories and of the producers' state.
    fn start_upkeep(&self, recovered: &Recovered) -> Result<(), String> {
        let (config, manager) = (&recovered.config, &recovered.manager);
        let (stop, dirs) = (&self.background, manager.dirs());
        for dir in dirs.opened() {
            scrubber::start(Arc::clone(dir), config.scrub, stop)?;
        }
        if !config.log_dirs.is_empty() || dirs.has_leftovers() {
            let mut mover = Mover::new(Arc::clone(manager));
            stop.start("log-mover", move |_| mover.step())?;
        }
        producer_state::start(Arc::clone(manager), stop)
    }

    /// Starts the tasks of health, corruption, throughput, retention, erasure and stray logs.
    fn start_tasks(
        &self,
        broker: &Arc<Broker>,
        recovered: &Recovered,
        tasks: &mut JoinSet<()>,
    ) -> CaughtUp {
        let manager = || Arc::clone(&recovered.manager);
        let image = || Arc::clone(&recovered.image);
        let registration = || Arc::clone(&recovered.registration);
        let replicas = &recovered.replicas;
        let damage = Arc::new(DamageReports {
            manager: manager(),
            controllers: Arc::clone(&recovered.controllers),
            registration: registration(),
            image: image(),
            found: Arc::clone(&replicas.damage),
        });
        let measures = Arc::clone(&replicas.measures);
        let throughput = periodic::note_throughput(measures, replicas.clock, image());
        let (sender, caught_up) = tokio::sync::watch::channel(false);
        let catch_up = periodic::catch_up(registration(), image(), sender);
        let every = recovered.config.retention_check_interval;
        let retention = periodic::retention(manager(), every, caught_up.clone());
        let strays = periodic::set_strays_aside(manager(), image(), caught_up.clone());
        let repairs = Repairs {
            broker: Arc::clone(broker),
            beyond_repair: Arc::clone(&replicas.damage),
        };
        let (dirs, deadline) = (recovered.manager.dirs(), recovered.config.erasure_deadline);
        let erasure = periodic::erasure(Arc::clone(dirs), deadline, caught_up.clone());
        for task in [
            Task::lasting("repairs", repairs.run(caught_up.clone())),
            Task::lasting("erasure", erasure),
            Task::lasting("storage-notes", periodic::keep_notes(manager())),
            Task::lasting("high-watermarks", manager().keep_high_watermarks_saved()),
            Task::lasting("corruption-reports", damage.run()),
            Task::lasting("throughput", throughput),
            Task::lasting("grpc-health", self.health.clone().follow(registration())),
            Task::finite("metadata-catch-up", catch_up),
            Task::lasting("retention", retention),
            Task::finite("stray-logs", strays),
        ] {
            task.start_in_on(tasks, &recovered.runtimes.background);
        }
        caught_up
    }

    /// Starts the units of compaction, which end when the store closes.
    fn start_compaction(&self, broker: &Broker, caught_up: &CaughtUp) -> Result<(), String> {
        let shards = broker.config.machine.compaction_threads();
        (0..shards).try_for_each(|shard| {
            let mut compaction = Compaction {
                manager: Arc::clone(&broker.manager),
                tiering: broker.tiering.clone(),
                shard: (shard, shards),
                clock: broker.clock,
                schedule: Schedule::new(broker.config.compaction_check_interval),
                caught_up: caught_up.clone(),
                paused: BTreeMap::new(),
                told: Unreadable::default(),
            };
            self.background
                .start("log-compaction", move |_| compaction.step())
        })
    }
}
