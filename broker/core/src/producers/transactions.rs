//! The transactions in a partition's log: which are open, and which were aborted. The state follows
//! from the headers of the batches, in the log's order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_model::batch::{BatchHeader, Ending};
use ottla_model::{Offset, ProducerId};

/// The most aborted transactions of a partition. Further transactions are refused until the markers
/// of earlier ones are deleted with the log's start.
pub const ABORTED_MAX: usize = 4_000_000;

/// An aborted transaction whose marker the log holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aborted {
    pub producer: ProducerId,
    /// The first record.
    pub first: Offset,
    /// The marker.
    pub last: Offset,
    /// All transactions that begin below this offset ended before this one, or with it.
    pub(super) stable: Offset,
}

impl Aborted {
    /// Whether the batch has records of it.
    pub(crate) fn contains(&self, batch: &BatchHeader) -> bool {
        batch.attributes.is_transactional()
            && batch.producer_id == self.producer
            && (self.first..self.last).contains(&batch.base_offset)
    }

    pub(crate) fn new(producer: ProducerId, first: Offset, last: Offset) -> Aborted {
        Aborted {
            producer,
            first,
            last,
            stable: Offset::ZERO,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Transactions {
    /// The first offsets of the open transactions.
    pub(super) open: BTreeMap<ProducerId, Offset>,
    by_first: BTreeSet<(Offset, ProducerId)>,
    /// In the order of their markers.
    pub(super) aborted: VecDeque<Aborted>,
    /// The last marker, whatever its transaction came to.
    pub(super) last_marker: Option<Offset>,
}

impl Transactions {
    /// Takes a batch that is in the log.
    pub(super) fn observe(&mut self, header: &BatchHeader) {
        let producer = header.producer_id;
        match header.ends() {
            Some(ending) => self.end(producer, header.base_offset, ending),
            None if header.begins_skip() => self.forget_open(),
            None if header.attributes.is_transactional() => {
                self.begin(producer, header.base_offset);
            }
            None => {}
        }
    }

    pub(super) fn begin(&mut self, producer: ProducerId, first: Offset) {
        if let std::collections::btree_map::Entry::Vacant(entry) = self.open.entry(producer) {
            entry.insert(first);
            self.by_first.insert((first, producer));
        }
    }

    fn end(&mut self, producer: ProducerId, marker: Offset, ending: Ending) {
        self.last_marker = Some(marker);
        let Some(first) = self.open.remove(&producer) else {
            return;
        };
        self.by_first.remove(&(first, producer));
        if ending == Ending::Aborted {
            self.aborted.push_back(Aborted {
                producer,
                first,
                last: marker,
                stable: self.first_open().unwrap_or(marker.next()),
            });
        }
    }

    /// Their records are deleted, and their markers may never come.
    fn forget_open(&mut self) {
        self.open.clear();
        self.by_first.clear();
    }

    /// The first offset of the oldest open transaction.
    pub(super) fn first_open(&self) -> Option<Offset> {
        self.by_first.first().map(|(first, _)| *first)
    }

    /// The aborted transactions with records in a range of offsets, the end exclusive. All
    /// transactions that begin below the end must have ended.
    pub(super) fn aborted_in(&self, from: Offset, to: Offset) -> Vec<Aborted> {
        let begin = self.aborted.partition_point(|it| it.last < from);
        let mut found = Vec::new();
        for aborted in self.aborted.range(begin..) {
            if aborted.first < to {
                found.push(*aborted);
            }
            if aborted.stable >= to {
                break;
            }
        }
        found
    }

    /// Forgets the aborted transactions whose markers are deleted with the log's start.
    pub(super) fn advance_start(&mut self, to: Offset) {
        while self.aborted.front().is_some_and(|it| it.last < to) {
            self.aborted.pop_front();
        }
    }

    /// Forgets aborted transactions of which the log holds no record any more, by their markers,
    /// ascending.
    pub(super) fn forget(&mut self, markers: &[Offset]) {
        self.aborted
            .retain(|it| markers.binary_search(&it.last).is_err());
    }

    /// Forgets what begins at and above `to`, after the log was truncated there. Returns whether
    /// the state must be read from the log again, because a marker was cut.
    pub(super) fn truncate(&mut self, to: Offset) -> bool {
        if self.last_marker.is_some_and(|marker| marker >= to) {
            return true;
        }
        for (_, producer) in self.by_first.split_off(&(to, ProducerId(i64::MIN))) {
            self.open.remove(&producer);
        }
        false
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.aborted.is_empty() && self.last_marker.is_none()
    }

    /// The state that these parts describe.
    pub(super) fn new(
        open: BTreeMap<ProducerId, Offset>,
        aborted: VecDeque<Aborted>,
        last_marker: Option<Offset>,
    ) -> Transactions {
        let by_first = open.iter().map(|(producer, first)| (*first, *producer));
        Transactions {
            by_first: by_first.collect(),
            open,
            aborted,
            last_marker,
        }
    }
}

/// What was appended while the state was read from the log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Meanwhile {
    begun: BTreeSet<ProducerId>,
    /// The first batch of each transaction, the markers, and a mirror's skips.
    headers: Vec<BatchHeader>,
}

impl Meanwhile {
    pub(super) fn observe(&mut self, header: &BatchHeader) {
        let is_new = match header.ends() {
            Some(_) => {
                self.begun.remove(&header.producer_id);
                true
            }
            None if header.begins_skip() => {
                self.begun.clear();
                true
            }
            None => header.attributes.is_transactional() && self.begun.insert(header.producer_id),
        };
        if is_new {
            self.headers.push(*header);
        }
    }

    pub(super) fn truncate(&mut self, to: Offset) {
        let cut = self.headers.partition_point(|it| it.base_offset < to);
        for header in self.headers.drain(cut..) {
            match header.ends() {
                Some(_) => self.begun.insert(header.producer_id),
                None => self.begun.remove(&header.producer_id),
            };
        }
    }

    /// Adds this to the state that was read. It may have some of it already, up to its last marker
    /// at least.
    pub(super) fn add_to(self, read: &mut Transactions) {
        let known_to = read.last_marker;
        let news = self.headers.iter();
        for header in news.filter(|it| known_to.is_none_or(|marker| it.base_offset > marker)) {
            read.observe(header);
        }
    }
}
