//! Which batches may go out by `sendfile`.

use std::io::IoSlice;

use super::*;
use crate::disk::{DiskFile, OpenMode};

const END: Offset = Offset(64);
const ALL: usize = 1 << 20;

/// A log of 32 batches, and its segment as another program opens it.
fn stored(disk: &SimDisk) -> (TestStore, Arc<PartitionLog>, Arc<dyn DiskFile>) {
    let store = try_open(
        disk,
        StoreConfig {
            cache_bytes: 0,
            ..config()
        },
    )
    .unwrap();
    let log = store.get_or_create(id(1), LogSettings::default()).unwrap();
    log.append(
        1,
        Bytes::from_iter((0..32).flat_map(|it| batch(2 * it, 2, 1000))),
    )
    .unwrap();
    log.sync().unwrap();
    log.evict(END, u64::MAX);
    let file = disk.open(
        &crate::segment::log_path(log.dir(), Offset(0)),
        OpenMode::Existing,
    );
    (store, log, file.unwrap())
}

#[test]
fn verified_batches_are_a_prefix_of_what_a_read_returns() {
    let (_store, log, _) = stored(&SimDisk::new());
    assert!(log.verified_batches(Offset(0), END, ALL).is_none());
    log.read_page_cache(Offset(0), END, ALL).unwrap();
    for (from, limit, max_bytes) in [(0, 64, ALL), (3, 64, 25_000), (10, 50, ALL), (1, 64, ALL)] {
        let (from, limit) = (Offset(from), Offset(limit));
        let found = log.verified_batches(from, limit, max_bytes).unwrap();
        assert!(
            found.sendable(found.positions().start).is_some() && found.offsets().contains(&from)
        );
        let read = log.read_page_cache(from, limit, max_bytes).unwrap();
        assert_eq!(found.read_blocking().unwrap(), read[..found.bytes()]);
    }
}

#[test]
fn an_own_append_keeps_batches_verified_and_a_foreign_write_does_not() {
    let disk = SimDisk::new();
    let (_store, log, file) = stored(&disk);
    log.read_page_cache(Offset(0), END, ALL).unwrap();
    let found = log.verified_batches(Offset(0), END, ALL).unwrap();
    let append = |at| {
        disk.set_clock(TimestampMs(at));
        log.append(2, [batch(at, 1, 10), batch(at + 1, 1, 10)].concat().into())
            .unwrap();
        log.sync().unwrap();
    };
    append(64);
    assert!(found.sendable(found.positions().start).is_some());
    disk.set_clock(TimestampMs(65));
    file.write_at(&[IoSlice::new(b"xy")], 20_000).unwrap();
    append(66);
    assert!(
        found.sendable(found.positions().start).is_none()
            && log.verified_batches(Offset(0), END, ALL).is_none()
    );
    assert!(found.read_blocking().unwrap_err().is_damage());
}

#[test]
fn pages_that_a_scan_of_headers_loads_again_are_not_verified() {
    let (_store, log, file) = stored(&SimDisk::new());
    log.read_page_cache(Offset(0), END, ALL).unwrap();
    let (found, size) = (
        log.verified_batches(Offset(0), END, ALL).unwrap(),
        file.size().unwrap(),
    );
    // The simulated page cache has only files of even length.
    file.set_len(size + 1).unwrap();
    assert!(found.sendable(found.positions().start).is_none());
    log.for_each_header(Offset(0), &mut |_| {}).unwrap();
    file.set_len(size).unwrap();
    assert!(found.sendable(found.positions().start).is_none());
    assert_eq!(found.read_blocking().unwrap().len(), found.bytes());
}

#[test]
fn truncated_batches_are_neither_sent_nor_corrupt() {
    let (_store, log, _) = stored(&SimDisk::new());
    log.read_page_cache(Offset(0), END, ALL).unwrap();
    let found = log.verified_batches(Offset(0), END, ALL).unwrap();
    log.truncate(Offset(10)).unwrap();
    assert!(found.sendable(found.positions().start).is_none());
    log.sync().unwrap();
    assert!(matches!(found.read_blocking(), Err(ReadError::Gone)));
}
