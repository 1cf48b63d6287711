//! Visits the extents of all segments, and copies those of some retained files into their segments.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::ops::{Range, RangeInclusive};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_model::batch::next_batch;

use super::Collector;
use crate::disk::{DirEntry, DiskFile as _, OpenMode};
use crate::error::{IoContext as _, LogError, is_of_the_file};
use crate::planted::{self, Bug};
use crate::segment::{Extent, StoredSegment, base_of, check_batch, segments_with_extents};
use crate::unit::Signal;

/// The most bytes in one read and one write of a copy, unless one extent has more.
const COPY_BYTES: u64 = 4 * 1024 * 1024;
/// How long the collector waits for the truncation of a segment, before it looks again.
const TRUNCATION_PAUSE: Duration = Duration::from_millis(1);

/// Extents of a segment. They hold while the store's count of truncations stays the same.
pub(super) struct FoundExtents {
    pub extents: Vec<Extent>,
    truncations: u64,
}

impl Collector {
    /// The names in a directory; none if it was moved or removed.
    pub(super) fn list(&self, dir: &Path) -> Result<Vec<DirEntry>, LogError> {
        match self.shared.disk.list(dir).or_log("list", dir) {
            Err(error) if error.is_not_found() => Ok(Vec::new()),
            listed => listed,
        }
    }

    /// Calls `visit` with every segment that has extents. Logs that are set aside come last, so a
    /// log that moves there meanwhile is not missed.
    pub(super) fn each_segment(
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

    pub(super) fn check_open(&self) -> Result<(), LogError> {
        match self.shared.journal.is_closed() {
            true => Err(self.shared.why_closed()),
            false => Ok(()),
        }
    }

    /// Makes a segment independent of these files. A file with corrupt extents leaves the set.
    pub(super) fn copy_out(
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
            let bytes = match read {
                Ok(bytes) if are_intact(path, &range, &bytes) => bytes,
                Err(error) if !is_of_the_file(&error) => return Err(error).or_log("read", path),
                _ if self.truncations() != Some(found.truncations) => return Ok(false),
                // The files may have these batches elsewhere, so they stay until the repair.
                _ if self.note_corrupt_extents(path, range.start) => {
                    victims.retain(|it| !files.contains(it));
                    continue;
                }
                Err(_) => continue,
                Ok(bytes) => bytes,
            };
            let truncations = self.shared.retained.truncations.try_lock();
            let Some(_unchanged) = truncations.filter(|it| **it == found.truncations) else {
                return Ok(false);
            };
            *has_written = true;
            let write = || segment.write_at(&[IoSlice::new(&bytes)], range.start);
            let written = self.shared.room.reserve.spend_on(write);
            written.or_log("write", path)?;
            let copied = &self.shared.counters.collector_copied_bytes;
            copied.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        }
        Ok(true)
    }

    /// Returns false if the bytes belong to no log: it was set aside, or they were truncated.
    fn note_corrupt_extents(&self, path: &Path, position: u64) -> bool {
        let id = path
            .parent()
            .and_then(|dir| dir.file_name()?.to_str()?.parse().ok());
        let log = id.and_then(|id| self.shared.catalog.lock().get(&id).cloned());
        let Some((log, base)) = log.zip(base_of(path)) else {
            return false;
        };
        let mut segments = log.written().into_iter().map(|written| written.segment);
        let is_used = segments.any(|segment| segment.base == base && position < segment.bytes);
        if is_used {
            let what = "its extents in a retained journal file cannot be read";
            log.note_corruption(&crate::ReadError::damaged(path, position, what));
        }
        is_used
    }

    /// The store's count of truncations; `None` during one.
    fn truncations(&self) -> Option<u64> {
        self.shared.retained.truncations.try_lock().map(|it| *it)
    }

    /// At least the extents of a segment in these files, read while no segment was truncated.
    pub(super) fn extents_in(
        &self,
        path: &Path,
        segment: &StoredSegment,
        files: RangeInclusive<u64>,
    ) -> Result<FoundExtents, LogError> {
        loop {
            self.check_open()?;
            let before = self.truncations();
            let extents = segment.with_extents(|list| {
                let index = list.count_before(|it| it.place.file < *files.start())?;
                list.read_from(index, |it| it.place.file > *files.end())
            });
            let extents = extents.or_log("read the extents of", path)?;
            if let Some(truncations) = self.truncations().filter(|it| Some(*it) == before) {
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
