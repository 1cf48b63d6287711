//! A lane: a unit that writes what the journal has made durable to the segments of its logs,
//! through the page cache. It syncs placed appends, of which the journal has only the headers, and
//! reports them. For other appends nobody waits, so it lingers and writes many at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_model::{Offset, TopicIdPartition};

use super::eviction::Eviction;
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
/// Order matters only within a log, so all its appends can be written together.
type ByLog = BTreeMap<TopicIdPartition, Vec<(WalPosition, Queued)>>;

/// Groups that are in the segments, and whose placed appends are not synced.
#[derive(Default)]
struct Written {
    placed: BTreeMap<TopicIdPartition, (Arc<PartitionLog>, Offset)>,
    /// The size of the placed appends.
    bytes: u64,
    tickets: Vec<Ticket>,
    groups: usize,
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
    number: usize,
    shared: Arc<Shared>,
    /// Signalled when enough has been written for a checkpoint.
    bell: Arc<Bell>,
    observers: Arc<Observers>,
    eviction: Arc<Eviction>,
    written: Written,
    /// Whether the next step syncs and reports `written`.
    has_written: bool,
    /// Until when the groups that wait now may linger. Once that has passed, all are written.
    lingers_until: Option<Instant>,
}

impl Unit for Lane {
    fn step(&mut self) -> Next {
        if std::mem::take(&mut self.has_written) {
            return self.settle().map_or(Next::Never, |()| Next::Now);
        }
        if let Some(left) = self.linger() {
            return Next::OnSignal(Some(left));
        }
        let backlog = &self.shared.lanes.backlogs[self.number].groups;
        let taken = backlog.take(self.shared.config.group_bytes_max);
        if backlog.is_empty() {
            self.lingers_until = None;
        }
        match taken {
            Taken::Closed => Next::Never,
            Taken::Nothing => Next::OnSignal(None),
            Taken::Items(groups) => self.apply_all(groups).map_or(Next::Never, |()| Next::Now),
        }
    }
}

impl Lane {
    pub fn new(
        number: usize,
        shared: Arc<Shared>,
        bell: Arc<Bell>,
        observers: Arc<Observers>,
        eviction: Arc<Eviction>,
    ) -> Lane {
        Lane {
            number,
            shared,
            bell,
            observers,
            eviction,
            written: Written::default(),
            has_written: false,
            lingers_until: None,
        }
    }

    /// How much longer the waiting groups may linger.
    fn linger(&mut self) -> Option<Duration> {
        let backlog = &self.shared.lanes.backlogs[self.number];
        let is_urgent = backlog.take_urgency();
        if backlog.groups.is_empty() || backlog.groups.is_closed() {
            return None;
        }
        let config = &self.shared.config;
        let now = config.scheduler.now();
        let until = self.lingers_until.get_or_insert(now + config.linger);
        if is_urgent {
            *until = now;
        }
        Some(until.saturating_duration_since(now)).filter(|left| !left.is_zero())
    }

    /// Groups that wait together are synced together.
    fn apply_all(&mut self, groups: Vec<Group>) -> Result<(), LogError> {
        if self.shared.awaits_lane.load(Ordering::SeqCst) {
            self.shared.journal.consumer.set();
        }
        let mut by_log = ByLog::new();
        for group in groups {
            if self.written.must_be_durable_before(&group) {
                self.apply(&mut by_log)?;
                self.settle()?;
            }
            self.collect(group, &mut by_log);
        }
        self.apply(&mut by_log)?;
        self.has_written = true;
        Ok(())
    }

    fn collect(&mut self, group: Group, by_log: &mut ByLog) {
        for (position, queued) in group.ops {
            let id = queued.log.id();
            if let (Some(from), Op::Append { bytes, .. }) = (group.placed.get(&id), &queued.op) {
                self.written.add(&queued.log, *from, bytes.len());
            }
            by_log.entry(id).or_default().push((position, queued));
        }
        self.written.groups += 1;
        self.written.tickets.extend(group.tickets);
    }

    fn apply(&mut self, by_log: &mut ByLog) -> Result<(), LogError> {
        let mut logs = std::mem::take(by_log).into_values();
        logs.try_for_each(|ops| self.apply_to_one(ops))
    }

    /// Makes what was written durable as far as the journal does not have it, and reports it.
    fn settle(&mut self) -> Result<(), LogError> {
        let written = std::mem::take(&mut self.written);
        let synced = placing::sync(&self.shared, written.placed.values());
        self.noted(synced)?;
        let placed = &self.shared.placed_bytes;
        placed.fetch_add(written.bytes, Ordering::Relaxed);
        self.shared.lanes.finished(self.number, written.groups);
        self.observers.tell_flushed(&flushed(&written.tickets));
        written.tickets.iter().for_each(|it| it.log.lane_has_told());
        if self.shared.is_checkpoint_due() {
            self.bell.ring();
        }
        self.eviction.evict(&self.shared);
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
            self.eviction.written(log, end);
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
                self.eviction.written(log, to);
            }
            Op::Restart(at) => log.apply_restart(at, position)?,
            Op::LogStart { to, .. } => log.apply_log_start(to, position)?,
            Op::Swap { swap, index } => log.apply_swap(&swap, &index, position)?,
            Op::Skip(to) => log.apply_skip(to, position),
            Op::Delete => {
                self.forget(log);
                log.apply_delete()?;
                self.bell.deleted();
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
        self.eviction.log_ended();
    }
}
