//! Compares a mirror's log with its source's. Each side compacts by itself, which removes records
//! but never changes one, nor the offsets that a batch spans.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Range;

use bytes::Bytes;
use ottla_model::batch::{BatchHeader, Ending, Record, decode_records, next_batch};
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use ottla_model::{Offset, ProducerId};

/// The most keys whose last record so far is on one side only.
const KEYS_MAX: usize = 2_000_000;
const EXAMPLES_MAX: usize = 5;
const SIDES: [&str; 2] = ["the source", "this cluster"];

/// The whole batches at the start of `bytes`.
pub(super) fn batches_in(bytes: &Bytes) -> impl Iterator<Item = (BatchHeader, Bytes)> + '_ {
    let mut rest: &[u8] = bytes;
    std::iter::from_fn(move || {
        let (header, batch, behind) = next_batch(rest).ok()?;
        rest = behind;
        Some((header, bytes.slice_ref(batch)))
    })
}

fn has_same_shape(a: &BatchHeader, b: &BatchHeader) -> bool {
    let shape = |it: &BatchHeader| {
        let producer = (it.producer_id, it.producer_epoch, it.base_sequence);
        (it.base_offset, it.last_offset_delta, producer, it.ends())
    };
    shape(a) == shape(b)
}

/// Whether the bytes after the leader epoch are the same.
fn is_identical(a: &[u8], b: &[u8]) -> bool {
    a.get(16..) == b.get(16..)
}

fn records(batch: &Bytes) -> Option<Vec<Record>> {
    decode_records(batch, DECOMPRESSED_BYTES_MAX).ok()
}

/// Whether a batch of the source agrees with what the log's batches have of its offsets.
pub(super) fn continues(local: &[Bytes], header: &BatchHeader, batch: &Bytes) -> bool {
    let overlaps = |own: &BatchHeader| {
        own.base_offset < header.next_offset() && header.base_offset < own.next_offset()
    };
    let own = local.iter().flat_map(batches_in);
    let mut own = own.filter(|(own, _)| own.record_count > 0 && overlaps(own));
    own.all(|(own, bytes)| {
        let agree = || {
            let (ours, theirs) = (records(&bytes)?, records(batch)?);
            let at = |offset| theirs.binary_search_by_key(&offset, |it| it.offset);
            let mut ours = ours.iter();
            Some(ours.all(|it| at(it.offset).map_or(true, |at| theirs[at] == *it)))
        };
        has_same_shape(&own, header) && (is_identical(&bytes, batch) || agree() == Some(true))
    })
}

/// A batch with records, of one side.
#[derive(Debug, Clone)]
pub struct SideBatch {
    pub header: BatchHeader,
    pub bytes: Bytes,
    pub is_aborted: bool,
}

/// Marks the batches of one fetch response as a consumer of committed records does. `aborted` are
/// the response's aborted transactions, with their first offsets.
pub fn mark_aborted(batches: &mut [SideBatch], mut aborted: Vec<(ProducerId, Offset)>) {
    aborted.sort_by_key(|(_, first)| std::cmp::Reverse(*first));
    let mut open = BTreeSet::new();
    for batch in batches {
        let header = &batch.header;
        while let Some((producer, _)) = aborted.pop_if(|(_, first)| *first < header.next_offset()) {
            open.insert(producer);
        }
        match header.ends() {
            Some(Ending::Aborted) => _ = open.remove(&header.producer_id),
            Some(Ending::Committed) => {}
            None => {
                let is_part = header.attributes.is_transactional();
                batch.is_aborted = is_part && open.contains(&header.producer_id);
            }
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The records that are the same on both sides, aborted ones included.
    pub records: u64,
    pub differences: u64,
    pub examples: Vec<String>,
}

/// Walks both logs by offset. Side 0 is the source. Of a compacted topic, a record may be on one
/// side only, if the last value of its key is the same on both.
#[derive(Debug)]
pub struct Comparison {
    is_compacted: bool,
    /// A batch may begin before it, with records that are deleted.
    start: Offset,
    /// Later batches can only replace values.
    end: Offset,
    /// By the hash of a key: the offset of each side's value, if the other side lacks it and no
    /// later record has replaced it.
    unmatched: BTreeMap<u64, [Option<Offset>; 2]>,
    verdict: Verdict,
}

impl Comparison {
    pub fn new(is_compacted: bool, Range { start, end }: Range<Offset>) -> Comparison {
        Comparison {
            is_compacted,
            start,
            end,
            unmatched: BTreeMap::new(),
            verdict: Verdict::default(),
        }
    }

    /// Whether batches beyond the end could change the verdict.
    pub fn needs_later_batches(&self) -> bool {
        !self.unmatched.is_empty()
    }

    /// Takes batches from the front of both queues, until one is empty whose side has more.
    ///
    /// # Errors
    /// If too many keys are unmatched.
    pub fn advance(
        &mut self,
        queues: &mut [VecDeque<SideBatch>; 2],
        has_more: [bool; 2],
    ) -> Result<(), String> {
        while (0..2).all(|side| !has_more[side] || !queues[side].is_empty()) {
            let base = |side: usize| queues[side].front().map(|it| it.header.base_offset);
            let order = match (base(0), base(1)) {
                (None, None) => break,
                (Some(source), Some(local)) => source.cmp(&local),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
            };
            let source = queues[0].pop_front_if(|_| order.is_le());
            let local = queues[1].pop_front_if(|_| order.is_ge());
            self.compare([source, local]);
            if self.unmatched.len() > KEYS_MAX {
                return Err(format!(
                    "more than {KEYS_MAX} keys are compacted on one side only; verify again when \
                     both sides are compacted"
                ));
            }
        }
        Ok(())
    }

    pub fn finish(mut self) -> Verdict {
        let unmatched = std::mem::take(&mut self.unmatched).into_values();
        let values = unmatched.filter_map(|it| (0..2).find_map(|side| Some((it[side]?, side))));
        let values: BTreeSet<_> = values.collect();
        for (offset, side) in values {
            let side = SIDES[side];
            self.differ(
                offset,
                format_args!("only {side} has this value of its key"),
            );
        }
        self.verdict
    }

    fn differ(&mut self, offset: Offset, what: std::fmt::Arguments<'_>) {
        self.verdict.differences += 1;
        if self.verdict.examples.len() < EXAMPLES_MAX {
            (self.verdict.examples).push(format!("offset {offset}: {what}"));
        }
    }

    fn compare(&mut self, both: [Option<SideBatch>; 2]) {
        let Some(header) = both.iter().flatten().next().map(|it| it.header) else {
            return;
        };
        let at = header.base_offset;
        if at >= self.end {
            return both.iter().flatten().for_each(|it| self.replace(it));
        }
        match &both {
            [Some(source), Some(local)] if !has_same_shape(&source.header, &local.header) => {
                return self.differ(at, format_args!("the batches differ"));
            }
            [Some(source), Some(local)] if source.is_aborted != local.is_aborted => {
                let side = SIDES[usize::from(local.is_aborted)];
                return self.differ(at, format_args!("only {side} has aborted the transaction"));
            }
            [Some(_), Some(_)] if header.attributes.is_control() => return,
            [Some(source), Some(local)]
                if at >= self.start && is_identical(&source.bytes, &local.bytes) =>
            {
                self.verdict.records += u64::from(header.record_count.unsigned_abs());
                return self.replace(source);
            }
            _ if self.is_compacted && header.attributes.is_control() => return,
            _ => {}
        }
        let is_aborted = both.iter().flatten().any(|it| it.is_aborted);
        let mut by_offset: BTreeMap<Offset, [Option<Record>; 2]> = BTreeMap::new();
        for (side, batch) in both.iter().enumerate() {
            let Some(all) = batch
                .as_ref()
                .map_or(Some(Vec::new()), |it| records(&it.bytes))
            else {
                return self.differ(at, format_args!("{} has a corrupt batch", SIDES[side]));
            };
            for record in all {
                let offset = record.offset;
                by_offset.entry(offset).or_default()[side] = Some(record);
            }
        }
        for (offset, records) in by_offset.split_off(&self.start) {
            self.compare_records(offset, &records, is_aborted);
        }
    }

    fn compare_records(&mut self, at: Offset, both: &[Option<Record>; 2], is_aborted: bool) {
        let (side, record) = match both {
            [Some(source), Some(local)] if source == local => {
                self.verdict.records += 1;
                if !is_aborted {
                    self.unmatched.remove(&key_of(source));
                }
                return;
            }
            [Some(record), None] => (0, record),
            [None, Some(record)] => (1, record),
            _ => return self.differ(at, format_args!("the records differ")),
        };
        if !self.is_compacted {
            return self.differ(at, format_args!("only {} has the record", SIDES[side]));
        }
        if !is_aborted && record.key.is_some() {
            let key = key_of(record);
            let values = self.unmatched.entry(key).or_default();
            values[side] = record.value.as_ref().map(|_| at);
            if *values == [None, None] {
                self.unmatched.remove(&key);
            }
        }
    }

    /// The records of a batch replace the earlier values of their keys.
    fn replace(&mut self, batch: &SideBatch) {
        let counts = !batch.is_aborted && !batch.header.attributes.is_control();
        if counts && self.needs_later_batches() {
            for record in records(&batch.bytes).unwrap_or_default() {
                self.unmatched.remove(&key_of(&record));
            }
        }
    }
}

fn key_of(record: &Record) -> u64 {
    let mut hasher = DefaultHasher::new();
    record.key.hash(&mut hasher);
    hasher.finish()
}
