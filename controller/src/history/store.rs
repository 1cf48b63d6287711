//! The history on disk: events by metadata offset, with indexes by time and by object, in sled. A
//! record that is missing is part of a gap, so that nobody takes the history for complete.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::{MetadataImage, MetadataRecord};
use ottla_model::{MetadataOffset, TimestampMs};
use ottla_proto::v1;
use prost::Message as _;
use sled::IVec;

use super::event::events_of;
use super::object::{ObjectKey, keys_of};
use super::words;
use crate::feed::CommittedBatch;

/// sled's page cache, in bytes.
const CACHE_BYTES: u64 = 8 * 1024 * 1024;
/// How many rows one write removes at least, if they are too old.
const EXPIRED_ROWS_MIN: usize = 256;
/// The most records that are kept, however young they are. They need half a gigabyte.
const RECORDS_MAX: i64 = 500_000;
/// A page ends once it has so many bytes.
const PAGE_BYTES: usize = 1024 * 1024;
/// The most gaps that a page names.
const PAGE_GAPS_MAX: usize = 16;
/// Trees of version 0.1. They have no state before each change, so no event can be made of them.
const OLD_TREES: [&str; 4] = ["records", "times", "objects", "position"];
const APPLIED: &str = "applied";

/// The trees. Clones are the same trees.
#[derive(Clone)]
pub struct Store {
    /// Offset → record and event.
    entries: sled::Tree,
    /// Time and first offset of a batch → its end.
    times: sled::Tree,
    /// Object and offset → nothing.
    objects: sled::Tree,
    /// The first offset of a gap → its end.
    gaps: sled::Tree,
    /// "applied" → the offset up to which events are written or missing.
    state: sled::Tree,
    /// sled's file. It stays open, so that a lack of file descriptors cannot fail a sync.
    file: Arc<File>,
}

/// What is written at once.
#[derive(Default)]
struct Changes {
    entries: sled::Batch,
    times: sled::Batch,
    objects: sled::Batch,
    gaps: sled::Batch,
    state: sled::Batch,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Entry {
    #[prost(bytes = "bytes", tag = "1")]
    record: Bytes,
    #[prost(message, optional, tag = "2")]
    event: Option<v1::HistoryEvent>,
    /// The time of a record without an event, which is kept only to be replayed.
    #[prost(int64, tag = "3")]
    time_ms: i64,
}

/// Which events to read.
#[derive(Debug, Clone)]
pub struct Question {
    /// `None` for all.
    pub object: Option<ObjectKey>,
    pub from: Option<TimestampMs>,
    /// Exclusive.
    pub to: Option<TimestampMs>,
    pub newest_first: bool,
    pub limit: usize,
    /// The offset of the last event of the page before.
    pub after: Option<i64>,
}

/// Some events.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Page {
    pub events: Vec<v1::HistoryEvent>,
    pub has_more: bool,
    /// The time of the oldest event of any object.
    pub begins: Option<TimestampMs>,
    pub gaps: Vec<v1::HistoryGap>,
}

impl Store {
    #[expect(
        clippy::disallowed_methods,
        reason = "the flusher is off, and no other thread has the store yet"
    )]
    pub fn open(dir: &Path) -> Result<Store, sled::Error> {
        // sled panics on some kinds of damage.
        let opened = std::panic::catch_unwind(|| {
            sled::Config::new()
                .path(dir)
                .cache_capacity(CACHE_BYTES)
                // sled's flusher thread can corrupt memory: docs/adr/0001-own-write-ahead-log.md
                .flush_every_ms(None)
                .open()
        });
        let db = opened.unwrap_or_else(|_| {
            Err(sled::Error::ReportableBug(
                "it failed while it was opened".to_owned(),
            ))
        })?;
        for old in OLD_TREES {
            db.drop_tree(old)?;
        }
        Ok(Store {
            entries: db.open_tree("entries")?,
            times: db.open_tree("by_time")?,
            objects: db.open_tree("by_object")?,
            gaps: db.open_tree("gaps")?,
            state: db.open_tree("state")?,
            file: Arc::new(File::open(dir.join("db"))?),
        })
    }

    /// Writes sled's buffer to its file, and syncs that file.
    pub fn sync(&self) -> Result<(), sled::Error> {
        let guard = sled::pin();
        #[expect(
            clippy::disallowed_methods,
            reason = "the guard keeps a reader from freeing the buffer that the flush uses"
        )]
        self.state.flush()?;
        drop(guard);
        Ok(self.file.sync_all()?)
    }

    /// The offset up to which events are written or missing.
    pub fn applied(&self) -> Result<MetadataOffset, sled::Error> {
        let value = self.state.get(APPLIED)?;
        let offset = value.and_then(|value| number(&value));
        Ok(MetadataOffset(offset.unwrap_or(0)))
    }

    /// Writes the events of a batch, which was decided on `base`.
    pub fn write(
        &self,
        batch: &CommittedBatch,
        base: &Arc<MetadataImage>,
        retention_ms: i64,
    ) -> Result<(), sled::Error> {
        let mut changes = Changes::default();
        let expired_max = EXPIRED_ROWS_MIN.max(2 * batch.records.len());
        let before = batch.wall_ms.0.saturating_sub(retention_ms);
        let (first, end) = (batch.base_offset, batch.end_offset());
        self.expire(before, end, expired_max, &mut changes)?;
        let applied = self.applied()?;
        let previous = self.entry(first.0 - 1)?.map(|entry| time_of(&entry));
        let events = events_of(batch, base, previous);
        match &events {
            Some(_) => self.cover(first.0..end.0, applied, &mut changes)?,
            None => changes.add_gap(applied.min(first).0..end.0),
        }
        let records = events.as_ref().map_or(&[][..], |_| &batch.records[..]);
        let mut events = events.into_iter().flatten().peekable();
        for (offset, record) in (first.0..).zip(records.iter().cloned()) {
            // A restarted node applies what follows its last snapshot again.
            if offset < applied.0
                && let Some(old) = self.entry(offset)?
            {
                changes.remove(offset, &old);
            }
            let event = events.next_if(|it| it.offset == offset);
            let time_ms = event.as_ref().map_or(batch.wall_ms.0, |_| 0);
            changes.add(
                offset,
                &Entry {
                    record,
                    event,
                    time_ms,
                },
            );
        }
        changes
            .times
            .insert(time_key(batch.wall_ms, first.0), &end.0.to_be_bytes());
        changes.set_applied(applied.max(end));
        self.commit(changes)
    }

    /// The records before `offset` will not come: the node got a snapshot instead. Returns whether
    /// any are missing.
    pub fn skip_to(&self, offset: MetadataOffset) -> Result<bool, sled::Error> {
        let mut changes = Changes::default();
        let applied = self.applied()?;
        if applied >= offset {
            return Ok(false);
        }
        changes.add_gap(applied.0..offset.0);
        changes.set_applied(offset);
        self.commit(changes)?;
        Ok(true)
    }

    /// Writes one tree after the other, without a transaction. After a crash in between, readers
    /// skip keys without an event, and the records count as missing.
    fn commit(&self, changes: Changes) -> Result<(), sled::Error> {
        self.objects.apply_batch(changes.objects)?;
        self.times.apply_batch(changes.times)?;
        self.entries.apply_batch(changes.entries)?;
        self.gaps.apply_batch(changes.gaps)?;
        self.state.apply_batch(changes.state)
    }

    /// Notes which records before `span` are missing, and that those of `span` are not.
    fn cover(
        &self,
        span: Range<i64>,
        applied: MetadataOffset,
        changes: &mut Changes,
    ) -> Result<(), sled::Error> {
        changes.add_gap(applied.0..span.start);
        if applied.0 > span.start {
            for gap in self.gaps_in(&span)? {
                changes.gaps.remove(&gap.start.to_be_bytes());
                changes.add_gap(gap.start..span.start);
                changes.add_gap(span.end..gap.end);
            }
        }
        Ok(())
    }

    /// Removes what is too old or too much, some batches at a time.
    fn expire(
        &self,
        before_ms: i64,
        end: MetadataOffset,
        rows_max: usize,
        changes: &mut Changes,
    ) -> Result<(), sled::Error> {
        let surplus = end.0 - RECORDS_MAX;
        let (mut rows, mut last) = (0, None);
        for batch in &self.times {
            let (key, value) = batch?;
            let span = offset_in(&key).zip(number(&value));
            let time = key.get(..8).and_then(number);
            let Some((time, (first, end))) = time.zip(span) else {
                continue;
            };
            if rows >= rows_max || (time >= before_ms && end > surplus) {
                break;
            }
            for offset in first..end {
                // A diverged log may have other records there.
                let entry = self.entry(offset)?;
                if let Some(entry) = entry.filter(|entry| time_of(entry).0.max(0) <= time) {
                    changes.remove(offset, &entry);
                }
                rows += 1;
            }
            changes.times.remove(key);
            last = last.max(Some(end));
        }
        if let Some(last) = last
            && let Some((start, end)) = self.gaps.first()?
            && number(&end).is_some_and(|end| end <= last)
        {
            changes.gaps.remove(start);
        }
        Ok(())
    }

    /// The events that are asked for, before `end`.
    pub fn page(&self, question: &Question, end: MetadataOffset) -> Result<Page, sled::Error> {
        let oldest = self.entries.first()?;
        let oldest = oldest.and_then(|(_, value)| Entry::decode(&*value).ok());
        let mut page = Page {
            begins: oldest.as_ref().map(time_of),
            ..Page::default()
        };
        let span = self.span(question, end)?;
        if span.is_empty() {
            return Ok(page);
        }
        page.gaps = self.named_gaps(&span)?;
        let keys = match &question.object {
            Some(object) => self
                .objects
                .range(object.at(span.start)..object.at(span.end)),
            None => {
                let (start, end) = (span.start.to_be_bytes(), span.end.to_be_bytes());
                self.entries.range(start..end)
            }
        };
        let keys = keys.keys();
        let keys: Box<dyn Iterator<Item = Result<IVec, sled::Error>>> = match question.newest_first
        {
            true => Box::new(keys.rev()),
            false => Box::new(keys),
        };
        let mut bytes = 0;
        for key in keys {
            if page.events.len() >= question.limit || bytes >= PAGE_BYTES {
                page.has_more = true;
                break;
            }
            let Some(offset) = offset_in(&key?) else {
                continue;
            };
            if let Some(mut event) = self.event_at(offset)? {
                event.text = words::sentence(&event);
                bytes += event.encoded_len();
                page.events.push(event);
            }
        }
        Ok(page)
    }

    /// The offsets that are asked for. Events are read in the order of the log: the clocks of two
    /// controllers may differ.
    fn span(&self, question: &Question, end: MetadataOffset) -> Result<Range<i64>, sled::Error> {
        let mut span = 0..end.0;
        if let Some(from) = question.from {
            let first = self.times.range(time_key(from, 0)..).next();
            let first = first.transpose()?.and_then(|(key, _)| offset_in(&key));
            span.start = first.unwrap_or(i64::MAX);
        }
        if let Some(to) = question.to {
            span.end = span.end.min(self.end_at(to)?);
        }
        match question.after {
            Some(after) if question.newest_first => span.end = span.end.min(after),
            Some(after) => span.start = span.start.max(after.saturating_add(1)),
            None => {}
        }
        Ok(span)
    }

    /// The offset after the last event before this time; 0 if there is none.
    pub fn end_at(&self, to: TimestampMs) -> Result<i64, sled::Error> {
        let last = self.times.range(..time_key(to, 0)).next_back();
        let end = last.transpose()?.and_then(|(_, end)| number(&end));
        Ok(end.unwrap_or(0))
    }

    /// The time of the event at this offset.
    pub fn time_at(&self, offset: i64) -> Result<Option<TimestampMs>, sled::Error> {
        Ok(self.entry(offset)?.map(|entry| time_of(&entry)))
    }

    /// The event at this offset.
    pub fn event_at(&self, offset: i64) -> Result<Option<v1::HistoryEvent>, sled::Error> {
        Ok(self.entry(offset)?.and_then(|entry| entry.event))
    }

    /// The oldest offset that has an event.
    pub fn first_offset(&self) -> Result<Option<i64>, sled::Error> {
        Ok(self.entries.first()?.and_then(|(key, _)| offset_in(&key)))
    }

    /// The records of these offsets, in order. Ends early at one that is missing.
    pub fn records(&self, span: Range<i64>) -> impl Iterator<Item = MetadataRecord> {
        let (start, end) = (span.start.to_be_bytes(), span.end.to_be_bytes());
        let rows = self.entries.range(start..end);
        rows.zip(span).map_while(|(row, expected)| {
            let (key, value) = row.ok()?;
            let entry = Entry::decode(&*value).ok()?;
            let record = MetadataRecord::decode(&entry.record).ok()?;
            (offset_in(&key) == Some(expected)).then_some(record)
        })
    }

    fn entry(&self, offset: i64) -> Result<Option<Entry>, sled::Error> {
        let value = self.entries.get(offset.to_be_bytes())?;
        Ok(value.and_then(|value| Entry::decode(&*value).ok()))
    }

    /// The gaps that overlap these offsets, oldest first.
    fn gaps_in(&self, span: &Range<i64>) -> Result<Vec<Range<i64>>, sled::Error> {
        let before = self.gaps.get_lt(span.start.to_be_bytes())?;
        let within = self
            .gaps
            .range(span.start.to_be_bytes()..span.end.to_be_bytes());
        let mut found = Vec::new();
        for row in before.into_iter().map(Ok).chain(within) {
            let (start, end) = row?;
            if let Some((start, end)) = number(&start).zip(number(&end))
                && end > span.start
            {
                found.push(start..end);
            }
            if found.len() >= PAGE_GAPS_MAX {
                break;
            }
        }
        Ok(found)
    }

    fn named_gaps(&self, span: &Range<i64>) -> Result<Vec<v1::HistoryGap>, sled::Error> {
        let time = |row: Option<(IVec, IVec)>| {
            let entry = row.and_then(|(_, value)| Entry::decode(&*value).ok());
            entry.map(|entry| time_of(&entry).0)
        };
        let mut named = Vec::new();
        for gap in self.gaps_in(span)? {
            named.push(v1::HistoryGap {
                first_offset: gap.start,
                end_offset: gap.end,
                from_ms: time(self.entries.get_lt(gap.start.to_be_bytes())?),
                to_ms: time(self.entries.get_gt((gap.end - 1).to_be_bytes())?),
            });
        }
        Ok(named)
    }
}

impl Changes {
    fn add(&mut self, offset: i64, entry: &Entry) {
        for key in entry.event.iter().flat_map(keys_of) {
            self.objects.insert(key.at(offset), &[]);
        }
        self.entries
            .insert(&offset.to_be_bytes(), entry.encode_to_vec());
    }

    fn remove(&mut self, offset: i64, entry: &Entry) {
        for key in entry.event.iter().flat_map(keys_of) {
            self.objects.remove(key.at(offset));
        }
        self.entries.remove(&offset.to_be_bytes());
    }

    fn add_gap(&mut self, gap: Range<i64>) {
        if !gap.is_empty() {
            self.gaps
                .insert(&gap.start.to_be_bytes(), &gap.end.to_be_bytes());
        }
    }

    fn set_applied(&mut self, offset: MetadataOffset) {
        self.state.insert(APPLIED, &offset.0.to_be_bytes());
    }
}

fn time_of(entry: &Entry) -> TimestampMs {
    let event = entry.event.as_ref();
    TimestampMs(event.map_or(entry.time_ms, |event| event.timestamp_ms))
}

/// Times before the epoch sort as the epoch.
fn time_key(time: TimestampMs, offset: i64) -> Vec<u8> {
    [time.0.max(0).to_be_bytes(), offset.to_be_bytes()].concat()
}

/// The offset at the end of a key.
fn offset_in(key: &[u8]) -> Option<i64> {
    key.last_chunk::<8>().map(|last| i64::from_be_bytes(*last))
}

fn number(value: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(value.try_into().ok()?))
}

#[cfg(test)]
mod tests;
