//! Follows the oldest restore point, by whose state rounds delete garbage, and deletes the objects
//! of topics that are dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_core::tier::{Activity, parse_key};
use ottla_model::backup::PointId;
use ottla_model::error::ApiError;
use ottla_model::tier::{Tier, TierRequest};
use ottla_model::{MetadataOffset, NodeId, TopicId, TopicIdPartition};
use tokio::time::{Instant, sleep};

use super::Tiering;

/// Each sweep has the ids of all objects of a partition in memory.
pub const SWEEPS_MAX: usize = 8;
const PURGE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The oldest restore point, and the tiers when it began.
pub type OldestPoint = (PointId, BTreeMap<TopicIdPartition, Arc<Tier>>);

impl Tiering {
    fn is_delay_over(&self, since: Instant) -> bool {
        since.elapsed() >= self.image.current().cluster_config().remote_delete_delay
    }

    pub(super) async fn follow_oldest_point(self: &Arc<Self>) {
        loop {
            sleep(PURGE_CHECK_INTERVAL).await;
            let oldest = || self.image.current().backup.kept.map(|it| it.oldest);
            let known = self.oldest_point.lock().as_ref().map(|(id, _)| *id);
            let Some(id) = oldest().filter(|it| Some(*it) != known) else {
                continue;
            };
            match self.get_point(id).await {
                Ok(it) => {
                    *self.oldest_point.lock() = Some((id, it.image.tiers.into_iter().collect()))
                }
                Err(error) if oldest() == Some(id) => self.report(Activity::Cleanup, None, &error),
                Err(_) => {}
            }
        }
    }

    pub(super) fn tier_at_oldest_point(&self, id: TopicIdPartition) -> Option<Tier> {
        let oldest = self.oldest_point.lock();
        let (_, tiers) = oldest.as_ref()?;
        tiers.get(&id).map(|tier| **tier)
    }

    /// The first active broker deletes the objects of the topics that the metadata lists as
    /// dropped. Those of a topic that is merely unknown stay.
    pub(super) async fn purge_dropped(&self, local: NodeId) {
        let mut seen: BTreeMap<(TopicId, MetadataOffset), Instant> = BTreeMap::new();
        loop {
            sleep(PURGE_CHECK_INTERVAL).await;
            let image = self.image.current();
            seen.retain(|(topic, before), _| image.dropped_tiers.get(topic) == Some(before));
            let first = image.first_active_broker().map(|it| it.broker);
            let dropped = image.dropped_tiers.clone().into_iter();
            for (topic, before) in dropped.filter(|(_, at)| !image.backup.needs_dropped(*at)) {
                let since = *seen.entry((topic, before)).or_insert_with(Instant::now);
                let is_due = first == Some(local) && self.is_delay_over(since);
                if is_due && let Err(error) = self.purge(topic, before).await {
                    self.report(Activity::Cleanup, None, &error);
                    seen.remove(&(topic, before));
                }
            }
        }
    }

    async fn purge(&self, topic: TopicId, before: MetadataOffset) -> Result<(), ApiError> {
        let folder = self.bucket.topic_folder(topic);
        self.bucket
            .delete_if(&folder, parse_key, |it| it.version < before)
            .await?;
        tracing::info!(folder, "deleted the objects of a topic");
        self.commit(TierRequest::Purged(topic, before)).await
    }
}
