//! The pauses of clients that are over a quota, as KIP-219 has them: the response tells how long,
//! and the connection's next request is not served before that is over.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ottla_broker_admin::Broker;
use ottla_broker_base::Caller;
use ottla_broker_base::work::Work;
use ottla_broker_service::quotas::throttle_time_ms;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// When a connection's next request may be served.
#[derive(Debug, Default)]
pub struct Pause(Mutex<Option<Instant>>);

impl Pause {
    fn extend(&self, pause: Duration) {
        let until = Some(Instant::now() + pause);
        let mut known = self.0.lock();
        *known = until.max(*known);
    }

    /// Waits until it is over.
    pub async fn over(&self) {
        loop {
            let until = *self.0.lock();
            match until {
                None => return,
                Some(until) if until <= Instant::now() => {
                    // Unless it was extended meanwhile.
                    self.0.lock().take_if(|it| *it == until);
                }
                Some(until) => sleep_until(until).await,
            }
        }
    }
}

/// What one request means for its client's quotas.
#[derive(Debug, Default)]
pub struct Toll {
    connection: Arc<Pause>,
    /// The pause that the response tells, in milliseconds.
    pause_ms: AtomicU32,
    work: Work,
}

impl Toll {
    pub fn new(broker: &Broker, caller: &Caller, connection: &Arc<Pause>) -> Toll {
        Toll {
            connection: Arc::clone(connection),
            pause_ms: AtomicU32::new(0),
            work: broker.work_for(caller),
        }
    }

    /// Has the client pause.
    pub fn pause(&self, pause: Duration) {
        if !pause.is_zero() {
            let ms = throttle_time_ms(pause);
            self.pause_ms.fetch_max(ms, Ordering::Relaxed);
            self.connection.extend(pause);
        }
    }

    /// Counts the time that the request has taken until now. Returns the longest pause that it
    /// causes, in milliseconds.
    pub fn settle(&self, broker: &Broker, caller: &Caller) -> i32 {
        self.pause(broker.count_work(caller, &self.work));
        i32::try_from(self.pause_ms.load(Ordering::Relaxed)).unwrap_or(i32::MAX)
    }

    /// Whether the client's time is limited.
    pub fn is_timed(&self) -> bool {
        self.work.is_counted()
    }

    /// Runs a part of the request.
    pub async fn timed<F: Future>(&self, part: F) -> F::Output {
        self.work.on(part).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_waits_for_the_end_of_its_longest_pause() {
        let toll = Toll::default();
        let began = Instant::now();
        toll.connection.over().await;
        assert_eq!(began.elapsed(), Duration::ZERO);
        toll.pause(Duration::from_millis(300));
        toll.pause(Duration::from_millis(200));
        let connection = Arc::clone(&toll.connection);
        let waiting = tokio::spawn(async move { connection.over().await });
        tokio::time::sleep(Duration::from_millis(100)).await;
        toll.pause(Duration::from_millis(400));
        waiting.await.unwrap();
        let waited = began.elapsed();
        assert!(waited >= Duration::from_millis(500) && waited.as_millis() < 510);
    }
}
