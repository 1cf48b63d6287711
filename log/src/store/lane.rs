//! A lane: a unit that writes what the journal has made durable to the segments of its logs,
//! through the page cache: the batches, or their extents. Nobody waits for that, so it lingers and
//! writes many appends at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ottla_model::TopicIdPartition;

use super::eviction::Eviction;
use super::maintenance::Bell;
use crate::entry::{Batches, Op};
use crate::error::LogError;
use crate::partition::PartitionLog;
use crate::queue::Taken;
use crate::shared::{Group, Queued, Shared};
use crate::unit::{Next, Unit};
use crate::wal::WalPosition;

type Appends = Vec<Batches>;
/// Order matters only within a log, so all its appends can be written together.
type ByLog = BTreeMap<TopicIdPartition, Vec<(WalPosition, Queued)>>;

pub(super) struct Lane {
    number: usize,
    shared: Arc<Shared>,
    /// Signalled when enough has been written for a checkpoint.
    bell: Arc<Bell>,
    eviction: Arc<Eviction>,
    /// Until when the groups that wait now may linger. Once that has passed, all are written.
    lingers_until: Option<Instant>,
}

impl Unit for Lane {
    fn step(&mut self) -> Next {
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
        eviction: Arc<Eviction>,
    ) -> Lane {
        Lane {
            number,
            shared,
            bell,
            eviction,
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

    fn apply_all(&mut self, groups: Vec<Group>) -> Result<(), LogError> {
        if self.shared.awaits_lane.load(Ordering::SeqCst) {
            self.shared.journal.consumer.set();
        }
        let (mut by_log, count) = (ByLog::new(), groups.len());
        for (position, queued) in groups.into_iter().flat_map(|it| it.ops) {
            let ops = by_log.entry(queued.log.id()).or_default();
            ops.push((position, queued));
        }
        let mut logs = by_log.into_values();
        logs.try_for_each(|ops| self.apply_to_one(ops))?;
        self.shared.lanes.finished(self.number, count);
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
            if let Op::Append { batches, .. } = op {
                appends.push(batches);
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
            Op::Swap { swap, new } => log.apply_swap(&swap, &new, position)?,
            Op::Seal(base) => log.apply_seal(base, position)?,
            Op::DeletedBatches(state) => log.apply_deleted_batches(state, position),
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
