//! What this broker knows about its replicas.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use ottla_broker_core::partition::Role;
use ottla_broker_replicas::replica::Stored;
use ottla_metadata::{BrokerRegistration, MetadataImage};
use ottla_model::{Instant, LeaderEpoch, NodeId, Offset, TopicIdPartition};
use parking_lot::Mutex;

use super::Broker;

/// How long clients still learn of a broker after it was fenced. Some drop what they know of its
/// partitions, the new leader included, when it is missing.
const FENCED_LISTED: Duration = Duration::from_secs(30);

/// When this broker first noticed that others were fenced.
#[derive(Debug, Default)]
pub struct FencedSince(Mutex<BTreeMap<NodeId, Instant>>);

/// The brokers that clients learn of beside partitions: all that are not fenced, and those that
/// were until lately.
pub fn beside_partitions(broker: &Broker, image: &MetadataImage) -> Vec<BrokerRegistration> {
    let now = broker.clock.now();
    let mut fenced = broker.fenced_since.0.lock();
    fenced.retain(|id, _| image.broker(*id).is_some_and(|known| known.fenced));
    let listed = image.brokers.values().filter(|known| {
        !known.fenced || now.since(*fenced.entry(known.broker).or_insert(now)) < FENCED_LISTED
    });
    listed.cloned().collect()
}

/// The registration of this broker. It counts as fenced until the controllers count this run of it
/// as active: the image may still have the registration of another run.
pub fn itself(broker: &Broker, image: &MetadataImage) -> Option<BrokerRegistration> {
    let mut registered = image.broker(broker.config.node_id)?.clone();
    registered.fenced |= !broker.registration.is_active();
    Some(registered)
}

/// A replica on this broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The topic's name; empty if the metadata does not know the topic any more.
    pub topic: String,
    pub id: TopicIdPartition,
    pub is_leader: bool,
    pub leader_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
    pub size_bytes: u64,
    pub log_dir: PathBuf,
    /// The directory that it moves to.
    pub future: Option<FutureReplica>,
}

/// The copy of a replica in the directory that it moves to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FutureReplica {
    pub log_dir: PathBuf,
    pub log_end: Offset,
    pub size_bytes: u64,
}

/// All replicas of this broker, by topic and partition.
pub fn replicas(broker: &Broker) -> Vec<ReplicaStatus> {
    let image = broker.image.current();
    let (replicas, moves) = (broker.manager.all(), broker.manager.dirs().moves());
    let status = replicas.iter().map(|replica| {
        let topic = image.topic(replica.id.topic);
        let Stored { dir, log } = replica.stored();
        let size_bytes = log.size_bytes();
        let future = moves.get(&replica.id).map(|to| {
            let copy = to.store.get(replica.id);
            FutureReplica {
                log_dir: to.path.clone(),
                log_end: copy.as_ref().map_or(Offset::ZERO, |it| it.log_end()),
                size_bytes: copy.map_or(0, |it| it.size_bytes()),
            }
        });
        replica.with_core(|core| ReplicaStatus {
            topic: topic
                .map(|topic| topic.name.to_string())
                .unwrap_or_default(),
            id: replica.id,
            is_leader: core.role() == Role::Leader,
            leader_epoch: core.leader_epoch(),
            log_start: core.earliest_offset(),
            high_watermark: core.high_watermark(),
            log_end: core.log_end(),
            size_bytes,
            log_dir: dir.path.clone(),
            future,
        })
    });
    let mut status: Vec<_> = status.collect();
    status.sort_by(|a, b| (&a.topic, a.id.partition).cmp(&(&b.topic, b.id.partition)));
    status
}
