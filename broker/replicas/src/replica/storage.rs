//! Where a replica is stored, and how it changes its directory without a pause. At the end of a
//! move, every change goes to both logs and counts as durable when both have it. So either may be
//! the replica after a crash.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_broker_core::partition::Input;
use ottla_log::{LogError, PartitionLog, ReadOutcome};
use ottla_model::{DirectoryId, Offset};

use super::Replica;
use crate::dirs::LogDir;

/// A log, and its directory.
#[derive(Clone)]
pub struct Stored {
    pub dir: Arc<LogDir>,
    pub log: Arc<PartitionLog>,
}

/// How far a replica's changes are durable. Kept under the lock of its core.
#[derive(Default)]
pub(super) struct Durability {
    /// The ticket of the last change.
    pub issued: u64,
    flushed: Flushed,
    mirror: Option<Box<Mirror>>,
}

/// The second log.
struct Mirror {
    stored: Stored,
    has_failed: bool,
}

/// The tickets that the replica's log and its mirror have reported.
#[derive(Default)]
struct Flushed {
    own: u64,
    mirror: Option<u64>,
}

impl Flushed {
    /// The mirror may report 0 again, which is the ticket of all that was copied to it.
    fn in_mirror(&mut self, ticket: u64) {
        self.mirror = self.mirror.map(|known| known.max(ticket));
    }

    fn end_mirror(&mut self, switches: bool) {
        let mirror = self.mirror.take().filter(|_| switches);
        self.own = mirror.unwrap_or(self.own);
    }

    fn durable(&self) -> u64 {
        self.own.min(self.mirror.unwrap_or(u64::MAX))
    }
}

impl Durability {
    /// Makes a change in the mirror, if there is one. After a failure nothing becomes durable until
    /// the mirror is removed.
    pub fn mirror(&mut self, change: impl FnOnce(&PartitionLog) -> Result<(), LogError>) {
        if let Some(mirror) = self.mirror.as_mut().filter(|it| !it.has_failed) {
            mirror.has_failed = change(&mirror.stored.log).is_err();
        }
    }

    pub fn is_mirror(&self, log: &PartitionLog) -> bool {
        let mut mirror = self.mirror.iter();
        mirror.any(|it| !it.has_failed && std::ptr::eq(log, &*it.stored.log))
    }

    fn input(&self) -> Input {
        let ticket = self.flushed.durable();
        Input::Flushed { ticket }
    }
}

/// The right to rewrite or to copy a replica's segments, which compaction and a move exclude each
/// other from.
pub struct Claim(Arc<Replica>);

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.is_claimed.store(false, Ordering::Release);
    }
}

impl Replica {
    pub fn stored(&self) -> Stored {
        self.stored.read().clone()
    }

    pub fn log(&self) -> Arc<PartitionLog> {
        Arc::clone(&self.stored.read().log)
    }

    pub fn dir(&self) -> Arc<LogDir> {
        Arc::clone(&self.stored.read().dir)
    }

    /// `None` while somebody else has the claim.
    pub fn claim(self: &Arc<Self>) -> Option<Claim> {
        (!self.is_claimed.swap(true, Ordering::AcqRel)).then(|| Claim(Arc::clone(self)))
    }

    pub fn is_claimed(&self) -> bool {
        self.is_claimed.load(Ordering::Acquire)
    }

    /// Makes compaction keep the tombstones and transaction markers from this offset on.
    ///
    /// A running pass may still remove a tombstone or a marker, but only if an earlier pass has
    /// removed its records. So a reader that begins after this call misses no deletion.
    pub fn keep_tombstones_from(&self, offset: Option<Offset>) {
        *self.tombstones_kept_from.lock() = offset;
    }

    pub fn tombstones_kept_from(&self) -> Option<Offset> {
        *self.tombstones_kept_from.lock()
    }

    /// The log of this partition in a directory is durable up to a ticket.
    pub fn flushed(&self, dir: DirectoryId, ticket: u64) {
        let now = self.context.clock.now();
        self.step_with(
            |inner, _| {
                let durability = &mut inner.durability;
                match &durability.mirror {
                    _ if self.stored.read().dir.id == dir => durability.flushed.own = ticket,
                    Some(it) if it.stored.dir.id == dir => durability.flushed.in_mirror(ticket),
                    _ => return None,
                }
                Some(durability.input())
            },
            now,
        );
    }

    /// Completes a copy of the log from memory, and makes it the mirror. Returns false if it lacks
    /// more than that, or the log was truncated more often than the copy knows.
    pub fn begin_mirror(&self, copy: &Stored, truncations: u64) -> Result<bool, LogError> {
        let (mut inner, log) = (self.inner.lock(), self.log());
        let rest = log.read(copy.log.log_end(), Offset(i64::MAX), usize::MAX);
        let is_usable = !inner.broken && log.truncations() == truncations;
        let (true, Ok(ReadOutcome::Cached(rest))) = (is_usable, rest) else {
            return Ok(false);
        };
        for batches in rest {
            copy.log.append_replicated(0, batches)?;
        }
        copy.log.skip_to(log.log_end())?;
        copy.log.set_deleted_batches(&log.deleted_batches())?;
        let issued = inner.durability.issued;
        copy.log.advance_log_start_told(issued, log.log_start())?;
        inner.durability.mirror = Some(Box::new(Mirror {
            stored: copy.clone(),
            has_failed: false,
        }));
        inner.durability.flushed.mirror = Some(0);
        Ok(true)
    }

    /// Continues with the mirror alone if `switches`, else without it. Returns whether it switched,
    /// which it does not after one of the logs has failed.
    pub fn end_mirror(&self, switches: bool) -> bool {
        let (now, mut has_switched) = (self.context.clock.now(), false);
        self.step_with(
            |inner, _| {
                let mirror = inner
                    .durability
                    .mirror
                    .take_if(|it| !switches || !it.has_failed)?;
                inner.durability.flushed.end_mirror(switches);
                if switches {
                    let mut stored = self.stored.write();
                    mirror.stored.log.set_settings(stored.log.settings());
                    *stored = mirror.stored;
                    has_switched = true;
                }
                Some(inner.durability.input())
            },
            now,
        );
        has_switched
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mirrored(own: u64, mirror: u64) -> Flushed {
        let mirror = Some(mirror);
        Flushed { own, mirror }
    }

    #[test]
    fn a_change_is_durable_when_both_logs_have_it() {
        let mut flushed = mirrored(7, 0);
        assert_eq!(flushed.durable(), 0);
        flushed.in_mirror(5);
        assert_eq!(flushed.durable(), 5);
        flushed.in_mirror(9);
        assert_eq!(flushed.durable(), 7);
    }

    #[test]
    fn the_ticket_of_copied_batches_takes_nothing_back() {
        let mut flushed = mirrored(7, 7);
        flushed.in_mirror(0);
        assert_eq!(flushed.durable(), 7);
    }

    #[test]
    fn after_a_move_only_the_remaining_log_counts() {
        for (switches, durable) in [(true, 5), (false, 7)] {
            let mut flushed = mirrored(7, 5);
            flushed.end_mirror(switches);
            flushed.in_mirror(9);
            assert_eq!(flushed.durable(), durable);
        }
    }
}
