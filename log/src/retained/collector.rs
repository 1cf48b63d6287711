//! The garbage collector of retained files. It counts the extents in each file, copies those of the
//! emptiest files into their segments, syncs the segments, and removes the files.
//!
//! It stores nothing, and knows only the extents files on the disk. That is safe for three reasons.
//! A file in `retained/` gets no new extents. An extents file is removed or truncated only after
//! the journal has made that durable. A copy stays hidden until its retained file is gone.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::ops::{Range, RangeInclusive};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ottla_model::batch::next_batch;

use super::victims::{self, FileUse, SinceCount};
use crate::disk::{DirEntry, DiskFile as _, OpenMode};
use crate::error::{IoContext as _, LogError, is_of_the_file};
use crate::planted::{self, Bug};
use crate::segment::{Extent, StoredSegment, check_batch, segments_with_extents};
use crate::shared::Shared;
use crate::unit::{Next, Signal, Unit};
use crate::wal::{file_numbers, file_path};

/// The most bytes in one read and one write of a copy, unless one extent has more.
const COPY_BYTES: u64 = 4 * 1024 * 1024;
/// After a count, the next one waits this many times as long as it took.
const PAUSE_PER_COUNT: u32 = 10;
/// How long the collector waits for the truncation of a segment, before it looks again.
const TRUNCATION_PAUSE: Duration = Duration::from_millis(1);

/// The unit that removes the garbage of one store.
pub(crate) struct Collector {
    shared: Arc<Shared>,
    /// The sizes of the retained files, by number.
    sizes: BTreeMap<u64, u64>,
    /// The highest file number that the last count saw.
    counted_to: u64,
    /// The logs that were set aside at the last count. An operator may remove them.
    set_aside: Vec<DirEntry>,
    not_before: Instant,
    has_warned: bool,
}

/// Extents of a segment. They hold while the store's count of truncations stays the same.
struct FoundExtents {
    extents: Vec<Extent>,
    truncations: u64,
}

impl Unit for Collector {
    fn step(&mut self) -> Next {
        let config = &self.shared.config;
        let (now, interval) = (config.scheduler.now(), config.collect_interval);
        if self.shared.journal.is_closed() {
            return Next::Never;
        }
        if now >= self.not_before {
            match self.collect() {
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
}

impl Collector {
    pub fn new(shared: Arc<Shared>) -> Collector {
        Collector {
            not_before: shared.config.scheduler.now(),
            shared,
            sizes: BTreeMap::new(),
            counted_to: 0,
            set_aside: Vec::new(),
            has_warned: false,
        }
    }

    /// Removes garbage, if enough has changed since the last call. Blocks.
    ///
    /// # Errors
    /// Only a failed sync is a failure of the store. After other errors, no extent is lost.
    pub fn collect(&mut self) -> Result<(), LogError> {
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
            free_bytes: self.free_bytes()?,
        };
        let totals = &self.shared.counters;
        (totals.retained_bytes).store(since.retained_bytes, Ordering::Relaxed);
        let dirs = &self.shared.dirs;
        let set_aside = [self.list(&dirs.stray)?, self.list(&dirs.quarantine)?].concat();
        if !since.is_count_due() && set_aside == self.set_aside {
            return Ok(());
        }
        let began = self.shared.config.scheduler.now();
        let counted = self.count();
        let now = self.shared.config.scheduler.now();
        self.not_before = now + (now - began) * PAUSE_PER_COUNT;
        self.remove_garbage(counted?)?;
        released.fetch_sub(since.released_bytes, Ordering::Relaxed);
        self.counted_to = self.sizes.keys().last().map_or(self.counted_to, |it| *it);
        self.set_aside = set_aside;
        Ok(())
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
        self.sizes = sizes;
        Ok(())
    }

    fn free_bytes(&self) -> Result<u64, LogError> {
        let Shared { disk, dirs, .. } = &*self.shared;
        let free = disk.free_space(&dirs.root);
        free.or_log("get the free space of", &dirs.root)
    }

    /// The names in a directory; none if it was moved or removed.
    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>, LogError> {
        match self.shared.disk.list(dir).or_log("list", dir) {
            Err(error) if error.is_not_found() => Ok(Vec::new()),
            listed => listed,
        }
    }

    /// Calls `visit` with every segment that has extents. Logs that are set aside come last, so a
    /// log that moves there meanwhile is not missed.
    fn each_segment(
        &self,
        visit: &mut dyn FnMut(&Path, &StoredSegment) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        let shared = &*self.shared;
        let dirs = &shared.dirs;
        for parent in [&dirs.partitions, &dirs.stray, &dirs.quarantine] {
            for log in self.list(parent)? {
                let dir = parent.join(&log.name);
                for path in segments_with_extents(&*shared.disk, &dir).or_log("list", &dir)? {
                    self.check_open()?;
                    let (disk, mode) = (&shared.impatient_disk, OpenMode::Existing);
                    match StoredSegment::open(disk, &shared.retained, &path, mode) {
                        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                        opened => {
                            let action = "open the segment or the .extents file of";
                            visit(&path, &opened.or_log(action, &path)?)?;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn check_open(&self) -> Result<(), LogError> {
        match self.shared.journal.is_closed() {
            true => Err(self.shared.why_closed()),
            false => Ok(()),
        }
    }

    fn count(&self) -> Result<Vec<FileUse>, LogError> {
        let mut live: BTreeMap<u64, u64> = BTreeMap::new();
        self.each_segment(&mut |path, segment| {
            for extent in self.extents_in(path, segment, 0..=u64::MAX)?.extents {
                *live.entry(extent.place.file).or_default() += u64::from(extent.bytes);
            }
            Ok(())
        })?;
        let use_of = |(number, bytes): (&u64, &u64)| FileUse {
            number: *number,
            bytes: *bytes,
            live_bytes: live.get(number).copied().unwrap_or(0),
        };
        Ok(self.sizes.iter().map(use_of).collect())
    }

    fn remove_garbage(&mut self, files: Vec<FileUse>) -> Result<(), LogError> {
        let logs: Vec<_> = self.shared.catalog.lock().values().cloned().collect();
        let log_bytes = logs.into_iter().map(|it| it.size_bytes()).sum();
        let chosen = victims::choose(files, log_bytes, self.free_bytes()?);
        let (empty, rest): (Vec<_>, Vec<_>) = chosen.into_iter().partition(|it| it.live_bytes == 0);
        empty.iter().try_for_each(|it| self.remove(it.number))?;
        if !empty.is_empty() {
            tracing::info!(
                files = empty.len(),
                "removed retained journal files without extents"
            );
        }
        let mut rest = &rest[..];
        while !rest.is_empty() {
            let (round, later) = rest.split_at(victims::round_len(rest, self.free_bytes()?));
            let mut victims: BTreeSet<u64> = round.iter().map(|it| it.number).collect();
            self.each_segment(&mut |path, segment| self.copy_out(path, segment, &mut victims))?;
            tracing::info!(
                files = victims.len(),
                "copied the extents of retained journal files"
            );
            victims.into_iter().try_for_each(|it| self.remove(it))?;
            rest = later;
        }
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

    /// Makes a segment independent of these files. A file that cannot be read leaves the set.
    fn copy_out(
        &self,
        path: &Path,
        segment: &StoredSegment,
        victims: &mut BTreeSet<u64>,
    ) -> Result<(), LogError> {
        let mut has_written = false;
        let copied = loop {
            match self.try_to_copy(path, segment, victims, &mut has_written) {
                Ok(false) => {}
                copied => break copied.map(drop),
            }
        };
        // Also after an error: this handle may be the only one that learns of a failed write-back.
        if has_written && !planted::in_file(segment, Bug::CopyNotSynced) {
            let synced = self.shared.syncs.run(path, || segment.sync_data());
            synced.inspect_err(|error| self.shared.fail(error.clone()))?;
        }
        copied
    }

    /// Returns false if a truncation may have changed the extents meanwhile.
    fn try_to_copy(
        &self,
        path: &Path,
        segment: &StoredSegment,
        victims: &mut BTreeSet<u64>,
        has_written: &mut bool,
    ) -> Result<bool, LogError> {
        let (Some(first), Some(last)) = (victims.first(), victims.last()) else {
            return Ok(true);
        };
        let mut found = self.extents_in(path, segment, *first..=*last)?;
        found.extents.retain(|it| victims.contains(&it.place.file));
        for (range, files) in runs(&found.extents) {
            self.check_open()?;
            let read = self.read(segment, &range);
            // Corrupt batches are copied too, so that their journal file can be removed.
            if !read.as_ref().is_ok_and(|it| are_intact(path, &range, it)) {
                let suspects = &self.shared.retained.suspect_segments;
                suspects.lock().insert(path.to_owned());
            }
            let bytes = match read {
                Err(error) if is_of_the_file(&error) => {
                    tracing::warn!(path = %path.display(), %error, "could not read extents of a segment; their journal files stay");
                    victims.retain(|it| !files.contains(it));
                    continue;
                }
                read => read.or_log("read", path)?,
            };
            let truncations = self.shared.retained.truncations.try_lock();
            let Some(_unchanged) = truncations.filter(|it| **it == found.truncations) else {
                return Ok(false);
            };
            *has_written = true;
            let written = segment.write_at(&[IoSlice::new(&bytes)], range.start);
            written.or_log("write", path)?;
            let copied = &self.shared.counters.collector_copied_bytes;
            copied.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        }
        Ok(true)
    }

    /// At least the extents of a segment in these files, read while no segment was truncated.
    fn extents_in(
        &self,
        path: &Path,
        segment: &StoredSegment,
        files: RangeInclusive<u64>,
    ) -> Result<FoundExtents, LogError> {
        let truncations = || self.shared.retained.truncations.try_lock().map(|it| *it);
        loop {
            self.check_open()?;
            let before = truncations();
            let extents = segment.with_extents(|list| {
                let index = list.count_before(|it| it.place.file < *files.start())?;
                list.read_from(index, |it| it.place.file > *files.end())
            });
            let extents = extents.or_log("read the extents of", path)?;
            if let Some(truncations) = truncations().filter(|it| Some(*it) == before) {
                return Ok(FoundExtents {
                    extents: extents.unwrap_or_default(),
                    truncations,
                });
            }
            self.pause(TRUNCATION_PAUSE);
        }
    }

    /// Reads, and then leaves the disk to the journal as a consumer would.
    fn read(&self, segment: &StoredSegment, range: &Range<u64>) -> io::Result<Vec<u8>> {
        let shared = &*self.shared;
        let began = shared.config.scheduler.now();
        shared.disk_reads.begun.fetch_add(1, Ordering::AcqRel);
        let read = segment.read_to_vec(range.start, (range.end - range.start) as usize);
        shared.disk_reads.ended.fetch_add(1, Ordering::AcqRel);
        let now = shared.config.scheduler.now();
        let pause = shared
            .commit_times
            .lock()
            .pause_after_read(now - began, now);
        self.pause(pause);
        read
    }

    fn pause(&self, pause: Duration) {
        if !pause.is_zero() {
            let scheduler = &self.shared.config.scheduler;
            scheduler.wait(&Signal::default(), Some(pause));
        }
    }
}

/// Whether the bytes fill this range of the segment with batches whose checksums are right.
fn are_intact(path: &Path, range: &Range<u64>, mut bytes: &[u8]) -> bool {
    let mut at = range.start;
    while let Ok((_, batch, rest)) = next_batch(bytes)
        && check_batch(path, at, batch).is_ok()
    {
        (at, bytes) = (at + batch.len() as u64, rest);
    }
    at == range.end
}

/// The ranges of the segment that one write copies, each with the numbers of its files.
fn runs(extents: &[Extent]) -> Vec<(Range<u64>, Range<u64>)> {
    let mut runs: Vec<(Range<u64>, Range<u64>)> = Vec::new();
    for extent in extents {
        let file = extent.place.file;
        match runs.last_mut() {
            Some((range, files))
                if range.end == extent.position && extent.end() - range.start <= COPY_BYTES =>
            {
                (range.end, files.end) = (extent.end(), file + 1);
            }
            _ => runs.push((extent.position..extent.end(), file..file + 1)),
        }
    }
    runs
}
