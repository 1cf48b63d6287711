//! Deletes objects that nothing refers to: expired segments, replaced manifests, and uploads that
//! were never committed. With restore points it goes by the state at the oldest of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use ottla_broker_core::tier::{Entry, is_garbage, parse_key};
use ottla_model::backup::PointId;
use ottla_model::error::ApiError;
use ottla_model::tier::{Tier, TierRequest};
use ottla_model::{MetadataOffset, NodeId, TopicId, TopicIdPartition};
use tokio::time::{Instant, sleep};

use super::Tiering;
use super::status::Activity;

/// Each has the ids of all objects of a partition in memory.
pub const SWEEPS_MAX: usize = 8;
const PURGE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The oldest restore point, and the tiers when it began.
pub type OldestPoint = (PointId, BTreeMap<TopicIdPartition, Arc<Tier>>);

/// When a partition is swept next.
#[derive(Default)]
pub struct Sweeps {
    done: Option<Tier>,
    /// A state, and since when it is known. Readers of earlier ones have time to finish.
    next: Option<(Tier, Instant)>,
}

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

    /// A state that is not newer than any restore point; `None` if none is known.
    fn oldest_needed(&self, id: TopicIdPartition) -> Option<Tier> {
        let image = self.image.current();
        match (image.backup.kept, image.backup.last_begun) {
            (None, None) => image.tiers.get(&id).map(|it| **it),
            (None, Some(_)) => None,
            (Some(_), _) => self.oldest_point.lock().as_ref()?.1.get(&id).map(|it| **it),
        }
    }

    pub(super) async fn maybe_sweep(
        &self,
        id: TopicIdPartition,
        sweeps: &mut Sweeps,
    ) -> Result<(), ApiError> {
        let Some(current) = self.oldest_needed(id).filter(|it| sweeps.done != Some(*it)) else {
            return Ok(());
        };
        let (tier, since) = *sweeps.next.get_or_insert((current, Instant::now()));
        let (true, Ok(_slot)) = (self.is_delay_over(since), self.sweeps.try_acquire()) else {
            return Ok(());
        };
        sweeps.next = None;
        let manifest = self.bucket.manifest(id, tier.manifest).await?;
        let is_live = |it: &Entry| it.end > tier.start;
        let mut live = BTreeSet::from_iter(tier.manifest.map(|it| it.id));
        live.extend(
            manifest
                .pages
                .iter()
                .filter(|it| is_live(it))
                .map(|it| it.id),
        );
        let mut segments = self.bucket.segments(id, &manifest, is_live);
        while let Some(segment) = segments.try_next().await? {
            live.insert(segment.id);
        }
        let is_garbage = |it| is_garbage(it, &tier, &live);
        self.bucket
            .delete_if(&self.bucket.folder(id), parse_key, is_garbage)
            .await?;
        sweeps.done = Some(tier);
        Ok(())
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
