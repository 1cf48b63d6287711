//! Gaps that are longer than a produced batch may be.

use ottla_model::batch::{empty_batches, read_stored_batch};

use super::*;

/// The number of records in a row that later ones supersede.
const SUPERSEDED: i64 = 1_300_000;

fn roomy() -> StoreConfig {
    StoreConfig {
        journal_file_bytes: 32 * 1024 * 1024,
        ..quick()
    }
}

/// Reads the log like a consumer, the scrubber, `log verify` and a follower.
fn check_readable(disk: &SimDisk, store: &TestStore, log: &PartitionLog) {
    for batch in read_all(log).unwrap() {
        read_stored_batch(&batch, 1 << 20).unwrap();
    }
    assert!(!is_found_corrupt(log));
    let seen = crate::verify::verify_dir(disk, Path::new(DIR)).unwrap();
    assert_eq!(seen.findings, []);
    let copy = store.get_or_create(id(9), compacted_settings()).unwrap();
    for (ticket, batch) in (1..).zip(read_all(log).unwrap()) {
        copy.append_replicated(ticket, batch).unwrap();
    }
    wait_until_on_disk(&copy);
    assert_eq!(values(&copy), values(log));
    assert_eq!(copy.log_end(), log.log_end());
    store.delete(id(9)).unwrap();
}

#[test]
fn a_log_is_readable_after_over_a_million_records_in_a_row_were_superseded() {
    let disk = SimDisk::new();
    let store = try_open(&disk, roomy()).unwrap();
    let log = store.get_or_create(id(1), compacted_settings()).unwrap();
    put(&log, 1, &[("first", Some("1"))]);
    let superseded = vec![("k", None); SUPERSEDED as usize / 2];
    put(&log, 2, &superseded);
    put(&log, 3, &superseded);
    put(&log, 4, &[("k", Some(&"last".repeat(300)))]);
    put(&log, 5, &[("active", Some("1"))]);
    settle(&store, &log);
    compact(&store, &log, 5_000, &[]);
    let offsets: Vec<_> = values(&log).iter().map(|(offset, ..)| *offset).collect();
    assert_eq!(offsets, [0, SUPERSEDED + 1, SUPERSEDED + 2]);
    check_no_gap(&log);
    check_readable(&disk, &store, &log);
}

/// One batch without records that covers all of `offsets`, as the first release wrote it.
fn long_filler(base: i64, offsets: i64) -> Bytes {
    let mut bytes = empty_batches(Offset(base), Offset(base + 1), LeaderEpoch(0));
    bytes[23..27].copy_from_slice(&(offsets as i32 - 1).to_be_bytes());
    let crc = crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    Bytes::from(bytes)
}

#[test]
fn a_longer_gap_on_disk_is_read_and_the_next_pass_divides_it() {
    let disk = SimDisk::new();
    let store = try_open(&disk, roomy()).unwrap();
    let log = store.get_or_create(id(1), compacted_settings()).unwrap();
    put(&log, 1, &[("first", Some("1"))]);
    log.append(2, long_filler(1, SUPERSEDED)).unwrap();
    let padding = "x".repeat(1_000);
    put(&log, 3, &[("k", Some(&padding))]);
    put(&log, 4, &[("k", Some(&padding))]);
    settle(&store, &log);
    check_readable(&disk, &store, &log);
    let before = values(&log);
    crash(&disk, store);

    let store = try_open(&disk, roomy()).unwrap();
    assert!(store.damage().logs.is_empty(), "{:?}", store.damage().logs);
    let log = store.get(id(1)).unwrap();
    assert_eq!(values(&log), before);
    settle(&store, &log);
    compact(&store, &log, 5_000, &[]);
    check_no_gap(&log);
    let longest = spans(&log).iter().map(|(from, to)| *to - *from).max();
    assert_eq!(longest, Some(1_000_000));
    check_readable(&disk, &store, &log);
}
