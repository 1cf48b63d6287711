//! The threads of a shard. Its loop runs all tasks that are ready, commits the journal once, and
//! lets the tasks answer.
//!
//! The loop leaves the runtime for each commit. If the disk keeps the loop waiting, a standby
//! thread runs the tasks until the loop is back.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::task::Poll;
use std::thread::{self, Thread};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::Shared;
use futures::task::AtomicWaker;
use ottla_log::store::inline::{Commit, next_commit};
use parking_lot::RwLock;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use super::Env;

/// The standby takes over when it sees the same commit twice, this far apart.
const WATCH_INTERVAL: Duration = Duration::from_millis(10);

type Stopped = Shared<oneshot::Receiver<()>>;

struct Shard {
    /// `None` once the shard has stopped. The sender is dropped after the tasks.
    runtime: RwLock<Option<(Runtime, oneshot::Sender<()>)>>,
    /// Odd during a commit.
    turn: AtomicU64,
    commit_ended: AtomicWaker,
    /// The standby sleeps until the next commit.
    is_unwatched: AtomicBool,
}

/// Drives the runtime until `stopped`, and then drops its tasks and `ending`.
pub(super) fn start(
    name: &str,
    env: Arc<Env>,
    runtime: Runtime,
    stopped: oneshot::Receiver<()>,
    ending: oneshot::Sender<()>,
) -> io::Result<()> {
    let shard = Arc::new(Shard {
        runtime: RwLock::new(Some((runtime, ending))),
        turn: AtomicU64::new(0),
        commit_ended: AtomicWaker::new(),
        is_unwatched: AtomicBool::new(false),
    });
    let stopped = stopped.shared();
    let standby = {
        let (shard, env, stopped) = (Arc::clone(&shard), Arc::clone(&env), stopped.clone());
        thread::Builder::new()
            .name("standby".to_owned())
            .spawn(move || env.enter(|| shard.stand_by(stopped)))?
    };

    thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || env.enter(|| shard.run_loop(stopped, standby.thread())))
        .map(drop)
}

impl Shard {
    fn run_loop(&self, mut stopped: Stopped, standby: &Thread) {
        let mut synced: Option<Commit> = None;
        while let Some(mut commit) = self.run_tasks_until(&mut stopped, async {
            // Inside the runtime, waking a task needs no system call.
            synced.into_iter().for_each(Commit::report);
            next_commit().await
        }) {
            self.turn.fetch_add(1, SeqCst);
            if self.is_unwatched.load(SeqCst) {
                standby.unpark();
            }
            while commit.step() {}
            self.turn.fetch_add(1, SeqCst);
            self.commit_ended.wake();
            synced = Some(commit);
        }
        standby.unpark();
    }

    fn stand_by(&self, mut stopped: Stopped) {
        let is_running = || self.runtime.read().is_some();
        while is_running() {
            let seen = self.turn.load(SeqCst);
            let has_moved = || self.turn.load(SeqCst) != seen;
            thread::sleep(WATCH_INTERVAL);
            if has_moved() {
                continue;
            }
            if seen.is_multiple_of(2) {
                self.is_unwatched.store(true, SeqCst);
                if !has_moved() && is_running() {
                    thread::park();
                }
                self.is_unwatched.store(false, SeqCst);
            } else {
                let is_back = poll_fn(|context| {
                    self.commit_ended.register(context.waker());
                    if has_moved() {
                        Poll::Ready(())
                    } else {
                        Poll::Pending
                    }
                });
                self.run_tasks_until(&mut stopped, is_back);
            }
        }
    }

    /// Returns `None` if the shard stops first.
    fn run_tasks_until<T>(
        &self,
        stopped: &mut Stopped,
        event: impl Future<Output = T>,
    ) -> Option<T> {
        let happened = self.runtime.read().as_ref()?.0.block_on(async {
            tokio::select! {
                biased;
                _ = stopped => None,
                it = event => Some(it),
            }
        });
        if happened.is_none()
            && let Some((runtime, _ending)) = self.runtime.write().take()
        {
            runtime.shutdown_background();
        }
        happened
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_log::disk::{Call, Hold};
    use ottla_log::{LogSettings, LogStore, SimDisk, StoreConfig};
    use ottla_model::{PartitionIndex, TopicId, TopicIdPartition};
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::env::{self, start_shard};

    const TIMEOUT: Duration = Duration::from_secs(30);

    async fn thread_of(shard: &env::Runtime) -> String {
        let task = shard.handle().spawn(async {
            sleep(Duration::from_millis(1)).await;
            thread::current().name().unwrap().to_owned()
        });
        timeout(TIMEOUT, task)
            .await
            .expect("the tasks of the shard have stopped")
            .unwrap()
    }

    /// Returns when the loop hangs in a commit. The unit of a new store may take a commit first.
    async fn hang(shard: &env::Runtime) -> (Hold, Arc<LogStore>) {
        loop {
            let (disk, dir) = (SimDisk::new(), Path::new("/log"));
            let config = StoreConfig {
                journal_file_bytes: 4096,
                ..StoreConfig::default()
            };
            let store = LogStore::open(
                Arc::new(disk.clone()),
                dir,
                config,
                Arc::new(|_| {}),
                Arc::new(drop),
            );
            let store = Arc::new(store.unwrap());
            let hung = (disk.hold(Call::Write, "journal"), Arc::clone(&store));
            thread_of(shard).await;
            let id = TopicIdPartition::new(TopicId::from_bytes([1; 16]), PartitionIndex(0));
            shard
                .handle()
                .spawn(async move { store.get_or_create(id, LogSettings::default()) });
            assert!(hung.0.wait_until_reached());
            if thread_of(shard).await == "standby" {
                return hung;
            }
        }
    }

    #[tokio::test]
    async fn tasks_run_during_a_hung_commit_and_return_to_the_loop() {
        let shard = start_shard("loop").unwrap();
        let (hold, _store) = timeout(TIMEOUT, hang(&shard)).await.unwrap();
        hold.release();
        timeout(TIMEOUT, async {
            while thread_of(&shard).await != "loop" {}
        })
        .await
        .unwrap();
        timeout(TIMEOUT, shard.stop()).await.unwrap();
    }

    #[tokio::test]
    async fn a_shard_stops_during_a_hung_commit() {
        let shard = start_shard("loop").unwrap();
        let _hung = timeout(TIMEOUT, hang(&shard)).await.unwrap();
        timeout(TIMEOUT, shard.stop()).await.unwrap();
    }
}
