//! Which thread serves a connection. `Produce` is served on a shard, beside replication and the
//! journal. Requests that may take long are served on a client thread, where they delay neither.

use std::future::{pending, poll_fn};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;

use futures::future::BoxFuture;
use ottla_kafka::Message as _;
use ottla_kafka::messages::produce::ProduceRequest;
use ottla_kafka::messages::transactions::EndTxnRequest;
use ottla_shell::tasks::Task;
use tokio::runtime::Handle;

/// A larger request takes milliseconds to decode and to validate.
const REQUEST_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The shards, which take the connections of producers in turn.
pub struct Shards {
    all: Vec<Handle>,
    turn: AtomicUsize,
    /// A task on each shard holds it, until that shard stops.
    running: Weak<()>,
}

impl Shards {
    pub fn new(all: Vec<Handle>) -> Shards {
        let running = Arc::new(());
        for shard in &all {
            let running = Arc::clone(&running);
            Task::request(async {
                let _running = running;
                pending::<()>().await
            })
            .start_on(shard);
        }
        Shards {
            all,
            turn: AtomicUsize::new(0),
            running: Arc::downgrade(&running),
        }
    }

    fn has_stopped(&self) -> bool {
        self.running.strong_count() < self.all.len()
    }

    fn next(&self) -> Handle {
        self.all[self.turn.fetch_add(1, Relaxed) % self.all.len()].clone()
    }
}

/// The two threads of a connection. Only the connection's task uses it.
pub struct Affinity {
    shards: Arc<Shards>,
    client_thread: Handle,
    shard: OnceLock<Handle>,
    is_on_shard: AtomicBool,
    is_moving: AtomicBool,
    /// The requests that are not answered yet. Answers leave in their order.
    unanswered: AtomicUsize,
    /// So many answers must leave before no long request is left, and the connection may move.
    answers_before_shard: AtomicUsize,
}

impl Affinity {
    /// For a connection that begins on the current thread.
    pub fn new(shards: &Arc<Shards>) -> Arc<Affinity> {
        Arc::new(Affinity {
            shards: Arc::clone(shards),
            client_thread: Handle::current(),
            shard: OnceLock::new(),
            is_on_shard: AtomicBool::new(false),
            is_moving: AtomicBool::new(false),
            unanswered: AtomicUsize::new(0),
            answers_before_shard: AtomicUsize::new(0),
        })
    }

    /// Runs the connection's future, and moves it whenever it asks for that.
    pub fn run(self: Arc<Self>, mut connection: BoxFuture<'static, ()>) {
        let thread = match self.is_on_shard.load(Relaxed) {
            true => self.shard.get_or_init(|| self.shards.next()).clone(),
            false => self.client_thread.clone(),
        };
        Task::request(async move {
            let moves = poll_fn(|context| {
                // The connection may have timers of its shard, which panic once that has stopped.
                if self.shards.has_stopped() {
                    return Poll::Ready(false);
                }
                match connection.as_mut().poll(context) {
                    Poll::Pending if self.is_moving.swap(false, Relaxed) => Poll::Ready(true),
                    polled => polled.map(|()| false),
                }
            });
            if moves.await {
                self.run(connection);
            }
        })
        .start_on(&thread);
    }

    /// The oldest request was answered.
    pub fn answered(&self) {
        for count in [&self.unanswered, &self.answers_before_shard] {
            count.store(count.load(Relaxed).saturating_sub(1), Relaxed);
        }
    }

    /// Continues on the thread for this request. Returns true at the first arrival on the shard.
    pub async fn move_for(&self, request: &[u8]) -> bool {
        let unanswered = self.unanswered.fetch_add(1, Relaxed) + 1;
        let is_short = match request.first_chunk().copied().map(i16::from_be_bytes) {
            _ if request.len() > REQUEST_BYTES_MAX => false,
            Some(ProduceRequest::KEY) => true,
            Some(EndTxnRequest::KEY) => return false,
            _ => false,
        };
        if !is_short {
            self.answers_before_shard.store(unanswered, Relaxed);
        }
        let needs_shard = self.answers_before_shard.load(Relaxed) == 0;
        if self.is_on_shard.swap(needs_shard, Relaxed) == needs_shard {
            return false;
        }
        let is_first = self.shard.get().is_none();
        self.is_moving.store(true, Relaxed);
        // Needs no waker: the task on the other thread begins with a poll.
        poll_fn(|_| {
            if self.is_moving.load(Relaxed) {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
        .await;
        is_first
    }
}

#[cfg(test)]
mod tests {
    use ottla_shell::env::{start_runtime, start_shard};

    use super::*;

    #[tokio::test]
    async fn a_producer_is_served_on_a_shard_and_its_long_requests_are_not() {
        let (client, shard) = (
            start_runtime("client").unwrap(),
            start_shard("shard").unwrap(),
        );
        let shards = Arc::new(Shards::new(vec![shard.handle().clone()]));
        let affinity = client
            .handle()
            .spawn(async move { Affinity::new(&shards) })
            .await
            .unwrap();
        let (sender, served) = tokio::sync::oneshot::channel();
        Arc::clone(&affinity).run(Box::pin(async move {
            let mut threads = Vec::new();
            // The fetch is still open at the next request.
            for (key, answers) in [(3, 1), (0, 0), (26, 2), (1, 0), (0, 1), (0, 0)] {
                let mark = if affinity.move_for(&[0, key]).await {
                    "!"
                } else {
                    ""
                };
                (0..answers).for_each(|_| affinity.answered());
                threads.push(format!("{}{mark}", std::thread::current().name().unwrap()));
            }
            sender.send(threads).unwrap();
        }));
        assert_eq!(
            served.await.unwrap(),
            ["client", "shard!", "shard", "client", "client", "shard"]
        );
    }

    #[tokio::test]
    async fn a_connection_is_not_polled_after_its_shard_has_stopped() {
        let shard = start_shard("shard").unwrap();
        let affinity = Affinity::new(&Arc::new(Shards::new(vec![shard.handle().clone()])));
        shard.stop().await;
        let (sender, polled) = tokio::sync::oneshot::channel();
        affinity.run(Box::pin(async { sender.send(()).unwrap() }));
        assert!(polled.await.is_err());
    }
}
