//! One run of a node's program, and the environment that it gets.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_log::SimDisk;
use ottla_log::unit::{Next, Scheduler, Unit};
use ottla_model::TimestampMs;
use ottla_node::config::NodeConfig;
use ottla_node::env::{Blocking, Randomness, Runtime, Spawner, WallClock};
use ottla_node::{Crash, Departure, Env, Hooks, Inspector, Metrics, Node};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};

use super::dice::{self, Delay};
use super::net::Interface;
use super::os;
use super::shard::run_shard;
use super::store::Store;
use super::thread::Thread;
use super::units::{Needs, Units};

/// Of a thread that gets little CPU time. The main thread, which seldom has work, is one.
const SLOW_THREAD: Delay = Delay {
    usual: 30,
    rare: 30,
};

/// A machine's time of day: how many milliseconds it is ahead of the simulation's.
#[derive(Debug, Default)]
pub struct Clock(pub AtomicI64);

impl Clock {
    pub fn now(&self) -> TimestampMs {
        TimestampMs((os::EPOCH_MS + os::now()).cast_signed() + self.0.load(Relaxed))
    }
}

impl WallClock for Clock {
    fn since_epoch(&self) -> Duration {
        Duration::from_millis(self.now().0.cast_unsigned())
    }
}

#[derive(Debug)]
struct Dice;

impl Randomness for Dice {
    fn fill(&self, bytes: &mut [u8]) {
        dice::fill(bytes);
    }
}

/// How a process ended by itself.
#[derive(Debug)]
pub enum Exit {
    Stopped,
    CrashedByDrill,
    DidNotStart(String),
    Failed(String),
}

/// How long threads wait for the CPU, and units for the disk.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    pub thread: Delay,
    /// The share of the threads that are slow, in percent. The others overtake them.
    pub slow_threads: u32,
    pub disk: Delay,
}

pub struct Process {
    pub interface: Interface,
    pub units: Arc<Units>,
    threads: Arc<Threads>,
    env: Arc<Env>,
    disk: SimDisk,
    controls: Arc<Controls>,
    exit: oneshot::Receiver<Exit>,
}

/// What the supervisor shares with the main thread.
#[derive(Default)]
struct Controls {
    sigterm: Notify,
    has_crashed: AtomicBool,
    /// Set once the node has started.
    metrics: OnceLock<Metrics>,
    inspector: OnceLock<Inspector>,
}

impl Process {
    pub fn start(
        config: NodeConfig,
        disk: &SimDisk,
        clock: &Arc<Clock>,
        interface: Interface,
        timing: Timing,
    ) -> Process {
        let units = Arc::new(Units::new(disk.clone(), timing.disk));
        let threads = Arc::new(Threads {
            all: Mutex::default(),
            node_env: OnceLock::new(),
            timing,
            units: Arc::clone(&units),
        });
        let env = Env {
            disk: Arc::new(disk.clone()),
            clock: clock.clone(),
            network: Arc::new(interface.clone()),
            random: Arc::new(Dice),
            spawner: threads.clone(),
            object_store: config
                .tiered_storage
                .as_ref()
                .map(|it| Arc::new(Store(it.url.clone())) as _),
            supervisor: Arc::default(),
        };
        let (controls, (exits, exit)) = (Arc::default(), oneshot::channel());
        threads
            .add(SLOW_THREAD)
            .spawn(main(env.clone(), config, Arc::clone(&controls), exits));
        Process {
            interface,
            units,
            threads,
            env: Arc::new(env),
            disk: disk.clone(),
            controls,
            exit,
        }
    }

    /// Runs for one millisecond. Nothing happens after the disk has lost power.
    pub fn run(&mut self) -> Option<Exit> {
        let has_crashed = || self.controls.has_crashed.load(Relaxed);
        let is_alive = || !self.disk.is_without_power() && !has_crashed();
        self.threads.node_env.get().unwrap_or(&self.env).enter(|| {
            self.units.run(is_alive);
            for (thread, is_shard) in self.threads.due().iter().filter(|_| is_alive()) {
                match is_shard {
                    true => run_shard(thread, &self.units),
                    false => thread.run(),
                }
            }
        });
        let crash = has_crashed().then_some(Exit::CrashedByDrill);
        crash.or_else(|| self.exit.try_recv().ok())
    }

    /// Asks for a controlled shutdown.
    pub fn terminate(&self) {
        self.controls.sigterm.notify_one();
    }

    /// What `/metrics` shows, once the node has started.
    pub fn metrics(&self) -> Option<String> {
        self.env
            .enter(|| self.controls.metrics.get().map(Metrics::text))
    }

    /// `None` until the node has started.
    pub fn inspector(&self) -> Option<&Inspector> {
        self.controls.inspector.get()
    }

    pub fn tasks(&self) -> usize {
        let threads = self.threads.all.lock();
        threads
            .iter()
            .map(|it| it.thread.runtime.metrics().num_alive_tasks())
            .sum()
    }
}

/// What `ottla server` does.
async fn main(env: Env, config: NodeConfig, controls: Arc<Controls>, exit: oneshot::Sender<Exit>) {
    let crashing = Arc::clone(&controls);
    let crash = move || crashing.has_crashed.store(true, Relaxed);
    let hooks = Hooks {
        crash: Some(Crash(Arc::new(crash))),
        ..Hooks::default()
    };
    let node = match Node::start_in(env, config, hooks).await {
        Ok(node) => node,
        Err(error) => return drop(exit.send(Exit::DidNotStart(error.to_string()))),
    };
    controls.metrics.get_or_init(|| node.metrics().clone());
    controls.inspector.get_or_init(|| node.inspector());
    tokio::select! {
        reason = node.wait_failed() => {
            let _ = exit.send(Exit::Failed(reason));
            // A process that exits runs no destructors.
            std::future::pending::<()>().await;
        }
        () = controls.sigterm.notified() => {
            node.shutdown(Departure::FromTheCluster).await;
            let _ = exit.send(Exit::Stopped);
        }
    }
}

#[derive(Debug)]
struct Threads {
    all: Mutex<Vec<Scheduled>>,
    /// The environment that the node gives its threads, with a network that can go silent.
    node_env: OnceLock<Arc<Env>>,
    timing: Timing,
    units: Arc<Units>,
}

#[derive(Debug)]
struct Scheduled {
    thread: Arc<Thread>,
    delay: Delay,
    next_at: u64,
    is_shard: bool,
}

impl Threads {
    fn add(&self, delay: Delay) -> Handle {
        let thread = Arc::new(Thread::new());
        let handle = thread.runtime.handle().clone();
        self.all.lock().push(Scheduled {
            thread,
            delay,
            next_at: 0,
            is_shard: false,
        });
        handle
    }

    /// The threads that get the CPU now, in their order, and whether each is a shard.
    fn due(&self) -> Vec<(Arc<Thread>, bool)> {
        let mut all = self.all.lock();
        let due = all
            .iter_mut()
            .filter(|it| it.next_at <= os::now())
            .map(|it| {
                it.next_at = os::now() + 1 + it.delay.draw();
                (Arc::clone(&it.thread), it.is_shard)
            });
        dice::shuffled(due.collect())
    }
}

impl Spawner for Threads {
    fn runtime(&self, _: &str, env: Arc<Env>) -> io::Result<Runtime> {
        self.node_env.get_or_init(|| env);
        let delay = match dice::percent(self.timing.slow_threads) {
            true => SLOW_THREAD,
            false => self.timing.thread,
        };
        Ok(Runtime::borrowed(self.add(delay)))
    }

    fn shard(&self, name: &str, env: Arc<Env>) -> io::Result<Runtime> {
        let runtime = self.runtime(name, env)?;
        self.all.lock().last_mut().expect("the new thread").is_shard = true;
        Ok(runtime)
    }

    fn blocking(&self, call: Blocking) {
        self.units.add(
            "blocking call",
            Arc::default(),
            BlockingCall::new(call),
            Needs::Disk,
        );
    }

    fn compute(&self, call: Blocking) {
        self.units.add(
            "computation",
            Arc::default(),
            BlockingCall::new(call),
            Needs::Cpu,
        );
    }

    fn scheduler(&self) -> Arc<dyn Scheduler> {
        self.units.clone()
    }
}

/// Time passes before the call, and again before its task has the result.
struct BlockingCall {
    runtime: Handle,
    call: Option<Blocking>,
    reply: Option<Box<dyn FnOnce() + Send>>,
}

impl BlockingCall {
    fn new(call: Blocking) -> Box<BlockingCall> {
        Box::new(BlockingCall {
            runtime: Handle::current(),
            call: Some(call),
            reply: None,
        })
    }
}

impl Unit for BlockingCall {
    fn step(&mut self) -> Next {
        let _runtime = self.runtime.enter();
        if let Some(call) = self.call.take() {
            self.reply = Some(call());
            return Next::Now;
        }
        self.reply.take().into_iter().for_each(|reply| reply());
        Next::Never
    }
}
