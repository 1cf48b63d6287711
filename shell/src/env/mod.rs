//! The environment of a node: its disk, wall clock, network, randomness and threads.
//!
//! A node is handed an [`Env`], and every task, unit and blocking call that it starts runs in that
//! one, as tasks run in a tokio runtime. The functions of this module use the current environment;
//! outside of any, that is the operating system's. The disk is always passed explicitly.

mod delay_line;
mod network;
mod object_store;
mod shard;
mod silence;
mod slow_disk;
mod spawner;
pub mod worker;

use std::cell::RefCell;
use std::convert::Infallible;
use std::fmt::Debug;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ottla_log::{Disk, RealDisk};
use rand::distr::uniform::{SampleRange, SampleUniform};
use rand::distr::{Distribution, StandardUniform};
use rand::{Rng as _, RngExt as _, TryRng};

use crate::tasks::Supervisor;
pub use network::{Acceptor, Detached, Network, Socket, Tcp};
pub use object_store::{ObjectStore, StoreFuture};
pub use silence::{Links, Silencer};
pub use slow_disk::SlowDisk;
pub use spawner::{
    Blocking, BlockingError, Runtime, Spawner, scheduler, spawn_blocking, spawn_compute,
    start_runtime, start_shard,
};

/// Everything through which a node reaches the world.
#[derive(Debug, Clone)]
pub struct Env {
    pub disk: Arc<dyn Disk>,
    pub clock: Arc<dyn WallClock>,
    pub network: Arc<dyn Network>,
    pub random: Arc<dyn Randomness>,
    pub spawner: Arc<dyn Spawner>,
    /// `None`: the one that the node's configuration names, if any.
    pub object_store: Option<Arc<dyn ObjectStore>>,
    /// Each node replaces it by its own.
    pub supervisor: Arc<Supervisor>,
}

/// The time of day. It may jump; timeouts use the monotonic time of the process instead.
pub trait WallClock: Debug + Send + Sync + 'static {
    fn since_epoch(&self) -> Duration;
}

/// The source of ids, nonces and keys.
pub trait Randomness: Debug + Send + Sync + 'static {
    fn fill(&self, bytes: &mut [u8]);
}

/// The operating system's clock, randomness and threads.
#[derive(Debug, Clone, Copy)]
pub struct System;

impl WallClock for System {
    fn since_epoch(&self) -> Duration {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
    }
}

impl Randomness for System {
    fn fill(&self, bytes: &mut [u8]) {
        rand::rng().fill_bytes(bytes);
    }
}

static SYSTEM: LazyLock<Arc<Env>> = LazyLock::new(|| Arc::new(Env::system()));

thread_local! {
    static CURRENT: RefCell<Option<Arc<Env>>> = const { RefCell::new(None) };
}

impl Env {
    /// The operating system's.
    pub fn system() -> Env {
        Env {
            disk: Arc::new(RealDisk),
            clock: Arc::new(System),
            network: Arc::new(Tcp),
            random: Arc::new(System),
            spawner: Arc::new(System),
            object_store: None,
            supervisor: Arc::default(),
        }
    }

    /// Calls `run` with this environment as the current one.
    pub fn enter<T>(self: &Arc<Env>, run: impl FnOnce() -> T) -> T {
        struct Restore(Option<Arc<Env>>);
        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.replace(self.0.take());
            }
        }
        let _restore = Restore(CURRENT.replace(Some(Arc::clone(self))));
        run()
    }

    /// Runs a future with this environment as the current one.
    pub async fn scope<T>(self: &Arc<Env>, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        poll_fn(|context| self.enter(|| future.as_mut().poll(context))).await
    }
}

/// `read` must not enter an environment. In return, no reference count is shared between threads.
fn with<T>(read: impl FnOnce(&Arc<Env>) -> T) -> T {
    CURRENT.with_borrow(|env| read(env.as_ref().unwrap_or(&SYSTEM)))
}

/// The current environment, for a thread that is not started through it.
pub fn current() -> Arc<Env> {
    with(Arc::clone)
}

/// The supervisor of the current node.
pub fn supervisor() -> Arc<Supervisor> {
    with(|env| Arc::clone(&env.supervisor))
}

/// The time of day.
pub fn since_epoch() -> Duration {
    with(|env| env.clock.since_epoch())
}

/// Connects to a port.
pub async fn connect(host: &str, port: u16) -> io::Result<Box<dyn Socket>> {
    current().network.connect(host, port).await
}

pub fn random<T>() -> T
where
    StandardUniform: Distribution<T>,
{
    CurrentRng.random()
}

pub fn random_range<T: SampleUniform>(range: impl SampleRange<T>) -> T {
    CurrentRng.random_range(range)
}

struct CurrentRng;

impl TryRng for CurrentRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(self.next_u64() as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let mut bytes = [0; 8];
        self.fill_bytes(&mut bytes);
        Ok(u64::from_le_bytes(bytes))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        with(|env| env.random.fill(bytes));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_log::unit::{Next, Unit};
    use tokio::sync::oneshot;

    use super::*;

    #[derive(Debug)]
    struct Noon;

    const NOON: Duration = Duration::from_secs(43_200);

    impl WallClock for Noon {
        fn since_epoch(&self) -> Duration {
            NOON
        }
    }

    struct ReadsTheClock(Option<oneshot::Sender<Duration>>);

    impl Unit for ReadsTheClock {
        fn step(&mut self) -> Next {
            self.0.take().unwrap().send(since_epoch()).unwrap();
            Next::Never
        }
    }

    #[tokio::test]
    async fn whatever_starts_in_an_environment_runs_in_it() {
        let clock = Arc::new(Noon);
        let env = Arc::new(Env {
            clock,
            ..Env::system()
        });
        let runtime = env.enter(|| start_runtime("test")).unwrap();
        let task = runtime.handle().spawn(async {
            let (sender, of_unit) = oneshot::channel();
            let unit = Box::new(ReadsTheClock(Some(sender)));
            scheduler().start("test", Arc::default(), unit).unwrap();
            let of_call = spawn_blocking(since_epoch).await.unwrap();
            [since_epoch(), of_call, of_unit.await.unwrap()]
        });
        assert_eq!(task.await.unwrap(), [NOON; 3]);
        assert_eq!(env.scope(async { since_epoch() }).await, NOON);
        assert!(since_epoch() > NOON);
        runtime.stop().await;
    }

    #[tokio::test]
    async fn the_panic_of_a_blocking_call_reaches_its_caller() {
        let panicked = spawn_blocking::<()>(|| panic!("on purpose")).await;
        assert_eq!(
            panicked,
            Err(BlockingError::Panicked("on purpose".to_owned()))
        );
    }

    #[tokio::test]
    async fn a_computation_does_not_wait_behind_calls_that_hang() {
        let runtime = start_runtime("test").unwrap();
        let task = runtime.handle().spawn(async {
            let _hung = Vec::from_iter((0..100).map(|_| {
                let (release, released) = oneshot::channel::<()>();
                (release, spawn_blocking(|| released.blocking_recv()))
            }));
            tokio::time::timeout(Duration::from_secs(30), spawn_compute(|| 7)).await
        });
        assert_eq!(task.await.unwrap(), Ok(Ok(7)));
    }
}
