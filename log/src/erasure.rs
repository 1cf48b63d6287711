//! Erases the records that retention, compaction, a trim or a deletion has removed from their logs.
//! They remain in three places: the segment in which a log now starts, the files of the journal,
//! and retained journal files.
//!
//! Erasing them from a file means copying its other records. Most files go by themselves soon
//! after their first record, so a regular pass only erases what the pass before has seen.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_model::{Offset, TopicIdPartition};

use crate::entry::NO_LOG;
use crate::error::{IoContext as _, LogError};
use crate::partition::{PartitionLog, Physical};
use crate::retained::SharedCollector;
use crate::shared::Shared;
use crate::wal::file_numbers;

/// Counts the removals of records.
#[derive(Debug, Default)]
pub(crate) struct Removals {
    noted: AtomicU64,
    /// No file has a record of so many removals.
    erased: AtomicU64,
}

impl Removals {
    pub fn note(&self) {
        self.noted.fetch_add(1, Ordering::AcqRel);
    }

    pub fn are_pending(&self) -> bool {
        self.erased.load(Ordering::Acquire) < self.noted.load(Ordering::Acquire)
    }
}

/// Erases the removed records of one store.
#[derive(Debug)]
pub struct Eraser {
    shared: Arc<Shared>,
    collector: SharedCollector,
    /// What had removed records at the last pass.
    seen_segments: BTreeSet<(TopicIdPartition, Offset)>,
    seen_files: BTreeSet<u64>,
    /// The journal has no record of so many removals.
    left_journal: u64,
}

impl Eraser {
    pub(crate) fn new(shared: Arc<Shared>, collector: SharedCollector) -> Eraser {
        Eraser {
            shared,
            collector,
            seen_segments: BTreeSet::new(),
            seen_files: BTreeSet::new(),
            left_journal: 0,
        }
    }

    /// Erases the records that were removed before the previous call. Returns false if some remain,
    /// because their log is corrupt or is being compacted. Blocks.
    pub fn erase_older(&mut self) -> Result<bool, LogError> {
        self.pass(false)
    }

    /// Like [`Eraser::erase_older`], for all records that were removed before this call.
    pub fn erase_all(&mut self) -> Result<bool, LogError> {
        self.check_room(0)?;
        // Removals are noted when they reach the segments.
        self.await_journal()?;
        self.pass(true)
    }

    fn pass(&mut self, erases_all: bool) -> Result<bool, LogError> {
        let removals = &self.shared.removals;
        let noted = removals.noted.load(Ordering::Acquire);
        if !removals.are_pending() {
            return Ok(true);
        }
        if self.left_journal < noted {
            self.renew_journal()?;
            self.left_journal = noted;
        }
        // Each of the two goes on after a failure of the other: a full disk refuses some copies.
        let segments = self.erase_in_segments(erases_all);
        let seen = std::mem::take(&mut self.seen_files);
        let is_due = |number: u64| erases_all || seen.contains(&number);
        self.seen_files = (self.collector).run(&self.shared, |it| it.erase(&is_due))?;
        self.remove_discarded()?;
        let is_done = segments? && !self.seen_files.iter().any(|number| is_due(*number));
        if self.seen_files.is_empty() && self.seen_segments.is_empty() {
            (self.shared.removals.erased).fetch_max(noted, Ordering::AcqRel);
        }
        Ok(is_done)
    }

    fn erase_in_segments(&mut self, erases_all: bool) -> Result<bool, LogError> {
        let seen = std::mem::take(&mut self.seen_segments);
        let logs: Vec<_> = self.shared.catalog.lock().values().cloned().collect();
        let (mut is_done, mut failure) = (true, None);
        for log in logs {
            let base = match log.segment_to_erase() {
                Ok(None) => continue,
                Ok(Some(base)) => base,
                Err(error) => {
                    log.note_corruption(&error);
                    log.log_start()
                }
            };
            if erases_all || seen.contains(&(log.id(), base)) {
                match log.erase_in(base) {
                    Ok(true) | Err(LogError::Gone { .. }) => continue,
                    Ok(false) => is_done = false,
                    Err(error) => failure = Some(error),
                }
            }
            self.seen_segments.insert((log.id(), base));
        }
        failure.map_or(Ok(is_done), Err)
    }

    /// Returns when the journal has only files that were created since this call.
    fn renew_journal(&self) -> Result<(), LogError> {
        self.check_room(self.shared.config.journal_file_bytes)?;
        let Shared { disk, dirs, .. } = &*self.shared;
        let newest = file_numbers(&**disk, &dirs.journal)?.pop();
        self.shared.renews_journal.store(true, Ordering::Release);
        self.await_journal()?;
        self.shared.await_checkpoint()?;
        self.shared.wait_until(|| {
            let numbers = file_numbers(&**disk, &dirs.journal)?;
            Ok(numbers.first().copied() > newest)
        })
    }

    /// Fails unless the journal can write so many bytes without waiting. A journal that waits for
    /// room also holds up the deletions that could free that room.
    fn check_room(&self, bytes: u64) -> Result<(), LogError> {
        let Shared {
            disk, dirs, room, ..
        } = &*self.shared;
        let free = disk.free_space(&dirs.root);
        let free = free.or_log("get the free space of", &dirs.root)?;
        if room.is_awaited() || free + room.reserve.held_bytes() < bytes {
            let full = Err(io::Error::from(io::ErrorKind::StorageFull));
            return full.or_log("begin a new journal file in", &dirs.journal);
        }
        Ok(())
    }

    /// Writes an entry that changes nothing, and waits until all before it are in the segments.
    fn await_journal(&self) -> Result<(), LogError> {
        let (empty, settings) = (Physical::empty(Offset::ZERO), Default::default());
        PartitionLog::new(&self.shared, NO_LOG, empty, settings).sync()?;
        self.shared.await_lanes()
    }

    fn remove_discarded(&self) -> Result<(), LogError> {
        let Shared { disk, dirs, .. } = &*self.shared;
        let entries = disk.list(&dirs.discarded).or_log("list", &dirs.discarded)?;
        let mut paths = entries.into_iter().map(|it| dirs.discarded.join(it.name));
        paths.try_for_each(|path| self.shared.remove(&path))
    }
}
