//! The journal. It takes the changes that all logs have queued, writes them with one write, syncs
//! once, calls the observer, and hands the changes to the lanes. The next group collects during the
//! sync, so groups grow with the load, and an idle store adds no delay. Large appends stay in the
//! journal's files (`framing.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_model::{Offset, TopicIdPartition};
use parking_lot::Mutex;

use super::Flushed;
use super::framing::{self, AppendMix, Frame};
use super::maintenance::Bell;
use super::observers::Observers;
use crate::entry::{self, Op, encode, encoded_bytes};
use crate::error::LogError;
use crate::planted::{self, Bug};
use crate::queue::Taken;
use crate::retained::ContentsRecorder;
use crate::shared::{Group, Queued, Shared};
use crate::unit::{Next, Unit};
use crate::wal::{Wal, WalPosition};

/// After this time without a change, the journal frees its write buffer.
const IDLE: Duration = Duration::from_secs(1);

/// The write-ahead log, which the store trims once more after the journal has ended.
pub(super) type SharedWal = Arc<Mutex<Wal>>;

pub(super) struct Journal {
    shared: Arc<Shared>,
    wal: SharedWal,
    /// Signalled when nothing more can be written without a checkpoint.
    bell: Arc<Bell>,
    observers: Arc<Observers>,
    phase: Phase,
    /// Whether the unit will step again without a signal.
    has_timer: bool,
    mix: AppendMix,
    contents: ContentsRecorder,
}

/// What the next step does.
enum Phase {
    /// Writes a group, if there is one. The time is that of the last group.
    Write(Instant),
    Sync(Unsynced),
    /// Tells the observer of a durable group.
    Report(Vec<(WalPosition, Queued)>),
    /// Hands each lane its part of a durable group that ends here, once they have capacity.
    HandOver(Vec<Group>, WalPosition),
}

/// A [`Phase`] without its data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Write,
    Sync,
    Report,
    HandOver,
}

/// A group that is written.
struct Unsynced {
    ops: Vec<(WalPosition, Queued)>,
    began: Instant,
    /// What `ReadCount::look` gave at that time.
    reads: (u64, bool),
}

impl Unit for Journal {
    fn step(&mut self) -> Next {
        let mut next = self.advance();
        if self.stage() == Stage::Report {
            next = self.advance();
        }
        if self.shared.failure().is_some() {
            self.phase = Phase::Write(self.shared.config.scheduler.now());
            return self.tell_failure();
        }
        self.has_timer = matches!(next, Next::OnSignal(Some(_)));
        next
    }
}

impl Journal {
    pub fn stage(&self) -> Stage {
        match self.phase {
            Phase::Write(_) => Stage::Write,
            Phase::Sync(_) => Stage::Sync,
            Phase::Report(..) => Stage::Report,
            Phase::HandOver(..) => Stage::HandOver,
        }
    }

    /// Whether work is left after an inline step.
    pub fn needs_unit(&self) -> bool {
        self.stage() != Stage::Write
            || !self.shared.journal.is_empty()
            || !self.has_timer && self.wal.lock().has_memory_to_give()
    }

    /// Takes one step, on the unit's thread or inline. Only the unit reports a failure, which
    /// always signals the unit.
    pub fn advance(&mut self) -> Next {
        let now = self.shared.config.scheduler.now();
        let phase = std::mem::replace(&mut self.phase, Phase::Write(now));
        if self.shared.failure().is_some() {
            return Next::Now;
        }
        let wal = Arc::clone(&self.wal);
        let wal = &mut *wal.lock();
        let next = match phase {
            Phase::Write(last) => self.take(wal, last, now),
            Phase::Sync(group) => self.sync(wal, group),
            Phase::Report(ops) => Ok(self.report(ops, wal.end())),
            Phase::HandOver(groups, end) => Ok(self.hand_over(groups, end)),
        };
        next.unwrap_or_else(|error| {
            self.shared.fail(error);
            Next::Now
        })
    }

    pub fn new(
        shared: Arc<Shared>,
        wal: SharedWal,
        bell: Arc<Bell>,
        observers: Arc<Observers>,
    ) -> Journal {
        Journal {
            phase: Phase::Write(shared.config.scheduler.now()),
            has_timer: false,
            mix: AppendMix::default(),
            contents: ContentsRecorder::default(),
            shared,
            wal,
            bell,
            observers,
        }
    }

    fn take(&mut self, wal: &mut Wal, last: Instant, now: Instant) -> Result<Next, LogError> {
        self.phase = Phase::Write(last);
        wal.trim(WalPosition(self.shared.trim_to.load(Ordering::Acquire)))?;
        if self.must_wait_for_checkpoint(wal) {
            // The journal may have been full when the store was opened, with no write to signal it.
            self.bell.request();
            return Ok(Next::OnSignal(None));
        }
        match self.shared.journal.take(self.shared.config.group_bytes_max) {
            Taken::Items(items) => self.write(wal, items, now),
            // A failure closes the queue, too.
            Taken::Closed if self.shared.failure().is_some() => Ok(Next::Now),
            Taken::Closed => Ok(Next::Never),
            Taken::Nothing => {
                let left = IDLE.saturating_sub(now - last);
                if left.is_zero() {
                    wal.give_memory_back();
                }
                let timeout = Some(left).filter(|it| !it.is_zero() && wal.has_memory_to_give());
                Ok(Next::OnSignal(timeout))
            }
        }
    }

    /// Whether writes must wait for the next checkpoint. Logs when such a wait begins. While the
    /// store closes, the few remaining changes do not wait.
    fn must_wait_for_checkpoint(&self, wal: &Wal) -> bool {
        let trimmed = self.shared.trim_to.load(Ordering::Acquire);
        let since = wal.end().0.saturating_sub(trimmed);
        let full = since >= self.shared.config.journal_bytes_max();
        let waits = full && !self.shared.journal.is_closed();
        let waited = &self.shared.awaits_checkpoint;
        if waited.swap(waits, Ordering::Relaxed) != waits && waits {
            tracing::warn!(
                journal_bytes = since,
                "the journal is full because the disk writes segments slowly; appends wait for a checkpoint"
            );
        }
        waits
    }

    fn tell_failure(&self) -> Next {
        drop(self.shared.journal.abort());
        if let Some(error) = self.shared.failure() {
            // Whoever opened the store reports why the node ends.
            tracing::debug!(%error, "storage failed; no further appends are acknowledged");
            self.observers.tell_failure(error.clone());
        }
        Next::Never
    }

    /// Notes a failure before the changes are dropped, so that threads waiting for them get the
    /// reason.
    fn noted<T>(&self, result: Result<T, LogError>) -> Result<T, LogError> {
        result.inspect_err(|error| self.shared.fail(error.clone()))
    }

    fn write(
        &mut self,
        wal: &mut Wal,
        mut items: Vec<Queued>,
        began: Instant,
    ) -> Result<Next, LogError> {
        if self.shared.renews_journal.swap(false, Ordering::AcqRel) {
            self.noted(wal.renew())?;
        }
        let least = self.shared.extent_bytes_min();
        let frames = framing::frames(&mut items, least, self.shared.config.journal_file_bytes);
        let encode = |frame: &Frame| self.encode(&items[frame.changes.clone()]);
        let payloads: Vec<_> = frames.iter().map(encode).collect();
        let parts: Vec<&[Bytes]> = payloads.iter().map(Vec::as_slice).collect();
        let reads = self.shared.disk_reads.look();
        self.shared.is_committing.store(true, Ordering::Relaxed);
        let mut position = self.noted(wal.append(&parts))?;
        let mut ops = Vec::with_capacity(items.len());
        let (mut items, mut batch_bytes) = (items.into_iter(), 0);
        for (frame, payload) in frames.iter().zip(&payloads) {
            let place = wal.retained_place(position);
            (self.contents).begin_frame(&self.shared.retained, position, place);
            let place = frame.large_bytes.and(place);
            let mut place = place.map(|it| it.plus(entry::HEADER_BYTES));
            position = Wal::position_after(position, payload.iter().map(Bytes::len).sum());
            for mut item in items.by_ref().take(frame.changes.len()) {
                if let Op::Append { batches, .. } = &mut item.op {
                    batch_bytes += batches.bytes.len() as u64;
                    self.contents.add(item.log.id(), &batches.metas);
                    batches.retained_at = place;
                    place = place.map(|it| it.plus(batches.bytes.len()));
                }
                ops.push((position, item));
            }
        }
        assert_eq!(position, wal.end(), "the group's positions have a gap");
        let retained = self.follow_mix(wal, &frames, batch_bytes);
        self.noted(retained)?;
        if planted::in_disk(&*self.shared.disk, Bug::AcknowledgeBeforeSync) {
            self.observers.tell_flushed(&flushed(&ops));
        }
        self.phase = Phase::Sync(Unsynced { ops, began, reads });
        Ok(Next::Now)
    }

    /// Decides whether the next files are retained, after frames with so many bytes of batches.
    fn follow_mix(&mut self, wal: &mut Wal, frames: &[Frame], bytes: u64) -> Result<(), LogError> {
        let Shared {
            config,
            dirs,
            retained,
            ..
        } = &*self.shared;
        let large: usize = frames.iter().filter_map(|it| it.large_bytes).sum();
        let retains = self.mix.add(bytes, large as u64, config.journal_file_bytes);
        if retains && !retained.are_used() {
            retained.begin_use()?;
        }
        wal.retain_next_files(retains.then_some(&dirs.retained));
        Ok(())
    }

    fn sync(&mut self, wal: &mut Wal, group: Unsynced) -> Result<Next, LogError> {
        self.noted(wal.sync())?;
        self.shared.is_committing.store(false, Ordering::Relaxed);
        let Unsynced { ops, began, reads } = group;
        let took = self.note_commit_time(began, reads);
        self.count(&ops, took);
        self.phase = Phase::Report(ops);
        Ok(Next::Now)
    }

    fn report(&mut self, ops: Vec<(WalPosition, Queued)>, end: WalPosition) -> Next {
        self.shared.journal_end.store(end.0, Ordering::Release);
        if self.shared.failure().is_none() {
            self.observers.tell_flushed(&flushed(&ops));
        }
        self.hand_over(self.by_lane(ops), end)
    }

    fn by_lane(&self, ops: Vec<(WalPosition, Queued)>) -> Vec<Group> {
        let lanes = self.shared.lanes.backlogs.len();
        let mut groups: Vec<Group> = (0..lanes).map(|_| Group::default()).collect();
        for (position, item) in ops {
            let group = &mut groups[item.log.id().shard(lanes)];
            group.bytes += encoded_bytes(&item.op);
            group.ops.push((position, item));
        }
        groups
    }

    fn hand_over(&mut self, groups: Vec<Group>, end: WalPosition) -> Next {
        let Shared { lanes, config, .. } = &*self.shared;
        // Set before the check, so that no lane can make capacity unnoticed.
        self.shared.awaits_lane.store(true, Ordering::SeqCst);
        if lanes.bytes() >= config.segment_backlog_bytes.max(1) {
            lanes.hurry();
            self.phase = Phase::HandOver(groups, end);
            return Next::OnSignal(None);
        }
        self.shared.awaits_lane.store(false, Ordering::SeqCst);
        lanes.hand_over(groups, end, config.linger_bytes());
        Next::Now
    }

    /// The payload of a frame with one change, or with several appends to one log.
    fn encode(&self, changes: &[Queued]) -> Vec<Bytes> {
        let Queued { log, op, .. } = &changes[0];
        if matches!(op, Op::Truncate(_))
            && planted::in_disk(&*self.shared.disk, Bug::TruncationNotJournaled)
        {
            return encode(log.id(), &Op::Truncate(Offset(i64::MAX)));
        }
        let mut payload = encode(log.id(), op);
        for change in &changes[1..] {
            if let Op::Append { batches, .. } = &change.op {
                payload.push(batches.bytes.clone());
            }
        }
        payload
    }

    fn note_commit_time(&self, began: Instant, (reads, disturbed): (u64, bool)) -> Duration {
        let now = self.shared.config.scheduler.now();
        let took = now.saturating_duration_since(began);
        let disturbed = disturbed || self.shared.disk_reads.look().0 != reads;
        self.shared.commit_times.lock().note(took, disturbed, now);
        if let Some(observer) = self.shared.commit_observer.get() {
            (observer.0)(took);
        }
        took
    }

    fn count(&self, ops: &[(WalPosition, Queued)], took: Duration) {
        let (mut appends, mut appended) = (0, 0);
        for (_, item) in ops {
            if let Op::Append { batches, .. } = &item.op {
                appends += 1;
                appended += batches.bytes.len() as u64;
            }
        }
        self.shared.commit_totals.lock().add(took, appended);
        let counters = &self.shared.counters;
        counters.syncs.fetch_add(1, Ordering::Relaxed);
        counters.appends.fetch_add(appends, Ordering::Relaxed);
        counters
            .appended_bytes
            .fetch_add(appended, Ordering::Relaxed);
        counters.max_group.fetch_max(appends, Ordering::Relaxed);
    }
}

/// The highest ticket of each log in the group.
fn flushed(ops: &[(WalPosition, Queued)]) -> Vec<Flushed> {
    let mut highest: BTreeMap<TopicIdPartition, u64> = BTreeMap::new();
    for (_, item) in ops {
        let ticket = match item.op {
            Op::Append { ticket, .. } => Some(ticket),
            Op::LogStart { ticket, .. } => ticket,
            _ => None,
        };
        if let Some(ticket) = ticket {
            let seen = highest.entry(item.log.id()).or_default();
            *seen = ticket.max(*seen);
        }
    }
    let tickets = highest.into_iter();
    tickets.map(|(id, ticket)| Flushed { id, ticket }).collect()
}
