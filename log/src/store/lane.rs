//! The lane: the unit that writes what the journal has made durable to the segments, through the
//! page cache, and then frees the oldest batches in memory. It syncs placed appends, of which the
//! journal has only the headers, and reports them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ottla_model::{Offset, TopicIdPartition};

use super::journal::flushed;
use super::maintenance::Bell;
use super::observers::Observers;
use super::placing;
use crate::entry::Op;
use crate::error::LogError;
use crate::partition::PartitionLog;
use crate::queue::Taken;
use crate::segment::BatchMeta;
use crate::shared::{Group, Queued, Shared, Ticket};
use crate::unit::{Next, Unit};
use crate::wal::WalPosition;

type Appends = Vec<(Bytes, Vec<BatchMeta>)>;

/// A deleted log takes about as much memory as this many entries of the eviction queue.
const ENTRIES_PER_LOG: usize = 128;

/// Groups that are in the segments, and whose placed appends are not synced.
#[derive(Default)]
struct Written {
    placed: BTreeMap<TopicIdPartition, (Arc<PartitionLog>, Offset)>,
    /// The size of the placed appends.
    bytes: u64,
    tickets: Vec<Ticket>,
    end: WalPosition,
}

impl Written {
    fn add(&mut self, log: &Arc<PartitionLog>, from: Offset, bytes: usize) {
        let first = self.placed.entry(log.id());
        first.or_insert_with(|| (log.clone(), from));
        self.bytes += bytes as u64;
    }

    /// Whether the group has a change behind placed appends that is not an append. If a crash tore
    /// them, recovery could not undo the change.
    fn must_be_durable_before(&self, group: &Group) -> bool {
        let is_change = |queued: &Queued| !matches!(queued.op, Op::Append { .. });
        let mut changes = group.ops.iter().filter(|(_, queued)| is_change(queued));
        !self.placed.is_empty() && changes.any(|(_, it)| self.placed.contains_key(&it.log.id()))
    }
}

pub(super) struct Lane {
    shared: Arc<Shared>,
    /// Signalled when enough has been written for a checkpoint.
    bell: Arc<Bell>,
    observers: Arc<Observers>,
    written: Written,
    /// Whether the next step syncs and reports `written`.
    has_written: bool,
    /// The logs in the order in which their batches reached segments, each with the offset they
    /// reached. Memory is freed in this order.
    oldest: VecDeque<(Arc<PartitionLog>, Offset)>,
    /// The length of `oldest` from which on its stale entries are removed.
    prune_at: usize,
}

impl Unit for Lane {
    fn step(&mut self) -> Next {
        let done = match std::mem::take(&mut self.has_written) {
            true => self.settle(),
            false => match self.shared.lane.take(self.shared.config.group_bytes_max) {
                Taken::Closed => return Next::Never,
                Taken::Nothing => return Next::OnSignal(None),
                Taken::Items(groups) => self.apply_all(groups),
            },
        };
        done.map_or(Next::Never, |()| Next::Now)
    }
}

impl Lane {
    pub fn new(shared: Arc<Shared>, bell: Arc<Bell>, observers: Arc<Observers>) -> Lane {
        Lane {
            shared,
            bell,
            observers,
            written: Written::default(),
            has_written: false,
            oldest: VecDeque::new(),
            prune_at: 0,
        }
    }

    /// Groups that wait together are synced together.
    fn apply_all(&mut self, groups: Vec<Group>) -> Result<(), LogError> {
        if self.shared.awaits_lane.load(Ordering::SeqCst) {
            self.shared.journal.consumer.set();
        }
        for group in groups {
            if self.written.must_be_durable_before(&group) {
                self.settle()?;
            }
            self.apply(group)?;
        }
        self.has_written = true;
        Ok(())
    }

    fn apply(&mut self, group: Group) -> Result<(), LogError> {
        // Order matters only within a log, so all appends of a log in the group can be written
        // together.
        let mut by_log: BTreeMap<TopicIdPartition, Vec<(WalPosition, Queued)>> = BTreeMap::new();
        for (position, queued) in group.ops {
            let id = queued.log.id();
            if let (Some(from), Op::Append { bytes, .. }) = (group.placed.get(&id), &queued.op) {
                self.written.add(&queued.log, *from, bytes.len());
            }
            by_log.entry(id).or_default().push((position, queued));
        }
        for ops in by_log.into_values() {
            self.apply_to_one(ops)?;
        }
        self.written.end = group.end;
        self.written.tickets.extend(group.tickets);
        Ok(())
    }

    /// Makes what was written durable as far as the journal does not have it, and reports it.
    fn settle(&mut self) -> Result<(), LogError> {
        let written = std::mem::take(&mut self.written);
        let synced = placing::sync(&self.shared, written.placed.values());
        self.noted(synced)?;
        let placed = &self.shared.placed_bytes;
        placed.fetch_add(written.bytes, Ordering::Relaxed);
        self.shared.applied.store(written.end.0, Ordering::Release);
        self.observers.tell_flushed(&flushed(&written.tickets));
        written.tickets.iter().for_each(|it| it.log.lane_has_told());
        if self.shared.is_checkpoint_due() {
            self.bell.ring();
        }
        self.evict();
        self.prune();
        Ok(())
    }

    fn apply_to_one(&mut self, ops: Vec<(WalPosition, Queued)>) -> Result<(), LogError> {
        let mut appends: Appends = Vec::new();
        let mut behind = WalPosition(0);
        let mut last: Option<Arc<PartitionLog>> = None;
        for (position, queued) in ops {
            let Queued { log, op, done } = queued;
            if let Op::Append { bytes, metas, .. } = op {
                appends.push((bytes, metas));
            } else {
                if let Some(log) = &last {
                    self.flush(log, &mut appends, behind)?;
                }
                self.apply_one(&log, op, position)?;
                if let Some(done) = done {
                    done.tell(Ok(()));
                }
            }
            behind = position;
            last = Some(log);
        }
        match last {
            Some(log) => self.flush(&log, &mut appends, behind),
            None => Ok(()),
        }
    }

    fn flush(
        &mut self,
        log: &Arc<PartitionLog>,
        appends: &mut Appends,
        applied: WalPosition,
    ) -> Result<(), LogError> {
        if !appends.is_empty() {
            let end = self.noted(log.apply_appends(appends, applied, &BTreeSet::new()))?;
            appends.clear();
            self.oldest.push_back((log.clone(), end));
        }
        Ok(())
    }

    /// Reports a failure at once, so that threads waiting for a dropped change get the reason.
    fn noted<T>(&self, result: Result<T, LogError>) -> Result<T, LogError> {
        if let Err(error) = &result {
            self.shared.fail(error.clone());
        }
        result
    }

    fn apply_one(
        &mut self,
        log: &Arc<PartitionLog>,
        op: Op,
        position: WalPosition,
    ) -> Result<(), LogError> {
        let applied = self.carry_out(log, op, position);
        self.noted(applied)
    }

    fn carry_out(
        &mut self,
        log: &Arc<PartitionLog>,
        op: Op,
        position: WalPosition,
    ) -> Result<(), LogError> {
        match op {
            Op::Append { .. } => unreachable!("appends were collected before"),
            Op::Create => {
                log.apply_create(position);
                let mut catalog = self.shared.catalog.lock();
                catalog.insert(log.id(), log.clone());
            }
            Op::Truncate(to) => {
                log.apply_truncate(to, position)?;
                // Batches that the pending truncation kept in memory can now be dropped like
                // others.
                self.oldest.push_back((log.clone(), to));
            }
            Op::Restart(at) => log.apply_restart(at, position)?,
            Op::LogStart { to, .. } => log.apply_log_start(to, position)?,
            Op::Swap { swap, index } => log.apply_swap(&swap, &index, position)?,
            Op::Skip(to) => log.apply_skip(to, position),
            Op::Delete => {
                self.forget(log);
                log.apply_delete()?;
            }
            Op::SetAside(kept) => {
                self.forget(log);
                log.apply_set_aside(&self.shared.dirs.root.join(kept))?;
            }
        }
        Ok(())
    }

    fn forget(&mut self, log: &PartitionLog) {
        self.shared.catalog.lock().remove(&log.id());
        self.prune_at = self.prune_at.saturating_sub(ENTRIES_PER_LOG);
    }

    /// Removes the entries whose batches left the cache by deletion, retention or compaction. While
    /// the cache is not full, eviction never reaches them. Takes amortized constant time.
    fn prune(&mut self) {
        if self.oldest.len() >= self.prune_at {
            self.oldest
                .retain(|(log, to)| log.lock().tail.start().is_some_and(|start| start < *to));
            self.prune_at = 2 * self.oldest.len();
        }
    }

    fn evict(&mut self) {
        let limit = self.shared.config.cache_bytes;
        loop {
            let cached = self.shared.cached_bytes.load(Ordering::Relaxed);
            let Some((log, to)) = self.oldest.front().filter(|_| cached > limit) else {
                return;
            };
            if !log.evict(*to, cached - limit) {
                self.oldest.pop_front();
            }
        }
    }
}
