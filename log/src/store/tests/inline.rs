//! Commits that the appending thread makes itself.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::*;
use crate::disk::Call;
use crate::store::inline::{Commit, next_commit};

/// Appends the first batch of an idle log, as an event loop does.
fn append_inline(log: &PartitionLog, recent_commits: Duration, store: &TestStore) -> Poll<Commit> {
    let mut times = crate::contention::CommitTimes::default();
    times.note(recent_commits, false, Instant::now());
    *store.shared.commit_times.lock() = times;
    let (mut due, context) = (pin!(next_commit()), &mut Context::from_waker(Waker::noop()));
    assert!(due.as_mut().poll(context).is_pending());
    log.append(1, batch(0, 1, 100)).unwrap();
    due.poll(context)
}

fn idle_log(disk: &SimDisk) -> (TestStore, Arc<PartitionLog>) {
    let store = open(disk);
    let log = store.get_or_create(id(1), settings()).unwrap();
    log.sync().unwrap();
    (store, log)
}

#[test]
fn an_append_becomes_durable_wherever_the_loop_leaves_its_commit() {
    for steps in 0..4 {
        let disk = SimDisk::new();
        let (store, log) = idle_log(&disk);
        let hold = disk.hold(Call::Write, "journal");
        let Poll::Ready(mut commit) = append_inline(&log, Duration::ZERO, &store) else {
            panic!("no commit is due")
        };
        hold.release();
        (0..steps).all(|_| commit.step());
        if steps == 3 {
            commit.report()
        } else {
            drop(commit)
        }
        assert!(store.told.wait_for(id(1), 1), "after {steps} steps");
        crash(&disk, store);
        assert_eq!(open(&disk).get(id(1)).unwrap().log_end(), Offset(1));
    }
}

#[test]
fn a_failed_inline_sync_acknowledges_nothing_and_is_reported_once() {
    let disk = SimDisk::new();
    let (store, log) = idle_log(&disk);
    disk.fail_next_sync();
    let Poll::Ready(mut commit) = append_inline(&log, Duration::ZERO, &store) else {
        panic!("no commit is due")
    };
    while commit.step() {}
    commit.report();
    assert!(!store.told.wait_for(id(1), 1));
    assert!(store.shutdown().is_err());
    assert_eq!(store.told.failures(), 1);
}

#[test]
fn the_commits_of_a_slow_disk_are_left_to_the_unit() {
    let (store, log) = idle_log(&SimDisk::new());
    assert!(append_inline(&log, Duration::from_millis(20), &store).is_pending());
    assert!(store.told.wait_for(id(1), 1));
}
