//! A compaction unit. It regularly looks for the log that needs compaction most, on leaders and
//! followers alike, and runs the storage's compactor on it, one log at a time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_broker_core::partition::Partition;
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_replicas::replica::{Replica, Stored};
use ottla_broker_tier::Tiering;
use ottla_log::unit::Next;
use ottla_log::{CompactionNeed, KnownProducers, LogError};
use ottla_model::Offset;
use ottla_model::TopicIdPartition;
use ottla_shell::{Clock, error_chain};

use super::periodic::CaughtUp;

/// How long a log is skipped after its files could not be read or written.
const FAILURE_PAUSE: Duration = Duration::from_secs(600);
/// How long a checkpoint usually takes at most.
const CHECKPOINT_WAIT: Duration = Duration::from_secs(1);

/// Compacts the logs that need it, one in each step.
pub struct Compaction {
    pub manager: Arc<ReplicaManager>,
    /// Which logs this unit compacts: its number, and how many units there are.
    pub shard: (usize, usize),
    pub clock: Clock,
    pub tiering: Option<Arc<Tiering>>,
    pub schedule: Schedule,
    pub caught_up: CaughtUp,
    /// Logs whose compaction failed, and until when they are skipped.
    pub paused: BTreeMap<TopicIdPartition, Instant>,
    /// The batches that cannot be unpacked, as far as they were logged.
    pub told: Unreadable,
}

/// When to search for logs. A pass takes only segments that a checkpoint contains, so a search that
/// requests a checkpoint is followed by a second one. That happens once in an interval.
#[derive(Debug)]
pub struct Schedule {
    interval: Duration,
    second_search: Option<Instant>,
}

impl Schedule {
    pub fn new(interval: Duration) -> Schedule {
        Schedule {
            interval,
            second_search: None,
        }
    }

    /// For a log that needs a checkpoint: whether to request one, and when to try the log again.
    fn await_checkpoint(&mut self, now: Instant) -> (bool, Instant) {
        match self.second_search {
            Some(at) if now < at => (true, at),
            Some(at) if now < at + self.interval => (false, at + self.interval),
            _ => {
                let at = now + CHECKPOINT_WAIT.min(self.interval);
                (true, *self.second_search.insert(at))
            }
        }
    }

    /// The time until the next search.
    fn pause(&self, now: Instant) -> Duration {
        let second = self.second_search.filter(|at| now < *at);
        second.map_or(self.interval, |at| at - now)
    }
}

/// For each log, the number of batches that cannot be unpacked, as last logged. Every pass finds
/// them again, but each is logged once.
#[derive(Debug, Default)]
pub struct Unreadable(BTreeMap<TopicIdPartition, u64>);

impl Unreadable {
    /// Records the result of a pass. Returns whether there are more such batches than were logged.
    fn is_news(&mut self, id: TopicIdPartition, batches: u64) -> bool {
        let before = match batches {
            0 => self.0.remove(&id),
            batches => self.0.insert(id, batches),
        };
        batches > before.unwrap_or_default()
    }

    /// Removes logs that are no longer on this broker.
    fn retain(&mut self, is_here: impl Fn(TopicIdPartition) -> bool) {
        self.0.retain(|id, _| is_here(*id));
    }
}

impl Compaction {
    pub fn step(&mut self) -> Next {
        let caught_up = *self.caught_up.borrow();
        let now = Instant::now();
        self.paused.retain(|_, until| *until > now);
        match caught_up.then(|| self.dirtiest()).flatten() {
            Some(replica) if self.compact(&replica) => Next::Now,
            Some(_) => Next::Never,
            None => {
                self.told.retain(|id| self.manager.get(id).is_some());
                Next::OnSignal(Some(self.schedule.pause(now)))
            }
        }
    }

    /// The replica that needs compaction most. Overdue ones come first.
    fn dirtiest(&self) -> Option<Arc<Replica>> {
        let now = self.clock.wall();
        let mut most: Option<(CompactionNeed, Arc<Replica>)> = None;
        let (shard, shards) = self.shard;
        let all = self.manager.all().into_iter();
        for replica in all.filter(|it| it.id.shard(shards) == shard && !it.is_claimed()) {
            if self.paused.contains_key(&replica.id)
                || replica.log().settings().compaction.is_none()
            {
                continue;
            }
            let Some(bound) = replica.with_core(Partition::stable_offset) else {
                continue;
            };
            let Ok(Some(need)) = replica.log().compaction_need(now, bound) else {
                continue;
            };
            if most.as_ref().is_none_or(|(known, _)| *known < need) {
                most = Some((need, replica));
            }
        }
        most.map(|(_, replica)| replica)
    }

    /// False once the store is closed.
    fn compact(&mut self, replica: &Arc<Replica>) -> bool {
        let Some(_claim) = replica.claim() else {
            return true;
        };
        let Stored { dir, log } = replica.stored();
        // Under one lock, so that what is known of producers belongs to this offset.
        let known =
            replica.with_core(|core| Some((core.stable_offset()?, core.producers()?.known())));
        let id = replica.id;
        let done = match known {
            Some((bound, (remembered, aborted))) => {
                let now = self.clock.wall();
                let aborted = aborted.iter().map(|it| ((it.producer, it.first), it.last));
                let backed_up_to = self.tiering.as_ref().and_then(|it| it.uploaded_to(id));
                let tiered = replica.with_core(Partition::tier).map(|_| Offset::ZERO);
                let kept_from = [tiered.or(backed_up_to), replica.tombstones_kept_from()];
                let producers = KnownProducers {
                    remembered,
                    aborted: aborted.collect(),
                    others_compacted_to: self.manager.allow_tombstone_removal(replica),
                    keeps_tombstones_from: kept_from.into_iter().flatten().min(),
                };
                // Later records must not replace those that a restore point has yet to upload.
                let cut = self.tiering.as_ref().and_then(|it| it.pending_cut(id));
                let bound = cut.map_or(bound, |it| bound.min(it.cut.stable));
                dir.store.compactor().compact(&log, now, bound, &producers)
            }
            None => Ok(None),
        };
        if let Ok(Some(done)) = &done {
            replica.forget_aborted(&done.markers);
        }
        match done {
            Ok(Some(done)) if !done.is_cancelled => {
                if self.told.is_news(id, done.unreadable_batches) {
                    tracing::warn!(partition = %id, batches = done.unreadable_batches,
                        "some batches cannot be decompressed; compaction leaves them unchanged");
                }
                if done.replaced > 0 {
                    tracing::info!(partition = %id, segments = done.replaced, by = done.by,
                        bytes_before = done.bytes_before, bytes_after = done.bytes_after,
                        "compacted");
                }
            }
            // The log changed during the pass or waits for a checkpoint. A later pass compacts it.
            Ok(_) => {
                let (is_requested, until) = self.schedule.await_checkpoint(Instant::now());
                if is_requested {
                    self.manager.request_checkpoint();
                }
                self.paused.insert(id, until);
            }
            Err(LogError::Closed) => return false,
            Err(LogError::Failed { .. }) => {
                self.paused
                    .insert(id, Instant::now() + self.schedule.interval);
            }
            Err(LogError::Gone { .. }) => {}
            Err(LogError::Read { source, .. }) if source.is_damage() => {
                replica.log().note_corruption(&source);
            }
            Err(error) => {
                tracing::error!(partition = %id, error = %error_chain(&error),
                    "compaction of a log failed; the log is unchanged");
                self.paused.insert(id, Instant::now() + FAILURE_PAUSE);
            }
        }
        true
    }
}

#[cfg(test)]
mod coordinator_tests;

#[cfg(test)]
mod tests {
    use ottla_model::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_log_waits_for_its_checkpoint_and_not_for_another_interval() {
        let (interval, start) = (Duration::from_secs(15), Instant::now());
        let mut schedule = Schedule::new(interval);
        assert_eq!(schedule.pause(start), interval);
        let second = start + CHECKPOINT_WAIT;
        for _ in 0..2 {
            assert_eq!(schedule.await_checkpoint(start), (true, second));
        }
        assert_eq!(schedule.pause(start), CHECKPOINT_WAIT);
        // Segments that were sealed meanwhile cause no series of checkpoints.
        let next = second + interval;
        assert_eq!(schedule.await_checkpoint(second), (false, next));
        assert_eq!(schedule.pause(second), interval);
        let again = schedule.await_checkpoint(next);
        assert_eq!(again, (true, next + CHECKPOINT_WAIT));
    }

    #[test]
    fn batches_that_cannot_be_unpacked_are_told_once_until_there_are_more() {
        let id = |index| TopicIdPartition::new(TopicId::ZERO, PartitionIndex(index));
        let mut told = Unreadable::default();
        let mut news = |index, batches| told.is_news(id(index), batches);
        assert!(!news(0, 0));
        assert!(news(0, 1));
        assert!(!news(0, 1), "the same again");
        assert!(news(1, 1), "of another log");
        assert!(news(0, 2), "one more");
        assert!(!news(0, 1), "one is gone");
        assert!(!news(0, 0));
        assert!(news(0, 1), "a new one, since the others are gone");
        told.retain(|kept| kept == id(1));
        assert!(told.is_news(id(0), 1));
        assert!(!told.is_news(id(1), 1));
    }
}
