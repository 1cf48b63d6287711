//! Uploads segments, then a manifest that lists them, and has the controllers commit that.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, Bytes};
use ottla_broker_core::tier::{
    Cut, Entry, Kind, Manifest, Segment, SegmentBuilder, chunk_bytes, encode, seal,
};
use ottla_broker_replicas::replica::end_of;
use ottla_model::batch::{BatchHeader, empty_batches};
use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, ObjectId, Tier};
use ottla_model::{LeaderEpoch, Offset, TimestampMs, TopicIdPartition};
use ottla_shell::env;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::pace::Pace;
use super::round::Round;
use super::{Tiering, outdated, storage_error};

/// A round begins no further object after this time, so that disks are freed steadily.
pub const COMMIT_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct Uploads {
    /// With their number. Another number replaces them.
    slots: Mutex<Option<(usize, Arc<Semaphore>)>>,
    pace: Pace,
}

impl Uploads {
    async fn slot(&self, count: usize) -> Option<OwnedSemaphorePermit> {
        let slots = {
            let mut slots = self.slots.lock();
            slots.take_if(|it| it.0 != count);
            let slots = slots.get_or_insert_with(|| (count, Arc::new(Semaphore::new(count))));
            Arc::clone(&slots.1)
        };
        slots.acquire_owned().await.ok()
    }
}

impl Tiering {
    pub(super) async fn put_segment(
        &self,
        id: TopicIdPartition,
        entry: Entry,
        parts: Vec<Bytes>,
    ) -> Result<(), ApiError> {
        let rate = || self.image.current().cluster_config().upload_rate;
        self.uploads.pace.admit(entry.bytes, rate).await;
        self.bucket.put((id, Kind::Segment, entry.id), parts).await
    }
}

impl Round<'_> {
    pub(super) fn may_write(&self) -> bool {
        self.tiering.is_shared.load(Ordering::Relaxed)
    }

    pub(super) fn new_id(&self, tier: &Tier) -> ObjectId {
        ObjectId {
            cluster: self.tiering.bucket.cluster(),
            version: tier.version,
            nonce: env::random(),
        }
    }

    pub(super) fn new_segment(
        &self,
        tier: &Tier,
        base: Offset,
        dated: TimestampMs,
    ) -> SegmentBuilder {
        SegmentBuilder::new(self.new_id(tier), base, dated)
    }

    /// `stored` are segments that wait for their commit. They are not uploaded again if that fails.
    pub(super) async fn upload(&self, stored: &mut Vec<Segment>) -> Result<(), ApiError> {
        if !self.may_write() {
            stored.clear();
            return Ok(());
        }
        let tier = self.tier()?;
        stored.retain(|it| it.entry.id.version == tier.version);
        let mut result = Ok(());
        if stored.is_empty() {
            result = self.put_segments(&tier, None, stored).await;
        }
        if let Some(upload) = self.extend_manifest(&tier, stored).await? {
            // What left the disks before the first upload was deleted.
            let start = tier
                .manifest
                .map_or(self.led.bounds.local_start, |_| tier.start);
            self.commit(start, Some(upload)).await?;
            stored.clear();
        }
        result
    }

    /// Adds to `stored` those before the first failure. With a cut, they are its tail.
    pub(super) async fn put_segments(
        &self,
        tier: &Tier,
        cut: Option<&Cut>,
        stored: &mut Vec<Segment>,
    ) -> Result<(), ApiError> {
        let (mut puts, mut done) = (JoinSet::new(), Vec::new());
        let first = stored.last().map_or(tier.end, |it| it.entry.end);
        let (mut from, mut result, began) = (first, Ok(()), Instant::now());
        let next_object = |from| match cut {
            Some(cut) => (from < cut.end).then_some(cut.end),
            None => self.led.plan.next_object(from),
        };
        while let Some(limit) = next_object(from) {
            let slots = self
                .tiering
                .image
                .current()
                .cluster_config()
                .uploads_at_once;
            let slot = self.tiering.uploads.slot(slots).await;
            done.extend(std::iter::from_fn(|| puts.try_join_next()).flatten());
            let is_late = from > first && began.elapsed() > COMMIT_INTERVAL;
            if is_late || done.iter().any(Result::is_err) {
                break;
            }
            let (segment, parts) = match self.read_segment(tier, cut, from, limit).await {
                Ok(read) => read,
                Err(error) => {
                    result = Err(error);
                    break;
                }
            };
            from = segment.entry.end;
            let (tiering, id) = (Arc::clone(self.tiering), self.replica.id);
            puts.spawn(async move {
                let put = tiering.put_segment(id, segment.entry, parts).await;
                drop(slot);
                put.map(|()| segment)
            });
        }
        done.extend(puts.join_all().await);
        stored.extend(done.iter().flatten());
        stored.sort_by_key(|it| it.entry.base);
        let ends = std::iter::once(tier.end).chain(stored.iter().map(|it| it.entry.end));
        let continuing = stored
            .iter()
            .zip(ends)
            .take_while(|(it, end)| it.entry.base == *end);
        stored.truncate(continuing.count());
        done.into_iter().find_map(Result::err).map_or(result, Err)
    }

    async fn read_segment(
        &self,
        tier: &Tier,
        cut: Option<&Cut>,
        base: Offset,
        limit: Offset,
    ) -> Result<(Segment, Vec<Bytes>), ApiError> {
        let (replica, bounds) = (self.replica, &self.led.bounds);
        let mut builder = self.new_segment(tier, base, self.tiering.clock.wall());
        if base < bounds.local_start {
            // A replica deleted them before it knew that the topic is tiered.
            tracing::warn!(partition = %replica.id, from = %base, to = %bounds.local_start,
                "records were deleted before their upload");
            let gap = empty_batches(base, bounds.local_start, LeaderEpoch(0));
            builder.push(vec![gap.into()], &[]);
        }
        let size = self.led.plan.object_bytes;
        let chunk_bytes = chunk_bytes(size);
        while builder.end() < limit && builder.bytes() + chunk_bytes <= size {
            let from = builder.end();
            let read = self
                .tiering
                .disk_reads
                .read(replica, from, limit, chunk_bytes)
                .await;
            let end = read.as_ref().ok().and_then(|it| end_of(it));
            let aborted = replica.with_core(|core| {
                let producers = core
                    .producers()
                    .filter(|_| core.is_read_valid(bounds, from))?;
                Some(producers.aborted_in(from, end.unwrap_or(from)))
            });
            let aborted = aborted.ok_or_else(outdated)?;
            let mut batches = read.map_err(|error| storage_error(error.message))?;
            match batches.first().and_then(|it| BatchHeader::decode(it)) {
                // Compaction has merged a gap with uploaded offsets.
                Some(first) if first.is_filler() && first.base_offset < from => {
                    batches[0].advance(first.size);
                    batches.insert(
                        0,
                        empty_batches(from, first.next_offset(), first.leader_epoch).into(),
                    );
                }
                Some(first) if first.base_offset <= from => {}
                first => {
                    let first = first.map_or(limit, |it| it.base_offset);
                    batches.insert(0, empty_batches(from, first, LeaderEpoch(0)).into());
                }
            }
            builder.push(batches, cut.map_or(&aborted, |it| &it.aborted));
        }
        Ok(builder.finish())
    }

    /// Uploads a manifest with further segments, if there are any. Returns it with its end.
    pub(super) async fn extend_manifest(
        &self,
        tier: &Tier,
        stored: &[Segment],
    ) -> Result<Option<(ManifestRef, Offset)>, ApiError> {
        let Some(last) = stored.last() else {
            return Ok(None);
        };
        let (bucket, partition) = (&self.tiering.bucket, self.replica.id);
        let mut manifest = Arc::unwrap_or_clone(bucket.manifest(partition, tier.manifest).await?);
        manifest.extend(tier.start, stored.iter().map(|it| it.entry));
        let page_id = self.new_id(tier);
        if let Some(page) = manifest.maybe_fill_page(page_id) {
            bucket
                .put((partition, Kind::Page, page_id), vec![page])
                .await?;
        }
        let mut new = self.put_manifest(tier, manifest, last.entry.end).await?;
        new.last_epoch = last.last_epoch;
        new.newest_batch = stored
            .iter()
            .map(|it| it.newest_batch)
            .fold(new.newest_batch, Ord::max);
        Ok(Some((new, last.entry.end)))
    }

    /// The result says of the batches what the tier's manifest does.
    pub(super) async fn put_manifest(
        &self,
        tier: &Tier,
        mut manifest: Manifest,
        end: Offset,
    ) -> Result<ManifestRef, ApiError> {
        let (bucket, id) = (&self.tiering.bucket, self.new_id(tier));
        let producers = self.replica.with_core(|core| core.producers_below(end));
        let producers = seal(id, producers.ok_or_else(outdated)?.encode());
        manifest.topic = self.led.topic.to_string();
        manifest.producers_bytes = producers.len() as u64;
        let section = encode(id, &manifest);
        let bytes = section.len() as u64;
        bucket
            .put(
                (self.replica.id, Kind::Manifest, id),
                vec![section, producers],
            )
            .await?;
        bucket.remember(id, bytes, Arc::new(manifest));
        let first = ManifestRef {
            id,
            bytes,
            last_epoch: LeaderEpoch::NONE,
            newest_batch: TimestampMs(i64::MIN),
            compactions: 0,
            is_inherited: false,
        };
        Ok(tier
            .manifest
            .map_or(first, |it| ManifestRef { id, bytes, ..it }))
    }
}
