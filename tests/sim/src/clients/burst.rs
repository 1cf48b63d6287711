//! Short times in which no client pauses. They begin with a change of the cluster, so that requests
//! are under way at each of its steps.

use std::cell::Cell;
use std::time::Duration;

use tokio::sync::Notify;

use crate::world::{dice, os, sleep_ms, trace};

const BURST_MS_MAX: u64 = 200;
/// The least time between two bursts. It bounds the requests of a run.
const INTERVAL_MS: u64 = 400;

#[derive(Debug, Default)]
pub struct Burst {
    until: Cell<u64>,
    begun: Notify,
}

impl Burst {
    pub fn begin(&self) {
        if self.until.get() + INTERVAL_MS <= os::now() {
            trace::count("burst of requests");
            self.until.set(os::now() + dice::range(0..BURST_MS_MAX));
            self.begun.notify_waiters();
        }
    }

    /// Sleeps so long, or until a burst.
    pub async fn pause(&self, ms: u64) {
        if self.until.get() <= os::now() {
            let _ = tokio::time::timeout(Duration::from_millis(ms), self.begun.notified()).await;
        }
        sleep_ms(dice::range(1..=5)).await;
    }
}
