//! A page of the newest matches below a position. Pure.
//!
//! A log can only be read forwards, so each round reads a window below each partition's cursor. A
//! cursor moves only when its whole window is read. Every match at or above a cursor is on the
//! page, so a scan can stop at any moment, and the next page skips and repeats nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use ottla_client::ConsumedRecord;
use ottla_model::Offset;

use super::{Found, KEPT_BYTES_MAX, Scan, detached};
use crate::place::Place;

const ROUND_PARTITIONS_MAX: usize = 32;
/// The intended cost of a round: the bytes of its records, plus [`RECORD_COST`] for each.
const ROUND_COST: i64 = 8 << 20;
const RECORD_COST: i64 = 128;
/// In offsets, while nothing is known of the records' size.
const FIRST_WINDOW: i64 = 2;
/// A window is at most so many times as long as the partition's last window.
const WINDOW_GROWTH_MAX: i64 = 32;

#[derive(Debug)]
struct Partition {
    place: Place,
    cursor: i64,
    /// The timestamp at the cursor, or `i64::MAX` before the first record.
    cursor_ms: i64,
    /// Whether the match right below the cursor has no room on the page.
    has_overflowed: bool,
    window_max: i64,
    cost_per_offset: Option<i64>,
    /// The oldest first.
    matches: VecDeque<ConsumedRecord>,
}

/// The offsets `from..to` of a partition, while they are read.
#[derive(Debug, Default)]
struct Window {
    from: i64,
    to: i64,
    /// The new cursor with its timestamp. It is above `from` if matches were evicted.
    floor: Option<(i64, i64)>,
    /// The newest matches, the oldest of them first.
    matches: VecDeque<ConsumedRecord>,
    kept_bytes: usize,
    matched: i64,
    examined: u64,
    cost: i64,
}

#[derive(Debug)]
pub struct BackwardScan {
    partitions: BTreeMap<i32, Partition>,
    windows: BTreeMap<i32, Window>,
    limit: usize,
    kept: usize,
    kept_bytes: usize,
    examined: u64,
}

impl BackwardScan {
    pub fn new(places: &BTreeMap<i32, Place>, limit: usize) -> BackwardScan {
        let partition = |place: &Place| Partition {
            place: *place,
            cursor: place.at.0,
            cursor_ms: i64::MAX,
            has_overflowed: false,
            window_max: FIRST_WINDOW * WINDOW_GROWTH_MAX,
            cost_per_offset: None,
            matches: VecDeque::new(),
        };
        BackwardScan {
            partitions: places
                .iter()
                .map(|(index, it)| (*index, partition(it)))
                .collect(),
            windows: BTreeMap::new(),
            limit,
            kept: 0,
            kept_bytes: 0,
            examined: 0,
        }
    }

    /// The timestamp and the partition of the page's oldest record.
    fn oldest(&self) -> Option<(i64, i32)> {
        let fronts = self.partitions.values().filter_map(|it| it.matches.front());
        fronts.map(|it| (it.timestamp.0, it.partition.0)).min()
    }

    /// The partitions that may have further records for the page, the newest first.
    fn unfinished(&self) -> Vec<i32> {
        let is_full =
            self.kept >= self.limit || self.partitions.values().any(|it| it.has_overflowed);
        let oldest = self.oldest().filter(|_| is_full);
        let mut open = Vec::from_iter(self.partitions.iter().filter(|(_, it)| {
            it.cursor > it.place.extent.first.0
                && !it.has_overflowed
                && oldest.is_none_or(|(oldest_ms, _)| it.cursor_ms > oldest_ms)
        }));
        open.sort_by_key(|(_, it)| Reverse(it.cursor_ms));
        open.into_iter().map(|(index, _)| *index).collect()
    }

    pub fn is_done(&self) -> bool {
        self.unfinished().is_empty()
    }

    pub fn is_in_round(&self) -> bool {
        !self.windows.is_empty()
    }

    /// Returns the offsets to read from.
    pub fn begin_round(&mut self) -> Vec<(i32, Offset)> {
        let mut chosen = self.unfinished();
        chosen.truncate(ROUND_PARTITIONS_MAX);
        let share = ROUND_COST / chosen.len().max(1) as i64;
        let highest_cost = self
            .partitions
            .values()
            .filter_map(|it| it.cost_per_offset)
            .max();
        for index in chosen {
            let partition = &self.partitions[&index];
            let length = match partition.cost_per_offset.or(highest_cost) {
                Some(cost) => share.checked_div(cost).unwrap_or(i64::MAX),
                None => FIRST_WINDOW,
            };
            let to = partition.cursor;
            let from = to - length.clamp(1, partition.window_max);
            let from = from.max(partition.place.extent.first.0);
            self.windows.insert(
                index,
                Window {
                    from,
                    to,
                    ..Window::default()
                },
            );
        }
        self.windows
            .iter()
            .map(|(index, it)| (*index, Offset(it.from)))
            .collect()
    }

    fn finish_window(&mut self, index: i32) -> Option<()> {
        let mut window = self.windows.remove(&index)?;
        let partition = self.partitions.get_mut(&index)?;
        let length = window.to - window.from;
        let floor = window.floor.unwrap_or((window.from, partition.cursor_ms));
        (partition.cursor, partition.cursor_ms) = floor;
        partition.cost_per_offset = Some(window.cost / length);
        // Where matches are frequent, a short window fills the page.
        let enough = length
            .saturating_mul(self.limit as i64)
            .checked_div(window.matched);
        let grown = length.saturating_mul(WINDOW_GROWTH_MAX);
        partition.window_max = enough.unwrap_or(grown).clamp(1, grown);
        self.examined += window.examined;
        self.kept += window.matches.len();
        self.kept_bytes += window.kept_bytes;
        window.matches.append(&mut partition.matches);
        partition.matches = window.matches;
        Some(())
    }

    /// Leaves the oldest matches to the next page, until this page is within its limits.
    fn trim(&mut self) {
        while (self.kept > self.limit || (self.kept_bytes > KEPT_BYTES_MAX && self.kept > 1))
            && let Some((record, partition)) = self.pop_oldest()
        {
            partition.cursor = record.offset.next().0;
            partition.has_overflowed = true;
        }
    }

    fn pop_oldest(&mut self) -> Option<(ConsumedRecord, &mut Partition)> {
        let (_, index) = self.oldest()?;
        let partition = self.partitions.get_mut(&index)?;
        let record = partition.matches.pop_front()?;
        self.kept -= 1;
        self.kept_bytes -= record.size();
        Some((record, partition))
    }

    pub fn found(mut self) -> Found {
        self.trim();
        let has_timed_out = !self.is_done();
        let records = std::iter::from_fn(|| Some(self.pop_oldest()?.0)).collect();
        let all = || self.partitions.iter();
        let remaining = all()
            .map(|(_, it)| it.cursor - it.place.extent.first.0)
            .sum();
        Found {
            records,
            next: all().map(|(index, it)| (*index, it.place.at.0)).collect(),
            previous: (remaining > 0)
                .then(|| all().map(|(index, it)| (*index, it.cursor)).collect()),
            examined: self.examined,
            remaining,
            is_complete: !has_timed_out && all().all(|(_, it)| it.place.at == it.place.extent.end),
            has_timed_out,
            ..Found::default()
        }
    }
}

impl Scan for BackwardScan {
    fn wants(&self, record: &ConsumedRecord) -> bool {
        self.windows
            .get(&record.partition.0)
            .is_some_and(|it| record.offset.0 < it.to)
    }

    fn on_record(&mut self, record: ConsumedRecord, is_match: bool) {
        let Some(window) = self.windows.get_mut(&record.partition.0) else {
            return;
        };
        let size = record.size();
        window.examined += 1;
        window.cost += size as i64 + RECORD_COST;
        window
            .floor
            .get_or_insert((window.from, record.timestamp.0));
        if !is_match {
            return;
        }
        window.matched += 1;
        window.kept_bytes += size;
        while (window.matches.len() >= self.limit
            || window.kept_bytes > KEPT_BYTES_MAX / ROUND_PARTITIONS_MAX)
            && let Some(evicted) = window.matches.pop_front()
        {
            window.kept_bytes -= evicted.size();
            window.floor = Some((evicted.offset.next().0, evicted.timestamp.0));
        }
        window.matches.push_back(detached(record));
    }

    fn on_position(&mut self, partition: i32, position: Offset) -> bool {
        if self
            .windows
            .get(&partition)
            .is_some_and(|it| position.0 < it.to)
        {
            return false;
        }
        self.finish_window(partition);
        // Trimming moves cursors, and an open window must end at its cursor.
        if !self.is_in_round() {
            self.trim();
        }
        true
    }
}
