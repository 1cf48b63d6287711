//! Where a node's tasks, blocking calls and units run.

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock};
use std::task::Waker;
use std::time::{Duration, Instant};

use ottla_log::unit::{Next, Scheduler, Signal, Threads, Unit};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::{Env, System, current};
use crate::tasks::{self, panic_message};

/// The most threads for the blocking calls of one runtime.
const BLOCKING_THREADS_MAX: usize = 16;

/// A call that may block. It returns the step that passes its result to the waiting task.
pub type Blocking = Box<dyn FnOnce() -> Box<dyn FnOnce() + Send> + Send>;

pub trait Spawner: Debug + Send + Sync + 'static {
    /// A runtime whose tasks run in `env`.
    fn runtime(&self, name: &str, env: Arc<Env>) -> io::Result<Runtime>;
    /// A runtime that also commits what its tasks append to logs.
    fn shard(&self, name: &str, env: Arc<Env>) -> io::Result<Runtime>;

    /// Runs a call that may block, or drops it if the node ends first. Called from a task.
    fn blocking(&self, call: Blocking);

    /// Runs a call that needs only the CPU. It never waits behind the calls of a slow disk.
    fn compute(&self, call: Blocking);
    fn scheduler(&self) -> Arc<dyn Scheduler>;
    /// Called before each step of a supervised task or unit, and as a part of that step. `waker`
    /// asks for another step.
    fn before_step(&self, _name: &'static str, _waker: &Waker) {}
}

/// Runs tasks until it is stopped or dropped.
#[derive(Debug)]
pub struct Runtime {
    handle: Handle,
    /// Dropping the sender ends the thread, and the receiver learns when it has ended.
    thread: Option<(oneshot::Sender<()>, oneshot::Receiver<()>)>,
}

impl Runtime {
    /// A runtime that somebody else drives, and ends with its tasks.
    pub fn borrowed(handle: Handle) -> Runtime {
        Runtime {
            handle,
            thread: None,
        }
    }

    fn driven_by(
        name: &str,
        start: impl FnOnce(
            tokio::runtime::Runtime,
            oneshot::Receiver<()>,
            oneshot::Sender<()>,
        ) -> io::Result<()>,
    ) -> io::Result<Runtime> {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .thread_name(format!("{name}-blocking"))
            .build()?;
        let handle = runtime.handle().clone();
        let ((stop, stopped), (ending, ended)) = (oneshot::channel(), oneshot::channel());
        start(runtime, stopped, ending)?;
        Ok(Runtime {
            handle,
            thread: Some((stop, ended)),
        })
    }

    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Waits until the thread has dropped its tasks.
    pub async fn stop(self) {
        if let Some((stop, ended)) = self.thread {
            drop(stop);
            let _ = ended.await;
        }
    }
}

impl Spawner for System {
    /// A thread with a single-threaded runtime. One busy connection has twice the throughput on it
    /// as on a work-stealing one, and the tasks of other runtimes cannot delay its own.
    fn runtime(&self, name: &str, env: Arc<Env>) -> io::Result<Runtime> {
        Runtime::driven_by(name, |runtime, stopped, ending| {
            let run = move || {
                let _ = runtime.block_on(stopped);
                runtime.shutdown_background();
                drop(ending);
            };
            let thread = std::thread::Builder::new().name(name.to_owned());
            thread.spawn(move || env.enter(run)).map(drop)
        })
    }

    fn shard(&self, name: &str, env: Arc<Env>) -> io::Result<Runtime> {
        Runtime::driven_by(name, |runtime, stopped, ending| {
            super::shard::start(name, env, runtime, stopped, ending)
        })
    }

    fn blocking(&self, call: Blocking) {
        tokio::task::spawn_blocking(|| call()());
    }

    fn compute(&self, call: Blocking) {
        static POOL: LazyLock<tokio::runtime::Runtime> = LazyLock::new(|| {
            Builder::new_current_thread()
                .max_blocking_threads(BLOCKING_THREADS_MAX)
                .thread_name("compute")
                .build()
                .expect("a runtime without drivers makes no system call")
        });
        POOL.spawn_blocking(|| call()());
    }

    fn scheduler(&self) -> Arc<dyn Scheduler> {
        Threads::scheduler()
    }
}

/// Starts a runtime in the current environment.
pub fn start_runtime(name: &str) -> io::Result<Runtime> {
    let env = current();
    env.spawner.runtime(name, Arc::clone(&env))
}

/// Starts a shard in the current environment.
pub fn start_shard(name: &str) -> io::Result<Runtime> {
    let env = current();
    env.spawner.shard(name, Arc::clone(&env))
}

/// Why a blocking call has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BlockingError {
    #[error("a blocking call panicked: {0}")]
    Panicked(String),
    #[error("the node is shutting down")]
    Cancelled,
}

/// Starts a call that may block. It runs to its end also if the result is not awaited.
pub fn spawn_blocking<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, BlockingError>> + Send {
    spawn_call(Spawner::blocking, call)
}

/// As [`spawn_blocking`], for a call that takes milliseconds of CPU time and touches no disk.
pub fn spawn_compute<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, BlockingError>> + Send {
    spawn_call(Spawner::compute, call)
}

fn spawn_call<T: Send + 'static>(
    start: fn(&dyn Spawner, Blocking),
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, BlockingError>> + Send {
    let (env, (sender, result)) = (current(), oneshot::channel());
    start(
        &*Arc::clone(&env.spawner),
        Box::new(move || {
            let done = env.enter(|| catch_unwind(AssertUnwindSafe(call)));
            let done = done.map_err(|panic| BlockingError::Panicked(panic_message(&*panic).into()));
            Box::new(move || drop(sender.send(done)))
        }),
    );
    async { result.await.unwrap_or(Err(BlockingError::Cancelled)) }
}

/// The scheduler whose units run in the current environment.
pub fn scheduler() -> Arc<dyn Scheduler> {
    let env = current();
    Arc::new(InEnv {
        inner: env.spawner.scheduler(),
        env,
    })
}

#[derive(Debug)]
struct InEnv {
    env: Arc<Env>,
    inner: Arc<dyn Scheduler>,
}

impl Scheduler for InEnv {
    fn start(
        &self,
        name: &'static str,
        signal: Arc<Signal>,
        unit: Box<dyn Unit>,
    ) -> io::Result<()> {
        let supervised = SupervisedUnit {
            name,
            env: Arc::clone(&self.env),
            waker: Waker::from(Arc::clone(&signal)),
            unit,
        };
        self.inner.start(name, signal, Box::new(supervised))
    }

    fn wait(&self, signal: &Signal, timeout: Option<Duration>) {
        self.inner.wait(signal, timeout);
    }

    fn await_progress(&self) {
        self.inner.await_progress();
    }

    fn now(&self) -> Instant {
        self.inner.now()
    }

    fn threads(&self, requested: usize) -> usize {
        self.inner.threads(requested)
    }
}

/// A unit that runs in its node's environment, and whose panic stops the node.
struct SupervisedUnit {
    name: &'static str,
    env: Arc<Env>,
    waker: Waker,
    unit: Box<dyn Unit>,
}

impl Unit for SupervisedUnit {
    fn step(&mut self) -> Next {
        let step = || tasks::step(&self.env, self.name, &self.waker, || self.unit.step());
        self.env.enter(step)
    }

    fn is_waited_for(&self) -> bool {
        self.unit.is_waited_for()
    }
}
