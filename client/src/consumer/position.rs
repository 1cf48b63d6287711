//! The reading state of one partition: the application's position, the next fetch, and the batches
//! in between. Batches are verified when their records are returned. Knows neither brokers nor
//! streams.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_model::Backoff;
use ottla_model::batch::{
    BatchHeader, Record, StoredBatchError, UnpackableBatch, next_batch, read_stored_batch,
};
use ottla_model::{Instant, LeaderEpoch, Offset, PartitionIndex};

use super::ConsumedRecord;
use crate::admin::OffsetSpec;
use crate::error::ConsumeError;

/// The maximum decompressed size of a batch.
const UNPACKED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The start of an assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Start {
    pub at: Offset,
    /// Whether the application named this offset, so that it is an error if the log does not have
    /// it.
    pub is_named: bool,
}

#[derive(Debug)]
pub(super) struct Position {
    topic: Arc<str>,
    partition: PartitionIndex,
    /// The next record to return.
    next: Offset,
    /// The next record to fetch.
    fetch_next: Offset,
    batches: VecDeque<Bytes>,
    records: VecDeque<Record>,
    /// The value of `next` once all `records` are returned.
    behind_records: Offset,
    buffered_bytes: usize,
    /// Increases when the position is set, to identify responses to earlier fetches.
    generation: u64,
    in_flight: bool,
    high_watermark: Option<Offset>,
    backoff: Backoff,
    retry: Option<(Instant, LeaderEpoch)>,
    failure: Option<ConsumeError>,
    reset: Option<OffsetSpec>,
    /// Since when fetches have been failing, and the last reason.
    trouble: Option<(Instant, String)>,
    /// Whether the application named the offset; see [`Start`].
    is_named: bool,
    /// How many records were removed before they were read, since the last
    /// [`Position::take_missed`].
    missed: u64,
    /// Where reading continued after the last of them.
    resumed_at: Offset,
    /// Whether the application has paused the partition: nothing is fetched or returned.
    is_paused: bool,
}

impl Position {
    pub(super) fn new(
        topic: Arc<str>,
        partition: PartitionIndex,
        start: Start,
        backoff: Backoff,
    ) -> Position {
        let Start { at, is_named } = start;
        Position {
            topic,
            partition,
            next: at,
            fetch_next: at,
            batches: VecDeque::new(),
            records: VecDeque::new(),
            behind_records: at,
            buffered_bytes: 0,
            generation: 0,
            in_flight: false,
            high_watermark: None,
            backoff,
            retry: None,
            failure: None,
            reset: None,
            trouble: None,
            is_named,
            missed: 0,
            resumed_at: at,
            is_paused: false,
        }
    }

    /// Continues the generations of the position that this one replaces.
    pub(super) fn continue_generations(&mut self, behind: u64) {
        self.generation = behind + 1;
    }

    pub(super) fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    pub(super) fn next(&self) -> Offset {
        self.next
    }

    pub(super) fn fetch_next(&self) -> Offset {
        self.fetch_next
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    /// Whether there are known records that were not fetched yet.
    pub(super) fn lags(&self) -> bool {
        self.high_watermark.is_some_and(|end| self.fetch_next < end)
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// The error of the partition, once all records before it are returned.
    pub(super) fn failure(&self) -> Option<&ConsumeError> {
        let held = !self.records.is_empty() || !self.batches.is_empty();
        self.failure.as_ref().filter(|_| !held && !self.is_paused)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub(super) fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// Gives up the fetched batches, to fetch them again later. They are kept if records were
    /// missed between them, because the gap is counted already.
    pub(super) fn release(&mut self) {
        if self.batches.is_empty() || self.resumed_at > self.next {
            return;
        }
        self.fetch_next = self.next.max(self.behind_records);
        self.batches.clear();
        self.buffered_bytes = 0;
        self.generation += 1;
        self.in_flight = false;
        self.failure = None;
        self.reset = None;
    }

    pub(super) fn reset(&self) -> Option<OffsetSpec> {
        self.reset
    }

    pub(super) fn is_named(&self) -> bool {
        self.is_named
    }

    /// Continues at the start of the log, after records were removed. Batches already fetched are
    /// kept.
    pub(super) fn skip_to(&mut self, log_start: Offset) {
        self.note_missed(self.fetch_next, log_start);
        self.fetch_next = log_start;
    }

    /// Continues at the offset that was looked up after the position was outside the log.
    pub(super) fn on_reset_found(&mut self, to: Offset) {
        self.note_missed(self.next, to);
        let is_named = self.is_named;
        self.seek(to);
        self.is_named = is_named;
    }

    /// Moves to an offset that the application named or that was looked up.
    pub(super) fn move_to(&mut self, start: Start) {
        self.seek(start.at);
        self.is_named = start.is_named;
    }

    fn note_missed(&mut self, from: Offset, to: Offset) {
        let missed = u64::try_from(to.0.saturating_sub(from.0)).unwrap_or(0);
        self.missed = self.missed.saturating_add(missed);
        self.resumed_at = to;
    }

    /// How many records were missed since the last call, and where reading continued after them.
    pub(super) fn take_missed(&mut self) -> (u64, Offset) {
        (std::mem::take(&mut self.missed), self.resumed_at)
    }

    /// Moves to another offset. Discards fetched batches and the error.
    pub(super) fn seek(&mut self, to: Offset) {
        self.is_named = true;
        self.next = to;
        self.fetch_next = to;
        self.behind_records = to;
        self.batches.clear();
        self.records.clear();
        self.buffered_bytes = 0;
        self.generation += 1;
        self.in_flight = false;
        self.retry = None;
        self.failure = None;
        self.reset = None;
    }

    /// Whether to fetch now from a leader of this epoch, with at most `ahead` bytes buffered.
    pub(super) fn wants_fetch(&mut self, now: Instant, epoch: LeaderEpoch, ahead: usize) -> bool {
        if let Some((at, failed_epoch)) = self.retry {
            if epoch > failed_epoch {
                self.backoff.on_success();
            } else if now < at {
                return false;
            }
            self.retry = None;
        }
        !self.in_flight
            && !self.is_paused
            && self.failure.is_none()
            && self.reset.is_none()
            && self.buffered_bytes < ahead
    }

    /// When to retry.
    pub(super) fn retry_at(&self) -> Option<Instant> {
        self.retry.map(|(at, _)| at)
    }

    #[cfg(test)]
    pub(super) fn is_in_flight(&self) -> bool {
        self.in_flight
    }

    pub(super) fn on_sent(&mut self) {
        self.in_flight = true;
    }

    /// The fetch was answered or lost.
    pub(super) fn on_answered(&mut self) {
        self.in_flight = false;
    }

    /// Schedules a retry. A newer leader is tried at once.
    pub(super) fn on_retriable(&mut self, now: Instant, epoch: LeaderEpoch) {
        self.retry = Some((now + self.backoff.on_failure(), epoch));
    }

    /// Records why the partition cannot be fetched.
    pub(super) fn on_trouble(&mut self, now: Instant, reason: &str) {
        match &mut self.trouble {
            Some((_, known)) if known == reason => {}
            Some((_, known)) => reason.clone_into(known),
            None => self.trouble = Some((now, reason.to_owned())),
        }
    }

    /// A fetch succeeded, with or without records.
    pub(super) fn on_well(&mut self) {
        self.trouble = None;
    }

    pub(super) fn trouble(&self) -> Option<(Instant, &str)> {
        let (since, reason) = self.trouble.as_ref()?;
        Some((*since, reason))
    }

    pub(super) fn failed_attempts(&self) -> u32 {
        self.backoff.attempts()
    }

    pub(super) fn on_failure(&mut self, failure: ConsumeError) {
        self.failure = Some(failure);
    }

    /// The position is outside the log and must be looked up.
    pub(super) fn on_reset(&mut self, to: OffsetSpec) {
        self.reset = Some(to);
    }

    /// Adds the batches of a response.
    pub(super) fn on_batches(&mut self, high_watermark: Offset, bytes: &Bytes) {
        self.backoff.on_success();
        self.high_watermark = Some(high_watermark);
        let mut rest: &[u8] = bytes;
        while !rest.is_empty() {
            let (header, batch, behind) = match next_batch(rest) {
                Ok(split) => split,
                Err(error) => {
                    self.failure = Some(self.corrupt(self.fetch_next, error.to_string()));
                    return;
                }
            };
            rest = behind;
            if header.next_offset() <= self.fetch_next {
                continue;
            }
            self.fetch_next = header.next_offset();
            self.buffered_bytes += batch.len();
            self.batches.push_back(bytes.slice_ref(batch));
        }
    }

    /// The next record, if its batch is unpacked already.
    pub(super) fn take_unpacked(&mut self) -> Option<ConsumedRecord> {
        if self.is_paused {
            return None;
        }
        loop {
            let record = self.records.pop_front()?;
            if record.offset < self.next {
                continue;
            }
            self.next = record.offset.next();
            return Some(ConsumedRecord {
                topic: Arc::clone(&self.topic),
                partition: self.partition,
                offset: record.offset,
                timestamp: record.timestamp,
                key: record.key,
                value: record.value,
                headers: record.headers,
            });
        }
    }

    /// Returns up to `most` records. No batch is unpacked once `bytes_left` are used up.
    pub(super) fn take_records(
        &mut self,
        most: usize,
        bytes_left: &mut usize,
        out: &mut Vec<ConsumedRecord>,
    ) -> Result<(), ConsumeError> {
        let end = out.len() + most;
        while out.len() < end && !self.is_paused {
            if let Some(record) = self.take_unpacked() {
                *bytes_left = bytes_left.saturating_sub(record.size());
                out.push(record);
                continue;
            }
            self.next = self.next.max(self.behind_records);
            if *bytes_left == 0 {
                break;
            }
            let Some(batch) = self.batches.pop_front() else {
                // There may be a gap between the last batch and the next fetch.
                if self.failure.is_none() {
                    self.next = self.next.max(self.fetch_next);
                }
                return Ok(());
            };
            self.buffered_bytes -= batch.len();
            self.unpack(&batch)?;
        }
        Ok(())
    }

    fn unpack(&mut self, batch: &Bytes) -> Result<(), ConsumeError> {
        match read_stored_batch(batch, UNPACKED_BYTES_MAX) {
            Ok((header, records)) => {
                self.records = records.into();
                self.behind_records = header.next_offset();
                Ok(())
            }
            Err(error) => {
                let error = match error {
                    StoredBatchError::Unpackable(batch) => self.unpackable(batch),
                    StoredBatchError::Damaged(error) => {
                        let base =
                            BatchHeader::decode(batch).map_or(self.next, |it| it.base_offset);
                        self.corrupt(base.max(self.next), error.to_string())
                    }
                };
                self.batches.clear();
                self.buffered_bytes = 0;
                self.failure = Some(error.clone());
                Err(error)
            }
        }
    }

    fn unpackable(&self, batch: UnpackableBatch) -> ConsumeError {
        let UnpackableBatch {
            base_offset,
            next_offset,
            compression,
            reason,
        } = batch;
        ConsumeError::Unpackable {
            topic: self.topic.to_string(),
            partition: self.partition,
            base_offset,
            next_offset,
            compression,
            reason,
        }
    }

    fn corrupt(&self, offset: Offset, reason: String) -> ConsumeError {
        ConsumeError::Corrupt {
            topic: self.topic.to_string(),
            partition: self.partition,
            offset,
            reason,
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
