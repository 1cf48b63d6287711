//! Handles damaged logs. A damaged replica is taken out of use at once, and its files are set
//! aside. Only after the controller has removed it from the ISR does it start again, empty, and
//! refill from its leader. A broker asks to be unfenced only after it has reported all damage.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_log::{Damage, LogStore};
use ottla_model::error::ApiError;
use ottla_model::{BrokerEpoch, MetadataOffset, TopicIdPartition};
use ottla_proto::v1;
use ottla_shell::{env, error_chain};
use tokio::time::{Instant, sleep};

use crate::cluster::controllers::Controllers;
use crate::cluster::image::ImageStore;
use crate::cluster::registration::Registration;
use crate::partitions::DamageFound;
use crate::partitions::manager::ReplicaManager;

/// How long a report may take before it is sent again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The most partitions in one report.
const PARTITIONS_MAX: usize = 10_000;

/// Handles damage, for the life of the broker.
pub struct DamageReports {
    pub store: Arc<LogStore>,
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
            if !found.is_empty() {
                let manager = Arc::clone(&self.manager);
                let quarantine = move || {
                    found
                        .iter()
                        .for_each(|(id, why)| manager.quarantine(*id, why));
                };
                self.blocking(quarantine).await;
            }
            let damage = self.store.damage();
            if damage.is_empty() {
                self.registration.set_ready();
                self.found.wait().await;
                continue;
            }
            match self.report(&damage).await {
                Ok(offset) => {
                    self.image.wait_for(offset).await;
                    self.begin_anew(damage).await;
                }
                Err(error) => {
                    tracing::warn!(%error, "damaged replicas could not be reported yet");
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Lets the replicas refill after the controllers have removed them from their ISRs.
    async fn begin_anew(&self, damage: Damage) {
        let (store, manager) = (Arc::clone(&self.store), Arc::clone(&self.manager));
        let forget = move || {
            if let Err(error) = store.forget_damage(&damage) {
                let why = error_chain(&error);
                manager.fail(format!("cannot clear the note of reported damage: {why}"));
                return;
            }
            manager.apply_again();
        };
        self.blocking(forget).await;
    }

    async fn blocking(&self, work: impl FnOnce() + Send + 'static) {
        if env::spawn_blocking(work).await.is_err() {
            tracing::error!("the handling of damaged replicas panicked");
        }
    }

    /// Reports to the active controller. Returns the metadata offset from which the report is
    /// applied.
    async fn report(&self, damage: &Damage) -> Result<MetadataOffset, ApiError> {
        let mut standing = self.registration.standing();
        // The sender lives as long as this task.
        let _ = standing.wait_for(|standing| standing.epoch.is_some()).await;
        let Some(epoch) = self.registration.epoch() else {
            return Ok(MetadataOffset(0));
        };
        if damage.all.is_some() {
            return self.send(self.request(epoch, None)).await;
        }
        let ids: Vec<_> = damage.logs.keys().copied().collect();
        let mut offset = MetadataOffset(0);
        for some in ids.chunks(PARTITIONS_MAX) {
            offset = self.send(self.request(epoch, Some(some))).await?;
        }
        Ok(offset)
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
