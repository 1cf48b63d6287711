//! The time for which a thread works on a request. While the request waits, the thread does
//! something else, so only the time in which its future is polled counts.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A stopwatch that stands still while its request waits. By default, it never runs.
#[derive(Debug, Default)]
pub struct Work {
    is_counted: bool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// What was not taken yet.
    total: Duration,
    /// When the thread turned to the request, if it works on it now.
    since: Option<Instant>,
}

impl Work {
    /// A stopwatch that runs only if somebody wants to know.
    pub fn new(is_counted: bool) -> Work {
        let state = Mutex::default();
        Work { is_counted, state }
    }

    pub fn is_counted(&self) -> bool {
        self.is_counted
    }

    /// Runs a part of the request.
    pub async fn on<F: Future>(&self, part: F) -> F::Output {
        if !self.is_counted {
            return part.await;
        }
        let mut part = pin!(part);
        std::future::poll_fn(|context| {
            self.begin(Instant::now());
            let polled = part.as_mut().poll(context);
            self.end(Instant::now());
            polled
        })
        .await
    }

    /// The time until now that was not taken before.
    pub fn take(&self) -> Duration {
        self.take_at(Instant::now())
    }

    fn begin(&self, now: Instant) {
        self.state.lock().since = Some(now);
    }

    fn end(&self, now: Instant) {
        let mut state = self.state.lock();
        let worked = state.since.take().map(|since| now - since);
        state.total += worked.unwrap_or_default();
    }

    fn take_at(&self, now: Instant) -> Duration {
        let mut state = self.state.lock();
        let current = state.since.as_mut();
        let current = current.map(|since| now - std::mem::replace(since, now));
        std::mem::take(&mut state.total) + current.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_on_the_thread_counts_and_each_part_of_it_once() {
        let (work, start) = (Work::new(true), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        work.begin(at(0));
        work.end(at(5));
        work.begin(at(100));
        assert_eq!(work.take_at(at(103)).as_millis(), 8);
        work.end(at(104));
        assert_eq!(work.take_at(at(200)).as_millis(), 1);
    }
}
