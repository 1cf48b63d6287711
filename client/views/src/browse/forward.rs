//! A page of the first matches from a position on. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use ottla_client::ConsumedRecord;
use ottla_model::Offset;

use super::{Found, KEPT_BYTES_MAX, Scan, detached};
use crate::place::Place;

#[derive(Debug)]
pub struct ForwardScan {
    places: BTreeMap<i32, Place>,
    limit: usize,
    /// Whether partitions are read beyond their ends, until a record matches.
    waits: bool,
    /// The partitions that are still read.
    open: BTreeSet<i32>,
    /// The offset behind the last record that was examined.
    examined_to: BTreeMap<i32, i64>,
    matches: BTreeMap<i32, VecDeque<ConsumedRecord>>,
    kept_bytes: usize,
    examined: u64,
}

impl ForwardScan {
    pub fn new(places: BTreeMap<i32, Place>, limit: usize, waits: bool) -> ForwardScan {
        let open = places
            .iter()
            .filter(|(_, it)| waits || it.at < it.extent.end);
        ForwardScan {
            open: open.map(|(partition, _)| *partition).collect(),
            examined_to: places
                .iter()
                .map(|(partition, it)| (*partition, it.at.0))
                .collect(),
            places,
            limit,
            waits,
            matches: BTreeMap::new(),
            kept_bytes: 0,
            examined: 0,
        }
    }

    pub fn starts(&self) -> Vec<(i32, Offset)> {
        self.open
            .iter()
            .map(|it| (*it, self.places[it].at))
            .collect()
    }

    pub fn is_done(&self) -> bool {
        self.open.is_empty()
            || self.kept_bytes >= KEPT_BYTES_MAX
            || (self.waits && !self.matches.is_empty())
    }

    /// A call that returned now would have made no progress.
    pub fn awaits_first_record(&self) -> bool {
        self.examined == 0 && !self.waits
    }

    fn is_full(&self, partition: i32) -> bool {
        self.matches
            .get(&partition)
            .is_some_and(|it| it.len() >= self.limit)
    }

    pub fn found(mut self) -> Found {
        let has_timed_out = !self.is_done() && !self.waits;
        let records = merged(&mut self.matches, self.limit);
        let mut next = self.examined_to;
        for left_out in self.matches.values().filter_map(VecDeque::front) {
            next.insert(left_out.partition.0, left_out.offset.0);
        }
        let places = || self.places.iter();
        let remaining = places().map(|(partition, it)| (it.extent.end.0 - next[partition]).max(0));
        let remaining = remaining.sum();
        let has_older = places().any(|(_, it)| it.at > it.extent.first);
        let starts = places().map(|(partition, it)| (*partition, it.at.0));
        Found {
            records,
            next,
            previous: has_older.then(|| starts.collect()),
            examined: self.examined,
            remaining,
            is_complete: remaining == 0,
            has_timed_out,
            ..Found::default()
        }
    }
}

impl Scan for ForwardScan {
    fn wants(&self, record: &ConsumedRecord) -> bool {
        !self.is_full(record.partition.0)
    }

    fn on_record(&mut self, record: ConsumedRecord, is_match: bool) {
        let partition = record.partition.0;
        if self.is_full(partition) {
            return;
        }
        self.examined += 1;
        self.examined_to.insert(partition, record.offset.next().0);
        if is_match {
            self.kept_bytes += record.size();
            self.matches
                .entry(partition)
                .or_default()
                .push_back(detached(record));
        }
    }

    fn on_position(&mut self, partition: i32, position: Offset) -> bool {
        let is_full = self.is_full(partition);
        if !is_full {
            // Offsets at the end may have no record.
            self.examined_to.insert(partition, position.0);
        }
        let is_at_end = !self.waits && position >= self.places[&partition].extent.end;
        (is_full || is_at_end) && self.open.remove(&partition)
    }
}

/// Takes the first records of all partitions: the oldest first, and those of a partition in the
/// order of their offsets.
fn merged(
    partitions: &mut BTreeMap<i32, VecDeque<ConsumedRecord>>,
    limit: usize,
) -> Vec<ConsumedRecord> {
    let first = |(partition, records): (&i32, &VecDeque<ConsumedRecord>)| {
        records
            .front()
            .map(|it| Reverse((it.timestamp, *partition)))
    };
    let mut heads: BinaryHeap<_> = partitions.iter().filter_map(first).collect();
    let mut taken = Vec::new();
    while taken.len() < limit
        && let Some(Reverse((_, partition))) = heads.pop()
        && let Some(records) = partitions.get_mut(&partition)
    {
        taken.extend(records.pop_front());
        heads.extend(first((&partition, records)));
    }
    taken
}
