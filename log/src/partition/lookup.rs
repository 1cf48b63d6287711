//! Finds records by timestamp.

use std::path::Path;

use bytes::Bytes;
use ottla_model::batch::find_record;
use ottla_model::{Offset, TimestampMs};

use super::PartitionLog;
use super::read::{Place, check_range, place};
use crate::disk::DiskFile;
use crate::error::ReadError;
use crate::segment::{BatchMeta, Scanner, SparseIndex, TimeFloor, read_batches};

impl PartitionLog {
    /// The first record with a timestamp of `timestamp` or later, below `limit`. Blocks.
    pub fn offset_for_timestamp(
        &self,
        timestamp: TimestampMs,
        limit: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, ReadError> {
        self.find_timestamp(timestamp, limit, false)
    }

    /// Like [`PartitionLog::offset_for_timestamp`], but transaction markers count, as in Kafka.
    pub fn offset_or_marker_for_timestamp(
        &self,
        timestamp: TimestampMs,
        limit: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, ReadError> {
        self.find_timestamp(timestamp, limit, true)
    }

    fn find_timestamp(
        &self,
        timestamp: TimestampMs,
        limit: Offset,
        with_markers: bool,
    ) -> Result<Found, ReadError> {
        loop {
            let (places, cached, log_start) = self.candidates(timestamp, limit)?;
            let wanted = Wanted {
                timestamp,
                log_start,
                with_markers,
            };
            let mut found = Ok(None);
            let mut current = true;
            for place in &places {
                found = self.find_in_segment(place, wanted);
                current = self.is_current(place)?;
                if !current || !matches!(found, Ok(None)) {
                    break;
                }
            }
            if !current {
                continue;
            }
            if let Some(found) = found? {
                return Ok(Some(found).filter(|(offset, _)| *offset < limit));
            }
            for batch in cached {
                if let Some(found) = find_in_batch(&batch, wanted) {
                    return Ok(Some(found).filter(|(offset, _)| *offset < limit));
                }
            }
            return Ok(None);
        }
    }

    /// The first of the records with the largest timestamp; `None` for a log without records.
    /// Transaction markers count, as in Kafka. Blocks.
    pub fn max_timestamp(&self) -> Result<Option<(Offset, TimestampMs)>, ReadError> {
        let most = {
            let state = self.state.lock();
            let in_tail = state
                .tail
                .from(state.disk_end)
                .map(|batch| batch.meta.max_timestamp);
            let in_segments = state
                .physical
                .segments
                .iter()
                .filter(|segment| segment.base < state.disk_end)
                .map(|segment| segment.max_timestamp);
            in_tail.chain(in_segments).max()
        };
        match most {
            Some(most) => self.find_timestamp(most, Offset(i64::MAX), true),
            None => Ok(None),
        }
    }

    /// Segments that may contain such a record, and later batches in memory that do.
    fn candidates(
        &self,
        timestamp: TimestampMs,
        limit: Offset,
    ) -> Result<(Vec<Place>, Vec<Bytes>, Offset), ReadError> {
        let state = self.state.lock();
        check_range(&state, state.log_start)?;
        let places = (0..state.physical.segments.len())
            .filter(|index| {
                let segment = &state.physical.segments[*index];
                segment.max_timestamp >= timestamp
                    && segment.base < state.disk_end.min(limit)
                    && state.physical.end_of(*index) > state.log_start
            })
            .map(|index| {
                let base = state.physical.segments[index].base;
                place(&state, index, base, limit)
            })
            .collect();
        let cached = state
            .tail
            .from(state.disk_end)
            .filter(|batch| batch.meta.max_timestamp >= timestamp && batch.meta.base < limit)
            .map(|batch| batch.bytes.clone())
            .collect();
        Ok((places, cached, state.log_start))
    }

    fn find_in_segment(
        &self,
        place: &Place,
        wanted: Wanted,
    ) -> Result<Option<(Offset, TimestampMs)>, ReadError> {
        let (file, path) = self.open_place(place)?;
        let file = &*file;
        let index = self.index(file, place)?;
        if let Lookup::Done(found) = wanted.find(file, &path, place, &index)? {
            return Ok(found);
        }
        let index = self.index_anew(file, place)?;
        match wanted.find(file, &path, place, &index)? {
            Lookup::Done(found) => Ok(found),
            Lookup::IndexIsWrong => {
                let what = "two reads of the same range returned different batches";
                Err(ReadError::damaged(&path, 0, what.to_owned()))
            }
        }
    }
}

type Found = Option<(Offset, TimestampMs)>;

/// The result of a search in a segment.
enum Lookup {
    Done(Found),
    /// The index does not match the segment.
    IndexIsWrong,
}

/// The record to find: the first with this timestamp or a later one, not below the log start.
#[derive(Clone, Copy)]
struct Wanted {
    timestamp: TimestampMs,
    log_start: Offset,
    with_markers: bool,
}

impl Wanted {
    fn find(
        &self,
        file: &dyn DiskFile,
        path: &Path,
        place: &Place,
        index: &SparseIndex,
    ) -> Result<Lookup, ReadError> {
        let TimeFloor { offset, reached } = index.time_floor(self.timestamp);
        let floor = index.floor(offset.max(self.log_start));
        let mut scanner = Scanner::new(file, path, floor.at, place.bytes, floor.base);
        if !floor.holds(&mut scanner)? {
            return Ok(Lookup::IndexIsWrong);
        }
        let mut unproved = reached.filter(|_| offset >= self.log_start);
        while let Some((at, header)) = scanner.next()? {
            if header.base_offset >= place.limit {
                return Ok(Lookup::Done(None));
            }
            if let Some(reached) = unproved {
                if header.next_offset() <= offset {
                    continue;
                }
                let max_timestamp = BatchMeta::of(&header).max_timestamp;
                if header.last_offset() != offset || max_timestamp != reached {
                    return Ok(Lookup::IndexIsWrong);
                }
                unproved = None;
            }
            if header.max_timestamp < self.timestamp || header.next_offset() <= self.log_start {
                continue;
            }
            let range = at..place.bytes;
            let batch = read_batches(file, path, range, header.base_offset, place.limit, 0)?;
            let found = find_in_batch(&batch, *self);
            if found.is_some() {
                return Ok(Lookup::Done(found));
            }
        }
        match unproved {
            Some(_) => Ok(Lookup::IndexIsWrong),
            None => Ok(Lookup::Done(None)),
        }
    }
}

fn find_in_batch(batch: &Bytes, wanted: Wanted) -> Found {
    find_record(
        batch,
        wanted.log_start,
        wanted.timestamp,
        wanted.with_markers,
    )
}
