//! Deletes old segments by age and size (Kafka's `retention.ms` and `retention.bytes`).
//!
//! The age of a segment is that of its largest timestamp. If no record has a timestamp, the time of
//! the last write to the file counts, as in Kafka.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_model::config::Retention;
use ottla_model::{Offset, TimestampMs};

use super::PartitionLog;
use super::state::State;
use crate::disk::{DiskFile, OpenMode};
use crate::error::{IoContext as _, LogError, ReadError};
use crate::segment::{Scanner, Segment, log_path};

/// What the file of a segment without timestamps shows.
#[derive(Debug, Clone, Copy)]
enum Undated {
    WrittenAt {
        time: TimestampMs,
        has_records: bool,
    },
    /// The file cannot be read now, so the segment stays.
    Unreadable,
}

/// [`Undated`] by the segment's serial.
type Files = BTreeMap<u64, Undated>;

impl PartitionLog {
    /// Moves the log start over segments that exceed the configured age or size, from the oldest up
    /// to the first that stays. A segment that reaches beyond `bound` stays. The active segment is
    /// removed only by age and only whole; the next batch then begins another. Returns the new log
    /// start if it moved. Blocks.
    pub fn apply_retention(
        &self,
        now: TimestampMs,
        bound: Offset,
    ) -> Result<Option<Offset>, LogError> {
        let start = self.retained_from(now, bound)?;
        if let Some(start) = start {
            self.advance_log_start(start)?;
        }
        Ok(start)
    }

    /// The log start that [`PartitionLog::apply_retention`] would set, for a caller that moves it
    /// by other means; `None` if it would not move. Blocks.
    pub fn retained_from(
        &self,
        now: TimestampMs,
        bound: Offset,
    ) -> Result<Option<Offset>, LogError> {
        let settings = self.settings();
        let (ms, bytes) = (settings.retention_ms, settings.retention_bytes);
        self.retained_by(Retention { ms, bytes }, None, now, bound)
    }

    /// The offsets and the size of each segment that ends above `from`. The last is the active one.
    pub fn segments_from(&self, from: Offset) -> Vec<(Range<Offset>, u64)> {
        let state = self.lock();
        let segments = state.physical.segments.iter().enumerate();
        let segments = segments.map(|(at, it)| (it.base..state.physical.end_of(at), it.bytes));
        segments.filter(|(it, _)| it.end > from).collect()
    }

    /// Like [`PartitionLog::retained_from`], with other limits than the log's own. A segment with
    /// a timestamp after `latest` counts as one without timestamps.
    pub fn retained_by(
        &self,
        limits: Retention,
        latest: Option<TimestampMs>,
        now: TimestampMs,
        bound: Offset,
    ) -> Result<Option<Offset>, LogError> {
        let mut files = Files::new();
        loop {
            let undated = {
                let state = self.lock_present()?;
                match new_log_start(&state, limits, latest, now, bound, &files) {
                    Ok(start) => return Ok(start),
                    Err(segment) => segment.clone(),
                }
            };
            let seen = self.look_at_file(&undated).unwrap_or_else(|error| {
                tracing::debug!(id = %self.id, %error, "cannot determine the age of a segment; it stays");
                Undated::Unreadable
            });
            files.insert(undated.serial, seen);
        }
    }

    fn look_at_file(&self, segment: &Segment) -> Result<Undated, ReadError> {
        let path = log_path(&self.dir, segment.base);
        // Opened by path instead of through the cached handles: the segment may be gone, and its
        // name in use by another.
        let file = self.shared.handles.open_anew(&path, OpenMode::Existing);
        let file = file.or_read("open", &path)?;
        let time = file.modified().or_read("read the time of", &path)?;
        let mut scanner = Scanner::new(
            &file as &dyn DiskFile,
            &path,
            0,
            segment.bytes,
            segment.base,
        );
        let mut has_records = false;
        while let Some((_, header)) = scanner.next()?.filter(|_| !has_records) {
            has_records = header.record_count > 0;
        }
        Ok(Undated::WrittenAt { time, has_records })
    }
}

/// The new log start.
///
/// # Errors
/// The segment without timestamps whose file must be looked at first.
fn new_log_start<'a>(
    state: &'a State,
    limits: Retention,
    latest: Option<TimestampMs>,
    now: TimestampMs,
    bound: Offset,
    files: &Files,
) -> Result<Option<Offset>, &'a Segment> {
    // During a truncation, the segments do not match the log.
    if state.pending_cuts > 0 {
        return Ok(None);
    }
    let physical = &state.physical;
    let is_old = |time: TimestampMs| {
        let retention_ms = limits.ms;
        retention_ms.is_some_and(|retention| now.0.saturating_sub(time.0) > retention)
    };
    let mut total = physical.bytes() + state.tail.bytes_from(state.disk_end);
    let mut start = None;
    // The total size of skipped segments without records. They are removed together with the next
    // segment that is too old.
    let mut empty = 0;
    for (index, segment) in physical.segments.iter().enumerate() {
        let end = physical.end_of(index);
        if end > bound || segment.bytes == 0 {
            break;
        }
        let is_active = index + 1 == physical.segments.len();
        let is_dated = segment.max_timestamp != TimestampMs::NONE
            && latest.is_none_or(|it| segment.max_timestamp <= it);
        let too_much = !is_active
            && empty == 0
            && limits
                .bytes
                .is_some_and(|retention| total - segment.bytes >= retention);
        let in_the_past = end <= state.log_start;
        let mut goes = in_the_past || too_much || (is_dated && is_old(segment.max_timestamp));
        if !goes && !is_dated && limits.ms.is_some() {
            match files.get(&segment.serial) {
                None => return Err(segment),
                Some(Undated::WrittenAt { time, .. }) if is_old(*time) => goes = true,
                Some(Undated::WrittenAt {
                    has_records: false, ..
                }) => {
                    empty += segment.bytes;
                    continue;
                }
                Some(_) => {}
            }
        }
        if !goes {
            break;
        }
        total -= empty + segment.bytes;
        empty = 0;
        start = Some(end);
    }
    Ok(start.filter(|start| *start > state.log_start))
}
