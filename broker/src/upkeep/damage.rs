//! Handles logs beyond repair and failed log directories. A lost replica is taken out of use at
//! once. Only after the controller has removed it from the ISR does it start again, empty, and
//! refill from its leader. A broker asks to be unfenced only after it has reported all that it has
//! lost.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_cluster::controllers::Controllers;
use ottla_broker_cluster::image::ImageStore;
use ottla_broker_cluster::registration::Registration;
use ottla_broker_replicas::DamageFound;
use ottla_broker_replicas::dirs::Losses;
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_model::error::ApiError;
use ottla_model::{BrokerEpoch, MetadataOffset, TopicIdPartition};
use ottla_proto::v1;
use ottla_shell::tasks;
use tokio::time::{Instant, sleep, timeout};

/// How long a report may take before it is sent again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How often the partitions are looked at that wait for a directory: another replica may take over.
const AWAITED_INTERVAL: Duration = Duration::from_secs(1);
/// The most partitions in one report.
const PARTITIONS_MAX: usize = 10_000;

/// Handles damage, for the life of the broker.
pub struct DamageReports {
    pub manager: Arc<ReplicaManager>,
    pub controllers: Arc<Controllers>,
    pub registration: Arc<Registration>,
    pub image: Arc<ImageStore>,
    pub found: Arc<DamageFound>,
}

impl DamageReports {
    pub async fn run(self: Arc<Self>) {
        loop {
            let found = self.found.take();
            let dirs = self.manager.dirs();
            if !found.is_empty() || dirs.opened().iter().any(|it| !it.is_online()) {
                self.blocking(move |manager| {
                    manager.retire_failed_dirs();
                    (found.iter()).for_each(|(id, loss)| manager.quarantine(*id, loss));
                })
                .await;
            }
            if !dirs.has_unreported_loss() {
                self.registration.set_ready();
                if dirs.awaited_count() == 0 {
                    self.found.wait().await;
                    continue;
                }
                if timeout(AWAITED_INTERVAL, self.found.wait()).await.is_ok() {
                    continue;
                }
            }
            if let Err(error) = self.report().await {
                tracing::warn!(%error, "corrupt replicas could not be reported yet");
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&ReplicaManager) -> T + Send + 'static,
    ) -> Option<T> {
        let manager = Arc::clone(&self.manager);
        tasks::blocking(move || work(&manager)).await
    }

    /// Reports to the active controller, and lets the replicas refill once that is applied.
    async fn report(&self) -> Result<(), ApiError> {
        let mut standing = self.registration.standing();
        // The sender lives as long as this task.
        let _ = standing.wait_for(|standing| standing.epoch.is_some()).await;
        let Some(epoch) = self.registration.epoch() else {
            return Ok(());
        };
        self.image.wait_for(MetadataOffset(epoch.0).next()).await;
        let losses = self.blocking(ReplicaManager::losses).await;
        let Some(losses) = losses.filter(|it| !it.is_empty()) else {
            return Ok(());
        };
        let mut offset = MetadataOffset(0);
        for request in self.requests(epoch, &losses) {
            offset = self.send(request).await?;
        }
        self.image.wait_for(offset).await;
        self.blocking(move |it| it.losses_reported(&losses)).await;
        Ok(())
    }

    fn requests(&self, epoch: BrokerEpoch, losses: &Losses) -> Vec<v1::ReportDamageRequest> {
        if losses.is_total {
            return vec![self.request(epoch, None)];
        }
        let mut requests = Vec::new();
        for (ids, offline) in [(&losses.gone, false), (&losses.offline, true)] {
            let ids: Vec<_> = ids.iter().copied().collect();
            requests.extend(
                ids.chunks(PARTITIONS_MAX)
                    .map(|some| v1::ReportDamageRequest {
                        offline,
                        ..self.request(epoch, Some(some))
                    }),
            );
        }
        requests
    }

    fn request(
        &self,
        epoch: BrokerEpoch,
        partitions: Option<&[TopicIdPartition]>,
    ) -> v1::ReportDamageRequest {
        let damaged = |id: &TopicIdPartition| v1::DamagedPartition {
            topic_id: Bytes::copy_from_slice(id.topic.as_bytes()),
            partition: id.partition.0,
        };
        v1::ReportDamageRequest {
            broker_id: self.registration.node_id().0,
            broker_epoch: epoch.0,
            all: partitions.is_none(),
            partitions: partitions.unwrap_or_default().iter().map(damaged).collect(),
            offline: false,
        }
    }

    async fn send(&self, request: v1::ReportDamageRequest) -> Result<MetadataOffset, ApiError> {
        let deadline = Instant::now() + REPORT_TIMEOUT;
        let answer = self.controllers.call(deadline, |mut client| {
            let request = request.clone();
            async move {
                client
                    .report_damage(request)
                    .await
                    .map(tonic::Response::into_inner)
            }
        });
        Ok(MetadataOffset(answer.await?.metadata_offset))
    }
}
