//! Corrupt segments are written anew from whatever copy is left, and only the rest is lost.

use std::ops::Range;

use super::*;
use crate::disk::OpenMode;

const BATCHES: i64 = 60;
const BATCH_BYTES: usize = 3_000;

fn retaining() -> StoreConfig {
    StoreConfig {
        extent_bytes_min: 1_000,
        collect_interval: None,
        cache_bytes: 0,
        default_settings: LogSettings::default(),
        ..config()
    }
}

fn expected() -> Vec<Bytes> {
    (0..BATCHES)
        .map(|base| batch(base, 1, BATCH_BYTES))
        .collect()
}

/// A stopped store whose log has most of its batches in retained files.
fn replica() -> SimDisk {
    let disk = SimDisk::new();
    let store = try_open(&disk, retaining()).unwrap();
    let log = store.get_or_create(id(0), LogSettings::default()).unwrap();
    for batch in expected() {
        log.append(1, batch).unwrap();
        log.sync().unwrap();
    }
    store.shutdown().unwrap();
    disk
}

/// Flips a bit in every copy that the disk has of a batch.
fn corrupt_batch(disk: &SimDisk, base: i64) {
    let wanted = batch(base, 1, BATCH_BYTES);
    for path in files_below(disk, Path::new(DIR)) {
        let content = (disk as &dyn Disk).read(&path).unwrap();
        if let Some(at) = content
            .windows(wanted.len())
            .position(|bytes| bytes == wanted)
        {
            disk.flip_bit(&path, 8 * (at as u64 + 500)).unwrap();
        }
    }
}

/// Repairs all segments from these logs and the journal. Returns the lost offsets.
fn repair(log: &Arc<PartitionLog>, sources: &[&PartitionLog]) -> Vec<Range<Offset>> {
    let mut lost = Vec::new();
    for segment in log.corrupt_segments() {
        let mut rewrite = log.begin_rewrite(segment.offsets.start).unwrap().unwrap();
        while let Some((wanted, epoch)) = rewrite.wanted() {
            let read = |source: &&PartitionLog| source.read_intact(wanted.clone(), epoch, 8_000);
            let mut runs: Vec<_> = sources
                .iter()
                .filter_map(|log| read(log).unwrap())
                .collect();
            runs.extend(rewrite.read_from_journal(8_000).unwrap());
            match runs.into_iter().min_by_key(|run| run.offsets.start) {
                Some(run) if run.offsets.start > wanted.start => rewrite
                    .lose_to(run.offsets.start, Bytes::new(), None)
                    .unwrap(),
                Some(run) => assert!(rewrite.append(&run).unwrap()),
                None => rewrite.lose_to(wanted.end, Bytes::new(), None).unwrap(),
            }
        }
        lost.extend(rewrite.finish_repair().unwrap().unwrap());
    }
    assert_eq!(log.corrupt_segments(), []);
    lost
}

fn data_batches(log: &PartitionLog) -> Vec<Bytes> {
    let mut batches = read_all(log).unwrap();
    batches.retain(|batch| !BatchHeader::decode(batch).unwrap().is_filler());
    batches
}

#[test]
fn replicas_with_different_corrupt_batches_repair_each_other() {
    let disks = [replica(), replica()];
    corrupt_batch(&disks[0], 30);
    corrupt_batch(&disks[1], 31);
    let stores = [0, 1].map(|index| try_open(&disks[index], retaining()).unwrap());
    let [first, second] = [0, 1].map(|index| stores[index].get(id(0)).unwrap());
    for log in [&first, &second] {
        assert!(is_found_corrupt(log));
        assert_eq!(repair(log, &[&first, &second]), []);
        assert_eq!(read_all(log).unwrap(), expected());
    }
    assert_eq!(stores[0].folders_set_aside().unwrap(), []);
}

#[test]
fn an_only_copy_loses_exactly_its_corrupt_batch_and_takes_appends() {
    for base in [0, 30, BATCHES - 1] {
        let disk = replica();
        corrupt_batch(&disk, base);
        let store = try_open(&disk, retaining()).unwrap();
        let log = store.get(id(0)).unwrap();
        assert!(is_found_corrupt(&log));
        let lost = Offset(base)..Offset(base + 1);
        assert_eq!(repair(&log, &[&log]), std::slice::from_ref(&lost));
        let mut left = expected();
        left.remove(base as usize);
        left.push(batch(BATCHES, 1, 100));
        log.append(1, batch(BATCHES, 1, 100)).unwrap();
        log.sync().unwrap();
        crash(&disk, store);
        let store = try_open(&disk, retaining()).unwrap();
        assert_eq!(data_batches(&store.get(id(0)).unwrap()), left);
        let losses = store.folders_set_aside().unwrap().into_iter();
        let losses: Vec<_> = losses
            .flat_map(|folder| folder.loss.unwrap().offsets)
            .collect();
        assert_eq!(losses, [(lost.start, Some(lost.end))]);
    }
}

#[test]
fn the_batches_of_a_lost_list_of_extents_are_no_garbage() {
    let written = replica();
    let mut files = files_below(&written, &Path::new(DIR).join("partitions"));
    files.retain(|path| {
        path.extension()
            .is_some_and(|extension| extension == "extents")
    });
    let shorten = |disk: &SimDisk| disk.open(&files[0], OpenMode::Existing)?.set_len(64);
    let losses: [&dyn Fn(&SimDisk) -> _; 2] = [&|disk| disk.unlink(&files[0]), &shorten];
    for lose in losses {
        let disk = written.fork();
        lose(&disk).unwrap();
        let store = try_open(&disk, retaining()).unwrap();
        store.collect_garbage().unwrap();
        let log = store.get(id(0)).unwrap();
        let for_another = log.read_from_journal(Offset(40)..Offset(41), LeaderEpoch(0), 1);
        assert_eq!(for_another.unwrap().unwrap().batches, expected()[40]);
        assert_eq!(repair(&log, &[&log]), []);
        assert_eq!(read_all(&log).unwrap(), expected());
    }
}

#[test]
fn a_segment_that_is_removed_while_it_is_open_is_written_anew() {
    let segments = |disk: &SimDisk, dir: &Path| {
        let mut files = files_below(disk, dir);
        files.retain(|path| path.extension().is_some_and(|it| it == "log"));
        files.iter().try_for_each(|path| disk.unlink(path))
    };
    let removals: [&dyn Fn(&SimDisk, &Path) -> _; 2] = [&segments, &SimDisk::remove_dir_all];
    for remove in removals {
        for extent_bytes_min in [1_000, usize::MAX] {
            let config = || StoreConfig {
                extent_bytes_min,
                ..retaining()
            };
            let disk = SimDisk::new();
            let store = try_open(&disk, config()).unwrap();
            let log = store.get_or_create(id(0), LogSettings::default()).unwrap();
            for (index, batch) in expected().into_iter().enumerate() {
                log.append(1, batch).unwrap();
                log.sync().unwrap();
                if index == 50 {
                    store.shared.await_checkpoint().unwrap();
                    remove(&disk, log.dir()).unwrap();
                }
            }
            store.collect_garbage().unwrap();
            assert_eq!(corrupt_partitions(&store), [0]);
            assert_eq!(repair(&log, &[&log]), []);
            crash(&disk, store);
            let store = try_open(&disk, config()).unwrap();
            assert_eq!(read_all(&store.get(id(0)).unwrap()).unwrap(), expected());
        }
    }
}

#[test]
fn a_power_failure_during_a_repair_leaves_a_log_that_can_be_repaired() {
    let (other, written) = (replica(), replica());
    corrupt_batch(&written, 30);
    let other = try_open(&other, retaining()).unwrap();
    let other = other.get(id(0)).unwrap();
    let (store, moments) = (
        try_open(&written, retaining()).unwrap(),
        Arc::new(Mutex::new(vec![])),
    );
    let log = store.get(id(0)).unwrap();
    assert!(is_found_corrupt(&log));
    let seen = Arc::clone(&moments);
    written.observe(Arc::new(move |_, disk| seen.lock().push(disk)));
    repair(&log, &[&other]);
    written.stop_observing();
    for disk in moments.lock().drain(..) {
        disk.crash();
        let store = try_open(&disk, retaining()).unwrap();
        let log = store.get(id(0)).unwrap();
        if is_found_corrupt(&log) {
            assert_eq!(repair(&log, &[&other]), []);
        }
        assert_eq!(read_all(&log).unwrap(), expected());
    }
}
