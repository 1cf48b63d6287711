//! How far consumer groups are behind. Their coordinator knows the committed offsets, and which
//! partitions members have without one. The ends of the logs come from this broker's replicas where
//! they are in sync, and from other leaders otherwise. Those are asked in the background, a few
//! times a minute, while somebody wants to know. The time series do, if there are groups here.

mod behind;
mod end_history;
mod uncommitted;
mod written;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::Caller;
use ottla_broker_cluster::peers::At;
use ottla_broker_cluster::router::{self, by_leader};
use ottla_broker_coordinators::ImageTopics;
use ottla_broker_core::groups::{GroupSize, Groups, Name};
use ottla_broker_service::groups;
use ottla_metadata::MetadataImage;
use ottla_model::{Instant, NodeId, Offset, PartitionIndex, TopicIdPartition};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::Broker;
pub use behind::{Behind, behind};
use end_history::EndHistory;
use uncommitted::{OfGroup, Uncommitted};
use written::{Place, Written};

/// How often the ends of the logs are noted.
const PERIOD: Duration = Duration::from_secs(5);
/// They are noted as long as somebody asked within this time.
const INTEREST: Duration = Duration::from_secs(180);
/// The most committed offsets that are looked at, one for each group and partition.
pub const OFFSETS_MAX: usize = 20_000;
/// The most partitions whose ends are noted.
const PARTITIONS_MAX: usize = 10_000;
/// The most partitions in one request to another broker.
const ASKED_TOGETHER: usize = 1_000;

/// How far a group is behind in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lag {
    pub records: i64,
    /// For how long the next record has waited. If it was there before this broker began to look,
    /// that is at least so long until its leader has told its timestamp.
    pub age: Duration,
}

/// How far a group has read a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    pub group: Name,
    pub topic: Name,
    pub partition: i32,
    /// The next offset that the group has to read.
    pub offset: Offset,
    /// `None` until the end of the log is known.
    pub lag: Option<Lag>,
}

/// The ends of the logs that groups read, over time.
#[derive(Default)]
pub struct LogEnds {
    known: Mutex<BTreeMap<TopicIdPartition, EndHistory>>,
    uncommitted: Mutex<Uncommitted>,
    written: Mutex<Written>,
    asked_at: Mutex<Option<Instant>>,
    asked: Notify,
    /// Whether the ends are known.
    noted: watch::Sender<bool>,
}

/// The sizes of the groups that this broker coordinates.
pub fn sizes(broker: &Broker) -> Vec<GroupSize> {
    let serving = broker.groups.shards.serving();
    let sizes = serving.iter().filter_map(|shard| {
        let sizes = shard.look(|groups: &Groups| groups.sizes().collect::<Vec<_>>());
        sizes.ok()
    });
    sizes.flatten().collect()
}

/// The offsets that the groups of this broker have committed.
pub fn committed(broker: &Broker) -> Vec<Progress> {
    broker.log_ends.ask(broker.clock.now());
    let mut all = offsets(broker, OFFSETS_MAX);
    set_lags(broker, &mut all);
    all
}

/// The partitions in which records wait for groups that have members there, and have never
/// committed an offset.
pub fn uncommitted(broker: &Broker) -> Vec<Progress> {
    let known = broker.log_ends.uncommitted.lock();
    let behind = known
        .behind()
        .map(|((group, topic, partition), offset)| Progress {
            group: Name::clone(group),
            topic: Name::clone(topic),
            partition: *partition,
            offset,
            lag: None,
        });
    let mut behind: Vec<_> = behind.collect();
    drop(known);
    // Some may have committed since.
    behind.retain(|it| is_uncommitted(broker, &it.group, &it.topic, it.partition));
    set_lags(broker, &mut behind);
    behind
}

/// Whether this broker coordinates the group, which has not committed an offset for the partition.
fn is_uncommitted(broker: &Broker, group: &Name, topic: &Name, partition: i32) -> bool {
    let look = |groups: &Groups| groups.is_uncommitted(group, topic, partition);
    let shard = groups::shard(&broker.groups, group);
    shard.and_then(|shard| shard.look(look)).unwrap_or(false)
}

fn set_lags(broker: &Broker, all: &mut [Progress]) {
    let image = broker.image.current();
    let (now, wall) = (broker.clock.now(), broker.clock.wall());
    let known = broker.log_ends.known.lock();
    let written = broker.log_ends.written.lock();
    for progress in all {
        let id = partition(&image, &progress.topic, progress.partition);
        let history = id.and_then(|id| known.get(&id));
        let own_end = id.and_then(|id| own_end(broker, &image, id));
        let end = own_end.or_else(|| history?.end());
        progress.lag = end.map(|end| {
            // The offset may have been committed after the end was noted.
            let records = (end - progress.offset).max(0);
            let seen = history.filter(|_| records > 0);
            let seen = seen.map_or(Duration::ZERO, |it| it.age(progress.offset, now));
            let since = id.and_then(|id| written.at(id, progress.offset));
            let age = since.map_or(0, |since| u64::try_from(wall.0 - since.0).unwrap_or(0));
            let age = match records {
                0 => Duration::ZERO,
                _ => seen.max(Duration::from_millis(age)),
            };
            Lag { records, age }
        });
    }
}

fn offsets(broker: &Broker, most: usize) -> Vec<Progress> {
    let mut all = Vec::new();
    for shard in broker.groups.shards.serving() {
        let room = most - all.len();
        // A coordinator that has just stopped serving is left out.
        let _ = shard.look(|groups: &Groups| {
            let offsets = groups.committed().take(room);
            all.extend(offsets.map(|(group, topic, partition, offset)| Progress {
                group: Name::clone(group),
                topic: Name::clone(topic),
                partition,
                offset: Offset(offset),
                lag: None,
            }));
        });
    }
    all
}

/// The partitions that members have and for which their groups have not committed an offset.
fn held_uncommitted(broker: &Broker, image: &MetadataImage) -> Vec<OfGroup> {
    let topics = ImageTopics::all(image);
    let serving = broker.groups.shards.serving();
    let held = serving.iter().filter_map(|shard| {
        let held = shard.look(|groups: &Groups| groups.uncommitted(&topics, &topics));
        held.ok()
    });
    held.flatten().take(PARTITIONS_MAX).collect()
}

fn partition(image: &MetadataImage, topic: &str, partition: i32) -> Option<TopicIdPartition> {
    let topic = image.topic_by_name(topic)?;
    let index = PartitionIndex(partition);
    topic.partition(index)?;
    Some(TopicIdPartition::new(topic.id, index))
}

/// The end of the committed records, if a replica here is in sync.
fn own_end(broker: &Broker, image: &MetadataImage, id: TopicIdPartition) -> Option<Offset> {
    let is_in_sync = image.partition(id)?.isr.contains(&broker.config.node_id);
    let replica = broker.manager.get(id).filter(|_| is_in_sync)?;
    Some(replica.high_watermark())
}

impl LogEnds {
    fn ask(&self, now: Instant) {
        *self.asked_at.lock() = Some(now);
        self.asked.notify_one();
    }

    fn is_wanted(&self, now: Instant) -> bool {
        let asked_at = *self.asked_at.lock();
        asked_at.is_some_and(|at| now.since(at) < INTEREST)
    }

    /// Notes the ends while somebody wants to know, for the life of the broker.
    pub async fn run(broker: Arc<Broker>) {
        let ends = &broker.log_ends;
        loop {
            if !ends.is_wanted(broker.clock.now()) {
                ends.known.lock().clear();
                ends.uncommitted.lock().clear();
                ends.written.lock().clear();
                ends.noted.send_replace(false);
                ends.asked.notified().await;
                continue;
            }
            let behind = ends.note_all(&broker).await;
            let unknown = ends.written.lock().keep(&behind);
            let found = written::find(&broker, &broker.image.current(), unknown).await;
            ends.written.lock().learn(found);
            ends.noted.send_replace(true);
            sleep(PERIOD).await;
        }
    }

    /// Notes the ends. Returns the records at which groups are, and that were there before the
    /// first look.
    async fn note_all(&self, broker: &Broker) -> BTreeSet<Place> {
        let image = broker.image.current();
        let id_of = |topic: &str, index| partition(&image, topic, index);
        let held = held_uncommitted(broker, &image);
        let read = offsets(broker, PARTITIONS_MAX);
        let committed = read.iter().map(|it| (&it.topic, it.partition));
        let mut wanted: BTreeSet<_> = held
            .iter()
            .map(|(_, topic, index)| (topic, *index))
            .chain(committed)
            .filter_map(|(topic, index)| id_of(topic, index))
            .collect();
        wanted.extend({
            let remembered = self.uncommitted.lock();
            let ids = remembered.partitions().filter_map(|it| id_of(&it.1, it.2));
            ids.collect::<Vec<_>>()
        });
        let found = ends(broker, &image, &wanted).await;
        let now = broker.clock.now();
        let mut known = self.known.lock();
        known.retain(|id, _| wanted.contains(id));
        for (id, end) in found {
            known.entry(id).or_default().note(now, end);
        }
        let held = held.into_iter().filter_map(|of| {
            let end = known.get(&id_of(&of.1, of.2)?)?.end()?;
            Some((of, end))
        });
        let held: Vec<_> = held.collect();
        let behind = read.iter().filter_map(|it| {
            let id = id_of(&it.topic, it.partition)?;
            known
                .get(&id)?
                .began_behind(it.offset)
                .then_some((id, it.offset))
        });
        let behind = behind.collect();
        drop(known);
        let mut uncommitted = self.uncommitted.lock();
        uncommitted.note(now, held);
        uncommitted.forget(now, |(group, topic, index)| {
            !is_uncommitted(broker, group, topic, *index)
        });
        behind
    }
}

fn name_of(image: &MetadataImage, id: TopicIdPartition) -> &str {
    image.topic(id.topic).map_or("", |it| it.name.as_str())
}

/// The ends of partitions. Those whose leaders do not answer are left out.
async fn ends(
    broker: &Broker,
    image: &MetadataImage,
    wanted: &BTreeSet<TopicIdPartition>,
) -> Vec<(TopicIdPartition, Offset)> {
    let mut found = Vec::with_capacity(wanted.len());
    let mut elsewhere = Vec::new();
    for id in wanted {
        match own_end(broker, image, *id) {
            Some(end) => found.push((*id, end)),
            None => elsewhere.push(*id),
        }
    }
    for (leader, ids) in by_leader(image, elsewhere, |id| *id) {
        for ids in ids.chunks(ASKED_TOGETHER) {
            found.extend(ask_leader(broker, image, leader, ids).await);
        }
    }
    found
}

/// Asks another broker for the ends of partitions that it leads.
async fn ask_leader(
    broker: &Broker,
    image: &MetadataImage,
    leader: Option<NodeId>,
    ids: &[TopicIdPartition],
) -> Vec<(TopicIdPartition, Offset)> {
    let caller = Caller::this_broker("group-lag");
    let Ok(router::Place::At(mut leader)) = broker.router.to_broker(leader, &caller) else {
        return Vec::new();
    };
    let all: Vec<_> = ids
        .iter()
        .map(|id| At {
            id: *id,
            topic: name_of(image, *id),
        })
        .collect();
    match leader.latest_offsets(&all).await {
        Ok(ends) => {
            let ends = ids.iter().zip(ends);
            ends.filter_map(|(id, end)| Some((*id, end?))).collect()
        }
        Err(error) => {
            tracing::debug!(%error, "cannot get the ends of logs for the lag of groups");
            Vec::new()
        }
    }
}
