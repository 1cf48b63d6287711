//! Sends ISR changes to the controller: collects them, keeps one call in flight, and passes each
//! partition's result to its core.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::Measures;
use ottla_broker_cluster::controllers::Controllers;
use ottla_broker_cluster::image::ImageStore;
use ottla_broker_cluster::registration::Registration;
use ottla_broker_core::partition::Input;
use ottla_metadata::MetadataImage;
use ottla_model::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, PartitionEpoch, TopicIdPartition};
use ottla_proto::v1;
use ottla_shell::tasks;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::manager::ReplicaManager;

/// How long the controller may take to answer. After that, the core decides whether to retry.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The most partitions in one call.
const PARTITIONS_MAX: usize = 5_000;

/// The requested change of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrChange {
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the change is based on.
    pub partition_epoch: PartitionEpoch,
    pub isr: Vec<(NodeId, BrokerEpoch)>,
    pub completes_handover: bool,
}

/// The changes that wait to be sent. Bounded by the number of partitions.
#[derive(Debug, Default)]
pub struct IsrUpdates {
    waiting: Mutex<BTreeMap<TopicIdPartition, IsrChange>>,
    added: Notify,
}

impl IsrUpdates {
    pub fn request(&self, id: TopicIdPartition, change: IsrChange) {
        self.waiting.lock().insert(id, change);
        self.added.notify_one();
    }

    pub(crate) fn take(&self) -> Vec<(TopicIdPartition, IsrChange)> {
        let mut waiting = self.waiting.lock();
        let mut taken = Vec::new();
        while taken.len() < PARTITIONS_MAX
            && let Some(change) = waiting.pop_first()
        {
            taken.push(change);
        }
        taken
    }

    /// Sends changes, for the life of the broker.
    pub async fn run(
        self: Arc<Self>,
        manager: Arc<ReplicaManager>,
        image: Arc<ImageStore>,
        controllers: Arc<Controllers>,
        registration: Arc<Registration>,
        measures: Arc<Measures>,
    ) {
        let mut saved = Arc::default();
        loop {
            let changes = self.take();
            if changes.is_empty() {
                self.added.notified().await;
                continue;
            }
            let changes = save_before_expansion(changes, &manager, &image, &mut saved).await;
            let results = match registration.epoch() {
                _ if changes.is_empty() => continue,
                Some(epoch) => send(&changes, &controllers, &registration, epoch).await,
                None => vec![Err(ErrorCode::BrokerIdNotRegistered); changes.len()],
            };
            for ((id, change), result) in changes.into_iter().zip(results) {
                if let Some(replica) = manager.get(id) {
                    if result.is_ok() {
                        let before = replica.with_core(|core| core.isr().len());
                        measures.isr_changed(before, change.isr.len());
                    }
                    let partition_epoch = change.partition_epoch;
                    replica.step(Input::AlterPartitionResult {
                        partition_epoch,
                        result,
                    });
                }
            }
        }
    }
}

/// Returns the changes that may be sent. An ISR grows only when the leader's epoch and replicas are
/// on its disk: after a restart it must not take part in an earlier epoch, whose leader does not
/// wait for the new member. `saved` is at most as new as the copy on disk.
pub(super) async fn save_before_expansion(
    mut changes: Vec<(TopicIdPartition, IsrChange)>,
    manager: &ReplicaManager,
    image: &Arc<ImageStore>,
    saved: &mut Arc<MetadataImage>,
) -> Vec<(TopicIdPartition, IsrChange)> {
    let unsaved = |saved: &MetadataImage, (id, change): &(TopicIdPartition, IsrChange)| {
        let partition = saved.partition(*id);
        let is_saved = partition.is_some_and(|it| it.partition_epoch >= change.partition_epoch);
        let replica = manager.get(*id).filter(|_| !is_saved)?;
        let is_expansion = replica.with_core(|core| core.isr().len() < change.isr.len());
        is_expansion.then_some(replica)
    };
    if changes.iter().any(|it| unsaved(saved, it).is_some()) {
        let (current, store) = (image.current(), Arc::clone(image));
        // The periodic save logs a failure.
        if let Some(Ok(())) = tasks::blocking(move || store.save()).await {
            *saved = current;
        }
    }
    changes.retain(|it| {
        let Some(replica) = unsaved(saved, it) else {
            return true;
        };
        replica.step(Input::AlterPartitionResult {
            partition_epoch: it.1.partition_epoch,
            result: Err(ErrorCode::StorageError),
        });
        false
    });
    changes
}

async fn send(
    changes: &[(TopicIdPartition, IsrChange)],
    controllers: &Controllers,
    registration: &Registration,
    epoch: BrokerEpoch,
) -> Vec<Result<(), ErrorCode>> {
    let partitions = changes
        .iter()
        .map(|(id, change)| v1::AlterPartition {
            topic_id: id.topic.as_bytes().to_vec().into(),
            partition: id.partition.0,
            leader_epoch: change.leader_epoch.0,
            partition_epoch: change.partition_epoch.0,
            completes_handover: change.completes_handover,
            isr: change
                .isr
                .iter()
                .map(|(broker, epoch)| v1::IsrMember {
                    broker_id: broker.0,
                    broker_epoch: epoch.0,
                })
                .collect(),
        })
        .collect();
    let request = v1::AlterPartitionsRequest {
        broker_id: registration.node_id().0,
        broker_epoch: epoch.0,
        partitions,
    };
    let deadline = Instant::now() + CALL_TIMEOUT;
    let answer = controllers
        .call(deadline, |mut client| {
            let request = request.clone();
            async move {
                client
                    .alter_partitions(request)
                    .await
                    .map(tonic::Response::into_inner)
            }
        })
        .await;
    match answer {
        Ok(response) => {
            let mut results = response.results.iter().map(result_of);
            changes
                .iter()
                .map(|_| results.next().unwrap_or(Err(ErrorCode::UnknownServerError)))
                .collect()
        }
        Err(error) => {
            tracing::warn!(%error, partitions = changes.len(), "cannot change the ISR; the leaders will retry");
            vec![Err(error.code); changes.len()]
        }
    }
}

fn result_of(result: &v1::AlterPartitionResult) -> Result<(), ErrorCode> {
    if result.error_code == 0 {
        return Ok(());
    }
    let code = i16::try_from(result.error_code)
        .ok()
        .and_then(ErrorCode::from_number);
    Err(code.unwrap_or(ErrorCode::UnknownServerError))
}
