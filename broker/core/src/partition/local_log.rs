//! What a replica knows about its own log: its start and end, how much of it is durable, and its
//! leader epochs and producers. The shell keeps the bytes.
//! Invariant: start ≤ durable end ≤ end.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_model::batch::BatchHeader;
use ottla_model::{LeaderEpoch, Offset};

use super::effect::Effect;
use super::input::LogState;
use crate::leader_epochs::LeaderEpochs;
use crate::producers::Producers;

/// Whether the producer state is complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loading {
    Done,
    /// The shell reads it from the log. `again` if the log was truncated since that began.
    Running {
        again: bool,
    },
}

/// An append or a change of the log's start that is not durable yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Unflushed {
    ticket: u64,
    end: Offset,
    /// The log's start that becomes durable with this ticket.
    start: Option<Offset>,
}

#[derive(Debug)]
pub(super) struct LocalLog {
    start: Offset,
    end: Offset,
    durable_end: Offset,
    /// The lowest log start that this node could find after a restart.
    durable_start: Offset,
    /// Oldest first. Tickets increase strictly; ends do too, except where only the start changes.
    unflushed: VecDeque<Unflushed>,
    next_ticket: u64,
    pub(super) epochs: LeaderEpochs,
    producers: Producers,
    loading: Loading,
    /// What the shell has stored of the batches below the start.
    deleted_batches: Bytes,
    /// The producer state may lack batches below this offset.
    pub(super) producers_from: Offset,
    /// Below this offset, compaction may have removed batches before this replica observed them.
    observed_from: Offset,
    /// Counts truncations, restarts, and removals of markers by compaction.
    pub(super) generation: u64,
}

impl LocalLog {
    pub(super) fn new(state: LogState) -> LocalLog {
        LocalLog {
            start: state.log_start,
            end: state.log_end,
            durable_end: state.log_end,
            durable_start: state.log_start,
            unflushed: VecDeque::new(),
            next_ticket: 1,
            epochs: LeaderEpochs::new(state.epochs),
            deleted_batches: state.producers.encode_deleted(state.log_start),
            producers: state.producers,
            loading: Loading::Done,
            producers_from: state.log_start,
            observed_from: state.log_end,
            generation: 0,
        }
    }

    pub(super) fn start(&self) -> Offset {
        self.start
    }

    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn durable_end(&self) -> Offset {
        self.durable_end
    }

    pub(super) fn durable_start(&self) -> Offset {
        self.durable_start
    }

    pub(super) fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.latest()
    }

    pub(super) fn end_offset_for(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_offset_for(epoch, self.end)
    }

    /// The producers, unless they are being read from the log.
    pub(super) fn producers(&self) -> Option<&Producers> {
        (self.loading == Loading::Done).then_some(&self.producers)
    }

    pub(super) fn forget_aborted(&mut self, markers: &[Offset]) {
        self.generation += 1;
        self.producers.forget_aborted(markers);
    }

    pub(super) fn add_earlier_producers(&mut self, earlier: &Producers) {
        self.producers
            .add_earlier(&earlier.below(self.producers_from));
        self.producers_from = Offset::ZERO;
    }

    pub(super) fn pass_barrier(&mut self) {
        self.producers.pass_barrier();
    }

    pub(super) fn producer_count(&self) -> usize {
        self.producers.len()
    }

    pub(super) fn expire_producers(&mut self, wall_ms: ottla_model::TimestampMs, after_ms: i64) {
        self.producers.expire(wall_ms, after_ms);
    }

    /// Forgets the batch's producer if the producer may have expired on another replica, which then
    /// removed the batches that precede this batch.
    pub(super) fn forget_outdated_producer(&mut self, header: &BatchHeader, expiration_ms: i64) {
        let producers = &mut self.producers;
        if producers.may_be_outdated(header, self.observed_from, expiration_ms) {
            producers.forget(header.producer_id);
        }
    }

    /// Adds batches at the end or after a gap, and returns the ticket under which they become
    /// durable.
    pub(super) fn append(&mut self, headers: &[BatchHeader]) -> u64 {
        for header in headers {
            assert!(
                header.base_offset >= self.end,
                "batch at {} appended to a log that ends at {}",
                header.base_offset,
                self.end
            );
            self.epochs.assign(header.leader_epoch, header.base_offset);
            self.producers.observe(header);
            if header.base_offset > self.end || header.is_filler() {
                self.observed_from = header.base_offset;
            }
            self.end = header.next_offset();
        }
        self.ticket(None)
    }

    fn ticket(&mut self, start: Option<Offset>) -> u64 {
        let (ticket, end) = (self.next_ticket, self.end);
        self.next_ticket += 1;
        self.unflushed.push_back(Unflushed { ticket, end, start });
        ticket
    }

    /// Continues at `to`; there are no records between the end and there.
    pub(super) fn skip_to(&mut self, to: Offset, effects: &mut Vec<Effect>) {
        if to <= self.end {
            return;
        }
        self.end = to;
        self.observed_from = to;
        match self.unflushed.back_mut() {
            Some(last) => last.end = to,
            None => self.durable_end = to,
        }
        effects.push(Effect::SkipTo { offset: to });
    }

    /// Notes that everything up to `ticket` is durable. Appends that were truncated are no longer
    /// in the queue and do not count. Returns whether the durable end or start changed.
    pub(super) fn flushed(&mut self, ticket: u64) -> bool {
        let before = (self.durable_end, self.durable_start);
        while let Some(append) = self.unflushed.front()
            && append.ticket <= ticket
        {
            self.durable_end = append.end;
            if let Some(start) = append.start {
                self.durable_start = self.durable_start.max(start);
            }
            self.unflushed.pop_front();
        }
        (self.durable_end, self.durable_start) != before
    }

    /// Removes the records at and above `to`. If `to` is below the start, nothing remains and the
    /// log restarts there.
    pub(super) fn truncate(&mut self, to: Offset, effects: &mut Vec<Effect>) {
        if to < self.start {
            return self.restart_at(to, &self.deleted_batches.clone(), effects);
        }
        self.epochs.truncate_end(to);
        if to >= self.end {
            return;
        }
        self.end = to;
        self.observed_from = self.observed_from.min(to);
        self.durable_end = self.durable_end.min(to);
        // The first part of an append may remain; it becomes durable with the append's ticket.
        let mut floor = self.durable_end;
        self.unflushed.retain_mut(|append| {
            append.end = append.end.min(to);
            let counts = append.end > floor || append.start.is_some();
            floor = floor.max(append.end);
            counts
        });
        self.generation += 1;
        effects.push(Effect::Truncate { to });
        let must_reload = self.producers.truncate(to);
        self.loading = match self.loading {
            Loading::Running { .. } => Loading::Running { again: true },
            Loading::Done if must_reload => {
                self.producers.begin_reading();
                effects.push(Effect::ReloadProducers);
                Loading::Running { again: false }
            }
            Loading::Done => Loading::Done,
        };
    }

    /// Removes the epochs that start at the log's end and so have no records.
    pub(super) fn forget_empty_epochs(&mut self) {
        self.epochs.truncate_end(self.end);
    }

    /// Deletes everything and continues at `offset`, behind these deleted batches.
    pub(super) fn restart_at(&mut self, offset: Offset, deleted: &[u8], effects: &mut Vec<Effect>) {
        self.generation += 1;
        self.start = offset;
        self.end = offset;
        self.durable_end = offset;
        // Until the new start is durable, the node may find the old one after a restart.
        self.durable_start = self.durable_start.min(offset);
        self.unflushed.clear();
        self.epochs.clear();
        self.producers = Producers::at_log_start(deleted, offset);
        self.store_deleted_batches(effects);
        self.producers_from = offset;
        self.observed_from = offset;
        if self.loading != Loading::Done {
            self.producers.begin_reading();
            self.loading = Loading::Running { again: true };
        }
        effects.push(Effect::RestartAt { offset });
    }

    /// Deletes the records below `to`, as far as the log is durable. Returns the ticket under which
    /// the new start becomes durable, or `None` if the start does not change.
    pub(super) fn advance_start(&mut self, to: Offset, effects: &mut Vec<Effect>) -> Option<u64> {
        let to = to.min(self.durable_end);
        if to <= self.start {
            return None;
        }
        self.start = to;
        self.epochs.truncate_start(to);
        self.producers.advance_start(to);
        self.store_deleted_batches(effects);
        Some(self.ticket(Some(to)))
    }

    /// Takes the leader's deleted batches if this replica knows none, as after a lost checkpoint.
    pub(super) fn restore_deleted_batches(&mut self, deleted: &[u8], effects: &mut Vec<Effect>) {
        if self.deleted_batches.is_empty() {
            let earlier = Producers::at_log_start(deleted, self.start);
            self.producers.add_earlier(&earlier);
            self.store_deleted_batches(effects);
        }
    }

    fn store_deleted_batches(&mut self, effects: &mut Vec<Effect>) {
        let encoded = self.producers.encode_deleted(self.start);
        if encoded != self.deleted_batches {
            self.deleted_batches = encoded.clone();
            effects.push(Effect::StoreDeletedBatches { encoded });
        }
    }

    /// The ticket under which the start becomes durable after [`LocalLog::restart_at`].
    pub(super) fn confirm_start(&mut self) -> u64 {
        self.ticket(Some(self.start))
    }

    pub(super) fn producers_reloaded(&mut self, read: Producers, effects: &mut Vec<Effect>) {
        match self.loading {
            Loading::Done => {}
            Loading::Running { again: true } => {
                self.loading = Loading::Running { again: false };
                effects.push(Effect::ReloadProducers);
            }
            Loading::Running { again: false } => {
                let observed_meanwhile = std::mem::replace(&mut self.producers, read);
                self.producers.absorb(observed_meanwhile);
                self.producers_from = self.start;
                self.observed_from = self.end;
                self.loading = Loading::Done;
            }
        }
    }

    pub(super) fn check_invariants(&self) {
        assert!(
            self.start <= self.durable_end,
            "log start {} above durable end {}",
            self.start,
            self.durable_end
        );
        assert!(
            self.durable_end <= self.end,
            "durable end {} above log end {}",
            self.durable_end,
            self.end
        );
        let last = self.unflushed.back().map_or(self.durable_end, |a| a.end);
        assert!(
            last == self.end,
            "the last append ends at {last}, the log at {}",
            self.end
        );
    }
}
