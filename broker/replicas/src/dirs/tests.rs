//! Directories that fail, come back, are replaced or are left out, over restarts.

use std::path::Path;
use std::time::{Duration, Instant};

use ottla_broker_base::identity::BrokerIdentity;
use ottla_log::disk::{Call, Fault};
use ottla_log::{SimDisk, StoreConfig};
use ottla_metadata::{MetadataDelta, MetadataImage, MetadataRecord, PartitionChanged};
use ottla_model::{NodeId, PartitionIndex};

use super::*;
use crate::fixture::{TOPIC, config};
use crate::manager::tests::created;

const ID: TopicIdPartition = TopicIdPartition::new(TOPIC, PartitionIndex(0));
const LOCAL: NodeId = NodeId(1);

fn start(disk: &SimDisk, log_dirs: &[&str]) -> Result<LogDirs, String> {
    let dir = Path::new("/data/broker");
    let identity = BrokerIdentity::open(disk, dir, LOCAL, 7).unwrap();
    let mut config = config(dir, identity, "127.0.0.1:1".parse().unwrap());
    config.disk = Arc::new(disk.clone());
    config.log_dirs = log_dirs.iter().map(Into::into).collect();
    let opening = Opening {
        config: &config,
        shutdown: &Default::default(),
        store: StoreConfig {
            journal_file_bytes: 64 << 10,
            ..StoreConfig::default()
        },
        flushed: Arc::new(|_, _| {}),
        found: Arc::default(),
        fatal: Arc::new(|why| panic!("the broker ends: {why}")),
    };
    opening.open()
}

/// A broker whose replica is in `/a` and ends at offset 5.
fn with_replica(disk: &SimDisk) -> LogDirs {
    let dirs = start(disk, &["/a", "/b"]).unwrap();
    let (dir, log) = dirs.get_or_create(ID, LogSettings::default()).unwrap();
    assert_eq!(dir.path, Path::new("/a"));
    let (from, to) = (ottla_model::Offset(0), ottla_model::Offset(5));
    let batch = ottla_model::batch::empty_batches(from, to, ottla_model::LeaderEpoch(0));
    log.append(1, batch.into()).unwrap();
    log.sync().unwrap();
    dirs
}

fn image(replicas: &[i32], isr: &[i32]) -> MetadataImage {
    let mut delta = MetadataDelta::new(Arc::default());
    let shrunk = MetadataRecord::PartitionChanged(PartitionChanged {
        isr: Some(isr.iter().copied().map(NodeId).collect()),
        ..PartitionChanged::new(ID, ottla_metadata::Cause::ReplicaDamaged)
    });
    let shrunk = (isr != replicas).then_some(shrunk);
    for record in created(replicas).into_iter().chain(shrunk) {
        delta.replay(&record).unwrap();
    }
    delta.apply()
}

fn home(dirs: &LogDirs) -> Option<(&str, i64)> {
    let path = dirs.home(ID)?.path.to_str()?;
    Some((path, dirs.get(ID)?.log_end().0))
}

/// Lets the directory of the replica fail, and reports that.
fn fail(disk: &SimDisk, dirs: &LogDirs, afterwards: &MetadataImage) {
    disk.inject(Fault::new(Call::Write).of("/a/"));
    dirs.get(ID).unwrap().sync().unwrap_err();
    let deadline = Instant::now() + Duration::from_secs(20);
    while dirs.offline().is_empty() {
        assert!(Instant::now() < deadline);
        std::thread::yield_now();
    }
    assert!(dirs.get_or_create(ID, LogSettings::default()).is_none());
    assert_eq!(dirs.retire_failed(), BTreeSet::from([ID]));
    assert!(dirs.is_lost(ID) && dirs.has_unreported_loss());
    let losses = dirs.losses(afterwards, LOCAL);
    assert!(losses.offline.contains(&ID) && losses.gone.is_empty());
    dirs.reported(&losses, afterwards, LOCAL);
    assert!(!dirs.has_unreported_loss());
}

#[test]
fn a_replica_that_was_rebuilt_is_not_taken_from_the_directory_that_comes_back() {
    let disk = SimDisk::new();
    let dirs = with_replica(&disk);
    fail(&disk, &dirs, &image(&[2, 1], &[2]));
    assert!(!dirs.is_lost(ID));
    let (_, log) = dirs.get_or_create(ID, LogSettings::default()).unwrap();
    log.sync().unwrap();
    drop(dirs);
    let dirs = start(&disk, &["/a", "/b"]).unwrap();
    assert_eq!(home(&dirs), Some(("/b", 0)));
    assert!(!dirs.has_unreported_loss());
    assert_eq!(disk.list("/a/broker/log/stray".as_ref()).unwrap().len(), 1);
}

#[test]
fn the_last_replica_waits_for_its_directory() {
    let disk = SimDisk::new();
    let dirs = with_replica(&disk);
    fail(&disk, &dirs, &image(&[1], &[1]));
    assert!(dirs.is_lost(ID) && dirs.awaits(ID));
    drop(dirs);
    disk.rename("/a".as_ref(), "/unmounted".as_ref()).unwrap();
    let dirs = start(&disk, &["/a", "/b"]).unwrap();
    assert!(dirs.is_lost(ID) && dirs.offline().len() == 1);
    drop(dirs);
    let dirs = start(&disk, &["/b", "/unmounted"]).unwrap();
    assert_eq!(home(&dirs), Some(("/unmounted", 5)));
    assert!(!dirs.is_lost(ID) && !dirs.has_unreported_loss());
}

#[test]
fn the_last_replica_is_given_up_with_its_directory() {
    let (disk, image) = (SimDisk::new(), image(&[1], &[1]));
    fail(&disk, &with_replica(&disk), &image);
    for _ in 0..2 {
        let dirs = start(&disk, &["/b"]).unwrap();
        assert!(dirs.is_lost(ID), "until it is reported");
        assert!(dirs.losses(&image, LOCAL).gone.contains(&ID));
    }
    let dirs = start(&disk, &["/b"]).unwrap();
    dirs.reported(&dirs.losses(&image, LOCAL), &image, LOCAL);
    assert!(!dirs.is_lost(ID));
}

#[test]
fn a_directory_with_replicas_cannot_be_forgotten_in_the_list() {
    let disk = SimDisk::new();
    drop(with_replica(&disk));
    for list in [&["/b"][..], &[]] {
        let refused = start(&disk, list).map(drop).unwrap_err();
        assert!(refused.starts_with("/a holds replicas"), "{refused}");
    }
}

#[test]
fn an_older_copy_of_a_directory_is_not_used() {
    let disk = SimDisk::new();
    drop(with_replica(&disk));
    let (files, marker): (&dyn Disk, _) = (&disk, Path::new("/a/broker/log-dir"));
    let older = files.read(marker).unwrap();
    drop(start(&disk, &["/a", "/b"]).unwrap());
    files.replace(marker, &older).unwrap();
    let dirs = start(&disk, &["/a", "/b"]).unwrap();
    assert!(dirs.is_lost(ID) && home(&dirs).is_none());
    assert!(files.exists("/a/broker/log-outdated-0".as_ref()).unwrap());
}

/// The steps of a move, with the power failing at each operation on the disks.
#[test]
fn after_a_crash_during_a_move_the_replica_is_in_one_directory_and_whole() {
    let mut homes = BTreeSet::new();
    for operations in 0.. {
        let disk = SimDisk::new();
        let dirs = Arc::new(with_replica(&disk));
        disk.lose_power_after(operations);
        let moving = Arc::clone(&dirs);
        // A ledger that cannot be written ends the broker.
        let moved = std::thread::spawn(move || {
            let (from, to) = (moving.home(ID)?, moving.named("/b".as_ref())?);
            moving.request_moves(&[(ID, to.id)]);
            let copy = moving.begin_move(ID, to, LogSettings::default())?;
            let all = (ottla_model::Offset(0), ottla_model::Offset(5));
            for batch in moving.get(ID)?.read_blocking(all.0, all.1, 1).ok()? {
                copy.append_replicated(0, batch).ok()?;
            }
            copy.sync().ok()?;
            drop(moving.commit_move(ID, from, to));
            moving.delete_spare_copies();
            Some(())
        });
        let is_done = moved.join().is_ok_and(|it| it.is_some()) && !disk.is_without_power();
        disk.lose_power_after(0);
        drop(dirs);
        disk.crash_keeping_some(operations);
        let dirs = start(&disk, &["/a", "/b"]).unwrap();
        let (path, end) = home(&dirs).unwrap();
        assert!(end == 5 && !dirs.has_unreported_loss(), "{operations}");
        homes.insert(path.to_owned());
        dirs.delete_spare_copies();
        let logs: usize = dirs.online().map(|it| it.store.count()).sum();
        assert_eq!(logs, 1, "{operations}");
        if is_done {
            break;
        }
    }
    assert_eq!(homes.len(), 2);
}
