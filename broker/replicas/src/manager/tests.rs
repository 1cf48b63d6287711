use std::path::Path;
use std::time::{Duration, Instant};

use ottla_broker_base::Measures;
use ottla_broker_base::config::BrokerConfig;
use ottla_broker_base::identity::BrokerIdentity;
use ottla_broker_cluster::image::ImageStore;
use ottla_log::RealDisk;
use ottla_log::{Disk as _, Flushed, SimDisk, StoreConfig};
use ottla_metadata::{
    BrokerRegistered, Cause, Endpoint, LeaderChange, MetadataDelta, MetadataRecord,
    PartitionChanged, PartitionCreated, TopicCreated, TopicDeleted, snapshot_from_bytes,
    snapshot_to_bytes,
};
use ottla_model::batch::{BatchBuilder, NewRecord};
use ottla_model::compression::Compression;
use ottla_model::{DirectoryId, PartitionIndex, TopicId, TopicName};
use ottla_shell::Clock;
use ottla_shell::metrics::Metrics;
use tokio::runtime::Handle;

use super::*;
use crate::DamageFound;
use crate::dirs::Opening;
use crate::fixture::config;
use crate::isr::{IsrChange, IsrUpdates, save_before_expansion};
use crate::replica::Alarms;
use crate::replication::LeaderLinks;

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
        leader_links: Arc::new(LeaderLinks::new(vec![Handle::current()], 1)),
        damage: Arc::new(DamageFound::default()),
        alarms: Alarms::default(),
        unsaved: crate::high_watermarks::Unsaved::default(),
        measures: Arc::new(Measures::new(&Metrics::new())),
        fatal: Arc::new(|why| panic!("the broker ends: {why}")),
    };
    let mut config = config(dir, identity, nowhere);
    adapt(&mut config);
    let mut on_disk = BrokerConfig {
        disk,
        data_dir: "/".into(),
        ..config.clone()
    };
    on_disk.identity.cluster_id = None;
    let opening = Opening {
        config: &on_disk,
        shutdown: &Default::default(),
        store: StoreConfig::default(),
        flushed: Arc::new(|_, _: &[Flushed]| {}),
        found: Arc::clone(&context.damage),
        fatal: Arc::clone(&context.fatal),
    };
    let dirs = Arc::new(opening.open().expect("a store"));
    ReplicaManager::new(&config, dirs, Arc::new(context))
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
        began_unclean: false,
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
pub(crate) fn created(brokers: &[i32]) -> Vec<MetadataRecord> {
    let replicas: Vec<_> = brokers.iter().copied().map(NodeId).collect();
    let mut records: Vec<_> = brokers.iter().copied().map(registered).collect();
    records.push(MetadataRecord::TopicCreated(TopicCreated {
        topic: TOPIC,
        name: TopicName::new("t").expect("a name"),
    }));
    records.push(MetadataRecord::PartitionCreated(PartitionCreated {
        is_pinned: false,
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
    let (offsets, why) = (Vec::new(), "for the test".to_owned());
    manager.quarantine(ID, &ottla_log::Loss { offsets, why });
    assert!(manager.get(ID).is_none());
    let deleted = MetadataRecord::TopicDeleted(TopicDeleted { topic: TOPIC });
    manager.apply(&change(&with.image, &[deleted]));
    manager.losses_reported(&Default::default());
    assert!(manager.get(ID).is_none());
    assert_eq!(manager.dirs.opened()[0].store.ids(), vec![]);
}

/// After a kill, the copy of the metadata on disk may be seconds older than the logs.
#[tokio::test]
async fn the_log_of_a_topic_that_came_and_went_is_deleted() {
    let dir = tempfile::tempdir().expect("a directory");
    let manager = manager(dir.path());
    let settings = log_settings(&TopicConfig::default());
    manager.dirs.opened()[0]
        .store
        .get_or_create(ID, settings)
        .expect("a log");
    let mut records = created(&[1]);
    records.push(TopicDeleted { topic: TOPIC }.into());
    manager.apply(&change(&Arc::default(), &records));
    assert_eq!(manager.dirs.opened()[0].store.ids(), vec![]);
}

#[tokio::test]
async fn a_stray_log_is_kept_only_if_it_holds_records() {
    let dir = tempfile::tempdir().expect("a directory");
    let disk: Arc<SimDisk> = Arc::default();
    let manager = manager_with(dir.path(), Arc::clone(&disk), |_| {});
    let settings = log_settings(&TopicConfig::default());
    let with_records = TopicIdPartition::new(TOPIC, PartitionIndex(1));
    for id in [ID, with_records] {
        manager.dirs.opened()[0]
            .store
            .get_or_create(id, settings)
            .expect("a log");
    }
    let log = manager.dirs.opened()[0]
        .store
        .get(with_records)
        .expect("a log");
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(&NewRecord::default()).expect("a record");
    let batch = batch.build().expect("a batch");
    log.append(1, batch).expect("an append");
    manager.set_strays_aside(&MetadataImage::default());
    assert_eq!(manager.dirs.opened()[0].store.ids(), vec![]);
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
            completes_handover: false,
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
            manager.dirs.opened()[0]
                .store
                .get_or_create(ID, settings)
                .unwrap();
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
        let log = manager.dirs.opened()[0]
            .store
            .get_or_create(ID, settings)
            .unwrap();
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

/// Broker 2 leads these replicas, in a new leader epoch.
fn reassigned(replicas: &[i32], isr: &[i32]) -> MetadataRecord {
    let nodes = |ids: &[i32]| Some(ids.iter().copied().map(NodeId).collect());
    MetadataRecord::PartitionChanged(PartitionChanged {
        replicas: nodes(replicas),
        isr: nodes(isr),
        leader: Some(LeaderChange::To(NodeId(2))),
        ..PartitionChanged::new(ID, Cause::Reassignment)
    })
}

fn removed() -> MetadataRecord {
    reassigned(&[2], &[2])
}

fn added() -> MetadataRecord {
    reassigned(&[2, 1], &[2])
}

/// The registration of a `Restarted` broker.
fn registered_again() -> MetadataRecord {
    let mut record = registered(1);
    if let MetadataRecord::BrokerRegistered(it) = &mut record {
        it.incarnation = IncarnationId::from_bytes([9; 16]);
    }
    record
}

/// Broker 1 after a restart. Its log has one record.
struct Restarted {
    manager: ReplicaManager,
    image: Arc<MetadataImage>,
    disk: Arc<SimDisk>,
    _dir: tempfile::TempDir,
}

impl Restarted {
    /// `saved` are the records in its copy of the metadata.
    fn with(saved: &[MetadataRecord]) -> Restarted {
        let (dir, disk) = (tempfile::tempdir().unwrap(), Arc::default());
        let manager = manager_with(dir.path(), Arc::clone(&disk), |config| {
            config.incarnation = IncarnationId::from_bytes([9; 16]);
            config.identity.directory_id = DirectoryId::from_random(1);
        });
        let mut broker = Restarted {
            manager,
            image: Arc::default(),
            disk,
            _dir: dir,
        };
        broker.append();
        broker.load_snapshot(saved);
        broker
    }

    fn append(&self) {
        let settings = log_settings(&TopicConfig::default());
        let log = self.manager.dirs.opened()[0]
            .store
            .get_or_create(ID, settings)
            .unwrap();
        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(&NewRecord::default()).unwrap();
        log.append(1, batch.build().unwrap()).unwrap();
    }

    fn replay(&mut self, records: &[MetadataRecord]) {
        let change = change(&self.image, records);
        self.manager.apply(&change);
        self.image = change.image;
    }

    fn load_snapshot(&mut self, records: &[MetadataRecord]) {
        let bytes = snapshot_to_bytes(&change(&self.image, records).image);
        self.image = Arc::new(snapshot_from_bytes(&bytes).unwrap());
        self.manager.apply(&ImageChange {
            image: Arc::clone(&self.image),
            delta: None,
        });
    }

    fn log_end(&self) -> Option<i64> {
        self.manager.dirs.opened()[0]
            .store
            .get(ID)
            .map(|log| log.log_end().0)
    }

    fn logs_set_aside(&self) -> usize {
        let kept = self.disk.list(Path::new("/log/stray"));
        kept.map_or(0, |kept| kept.len())
    }
}

const WAYS_TO_LEARN: [fn(&mut Restarted, &[MetadataRecord]); 2] =
    [Restarted::replay, Restarted::load_snapshot];

/// Meanwhile the other replicas may have removed tombstones and markers that the old log needs.
#[tokio::test]
async fn a_replica_that_was_removed_and_added_unnoticed_starts_empty() {
    for learn in WAYS_TO_LEARN {
        let mut broker = Restarted::with(&created(&[2, 1]));
        learn(&mut broker, &[removed(), added()]);
        assert!(broker.manager.get(ID).is_none());
        learn(&mut broker, &[registered_again()]);
        assert_eq!(broker.log_end(), Some(0));
        // The same happens to a running broker, also in the middle of a copy.
        broker.append();
        learn(&mut broker, &[removed(), added()]);
        assert_eq!(broker.log_end(), Some(0));
        assert!(broker.manager.get(ID).is_some());
        assert_eq!(broker.logs_set_aside(), 0);
    }
}

#[tokio::test]
async fn a_copy_continues_after_a_restart_and_a_leader_change() {
    for learn in WAYS_TO_LEARN {
        let saved = [created(&[2, 1]), vec![removed(), added()]].concat();
        let mut broker = Restarted::with(&saved);
        learn(&mut broker, &[registered_again()]);
        learn(&mut broker, &[added()]);
        assert_eq!(broker.log_end(), Some(1));
    }
}

/// The log may be that of a later assignment, and hold the only copy of committed records.
#[tokio::test]
async fn a_removal_deletes_no_log_before_the_broker_is_registered() {
    for learn in WAYS_TO_LEARN {
        let in_sync = vec![added(), reassigned(&[2, 1], &[2, 1])];
        for (later, log_end) in [(in_sync, Some(1)), (vec![], None)] {
            let mut broker = Restarted::with(&created(&[2, 1]));
            for record in [vec![removed()], later].concat() {
                learn(&mut broker, &[record]);
                assert_eq!(broker.log_end(), Some(1));
            }
            learn(&mut broker, &[registered_again()]);
            assert_eq!(broker.log_end(), log_end);
        }
    }
}

/// Restored controllers may not know that the move has ended, and that this log has the records.
#[tokio::test]
async fn without_a_copy_of_the_metadata_the_log_of_an_added_replica_is_set_aside() {
    let mut broker = Restarted::with(&[]);
    broker.replay(
        &[
            created(&[2, 1]),
            vec![removed(), added(), registered_again()],
        ]
        .concat(),
    );
    assert_eq!((broker.log_end(), broker.logs_set_aside()), (Some(0), 1));
}

/// Without that copy nothing shows that the log belongs to the assignment that ended.
#[tokio::test]
async fn without_a_copy_of_the_metadata_the_log_of_a_removed_replica_is_set_aside() {
    let in_turn = vec![vec![removed()], vec![registered_again()]];
    for changes in [vec![in_turn.concat()], in_turn] {
        let mut broker = Restarted::with(&[]);
        broker.replay(&created(&[2, 1]));
        for records in changes {
            broker.replay(&records);
        }
        assert_eq!((broker.log_end(), broker.logs_set_aside()), (None, 1));
    }
}
