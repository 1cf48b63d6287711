//! The log of one partition: appends, truncations and reads. Changes are visible at once. They
//! become durable through the store's journal and then reach the segments; until then their batches
//! are read from memory.

mod apply;
mod corruption;
mod cut;
mod deleted_batches;
mod epochs;
mod file_batches;
mod index_files;
mod lookup;
mod producers;
mod read;
mod retention;
mod rewrite;
mod scrub;
mod state;
mod swap;
mod tail;
mod vanished;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use ottla_model::batch::empty_batches;
use ottla_model::{LeaderEpoch, Offset, TopicIdPartition};
use parking_lot::{Mutex, MutexGuard};

use crate::entry::{Batches, Op, encoded_bytes};
use crate::error::LogError;
use crate::segment::{BatchMeta, split_batches};
use crate::shared::{Done, Queued, Shared};
use crate::store::LogSettings;
pub(crate) use corruption::run_of;
pub use corruption::{CorruptSegment, IntactRun};
pub(crate) use epochs::Epochs;
pub use file_batches::FileBatches;
pub use producers::{LogMoment, SavedProducers};
pub use read::ReadOutcome;
pub use rewrite::SegmentRewrite;
pub(crate) use state::{Physical, State};
pub(crate) use swap::{Cleanable, Replacement, SwapReason};
pub(crate) use vanished::find_vanished_segments;

/// One partition's log. All methods may be called from many threads.
#[derive(Debug)]
pub struct PartitionLog {
    id: TopicIdPartition,
    dir: PathBuf,
    me: Weak<PartitionLog>,
    shared: Arc<Shared>,
    /// The offsets up to which producer states were saved, ascending. Locked before the state, and
    /// held while the files change.
    saved_producers: Mutex<Vec<Offset>>,
    /// Locked before the state, and held while index files change.
    index_files: Mutex<()>,
    state: Mutex<State>,
    salvage_cursor: Mutex<corruption::SalvageCursor>,
    /// See [`PartitionLog::claim_segments`].
    is_claimed: AtomicBool,
    /// By how many bytes the recent frames exceed the minimum of an extent. Set by the journal.
    pub(crate) extent_surplus: AtomicUsize,
}

impl PartitionLog {
    pub(crate) fn new(
        shared: &Arc<Shared>,
        id: TopicIdPartition,
        physical: Physical,
        settings: LogSettings,
    ) -> Arc<PartitionLog> {
        Arc::new_cyclic(|me| PartitionLog {
            id,
            dir: shared.dirs.of(id),
            me: me.clone(),
            shared: shared.clone(),
            saved_producers: Mutex::default(),
            index_files: Mutex::default(),
            state: Mutex::new(State::new(physical, settings)),
            salvage_cursor: Mutex::default(),
            is_claimed: AtomicBool::new(false),
            extent_surplus: AtomicUsize::new(0),
        })
    }

    pub fn id(&self) -> TopicIdPartition {
        self.id
    }

    pub(crate) fn dir(&self) -> &std::path::Path {
        &self.dir
    }

    /// The first offset of the log.
    pub fn log_start(&self) -> Offset {
        self.state.lock().log_start
    }

    /// The offset of the next record.
    pub fn log_end(&self) -> Offset {
        self.state.lock().log_end
    }

    /// The total size of the batches, including those that are not in segments yet.
    pub fn size_bytes(&self) -> u64 {
        let state = self.state.lock();
        state.physical.bytes() + state.tail.bytes_from(state.disk_end)
    }

    /// The first offset of each leader epoch in the log, both ascending.
    pub fn epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        self.state.lock().epochs.entries().to_vec()
    }

    pub fn settings(&self) -> LogSettings {
        self.state.lock().settings
    }

    pub fn set_settings(&self, settings: LogSettings) {
        self.state.lock().settings = settings;
    }

    /// Appends whole, valid, stamped batches, the first of which starts at the log's end. They can
    /// be read at once. They are durable when the store has reported `ticket` to its observer. The
    /// tickets of a log must not decrease. Changes of a log enter the journal in the order of the
    /// calls.
    ///
    /// # Errors
    /// Nothing changes if the batches do not continue the log, are malformed, have a leader epoch
    /// below the log's last one, or are too large for the journal.
    pub fn append(&self, ticket: u64, batches: Bytes) -> Result<(), LogError> {
        self.append_batches(ticket, batches, false)
    }

    /// Like [`PartitionLog::append`], for batches from another replica. Offsets may be missing
    /// between them and before the first, where that replica's compaction removed records. Batches
    /// without records fill the gaps.
    pub fn append_replicated(&self, ticket: u64, batches: Bytes) -> Result<(), LogError> {
        self.append_batches(ticket, batches, true)
    }

    fn append_batches(&self, ticket: u64, batches: Bytes, gaps: bool) -> Result<(), LogError> {
        let mut metas = self.split(&batches)?;
        let mut batches = batches;
        let mut state = self.lock_present()?;
        self.check_continues(&state, &metas, gaps)?;
        if let Some(filled) = filled(&state, &batches, &metas) {
            batches = filled;
            metas = self.split(&batches)?;
        }
        self.take_in(&mut state, ticket, batches, metas)
    }

    fn split(&self, batches: &Bytes) -> Result<Vec<BatchMeta>, LogError> {
        split_batches(batches).map_err(|(at, source)| LogError::Batch {
            id: self.id,
            at,
            source,
        })
    }

    /// Adds batches that continue the log to the journal's queue and to the tail cache.
    fn take_in(
        &self,
        state: &mut State,
        ticket: u64,
        batches: Bytes,
        metas: Vec<BatchMeta>,
    ) -> Result<(), LogError> {
        let Some(first) = metas.first() else {
            return Ok(());
        };
        let first = first.base;
        let op = Op::Append {
            ticket,
            batches: Batches::new(batches.clone(), metas.clone()),
        };
        Self::check_size(&op)?;
        self.enqueue(op, None)?;
        state.last_ticket = ticket;
        self.shared
            .cached_bytes
            .fetch_add(batches.len() as u64, Ordering::Relaxed);
        state.goes_on_at(first);
        state.appended_bytes += batches.len() as u64;
        let mut at = 0;
        for meta in metas {
            state.epochs.note(meta.epoch, meta.base);
            state.log_end = meta.next;
            state.tail.push(meta, batches.slice(at..at + meta.size));
            at += meta.size;
        }
        Ok(())
    }

    fn check_continues(
        &self,
        state: &State,
        metas: &[BatchMeta],
        gaps: bool,
    ) -> Result<(), LogError> {
        let mut log_end = state.log_end;
        let mut last = state.last_epoch();
        for meta in metas {
            if meta.base < log_end || (meta.base > log_end && !gaps) {
                return Err(LogError::NotContinuing {
                    id: self.id,
                    base: meta.base,
                    log_end,
                });
            }
            if meta.epoch < last {
                return Err(LogError::EpochWentBack {
                    id: self.id,
                    epoch: meta.epoch,
                    last,
                });
            }
            log_end = meta.next;
            last = meta.epoch;
        }
        Ok(())
    }

    fn check_size(op: &Op) -> Result<(), LogError> {
        let limit = crate::wal::PAYLOAD_BYTES_MAX;
        let bytes = encoded_bytes(op) as u64;
        if bytes > limit {
            return Err(LogError::TooLarge { bytes, limit });
        }
        Ok(())
    }

    /// Removes everything at and above `to`, and the whole batch that contains `to`, so the log may
    /// end below it. May read a few blocks from disk.
    pub fn truncate(&self, to: Offset) -> Result<(), LogError> {
        let to = to.max(Offset::ZERO);
        loop {
            let cut = self.find_cut(to).map_err(|source| LogError::Read {
                id: self.id,
                source: Box::new(source),
            })?;
            let mut state = self.lock_present()?;
            // Another thread may have truncated the log in the meantime.
            if state.cuts != cut.seen {
                continue;
            }
            if to >= state.log_end {
                return Ok(());
            }
            let bytes = if cut.log_end <= state.log_start {
                let at = to.min(state.log_start);
                self.enqueue(Op::Restart(at), None)?;
                state.restart(at)
            } else if cut.batches_end < state.log_start {
                // The log starts within offsets without records that are cut. No batch is left.
                let at = state.log_start;
                self.enqueue(Op::Restart(at), None)?;
                let bytes = state.restart(at);
                self.go_on_at(&mut state, cut.log_end)?;
                bytes
            } else {
                self.enqueue(Op::Truncate(cut.batches_end), None)?;
                let bytes = state.cut(cut.batches_end);
                self.go_on_at(&mut state, cut.log_end)?;
                bytes
            };
            self.uncache(bytes);
            return Ok(());
        }
    }

    /// Removes all records; the log continues at `offset`.
    pub fn restart_at(&self, offset: Offset) -> Result<(), LogError> {
        let offset = offset.max(Offset::ZERO);
        let mut state = self.lock_present()?;
        self.enqueue(Op::Restart(offset), None)?;
        let bytes = state.restart(offset);
        self.uncache(bytes);
        Ok(())
    }

    /// Moves the log start up to `to` and deletes segments wholly below it. Does nothing if the log
    /// already starts there or later.
    ///
    /// # Errors
    /// [`LogError::LogStartBeyondEnd`] if the log ends before `to`.
    pub fn advance_log_start(&self, to: Offset) -> Result<(), LogError> {
        self.move_log_start(to, None)
    }

    /// Like [`PartitionLog::advance_log_start`]. The store reports `ticket` to its observer when
    /// the new start is durable.
    pub fn advance_log_start_told(&self, ticket: u64, to: Offset) -> Result<(), LogError> {
        self.move_log_start(to, Some(ticket))
    }

    fn move_log_start(&self, to: Offset, ticket: Option<u64>) -> Result<(), LogError> {
        let mut state = self.lock_present()?;
        if to <= state.log_start && ticket.is_none() {
            return Ok(());
        }
        if to > state.log_end {
            return Err(LogError::LogStartBeyondEnd {
                id: self.id,
                to,
                log_end: state.log_end,
            });
        }
        self.enqueue(Op::LogStart { to, ticket }, None)?;
        if to > state.log_start {
            state.log_start = to;
            state.epochs.trim(to);
        }
        Ok(())
    }

    /// Continues the log at `to`, because the leader has no records between this log's end and
    /// there. Does nothing if the log already reaches `to`.
    pub fn skip_to(&self, to: Offset) -> Result<(), LogError> {
        let mut state = self.lock_present()?;
        self.go_on_at(&mut state, to)
    }

    fn go_on_at(&self, state: &mut State, to: Offset) -> Result<(), LogError> {
        if to <= state.log_end {
            return Ok(());
        }
        if state.epochs.entries().is_empty() {
            self.enqueue(Op::Skip(to), None)?;
            state.skip(to);
            return Ok(());
        }
        let filler = Bytes::from(empty_batches(state.log_end, to, state.last_epoch()));
        let metas = self.split(&filler)?;
        // The observer may hear of this ticket twice. That is harmless.
        let ticket = state.last_ticket;
        self.take_in(state, ticket, filler, metas)
    }

    /// Returns when all changes so far are durable and in the segments. Blocks.
    pub fn sync(&self) -> Result<(), LogError> {
        let (to, ticket) = (Offset::ZERO, None);
        self.carry_out(Op::LogStart { to, ticket })
    }

    /// Returns when a change is durable and in the segments. Blocks.
    fn carry_out(&self, op: Op) -> Result<(), LogError> {
        let (done, outcome) = Done::new(&self.shared);
        let state = self.lock_present()?;
        self.enqueue(op, Some(done))?;
        drop(state);
        outcome.wait()
    }

    /// How often the log was truncated since the store was opened.
    pub fn truncations(&self) -> u64 {
        self.state.lock().cuts
    }

    /// Ends the log in the journal; no change can follow. `op` says what happens to the files.
    pub(crate) fn leave(&self, op: Op, done: Option<Done>) -> Result<(), LogError> {
        let mut state = self.lock_present()?;
        self.enqueue(op, done)?;
        state.gone = true;
        let bytes = state.tail.cut(Offset(i64::MIN));
        self.uncache(bytes);
        Ok(())
    }

    /// Writes the log's creation to the journal.
    pub(crate) fn announce(&self) -> Result<(), LogError> {
        self.enqueue(Op::Create, None)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn lock_present(&self) -> Result<MutexGuard<'_, State>, LogError> {
        let state = self.state.lock();
        if state.gone {
            return Err(LogError::Gone { id: self.id });
        }
        Ok(state)
    }

    fn enqueue(&self, op: Op, done: Option<Done>) -> Result<(), LogError> {
        let Some(log) = self.me.upgrade() else {
            return Err(LogError::Gone { id: self.id });
        };
        let bytes = encoded_bytes(&op);
        let is_awaited = done.is_some();
        let pushed = self
            .shared
            .journal
            .push_quietly(Queued { log, op, done }, bytes);
        let is_first = pushed.map_err(|_| self.shared.why_closed())?;
        if is_awaited {
            // The caller is about to block, perhaps with a lock that a loop needs.
            self.shared.journal.consumer.set();
        } else if is_first {
            crate::store::inline::request_commit(&self.shared);
        }
        Ok(())
    }

    fn uncache(&self, bytes: u64) {
        self.shared.cached_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Drops batches from memory that are in segments and end at or below `to`, until `enough`
    /// bytes are free. Returns whether more could be dropped.
    pub(crate) fn evict(&self, to: Offset, enough: u64) -> bool {
        let mut state = self.state.lock();
        let (bytes, more) = state.evict(to, enough);
        self.uncache(bytes);
        more
    }
}

/// The batches, with batches without records in the gaps between them; `None` if there are no gaps.
/// An empty log begins with the first batch.
fn filled(state: &State, batches: &Bytes, metas: &[BatchMeta]) -> Option<Bytes> {
    let mut next = match state.epochs.entries().is_empty() {
        true => metas.first()?.base,
        false => state.log_end,
    };
    let bases = metas.iter().map(|meta| meta.base);
    let ends = std::iter::once(next).chain(metas.iter().map(|meta| meta.next));
    if bases.eq(ends.take(metas.len())) {
        return None;
    }
    let mut epoch = state.last_epoch();
    let mut out = Vec::new();
    let mut at = 0;
    for meta in metas {
        out.extend(empty_batches(next, meta.base, epoch));
        out.extend_from_slice(&batches[at..at + meta.size]);
        at += meta.size;
        (next, epoch) = (meta.next, meta.epoch);
    }
    Some(Bytes::from(out))
}
