//! Threads with a single-threaded runtime each. One busy connection has twice the throughput on
//! such a runtime as on a work-stealing one, and clients cannot delay the traffic between nodes.

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// A thread that runs asynchronous tasks until it is stopped.
#[derive(Debug)]
pub struct IoThread {
    handle: Handle,
    stop: oneshot::Sender<()>,
    thread: std::thread::JoinHandle<()>,
}

impl IoThread {
    pub fn start(name: &str) -> Result<IoThread, String> {
        let cannot = |error| format!("cannot start the thread '{name}': {error}");
        let runtime = Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(16)
            .thread_name(format!("{name}-blocking"))
            .build()
            .map_err(cannot)?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                // The thread also ends when the sender is dropped.
                let _ = runtime.block_on(stopped);
                runtime.shutdown_background();
            })
            .map_err(cannot)?;
        Ok(IoThread {
            handle,
            stop,
            thread,
        })
    }

    /// The handle that spawns tasks on this thread.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Ends the thread and drops its tasks.
    pub async fn stop(self) {
        let _ = self.stop.send(());
        let joined = tokio::task::spawn_blocking(move || self.thread.join());
        if !matches!(joined.await, Ok(Ok(()))) {
            tracing::error!("an IO thread panicked");
        }
    }
}
