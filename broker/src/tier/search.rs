//! Finds uploaded records by time. Manifests and indexes have the largest timestamps, so a search
//! downloads one chunk, or none.

use std::ops::Range;
use std::sync::Arc;

use futures::TryStreamExt;
use ottla_broker_core::tier::{Entry, Lookup};
use ottla_model::error::ApiError;
use ottla_model::tier::Tier;
use ottla_model::{ErrorCode, Offset, TimestampMs, TopicIdPartition};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::Tiering;
use super::status::Activity;
use crate::base::blocking::read_blocking;

/// Each has a chunk in memory.
pub const SEARCHES_MAX: usize = 8;

type Found = Result<Option<(Offset, TimestampMs)>, ApiError>;

/// The first record within `offsets` that is not older than `time`.
#[derive(Debug, Clone)]
pub struct Wanted {
    pub offsets: Range<Offset>,
    /// `None`: the largest timestamp.
    pub time: Option<TimestampMs>,
    pub with_markers: bool,
}

impl Tiering {
    pub async fn find(
        self: &Arc<Self>,
        id: TopicIdPartition,
        tier: Tier,
        wanted: Wanted,
        deadline: Instant,
    ) -> Found {
        // The set ends the task if the caller goes away.
        let (this, mut task) = (Arc::clone(self), JoinSet::new());
        task.spawn_on(
            async move { this.search(id, tier, wanted).await },
            &self.runtime,
        );
        let Ok(Some(Ok(found))) = timeout_at(deadline, task.join_next()).await else {
            let message = "timed out waiting for the object store";
            return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
        };
        if let Some(error) = found.as_ref().err().filter(|_| self.is_current(id, &tier)) {
            self.report(Activity::Read, Some(id), error);
        }
        found
    }

    async fn search(&self, id: TopicIdPartition, tier: Tier, wanted: Wanted) -> Found {
        // Never closed.
        let _slot = self.searches.acquire().await;
        let Range { start, end } = wanted.offsets;
        let manifest = self.bucket.manifest(id, tier.manifest).await?;
        let overlaps = |it: &Entry| it.end > start && it.base < end;
        let mut time = wanted.time.unwrap_or(TimestampMs::NONE);
        if wanted.time.is_none() {
            let mut segments = self.bucket.segments(id, &manifest, overlaps);
            while let Some(segment) = segments.try_next().await? {
                time = time.max(segment.max_timestamp);
            }
        }
        let is_wanted = |it: &Entry| overlaps(it) && it.max_timestamp >= time;
        let mut segments = self.bucket.segments(id, &manifest, is_wanted);
        while let Some(segment) = segments.try_next().await? {
            for chunk in &self.bucket.index(id, segment).await?.chunks {
                if chunk.offsets.end <= start || chunk.max_timestamp < time {
                    continue;
                }
                let chunk = match self.cached((id, tier.generation, chunk.offsets.start)) {
                    Lookup::Ready(_, chunk) => chunk,
                    _ => Arc::new(self.bucket.chunk(id, segment.id, chunk).await?),
                };
                let find = move || chunk.find(start, time, wanted.with_markers);
                if let Some(found) = read_blocking(find).await? {
                    return Ok(Some(found).filter(|(offset, _)| *offset < end));
                }
            }
        }
        Ok(None)
    }
}
