//! Finds uploaded records by time. Manifests and indexes have the largest timestamps, so a search
//! downloads one chunk, or none.

use std::ops::Range;
use std::sync::Arc;

use futures::TryStreamExt;
use futures::future::BoxFuture;
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_core::tier::{Activity, Entry, Lookup, chunk_key};
use ottla_model::error::ApiError;
use ottla_model::tier::Tier;
use ottla_model::{ErrorCode, Offset, TimestampMs, TopicIdPartition};
use tokio::time::{Instant, timeout_at};

use super::Tiering;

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
    pub fn find(
        self: &Arc<Self>,
        id: TopicIdPartition,
        tier: Tier,
        wanted: Wanted,
        deadline: Instant,
    ) -> BoxFuture<'_, Found> {
        Box::pin(async move {
            let this = Arc::clone(self);
            let search = self.run(async move { this.search(id, tier, wanted).await });
            let Ok(found) = timeout_at(deadline, search).await else {
                let message = "timed out waiting for the object store";
                return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
            };
            if let Some(error) = found.as_ref().err().filter(|_| self.is_current(id, &tier)) {
                self.report(Activity::Read, Some(id), error);
            }
            found
        })
    }

    async fn search(&self, id: TopicIdPartition, tier: Tier, wanted: Wanted) -> Found {
        // Never closed.
        let _slot = self.searches.acquire().await;
        if let Some(time) = wanted.time {
            return self.first_at(id, tier, &wanted, time).await;
        }
        let manifest = self.bucket.manifest(id, tier.manifest).await?;
        let mut segments = self
            .bucket
            .segments(id, &manifest, |it| it.overlaps(&wanted.offsets));
        let (start, mut time) = (wanted.offsets.start, TimestampMs::NONE);
        while let Some(segment) = segments.try_next().await? {
            if segment.base >= start {
                time = time.max(segment.max_timestamp);
                continue;
            }
            // Its largest timestamp may be that of a deleted record.
            for chunk in &self.bucket.index(id, segment).await?.chunks {
                if chunk.offsets.start >= start {
                    time = time.max(chunk.max_timestamp);
                } else if chunk.offsets.end > start {
                    let chunk = self.bucket.chunk(id, segment.id, chunk).await?;
                    time = time.max(read_blocking(move || chunk.max_timestamp(start)).await?);
                }
            }
        }
        self.first_at(id, tier, &wanted, time).await
    }

    async fn first_at(
        &self,
        id: TopicIdPartition,
        tier: Tier,
        wanted: &Wanted,
        time: TimestampMs,
    ) -> Found {
        let (Range { start, end }, with_markers) = (wanted.offsets.clone(), wanted.with_markers);
        let manifest = self.bucket.manifest(id, tier.manifest).await?;
        let is_wanted = |it: &Entry| it.overlaps(&wanted.offsets) && it.max_timestamp >= time;
        let mut segments = self.bucket.segments(id, &manifest, is_wanted);
        while let Some(segment) = segments.try_next().await? {
            for chunk in &self.bucket.index(id, segment).await?.chunks {
                if chunk.offsets.end <= start || chunk.max_timestamp < time {
                    continue;
                }
                let chunk = match self.cached(chunk_key(id, &tier, chunk.offsets.start)) {
                    Lookup::Ready(_, cached) if cached.end >= chunk.offsets.end => cached,
                    _ => Arc::new(self.bucket.chunk(id, segment.id, chunk).await?),
                };
                let find = move || chunk.find(start, time, with_markers);
                if let Some(found) = read_blocking(find).await? {
                    return Ok(Some(found).filter(|(offset, _)| *offset < end));
                }
            }
        }
        Ok(None)
    }
}
