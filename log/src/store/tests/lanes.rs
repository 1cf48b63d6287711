//! Several lanes, and lanes that linger.

use super::*;
use crate::disk::Call;

/// Two partitions that belong to different ones of two lanes.
fn apart() -> [TopicIdPartition; 2] {
    [0, 1].map(|lane| (0..).map(id).find(|it| it.shard(2) == lane).unwrap())
}

#[test]
fn a_checkpoint_keeps_the_journal_for_a_lane_that_is_behind() {
    let disk = SimDisk::new();
    let config = StoreConfig {
        lanes: 2,
        ..config()
    };
    let store = try_open(&disk, config).unwrap();
    let [slow, fast] = apart().map(|id| store.get_or_create(id, settings()).unwrap());
    // A checkpoint needs a change that the lanes have finished before one of them is held.
    let is_applied = |stats: StoreStats| stats.journal_bytes > 0 && stats.backlog_bytes == 0;
    while !is_applied(store.stats()) {
        std::thread::yield_now();
    }
    let hold = disk.hold(Call::Write, &format!("{}/", slow.id()));
    slow.append(1, batch(0, 1, 100)).unwrap();
    assert!(hold.wait_until_reached());
    // Several journal files, which the checkpoint would release.
    for base in 0..100 {
        fast.append(1 + base as u64, batch(base, 1, 3_000)).unwrap();
    }
    wait_until_on_disk(&fast);
    assert!(store.stats().backlog_bytes > 300_000);
    wait_for_checkpoint(&store);
    disk.lose_power_after(0);
    hold.release();
    crash(&disk, store);
    let store = open(&disk);
    let read = |id| read_all(&store.get(id).unwrap()).unwrap().len();
    assert_eq!(apart().map(read), [1, 100]);
}

#[test]
fn the_space_of_a_deleted_log_is_freed_without_a_checkpoint() {
    let disk = SimDisk::new();
    let store = open(&disk);
    let log = store.get_or_create(id(1), settings()).unwrap();
    log.append(1, batch(0, 1, 100)).unwrap();
    wait_until_on_disk(&log);
    wait_for_checkpoint(&store);
    store.delete(id(1)).unwrap();
    let (discarded, deadline) = (Path::new(DIR).join("discarded"), Instant::now() + PATIENCE);
    while !disk.list(&discarded).unwrap().is_empty() {
        assert!(Instant::now() < deadline, "the files stay");
        std::thread::yield_now();
    }
    crash(&disk, store);
    let store = open(&disk);
    assert!(store.get(id(1)).is_none() && store.damage().logs.is_empty());
}

fn lingering() -> StoreConfig {
    StoreConfig {
        linger: Duration::from_secs(3_600),
        cache_bytes: 20_000,
        ..config()
    }
}

#[test]
fn appends_linger_until_there_are_many_or_somebody_waits() {
    let disk = SimDisk::new();
    let store = try_open(&disk, lingering()).unwrap();
    let log = store.get_or_create(id(1), settings()).unwrap();
    let mut end = 0;
    let mut append = |bytes| {
        log.append(1 + end as u64, batch(end, 1, bytes)).unwrap();
        end += 1;
        assert!(store.told.wait_for(id(1), end as u64));
    };
    append(10_000);
    wait_until_on_disk(&log);
    // Returns when the lane has worked, which it does at once.
    store.get_or_create(id(2), settings()).unwrap();
    store.delete(id(2)).unwrap();
    append(100);
    store.shutdown().unwrap();
    assert_eq!(log.lock().physical.end, Offset(2));
}

#[test]
fn what_lingers_is_durable_and_readable() {
    let disk = SimDisk::new();
    let store = try_open(&disk, lingering()).unwrap();
    let log = store.get_or_create(id(1), settings()).unwrap();
    let batches: Vec<_> = (0..20).map(|base| batch(base, 1, 100)).collect();
    for (ticket, batch) in (1..).zip(&batches) {
        log.append(ticket, batch.clone()).unwrap();
        assert!(store.told.wait_for(id(1), ticket));
    }
    assert_eq!(read_all(&log).unwrap(), batches);
    crash(&disk, store);
    let store = open(&disk);
    assert_eq!(read_all(&store.get(id(1)).unwrap()).unwrap(), batches);
}
