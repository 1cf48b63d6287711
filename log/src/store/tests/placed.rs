//! Journals of versions 0.2 and 0.3, which have only the headers of large appends.

use std::io::IoSlice;

use super::*;
use crate::disk::OpenMode;
use crate::entry::{encode, encode_placed};
use crate::segment::{log_path, split_batches};
use crate::wal::{Wal, WalConfig};

/// The disk of such a version, which writes to a log after its last checkpoint.
struct OldStore {
    disk: SimDisk,
    wal: Wal,
    /// The batches of the checkpoint: one in each of three segments.
    checkpointed: Vec<Bytes>,
}

impl OldStore {
    fn new() -> OldStore {
        let disk = SimDisk::new();
        let config = StoreConfig {
            extent_bytes_min: usize::MAX,
            ..config()
        };
        let store = try_open(&disk, config).unwrap();
        let log = store.get_or_create(id(1), settings()).unwrap();
        let checkpointed: Vec<_> = (0..3).map(|base| batch(base, 1, 3_000)).collect();
        for batch in &checkpointed {
            log.append(1, batch.clone()).unwrap();
        }
        store.shutdown().unwrap();
        let config = WalConfig {
            file_bytes: 64 * 1024,
            ..WalConfig::new(0)
        };
        let journal = Path::new(DIR).join("journal");
        let (wal, _) = Wal::open(Arc::new(disk.clone()), &journal, config).unwrap();
        OldStore {
            disk,
            wal,
            checkpointed,
        }
    }

    fn journal(&mut self, payload: &[Bytes]) {
        self.wal.append(&[payload]).unwrap();
        self.wal.sync().unwrap();
    }

    /// Places a batch in a new segment. The entry says that all earlier batches are synced.
    fn place(&mut self, batch: &Bytes, is_synced: bool) {
        let metas = split_batches(batch).unwrap();
        self.journal(&encode_placed(id(1), batch, &metas, self.wal.end()));
        let dir = Path::new(DIR).join("partitions").join(id(1).to_string());
        let path = log_path(&dir, metas[0].base);
        let file = self.disk.open(&path, OpenMode::CreateEmpty).unwrap();
        file.write_at(&[IoSlice::new(batch)], 0).unwrap();
        if is_synced {
            file.sync_data().unwrap();
            self.disk.sync_dir(&dir).unwrap();
        }
    }

    fn advance_log_start(&mut self, to: i64) {
        let (to, ticket) = (Offset(to), None);
        self.journal(&encode(id(1), &Op::LogStart { to, ticket }));
    }
}

#[test]
fn synced_batches_are_found_in_their_segments_and_a_torn_one_ends_the_log() {
    let mut old = OldStore::new();
    let synced = batch(3, 1, 20_000);
    old.place(&synced, true);
    old.place(&batch(4, 1, 20_000), false);
    old.disk.crash();
    let expected = [old.checkpointed, vec![synced]].concat();
    // Recovery may be interrupted anywhere.
    for operations in 0.. {
        let disk = old.disk.fork();
        disk.lose_power_after(operations);
        let is_recovered = try_open(&disk, config()).is_ok();
        disk.crash_keeping_some(operations);
        let verified = crate::verify::verify_dir(&disk, Path::new(DIR)).unwrap();
        assert_eq!(verified.findings, [], "after {operations} operations");
        let log = open(&disk).get(id(1)).unwrap();
        assert_eq!(read_all(&log).unwrap(), expected);
        if is_recovered {
            break;
        }
    }
}

#[test]
fn a_missing_batch_that_a_later_entry_calls_synced_is_corruption() {
    let mut old = OldStore::new();
    old.place(&batch(3, 1, 20_000), false);
    old.place(&batch(4, 1, 20_000), false);
    old.disk.crash();
    assert!(open(&old.disk).is_damaged(id(1)));
}

/// The disk after the process has died. By then the log has started at `start_before`, got a placed
/// batch of the offsets 3 to 6 that is not synced, and started at `start_after`.
fn trimmed_behind_an_unsynced_append(start_before: i64, start_after: i64) -> SimDisk {
    let mut old = OldStore::new();
    old.advance_log_start(start_before);
    let dir = Path::new(DIR).join("partitions").join(id(1).to_string());
    for base in 0..start_before {
        old.disk.unlink(&log_path(&dir, Offset(base))).unwrap();
    }
    old.place(&batch(3, 4, 3_000), false);
    old.advance_log_start(start_after);
    old.disk.fork()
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
