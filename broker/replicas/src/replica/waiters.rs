//! The fetches that wait for new records in a log.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A task that waits for changes of one or more replicas, and learns of which.
#[derive(Debug, Default)]
pub struct Waiter {
    notify: Notify,
    changed: Mutex<BTreeSet<usize>>,
}

impl Waiter {
    /// Waits until something has changed since the last call.
    pub async fn notified(&self) {
        self.notify.notified().await;
    }

    /// Ends the wait for another reason.
    pub fn notify_one(&self) {
        self.notify.notify_one();
    }

    /// The numbers of the replicas that have changed since the last call.
    pub fn take_changed(&self) -> BTreeSet<usize> {
        std::mem::take(&mut self.changed.lock())
    }
}

/// The waiters of one replica, each with its number for the replica. A fetch may wait for many
/// logs, and end long before this one changes, so only weak references are kept.
#[derive(Debug, Default)]
pub struct Waiters(Mutex<Vec<(Weak<Waiter>, usize)>>);

impl Waiters {
    /// Notifies `waiter` at the next change, if it still exists then.
    pub fn add(&self, waiter: &Arc<Waiter>, number: usize) {
        let mut waiters = self.0.lock();
        let waiter = Arc::downgrade(waiter);
        waiters.retain(|(known, as_number)| {
            known.strong_count() > 0 && !(known.ptr_eq(&waiter) && *as_number == number)
        });
        waiters.push((waiter, number));
    }

    /// Notifies all waiters of a change, and removes them.
    pub fn wake(&self) {
        let waiters = std::mem::take(&mut *self.0.lock());
        for (waiter, number) in waiters {
            if let Some(waiter) = waiter.upgrade() {
                waiter.changed.lock().insert(number);
                waiter.notify_one();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fetches that ended must not accumulate while their logs do not change: each would take
    /// memory, and time at every later fetch.
    #[test]
    fn fetches_that_are_over_are_forgotten() {
        let logs = [Waiters::default(), Waiters::default()];
        for _ in 0..100 {
            let fetch = Arc::default();
            logs.iter().for_each(|log| log.add(&fetch, 0));
        }
        let fetch = Arc::default();
        for _ in 0..3 {
            logs.iter().for_each(|log| log.add(&fetch, 0));
        }
        for log in &logs {
            assert_eq!(log.0.lock().len(), 1);
        }
    }

    #[tokio::test]
    async fn a_change_wakes_who_waits_and_names_the_replica() {
        let logs = [Waiters::default(), Waiters::default()];
        let fetches = [(); 2].map(|()| Arc::<Waiter>::default());
        for (number, log) in logs.iter().enumerate() {
            fetches.iter().for_each(|fetch| log.add(fetch, number));
        }
        logs[1].wake();
        for fetch in fetches {
            fetch.notified().await;
            assert_eq!(fetch.take_changed(), BTreeSet::from([1]));
        }
    }
}
