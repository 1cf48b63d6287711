//! Replicated state machines over the partitions of internal topics. The leader of a partition
//! coordinates what it stands for: groups, transactions, or schemas. A request yields records and a
//! reply, and the reply leaves when the records are committed. Followers apply the same records as
//! they are committed, so that one of them can take over at once.

mod group_records;
mod groups;
mod ledger_records;
mod machine;
mod schemas;
mod shard;
mod share_records;
pub mod streams_records;
mod topics;
mod transactions;

use std::collections::HashMap;
use std::sync::Arc;

use ottla_metadata::MetadataImage;
use ottla_model::{ErrorCode, PartitionIndex, TopicIdPartition};
use ottla_shell::Clock;
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

pub use machine::{Machine, Moment};
use ottla_broker_cluster::image::ImageStore;
use ottla_broker_replicas::manager::ReplicaManager;
pub use schemas::SchemaCoordinator;
pub use shard::Shard;
pub use topics::{ImageTopics, classic_assignment};
pub use transactions::Coordinator;

/// The coordinators of this broker: one for each replica of the internal topic.
pub struct Coordinators<M: Machine> {
    clock: Clock,
    image: Arc<ImageStore>,
    manager: Arc<ReplicaManager>,
    shards: Mutex<HashMap<TopicIdPartition, Running<M>>>,
    /// Notified when there may be something new in the state of a coordinator.
    pub news: Arc<Notify>,
}

struct Running<M: Machine> {
    shard: Arc<Shard<M>>,
    task: JoinHandle<()>,
}

impl<M: Machine> Drop for Running<M> {
    fn drop(&mut self) {
        self.shard.resign();
        self.task.abort();
    }
}

impl<M: Machine> Coordinators<M> {
    pub fn new(
        clock: Clock,
        image: &Arc<ImageStore>,
        manager: &Arc<ReplicaManager>,
    ) -> Arc<Coordinators<M>> {
        Arc::new(Coordinators {
            clock,
            image: Arc::clone(image),
            manager: Arc::clone(manager),
            shards: Mutex::default(),
            news: Arc::default(),
        })
    }

    /// The coordinator of a partition, if this broker has a replica of it.
    pub fn get(&self, partition: PartitionIndex) -> Option<Arc<Shard<M>>> {
        let image = self.image.current();
        let topic = image.topic_by_name(M::TOPIC)?.id;
        let shards = self.shards.lock();
        let running = shards.get(&TopicIdPartition::new(topic, partition))?;
        Some(Arc::clone(&running.shard))
    }

    /// The coordinators that serve here.
    pub fn serving(&self) -> Vec<Arc<Shard<M>>> {
        let shards = self.shards.lock();
        let all = shards.values().map(|running| &running.shard);
        all.filter(|shard| shard.serves()).cloned().collect()
    }

    /// Whether this broker leads a partition whose state it does not serve yet.
    pub fn is_loading(&self) -> bool {
        let shards = self.shards.lock();
        shards
            .values()
            .any(|it| it.shard.look(|_| ()) == Err(ErrorCode::CoordinatorLoadInProgress))
    }

    /// Starts and stops coordinators as replicas come and go.
    pub async fn run(self: Arc<Coordinators<M>>) {
        let mut changes = self.image.subscribe();
        loop {
            self.follow(&self.image.current());
            // After a gap, the current image is what counts.
            if let Err(tokio::sync::broadcast::error::RecvError::Closed) = changes.recv().await {
                return;
            }
        }
    }

    fn follow(&self, image: &MetadataImage) {
        let topic = image.topic_by_name(M::TOPIC);
        let ids = topic
            .into_iter()
            .flat_map(|topic| topic.iter().map(|(id, _)| id));
        let replicas = ids.filter_map(|id| self.manager.get(id));
        let replicas: HashMap<_, _> = replicas.map(|replica| (replica.id, replica)).collect();
        let mut shards = self.shards.lock();
        shards.retain(|id, running| {
            let replica = replicas.get(id);
            replica.is_some_and(|replica| running.shard.is_over(replica))
        });
        for (id, replica) in replicas {
            let running = shards.entry(id).or_insert_with(|| {
                let shard = Shard::new(
                    self.clock,
                    Arc::clone(&self.image),
                    replica,
                    Arc::clone(&self.news),
                );
                let task = Task::lasting("coordinator", Arc::clone(&shard).run()).start();
                Running { shard, task }
            });
            running.shard.wake();
        }
    }
}
