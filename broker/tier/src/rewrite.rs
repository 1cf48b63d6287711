//! Passes the batches of uploaded segments through the cleaner: to learn their keys, and to make
//! new objects of the batches that remain.

use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_core::tier::{
    Chunk, CleanerSetup, CleanerState, Entry, Rewriter, SegmentBuilder, SegmentMerge, TierEvent,
    chunk_bytes, partition_changed,
};
use ottla_log::{Cleaner, Compacted, Fate};
use ottla_model::Offset;
use ottla_model::batch::each_batch;
use ottla_model::error::ApiError;
use parking_lot::Mutex;

use super::runner::TierRunner;

/// Each rewrite has a table of keys and an object in memory.
pub const REWRITES_MAX: usize = 2;
const DOWNLOADS_AT_ONCE: usize = 4;

impl TierRunner {
    pub(super) fn create_cleaner(&mut self, setup: CleanerSetup) {
        let mut cleaner = Cleaner::new(
            setup.log_start,
            setup.dirty,
            self.tiering.compaction_memory_bytes / REWRITES_MAX,
            setup.now,
            setup.delete_retention_ms,
        );
        cleaner.producers.keeps_tombstones_from = Some(setup.keeps_tombstones_from);
        self.cleaner = Some(Arc::new(Mutex::new(cleaner)));
    }

    pub(super) async fn learn_keys(&self, segment: Entry) -> Result<TierEvent, ApiError> {
        let cleaner = self.cleaner.as_ref().expect("a pass of compaction");
        let (mut chunks, mut has_room) = (self.chunks(segment), true);
        while has_room && let Some(chunk) = chunks.try_next().await? {
            let cleaner = Arc::clone(cleaner);
            has_room = read_blocking(move || learn(&mut cleaner.lock(), &chunk)).await?;
        }
        Ok(TierEvent::KeysLearned {
            is_table_full: !has_room,
            known_to: cleaner.lock().known_to,
        })
    }

    pub(super) async fn merge_segments(&self, merge: SegmentMerge) -> Result<TierEvent, ApiError> {
        if let Some((cleaner, state)) = self.cleaner.as_ref().zip(merge.cleaner) {
            let remembered = self.remembered_batches()?;
            let mut cleaner = cleaner.lock();
            cleaner.producers.remembered = remembered;
            cleaner.in_transaction = state.in_transaction;
            cleaner.first_expiring = state.first_expiring;
        }
        let mut builder = SegmentBuilder::new(merge.id, merge.base, merge.dated);
        builder.set_uploader(self.snapshot().log.leader_epoch);
        let object_bytes = self.snapshot().log.plan.object_bytes;
        let mut rewriter = Rewriter::new(builder, chunk_bytes(object_bytes));
        let mut is_changed = merge.must_upload;
        for segment in merge.group {
            let mut chunks = self.chunks(segment);
            while let Some(chunk) = chunks.try_next().await? {
                let cleaner = self.cleaner.clone();
                let clean_chunk = move || {
                    let mut cleaner = cleaner.as_ref().map(|cleaner| cleaner.lock());
                    let has_changed = clean(cleaner.as_deref_mut(), &chunk, &mut rewriter);
                    (is_changed || has_changed, rewriter)
                };
                (is_changed, rewriter) = read_blocking(clean_chunk).await?;
            }
        }
        let mut uploaded = None;
        if is_changed {
            let (segment, parts) = rewriter.finish().finish();
            self.put_replacement(segment.entry, parts).await?;
            uploaded = Some(segment.entry);
        }
        let cleaner = self
            .cleaner
            .as_ref()
            .map(|cleaner| state_of(&cleaner.lock()));
        Ok(TierEvent::SegmentsMerged { uploaded, cleaner })
    }

    /// The last offsets of the producers' latest batches. Their headers stay, because the producers
    /// of a lost manifest are rebuilt from them.
    fn remembered_batches(&self) -> Result<Vec<Offset>, ApiError> {
        let producers = self
            .replica
            .with_core(|core| core.producers_below(Offset(i64::MAX)));
        Ok(producers.ok_or_else(partition_changed)?.last_offsets())
    }

    pub(super) fn chunks(&self, segment: Entry) -> BoxStream<'_, Result<Chunk, ApiError>> {
        let (bucket, id) = (&self.tiering.bucket, self.replica.id);
        let download = move |chunk| async move { bucket.chunk(id, segment.id, &chunk).await };
        let index = futures::stream::once(bucket.index(id, segment));
        let chunks = index.map_ok(move |index| {
            futures::stream::iter(index.chunks.clone())
                .map(download)
                .buffered(DOWNLOADS_AT_ONCE)
        });
        chunks.try_flatten().boxed()
    }
}

fn state_of(cleaner: &Cleaner) -> CleanerState {
    CleanerState {
        in_transaction: cleaner.in_transaction.clone(),
        first_expiring: cleaner.first_expiring,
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
