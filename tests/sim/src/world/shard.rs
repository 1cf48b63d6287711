//! A shard whose standby takes over at once: its tasks run on during each inline commit.

use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt as _;
use ottla_log::store::inline::{Commit, next_commit};
use ottla_log::unit::{Next, Unit};

use super::thread::Thread;
use super::trace;
use super::units::{Needs, Units};

pub fn run_shard(thread: &Thread, units: &Units) {
    let mut due = pin!(next_commit());
    assert!(
        due.as_mut().now_or_never().is_none(),
        "a commit of another thread is due"
    );
    thread.run();
    if let Some(commit) = due.now_or_never() {
        trace::count("inline commit");
        units.add(
            "inline commit",
            Arc::default(),
            Box::new(InlineCommit(Some(commit))),
            Needs::Disk,
        );
    }
}

struct InlineCommit(Option<Commit>);

impl Unit for InlineCommit {
    fn step(&mut self) -> Next {
        match self.0.take_if(|it| !it.step()) {
            Some(synced) => {
                synced.report();
                Next::Never
            }
            None => Next::Now,
        }
    }

    fn is_waited_for(&self) -> bool {
        true
    }
}
