//! Markers: the coordinator of a transaction tells the leaders of its partitions how it ended,
//! until each of them has written that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use ottla_broker_base::Caller;
use ottla_broker_cluster::peers::Ended;
use ottla_broker_cluster::router::{Place, by_leader};
use ottla_broker_coordinators::{Coordinator, Machine as _, Moment, Shard};
use ottla_broker_core::groups::{Effects as GroupEffects, Groups, Reply};
use ottla_broker_core::partition::{Acks, Writer};
use ottla_broker_core::transactions::{Effects, Name, Partitions, TransactionNumber};
use ottla_broker_replicas::pending::{AllAppended, PendingAppends};
use ottla_broker_replicas::replica::ProduceInput;
use ottla_metadata::MetadataImage;
use ottla_model::batch::{BatchHeader, Ending, Marker};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, LeaderEpoch, NodeId, TopicIdPartition};
use ottla_shell::tasks::Task;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::DataPlane;

/// The most markers that one broker gets at once.
const MARKERS_AT_ONCE: usize = 4_096;
/// The pause before a leader that did not write all markers is told again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How often markers are looked for that had no leader.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// How long the replicas may take to write a marker.
const WRITE_PATIENCE: Duration = Duration::from_secs(10);

/// The end of a transaction that this broker coordinates.
struct Due {
    shard: Arc<Shard<Coordinator>>,
    id: Name,
    ended: Ended,
}

/// Has markers written, for the life of the broker.
pub async fn run(broker: Arc<DataPlane>) {
    let mut busy: BTreeSet<NodeId> = BTreeSet::new();
    let mut sending = JoinSet::new();
    loop {
        for shard in broker.transactions.shards.serving() {
            if let Err(error) = add_producer(&broker, &shard).await {
                tracing::debug!(%error, "a coordinator of transactions has no new producer id");
            }
        }
        for (leader, due) in due(&broker, &busy) {
            busy.insert(leader);
            let sent = send(Arc::clone(&broker), leader, due);
            Task::finite("transaction-markers-send", sent).start_in(&mut sending);
        }
        tokio::select! {
            () = broker.transactions.shards.news.notified() => {}
            Some(Ok(leader)) = sending.join_next() => drop(busy.remove(&leader)),
            () = sleep(LOOK_INTERVAL) => {}
        }
    }
}

/// Sees to it that a coordinator can fence producers.
async fn add_producer(broker: &DataPlane, shard: &Shard<Coordinator>) -> Result<(), ApiError> {
    if shard.look(Coordinator::lacks_producer) != Ok(true) {
        return Ok(());
    }
    // Markers do not wait for the controllers: the next round tries again.
    let fresh = broker
        .transactions
        .producer_ids
        .next(Duration::ZERO)
        .await?;
    // Another broker may coordinate by now.
    let _ = shard.tell(|coordinator, _| {
        coordinator.add_producer(fresh);
        Effects::default()
    });
    Ok(())
}

/// The markers that are due, by the leaders that write them. Those of `busy` brokers have to wait.
fn due(broker: &DataPlane, busy: &BTreeSet<NodeId>) -> BTreeMap<NodeId, Vec<Due>> {
    // The leaders are looked up before the decisions are read: a marker that is late then names a
    // leader epoch that is over.
    let image = broker.image.current();
    let mut due: BTreeMap<NodeId, Vec<Due>> = BTreeMap::new();
    for shard in broker.transactions.shards.serving() {
        let state = image.partition(shard.partition());
        let coordinates = |epoch| {
            state.is_some_and(|it| {
                it.leader == Some(broker.config.node_id) && it.leader_epoch == epoch
            })
        };
        let pending = shard.look(|coordinator| match coordinates(coordinator.epoch) {
            true => pending(coordinator),
            false => Vec::new(),
        });
        for (id, marker, transaction, partitions) in pending.unwrap_or_default() {
            for (leader, partitions) in by_writer(broker, &image, &partitions) {
                if busy.contains(&leader) {
                    continue;
                }
                due.entry(leader).or_default().push(Due {
                    shard: Arc::clone(&shard),
                    id: id.clone(),
                    ended: Ended {
                        marker,
                        transaction,
                        partitions,
                    },
                });
            }
        }
    }
    due
}

/// The decisions of a coordinator that lack markers.
fn pending(coordinator: &Coordinator) -> Vec<(Name, Marker, i64, Partitions)> {
    let pending = coordinator.transactions.pending().map(|decision| {
        let marker = Marker {
            producer_id: decision.producer.id,
            producer_epoch: decision.producer.epoch,
            ending: match decision.commits {
                true => Ending::Committed,
                false => Ending::Aborted,
            },
            coordinator_epoch: coordinator.epoch.0,
        };
        let partitions = decision.partitions.clone();
        (decision.id.clone(), marker, decision.number.0, partitions)
    });
    pending.take(MARKERS_AT_ONCE).collect()
}

/// The partitions by their leaders. Those that do not exist any more are this broker's: it notes
/// that they need no marker.
fn by_writer(
    broker: &DataPlane,
    image: &MetadataImage,
    partitions: &Partitions,
) -> BTreeMap<NodeId, BTreeMap<TopicIdPartition, LeaderEpoch>> {
    let mut writers: BTreeMap<NodeId, BTreeMap<_, _>> = BTreeMap::new();
    for (leader, ids) in by_leader(image, partitions.iter().copied(), |id| *id) {
        for id in ids {
            let (writer, epoch) = match image.partition(id) {
                Some(partition) => (leader, partition.leader_epoch),
                None => (Some(broker.config.node_id), LeaderEpoch::NONE),
            };
            if let Some(writer) = writer {
                writers.entry(writer).or_default().insert(id, epoch);
            }
        }
    }
    writers
}

/// Has one broker write its markers, and notes which ones are written.
async fn send(broker: Arc<DataPlane>, leader: NodeId, due: Vec<Due>) -> NodeId {
    let ended: Vec<Ended> = due.iter().map(|it| it.ended.clone()).collect();
    let caller = Caller::this_broker("markers");
    let written = match broker.router.to_broker(Some(leader), &caller) {
        Ok(Place::Here) => Ok(write(&broker, &ended).await),
        Ok(Place::At(mut peer)) => peer.write_markers(&ended).await,
        Err(error) => Err(error),
    };
    let written = written.unwrap_or_else(|error| {
        tracing::debug!(%leader, %error, "cannot have markers of transactions written");
        Vec::new()
    });
    let mut is_complete = written.len() == due.len();
    for (due, written) in due.iter().zip(&written) {
        is_complete &= written.len() == due.ended.partitions.len();
        if !written.is_empty() {
            is_complete &= note_written(due, written);
        }
    }
    if !is_complete {
        sleep(RETRY_PAUSE).await;
    }
    leader
}

/// Tells the coordinator which partitions have their marker. False if it lacks a producer id for
/// the step, could not write, or was replaced: the markers may be due again at once then.
fn note_written(due: &Due, written: &Partitions) -> bool {
    let number = TransactionNumber(due.ended.transaction);
    let mut is_noted = false;
    let told = due.shard.tell(|coordinator, moment| {
        let marked = coordinator.step(moment, |core, context, effects| {
            core.marked(context, &due.id, number, written, effects);
        });
        is_noted = marked.is_some();
        marked.unwrap_or_default()
    });
    told.is_ok() && is_noted && due.shard.serves()
}

/// Writes markers to partitions that this broker leads. Returns, for each transaction, the
/// partitions that have its marker, or do not need it any more.
pub async fn write(broker: &DataPlane, all: &[Ended]) -> Vec<Partitions> {
    let image = broker.image.current();
    let groups = image.topic_by_name(Groups::TOPIC).map(|topic| topic.id);
    let mut done = vec![Partitions::new(); all.len()];
    let mut writes = FuturesUnordered::new();
    for (index, ended) in all.iter().enumerate() {
        for (id, epoch) in &ended.partitions {
            if image.partition(*id).is_none() {
                // Only the coordinator can tell that it is deleted: this broker's metadata may be
                // behind.
                if *epoch == LeaderEpoch::NONE {
                    done[index].insert(*id);
                }
                continue;
            }
            let (id, at) = (*id, (*id, *epoch));
            let written: BoxFuture<'static, Result<(), ErrorCode>> = match Some(id.topic) == groups
            {
                true => Box::pin(write_to_groups(broker, at, ended)),
                false => Box::pin(write_to_log(broker, at, ended)),
            };
            writes.push(async move { (index, id, is_done(written.await)) });
        }
    }
    while let Some((index, id, is_written)) = writes.next().await {
        if is_written {
            done[index].insert(id);
        }
    }
    done
}

/// Whether the marker need not be sent again. A newer epoch has ended the transaction, too.
fn is_done(written: Result<(), ErrorCode>) -> bool {
    matches!(written, Ok(()) | Err(ErrorCode::InvalidProducerEpoch))
}

/// A partition, and the epoch of its leader that is to write.
type At = (TopicIdPartition, LeaderEpoch);

fn write_to_log(
    broker: &DataPlane,
    at: At,
    ended: &Ended,
) -> impl Future<Output = Result<(), ErrorCode>> + Send + use<> {
    let appended = append(broker, at, ended);
    async {
        let results = appended?.await.map_err(|_| ErrorCode::NodeShuttingDown)?;
        let result = results.into_iter().next();
        let result = result.unwrap_or_else(|| Err(stopping()));
        result.map(drop).map_err(|error| error.code)
    }
}

fn stopping() -> ApiError {
    ApiError::new(ErrorCode::NodeShuttingDown, "the broker is shutting down")
}

fn append(broker: &DataPlane, (id, epoch): At, ended: &Ended) -> Result<AllAppended, ErrorCode> {
    let replica = broker
        .manager
        .get(id)
        .ok_or(ErrorCode::NotLeaderOrFollower)?;
    let batch = ended.marker.batch(broker.clock.wall());
    let batch = batch.map_err(|_| ErrorCode::UnknownServerError)?;
    let header = BatchHeader::decode(&batch).ok_or(ErrorCode::UnknownServerError)?;
    // Markers are small, and must not wait behind records.
    let permit = Arc::new(Semaphore::new(1)).try_acquire_owned();
    let permit = permit.map_err(|_| ErrorCode::UnknownServerError)?;
    let (pending, appended) = PendingAppends::new(1, permit);
    let input = ProduceInput {
        acks: Acks::All,
        deadline: broker.clock.now() + WRITE_PATIENCE,
        expected_leader_epoch: Some(epoch),
        writer: Writer::Coordinator {
            transaction: ended.transaction,
        },
        header,
        batch: batch.into(),
    };
    replica.produce(input, &pending, 0);
    Ok(appended)
}

/// Ends a transaction in the log of a coordinator of groups, which then counts its offsets.
fn write_to_groups(
    broker: &DataPlane,
    (id, epoch): At,
    ended: &Ended,
) -> impl Future<Output = Result<(), ErrorCode>> + Send + use<> {
    let (marker, transaction) = (ended.marker, ended.transaction);
    let shard = broker.groups.shards.get(id.partition);
    let asked = shard.ok_or(ErrorCode::NotCoordinator).and_then(|shard| {
        shard.ask(|groups: &mut Groups, moment: &Moment<'_>, reply| {
            let mut effects = GroupEffects::at(moment.wall);
            let (producer, of) = (marker.producer_id, marker.producer_epoch);
            let may_end = shard.with_partition(|core| {
                let is_meant = core.leader_epoch() == epoch;
                core.may_end(transaction, producer, of).filter(|_| is_meant)
            });
            if may_end == Some(true) {
                groups.end_transaction(marker, transaction, &mut effects);
            }
            let done = may_end.map(drop).ok_or(ErrorCode::NotCoordinator);
            effects.replies.push((reply, Reply::Done(done)));
            effects
        })
    });
    async {
        let replied = timeout(WRITE_PATIENCE, asked?).await;
        let replied = replied.map_err(|_| ErrorCode::RequestTimedOut)?;
        match replied {
            Ok(Reply::Done(done)) => done,
            _ => Err(ErrorCode::NotCoordinator),
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_broker_replicas::fixture::LoneBroker;
    use ottla_model::{PartitionIndex, ProducerEpoch, ProducerId, TopicId};

    use super::*;

    #[tokio::test]
    async fn a_coordinator_without_a_producer_id_pauses_before_it_sends_markers_again() {
        let lone = LoneBroker::start(DataPlane::start);
        let (broker, image) = (Arc::clone(&lone.broker), Arc::clone(&lone.broker.image));
        let shard = Shard::<Coordinator>::new(broker.clock, image, lone.replica(), Arc::default());
        let mut changes = shard.changes();
        tokio::spawn(Arc::clone(&shard).run());
        let serves = timeout(Duration::from_secs(60), changes.changed()).await;
        assert!(serves.is_ok() && shard.serves());
        let deleted = TopicIdPartition::new(TopicId::ZERO, PartitionIndex(0));
        let ended = Ended {
            marker: Marker {
                producer_id: ProducerId(1),
                producer_epoch: ProducerEpoch(0),
                ending: Ending::Committed,
                coordinator_epoch: 0,
            },
            transaction: 1,
            partitions: [(deleted, LeaderEpoch::NONE)].into(),
        };
        let (id, began) = (Name::from("x"), std::time::Instant::now());
        send(broker, NodeId(1), vec![Due { shard, id, ended }]).await;
        assert!(began.elapsed() >= RETRY_PAUSE);
        lone.stop().await;
    }
}
