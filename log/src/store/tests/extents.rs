//! Large appends that stay in the journal's files, and the garbage in those files.

mod foreign_files;

use super::*;
use crate::disk::{Call, Fault, OpenMode, RealDisk};
use crate::dump::dump_segment;
use crate::segment::last_extent;
use crate::verify::verify_dir;
use crate::wal::file_path;

const FILE_BYTES: u64 = 64 * 1024;
const END: Offset = Offset(i64::MAX);

fn retaining() -> StoreConfig {
    StoreConfig {
        extent_bytes_min: 1_000,
        collect_interval: None,
        cache_bytes: 0,
        ..config()
    }
}

fn collecting() -> StoreConfig {
    StoreConfig {
        collect_interval: Some(Duration::from_millis(10)),
        ..retaining()
    }
}

/// The files in a directory of the store and in the directories below, with their sizes.
fn files(disk: &SimDisk, dir: &str) -> Vec<(PathBuf, u64)> {
    let dir = Path::new(DIR).join(dir);
    let entries = disk.list(&dir).unwrap_or_default().into_iter();
    let of = |entry: crate::disk::DirEntry| {
        let path = dir.join(entry.name);
        match entry.is_dir {
            true => files(disk, path.to_str().unwrap()),
            false => {
                let size = disk.open(&path, OpenMode::Existing).unwrap().size();
                vec![(path, size.unwrap())]
            }
        }
    };
    entries.flat_map(of).collect()
}

fn retained(disk: &SimDisk) -> Vec<PathBuf> {
    let files = with_extension(disk, "retained", "wal").into_iter();
    files.map(|it| it.0).collect()
}

fn with_extension(disk: &SimDisk, dir: &str, extension: &str) -> Vec<(PathBuf, u64)> {
    let mut files = files(disk, dir);
    files.retain(|it| it.0.extension().is_some_and(|it| it == extension));
    files
}

/// Appends batches of 3 KB to each log in turn, one group each.
fn append(store: &TestStore, logs: &mut [Vec<Bytes>], rounds: usize) {
    for _ in 0..rounds {
        for (number, expected) in (0..).zip(&mut *logs) {
            let log = store.get_or_create(id(number), LogSettings::default());
            let (log, base) = (log.unwrap(), expected.len() as i64);
            let ticket = store.told.ticket(id(number)).unwrap_or(0) + 1;
            let epoch = log.epochs().last().map_or(0, |it| it.0.0);
            expected.push(batch_at(base, epoch, 1, 3_000, 1_000 + ticket as i64));
            log.append(ticket, expected[base as usize].clone()).unwrap();
            assert!(store.told.wait_for(id(number), ticket));
        }
    }
}

/// A store with two logs that share the retained files, after a restart.
fn two_logs(disk: &SimDisk) -> (TestStore, [Vec<Bytes>; 2]) {
    let (store, mut logs) = (try_open(disk, retaining()).unwrap(), [vec![], vec![]]);
    append(&store, &mut logs, 100);
    store.shutdown().unwrap();
    drop(store);
    assert!(retained(disk).len() >= 7);
    (try_open(disk, retaining()).unwrap(), logs)
}

/// Waits until the journal has moved its last file with extents to `retained`. Before that, a file
/// may arrive there at any time, also behind a collection.
fn release_journal_files(disk: &SimDisk, store: &LogStore) {
    let (segment, _) = with_extension(disk, "partitions", "log").pop().unwrap();
    let last = last_extent(disk, &segment).unwrap().unwrap().place.file;
    let path = file_path(&Path::new(DIR).join("retained"), last);
    wait_until("the journal releases its files", || {
        // The journal releases a file when a later file has a frame before the checkpoint.
        store.get_or_create(id(2), settings()).unwrap();
        store.delete(id(2)).unwrap();
        store.request_checkpoint();
        disk.exists(&path).unwrap()
    });
}

fn read(store: &LogStore, number: i32) -> Vec<Bytes> {
    read_all(&store.get(id(number)).unwrap()).unwrap()
}

fn dumped(disk: &SimDisk, path: &Path) -> Vec<Bytes> {
    let mut batches = Vec::new();
    dump_segment(disk, path, &mut |it| batches.push(it.bytes.clone())).unwrap();
    batches
}

#[test]
fn large_appends_are_written_once_and_are_read_like_others() {
    let disk = SimDisk::new();
    let (store, logs) = two_logs(&disk);
    // Only the appends to the journal's first file were copied.
    let copied = with_extension(&disk, "partitions", "log").into_iter();
    assert!(copied.map(|it| it.1).sum::<u64>() < FILE_BYTES);
    assert_eq!([read(&store, 0), read(&store, 1)], logs);
    let log = store.get(id(0)).unwrap();
    assert_eq!(
        log.read_blocking(Offset(0), END, 1 << 20).unwrap(),
        [logs[0].concat()]
    );
    let found = log.offset_for_timestamp(TimestampMs(1_051), END).unwrap();
    assert_eq!(found, Some((Offset(50), TimestampMs(1_051))));
    assert!(!is_found_corrupt(&log));
    let segment = &with_extension(&disk, "partitions", "log")[0].0;
    assert_eq!(dumped(&disk, segment), logs[0]);
    let verified = verify_dir(&disk, Path::new(DIR)).unwrap();
    assert_eq!(verified.findings, []);
    assert_eq!(verified.bytes, logs.concat().concat().len() as u64);
}

#[test]
fn a_store_has_no_extents_until_they_are_allowed() {
    let disk = SimDisk::new();
    let config = StoreConfig {
        format: StoreFormat::Plain,
        ..retaining()
    };
    let (store, mut logs) = (try_open(&disk, config).unwrap(), [vec![]]);
    let version = || {
        store.get(id(0)).unwrap().sync().unwrap();
        wait_for_checkpoint(&store);
        (&disk as &dyn Disk)
            .read(&Path::new(DIR).join("checkpoint"))
            .unwrap()[7]
    };
    append(&store, &mut logs, 50);
    assert_eq!(version(), 2);
    assert_eq!(with_extension(&disk, "partitions", "extents"), []);
    store.allow_format(StoreFormat::Extents);
    append(&store, &mut logs, 50);
    assert_eq!(version(), 3);
    assert_eq!(with_extension(&disk, "partitions", "extents").len(), 1);
    assert_eq!(read(&store, 0), logs[0]);
}

#[test]
fn the_appends_of_one_group_to_a_log_are_one_extent() {
    let disk = SimDisk::new();
    let (store, mut logs) = (try_open(&disk, retaining()).unwrap(), [vec![], vec![]]);
    append(&store, &mut logs, 12);
    let entries = || {
        (0..2).for_each(|it| store.get(id(it)).unwrap().sync().unwrap());
        let files = with_extension(&disk, "partitions", "extents").into_iter();
        files.map(|it| it.1 / 32).sum::<u64>()
    };
    let before = entries();
    let hold = disk.hold(Call::Write, "journal");
    store.get_or_create(id(2), settings()).unwrap();
    assert!(hold.wait_until_reached());
    for base in 12..18 {
        for (number, expected) in (0..).zip(&mut logs) {
            expected.push(batch(base, 1, 300));
            let log = store.get(id(number)).unwrap();
            log.append(100, expected[base as usize].clone()).unwrap();
        }
    }
    hold.release();
    assert_eq!(entries() - before, 2);
    assert_eq!([read(&store, 0), read(&store, 1)], logs);

    // A truncation within that extent.
    store.get(id(0)).unwrap().truncate(Offset(15)).unwrap();
    logs[0].truncate(15);
    append(&store, &mut logs, 2);
    entries();
    assert_eq!([read(&store, 0), read(&store, 1)], logs);
}

#[test]
fn a_small_append_between_large_appends_is_an_extent_too() {
    let disk = SimDisk::new();
    let (store, mut logs) = (try_open(&disk, retaining()).unwrap(), [vec![], vec![]]);
    append(&store, &mut logs, 12);
    let segments = || {
        (0..2).for_each(|it| store.get(id(it)).unwrap().sync().unwrap());
        with_extension(&disk, "partitions", "log")
    };
    let before = segments();
    let hold = disk.hold(Call::Write, "journal");
    store.get_or_create(id(2), settings()).unwrap();
    assert!(hold.wait_until_reached());
    for ((number, bytes), expected) in (0..).zip([200, 3_000]).zip(&mut logs) {
        expected.push(batch(12, 1, bytes));
        let log = store.get(id(number)).unwrap();
        log.append(100, expected[12].clone()).unwrap();
    }
    hold.release();
    assert_eq!(segments(), before);
    assert_eq!([read(&store, 0), read(&store, 1)], logs);
}

#[test]
fn small_appends_return_to_recycled_files() {
    let disk = SimDisk::new();
    let (store, mut logs) = two_logs(&disk);
    append(&store, &mut logs, 30);
    let small = store.get_or_create(id(2), LogSettings::default()).unwrap();
    let append_small = |count| {
        for _ in 0..count {
            small.append(1, batch(small.log_end().0, 1, 500)).unwrap();
            small.sync().unwrap();
        }
        wait_for_checkpoint(&store);
    };
    append_small(200);
    append_small(200);
    let before = retained(&disk);
    append_small(400);
    store.shutdown().unwrap();
    assert_eq!(retained(&disk), before);
}

#[test]
fn files_without_extents_are_removed_without_a_copy() {
    let disk = SimDisk::new();
    let (store, _) = two_logs(&disk);
    release_journal_files(&disk, &store);
    let before = retained(&disk);
    store.collect_garbage().unwrap();
    assert_eq!(retained(&disk), before);
    (0..2).for_each(|it| store.delete(id(it)).unwrap());
    store.collect_garbage().unwrap();
    assert_eq!(retained(&disk), [""; 0].map(PathBuf::from));
    let stats = store.stats();
    assert_eq!((stats.retained_bytes, stats.collector_copied_bytes), (0, 0));
}

#[test]
fn a_deletion_frees_its_space_unasked_and_the_other_log_stays_whole() {
    let disk = SimDisk::new();
    let (store, logs) = two_logs(&disk);
    drop(store);
    let store = try_open(&disk, collecting()).unwrap();
    store.delete(id(0)).unwrap();
    let deadline = Instant::now() + PATIENCE;
    while disk.list(&Path::new(DIR).join("retained")).unwrap().len() > 1 {
        assert_eq!(read(&store, 1), logs[1]);
        assert!(Instant::now() < deadline, "the garbage stays");
    }
    assert!(store.stats().collector_copied_bytes > 150_000);
    crash(&disk, store);
    assert_eq!(read(&open(&disk), 1), logs[1]);
}

#[test]
fn a_copy_does_not_overwrite_what_follows_a_truncation() {
    let disk = SimDisk::new();
    let (store, mut logs) = two_logs(&disk);
    store.delete(id(0)).unwrap();
    let log = store.get(id(1)).unwrap();
    // This builds the index, so that the truncation does not read the held file.
    log.read_blocking(Offset(99), END, 1).unwrap();
    std::thread::scope(|scope| {
        let hold = disk.hold(Call::Read, "retained/00000000000000000002");
        let collector = scope.spawn(|| store.collect_garbage());
        assert!(hold.wait_until_reached());
        log.truncate(Offset(60)).unwrap();
        logs[1].truncate(60);
        for base in 60..160 {
            logs[1].push(batch(base, 1, 500));
            log.append(1, logs[1][base as usize].clone()).unwrap();
            log.sync().unwrap();
        }
        hold.release();
        collector.join().unwrap().unwrap();
    });
    assert_eq!(read(&store, 1), logs[1]);
}

#[test]
fn a_collector_that_waits_for_the_disk_delays_no_append_read_or_deletion() {
    for call in [Call::Write, Call::Sync] {
        let disk = SimDisk::new();
        let (store, mut logs) = two_logs(&disk);
        store.delete(id(0)).unwrap();
        logs[0].clear();
        let mut segments = with_extension(&disk, "partitions", "log");
        let (copied, _) = segments.pop().unwrap();
        std::thread::scope(|scope| {
            let hold = disk.hold(call, copied.to_str().unwrap());
            let collector = scope.spawn(|| store.collect_garbage());
            assert!(hold.wait_until_reached());
            append(&store, &mut logs[..1], 40);
            assert_eq!([read(&store, 0), read(&store, 1)], logs);
            store.delete(id(1)).unwrap();
            assert!(!collector.is_finished());
            hold.release();
            collector.join().unwrap().unwrap();
        });
        crash(&disk, store);
        let store = open(&disk);
        assert_eq!(read(&store, 0), logs[0]);
        assert!(store.get(id(1)).is_none());
    }
}

#[test]
fn a_full_disk_or_an_unreadable_file_costs_no_extent() {
    for fault in [
        Fault::new(Call::Write)
            .of(".log")
            .with(libc::ENOSPC)
            .sticky(),
        Fault::new(Call::Read).of("retained").sticky(),
    ] {
        let disk = SimDisk::new();
        let (store, logs) = two_logs(&disk);
        store.delete(id(0)).unwrap();
        let before = retained(&disk);
        disk.inject(fault);
        drop(store.collect_garbage());
        assert!(retained(&disk).starts_with(&before) && store.told.failures() == 0);
        crash(&disk, store);
        assert_eq!(read(&open(&disk), 1), logs[1]);
    }
}

#[test]
fn a_failed_sync_of_a_copy_ends_the_store_and_keeps_the_files() {
    let disk = SimDisk::new();
    let (store, logs) = two_logs(&disk);
    store.delete(id(0)).unwrap();
    let before = retained(&disk);
    disk.inject(Fault::new(Call::Sync).of(".log"));
    store.collect_garbage().unwrap_err();
    store.told.wait_for_failure();
    assert!(retained(&disk).starts_with(&before));
    crash(&disk, store);
    assert_eq!(read(&open(&disk), 1), logs[1]);
}

#[test]
fn a_log_that_is_set_aside_keeps_its_extents_until_it_is_removed() {
    let disk = SimDisk::new();
    let (store, logs) = two_logs(&disk);
    release_journal_files(&disk, &store);
    let kept = store.quarantine(id(0), "a test").unwrap();
    store.forget_damage(&store.damage()).unwrap();
    store.delete(id(1)).unwrap();
    let segment = kept.join("00000000000000000000.log");
    let removed = disk.fork();
    store.collect_garbage().unwrap();
    assert_eq!(dumped(&disk, &segment), logs[0]);

    removed.remove_dir_all(&kept).unwrap();
    let store = try_open(&removed, retaining()).unwrap();
    store.collect_garbage().unwrap();
    assert_eq!(
        (
            retained(&removed).len(),
            store.stats().collector_copied_bytes
        ),
        (0, 0)
    );
}

#[test]
fn a_log_that_is_set_aside_and_removed_between_two_counts_frees_its_files() {
    let disk = SimDisk::new();
    let (store, _) = two_logs(&disk);
    // A new retained file would cause a count, so the journal releases its files first.
    release_journal_files(&disk, &store);
    let mut collector = crate::retained::Collector::new(store.shared.clone());
    collector.collect_if_due().unwrap();
    let first = retained(&disk).remove(0);
    let stray = store.set_aside(id(0)).unwrap();
    for dir in [stray, store.quarantine(id(1), "a test").unwrap()] {
        disk.remove_dir_all(&dir).unwrap();
    }
    store.forget_damage(&store.damage()).unwrap();
    collector.collect_if_due().unwrap();
    assert!(!disk.exists(&first).unwrap());
}

#[test]
fn a_store_that_is_set_aside_takes_all_extents_along() {
    let disk = SimDisk::new();
    let (store, logs) = two_logs(&disk);
    store.set_aside(id(0)).unwrap();
    store.shutdown().unwrap();
    drop(store);
    for path in crate::checkpoint::Checkpoint::paths(Path::new(DIR)) {
        disk.flip_bit(&path, 100).unwrap();
    }
    let (store, mut fresh) = (try_open(&disk, retaining()).unwrap(), [vec![]]);
    append(&store, &mut fresh, 100);
    store.collect_garbage().unwrap();
    let kept = with_extension(&disk, "quarantine", "log");
    let kept: Vec<_> = kept.iter().map(|it| dumped(&disk, &it.0)).collect();
    assert_eq!(kept, [logs[1].clone(), logs[0].clone()]);
    assert_eq!(read(&store, 0), fresh[0]);
}

#[test]
fn corruption_in_a_retained_file_or_in_the_extents_is_reported_and_never_served() {
    let written = SimDisk::new();
    drop(two_logs(&written));
    let file = retained(&written).remove(2);
    let extents = with_extension(&written, "partitions", "extents")
        .remove(0)
        .0;
    let corruptions: [&dyn Fn(&SimDisk); 4] = [
        &|disk| (0..2).for_each(|it| disk.flip_bit(&file, 8 * (1_000 + it * 3_200)).unwrap()),
        &|disk| disk.unlink(&file).unwrap(),
        &|disk| {
            disk.open(&file, OpenMode::Existing)
                .unwrap()
                .set_len(10_000)
                .unwrap()
        },
        &|disk| disk.flip_bit(&extents, 8 * 32 * 20 + 150).unwrap(),
    ];
    for (number, corrupt) in corruptions.into_iter().enumerate() {
        let disk = written.fork();
        corrupt(&disk);
        assert_ne!(
            verify_dir(&disk, Path::new(DIR)).unwrap().findings,
            [],
            "{number}"
        );
        let store = open(&disk);
        if !store.is_damaged(id(0)) {
            let error = read_all(&store.get(id(0)).unwrap()).unwrap_err();
            assert!(error.is_damage(), "{number}: {error}");
            assert!(is_found_corrupt(&store.get(id(0)).unwrap()), "{number}");
        }
    }
}

#[test]
fn a_dump_continues_after_lost_extents_and_names_their_file() {
    let written = SimDisk::new();
    let [batches, _] = two_logs(&written).1;
    let segment = with_extension(&written, "partitions", "log").remove(0).0;
    let check = |disk: SimDisk, named: &str| {
        let (mut dumped, mut resumed) = (Vec::new(), Vec::new());
        let summary = dump_segment(&disk, &segment, &mut |it| {
            dumped.extend(it.bytes.clone());
            resumed.extend(it.follows_unreadable.then_some(it.position));
        });
        let [range] = &summary.unwrap().unreadable[..] else {
            panic!("one range should be unreadable");
        };
        let mut expected = batches.concat();
        let lost = expected
            .drain(range.bytes.start as usize..range.bytes.end as usize)
            .count();
        assert!(dumped == expected && lost < FILE_BYTES as usize);
        assert_eq!(resumed, [range.bytes.end]);
        let findings = verify_dir(&disk, Path::new(DIR)).unwrap().findings;
        assert!(findings[0].what.contains(named), "{findings:?}");
    };
    let (disk, file) = (written.fork(), retained(&written).remove(2));
    disk.unlink(&file).unwrap();
    check(disk, file.file_name().unwrap().to_str().unwrap());
    let disk = written.fork();
    disk.flip_bit(&segment.with_extension("extents"), 8 * 32 * 20)
        .unwrap();
    check(disk, ".extents");
}

/// The partitions that the check for lost retained files reports.
fn with_lost_extents(store: &LogStore) -> Vec<i32> {
    crate::retained::losses::find_lost_extents(&store.shared);
    corrupt_partitions(store)
}

#[test]
fn lost_extents_are_found_after_a_start_without_a_reader() {
    let written = SimDisk::new();
    drop(two_logs(&written));
    let file = retained(&written).remove(2);
    let shorten = |disk: &SimDisk| disk.open(&file, OpenMode::Existing)?.set_len(10_000);
    let losses: [&dyn Fn(&SimDisk) -> _; 2] = [&|it| it.unlink(&file), &shorten];
    for lose in losses {
        let disk = written.fork();
        lose(&disk).unwrap();
        let store = try_open(&disk, retaining()).unwrap();
        assert_eq!(with_lost_extents(&store), [0, 1]);
    }
}

#[test]
fn a_retained_file_that_vanishes_from_an_open_store_is_found() {
    let disk = SimDisk::new();
    drop(two_logs(&disk));
    let store = try_open(&disk, collecting()).unwrap();
    wait_until("the collector has looked", || {
        store.stats().retained_bytes > 0
    });
    assert_eq!(with_lost_extents(&store), [0; 0]);
    disk.unlink(&retained(&disk)[2]).unwrap();
    wait_until("the loss is found", || with_lost_extents(&store) == [0, 1]);
}

#[test]
fn a_retained_file_that_vanishes_while_the_collector_lists_it_is_found() {
    let disk = SimDisk::new();
    let (store, _) = two_logs(&disk);
    assert_eq!(with_lost_extents(&store), [0; 0]);
    let file = retained(&disk).remove(2);
    std::thread::scope(|scope| {
        let hold = disk.hold(Call::Open, file.to_str().unwrap());
        let collector = scope.spawn(|| store.collect_garbage());
        assert!(hold.wait_until_reached());
        disk.unlink(&file).unwrap();
        hold.release();
        collector.join().unwrap().unwrap();
    });
    assert_eq!(with_lost_extents(&store), [0, 1]);
}

#[test]
fn corruption_that_the_collector_reads_is_found() {
    let flip = |disk: &SimDisk| {
        let file = retained(disk).remove(2);
        (0..2).for_each(|it| disk.flip_bit(&file, 8 * (1_000 + it * 3_200)).unwrap());
    };
    let refuse = |disk: &SimDisk| disk.inject(Fault::new(Call::Read).of("retained").sticky());
    for corrupt in [flip, refuse] {
        let disk = SimDisk::new();
        let (store, _) = two_logs(&disk);
        assert_eq!(with_lost_extents(&store), [0; 0]);
        corrupt(&disk);
        store.delete(id(0)).unwrap();
        store.collect_garbage().unwrap();
        assert_eq!(with_lost_extents(&store), [1]);
    }
}

#[test]
fn a_file_that_the_collector_has_removed_is_no_loss() {
    let disk = SimDisk::new();
    let (store, _) = two_logs(&disk);
    store.delete(id(0)).unwrap();
    store.collect_garbage().unwrap();
    assert!(store.stats().collector_copied_bytes > 0);
    assert_eq!(with_lost_extents(&store), [0; 0]);
    crash(&disk, store);
    assert_eq!(with_lost_extents(&open(&disk)), [0; 0]);
}

#[test]
fn a_deletion_frees_files_that_the_journal_still_holds() {
    let disk = SimDisk::new();
    let (store, mut logs) = (try_open(&disk, collecting()).unwrap(), [vec![]]);
    append(&store, &mut logs, 300);
    let count = |dir| disk.list(&Path::new(DIR).join(dir)).unwrap().len();
    assert!(count("journal") > 14);
    store.delete(id(0)).unwrap();
    // The journal's identity, its current file and its spares stay.
    wait_until("the files are removed", || {
        count("journal") <= 5 && count("retained") == 0
    });
}

#[test]
fn a_log_behind_a_symbolic_link_keeps_its_extents() {
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path().join("log");
    let open = || {
        let (flushed, fatal) = (Arc::new(|_: &[Flushed]| {}), Arc::new(drop));
        LogStore::open(Arc::new(RealDisk), &root, retaining(), flushed, fatal).unwrap()
    };
    let store = open();
    let log = store.get_or_create(id(0), LogSettings::default()).unwrap();
    let batches: Vec<_> = (0..20).map(|base| batch(base, 1, 15_000)).collect();
    for batch in &batches {
        log.append(1, batch.clone()).unwrap();
        log.sync().unwrap();
    }
    store.shutdown().unwrap();
    let (dir, moved) = (store.shared.dirs.of(id(0)), temporary.path().join("moved"));
    drop(store);
    std::fs::rename(&dir, &moved).unwrap();
    std::os::unix::fs::symlink(&moved, &dir).unwrap();
    std::fs::write(root.join("quarantine/notes.txt"), "no log").unwrap();

    let store = open();
    store.collect_garbage().unwrap();
    assert_eq!(read(&store, 0), batches);
}

#[test]
fn an_extent_proves_that_the_journal_has_lost_its_end() {
    let disk = SimDisk::new();
    let (store, mut logs) = (try_open(&disk, retaining()).unwrap(), [vec![]]);
    append(&store, &mut logs, 30);
    wait_until_on_disk(&store.get(id(0)).unwrap());
    let killed = disk.fork();
    let segment = with_extension(&killed, "partitions", "log").remove(0).0;
    let last = last_extent(&killed, &segment).unwrap().unwrap();
    let file = file_path(&Path::new(DIR).join("journal"), last.place.file);
    killed.flip_bit(&file, 8 * (last.place.at + 100)).unwrap();
    assert!(open(&killed).damage().uncertain_ends.contains_key(&id(0)));
}

#[test]
fn a_read_of_many_small_extents_is_not_remembered_for_sendfile() {
    let disk = SimDisk::new();
    let (store, _) = two_logs(&disk);
    let log = store.get(id(0)).unwrap();
    log.read_blocking(Offset(20), END, 1 << 20).unwrap();
    let serial = log.lock().physical.segments[0].serial;
    let file = store.shared.handles.open_segment(serial).unwrap();
    assert!(!file.has_verified());
}

#[test]
fn sendfile_takes_the_pieces_of_a_segment_from_their_files() {
    let disk = SimDisk::new();
    let config = StoreConfig {
        journal_file_bytes: 512 * 1024,
        ..retaining()
    };
    let store = try_open(&disk, config).unwrap();
    let log = store.get_or_create(id(0), LogSettings::default()).unwrap();
    let batches: Vec<_> = (0..12).map(|base| batch(base, 1, 100_000)).collect();
    for batch in &batches {
        log.append(1, batch.clone()).unwrap();
        log.sync().unwrap();
    }
    log.read_blocking(Offset(7), END, 1 << 20).unwrap();
    let found = log.verified_batches(Offset(7), END, 1 << 20).unwrap();
    let (mut sent, mut calls) = (Vec::new(), 0);
    while sent.len() < found.bytes() {
        let position = found.positions().start + sent.len() as u64;
        let (file, range) = found.sendable(position).unwrap();
        sent.extend(
            file.read_to_vec(range.start, (range.end - range.start) as usize)
                .unwrap(),
        );
        calls += 1;
    }
    assert_eq!((sent, calls), (batches[7..].concat(), 5));

    // Another program writes to a retained file.
    let (file, _) = found.sendable(found.positions().start).unwrap();
    file.set_modified(TimestampMs(5)).unwrap();
    assert!(found.sendable(found.positions().start).is_none());
}

/// A store whose log 0 has large batches, the later ones in retained files. Log 1 has filled those.
fn with_large_extents(disk: &SimDisk) -> (TestStore, Arc<PartitionLog>) {
    let config = StoreConfig {
        journal_file_bytes: 512 * 1024,
        ..retaining()
    };
    let store = try_open(disk, config).unwrap();
    let logs = [0, 1].map(|it| store.get_or_create(id(it), LogSettings::default()).unwrap());
    for log in logs.iter().cycle().take(120) {
        log.append(1, batch(log.log_end().0, 1, 100_000)).unwrap();
        log.sync().unwrap();
    }
    wait_for_checkpoint(&store);
    (store, Arc::clone(&logs[0]))
}

#[test]
fn sendfile_sends_no_other_bytes_after_a_deletion_or_a_truncation() {
    let truncate = |log: &PartitionLog| {
        log.truncate(Offset(1)).unwrap();
        for base in 1..30 {
            log.append(1, batch_at(base, 1, 1, 100_000, 7)).unwrap();
        }
    };
    let trim = |log: &PartitionLog| log.advance_log_start_told(2, log.log_end()).unwrap();
    for (from, change) in [0, 20]
        .into_iter()
        .flat_map(|it| [(it, truncate as fn(&_)), (it, trim)])
    {
        let disk = SimDisk::new();
        let (store, log) = with_large_extents(&disk);
        let verified = log
            .read_blocking(Offset(from), END, 400_000)
            .unwrap()
            .concat();
        let found = log.verified_batches(Offset(from), END, 400_000).unwrap();
        // The kernel reads the pages of a file only when the socket has room.
        let (mut position, mut pieces) = (found.positions().start, Vec::new());
        while let Some((file, range)) = found.sendable(position).filter(|_| pieces.len() < 2) {
            position += range.end - range.start;
            pieces.push((file, range));
        }
        change(&log);
        log.sync().unwrap();
        store.delete(id(1)).unwrap();
        wait_for_checkpoint(&store);
        store.collect_garbage().unwrap();
        pieces.extend(found.sendable(position));
        let read = pieces.iter().map(|(file, range)| {
            file.read_to_vec(range.start, (range.end - range.start) as usize)
                .unwrap()
        });
        let sent = Vec::from_iter(read).concat();
        assert!(
            !sent.is_empty() && verified.starts_with(&sent),
            "from {from}"
        );
    }
}

#[test]
fn a_read_keeps_few_retained_files_open() {
    let disk = SimDisk::new();
    with_large_extents(&disk).0.shutdown().unwrap();
    let config = StoreConfig {
        open_files_max: 8,
        ..retaining()
    };
    let store = try_open(&disk, config).unwrap();
    let (log, before) = (store.get(id(0)).unwrap(), disk.open_files());
    let last = retained(&disk).pop();
    std::thread::scope(|scope| {
        let hold = disk.hold(Call::Read, last.unwrap().to_str().unwrap());
        let reader = scope.spawn(|| log.read_blocking(Offset(0), END, 1 << 30));
        assert!(hold.wait_until_reached());
        let opened = disk.open_files() - before;
        hold.release();
        reader.join().unwrap().unwrap();
        assert!(opened < 12, "{opened} files are open");
    });
}
