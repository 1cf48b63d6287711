//! Files that an operator has copied from another replica. Its journal has the same file names,
//! and the batches of other partitions at the same positions.

use std::io::IoSlice;

use super::*;

/// A stopped store that got batches of one size for these partitions in turn.
fn replica(journal_id_if_new: u64, partitions: &[i32]) -> SimDisk {
    let disk = SimDisk::new();
    let config = StoreConfig {
        journal_id_if_new,
        ..retaining()
    };
    let store = try_open(&disk, config).unwrap();
    for base in 0..60 {
        for &partition in partitions {
            let log = store
                .get_or_create(id(partition), LogSettings::default())
                .unwrap();
            log.append(1, batch_at(base, 0, 1, 3_000, 1_000 + i64::from(partition)))
                .unwrap();
            log.sync().unwrap();
        }
    }
    store.shutdown().unwrap();
    drop(store);
    disk
}

/// Overwrites a file in place, as `cp` does.
fn copy(from: &dyn Disk, to: &dyn Disk, path: &Path) {
    let (bytes, file) = (
        from.read(path).unwrap(),
        to.open(path, OpenMode::Create).unwrap(),
    );
    file.set_len(0).unwrap();
    file.write_at(&[IoSlice::new(&bytes)], 0).unwrap();
    file.sync_data().unwrap();
}

fn is_refused(store: &LogStore, partition: i32) -> bool {
    let read = || read_all(&store.get(id(partition)).unwrap());
    store.is_damaged(id(partition)) || read().is_err_and(|it| it.is_damage())
}

#[test]
fn a_foreign_partition_directory_is_corrupt_and_harms_no_other_partition() {
    // The second journal is longer, so its extents are behind the end of the own journal.
    for order in [&[1, 0][..], &[1, 0, 2]] {
        let (own, other) = (replica(1, &[0, 1]), replica(2, order));
        for (path, _) in files(&other, &format!("partitions/{}", id(0))) {
            copy(&other, &own, &path);
        }
        assert_eq!(verify_dir(&own, Path::new(DIR)).unwrap().findings.len(), 1);
        let store = try_open(&own, retaining()).unwrap();
        assert!(is_refused(&store, 0));
        assert!(store.is_damaged(id(0)) || with_lost_extents(&store) == [0]);
        let log = store.get(id(1)).unwrap();
        for base in 60..160 {
            log.append(1, batch(base, 1, 3_000)).unwrap();
            log.sync().unwrap();
        }
        assert_eq!(read(&store, 1).len(), 160);
    }
}

#[test]
fn foreign_retained_files_count_as_lost_even_if_they_are_open() {
    let (own, other) = (replica(1, &[0, 1]), replica(2, &[1, 0]));
    let store = try_open(&own, retaining()).unwrap();
    assert!(!is_refused(&store, 0));
    for path in retained(&other) {
        copy(&other, &own, &path);
    }
    assert!(is_refused(&store, 0) && is_refused(&store, 1));
    assert!(is_found_corrupt(&store.get(id(0)).unwrap()));
    assert_eq!(with_lost_extents(&store), [0, 1]);
    assert_eq!(verify_dir(&own, Path::new(DIR)).unwrap().findings.len(), 2);
}

#[test]
fn a_retained_file_without_its_first_header_keeps_its_extents() {
    let disk = replica(1, &[0, 1]);
    let file = disk.open(&retained(&disk)[1], OpenMode::Existing).unwrap();
    file.write_at(&[IoSlice::new(&[0xff; 40])], 0).unwrap();
    assert_eq!(read(&open(&disk), 0).len(), 60);
}

#[test]
fn a_flipped_bit_in_the_first_header_of_a_retained_file_costs_no_extent() {
    let disk = replica(1, &[0, 1]);
    let (store, path) = (open(&disk), &retained(&disk)[1]);
    let bytes = (&disk as &dyn Disk).read(path).unwrap();
    let file = disk.open(path, OpenMode::Existing).unwrap();
    for at in 0..40 {
        let mut header = bytes[..40].to_vec();
        header[at] ^= 0x10;
        file.write_at(&[IoSlice::new(&header)], 0).unwrap();
        file.sync_data().unwrap();
        assert!(!is_refused(&store, 0), "byte {at}");
        assert!(!is_found_corrupt(&store.get(id(0)).unwrap()), "byte {at}");
        let findings = verify_dir(&disk, Path::new(DIR)).unwrap().findings;
        assert!(findings.is_empty(), "byte {at}: {findings:?}");
    }
}

#[test]
fn extents_without_a_tag_are_read() {
    let disk = replica(1, &[0, 1]);
    let mut lists = files(&disk, &format!("partitions/{}", id(0)));
    lists.retain(|(path, _)| path.extension().is_some_and(|it| it == "extents"));
    assert!(!lists.is_empty());
    for (path, _) in lists {
        let mut bytes = (&disk as &dyn Disk).read(&path).unwrap().to_vec();
        for entry in bytes.as_chunks_mut::<32>().0 {
            entry[16..20].fill(0);
            let crc = ottla_model::checksum::crc32c(&entry[..28]);
            entry[28..].copy_from_slice(&crc.to_be_bytes());
        }
        let file = disk.open(&path, OpenMode::Existing).unwrap();
        file.write_at(&[IoSlice::new(&bytes)], 0).unwrap();
    }
    assert_eq!(read(&open(&disk), 0).len(), 60);
}
