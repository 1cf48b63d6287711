//! Large appends that go straight to their segment.

use super::*;
use crate::disk::{Call, Fault};

fn placing_from(bytes: usize) -> StoreConfig {
    StoreConfig {
        place_from_bytes: bytes,
        ..config()
    }
}

#[test]
fn large_appends_are_in_their_segment_only_and_survive_a_crash() {
    let disk = SimDisk::new();
    let store = try_open(&disk, placing_from(10_000)).unwrap();
    let log = store.get_or_create(id(1), settings()).unwrap();
    // Only a log that is in a checkpoint gets them.
    let mut expected = vec![batch(0, 10, 300)];
    log.append(10, expected[0].clone()).unwrap();
    assert!(store.told.wait_for(id(1), 10));
    wait_until_on_disk(&log);
    wait_for_checkpoint(&store);
    let journaled = store.stats().journal_bytes;
    for (ticket, base) in [(11, 10), (12, 11), (13, 12)] {
        let large = batch(base, 1, 20_000);
        log.append(ticket, large.clone()).unwrap();
        expected.push(large);
        assert!(store.told.wait_for(id(1), ticket));
    }
    let journaled = store.stats().journal_bytes - journaled;
    assert!(journaled < 1_000, "{journaled} bytes for three batches");
    crash(&disk, store);
    let store = open(&disk);
    let log = store.get(id(1)).unwrap();
    assert_eq!(read_all(&log).unwrap(), expected);
}

#[test]
fn large_appends_to_a_new_log_bring_on_the_checkpoint_that_they_need() {
    let disk = SimDisk::new();
    let config = StoreConfig {
        checkpoint_bytes: 64 << 20,
        ..placing_from(10_000)
    };
    let store = try_open(&disk, config).unwrap();
    let one_segment = LogSettings::default();
    let log = store.get_or_create(id(1), one_segment).unwrap();
    for (ticket, base) in (1..).zip(0..60) {
        log.append(ticket, batch(base, 1, 20_000)).unwrap();
        assert!(store.told.wait_for(id(1), ticket));
    }
    let deadline = Instant::now() + PATIENCE;
    while !log.may_place() {
        assert!(Instant::now() < deadline, "no checkpoint is made");
        std::thread::yield_now();
    }
}

#[test]
fn a_torn_append_leaves_nothing_although_a_checkpoint_has_a_part_of_it() {
    let disk = SimDisk::new();
    let store = try_open(&disk, placing_from(0)).unwrap();
    let log = store.get_or_create(id(1), settings()).unwrap();
    let first = batch(0, 1, 100);
    log.append(1, first.clone()).unwrap();
    wait_until_on_disk(&log);
    wait_for_checkpoint(&store);
    // Something for the next checkpoint.
    let other = store.get_or_create(id(2), settings()).unwrap();
    other.append(1, batch(0, 1, 100)).unwrap();
    assert!(store.told.wait_for(id(2), 1));
    wait_until_on_disk(&other);

    // The second batch begins a segment.
    let hold = disk.hold(Call::Open, "0002.log");
    let torn = [batch(1, 1, 3_000), batch(2, 1, 3_000)].concat();
    log.append(2, Bytes::from(torn)).unwrap();
    assert!(hold.wait_until_reached());
    wait_for_checkpoint(&store);
    assert_eq!(store.told.ticket(id(1)), Some(1));
    disk.lose_power_after(0);
    hold.release();
    drop(store);
    disk.crash();

    // Recovery shortens the segment before it replaces the checkpoint, and may be interrupted.
    for operations in 0.. {
        let disk = disk.fork();
        disk.lose_power_after(operations);
        let is_recovered = try_open(&disk, config()).is_ok();
        disk.crash_keeping_some(operations);
        let verified = crate::verify::verify_dir(&disk, Path::new(DIR)).unwrap();
        assert_eq!(verified.findings, [], "after {operations} operations");
        let log = open(&disk).get(id(1)).unwrap();
        assert_eq!(read_all(&log).unwrap(), std::slice::from_ref(&first));
        if is_recovered {
            break;
        }
    }
}

#[test]
fn an_append_is_not_reported_if_the_checkpoint_gets_its_write_error() {
    // Either thread may get the error.
    for _ in 0..20 {
        let disk = SimDisk::new();
        let store = try_open(&disk, placing_from(1_000)).unwrap();
        let log = store.get_or_create(id(1), settings()).unwrap();
        log.append(1, batch(0, 1, 100)).unwrap();
        wait_until_on_disk(&log);
        while !log.may_place() {
            store.request_checkpoint();
            std::thread::yield_now();
        }
        let hold = disk.hold(Call::Sync, "0000.log");
        log.append(2, batch(1, 1, 100)).unwrap();
        while !hold.is_reached() {
            store.request_checkpoint();
            std::thread::yield_now();
        }
        log.append(3, batch(2, 1, 2_000)).unwrap();
        wait_until_on_disk(&log);
        disk.inject(Fault::new(Call::Sync).of("0000.log"));
        hold.release();
        store.told.wait_for_failure();
        let told = store.told.clone();
        drop(store);
        assert!(told.ticket(id(1)) < Some(3));
    }
}
