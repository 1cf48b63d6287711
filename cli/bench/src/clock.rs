//! The common clock of a run's clients, and a thread that wakes a writer when records are due. The
//! runtime's timers have a resolution of a millisecond, which would distort every latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use tokio::sync::Notify;

use super::schedule::Schedule;

/// The shortest sleep. Records that are due within it are sent together.
const STEP_MIN: Duration = Duration::from_micros(100);
/// The longest sleep, after which a request to stop is noticed.
const STEP_MAX: Duration = Duration::from_millis(50);

/// Time since the start of a run.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    origin: Instant,
}

impl Clock {
    /// A clock that starts now.
    pub fn start() -> Clock {
        Clock {
            origin: Instant::now(),
        }
    }

    pub fn now(&self) -> Duration {
        self.origin.elapsed()
    }
}

/// Counts the records of one writer that are due. Stops when dropped.
#[derive(Debug)]
pub struct Pacer {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    due: AtomicU64,
    ended: AtomicBool,
    dropped: AtomicBool,
    wake: Notify,
}

impl Drop for Pacer {
    fn drop(&mut self) {
        self.shared.dropped.store(true, Ordering::Release);
    }
}

impl Pacer {
    /// Runs until `end`, or until `stop` is set.
    pub fn start(
        clock: Clock,
        schedule: Schedule,
        end: Duration,
        stop: Arc<AtomicBool>,
    ) -> anyhow::Result<Pacer> {
        let shared = Arc::new(Shared::default());
        let theirs = Arc::clone(&shared);
        std::thread::Builder::new()
            .name("pacer".to_owned())
            .spawn(move || pace(clock, schedule, end, &stop, &theirs))
            .context("cannot start the pacer thread")?;
        Ok(Pacer { shared })
    }

    /// Waits until more records are due than were sent. Returns how many, or `None` when no more
    /// will follow.
    pub async fn more_than(&self, sent: u64) -> Option<u64> {
        loop {
            // Must be read before the count, or the last records could be missed.
            let ended = self.shared.ended.load(Ordering::Acquire);
            let due = self.shared.due.load(Ordering::Acquire);
            if due > sent {
                return Some(due);
            }
            if ended {
                return None;
            }
            self.shared.wake.notified().await;
        }
    }
}

fn pace(clock: Clock, schedule: Schedule, end: Duration, stop: &AtomicBool, shared: &Shared) {
    loop {
        let now = clock.now();
        let over = now >= end || stop.load(Ordering::Relaxed);
        let count = schedule.due_within(now, end);
        shared.due.store(count, Ordering::Release);
        if over || shared.dropped.load(Ordering::Acquire) {
            shared.ended.store(true, Ordering::Release);
            shared.wake.notify_one();
            return;
        }
        shared.wake.notify_one();
        let pause = schedule.due(count).saturating_sub(clock.now());
        std::thread::sleep(pause.clamp(STEP_MIN, STEP_MAX));
    }
}
