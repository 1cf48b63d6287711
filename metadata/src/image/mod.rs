//! The state of the cluster at one position of its metadata log.
//!
//! An image never changes. Its maps are persistent, so a clone is cheap and a successor shares
//! all that stayed the same. Only `delta` makes successors.

mod activations;
mod broker;
mod broker_configs;
mod degraded;
mod index;
mod level;
mod mirror;
mod partition;
mod topic;
mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use ottla_access::Access;
use ottla_model::backup::{Backup, PointId};
use ottla_model::config::{ClusterConfig, DeadLetterAuthor, GroupConfig, Overrides, TopicConfig};
use ottla_model::latency::Degradation;
use ottla_model::tier::Tier;
use ottla_model::{BrokerEpoch, ClusterId, IncarnationId, MetadataOffset, NodeId, ProducerId};
use ottla_model::{TopicId, TopicIdPartition};

pub use activations::{Activation, Activations};
pub use broker::{BrokerRegistration, ControllerRegistration, release};
pub(crate) use index::PartitionIndexes;
pub use level::{
    LEVEL_BEST_COPY, LEVEL_FEATURE, LEVEL_NEWEST, LEVEL_OLDEST, LEVEL_WHOLE_GRPC, LEVELS, Level,
    LevelTooOld,
};
pub use mirror::MirrorImage;
pub use partition::PartitionImage;
pub use topic::TopicImage;
pub use topics::Topics;

/// The cluster's state after every record before `offset`. The default is the empty cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct MetadataImage {
    /// The position of the next record to be replayed.
    pub offset: MetadataOffset,
    /// Random, so that nodes and buckets never mistake a new cluster for their own. `None` until
    /// the cluster is founded.
    pub cluster_id: Option<ClusterId>,
    /// The id that the user chose for the new cluster.
    pub given_cluster_id: Option<String>,
    pub brokers: OrdMap<NodeId, BrokerRegistration>,
    pub controllers: OrdMap<NodeId, ControllerRegistration>,
    /// The controllers that were added to the quorum, with their endpoint, or removed from it. For
    /// all others, the nodes' configuration counts.
    pub quorum_changes: OrdMap<NodeId, Option<crate::Endpoint>>,
    /// The nodes with a degraded disk or link. A restart does not end that.
    pub degraded: OrdMap<NodeId, Arc<[Degradation]>>,
    pub topics: Topics,
    /// The settings that are set for the whole cluster.
    pub configs: OrdMap<String, String>,
    /// Those in the configurations of brokers. They count where nothing is set.
    pub static_configs: OrdMap<String, String>,
    /// What results from both.
    cluster_config: Arc<ClusterConfig>,
    /// The settings of the groups that have any.
    pub group_configs: OrdMap<String, OrdMap<String, String>>,
    /// The settings of the brokers that have any of their own.
    pub broker_configs: OrdMap<NodeId, OrdMap<String, String>>,
    pub features: OrdMap<String, u16>,
    /// Permissions, credentials and quotas.
    pub access: Arc<Access>,
    /// The lowest producer id that is not allocated to a broker.
    pub next_producer_id: ProducerId,
    /// The latest activations of controllers, by which diverged metadata logs are detected.
    pub activations: Activations,
    /// The last record of the drill that is running.
    pub drill: Option<Arc<crate::DrillChanged>>,
    pub mirrors: OrdMap<String, Arc<MirrorImage>>,
    /// The remote parts of the partitions of tiered topics.
    pub tiers: OrdMap<TopicIdPartition, Arc<Tier>>,
    /// Topics whose objects from before an offset wait for their deletion.
    pub dropped_tiers: OrdMap<TopicId, MetadataOffset>,
    pub backup: Backup,
    pub(crate) indexes: PartitionIndexes,
}

/// Images go from the thread that replays to every thread that reads.
const _: () = {
    const fn shared<T: Send + Sync>() {}
    shared::<MetadataImage>();
};

impl Default for MetadataImage {
    fn default() -> MetadataImage {
        MetadataImage {
            offset: MetadataOffset::ZERO,
            cluster_id: None,
            given_cluster_id: None,
            broker_configs: OrdMap::new(),
            brokers: OrdMap::new(),
            controllers: OrdMap::new(),
            quorum_changes: OrdMap::new(),
            degraded: OrdMap::new(),
            topics: Topics::default(),
            configs: OrdMap::new(),
            static_configs: OrdMap::new(),
            cluster_config: Arc::default(),
            group_configs: OrdMap::new(),
            features: OrdMap::new(),
            access: Arc::default(),
            next_producer_id: ProducerId(0),
            activations: Activations::default(),
            drill: None,
            mirrors: OrdMap::new(),
            tiers: OrdMap::new(),
            dropped_tiers: OrdMap::new(),
            backup: Backup::default(),
            indexes: PartitionIndexes::default(),
        }
    }
}

impl MetadataImage {
    /// The id that clients see. Empty until the cluster is founded.
    pub fn public_cluster_id(&self) -> String {
        let random = || self.cluster_id.map(|it| it.to_string());
        self.given_cluster_id
            .clone()
            .or_else(random)
            .unwrap_or_default()
    }

    /// Refuses a node without data that is configured for another cluster.
    /// `configured` may be empty.
    pub fn check_configured_id(&self, configured: &str) -> Result<(), String> {
        match &self.given_cluster_id {
            Some(given) if !configured.is_empty() && given != configured => Err(format!(
                "the node is configured for cluster {configured} (CLUSTER_ID), but the \
             controllers belong to cluster {given}"
            )),
            _ => Ok(()),
        }
    }

    pub fn topic(&self, id: TopicId) -> Option<&TopicImage> {
        self.topics.get(id)
    }

    pub fn topic_by_name(&self, name: &str) -> Option<&TopicImage> {
        self.topics.by_name(name)
    }

    pub fn partition(&self, id: TopicIdPartition) -> Option<&PartitionImage> {
        self.topic(id.topic)?.partition(id.partition)
    }

    pub fn broker(&self, id: NodeId) -> Option<&BrokerRegistration> {
        self.brokers.get(&id)
    }

    /// The broker that does the work on the object store that belongs to no partition.
    pub fn first_active_broker(&self) -> Option<&BrokerRegistration> {
        self.brokers.values().find(|it| !it.fenced)
    }

    /// Refuses to restore a cluster that is not new, unless that repeats its restore.
    pub fn check_restore(&self, point: PointId) -> Result<(), String> {
        let topic = self.topics.iter().find(|it| !it.name.is_internal());
        let reason = match (self.backup.restore, topic) {
            (Some(it), _) if it.source == point => return Ok(()),
            (Some(it), _) => format!("was restored from {}", it.source),
            _ if self.cluster_id == Some(point.cluster) => "has made that restore point".to_owned(),
            (None, Some(topic)) => format!("has topics, such as {}", topic.name),
            (None, None) => return Ok(()),
        };
        Err(format!(
            "a restore needs a new, empty cluster; this one {reason}"
        ))
    }

    /// Whether a restored topic still needs objects that only restore points keep.
    pub fn holds_points(&self) -> bool {
        self.tiers
            .values()
            .any(|tier| tier.manifest.is_some_and(|it| it.holds_points))
    }

    /// Whether this run of the broker is registered. Then the image is newer than everything that
    /// its earlier runs did.
    pub fn is_registered(&self, id: NodeId, incarnation: IncarnationId) -> bool {
        self.broker(id)
            .is_some_and(|it| it.incarnation == incarnation)
    }

    /// Whether a controller was removed from the quorum, and not added again.
    pub fn is_removed_controller(&self, id: NodeId) -> bool {
        self.quorum_changes.get(&id).is_some_and(Option::is_none)
    }

    /// A broker of an earlier release. What it does not know must not be used.
    pub fn older_broker(&self, than: (u32, u32)) -> Option<&BrokerRegistration> {
        let mut brokers = self.brokers.values();
        brokers.find(|broker| release(&broker.version) < than)
    }

    /// Whether this broker may lead or join an ISR: registered, unfenced and not shutting down.
    pub fn is_eligible(&self, broker: NodeId) -> bool {
        self.broker(broker)
            .is_some_and(BrokerRegistration::is_eligible)
    }

    /// The partitions that have a replica on this broker, in order; found without a scan.
    pub fn partitions_with_replica(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.indexes.with_replica(broker)
    }

    /// The partitions that this broker leads, in order; found without a scan.
    pub fn partitions_led_by(&self, broker: NodeId) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.indexes.led_by(broker)
    }

    /// The partitions that have this broker in their ISR, in order. Looks at the broker's
    /// replicas only.
    pub fn partitions_in_isr_of(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.partitions_with_replica(broker).filter(move |id| {
            self.partition(*id)
                .is_some_and(|partition| partition.isr.contains(&broker))
        })
    }

    /// The partitions without a leader, in order; found without a scan.
    pub fn leaderless_partitions(&self) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.indexes.leaderless()
    }

    /// The partitions led by another than their preferred leader (the first replica), in order;
    /// found without a scan.
    pub fn imbalanced_partitions(&self) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.indexes.imbalanced()
    }

    /// How many replicas this broker holds.
    pub fn replica_count(&self, broker: NodeId) -> usize {
        self.indexes.replica_count(broker)
    }

    /// How many partitions this broker leads.
    pub fn leader_count(&self, broker: NodeId) -> usize {
        self.indexes.leader_count(broker)
    }

    /// The partition's replicas that may lead or join its ISR, with their current broker epochs:
    /// those on brokers that are unfenced and not shutting down (KIP-841), unless they are
    /// degraded.
    pub fn eligible_replicas(
        &self,
        id: TopicIdPartition,
        partition: &PartitionImage,
    ) -> BTreeMap<NodeId, BrokerEpoch> {
        let brokers = partition.replicas.iter().filter_map(|id| self.broker(*id));
        brokers
            .filter(|broker| broker.is_eligible() && !self.is_kept_out_of_isr(broker.broker, id))
            .map(|broker| (broker.broker, broker.epoch))
            .collect()
    }

    /// The number of in-sync replicas that this partition needs to accept writes; at most its
    /// number of replicas.
    pub fn min_insync_replicas(&self, topic: &TopicImage, partition: &PartitionImage) -> usize {
        topic
            .config
            .min_insync_replicas_for(partition.replica_count())
    }

    /// The effective settings of a topic with these overrides, over the cluster's.
    pub fn resolve_config(&self, own: &OrdMap<String, String>) -> TopicConfig {
        TopicConfig::inherit(&overrides(own), &self.cluster_overrides())
    }

    /// The settings of the cluster that are set, or else stand in the configurations of brokers.
    pub fn cluster_overrides(&self) -> Overrides<'_> {
        self.over_static(overrides(&self.configs))
    }

    /// What [`MetadataImage::cluster_overrides`] would be if these were set.
    pub fn over_static<'a>(&'a self, set: Overrides<'a>) -> Overrides<'a> {
        overrides(&self.static_configs)
            .into_iter()
            .chain(set)
            .collect()
    }

    /// The effective settings of the cluster.
    pub fn cluster_config(&self) -> &ClusterConfig {
        &self.cluster_config
    }

    /// The settings that are set for a group.
    pub fn group_overrides(&self, group: &str) -> Overrides<'_> {
        self.group_configs
            .get(group)
            .map(overrides)
            .unwrap_or_default()
    }

    /// `None` unless a client has set the group's dead-letter topic under ACLs.
    pub fn dead_letter_author(&self, group: &str) -> Option<DeadLetterAuthor> {
        DeadLetterAuthor::parse(self.group_configs.get(group)?.get(DeadLetterAuthor::KEY)?)
    }

    /// The effective settings of a group.
    pub fn group_config(&self, group: &str) -> GroupConfig {
        GroupConfig::resolve(&self.group_overrides(group), &self.cluster_overrides())
    }
}

/// Settings that are set, as the registry takes them.
pub fn overrides(settings: &OrdMap<String, String>) -> Overrides<'_> {
    let pairs = settings.iter();
    pairs
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect()
}

impl MetadataImage {
    /// Sets or removes a setting of the cluster. The caller resolves the topics' settings anew.
    pub(crate) fn put_cluster_config(&mut self, name: &str, value: Option<&str>) {
        put_config(&mut self.configs, name, value);
        self.cluster_config = Arc::new(ClusterConfig::resolve(self.cluster_overrides()));
    }

    /// The same for a setting in the configurations of brokers.
    pub(crate) fn put_static_config(&mut self, name: &str, value: Option<&str>) {
        put_config(&mut self.static_configs, name, value);
        self.cluster_config = Arc::new(ClusterConfig::resolve(self.cluster_overrides()));
    }

    /// Sets or removes a setting of a group.
    pub(crate) fn put_group_config(&mut self, group: &str, name: &str, value: Option<&str>) {
        let mut configs = self.group_configs.remove(group).unwrap_or_default();
        put_config(&mut configs, name, value);
        if !configs.is_empty() {
            self.group_configs.insert(group.to_owned(), configs);
        }
    }

    /// Replaces the state of a partition, or appends the next partition of a topic.
    pub(crate) fn put_partition(&mut self, id: TopicIdPartition, state: PartitionImage) {
        let Some(topic) = self.topics.get_mut(id.topic) else {
            return;
        };
        let before = topic.partition(id.partition).cloned();
        self.indexes.change(id, before.as_ref(), Some(&state));
        match before {
            Some(_) => {
                topic
                    .partitions
                    .set(id.partition.0 as usize, Arc::new(state));
            }
            None => topic.partitions.push_back(Arc::new(state)),
        }
    }
}

pub(crate) fn put_config(configs: &mut OrdMap<String, String>, name: &str, value: Option<&str>) {
    match value {
        Some(value) => configs.insert(name.to_owned(), value.to_owned()),
        None => configs.remove(name),
    };
}
