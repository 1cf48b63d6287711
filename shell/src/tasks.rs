//! The tasks of a node, and their supervisor. Every task is started as a [`Task`], whose kind says
//! what a panic means: a node never runs on without one of its parts.

use std::any::Any;
use std::future::{Future, pending};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::env::{self, BlockingError, Env};

/// Keeps the first failure that stops a node. The program around the node exits with it.
#[derive(Debug, Default)]
pub struct Supervisor {
    failure: watch::Sender<Option<String>>,
    is_stopping: AtomicBool,
}

impl Supervisor {
    /// Stops the node. Only the first reason is kept, because it is the cause of the later ones.
    pub fn fail(&self, reason: String) {
        self.failure.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert(reason);
            is_first
        });
    }

    /// The node shuts down, so its lasting tasks may end.
    pub fn expect_stop(&self) {
        self.is_stopping.store(true, Ordering::Release);
    }

    /// Waits for a failure, and returns its reason.
    pub fn wait_failed(&self) -> impl Future<Output = String> + Send + use<> {
        let mut failure = self.failure.subscribe();
        async move {
            let failed = failure.wait_for(Option::is_some).await;
            match failed.ok().and_then(|reason| reason.clone()) {
                Some(reason) => reason,
                // The node was shut down.
                None => pending().await,
            }
        }
    }

    fn on_panic(&self, name: &str, panic: Box<dyn Any + Send>) -> ! {
        let message = panic_message(&*panic);
        self.fail(format!("the task '{name}' panicked: {message}"));
        resume_unwind(panic)
    }

    fn on_end(&self, name: &str) {
        if !self.is_stopping.load(Ordering::Acquire) {
            self.fail(format!("the task '{name}' ended unexpectedly"));
        }
    }
}

/// The text that a panic carries.
pub fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("unknown")
}

/// A task that has not started yet. Its future is boxed, so that the runtime's code is compiled
/// once and not for each task.
#[must_use = "a task does nothing until it is started"]
pub struct Task<T = ()> {
    future: BoxFuture<'static, T>,
    supervision: Option<Supervision>,
}

struct Supervision {
    name: &'static str,
    may_end: bool,
    env: Arc<Env>,
}

impl Task {
    /// A task that runs until it is aborted or the node stops. Its panic or its end stops the node.
    pub fn lasting(name: &'static str, future: impl Future<Output = ()> + Send + 'static) -> Task {
        Task::supervised(name, false, Box::pin(future))
    }
}

impl<T: Send + 'static> Task<T> {
    /// Background work that may end. Its panic stops the node.
    pub fn finite(name: &'static str, future: impl Future<Output = T> + Send + 'static) -> Task<T> {
        Task::supervised(name, true, Box::pin(future))
    }

    /// Serves one request or connection. Its panic ends only that request or connection.
    pub fn request(future: impl Future<Output = T> + Send + 'static) -> Task<T> {
        Task {
            future: Box::pin(future),
            supervision: None,
        }
    }

    fn supervised(name: &'static str, may_end: bool, future: BoxFuture<'static, T>) -> Task<T> {
        let env = env::current();
        Task {
            future,
            supervision: Some(Supervision { name, may_end, env }),
        }
    }

    /// Starts the task on the current runtime.
    pub fn start(self) -> JoinHandle<T> {
        self.start_on(&Handle::current())
    }

    pub fn start_on(self, runtime: &Handle) -> JoinHandle<T> {
        runtime.spawn(self)
    }

    /// Starts the task on the current runtime. It is aborted when `tasks` is dropped.
    pub fn start_in(self, tasks: &mut JoinSet<T>) {
        self.start_in_on(tasks, &Handle::current());
    }

    /// Starts the task on `runtime`. It is aborted when `tasks` is dropped.
    pub fn start_in_on(self, tasks: &mut JoinSet<T>, runtime: &Handle) {
        tasks.spawn_on(self, runtime);
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Task {
            future,
            supervision,
        } = self.get_mut();
        let Some(Supervision { name, may_end, env }) = supervision else {
            return future.as_mut().poll(context);
        };
        let waker = context.waker();
        let polled = step(env, name, waker, || future.as_mut().poll(context));
        if polled.is_ready() && !*may_end {
            env.supervisor.on_end(name);
        }
        polled
    }
}

/// Takes one step of a supervised task, unit or thread. A panic stops the node.
pub fn step<T>(env: &Env, name: &'static str, waker: &Waker, step: impl FnOnce() -> T) -> T {
    let stepped = catch_unwind(AssertUnwindSafe(|| {
        env.spawner.before_step(name, waker);
        step()
    }));
    stepped.unwrap_or_else(|panic| env.supervisor.on_panic(name, panic))
}

/// Makes a call that may block, as a part of the calling task: a panic of the call is a panic of
/// that task. Returns `None` if the node ends first.
pub fn blocking<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Option<T>> + Send {
    let called = env::spawn_blocking(call);
    async {
        match called.await {
            Ok(result) => Some(result),
            Err(BlockingError::Panicked(message)) => resume_unwind(Box::new(message)),
            Err(BlockingError::Cancelled) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use ottla_log::unit::{Next, Unit};

    use super::*;

    /// Runs a task to its end in a node of its own, and returns the node's failure.
    async fn failure_after(task: impl FnOnce(&Supervisor) -> Task) -> Option<String> {
        let env = Arc::new(Env::system());
        let _ = env.enter(|| task(&env.supervisor)).start().await;
        env.supervisor.wait_failed().now_or_never()
    }

    async fn panics() {
        panic!("on purpose");
    }

    #[tokio::test]
    async fn a_lasting_task_stops_the_node_when_it_panics_or_ends() {
        let panicked = failure_after(|_| Task::lasting("timer", panics())).await;
        assert_eq!(panicked.unwrap(), "the task 'timer' panicked: on purpose");
        let ended = failure_after(|_| Task::lasting("timer", async {})).await;
        assert_eq!(ended.unwrap(), "the task 'timer' ended unexpectedly");
    }

    #[tokio::test]
    async fn a_lasting_task_may_end_while_the_node_stops() {
        let stopping = |supervisor: &Supervisor| {
            supervisor.expect_stop();
            Task::lasting("timer", async {})
        };
        assert_eq!(failure_after(stopping).await, None);
    }

    #[tokio::test]
    async fn an_aborted_task_does_not_stop_the_node() {
        let env = Arc::new(Env::system());
        let task = env.enter(|| Task::lasting("timer", pending())).start();
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled());
        assert_eq!(env.supervisor.wait_failed().now_or_never(), None);
    }

    #[tokio::test]
    async fn a_finite_task_stops_the_node_only_when_it_panics() {
        assert_eq!(failure_after(|_| Task::finite("job", async {})).await, None);
        let panicked = failure_after(|_| Task::finite("job", panics())).await;
        assert_eq!(panicked.unwrap(), "the task 'job' panicked: on purpose");
    }

    #[tokio::test]
    async fn the_panic_of_a_request_does_not_stop_the_node() {
        assert_eq!(failure_after(|_| Task::request(panics())).await, None);
    }

    #[tokio::test]
    async fn a_blocking_call_panics_in_its_task() {
        let calling = async { _ = blocking::<()>(|| panic!("on purpose")).await };
        let panicked = failure_after(|_| Task::finite("job", calling)).await;
        assert_eq!(panicked.unwrap(), "the task 'job' panicked: on purpose");
    }

    #[tokio::test]
    async fn a_unit_that_panics_stops_the_node() {
        struct Panics;
        impl Unit for Panics {
            fn step(&mut self) -> Next {
                panic!("on purpose")
            }
        }
        let env = Arc::new(Env::system());
        let scheduler = env.enter(env::scheduler);
        let started = scheduler.start("writer", Arc::default(), Box::new(Panics));
        started.unwrap();
        let reason = env.supervisor.wait_failed().await;
        assert_eq!(reason, "the task 'writer' panicked: on purpose");
    }

    #[tokio::test]
    async fn the_first_failure_is_the_reason() {
        let supervisor = Supervisor::default();
        supervisor.fail("the disk failed".to_owned());
        supervisor.on_end("timer");
        assert_eq!(supervisor.wait_failed().await, "the disk failed");
    }
}
