//! Inline commits: an event loop writes and syncs the journal on its own thread.
//!
//! While a thread awaits [`next_commit`], its first append does not wake the journal's unit. The
//! loop serves all that is ready, and then takes the journal's steps itself. The unit remains
//! responsible for everything that the loop leaves: large groups, a slow disk, and failures.

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;

use super::journal::{Journal, Stage};
use crate::error::LogError;
use crate::shared::Shared;
use crate::unit::{Next, Unit};

/// With slower commits, the loop gains more by working on than a thread switch costs.
const COMMIT_TIME_MAX: Duration = Duration::from_millis(1);
const GROUP_BYTES_MAX: usize = 96 * 1024;

thread_local! {
    /// Set while this thread awaits a commit, and none is due.
    static WAKER: Cell<Option<Waker>> = const { Cell::new(None) };
    static DUE: Cell<Option<Commit>> = const { Cell::new(None) };
}

/// The journal, which its unit and the loops step in turns. None of them waits for another.
pub(crate) struct SharedJournal {
    journal: Mutex<Journal>,
    /// The unit was woken while a loop had the journal.
    missed_step: AtomicBool,
}

impl SharedJournal {
    pub(super) fn new(shared: &Shared, journal: Journal) -> Arc<SharedJournal> {
        let journal = Arc::new(SharedJournal {
            journal: Mutex::new(journal),
            missed_step: AtomicBool::new(false),
        });
        shared
            .inline_journal
            .get_or_init(|| Arc::downgrade(&journal));
        journal
    }
}

impl Unit for Arc<SharedJournal> {
    fn step(&mut self) -> Next {
        self.missed_step.swap(true, Ordering::SeqCst);
        let Some(mut journal) = self.journal.try_lock() else {
            return Next::OnSignal(None);
        };
        self.missed_step.swap(false, Ordering::SeqCst);
        journal.step()
    }
}

/// Has the journal's queue committed: by this thread if it awaits that, or else by the unit.
pub(crate) fn request_commit(shared: &Arc<Shared>) {
    let Some(waker) = WAKER.take() else {
        return shared.journal.consumer.set();
    };
    DUE.set(Some(Commit {
        shared: Arc::clone(shared),
        stage: Stage::Write,
        wakes_unit: true,
    }));
    waker.wake();
}

/// Waits until this thread has appended to a store whose commit is expected to be short.
/// The future must stay on its thread.
pub async fn next_commit() -> Commit {
    struct Awaiting;
    impl Drop for Awaiting {
        fn drop(&mut self) {
            drop((WAKER.take(), DUE.take()));
        }
    }
    let _awaiting = Awaiting;
    poll_fn(|context| match DUE.take().filter(Commit::is_short) {
        Some(commit) => Poll::Ready(commit),
        None => {
            WAKER.set(Some(context.waker().clone()));
            Poll::Pending
        }
    })
    .await
}

/// A commit that is due. If it is dropped at any stage, the journal's unit continues it.
pub struct Commit {
    shared: Arc<Shared>,
    stage: Stage,
    wakes_unit: bool,
}

impl Commit {
    fn is_short(&self) -> bool {
        self.shared.journal.bytes() < GROUP_BYTES_MAX
            && self.shared.commit_times.lock().recent() < COMMIT_TIME_MAX
    }

    /// Writes or syncs, and so may block for any time. Returns whether to call it again.
    pub fn step(&mut self) -> bool {
        self.advance() && self.stage == Stage::Sync
    }

    /// Tells the store's observer what is durable. Does not block.
    pub fn report(mut self) {
        if self.stage == Stage::Report {
            self.advance();
        }
    }

    /// Returns false if another thread has taken over.
    fn advance(&mut self) -> bool {
        let Some(shared) = self.shared.inline_journal.get().and_then(|it| it.upgrade()) else {
            return false;
        };
        let is_mine = |it: &Journal| it.stage() == self.stage && !self.shared.journal.is_closed();
        let stepped = shared
            .journal
            .try_lock()
            .filter(|it| is_mine(it))
            .map(|mut journal| {
                if catch_unwind(AssertUnwindSafe(|| journal.advance())).is_err() {
                    self.shared.fail(LogError::Panicked {
                        thread: "log-journal",
                    });
                }
                (self.stage, self.wakes_unit) = (journal.stage(), journal.needs_unit());
            });
        if shared.missed_step.swap(false, Ordering::SeqCst) {
            self.shared.journal.consumer.set();
        }
        stepped.is_some()
    }
}

impl Drop for Commit {
    fn drop(&mut self) {
        if self.wakes_unit {
            self.shared.journal.consumer.set();
        }
    }
}
