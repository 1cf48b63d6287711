//! Removed records leave every file, and space is freed without free space.

use super::*;

const BATCH_BYTES: usize = 3_000;

fn retaining() -> StoreConfig {
    StoreConfig {
        extent_bytes_min: 1_000,
        collect_interval: None,
        cache_bytes: 0,
        reserve_bytes: 128 * 1024,
        ..config()
    }
}

/// Log 0 has the offsets from 1 to 60, and log 1 those from 101 to 160. A value repeats its offset.
fn two_logs(disk: &SimDisk) -> TestStore {
    let store = try_open(disk, retaining()).unwrap();
    let logs = [0, 1].map(|number| {
        let log = store
            .get_or_create(id(number), LogSettings::default())
            .unwrap();
        log.restart_at(Offset(1 + 100 * i64::from(number))).unwrap();
        log
    });
    for log in logs.iter().cycle().take(120) {
        log.append(1, batch(log.log_end().0, 1, BATCH_BYTES))
            .unwrap();
        log.sync().unwrap();
    }
    store
}

/// The offsets whose values are in any file.
fn stored_offsets(disk: &SimDisk) -> Vec<u8> {
    let mut found = Vec::new();
    for path in files_below(disk, Path::new(DIR)) {
        let content = (disk as &dyn Disk).read(&path).unwrap_or_default();
        let runs = content.chunk_by(|left, right| left == right);
        found.extend(
            runs.filter(|run| run.len() > 100 && run[0] != 0)
                .map(|run| run[0]),
        );
    }
    found.sort_unstable();
    found.dedup();
    found
}

fn check_second_log(disk: &SimDisk, store: TestStore) {
    crash(disk, store);
    let expected: Vec<_> = (101..=160)
        .map(|base| batch(base, 1, BATCH_BYTES))
        .collect();
    assert_eq!(read_all(&open(disk).get(id(1)).unwrap()).unwrap(), expected);
}

#[test]
fn the_records_of_a_deleted_log_are_in_no_file_after_two_passes() {
    let disk = SimDisk::new();
    let store = two_logs(&disk);
    store.delete(id(0)).unwrap();
    let mut eraser = store.eraser();
    assert!(eraser.erase_older().unwrap() && eraser.erase_older().unwrap());
    assert_eq!(stored_offsets(&disk), Vec::from_iter(101..=160));
    check_second_log(&disk, store);
}

#[test]
fn an_erasure_ends_with_the_failure_of_an_idle_journal() {
    let disk = SimDisk::new();
    let config = StoreConfig {
        journal_preparing: crate::Preparing::InBackground,
        ..config()
    };
    let store = try_open(&disk, config).unwrap();
    let log = store.get_or_create(id(0), LogSettings::default()).unwrap();
    log.append(1, batch(0, 1, 100)).unwrap();
    store.delete(id(0)).unwrap();
    let journal = Path::new(DIR).join("journal");
    let oldest = crate::wal::file_numbers(&disk, &journal).unwrap()[0];
    // The store fails to retire this file. The empty one stands for those that then stay.
    disk.unlink(&crate::wal::file_path(&journal, oldest))
        .unwrap();
    drop(disk.open(
        &crate::wal::file_path(&journal, 0),
        crate::disk::OpenMode::Create,
    ));
    let error = store.eraser().erase_all().unwrap_err();
    assert!(matches!(error, LogError::Failed { .. }), "{error}");
}

#[test]
fn records_below_the_log_start_leave_their_segment_even_after_a_restart() {
    let disk = SimDisk::new();
    let store = two_logs(&disk);
    let log = store.get(id(0)).unwrap();
    log.advance_log_start_told(100, Offset(50)).unwrap();
    log.sync().unwrap();
    store.shutdown().unwrap();
    drop(store);
    let store = try_open(&disk, retaining()).unwrap();
    assert!(store.eraser().erase_all().unwrap());
    assert_eq!(
        stored_offsets(&disk),
        Vec::from_iter((50..=60).chain(101..=160))
    );
    assert_eq!(read_all(&store.get(id(0)).unwrap()).unwrap().len(), 11);
    check_second_log(&disk, store);
}

#[test]
fn a_deletion_frees_a_disk_without_a_free_byte() {
    let disk = SimDisk::new();
    let store = two_logs(&disk);
    store.collect_garbage().unwrap();
    disk.set_free_space(Some(0));
    store.delete(id(0)).unwrap();
    wait_until("space is free", || {
        store.request_checkpoint();
        drop(store.collect_garbage());
        store.free_space().unwrap() > 10 * BATCH_BYTES as u64
    });
    check_second_log(&disk, store);
}

#[test]
fn an_erasure_without_room_for_a_journal_file_fails_and_lets_the_journal_go_on() {
    let disk = SimDisk::new();
    let config = StoreConfig {
        reserve_bytes: 0,
        ..retaining()
    };
    let store = try_open(&disk, config).unwrap();
    let log = store.get_or_create(id(0), LogSettings::default()).unwrap();
    log.append(1, batch(0, 1, BATCH_BYTES)).unwrap();
    store.delete(id(0)).unwrap();
    disk.set_free_space(Some(1_000));
    let error = crate::error::describe(&store.eraser().erase_all().unwrap_err());
    assert!(error.contains("new journal file"), "{error}");
    disk.set_free_space(None);
    assert!(store.eraser().erase_all().unwrap());
}
