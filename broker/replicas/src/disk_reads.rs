//! Reads for consumers of what memory does not hold: a few at a time, and with pauses while they
//! slow the journal's commits, for which producers wait.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_base::blocking::{read_blocking, read_failed};
use ottla_broker_base::traffic::records_in;
pub use ottla_log::FileBatches;
use ottla_log::{PartitionLog, ReadOutcome};
use ottla_model::batch::{BatchHeader, each_batch, empty_batches, find_record};
use ottla_model::error::ApiError;
use ottla_model::{Offset, TimestampMs};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use crate::replica::{Replica, end_of};

/// The most segments without records that one fetch reads of a partition.
const EMPTY_READS_MAX: usize = 64;

/// What consumers' reads from the disk have in common.
#[derive(Debug)]
pub struct DiskReads {
    slots: Semaphore,
    /// Before it none begins.
    next_at: Mutex<Option<Instant>>,
}

impl DiskReads {
    /// With at most so many reads at once.
    pub fn new(slots: usize) -> DiskReads {
        DiskReads {
            slots: Semaphore::new(slots),
            next_at: Mutex::new(None),
        }
    }

    /// Whole batches from a replica's log. No batch without records reaches beyond `limit`.
    pub async fn read(
        &self,
        replica: &Arc<Replica>,
        from: Offset,
        limit: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Bytes>, ApiError> {
        let mut batches = self.read_stored(replica, from, limit, max_bytes).await?;
        shorten_last_filler(&mut batches, from, limit);
        Ok(batches)
    }

    /// The batches as they are stored: from memory or the page cache at once, else from disk.
    async fn read_stored(
        &self,
        replica: &Arc<Replica>,
        from: Offset,
        limit: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Bytes>, ApiError> {
        let in_memory = replica.checked(replica.log().read(from, limit, max_bytes));
        match in_memory.map_err(|error| read_failed(&error))? {
            ReadOutcome::Cached(batches) => return Ok(batches),
            ReadOutcome::OnDisk => {}
        }
        if let Some(batches) = replica.log().read_page_cache(from, limit, max_bytes) {
            return Ok(vec![batches]);
        }
        let reader = Arc::clone(replica);
        let read = move || reader.checked(reader.log().read_blocking(from, limit, max_bytes));
        let read = self.run(&replica.log(), read).await?;
        read.map_err(|error| read_failed(&error))
    }

    /// Like [`DiskReads::read`], but continues in later segments while compaction has left only
    /// batches without records. Some clients do not advance past a response without records.
    pub async fn read_records(
        &self,
        replica: &Arc<Replica>,
        mut from: Offset,
        limit: Offset,
        mut max_bytes: usize,
    ) -> Result<Vec<Bytes>, ApiError> {
        let mut batches = Vec::new();
        for _ in 0..EMPTY_READS_MAX {
            let read = self.read(replica, from, limit, max_bytes).await?;
            let is_empty = read.iter().all(|it| records_in(it) == 0);
            max_bytes = max_bytes.saturating_sub(read.iter().map(Bytes::len).sum());
            let next = (is_empty && max_bytes > 0).then(|| end_of(&read));
            batches.extend(read);
            match next.flatten() {
                Some(next) => from = next,
                None => break,
            }
        }
        Ok(batches)
    }

    /// The first record below `limit` that is not older than `time`.
    pub async fn find(
        &self,
        replica: &Arc<Replica>,
        time: TimestampMs,
        limit: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, ApiError> {
        let reader = Arc::clone(replica);
        let find = move || reader.checked(reader.log().offset_for_timestamp(time, limit));
        let found = self.run(&replica.log(), find).await?;
        found.map_err(|error| read_failed(&error))
    }

    /// Like [`DiskReads::find`], but may find a transaction marker.
    pub async fn find_with_markers(
        &self,
        replica: &Arc<Replica>,
        time: TimestampMs,
        limit: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, ApiError> {
        let reader = Arc::clone(replica);
        let find = move || reader.checked(reader.log().offset_or_marker_for_timestamp(time, limit));
        let found = self.run(&replica.log(), find).await?;
        found.map_err(|error| read_failed(&error))
    }

    /// The first record between two offsets. It counts as read by nobody.
    pub async fn find_from(
        &self,
        replica: &Arc<Replica>,
        mut from: Offset,
        limit: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, ApiError> {
        while from < limit {
            let batches = self.read(replica, from, limit, 1).await?;
            let first = batches.into_iter().next();
            let Some((batch, header)) = first.and_then(|it| {
                let header = BatchHeader::decode(&it)?;
                Some((it, header))
            }) else {
                return Ok(None);
            };
            let next = header.next_offset();
            let found =
                read_blocking(move || find_record(&batch, from, TimestampMs(i64::MIN), false))
                    .await?;
            if found.is_some() {
                return Ok(found);
            }
            // Compaction has removed the records.
            from = next;
        }
        Ok(None)
    }

    /// The first of the records with the largest timestamp.
    pub async fn find_max_timestamp(
        &self,
        replica: &Arc<Replica>,
    ) -> Result<Option<(Offset, TimestampMs)>, ApiError> {
        let reader = Arc::clone(replica);
        let find = move || reader.checked(reader.log().max_timestamp());
        let found = self.run(&replica.log(), find).await?;
        found.map_err(|error| read_failed(&error))
    }

    /// Reads once there is a slot and the last pause is over.
    async fn run<T: Send + 'static>(
        &self,
        log: &Arc<PartitionLog>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        // Never closed.
        let _slot = self.slots.acquire().await;
        let next_at = *self.next_at.lock();
        if let Some(next_at) = next_at {
            sleep_until(next_at).await;
        }
        let log = Arc::clone(log);
        let timed = move || {
            let began = std::time::Instant::now();
            let read = read();
            (read, log.pause_after_read(began.elapsed()))
        };
        let (read, pause) = read_blocking(timed).await?;
        let next_at = (pause > Duration::ZERO).then(|| Instant::now() + pause);
        *self.next_at.lock() = next_at;
        Ok(read)
    }
}

/// Shortens a last batch without records that reaches beyond `limit`. Compaction merges such
/// batches, and a restart may set the high watermark back into the merged batch.
fn shorten_last_filler(batches: &mut Vec<Bytes>, from: Offset, limit: Offset) {
    if let Some(piece) = batches.last_mut()
        && let Some((last, _)) = each_batch(piece).last()
        && last.is_filler()
        && last.next_offset() > limit
    {
        piece.truncate(piece.len() - last.size);
        batches.pop_if(|it| it.is_empty());
        // The rest may take several batches, and none of them may lie below `from`.
        let base = last.base_offset.max(from);
        batches.push(empty_batches(base, limit, last.leader_epoch).into());
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::fixture::LoneBroker;

    #[tokio::test]
    async fn a_read_ends_at_a_limit_within_offsets_without_records() {
        let lone = LoneBroker::with_replicas_only();
        lone.write(1).await;
        let (replica, reads) = (lone.replica(), DiskReads::new(1));
        // A gap of this size has the longest batches.
        let end = 1 << 32;
        replica.log().skip_to(Offset(end)).expect("a filler");
        for (from, limit) in [(0, 4), (1, 2), (3, 9), (3_000_000, 5_000_000), (0, end)] {
            let read = reads.read_records(&replica, Offset(from), Offset(limit), 1 << 20);
            let batches = read.await.expect("batches");
            assert_eq!(end_of(&batches), Some(Offset(limit)), "from {from}");
            let first = BatchHeader::decode(&batches[0]).expect("a header");
            assert!((first.base_offset..first.next_offset()).contains(&Offset(from)));
            let records: u64 = batches.iter().map(records_in).sum();
            assert_eq!(records, u64::from(from == 0), "from {from}");
        }
    }

    #[tokio::test]
    async fn a_lookup_by_time_waits_for_a_slot() {
        let lone = LoneBroker::with_replicas_only();
        lone.write(1).await;
        let replica = lone.replica();
        let reads = DiskReads::new(2);
        let taken = reads.slots.acquire_many(2).await.expect("all slots");
        let find = reads.find(&replica, TimestampMs(0), Offset(1));
        tokio::pin!(find);
        assert!(find.as_mut().now_or_never().is_none());
        drop(taken);
        let found = find.await.expect("a record");
        assert_eq!(found.map(|(offset, _)| offset), Some(Offset(0)));
    }
}
