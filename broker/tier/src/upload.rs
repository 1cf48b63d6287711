//! Builds segments from the local log, and uploads segments and manifests.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use ottla_broker_core::tier::{
    Entry, Kind, Manifest, SegmentBuilder, SegmentSource, TierEvent, TierPermit, chunk_bytes,
    encode, partition_changed, seal,
};
use ottla_broker_replicas::replica::end_of;
use ottla_model::batch::{BatchHeader, empty_batches};
use ottla_model::error::ApiError;
use ottla_model::tier::ObjectId;
use ottla_model::{LeaderEpoch, Offset, TopicIdPartition};
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::inventory::Inspection;
use super::pace::Pace;
use super::runner::{LogSnapshot, TierRunner};
use super::{Tiering, storage_error};

#[derive(Default)]
pub struct Uploads {
    /// With their number. When that setting changes, new permits replace them.
    permits: Mutex<Option<(usize, Arc<Semaphore>)>>,
    pace: Pace,
}

impl Tiering {
    pub(super) fn upload_permits(&self) -> Arc<Semaphore> {
        let count = self.image.current().cluster_config().uploads_at_once;
        let mut permits = self.uploads.permits.lock();
        permits.take_if(|(known, _)| *known != count);
        let (_, semaphore) =
            permits.get_or_insert_with(|| (count, Arc::new(Semaphore::new(count))));
        Arc::clone(semaphore)
    }

    pub(super) async fn put_segment(
        &self,
        id: TopicIdPartition,
        entry: Entry,
        parts: Vec<Bytes>,
    ) -> Result<(), ApiError> {
        let rate = || self.image.current().broker_config(self.node).upload_rate;
        self.uploads.pace.admit(entry.bytes, rate).await;
        self.bucket.put((id, Kind::Segment, entry.id), parts).await
    }
}

impl TierRunner {
    pub(super) async fn read_segment(
        &mut self,
        source: SegmentSource,
    ) -> Result<TierEvent, ApiError> {
        let SegmentSource {
            id,
            base,
            limit,
            cut,
        } = source;
        let (replica, LogSnapshot { log, bounds }) = (&self.replica, self.snapshot());
        let mut builder = SegmentBuilder::new(id, base, self.tiering.clock.wall());
        if cut.is_none() {
            builder.set_uploader(log.leader_epoch);
        }
        if base < bounds.local_start {
            // A replica deleted them before it knew that the topic is tiered.
            tracing::warn!(partition = %replica.id, from = %base, to = %bounds.local_start,
                "records were deleted before their upload");
            let gap = empty_batches(base, bounds.local_start, LeaderEpoch(0));
            builder.push(vec![gap.into()], &[]);
        }
        let size = log.plan.object_bytes;
        let chunk_bytes = chunk_bytes(size);
        while builder.end() < limit && builder.bytes() + chunk_bytes <= size {
            let from = builder.end();
            let read = self
                .tiering
                .disk_reads
                .read(replica, from, limit, chunk_bytes)
                .await;
            let end = read.as_ref().ok().and_then(|batches| end_of(batches));
            let aborted = replica.with_core(|core| {
                let producers = core
                    .producers()
                    .filter(|_| core.is_read_valid(bounds, from))?;
                Some(producers.aborted_in(from, end.unwrap_or(from)))
            });
            let aborted = aborted.ok_or_else(partition_changed)?;
            let mut batches = read.map_err(|error| storage_error(error.message))?;
            match batches.first().and_then(|batch| BatchHeader::decode(batch)) {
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
                    let first = first.map_or(limit, |header| header.base_offset);
                    batches.insert(0, empty_batches(from, first, LeaderEpoch(0)).into());
                }
            }
            batches.retain(|part| !part.is_empty());
            builder.push(batches, cut.as_ref().map_or(&aborted, |cut| &cut.aborted));
        }
        let (segment, parts) = builder.finish();
        self.segment = Some((segment.entry, parts));
        Ok(TierEvent::SegmentRead(segment))
    }

    pub(super) async fn rebuild_segment(
        &mut self,
        source: SegmentSource,
    ) -> Result<TierEvent, ApiError> {
        // Never closed.
        let _permit = self.tiering.upload_permits().acquire_owned().await;
        let limit = source.limit;
        self.read_segment(source).await?;
        let (entry, parts) = self.segment.take().expect("a segment that was just read");
        if entry.end > limit {
            return Err(storage_error(format!(
                "the disk has other batches than the store at offset {limit}"
            )));
        }
        self.put_replacement(entry, parts).await?;
        Ok(TierEvent::SegmentsMerged {
            uploaded: Some(entry),
            cleaner: None,
        })
    }

    /// Uploads a segment that replaces committed objects, and reads it back. Local retention may
    /// have verified those objects, and may delete the disk's records at any time.
    pub(super) async fn put_replacement(
        &self,
        entry: Entry,
        parts: Vec<Bytes>,
    ) -> Result<(), ApiError> {
        self.tiering
            .put_segment(self.replica.id, entry, parts)
            .await?;
        let mut inspection = Inspection::new(&self.tiering, self.replica.id);
        inspection.verify_checksums(vec![entry]).await?;
        match inspection.found.faults.pop() {
            Some(fault) => Err(storage_error(fault.description)),
            None => Ok(()),
        }
    }

    pub(super) fn start_upload(&mut self) {
        let (entry, parts) = self.segment.take().expect("a segment that was just read");
        let permit = self.permits.remove(&TierPermit::SegmentUpload);
        let (tiering, partition) = (Arc::clone(&self.tiering), self.replica.id);
        let upload = async move {
            let result = tiering.put_segment(partition, entry, parts).await;
            drop(permit);
            TierEvent::SegmentUploaded {
                id: entry.id,
                result,
            }
        };
        Task::finite("tiering-upload", upload).start_in(&mut self.uploads);
    }

    pub(super) async fn upload_manifest(
        &self,
        id: ObjectId,
        manifest: &Manifest,
        end: Offset,
    ) -> Result<TierEvent, ApiError> {
        let producers = self.replica.with_core(|core| core.producers_below(end));
        let producers = seal(id, producers.ok_or_else(partition_changed)?.encode());
        let manifest = Manifest {
            producers_bytes: producers.len() as u64,
            ..manifest.clone()
        };
        let (bucket, section) = (&self.tiering.bucket, encode(id, &manifest));
        let (object, bytes) = ((self.replica.id, Kind::Manifest, id), section.len() as u64);
        bucket.put(object, vec![section, producers]).await?;
        bucket.remember(id, bytes, Arc::new(manifest));
        Ok(TierEvent::ManifestUploaded { id, bytes })
    }
}
