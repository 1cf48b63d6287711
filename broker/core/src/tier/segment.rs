//! An object with a range of a partition's batches, as the log had them. Readers download *chunks*
//! of it. The index has each chunk's checksum, which also covers offsets and leader epochs, and the
//! aborted transactions with records in it, so that no reader searches for markers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use ottla_model::batch::{BatchHeader, decode_records, each_batch, empty_batches, find_record};
use ottla_model::checksum::crc32c_of;
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use ottla_model::tier::ObjectId;
use ottla_model::{LeaderEpoch, Offset, ProducerId, TimestampMs};
use serde::{Deserialize, Serialize};

use super::manifest::Entry;
use super::object::{Corruption, decode, encode};
use crate::producers::Aborted;

/// The size of a chunk, unless it is one larger batch.
pub const CHUNK_BYTES: usize = 1 << 20;

pub fn chunk_bytes(object_bytes: usize) -> usize {
    CHUNK_BYTES.min(object_bytes / 4)
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Index {
    pub chunks: Vec<ChunkEntry>,
    /// The epoch of the leader that has uploaded it for the partition. Absent in the tail of a
    /// restore point, and before version 0.4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uploaded_in: Option<i32>,
}

impl Index {
    /// What a manifest would say of the segment; `None` if no manifest may list it.
    pub fn entry(
        &self,
        id: ObjectId,
        section_bytes: u64,
        now: TimestampMs,
    ) -> Option<(Entry, LeaderEpoch)> {
        let (first, last) = (self.chunks.first()?, self.chunks.last()?);
        let entry = Entry {
            id,
            base: first.offsets.start,
            end: last.offsets.end,
            bytes: last.bytes.end,
            total_bytes: 0,
            section_bytes,
            max_timestamp: self.chunks.iter().map(|it| it.max_timestamp).max()?,
            dated: now,
        };
        Some((entry, LeaderEpoch(self.uploaded_in?)))
    }
}

/// Verifies all checksums of a whole object.
pub fn verify_segment(segment: &Entry, object: &Bytes) -> Result<(), Corruption> {
    let index: Index = decode(
        segment.id,
        object.get(segment.bytes as usize..).ok_or(Corruption)?,
    )?;
    index.chunks.iter().try_for_each(|chunk| {
        let batches = object.get(chunk.bytes.start as usize..chunk.bytes.end as usize);
        chunk
            .verify(object.slice_ref(batches.ok_or(Corruption)?))
            .map(drop)
    })
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkEntry {
    /// The first batch may begin below them.
    pub offsets: Range<Offset>,
    pub bytes: Range<u64>,
    pub max_timestamp: TimestampMs,
    crc: u32,
    /// Producer, first offset and marker.
    aborted: Vec<(ProducerId, Offset, Offset)>,
}

impl ChunkEntry {
    pub fn size(&self) -> usize {
        (self.bytes.end - self.bytes.start) as usize
    }

    pub fn verify(&self, batches: Bytes) -> Result<Chunk, Corruption> {
        if batches.len() != self.size() || crc32c_of([&batches[..]]) != self.crc {
            return Err(Corruption);
        }
        let aborted = self.aborted.iter();
        let aborted = aborted.map(|&(producer, first, last)| Aborted::new(producer, first, last));
        Ok(Chunk {
            end: self.offsets.end,
            aborted: aborted.collect(),
            batches,
        })
    }
}

/// Downloaded batches whose checksum is right.
#[derive(Debug)]
pub struct Chunk {
    pub end: Offset,
    pub aborted: Vec<Aborted>,
    pub batches: Bytes,
}

impl Chunk {
    /// The batches with these offsets that fit `max_bytes`, at least one, and where they end.
    pub fn read(&self, offsets: Range<Offset>, max_bytes: usize) -> (Bytes, Offset) {
        let (mut taken, mut next) = (0..0, offsets.start);
        for (header, _) in each_batch(&self.batches) {
            let is_full = !taken.is_empty() && taken.len() + header.size > max_bytes;
            if is_full || header.base_offset >= offsets.end {
                break;
            }
            // The tiers compact by themselves, so the rest of a gap may have local records.
            if header.is_filler() && header.next_offset() > offsets.end {
                let filler = empty_batches(next, offsets.end, header.leader_epoch);
                return ([&self.batches[taken], &filler].concat().into(), offsets.end);
            }
            taken.end += header.size;
            match header.next_offset() <= offsets.start {
                true => taken.start = taken.end,
                false => next = header.next_offset(),
            }
        }
        (self.batches.slice(taken), next)
    }

    /// The largest timestamp of the records from `from` on.
    pub fn max_timestamp(&self, from: Offset) -> TimestampMs {
        let batches = each_batch(&self.batches)
            .filter(|(it, _)| it.next_offset() > from && it.record_count > 0);
        let largest = batches.filter_map(|(header, batch)| {
            if header.base_offset >= from {
                return Some(header.max_timestamp);
            }
            let records =
                decode_records(&self.batches.slice_ref(batch), DECOMPRESSED_BYTES_MAX).ok()?;
            records
                .iter()
                .filter(|it| it.offset >= from)
                .map(|it| it.timestamp)
                .max()
        });
        largest.max().unwrap_or(TimestampMs::NONE)
    }

    /// See [`find_record`].
    pub fn find(
        &self,
        from: Offset,
        time: TimestampMs,
        with_markers: bool,
    ) -> Option<(Offset, TimestampMs)> {
        each_batch(&self.batches)
            .filter(|(it, _)| it.next_offset() > from && it.max_timestamp >= time)
            .find_map(|(_, it)| find_record(&self.batches.slice_ref(it), from, time, with_markers))
    }
}

/// What a manifest and the controllers learn of an uploaded object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Segment {
    pub entry: Entry,
    /// As in [`ottla_model::tier::ManifestRef`].
    pub last_epoch: LeaderEpoch,
    pub newest_batch: TimestampMs,
}

#[derive(Debug)]
pub struct SegmentBuilder {
    segment: Segment,
    index: Index,
    parts: Vec<Bytes>,
}

impl SegmentBuilder {
    pub fn new(id: ObjectId, base: Offset, now: TimestampMs) -> SegmentBuilder {
        let entry = Entry {
            id,
            base,
            end: base,
            bytes: 0,
            total_bytes: 0,
            section_bytes: 0,
            max_timestamp: TimestampMs::NONE,
            dated: now,
        };
        SegmentBuilder {
            segment: Segment {
                entry,
                last_epoch: LeaderEpoch::NONE,
                newest_batch: TimestampMs(i64::MIN),
            },
            index: Index::default(),
            parts: Vec::new(),
        }
    }

    /// See [`Index::uploaded_in`].
    pub fn set_uploader(&mut self, epoch: LeaderEpoch) {
        self.index.uploaded_in = Some(epoch.0);
    }

    pub fn end(&self) -> Offset {
        self.segment.entry.end
    }

    pub fn bytes(&self) -> usize {
        self.segment.entry.bytes as usize
    }

    /// Adds batches that continue the earlier ones, as one chunk. It lists only aborted
    /// transactions with records in it: compaction removes the markers of others.
    pub fn push(&mut self, batches: Vec<Bytes>, aborted: &[Aborted]) {
        let (before, mut max_timestamp) = (self.segment.entry, TimestampMs::NONE);
        let by_first = BTreeMap::from_iter(aborted.iter().map(|it| ((it.producer, it.first), it)));
        let mut aborted = BTreeSet::new();
        for (header, _) in batches.iter().flat_map(|it| each_batch(it)) {
            let found = by_first
                .range(..=(header.producer_id, header.base_offset))
                .next_back();
            let found = found.map(|(_, it)| it).filter(|it| it.contains(&header));
            aborted.extend(found.map(|it| (it.producer, it.first, it.last)));
            self.observe(&header);
            if header.record_count > 0 {
                max_timestamp = max_timestamp.max(header.max_timestamp);
            }
        }
        let entry = &mut self.segment.entry;
        assert!(
            entry.end > before.end,
            "a chunk at {} ends at {}",
            before.end,
            entry.end
        );
        entry.max_timestamp = entry.max_timestamp.max(max_timestamp);
        self.index.chunks.push(ChunkEntry {
            offsets: before.end..entry.end,
            bytes: before.bytes..entry.bytes,
            max_timestamp,
            crc: crc32c_of(batches.iter().map(|it| &it[..])),
            aborted: Vec::from_iter(aborted),
        });
        self.parts.extend(batches);
    }

    fn observe(&mut self, header: &BatchHeader) {
        let segment = &mut self.segment;
        segment.entry.end = header.next_offset();
        segment.entry.bytes += header.size as u64;
        segment.last_epoch = match header.is_filler() {
            true => LeaderEpoch::NONE,
            false => header.leader_epoch,
        };
        if header.is_idempotent() {
            segment.newest_batch = segment.newest_batch.max(header.base_timestamp);
        }
    }

    /// With the parts of the object.
    pub fn finish(mut self) -> (Segment, Vec<Bytes>) {
        let entry = &mut self.segment.entry;
        let index = encode(entry.id, &self.index);
        entry.section_bytes = index.len() as u64;
        if entry.max_timestamp != TimestampMs::NONE {
            entry.dated = entry.max_timestamp;
        }
        self.parts.push(index);
        (self.segment, self.parts)
    }
}
