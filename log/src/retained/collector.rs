//! The garbage collector of retained files. It counts the extents in each file, copies those of the
//! emptiest files into their segments, syncs the segments, and removes the files.
//!
//! It counts by the extents files on the disk. That is safe for three reasons. A file in
//! `retained/` gets no new extents. An extents file is removed or truncated only after the journal
//! has made that durable. A copy stays hidden until its retained file is gone.
//!
//! A list that lacks extents marks its segment as corrupt, and every file with batches of a corrupt
//! segment stays until the repair.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use ottla_model::{Offset, TopicIdPartition};
use parking_lot::Mutex;

use super::contents::Contents;
use super::losses::find_lost_extents;
use super::victims::{self, FileUse, SinceCount};
use crate::disk::{DirEntry, OpenMode};
use crate::error::{IoContext as _, LogError, ReadError};
use crate::partition::{PartitionLog, find_vanished_segments};
use crate::segment::{Segment, log_path};
use crate::shared::Shared;
use crate::unit::{Next, Unit};
use crate::wal::{file_numbers, file_path};

/// After a count, the next one waits this many times as long as it took.
const PAUSE_PER_COUNT: u32 = 10;

/// Removes the garbage of one store.
#[derive(Debug)]
pub(crate) struct Collector {
    pub(super) shared: Arc<Shared>,
    /// The sizes of the retained files, by number.
    sizes: BTreeMap<u64, u64>,
    /// The highest file number that the last count saw.
    counted_to: u64,
    /// The garbage that the last count has left, and that could be collected.
    garbage_bytes: u64,
    /// What kept files at the last count. An operator may remove the logs that were set aside.
    set_aside: Vec<DirEntry>,
    awaited_repairs: Vec<(TopicIdPartition, Range<Offset>)>,
    not_before: Instant,
    has_warned: bool,
}

/// The collector of a store, which its unit and the eraser use in turn.
#[derive(Debug, Clone)]
pub(crate) struct SharedCollector(Arc<Mutex<Collector>>);

impl SharedCollector {
    pub fn new(collector: Collector) -> SharedCollector {
        SharedCollector(Arc::new(Mutex::new(collector)))
    }

    /// Waits for the collector as the store's scheduler allows, and runs `work` with it.
    pub fn run<T>(
        &self,
        shared: &Shared,
        work: impl FnOnce(&mut Collector) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        loop {
            if let Some(mut collector) = self.0.try_lock() {
                return work(&mut collector);
            }
            shared.wait_until(|| Ok(!self.0.is_locked()))?;
        }
    }
}

impl Unit for SharedCollector {
    fn step(&mut self) -> Next {
        match self.0.try_lock() {
            Some(mut collector) => collector.step(),
            None => Next::OnSignal(Some(std::time::Duration::from_secs(1))),
        }
    }
}

impl Collector {
    pub fn new(shared: Arc<Shared>) -> Collector {
        Collector {
            not_before: shared.config.scheduler.now(),
            shared,
            sizes: BTreeMap::new(),
            counted_to: 0,
            garbage_bytes: 0,
            set_aside: Vec::new(),
            awaited_repairs: Vec::new(),
            has_warned: false,
        }
    }

    fn step(&mut self) -> Next {
        let config = &self.shared.config;
        let (now, interval) = (config.scheduler.now(), config.collect_interval);
        if self.shared.journal.is_closed() {
            return Next::Never;
        }
        if now >= self.not_before {
            match self.collect_if_due() {
                Ok(()) => self.has_warned = false,
                Err(_) if self.shared.journal.is_closed() => return Next::Never,
                Err(error) if !std::mem::replace(&mut self.has_warned, true) => tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "could not collect the garbage in retained journal files; will try again"
                ),
                Err(_) => {}
            }
        }
        Next::OnSignal(interval)
    }

    /// Counts and removes garbage, however little has changed. Blocks.
    pub fn collect_now(&mut self) -> Result<(), LogError> {
        self.counted_to = 0;
        self.collect_if_due()
    }

    /// Removes garbage, if enough has changed since the last call. Blocks.
    ///
    /// # Errors
    /// Only a failed sync is a failure of the store. After other errors, no extent is lost.
    pub fn collect_if_due(&mut self) -> Result<(), LogError> {
        self.shared.room.reserve.refill(self.free_bytes()?);
        find_vanished_segments(&self.shared);
        if !self.shared.retained.are_used() {
            return Ok(());
        }
        self.list_files()?;
        let retained = Arc::clone(&self.shared.retained);
        let released = &retained.released_bytes;
        let since = SinceCount {
            retained_bytes: self.sizes.values().sum(),
            new_bytes: self.sizes.range(self.counted_to + 1..).map(|it| it.1).sum(),
            released_bytes: released.load(Ordering::Relaxed),
            garbage_bytes: self.garbage_bytes,
            free_bytes: self.spare_bytes()?,
        };
        let dirs = &self.shared.dirs;
        let set_aside = [self.list(&dirs.stray)?, self.list(&dirs.quarantine)?].concat();
        let are_holds_equal =
            set_aside == self.set_aside && self.awaited_repairs() == self.awaited_repairs;
        if !since.is_count_due() && are_holds_equal {
            return Ok(());
        }
        let began = self.shared.config.scheduler.now();
        let counted = self.count();
        let now = self.shared.config.scheduler.now();
        self.not_before = now + (now - began) * PAUSE_PER_COUNT;
        let files = counted?;
        let logs: Vec<_> = self.shared.catalog.lock().values().cloned().collect();
        let log_bytes = logs.into_iter().map(|it| it.size_bytes()).sum();
        let chosen = victims::choose(files.clone(), log_bytes, self.spare_bytes()?);
        let collectable =
            |files: &[FileUse]| files.iter().map(FileUse::collectable_bytes).sum::<u64>();
        self.garbage_bytes = collectable(&files) - collectable(&chosen);
        self.remove_all(chosen)?;
        released.fetch_sub(since.released_bytes, Ordering::Relaxed);
        self.counted_to = self.sizes.keys().last().map_or(self.counted_to, |it| *it);
        self.set_aside = set_aside;
        Ok(())
    }

    /// Removes the files that are due and have records that their logs have removed. Returns the
    /// files that still have such records. Blocks.
    pub fn erase(&mut self, is_due: &dyn Fn(u64) -> bool) -> Result<BTreeSet<u64>, LogError> {
        let mut tainted = BTreeSet::new();
        if !self.shared.retained.are_used() {
            return Ok(tainted);
        }
        self.list_files()?;
        let logs = self.shared.catalog.lock().clone();
        let kept_from = |(id, log): (_, Arc<PartitionLog>)| (id, log.compacted_to());
        let kept_from: BTreeMap<_, _> = logs.into_iter().map(kept_from).collect();
        let is_removed = |(id, offsets): (&TopicIdPartition, &Range<Offset>)| {
            kept_from.get(id).is_none_or(|from| offsets.start < *from)
        };
        for &number in self.sizes.keys() {
            self.check_open()?;
            if Contents::of(&self.shared, number)?
                .logs
                .iter()
                .any(is_removed)
            {
                tainted.insert(number);
            }
        }
        if tainted.iter().any(|number| is_due(*number)) {
            let mut files = self.count()?;
            files.retain(|file| tainted.contains(&file.number) && is_due(file.number));
            files.sort_by_key(|file| file.live_bytes);
            self.remove_all(files)?;
        }
        tainted.retain(|number| self.sizes.contains_key(number));
        Ok(tainted)
    }

    /// A file that has vanished, since the last listing or during this listing, may be lost.
    fn list_files(&mut self) -> Result<(), LogError> {
        let Shared { disk, dirs, .. } = &*self.shared;
        let numbers = match file_numbers(&**disk, &dirs.retained) {
            Err(error) if error.is_not_found() => Vec::new(),
            listed => listed?,
        };
        let mut sizes = BTreeMap::new();
        for &number in &numbers {
            let path = file_path(&dirs.retained, number);
            let size = || disk.open(&path, OpenMode::Existing)?.size();
            let known = self.sizes.get(&number).copied();
            match known.map_or_else(size, Ok).or_log("get the size of", &path) {
                Err(error) if error.is_not_found() => {}
                size => _ = sizes.insert(number, size?),
            }
        }
        let mut expected = self.sizes.keys().chain(&numbers);
        if expected.any(|it| !sizes.contains_key(it)) {
            self.shared.retained.suspect_loss();
        }
        let retained = &self.shared.retained;
        let last = numbers.last().copied().unwrap_or(0);
        let unsaved = &retained.unsaved_contents;
        let released: Vec<_> = unsaved.lock().extract_if(..=last, |_, _| true).collect();
        for (number, contents) in released.iter().filter(|it| sizes.contains_key(&it.0)) {
            contents.save(&self.shared, *number);
        }
        let total = &self.shared.counters.retained_bytes;
        total.store(sizes.values().sum(), Ordering::Relaxed);
        self.sizes = sizes;
        find_lost_extents(&self.shared);
        Ok(())
    }

    fn free_bytes(&self) -> Result<u64, LogError> {
        let Shared { disk, dirs, .. } = &*self.shared;
        let free = disk.free_space(&dirs.root);
        free.or_log("get the free space of", &dirs.root)
    }

    /// The free space that appends may still take.
    fn spare_bytes(&self) -> Result<u64, LogError> {
        Ok((self.free_bytes()?).saturating_sub(self.shared.config.free_bytes_min))
    }

    /// The use of each file. Notes the segments whose lists lack extents.
    fn count(&self) -> Result<Vec<FileUse>, LogError> {
        let mut segments: BTreeMap<PathBuf, (Arc<PartitionLog>, Segment, u64)> = BTreeMap::new();
        let logs: Vec<_> = self.shared.catalog.lock().values().cloned().collect();
        for log in logs {
            for segment in log.written().into_iter().map(|written| written.segment) {
                let path = log_path(log.dir(), segment.base);
                segments.insert(path, (Arc::clone(&log), segment, 0));
            }
        }
        let mut live: BTreeMap<u64, u64> = BTreeMap::new();
        self.each_segment(&mut |path, stored| {
            let extents = self.extents_in(path, stored, 0..=u64::MAX)?.extents;
            for extent in &extents {
                *live.entry(extent.place.file).or_default() += u64::from(extent.bytes);
            }
            if let Some((_, segment, listed)) = segments.get_mut(path) {
                let within = extents.iter().filter(|it| it.position < segment.bytes);
                *listed = within
                    .map(|it| it.end().min(segment.bytes) - it.position)
                    .sum();
            }
            Ok(())
        })?;
        for (log, segment, listed) in segments.values() {
            check_list(log, segment, *listed);
        }
        let use_of = |(number, bytes): (&u64, &u64)| FileUse {
            number: *number,
            bytes: *bytes,
            live_bytes: live.get(number).copied().unwrap_or(0),
        };
        Ok(self.sizes.iter().map(use_of).collect())
    }

    /// The offsets for which journal files may be the last copy.
    fn awaited_repairs(&self) -> Vec<(TopicIdPartition, Range<Offset>)> {
        let mut awaited = Vec::new();
        for log in self.shared.corrupt_logs() {
            let segments = log.corrupt_segments().into_iter();
            awaited.extend(segments.map(|segment| (log.id(), segment.offsets)));
        }
        let unreported = self.shared.damage.current().logs.into_keys();
        awaited.extend(unreported.map(|id| (id, Offset::ZERO..Offset(i64::MAX))));
        awaited
    }

    /// Leaves out the files that a repair may need.
    fn dispensable(&mut self, files: &[FileUse]) -> Result<Vec<FileUse>, LogError> {
        let retained = &self.shared.retained;
        for file in files {
            let path = file_path(&self.shared.dirs.retained, file.number);
            if retained.is_misplaced(file.number).or_log("read", &path)? {
                retained.suspect_loss();
            }
        }
        find_lost_extents(&self.shared);
        self.check_open()?;
        self.awaited_repairs = self.awaited_repairs();
        if self.awaited_repairs.is_empty() {
            return Ok(files.to_vec());
        }
        let mut dispensable = Vec::new();
        for file in files {
            let contents = Contents::of(&self.shared, file.number)?;
            let mut awaited = self.awaited_repairs.iter();
            if !awaited.any(|(id, offsets)| contents.overlaps(*id, offsets)) {
                dispensable.push(*file);
            }
        }
        Ok(dispensable)
    }

    /// Removes files in this order, after their extents are copied.
    fn remove_all(&mut self, files: Vec<FileUse>) -> Result<(), LogError> {
        let files = self.dispensable(&files)?;
        let (empty, rest): (Vec<_>, Vec<_>) = files.into_iter().partition(|it| it.live_bytes == 0);
        empty.iter().try_for_each(|it| self.remove(it.number))?;
        if !empty.is_empty() {
            tracing::info!(
                files = empty.len(),
                "removed retained journal files without extents"
            );
        }
        let mut rest = &rest[..];
        while !rest.is_empty() {
            let room = self.free_bytes()? + self.shared.room.reserve.held_bytes();
            let (round, later) = rest.split_at(victims::round_len(rest, room));
            let mut victims: BTreeSet<u64> = round.iter().map(|it| it.number).collect();
            self.each_segment(&mut |path, segment| self.copy_out(path, segment, &mut victims))?;
            tracing::info!(
                files = victims.len(),
                "copied the extents of retained journal files"
            );
            for file in self.dispensable(round)? {
                if victims.contains(&file.number) {
                    self.remove(file.number)?;
                }
            }
            rest = later;
        }
        self.shared.room.reserve.refill(self.free_bytes()?);
        Ok(())
    }

    fn remove(&mut self, number: u64) -> Result<(), LogError> {
        self.shared.retained.remove(number)?;
        let bytes = self.sizes.remove(&number).unwrap_or(0);
        let retained = &self.shared.counters.retained_bytes;
        let _ = retained.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| {
            it.checked_sub(bytes)
        });
        Ok(())
    }
}

/// Compares the size of the extents that a segment's list has with what the log knows.
fn check_list(log: &PartitionLog, segment: &Segment, listed_bytes: u64) {
    if listed_bytes > segment.extent_bytes {
        log.note_extent_bytes(segment.serial, listed_bytes);
    }
    log.check_segment(segment, |path| {
        let lost = segment.extent_bytes.saturating_sub(listed_bytes);
        if lost == 0 {
            return Ok(());
        }
        let what = format!("its .extents file is missing, or lacks {lost} bytes of batches");
        Err(ReadError::damaged(path, 0, what))
    });
}
