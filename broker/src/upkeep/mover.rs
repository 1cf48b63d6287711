//! Moves replicas between log directories, one at a time: copies the log, lets the replica write to
//! both, records that the copy is the replica, and deletes the old log. Clients feel no pause.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_replicas::copy_reads::read_across_segments;
use ottla_broker_replicas::dirs::{LogDir, LogDirs};
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_replicas::replica::{Claim, Replica, Stored};
use ottla_log::unit::Next;
use ottla_log::{LogError, PartitionLog, ReadError};
use ottla_model::Offset;
use ottla_model::batch::BatchHeader;
use ottla_shell::error_chain;
use tokio::time::Instant;

/// The most bytes that one step copies.
const STEP_BYTES: usize = 4 * 1024 * 1024;
/// How often an idle mover looks for work.
const INTERVAL: Duration = Duration::from_millis(200);
/// How long reads of the old log have to end before it is deleted.
const READS_END: Duration = Duration::from_secs(1);

pub struct Mover {
    manager: Arc<ReplicaManager>,
    current: Option<Move>,
}

struct Move {
    replica: Arc<Replica>,
    from: Stored,
    to: Stored,
    /// How often the source had been truncated when the copy began. `None` before that.
    truncations: Option<u64>,
    _claim: Claim,
}

impl Mover {
    pub fn new(manager: Arc<ReplicaManager>) -> Mover {
        let current = None;
        Mover { manager, current }
    }

    pub fn step(&mut self) -> Next {
        let Some(mut it) = self.current.take().or_else(|| self.begin()) else {
            return Next::OnSignal(Some(INTERVAL));
        };
        if !self.is_wanted(&it) {
            return Next::Now;
        }
        match self.advance(&mut it) {
            Ok(Some(pause)) => {
                self.current = Some(it);
                Next::OnSignal(Some(pause))
            }
            Ok(None) => Next::OnSignal(Some(READS_END)),
            Err(error) => {
                tracing::warn!(partition = %it.replica.id, error = %error_chain(&error),
                    "the move of a replica to another log directory begins again");
                it.replica.end_mirror(false);
                Next::OnSignal(Some(READS_END))
            }
        }
    }

    fn begin(&self) -> Option<Move> {
        let dirs = self.manager.dirs();
        if dirs.has_leftovers() {
            self.manager.change_dirs(LogDirs::delete_spare_copies);
        }
        let begin = |(id, to): (_, Arc<LogDir>)| {
            self.manager.change_dirs(|dirs| {
                if dirs.home(id).is_none_or(|home| home.id == to.id) {
                    // The replica has left this broker, or was rebuilt at its target.
                    dirs.request_moves(&[(id, to.id)]);
                    return None;
                }
                let replica = self.manager.get(id)?;
                to.space.fits(replica.log().size_bytes()).then_some(())?;
                let (claim, from) = (replica.claim()?, replica.stored());
                let log = dirs.begin_move(id, &to, from.log.settings())?;
                Some(Move {
                    replica,
                    from,
                    to: Stored { dir: to, log },
                    truncations: None,
                    _claim: claim,
                })
            })
        };
        dirs.moves().into_iter().find_map(begin)
    }

    fn is_wanted(&self, it: &Move) -> bool {
        let (id, to) = (it.replica.id, &it.to.dir);
        let replica = self.manager.get(id);
        replica.is_some_and(|replica| Arc::ptr_eq(&replica, &it.replica))
            && it.from.dir.is_online()
            && self.manager.dirs().is_moving(id, to)
    }

    /// Returns the pause before the next step; `None` when the move has ended.
    fn advance(&self, it: &mut Move) -> Result<Option<Duration>, LogError> {
        let (began, limit) = (Instant::now(), self.manager.throttles.of_log_dirs());
        if it.to.dir.space.is_short() {
            tracing::warn!(partition = %it.replica.id, to = %it.to.dir.path.display(),
                "the target of a move is full; the copy is deleted, and begins again when it fits");
            return Ok(None);
        }
        let room = match limit.room(began) {
            Ok(room) => room.min(STEP_BYTES),
            Err(at) => return Ok(Some(at - began)),
        };
        let end = it.from.log.log_end();
        limit.sent(it.copy(room)?);
        it.to.log.sync()?;
        let is_near = it.to.log.log_end() >= end;
        match it.truncations.filter(|_| is_near) {
            Some(truncations) if it.replica.begin_mirror(&it.to, truncations)? => {}
            _ => return Ok(Some(it.from.log.pause_after_read(began.elapsed()))),
        }
        it.to.log.sync()?;
        // It also covers producers whose batches retention has deleted.
        it.replica.save_producers_in(&it.to.log)?;
        self.manager.change_dirs(|dirs| self.switch(it, dirs));
        Ok(None)
    }

    fn switch(&self, it: &Move, dirs: &LogDirs) {
        let (id, from, to) = (it.replica.id, &it.from.dir, &it.to.dir);
        if self.is_wanted(it) {
            if let Err(error) = dirs.commit_move(id, from, to) {
                // Otherwise the broker stops, and either log may count.
                if ottla_log::disk::is_want_of_room(&error) {
                    it.replica.end_mirror(false);
                }
                return;
            }
            if it.replica.end_mirror(true) {
                tracing::info!(partition = %id, from = %from.path.display(),
                    to = %to.path.display(), "moved a replica to another log directory");
                return;
            }
            tracing::warn!(partition = %id, to = %to.path.display(),
                "cancelled the move of a replica, because one of its two logs failed");
            if !dirs.revert_move(id, from, to) {
                return;
            }
        }
        it.replica.end_mirror(false);
    }
}

impl Move {
    /// Copies the next batches, and returns their size.
    fn copy(&mut self, max_bytes: usize) -> Result<usize, LogError> {
        let (source, target) = (&*self.from.log, &*self.to.log);
        let truncations = Some(source.truncations());
        let (start, end) = (source.log_start(), source.log_end());
        let is_new = self.truncations != truncations || target.log_end() < start;
        let from = if is_new { start } else { target.log_end() };
        let batches = match self
            .replica
            .checked(read_across_segments(source, from, end, max_bytes))
        {
            Ok(batches) if Some(source.truncations()) == truncations => batches,
            // The log has changed meanwhile, which the next step notices.
            Ok(_) | Err(ReadError::OutOfRange { .. }) => return Ok(0),
            Err(error) => {
                let (id, source) = (source.id(), Box::new(error));
                return Err(LogError::Read { id, source });
            }
        };
        if is_new {
            // The log may start within its first batch.
            let first = batches.first().and_then(|it| BatchHeader::decode(it));
            target.restart_at(first.map_or(start, |it| it.base_offset.min(start)))?;
            self.truncations = truncations;
        }
        append(target, batches, end)
    }
}

/// Appends what a read below `end` has returned.
fn append(log: &PartitionLog, batches: Vec<Bytes>, end: Offset) -> Result<usize, LogError> {
    let bytes = batches.iter().map(Bytes::len).sum();
    if batches.is_empty() {
        log.skip_to(end)?;
    }
    for batches in batches {
        log.append_replicated(0, batches)?;
    }
    Ok(bytes)
}
