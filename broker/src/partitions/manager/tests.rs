use std::path::Path;
use std::time::{Duration, Instant};

use ottla_log::RealDisk;
use ottla_log::{Disk as _, Flushed, SimDisk, StoreConfig};
use ottla_metadata::{
    BrokerRegistered, Endpoint, MetadataDelta, MetadataRecord, PartitionCreated, TopicCreated,
    TopicDeleted,
};
use ottla_model::batch::{BatchBuilder, NewRecord};
use ottla_model::compression::Compression;
use ottla_model::{DirectoryId, PartitionIndex, TopicId, TopicName};
use ottla_shell::Clock;
use ottla_shell::metrics::Metrics;
use tokio::runtime::Handle;

use super::*;
use crate::base::Measures;
use crate::base::config::BrokerConfig;
use crate::base::identity::BrokerIdentity;
use crate::cluster::image::ImageStore;
use crate::fixture::config;
use crate::partitions::DamageFound;
use crate::partitions::isr::{IsrChange, IsrUpdates, save_before_expansion};
use crate::partitions::replica::Alarms;
use crate::partitions::replication::LeaderLinks;

const TOPIC: TopicId = TopicId::from_bytes([5; 16]);
const ID: TopicIdPartition = TopicIdPartition::new(TOPIC, PartitionIndex(0));

fn manager(dir: &Path) -> ReplicaManager {
    manager_with(dir, Arc::default(), |_| {})
}

fn manager_with(
    dir: &Path,
    disk: Arc<SimDisk>,
    adapt: impl FnOnce(&mut BrokerConfig),
) -> ReplicaManager {
    let identity = BrokerIdentity::open(&RealDisk, dir, NodeId(1), 7).expect("an identity");
    let nowhere = "127.0.0.1:1".parse().expect("an address");
    let context = ReplicaContext {
        clock: Clock::start(),
        isr: Arc::new(IsrUpdates::default()),
        leader_links: Arc::new(LeaderLinks::new(Handle::current())),
        damage: Arc::new(DamageFound::default()),
        alarms: Alarms::default(),
        measures: Arc::new(Measures::new(&Metrics::new())),
        fatal: Arc::new(|why| panic!("the broker ends: {why}")),
    };
    let store = LogStore::open(
        disk,
        Path::new("/log"),
        StoreConfig::default(),
        Arc::new(|_: &[Flushed]| {}),
        Arc::new(|error| panic!("storage failed: {error}")),
    );
    let store = Arc::new(store.expect("a store"));
    let mut config = config(dir, identity, nowhere);
    adapt(&mut config);
    ReplicaManager::new(&config, store, Arc::new(context))
}

/// What an image becomes with these records.
fn change(before: &Arc<MetadataImage>, records: &[MetadataRecord]) -> ImageChange {
    let mut delta = MetadataDelta::new(Arc::clone(before));
    for record in records {
        delta.replay(record).expect("a record that follows");
    }
    ImageChange {
        image: Arc::new(delta.apply()),
        delta: Some(Arc::new(delta)),
    }
}

fn registered(broker: i32) -> MetadataRecord {
    let here = Endpoint::new("127.0.0.1", 1);
    MetadataRecord::BrokerRegistered(BrokerRegistered {
        broker: NodeId(broker),
        incarnation: IncarnationId::from_bytes([broker as u8; 16]),
        directory: DirectoryId::from_random(broker as u128),
        client_endpoint: here.clone(),
        listeners: Default::default(),
        static_configs: Default::default(),
        internal_endpoint: here,
        rack: None,
        version: "0".to_owned(),
    })
}

/// The records of a topic with one partition, which the first of the brokers leads.
fn created(brokers: &[i32]) -> Vec<MetadataRecord> {
    let replicas: Vec<_> = brokers.iter().copied().map(NodeId).collect();
    let mut records: Vec<_> = brokers.iter().copied().map(registered).collect();
    records.push(MetadataRecord::TopicCreated(TopicCreated {
        topic: TOPIC,
        name: TopicName::new("t").expect("a name"),
    }));
    records.push(MetadataRecord::PartitionCreated(PartitionCreated {
        topic: TOPIC,
        partition: PartitionIndex(0),
        replicas: replicas.clone(),
        isr: replicas,
        leader: NodeId(brokers[0]),
    }));
    records
}

/// An older image would bring back deleted topics and outdated states of brokers, until the next
/// change.
#[tokio::test]
async fn what_is_applied_again_is_what_was_applied_last() {
    let dir = tempfile::tempdir().expect("a directory");
    let manager = manager(dir.path());
    let with = change(&Arc::default(), &created(&[1]));
    manager.apply(&with);
    assert!(manager.get(ID).is_some());
    manager.quarantine(ID, "for the test");
    assert!(manager.get(ID).is_none());
    let deleted = MetadataRecord::TopicDeleted(TopicDeleted { topic: TOPIC });
    manager.apply(&change(&with.image, &[deleted]));
    manager.apply_again();
    assert!(manager.get(ID).is_none());
    assert_eq!(manager.store.ids(), vec![]);
}

/// After a kill, the copy of the metadata on disk may be seconds older than the logs.
#[tokio::test]
async fn the_log_of_a_topic_that_came_and_went_is_deleted() {
    let dir = tempfile::tempdir().expect("a directory");
    let manager = manager(dir.path());
    let settings = log_settings(&TopicConfig::default());
    manager.store.get_or_create(ID, settings).expect("a log");
    let mut records = created(&[1]);
    records.push(TopicDeleted { topic: TOPIC }.into());
    manager.apply(&change(&Arc::default(), &records));
    assert_eq!(manager.store.ids(), vec![]);
}

#[tokio::test]
async fn a_stray_log_is_kept_only_if_it_holds_records() {
    let dir = tempfile::tempdir().expect("a directory");
    let disk: Arc<SimDisk> = Arc::default();
    let manager = manager_with(dir.path(), Arc::clone(&disk), |_| {});
    let settings = log_settings(&TopicConfig::default());
    let with_records = TopicIdPartition::new(TOPIC, PartitionIndex(1));
    for id in [ID, with_records] {
        manager.store.get_or_create(id, settings).expect("a log");
    }
    let log = manager.store.get(with_records).expect("a log");
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(&NewRecord::default()).expect("a record");
    let batch = batch.build().expect("a batch");
    log.append(1, batch).expect("an append");
    manager.set_strays_aside(&MetadataImage::default());
    assert_eq!(manager.store.ids(), vec![]);
    let kept = disk.list(Path::new("/log/stray")).expect("a directory");
    assert_eq!(kept.len(), 1);
}

/// Only replicas that set an alarm are ticked.
#[tokio::test]
async fn a_follower_that_never_comes_is_noticed_by_the_tick_that_its_leader_asked_for() {
    let dir = tempfile::tempdir().expect("a directory");
    let lag_max = Duration::from_millis(20);
    let manager = manager_with(dir.path(), Arc::default(), |config| {
        config.replica_lag_time_max = lag_max;
    });
    manager.apply(&change(&Arc::default(), &created(&[1, 2])));
    let deadline = Instant::now() + Duration::from_secs(20);
    let asked = loop {
        manager.tick();
        let asked = manager.context.isr.take();
        if !asked.is_empty() {
            break asked;
        }
        assert!(Instant::now() < deadline, "the follower stays in sync");
        tokio::task::yield_now().await;
    };
    let isr = |change: &IsrChange| change.isr.iter().map(|(node, _)| *node).collect();
    let asked: Vec<(_, Vec<_>)> = asked
        .iter()
        .map(|(id, change)| (*id, isr(change)))
        .collect();
    assert_eq!(asked, [(ID, vec![NodeId(1)])]);
}

#[tokio::test]
async fn an_isr_grows_only_when_the_metadata_is_saved_and_shrinks_regardless() {
    let dir = tempfile::tempdir().unwrap();
    let manager = manager(dir.path());
    let mut records = created(&[1, 2, 3]);
    if let Some(MetadataRecord::PartitionCreated(partition)) = records.last_mut() {
        partition.isr.pop();
    }
    let applied = change(&Arc::default(), &records);
    manager.apply(&applied);
    let partition = applied.image.partition(ID).unwrap().clone();
    let disk = SimDisk::new();
    let open = || {
        let identity = BrokerIdentity::open(&RealDisk, dir.path(), NodeId(1), 7).unwrap();
        Arc::new(ImageStore::open(
            Arc::new(disk.clone()),
            Path::new("/"),
            identity,
        ))
    };
    let (image, mut saved) = (open(), Arc::default());
    image.publish(applied);
    let mut is_sent = async |members| {
        let change = IsrChange {
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: (1..=members)
                .map(|id| (NodeId(id), ottla_model::BrokerEpoch(1)))
                .collect(),
        };
        let changes = vec![(ID, change)];
        save_before_expansion(changes.clone(), &manager, &image, &mut saved).await == changes
    };

    disk.fail_next_write();
    assert!(is_sent(1).await);
    assert!(!is_sent(3).await);
    assert!(is_sent(3).await);
    disk.crash();
    assert_eq!(open().current().partition(ID), Some(&partition));
}

/// With an empty log it would tell consumers that their offsets are out of range.
#[tokio::test]
async fn a_broker_with_a_new_directory_or_a_deleted_log_has_no_replica_until_it_is_registered() {
    for (directory, has_log, has_replica) in [(1, true, true), (2, true, false), (1, false, false)]
    {
        let dir = tempfile::tempdir().unwrap();
        let manager = manager_with(dir.path(), Arc::default(), |config| {
            config.incarnation = IncarnationId::from_bytes([9; 16]);
            config.identity.directory_id = DirectoryId::from_random(directory);
        });
        if has_log {
            let settings = log_settings(&TopicConfig::default());
            manager.store.get_or_create(ID, settings).unwrap();
        }
        manager.apply(&change(&Arc::default(), &created(&[1, 2])));
        assert_eq!(manager.get(ID).is_some(), has_replica);
    }
}

#[tokio::test]
async fn a_restarted_leader_waits_for_its_followers() {
    for has_record in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let manager = manager_with(dir.path(), Arc::default(), |config| {
            config.incarnation = IncarnationId::from_bytes([9; 16]);
            config.identity.directory_id = DirectoryId::from_random(1);
        });
        let settings = log_settings(&TopicConfig::default());
        let log = manager.store.get_or_create(ID, settings).unwrap();
        if has_record {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(&NewRecord::default()).unwrap();
            log.append(1, batch.build().unwrap()).unwrap();
        }
        manager.apply(&change(&Arc::default(), &created(&[1, 2])));
        let latest = manager.get(ID).unwrap().with_core(Partition::latest_offset);
        assert_eq!(latest, Err(ottla_model::ErrorCode::OffsetNotAvailable));
    }
}
