//! Checks every restore point that was ever stored, by reading its objects: I14. A seed restores
//! the cluster from a single point, which would leave most points unchecked.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_broker_core::tier::{Entry, Index, Kind, Manifest, decode, parse_key, unseal};
use ottla_model::backup::PointId;
use ottla_model::batch::{decode_records, each_batch};
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use ottla_model::tier::{ObjectId, TierChange};
use ottla_proto::{backup, v1};
use prost::Message as _;

use crate::check::{Partition, Records, RestoredLog};
use crate::clients::read::note_read;
use crate::run::Run;
use crate::world::{os, store, trace};

/// The restore point that is stored under a key.
pub fn parse_point(key: &str) -> Option<PointId> {
    PointId::parse(key.split_once('/')?.1.strip_suffix(".point")?)
}

/// The simulated time before which all acknowledged records must be in the point.
pub fn complete_before_ms(run: &Run, point: PointId) -> u64 {
    match run.clocks_jumped.get() {
        true => 0,
        false => point.time.0.cast_unsigned() - os::EPOCH_MS,
    }
}

pub fn check(run: &Run) {
    let stored = store::state().ever_stored.clone();
    let named = |(key, object): (&String, &Bytes)| {
        let name = key.rsplit('/').next()?.to_owned();
        parse_key(key).map(|_| (name, object.clone()))
    };
    let mut reader = PointReader {
        objects: stored.iter().filter_map(named).collect(),
        segments: BTreeMap::new(),
        partitions: &run.topics.borrow().all,
        records: &mut run.records.borrow_mut(),
    };
    for (key, object) in &stored {
        let Some(point) = parse_point(key) else {
            continue;
        };
        let Some(logs) = reader.read_point(point, object) else {
            let problem = format_args!("{key} needs an object that is missing or corrupt");
            return trace::violation("I14", problem);
        };
        let point_ms = complete_before_ms(run, point);
        (reader.records).check_restored(&logs, point_ms, &mut BTreeSet::new());
        trace::count("restore point checked");
    }
}

/// Reads restore points. A read returns `None` if an object is corrupt or was never stored.
struct PointReader<'a> {
    /// By the last part of the key.
    objects: BTreeMap<String, Bytes>,
    /// The offsets of the committed records of each segment that was read.
    segments: BTreeMap<ObjectId, Vec<i64>>,
    partitions: &'a [Partition],
    records: &'a mut Records,
}

impl PointReader<'_> {
    fn read_point(
        &mut self,
        point: PointId,
        object: &[u8],
    ) -> Option<BTreeMap<Partition, RestoredLog>> {
        let stored = v1::StoredRestorePoint::decode(unseal(point, object).ok()?).ok()?;
        let mut logs = BTreeMap::new();
        for tier in backup::captured(stored.captured?).ok()?.partitions {
            let id = (*tier.id.topic.as_bytes(), tier.id.partition.0);
            if let Some(&partition) = self.partitions.iter().find(|it| (it.topic, it.index) == id) {
                logs.insert(partition, self.read_log(partition, tier)?);
            }
        }
        Some(logs)
    }

    fn read_log(&mut self, partition: Partition, tier: TierChange) -> Option<RestoredLog> {
        let mut offsets = Vec::new();
        for segment in self.list_segments(tier)? {
            if !self.segments.contains_key(&segment.id) {
                let committed = self.read_segment(partition, segment)?;
                self.segments.insert(segment.id, committed);
            }
            offsets.extend(&self.segments[&segment.id]);
        }
        offsets.retain(|offset| *offset >= tier.start.0);
        let end = tier.end().0;
        Some(RestoredLog { offsets, end })
    }

    fn list_segments(&self, tier: TierChange) -> Option<Vec<Entry>> {
        let mut segments = Vec::new();
        if let Some((manifest, _)) = tier.upload {
            let object = self.objects.get(&Kind::Manifest.name(manifest.id))?;
            let section = object.get(..manifest.bytes as usize)?;
            let manifest: Manifest = decode(manifest.id, section).ok()?;
            for page in manifest.pages {
                let object = self.objects.get(&Kind::Page.name(page.id))?;
                segments.extend(decode::<Vec<Entry>>(page.id, object).ok()?);
            }
            segments.extend(manifest.segments);
        }
        Some(segments)
    }

    /// Checks the segment's committed records against what was written, and returns their offsets.
    fn read_segment(&mut self, partition: Partition, segment: Entry) -> Option<Vec<i64>> {
        let object = self.objects.get(&Kind::Segment.name(segment.id))?;
        let index: Index = decode(segment.id, object.get(segment.bytes as usize..)?).ok()?;
        let mut offsets = Vec::new();
        for entry in index.chunks {
            let bytes = object.slice(entry.bytes.start as usize..entry.bytes.end as usize);
            let chunk = entry.verify(bytes).ok()?;
            for (header, batch) in each_batch(&chunk.batches) {
                let is_aborted = chunk.aborted.iter().any(|it| {
                    it.producer == header.producer_id
                        && (it.first..it.last).contains(&header.base_offset)
                });
                if is_aborted || header.attributes.is_control() {
                    continue;
                }
                let batch = chunk.batches.slice_ref(batch);
                let mut records = decode_records(&batch, DECOMPRESSED_BYTES_MAX).ok()?;
                records.retain(|record| entry.offsets.contains(&record.offset));
                for record in records {
                    note_read(self.records, partition, &record, true);
                    offsets.push(record.offset.0);
                }
            }
        }
        Some(offsets)
    }
}
