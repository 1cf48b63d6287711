//! Replaces the objects of a partition, from its start on and a few with each commit: to compact
//! them, or to copy those that a restored cluster has inherited into its own folder.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_core::tier::{
    Chunk, Dirty, Entry, Kind, LastPass, Manifest, Rewriter, can_merge, chunk_bytes,
};
use ottla_log::{Cleaner, Compacted, Fate};
use ottla_model::batch::each_batch;
use ottla_model::config::TopicConfig;
use ottla_model::error::ApiError;
use ottla_model::tier::Tier;
use ottla_model::{Offset, TimestampMs};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::outdated;
use super::round::{Led, Round};
use super::status::Activity;
use super::upload::COMMIT_INTERVAL;

/// Each has a table of keys and an object in memory.
pub const REWRITES_MAX: usize = 2;
const DOWNLOADS_AT_ONCE: usize = 4;
/// A pass is given up after so many failures in a row.
const ATTEMPTS: u32 = 5;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// When a partition is looked at again.
#[derive(Default)]
pub enum Checked {
    #[default]
    Never,
    /// At this time, or when its tier or its settings differ.
    Clean(Instant, Option<Tier>, Arc<TopicConfig>),
    Failed(Instant),
}

impl Checked {
    pub fn is_due(&self, led: &Led) -> bool {
        let manifest = led.tier.and_then(|it| it.manifest);
        let is_outdated = || match self {
            Checked::Never => true,
            Checked::Clean(until, tier, config) => {
                *until <= Instant::now() || (tier, config) != (&led.tier, &led.config)
            }
            Checked::Failed(until) => *until <= Instant::now(),
        };
        manifest.is_some_and(|it| it.is_inherited || led.config.cleanup.compact) && is_outdated()
    }
}

struct Pass {
    /// Without one, inherited segments are copied.
    cleaner: Option<Arc<Mutex<Cleaner>>>,
    is_learning: bool,
    next: Offset,
    end: Offset,
    began: TimestampMs,
}

impl Round<'_> {
    pub(super) async fn rewrite(&self) -> Checked {
        let (began, id) = (Instant::now(), Some(self.replica.id));
        let Err(error) = self.run_pass().await else {
            self.tiering.resolve(Activity::Rewrite, id);
            return Checked::Clean(
                Instant::now() + self.interval(),
                self.led.tier,
                Arc::clone(&self.led.config),
            );
        };
        if error.code == outdated().code {
            return Checked::Never;
        }
        self.tiering.report(Activity::Rewrite, id, &error);
        Checked::Failed(Instant::now() + ATTEMPTS * RETRY_BACKOFF + began.elapsed())
    }

    /// Between looks at a partition without uploads, and between passes for its tombstones.
    fn interval(&self) -> Duration {
        let lag_max = Duration::from_millis(self.led.config.max_compaction_lag_ms.unsigned_abs());
        lag_max.min(
            self.tiering
                .image
                .current()
                .cluster_config()
                .upload_interval,
        )
    }

    /// The current state, while the topic's settings are those of the pass.
    async fn state(&self) -> Result<(Tier, Arc<Manifest>), ApiError> {
        let (tier, id) = (self.tier()?, self.replica.id);
        let config = self
            .tiering
            .image
            .current()
            .topic(id.topic)
            .map(|it| Arc::clone(&it.config));
        if config.as_ref() != Some(&self.led.config) || tier.manifest.is_none() || !self.may_write()
        {
            return Err(outdated());
        }
        Ok((tier, self.tiering.bucket.manifest(id, tier.manifest).await?))
    }

    async fn run_pass(&self) -> Result<(), ApiError> {
        let (Some(mut pass), mut failures) = (self.plan_pass().await?, 0) else {
            return Ok(());
        };
        while pass.is_learning || pass.next < pass.end {
            let before = pass
                .cleaner
                .as_ref()
                .map(|it| it.lock().in_transaction.clone());
            let from = pass.next;
            let step = match pass.cleaner.clone().filter(|_| pass.is_learning) {
                Some(cleaner) => self.learn_keys(&mut pass, &cleaner).await,
                None => self.replace_some(&mut pass).await,
            };
            failures = if pass.next == from { failures + 1 } else { 0 };
            match step {
                Ok(()) => continue,
                Err(error) if failures >= ATTEMPTS || error.code == outdated().code => {
                    return Err(error);
                }
                Err(_) => sleep(RETRY_BACKOFF).await,
            }
            if let Some((cleaner, before)) = pass.cleaner.as_ref().zip(before) {
                cleaner.lock().in_transaction = before;
            }
        }
        let (partition, to) = (self.replica.id, pass.end);
        match pass.cleaner {
            Some(_) => tracing::info!(%partition, %to, "compacted the objects"),
            None => tracing::info!(%partition, "copied the inherited objects"),
        }
        Ok(())
    }

    async fn plan_pass(&self) -> Result<Option<Pass>, ApiError> {
        let ((tier, manifest), now) = (self.state().await?, self.tiering.clock.wall());
        let copy = Pass {
            cleaner: None,
            is_learning: false,
            next: tier.start,
            end: tier.end,
            began: now,
        };
        let (config, last) = (&self.led.config, manifest.last_pass);
        let is_inherited = tier.manifest.is_some_and(|it| it.is_inherited);
        if is_inherited || !config.cleanup.compact {
            return Ok(is_inherited.then_some(copy));
        }
        let from = last.map_or(tier.start, |it| it.compacted_to.max(tier.start));
        let mut dirty = Dirty::new(from);
        let mut segments = self
            .tiering
            .bucket
            .segments(self.replica.id, &manifest, |it| it.end > from);
        while segments
            .try_next()
            .await?
            .is_some_and(|it| dirty.add(&it, config, now))
        {}
        let local_start = self.led.bounds.local_start;
        if !dirty.is_due(config)
            && !last.is_some_and(|it| it.has_expiring(config, local_start, now, self.interval()))
        {
            return Ok(None);
        }
        let (end, memory) = (
            dirty.offsets.end,
            self.tiering.compaction_memory_bytes / REWRITES_MAX,
        );
        let mut cleaner = Cleaner::new(
            tier.start,
            dirty.offsets,
            memory,
            now,
            config.delete_retention_ms,
        );
        cleaner.producers.keeps_tombstones_from = Some(local_start);
        Ok(Some(Pass {
            cleaner: Some(Arc::new(Mutex::new(cleaner))),
            is_learning: true,
            next: from,
            end,
            ..copy
        }))
    }

    fn chunks(&self, segment: Entry) -> BoxStream<'_, Result<Chunk, ApiError>> {
        let (bucket, id) = (&self.tiering.bucket, self.replica.id);
        let download = move |chunk| async move { bucket.chunk(id, segment.id, &chunk).await };
        let index = futures::stream::once(bucket.index(id, segment));
        let chunks = index.map_ok(move |it| {
            futures::stream::iter(it.chunks.clone())
                .map(download)
                .buffered(DOWNLOADS_AT_ONCE)
        });
        chunks.try_flatten().boxed()
    }

    /// Reads the next dirty segment.
    async fn learn_keys(
        &self,
        pass: &mut Pass,
        cleaner: &Arc<Mutex<Cleaner>>,
    ) -> Result<(), ApiError> {
        let (tier, manifest) = self.state().await?;
        let offsets = pass.next.max(tier.start)..pass.end;
        let mut segments = self
            .tiering
            .bucket
            .segments(self.replica.id, &manifest, |it| it.overlaps(&offsets));
        if let Some(segment) = segments.try_next().await?.filter(|_| !offsets.is_empty()) {
            let (mut chunks, mut has_room) = (self.chunks(segment), true);
            while has_room && let Some(chunk) = chunks.try_next().await? {
                let cleaner = Arc::clone(cleaner);
                has_room = read_blocking(move || learn(&mut cleaner.lock(), &chunk)).await?;
            }
            if has_room {
                pass.next = segment.end;
                return Ok(());
            }
        }
        (pass.is_learning, pass.next, pass.end) = (false, tier.start, cleaner.lock().known_to);
        Ok(())
    }

    /// Rewrites segments for a while, and commits them.
    async fn replace_some(&self, pass: &mut Pass) -> Result<(), ApiError> {
        let _turn = self.writing.lock().await;
        let (tier, manifest) = self.state().await?;
        let (offsets, began) = (pass.next.max(tier.start)..pass.end, Instant::now());
        let mut segments = self
            .tiering
            .bucket
            .segments(self.replica.id, &manifest, |it| it.overlaps(&offsets));
        let (mut next, mut new) = (segments.try_next().await?, Vec::new());
        while let Some(first) = next.filter(|_| new.is_empty() || began.elapsed() < COMMIT_INTERVAL)
        {
            let (mut group, size) = (vec![first], self.led.plan.object_bytes);
            loop {
                next = segments.try_next().await?;
                match next.filter(|it| pass.cleaner.is_some() && can_merge(&group, it, size)) {
                    Some(segment) => group.push(segment),
                    None => break,
                }
            }
            new.push(self.merge(&tier, pass, &group).await?);
        }
        if next.is_none() || new.iter().any(|it| it.id.version == tier.version) {
            self.commit_replaced(&tier, &manifest, &new, next.is_none().then_some(pass))
                .await?;
        }
        pass.next = next.map_or(pass.end, |it| it.base);
        Ok(())
    }

    /// Uploads what remains of neighbouring segments. One that is as it should be stays.
    async fn merge(&self, tier: &Tier, pass: &Pass, group: &[Entry]) -> Result<Entry, ApiError> {
        let first = group[0];
        let mut is_changed = group.len() > 1 || first.id.cluster != self.tiering.bucket.cluster();
        if !is_changed && pass.cleaner.is_none() {
            return Ok(first);
        }
        let dated = group.iter().map(|it| it.dated).fold(first.dated, Ord::max);
        let builder = self.new_segment(tier, first.base, dated);
        let mut rewriter = Rewriter::new(builder, chunk_bytes(self.led.plan.object_bytes));
        for segment in group {
            let mut chunks = self.chunks(*segment);
            while let Some(chunk) = chunks.try_next().await? {
                let cleaner = pass.cleaner.clone();
                let clean = move || {
                    let mut cleaner = cleaner.as_ref().map(|it| it.lock());
                    (
                        clean(cleaner.as_deref_mut(), &chunk, &mut rewriter) || is_changed,
                        rewriter,
                    )
                };
                (is_changed, rewriter) = read_blocking(clean).await?;
            }
        }
        if !is_changed {
            return Ok(first);
        }
        let (segment, parts) = rewriter.finish().finish();
        self.tiering
            .put_segment(self.replica.id, segment.entry, parts)
            .await?;
        Ok(segment.entry)
    }

    async fn commit_replaced(
        &self,
        tier: &Tier,
        manifest: &Manifest,
        new: &[Entry],
        completed: Option<&Pass>,
    ) -> Result<(), ApiError> {
        let (bucket, id, mut manifest) = (&self.tiering.bucket, self.replica.id, manifest.clone());
        if let Some((first, last)) = new.first().zip(new.last()) {
            let (offsets, mut listed) = (first.base..last.end, Vec::new());
            for page in &manifest.pages {
                if page.overlaps(&offsets) {
                    listed.extend(bucket.page(id, *page).await?);
                }
            }
            for (page, bytes) in manifest.replace(&offsets, listed, new, || self.new_id(tier)) {
                bucket.put((id, Kind::Page, page), vec![bytes]).await?;
            }
        }
        let last_pass = completed.and_then(|it| {
            Some(LastPass {
                compacted_to: it.end,
                began: it.began,
                first_expiring: it.cleaner.as_ref()?.lock().first_expiring,
            })
        });
        manifest.last_pass = last_pass.or(manifest.last_pass);
        let mut manifest = self.put_manifest(tier, manifest, tier.end).await?;
        manifest.compactions += u64::from(last_pass.is_some());
        manifest.is_inherited &= completed.is_none();
        self.state().await?;
        self.commit(tier.start, Some((manifest, tier.end))).await
    }
}

fn set_aborted(cleaner: &mut Cleaner, chunk: &Chunk) {
    let aborted = chunk
        .aborted
        .iter()
        .map(|it| ((it.producer, it.first), it.last));
    cleaner.producers.aborted = aborted.collect();
}

/// False once the table of keys is full.
fn learn(cleaner: &mut Cleaner, chunk: &Chunk) -> bool {
    set_aborted(cleaner, chunk);
    each_batch(&chunk.batches)
        .all(|(header, it)| cleaner.learn(&header, &chunk.batches.slice_ref(it)))
}

/// Returns whether a batch has changed.
fn clean(mut cleaner: Option<&mut Cleaner>, chunk: &Chunk, rewriter: &mut Rewriter) -> bool {
    cleaner.iter_mut().for_each(|it| set_aborted(it, chunk));
    let mut is_changed = false;
    for (header, batch) in each_batch(&chunk.batches) {
        let batch = chunk.batches.slice_ref(batch);
        let fate = cleaner.as_mut().map_or(Fate::Unchanged, |it| {
            it.fate(&header, &batch, false, &mut Compacted::default())
        });
        is_changed |= !matches!(fate, Fate::Unchanged) && !header.is_filler();
        match fate {
            Fate::Unchanged => rewriter.keep(&header, &batch, &chunk.aborted),
            Fate::Changed(batch) => rewriter.keep(&header, &batch, &chunk.aborted),
            Fate::Gone => rewriter.remove(&header),
        }
    }
    is_changed
}
