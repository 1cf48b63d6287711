//! A simulated thread: a tokio runtime that runs only when the simulation lets it.

use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::task::Poll;

use futures::task::AtomicWaker;
use ottla_log::unit::Signal;
use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

#[derive(Debug)]
pub struct Thread {
    pub runtime: Runtime,
    idle: Arc<(Signal, AtomicWaker)>,
}

impl Thread {
    pub fn new() -> Thread {
        let idle = Arc::new((Signal::default(), AtomicWaker::new()));
        let parks = Arc::clone(&idle);
        let runtime = Builder::new_current_thread()
            .enable_time()
            .on_thread_park(move || {
                parks.0.set();
                parks.1.wake();
            })
            .build()
            .expect("a runtime without IO");
        Thread { runtime, idle }
    }

    /// Fires the timers that are due, and runs tasks until all of them wait.
    pub fn run(&self) {
        self.runtime.block_on(self.until_idle());
    }

    /// The same, with the tasks of `local`.
    pub fn run_with(&self, local: &LocalSet) {
        local.block_on(&self.runtime, self.until_idle());
    }

    fn until_idle(&self) -> impl Future<Output = ()> {
        let (idle, waker) = &*self.idle;
        async {
            // The runtime looks at its timers before it resumes a task that yields.
            tokio::task::yield_now().await;
            idle.take();
            poll_fn(|context| {
                waker.register(context.waker());
                if idle.take() {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;
        }
    }
}
