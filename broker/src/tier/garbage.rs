//! Deletes objects that nothing refers to: expired segments, replaced manifests, and uploads that
//! were never committed. An object can be committed only on top of the version in its name. So one
//! that is older than a committed manifest, and not in it, is garbage for good, whoever leads now
//! and whatever the clocks say.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::TryStreamExt;
use ottla_broker_core::tier::Entry;
use ottla_model::error::ApiError;
use ottla_model::tier::{ObjectId, Tier, TierRequest};
use ottla_model::{MetadataOffset, NodeId, TopicId, TopicIdPartition};
use tokio::time::{Instant, sleep};

use super::Tiering;
use super::status::Activity;

/// Each has the ids of all objects of a partition in memory.
pub const SWEEPS_MAX: usize = 8;
const PURGE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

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

    pub(super) async fn maybe_sweep(
        &self,
        id: TopicIdPartition,
        current: Tier,
        sweeps: &mut Sweeps,
    ) -> Result<(), ApiError> {
        if sweeps.done == Some(current) {
            return Ok(());
        }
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
        let is_garbage = |it: ObjectId| it.version < tier.version && !live.contains(&it);
        self.bucket
            .delete_if(&self.bucket.folder(id), is_garbage)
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
            let first = image
                .brokers
                .values()
                .find(|it| !it.fenced)
                .map(|it| it.broker);
            for (topic, before) in image.dropped_tiers.clone() {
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
            .delete_if(&folder, |it| it.version < before)
            .await?;
        tracing::info!(folder, "deleted the objects of a topic");
        self.commit(TierRequest::Purged(topic, before)).await
    }
}
