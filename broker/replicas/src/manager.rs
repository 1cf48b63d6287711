//! All replicas of this broker, and how metadata changes are applied to them.

mod disposal;
mod log_ends;
mod losses;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use ottla_broker_base::config::BrokerConfig;
use ottla_broker_base::identity::BrokerIdentity;
use ottla_broker_cluster::image::ImageChange;
use ottla_broker_core::partition::{
    Assignment, Input, LogState, Partition, PartitionSetup, Role, Writes,
};
use ottla_log::{CompactionSettings, LogError, LogSettings, PartitionLog, StoreFormat};
use ottla_metadata::{
    BrokerRegistration, LEVEL_BEST_COPY, LEVEL_OLDEST, MetadataImage, PartitionImage, TopicImage,
};
use ottla_model::config::TopicConfig;
use ottla_model::mirror::MirrorState;
use ottla_model::{
    DirectoryId, IncarnationId, LeaderEpoch, NodeId, Offset, TopicId, TopicIdPartition,
};
use ottla_shell::error_chain;
use parking_lot::{Mutex, RwLock};

use self::disposal::Disposal;
pub use self::log_ends::LogEnd;
use crate::dirs::LogDirs;
use crate::high_watermarks::HighWatermarks;
use crate::replica::{Replica, ReplicaContext, Stored, load_producers};
use crate::replication::ProducerLatency;

/// The replicas of one broker.
pub struct ReplicaManager {
    node_id: NodeId,
    incarnation: IncarnationId,
    /// The identity that the directory had when this run began.
    identity: BrokerIdentity,
    setup: SetupDefaults,
    high_watermarks: HighWatermarks,
    dirs: Arc<LogDirs>,
    context: Arc<ReplicaContext>,
    replicas: RwLock<HashMap<TopicIdPartition, Arc<Replica>>>,
    pub throttles: crate::throttles::Throttles,
    pub producer_latency: ProducerLatency,
    /// Offsets that another replica repairs, and that are to be verified here soon.
    pub scrub_requests: Mutex<BTreeMap<TopicIdPartition, Range<Offset>>>,
    /// Locked while an image is applied, so that they are applied in order.
    applied: Mutex<Applied>,
}

/// Until this run is registered, an image may be older than the logs. So it deletes only those of
/// deleted topics.
#[derive(Default)]
struct Applied {
    /// The image that was applied last.
    image: Arc<MetadataImage>,
    /// The last image that the logs reflect in full: the saved copy, until this run is registered.
    settled: Option<Arc<MetadataImage>>,
    /// Logs that are out of use until the registration shows whether they stay.
    undecided: BTreeSet<TopicIdPartition>,
}

struct SetupDefaults {
    replica_lag_time_max: std::time::Duration,
    producer_expiration_ms: i64,
}

impl ReplicaManager {
    pub fn new(
        config: &BrokerConfig,
        dirs: Arc<LogDirs>,
        context: Arc<ReplicaContext>,
    ) -> ReplicaManager {
        ReplicaManager {
            node_id: config.node_id,
            incarnation: config.incarnation,
            identity: config.identity.clone(),
            setup: SetupDefaults {
                replica_lag_time_max: config.replica_lag_time_max,
                producer_expiration_ms: config.producer_expiration_ms,
            },
            high_watermarks: HighWatermarks::open(Arc::clone(&config.disk), &config.data_dir),
            dirs,
            context,
            replicas: RwLock::new(HashMap::new()),
            throttles: Default::default(),
            producer_latency: ProducerLatency::default(),
            scrub_requests: Mutex::default(),
            applied: Mutex::default(),
        }
    }

    /// Ends the streams from the leaders of other brokers.
    pub fn stop_following(&self) {
        self.context.leader_links.stop();
    }

    /// The storage of all replicas.
    pub fn dirs(&self) -> &Arc<LogDirs> {
        &self.dirs
    }

    /// Changes the directories while no replica is created or removed. Blocks.
    pub fn change_dirs<T>(&self, change: impl FnOnce(&LogDirs) -> T) -> T {
        let _one_at_a_time = self.applied.lock();
        change(&self.dirs)
    }

    pub fn get(&self, id: TopicIdPartition) -> Option<Arc<Replica>> {
        self.replicas.read().get(&id).cloned()
    }

    pub fn all(&self) -> Vec<Arc<Replica>> {
        self.replicas.read().values().cloned().collect()
    }

    /// Passes a group commit of a directory to the replicas that it concerns. Called by the threads
    /// of its store.
    pub fn flushed(&self, dir: DirectoryId, flushed: &[ottla_log::Flushed]) {
        for opened in self.dirs.opened().iter().filter(|it| it.id == dir) {
            opened.journal_room.written();
        }
        for part in flushed {
            if let Some(replica) = self.get(part.id) {
                replica.flushed(dir, part.ticket);
            }
        }
    }

    /// Applies a new image to the replicas. Blocks on the disk if a replica replaces an old log.
    pub fn apply(&self, change: &ImageChange) {
        let mut applied = self.applied.lock();
        let image = &change.image;
        applied.image = Arc::clone(image);
        applied.settled.get_or_insert_with(|| Arc::clone(image));
        self.throttles.follow(image, self.node_id);
        self.dirs.cordon(image.cordoned_dirs(self.node_id));
        // A broker must be able to go back to every version that runs at the cluster's level.
        let format = match image.level() {
            LEVEL_BEST_COPY.. => StoreFormat::Fingerprints,
            LEVEL_OLDEST.. => StoreFormat::Extents,
            _ => StoreFormat::Plain,
        };
        (self.dirs.opened().iter()).for_each(|it| it.store.allow_format(format));
        self.dirs.mark_degraded(image.degradations(self.node_id));
        self.dirs.forget_ended_deletions();
        match &change.delta {
            None => self.apply_all(&mut applied),
            Some(delta) => {
                for topic in delta.deleted_topics().keys() {
                    self.remove_topic(*topic);
                }
                self.remove_logs_of(delta.short_lived_topics());
                let deleted = delta.deleted_topics().keys();
                (deleted.chain(delta.short_lived_topics())).for_each(|it| self.note_deleted(*it));
                let mut ids: BTreeSet<_> = delta.changed_partitions() | delta.changed_tiers();
                for topic in delta.changed_topics() {
                    ids.extend(self.local_partitions_of(*topic));
                }
                for broker in delta.changed_brokers().iter().copied() {
                    // The broker's eligibility for the ISR or its address may have changed.
                    self.context.leader_links.poke(broker);
                    let with_both = |id: &TopicIdPartition| self.get(*id).is_some();
                    ids.extend(image.partitions_with_replica(broker).filter(with_both));
                    if broker == self.node_id {
                        ids.extend(image.partitions_with_replica(broker));
                    }
                }
                for id in ids {
                    self.apply_partition(&mut applied, id);
                }
            }
        }
        if self.is_registered_in(image) {
            for id in applied.undecided.clone() {
                if !self.is_placed_here(image, id) {
                    self.apply_unassigned(&mut applied, id);
                }
            }
            applied.undecided.clear();
            applied.settled = Some(Arc::clone(image));
        }
    }

    fn is_registered_in(&self, image: &MetadataImage) -> bool {
        image.is_registered(self.node_id, self.incarnation)
    }

    fn apply_all(&self, applied: &mut Applied) {
        let image = &applied.image;
        let local: BTreeSet<_> = image.partitions_with_replica(self.node_id).collect();
        let known: Vec<_> = self.replicas.read().keys().copied().collect();
        for id in known.into_iter().filter(|id| !local.contains(id)) {
            self.apply_unassigned(applied, id);
        }
        for id in local {
            self.apply_partition(applied, id);
        }
    }

    /// Ends a replica that was moved away, or whose topic was deleted.
    fn apply_unassigned(&self, applied: &mut Applied, id: TopicIdPartition) {
        match applied.image.partition(id) {
            Some(_) => self.apply_partition(applied, id),
            None => {
                self.remove(id);
                self.note_deleted(id.topic);
            }
        }
    }

    fn note_deleted(&self, topic: TopicId) {
        (self.dirs.opened().iter()).for_each(|dir| dir.erasure.note_deleted(topic));
    }

    /// Sets aside the logs on disk that the metadata does not assign to this broker, and deletes
    /// those without records. The image must be at least as new as this run's registration.
    pub fn set_strays_aside(&self, image: &MetadataImage) {
        let _one_at_a_time = self.applied.lock();
        for id in self.dirs.ids() {
            if self.is_placed_here(image, id) || self.get(id).is_some() {
                continue;
            }
            if let Err(error) = self.set_aside(id) {
                tracing::error!(partition = %id, %error, "cannot set a stray log aside");
            }
        }
    }

    fn set_aside(&self, id: TopicIdPartition) -> Result<(), LogError> {
        let holds_none = |log: &Arc<PartitionLog>| log.log_start() == log.log_end();
        let home = self.dirs.home(id);
        let Some(home) = home.filter(|_| !self.dirs.get(id).as_ref().is_some_and(holds_none))
        else {
            self.remove(id);
            return Ok(());
        };
        let path = home.store.set_aside(id)?;
        tracing::warn!(partition = %id, path = %path.display(),
            "this log belongs to no current assignment of this broker; it was set aside");
        Ok(())
    }

    fn is_placed_here(&self, image: &MetadataImage, id: TopicIdPartition) -> bool {
        image
            .partition(id)
            .is_some_and(|partition| partition.replicas.contains(&self.node_id))
    }

    fn local_partitions_of(&self, topic: TopicId) -> Vec<TopicIdPartition> {
        self.replicas
            .read()
            .keys()
            .filter(|id| id.topic == topic)
            .copied()
            .collect()
    }

    fn remove_topic(&self, topic: TopicId) {
        for id in self.local_partitions_of(topic) {
            self.remove(id);
        }
    }

    /// Deletes the logs of topics of which this run never had replicas.
    fn remove_logs_of(&self, topics: &BTreeSet<TopicId>) {
        if topics.is_empty() {
            return;
        }
        let ids = self.dirs.ids();
        for id in ids.into_iter().filter(|id| topics.contains(&id.topic)) {
            self.remove(id);
        }
    }

    fn retire(&self, id: TopicIdPartition) {
        let replica = self.replicas.write().remove(&id);
        self.context.leader_links.forget(id);
        if let Some(replica) = replica {
            replica.retire();
        }
    }

    /// Removes a replica and its log.
    fn remove(&self, id: TopicIdPartition) {
        self.retire(id);
        self.dirs.delete(id);
    }

    /// Discards the log of an assignment that has ended. Returns whether the partition may have a
    /// replica here now.
    fn discard_outdated_log(
        &self,
        applied: &mut Applied,
        id: TopicIdPartition,
        partition: &PartitionImage,
    ) -> bool {
        let is_assigned = partition.replicas.contains(&self.node_id);
        let Some(disposal) = disposal::decide(disposal::Facts {
            local: self.node_id,
            partition,
            settled: applied.settled.as_ref().and_then(|it| it.partition(id)),
            has_log: self.dirs.get(id).is_some(),
            had_replica: self.get(id).is_some() || applied.undecided.contains(&id),
            is_registered: self.is_registered_in(&applied.image),
        }) else {
            return is_assigned;
        };
        self.retire(id);
        match disposal {
            Disposal::Defer => {
                applied.undecided.insert(id);
                return false;
            }
            Disposal::Delete if is_assigned => {
                tracing::info!(partition = %id, "the replica was added again; deleting its log");
                self.remove(id);
            }
            Disposal::Delete => self.remove(id),
            Disposal::SetAside => {
                let (home, kept) = (self.dirs.home(id), self.set_aside(id));
                let what = format!("cannot set the old log of partition {id} aside");
                if home.is_some_and(|home| home.checked(&what, kept).is_none()) {
                    return false;
                }
            }
        }
        applied.undecided.remove(&id);
        is_assigned
    }

    fn apply_partition(&self, applied: &mut Applied, id: TopicIdPartition) {
        let image = &Arc::clone(&applied.image);
        let (Some(topic), Some(partition)) = (image.topic(id.topic), image.partition(id)) else {
            return;
        };
        if !self.discard_outdated_log(applied, id, partition) {
            return;
        }
        // The old log of a replica that was added again must not come back after a crash.
        self.dirs.await_deletion(id);
        // Other nodes may still count on the lost data. The replica starts again only after the
        // controllers have recorded the damage.
        if self.dirs.is_lost(id) {
            return;
        }
        let registration = image.brokers.get(&self.node_id);
        let this_run = self.is_registered_in(image);
        // Until this run is registered, the metadata may count on records that a new or restored
        // directory lacks, or on a log that later metadata had deleted. Consumers and followers
        // must not take an empty or older log for the leader's.
        let lacks_data = |it| !self.has_data_of(it) || self.dirs.get(id).is_none();
        if !this_run && registration.is_some_and(lacks_data) {
            return self.retire(id);
        }
        let Some(replica) = self.get_or_create(id, &topic.config) else {
            return;
        };
        let mut settings = log_settings(&topic.config);
        if topic.read_only().is_some() {
            // The log's start follows the source's.
            (settings.retention_ms, settings.retention_bytes) = (None, None);
        }
        replica.log().set_settings(settings);
        replica.assign(assignment(image, id, topic, partition, !this_run));
        let leader = partition.leader.filter(|leader| *leader != self.node_id);
        self.context.leader_links.follow(&replica, leader);
    }

    fn has_data_of(&self, registration: &BrokerRegistration) -> bool {
        registration.directory == self.identity.directory_id
            && registration
                .served_since(self.identity.last_broker_epoch)
                .is_none()
    }

    /// `None` if the log is damaged, or its directory has failed.
    fn get_or_create(&self, id: TopicIdPartition, config: &TopicConfig) -> Option<Arc<Replica>> {
        if let Some(replica) = self.get(id) {
            return Some(replica);
        }
        let (dir, log) = self.dirs.get_or_create(id, log_settings(config))?;
        let producers = match load_producers(&log) {
            Ok(producers) => producers,
            // The replica starts after the repair.
            Err(error) if error.is_damage() => {
                log.note_corruption(&error);
                return None;
            }
            Err(error) => {
                let error = error_chain(&error);
                (dir.failure).set(format!("cannot open the log of partition {id}: {error}"));
                return None;
            }
        };
        let state = LogState {
            log_start: log.log_start(),
            log_end: log.log_end(),
            epochs: log.epochs(),
            producers,
        };
        let setup = PartitionSetup {
            local: self.node_id,
            id,
            replica_lag_time_max: self.setup.replica_lag_time_max,
            producer_expiration_ms: self.setup.producer_expiration_ms,
        };
        let mut core = Partition::new(setup, state);
        let saved = self.high_watermarks.saved(id);
        core.note_tombstones_removed_to(saved.tombstones_removed_to);
        if let Some(committed) = saved.committed {
            core.restore_committed_end(committed);
        }
        let stored = Stored { dir, log };
        let replica = Arc::new(Replica::new(id, stored, core, Arc::clone(&self.context)));
        self.replicas.write().insert(id, Arc::clone(&replica));
        Some(replica)
    }

    /// Ticks the replicas whose alarms are due.
    pub fn tick(&self) {
        let now = self.context.clock.now();
        for (at, id) in self.context.alarms.due(now) {
            if let Some(replica) = self.get(id) {
                replica.tick(at, now);
            }
        }
    }

    /// Requests a checkpoint of the storage.
    pub fn request_checkpoint(&self) {
        (self.dirs.online()).for_each(|it| it.store.request_checkpoint());
    }

    /// Deletes old segments of the partitions that this broker leads; their followers do the same.
    /// While the disk is full, followers do not read from their leaders, so `every_replica`
    /// includes the followers here. Blocks on the disk.
    pub fn apply_retention(&self, every_replica: bool) {
        let now = self.context.clock.wall();
        for replica in self.all() {
            let leads = replica.with_core(Partition::role) == Role::Leader;
            if !leads && !every_replica {
                continue;
            }
            let bound: Offset = replica.high_watermark();
            match replica.log().retained_from(now, bound) {
                Ok(Some(from)) => replica.step(Input::Retain { from }),
                // There is nothing to delete, or the log was deleted meanwhile.
                Ok(None) | Err(LogError::Gone { .. }) => {}
                Err(error) => {
                    tracing::error!(partition = %replica.id, %error, "retention failed");
                }
            }
        }
        if every_replica {
            // The space of deleted segments is free after the next checkpoint.
            self.request_checkpoint();
            (self.dirs.online()).for_each(|it| it.store.request_collection());
        }
    }
}

/// The settings of a topic that concern the storage.
pub fn log_settings(config: &TopicConfig) -> LogSettings {
    // A tiered log loses only what is uploaded, or below the start that the controllers know.
    let retention = (!config.is_tiered).then(|| config.retention());
    LogSettings {
        segment_bytes: config.segment_bytes,
        segment_ms: config.segment_ms,
        retention_bytes: retention.and_then(|it| it.bytes),
        retention_ms: retention.and_then(|it| it.ms),
        compaction: config.cleanup.compact.then_some(CompactionSettings {
            min_dirty_permille: config.min_cleanable_dirty_permille,
            min_lag_ms: config.min_compaction_lag_ms,
            max_lag_ms: config.max_compaction_lag_ms,
            delete_retention_ms: config.delete_retention_ms,
        }),
    }
}

fn assignment(
    image: &MetadataImage,
    id: TopicIdPartition,
    topic: &TopicImage,
    partition: &PartitionImage,
    is_from_earlier_run: bool,
) -> Assignment {
    Assignment {
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.clone(),
        isr: partition.isr.clone(),
        is_handing_over: partition.handover.is_some(),
        min_insync_replicas: image.min_insync_replicas(topic, partition),
        eligible: image.eligible_replicas(id, partition),
        // Coordinators bound their records themselves: a refused one would stop all their groups.
        max_message_bytes: if topic.name.is_internal() {
            ottla_model::limits::ORDINARY_BATCH_BYTES_MAX
        } else {
            topic.config.max_message_bytes
        },
        timestamp_type: topic.config.timestamp_type,
        writes: match topic.read_only().map(|it| it.state) {
            None => Writes::Producers,
            Some(MirrorState::Promoting) => Writes::Switching,
            Some(_) => Writes::Mirror,
        },
        // A replica knows nothing of uploads that are only for the backup.
        tier: image
            .tiers
            .get(&id)
            .filter(|_| topic.config.is_tiered)
            .cloned(),
        accepts_loss_before: match partition.unclean_epoch {
            // A snapshot from an earlier version lacks the unclean elections.
            _ if image.level() < LEVEL_BEST_COPY => LeaderEpoch(i32::MAX),
            epoch => epoch.unwrap_or(LeaderEpoch::NONE),
        },
        is_from_earlier_run,
    }
}

#[cfg(test)]
pub(crate) mod tests;
