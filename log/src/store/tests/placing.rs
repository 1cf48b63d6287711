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

/// A log with three segments of one batch each in a checkpoint, and the disk after its process has
/// died. By then the log has started at `start_before`, got a placed batch of the offsets 3 to 6
/// that is not synced, and started at `start_after`.
fn trimmed_behind_an_unsynced_append(start_before: i64, start_after: i64) -> SimDisk {
    let disk = SimDisk::new();
    let store = try_open(&disk, placing_from(0)).unwrap();
    let log = store.get_or_create(id(1), settings()).unwrap();
    for (ticket, base) in (1..).zip(0..3) {
        log.append(ticket, batch(base, 1, 3_000)).unwrap();
    }
    log.sync().unwrap();
    while !log.may_place() {
        wait_for_checkpoint(&store);
    }
    log.advance_log_start(Offset(start_before)).unwrap();
    log.sync().unwrap();

    let hold = disk.hold(Call::Sync, "0003.log");
    log.append(4, batch(3, 4, 3_000)).unwrap();
    assert!(hold.wait_until_reached());
    let journaled = store.stats().journal_bytes;
    log.advance_log_start(Offset(start_after)).unwrap();
    let deadline = Instant::now() + PATIENCE;
    while store.stats().journal_bytes == journaled {
        assert!(Instant::now() < deadline, "the journal does not go on");
        std::thread::yield_now();
    }
    let left = disk.fork();
    hold.release();
    left
}

/// Opens the store, and requires that its log can be read up to the checkpoint or the placed batch.
fn assert_is_whole(disk: &SimDisk, when: &str) {
    let store = open(disk);
    assert!(store.damage().is_empty(), "{when}: {:?}", store.damage());
    let log = store.get(id(1)).unwrap();
    assert!([3, 7].contains(&log.log_end().0), "{when}");
    read_all(&log).unwrap_or_else(|error| panic!("{when}: {error}"));
}

/// If the append is torn, the later log start is void, and the first segment is needed again.
#[test]
fn recovery_syncs_a_placed_append_before_it_follows_later_entries() {
    let left = trimmed_behind_an_unsynced_append(0, 1);
    for operations in 0.. {
        let interrupted = left.fork();
        interrupted.lose_power_after(operations);
        let is_recovered = try_open(&interrupted, config()).is_ok();
        for seed in 0..8 {
            let disk = interrupted.fork();
            disk.crash_keeping_some(seed);
            assert_is_whole(&disk, &format!("{operations} operations, seed {seed}"));
        }
        if is_recovered {
            break;
        }
    }
}

#[test]
fn a_placed_batch_that_contains_the_log_start_can_be_torn() {
    let left = trimmed_behind_an_unsynced_append(3, 5);
    for seed in 0..200 {
        let disk = left.fork();
        disk.crash_keeping_some(seed);
        assert_is_whole(&disk, &format!("seed {seed}"));
    }
}
