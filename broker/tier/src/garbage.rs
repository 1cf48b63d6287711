//! Follows the oldest restore point, by whose state rounds delete garbage, and deletes the objects
//! of topics that are dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_core::tier::{Activity, Garbage, LeaderLog, parse_key};
use ottla_model::backup::PointId;
use ottla_model::error::ApiError;
use ottla_model::tier::{Tier, TierRequest};
use ottla_model::{MetadataOffset, NodeId, TopicId, TopicIdPartition};
use tokio::time::{Instant, sleep};

use super::{Tiering, storage_error};

/// Each sweep has the ids of all objects of a partition in memory.
pub const SWEEPS_MAX: usize = 8;
const PURGE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long after its topic was dropped an upload that was under way may still reach the store.
const LATE_UPLOAD: Duration = Duration::from_secs(30);

/// The oldest restore point, and the tiers when it began.
pub type OldestPoint = (PointId, BTreeMap<TopicIdPartition, Arc<Tier>>);

/// A deletion of the objects of a dropped topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purge {
    /// The delete delay is over, but an upload may still arrive.
    Early,
    /// Afterwards the metadata forgets the topic.
    Final,
}

impl Purge {
    fn due(dropped_for: Duration, delay: Duration, has_purged: bool) -> Option<Purge> {
        match (dropped_for >= delay, dropped_for >= LATE_UPLOAD) {
            (true, true) => Some(Purge::Final),
            (true, false) if !has_purged => Some(Purge::Early),
            _ => None,
        }
    }
}

impl Tiering {
    /// Objects that compaction has replaced go only if their replacements are there.
    pub(super) async fn delete_garbage(
        &self,
        log: &LeaderLog,
        garbage: &Garbage,
    ) -> Result<(), ApiError> {
        let (folder, cluster) = (self.bucket.folder(log.id), self.bucket.cluster());
        if log.config.cleanup.compact {
            let stored = self.bucket.sizes(&folder).await?;
            if let Some(id) = garbage
                .kept()
                .find(|id| id.is_own(cluster) && !stored.contains_key(id))
            {
                self.bucket.suspects.add(log.id, *id);
                return Err(storage_error(format!(
                    "old objects stay, because {id} is missing in {folder}"
                )));
            }
        }
        self.bucket
            .delete_if(&folder, parse_key, |id| garbage.contains(id))
            .await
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
        let mut seen: BTreeMap<(TopicId, MetadataOffset), (Instant, bool)> = BTreeMap::new();
        loop {
            sleep(PURGE_CHECK_INTERVAL).await;
            let image = self.image.current();
            seen.retain(|(topic, before), _| image.dropped_tiers.get(topic) == Some(before));
            let first = image.first_active_broker().map(|it| it.broker);
            let dropped = image.dropped_tiers.clone().into_iter();
            for (topic, before) in dropped.filter(|(_, at)| !image.backup.needs_dropped(*at)) {
                let entry = seen.entry((topic, before));
                let (since, has_purged) = entry.or_insert_with(|| (Instant::now(), false));
                let delay = image.cluster_config().remote_delete_delay;
                let due = Purge::due(since.elapsed(), delay, *has_purged);
                let Some(purge) = due.filter(|_| first == Some(local) && self.bucket.is_writable())
                else {
                    continue;
                };
                *has_purged = true;
                if let Err(error) = self.purge(topic, before, purge).await {
                    self.report(Activity::Cleanup, None, &error);
                    seen.remove(&(topic, before));
                }
            }
        }
    }

    async fn purge(
        &self,
        topic: TopicId,
        before: MetadataOffset,
        purge: Purge,
    ) -> Result<(), ApiError> {
        let folder = self.bucket.topic_folder(topic);
        self.bucket
            .delete_if(&folder, parse_key, |it| it.version < before)
            .await?;
        tracing::info!(folder, "deleted the objects of a topic");
        match purge {
            Purge::Early => Ok(()),
            Purge::Final => self.commit(TierRequest::Purged(topic, before)).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn purges(delay_s: u64) -> Vec<(u64, Purge)> {
        let mut purges: Vec<(u64, Purge)> = Vec::new();
        for second in 0.. {
            let [dropped_for, delay] = [second, delay_s].map(Duration::from_secs);
            let due = Purge::due(dropped_for, delay, !purges.is_empty());
            purges.extend(due.map(|it| (second, it)));
            if due == Some(Purge::Final) {
                break;
            }
        }
        purges
    }

    #[test]
    fn a_short_delete_delay_is_followed_by_a_purge_of_late_uploads() {
        assert_eq!(purges(0), [(0, Purge::Early), (30, Purge::Final)]);
        assert_eq!(purges(600), [(600, Purge::Final)]);
    }
}
