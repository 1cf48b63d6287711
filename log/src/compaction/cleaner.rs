//! Decides which records a pass of compaction keeps, wherever they are stored. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use ottla_model::batch::{BatchHeader, RecordView, UnpackedBatch};
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use ottla_model::{LeaderEpoch, Offset, ProducerId, TimestampMs};

use super::Compacted;
use super::key_table::KeyTable;

/// What the caller knows of the log's producers, and of its other replicas.
#[derive(Debug, Clone, Default)]
pub struct KnownProducers {
    /// The last offsets of the batches that must stay because of their producers, ascending.
    pub remembered: Vec<Offset>,
    /// The aborted transactions: producer and first record, with the marker. Those of one producer
    /// do not overlap.
    pub aborted: BTreeMap<(ProducerId, Offset), Offset>,
    /// The other replicas have compacted their logs below this offset. `None` if there are none.
    pub others_compacted_to: Option<Offset>,
    /// Tombstones and markers stay from this offset on: another tier or a coordinator may have
    /// their records.
    pub keeps_tombstones_from: Option<Offset>,
}

impl KnownProducers {
    fn is_aborted(&self, header: &BatchHeader) -> bool {
        if !header.attributes.is_transactional() || header.attributes.is_control() {
            return false;
        }
        let (producer, at) = (header.producer_id, header.base_offset);
        let before = self.aborted.range(..=(producer, at)).next_back();
        before.is_some_and(|((of, _), marker)| *of == producer && at < *marker)
    }
}

/// What happens to a batch.
#[derive(Debug)]
pub enum Fate {
    Unchanged,
    /// It loses some of its records, or gets a delete horizon.
    Changed(Vec<u8>),
    Gone,
}

/// One pass. It learns the keys of the dirty batches, and then sees all batches in order.
#[derive(Debug)]
pub struct Cleaner {
    log_start: Offset,
    dirty_from: Offset,
    keys: KeyTable,
    /// The last offsets of keys are known up to this offset.
    pub known_to: Offset,
    now: TimestampMs,
    delete_retention_ms: i64,
    /// The first offset of each leader epoch, ascending.
    pub(super) epochs: Vec<(LeaderEpoch, Offset)>,
    pub producers: KnownProducers,
    /// The producers of whose transaction, up to here, a record stays.
    pub in_transaction: BTreeSet<ProducerId>,
    /// The end of the first batch with a tombstone or a marker that a later pass may remove.
    pub first_expiring: Option<Offset>,
}

impl Cleaner {
    pub fn new(
        log_start: Offset,
        dirty: Range<Offset>,
        memory_bytes: usize,
        now: TimestampMs,
        delete_retention_ms: i64,
    ) -> Cleaner {
        let span = dirty.end.0.saturating_sub(dirty.start.0);
        Cleaner {
            log_start,
            dirty_from: dirty.start,
            keys: KeyTable::new(memory_bytes, usize::try_from(span).unwrap_or(0)),
            known_to: dirty.start,
            now,
            delete_retention_ms,
            epochs: Vec::new(),
            producers: KnownProducers::default(),
            in_transaction: BTreeSet::new(),
            first_expiring: None,
        }
    }

    /// Collects the keys of the next dirty batch. False once the table of keys is full.
    pub fn learn(&mut self, header: &BatchHeader, batch: &Bytes) -> bool {
        let counts = header.next_offset() > self.dirty_from && !self.producers.is_aborted(header);
        let full_at = counts.then(|| learn_batch(&mut self.keys, header, batch, self.dirty_from));
        self.known_to = self
            .known_to
            .max(full_at.flatten().unwrap_or(header.next_offset()));
        full_at.flatten().is_none()
    }

    /// Whether the tombstones and markers below `end` may get a delete horizon, and go after it.
    fn may_expire(&self, end: Offset) -> bool {
        end <= self.known_to
            && self
                .producers
                .keeps_tombstones_from
                .is_none_or(|it| end <= it)
    }

    /// What happens to a batch. A batch that must stay loses its records at most.
    pub fn fate(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
        must_stay: bool,
        done: &mut Compacted,
    ) -> Fate {
        if header.attributes.is_control() {
            return self.fate_of_marker(header, batch, must_stay, done);
        }
        if header.is_filler() {
            return match self.begins_epoch(header) {
                true => Fate::Unchanged,
                false => Fate::Gone,
            };
        }
        let Ok(unpacked) = UnpackedBatch::open(batch, DECOMPRESSED_BYTES_MAX) else {
            done.unreadable_batches += 1;
            self.keep_transaction(header);
            return Fate::Unchanged;
        };
        let horizon = header.delete_horizon();
        let is_aborted = self.producers.is_aborted(header);
        let (mut kept, mut tombstones) = (0, 0);
        let counted = unpacked.for_each(&mut |record| {
            if !is_aborted && self.stays(record, horizon) {
                kept += 1;
                tombstones += i32::from(record.is_tombstone);
            }
        });
        if counted.is_err() {
            done.unreadable_batches += 1;
            self.keep_transaction(header);
            return Fate::Unchanged;
        }
        if tombstones > 0 {
            self.first_expiring.get_or_insert(header.next_offset());
        }
        let may_expire = self.may_expire(header.next_offset());
        let new_horizon = (tombstones > 0 && horizon.is_none() && may_expire)
            .then(|| TimestampMs(self.now.0.saturating_add(self.delete_retention_ms)));
        let must_stay = must_stay || self.begins_epoch(header) || self.is_remembered(header);
        if kept == 0 && !must_stay {
            return Fate::Gone;
        }
        if kept > 0 {
            self.keep_transaction(header);
        }
        if kept == header.record_count && new_horizon.is_none() {
            return Fate::Unchanged;
        }
        let keep = &mut |record: &RecordView<'_>| !is_aborted && self.stays(record, horizon);
        match unpacked.retain(new_horizon, keep) {
            Ok(bytes) => Fate::Changed(bytes),
            Err(_) => Fate::Unchanged,
        }
    }

    /// A batch stays, and if it is part of a transaction, so does the marker.
    fn keep_transaction(&mut self, header: &BatchHeader) {
        if header.attributes.is_transactional() {
            self.in_transaction.insert(header.producer_id);
        }
    }

    /// What happens to a marker: it stays with the records of its transaction. Afterwards consumers
    /// have a while to read it, because they may have begun before the records went.
    fn fate_of_marker(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
        must_stay: bool,
        done: &mut Compacted,
    ) -> Fate {
        let has_records = self.in_transaction.remove(&header.producer_id);
        if has_records || header.ends().is_none() {
            return Fate::Unchanged;
        }
        let must_stay = must_stay || self.begins_epoch(header) || self.is_remembered(header);
        // Any record that earlier passes saw may have replaced those of the transaction.
        let is_obsolete = self.is_compacted_everywhere(header.next_offset().max(self.dirty_from));
        let fate = match header.delete_horizon() {
            _ if !self.may_expire(header.next_offset()) => Fate::Unchanged,
            None => {
                let horizon = self.now.0.saturating_add(self.delete_retention_ms);
                let unpacked = UnpackedBatch::open(batch, DECOMPRESSED_BYTES_MAX).ok();
                let marked = unpacked
                    .and_then(|it| it.retain(Some(TimestampMs(horizon)), &mut |_| true).ok());
                marked.map_or(Fate::Unchanged, Fate::Changed)
            }
            Some(horizon) if horizon <= self.now && is_obsolete && !must_stay => {
                done.markers.push(header.base_offset);
                return Fate::Gone;
            }
            Some(_) => Fate::Unchanged,
        };
        self.first_expiring.get_or_insert(header.next_offset());
        fate
    }

    /// Whether a record stays, in a batch with this delete horizon.
    fn stays(&self, record: &RecordView<'_>, horizon: Option<TimestampMs>) -> bool {
        if record.offset < self.log_start {
            return false;
        }
        if record.offset >= self.known_to {
            return true;
        }
        let Some(key) = record.key else {
            return false;
        };
        if self.keys.last(key).is_some_and(|last| last > record.offset) {
            return false;
        }
        !record.is_tombstone
            || horizon.is_none_or(|horizon| self.now < horizon)
            || !self.is_compacted_everywhere(record.offset.next())
            || !self.may_expire(record.offset.next())
    }

    /// Whether all replicas, this one included, had compacted their logs up to `end` before this
    /// pass.
    fn is_compacted_everywhere(&self, end: Offset) -> bool {
        let others = self.producers.others_compacted_to;
        end <= self.dirty_from && others.is_none_or(|others| end <= others)
    }

    fn begins_epoch(&self, header: &BatchHeader) -> bool {
        let starts = self
            .epochs
            .binary_search_by_key(&header.base_offset, |it| it.1);
        starts.is_ok()
    }

    /// The epoch of a batch at this offset; for an offset below the log start, the first known
    /// epoch.
    pub(super) fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let behind = self.epochs.partition_point(|(_, start)| *start <= offset);
        let epoch = self.epochs.get(behind.saturating_sub(1));
        epoch.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    /// Whether the batch is one of a producer's last, which must stay.
    fn is_remembered(&self, header: &BatchHeader) -> bool {
        let last: Offset = header.last_offset();
        header.is_idempotent() && self.producers.remembered.binary_search(&last).is_ok()
    }
}

/// Collects a batch's keys. Returns the offset of the first record for which the table had no room.
fn learn_batch(
    keys: &mut KeyTable,
    header: &BatchHeader,
    batch: &Bytes,
    from: Offset,
) -> Option<Offset> {
    if header.attributes.is_control() {
        return None;
    }
    // A batch that cannot be read stays, and so do the older records of its keys.
    let unpacked = UnpackedBatch::open(batch, DECOMPRESSED_BYTES_MAX).ok()?;
    unpacked.for_each(&mut |_| {}).ok()?;
    let mut full_at = None;
    let walked = unpacked.for_each(&mut |record| {
        if let (None, Some(key)) = (full_at, record.key)
            && record.offset >= from
            && !keys.put(key, record.offset)
        {
            full_at = Some(record.offset);
        }
    });
    debug_assert!(walked.is_ok(), "the batch was walked before");
    full_at
}
