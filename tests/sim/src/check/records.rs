//! Records and transactions: I1, I2, I3, I8 and the transactions of I10.
//!
//! Every record is unique. Whatever names its offset, an acknowledgement or a read from any
//! replica, must agree with everything else that does. Offsets that a reader passes without getting
//! a record are a *gap*; at the end, every record in a gap needs a reason to be missing.

mod restored;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub use self::restored::RestoredLog;
use super::{Partition, TopicKind};
use crate::world::trace::{self, require};
use crate::world::{dice, os};

const KEYS_IN_USE: usize = 8;
const RECORDS_PER_KEY: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId(pub usize);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionId(usize);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transaction {
    /// No commit was requested. Open, aborted or abandoned.
    Uncommitted,
    /// A commit was requested, and its outcome is not known.
    InDoubt,
    /// The commit was acknowledged, or a reader has seen a part of the transaction.
    Committed,
}

#[derive(Debug, Clone)]
pub struct Record {
    pub partition: Partition,
    pub key: u8,
    /// `None` for a tombstone.
    value_bytes: Option<usize>,
    transaction: Option<TransactionId>,
    offset: Option<i64>,
    /// When it was first acknowledged or read.
    known_at: u64,
}

impl Record {
    /// No other record has the same value.
    pub fn value(&self, id: RecordId) -> Option<Vec<u8>> {
        let text = format!("<record {}>", id.0).into_bytes();
        self.value_bytes.map(|bytes| {
            text.iter()
                .copied()
                .cycle()
                .take(text.len() + bytes)
                .collect()
        })
    }
}

#[derive(Debug, Default)]
struct Log {
    /// How many records were made for it.
    sent: usize,
    records: BTreeMap<i64, RecordId>,
    /// The checksum and the leader epoch of the batch at each base offset.
    batches: BTreeMap<i64, (u32, i32)>,
    /// From, to, and whether only committed records were read; with the time of the first read.
    gaps: BTreeMap<(i64, i64, bool), u64>,
    /// The highest offset that DeleteRecords was asked for.
    trimmed_to: i64,
}

#[derive(Debug, Default)]
pub struct Records {
    records: Vec<Record>,
    transactions: Vec<Transaction>,
    logs: BTreeMap<Partition, Log>,
    producers: BTreeSet<(i64, i16)>,
    /// When commits were acknowledged.
    committed_at: BTreeMap<TransactionId, u64>,
}

impl Records {
    /// A record that is about to be sent.
    pub fn add(&mut self, partition: Partition, transaction: Option<TransactionId>) -> RecordId {
        // A large append goes straight to its segment.
        let bytes = if dice::range(0..300) == 0 {
            100_000
        } else {
            dice::range(0..300)
        };
        let is_tombstone = partition.kind == TopicKind::Compacted && dice::percent(20);
        let log = self.logs.entry(partition).or_default();
        log.sent += 1;
        // Keys go out of use, so that later records do not repair what a fault left of a key.
        let key = (log.sent / RECORDS_PER_KEY + dice::range(0..KEYS_IN_USE)) as u8;
        let value_bytes = (!is_tombstone).then_some(bytes);
        self.records.push(Record {
            partition,
            key,
            value_bytes,
            transaction,
            offset: None,
            known_at: u64::MAX,
        });
        RecordId(self.records.len() - 1)
    }

    pub fn get(&self, id: RecordId) -> &Record {
        &self.records[id.0]
    }

    /// A coordinator has granted a producer id and an epoch.
    pub fn granted(&mut self, producer: i64, epoch: i16) {
        let is_new = self.producers.insert((producer, epoch));
        require!(
            "I6",
            is_new,
            "producer id {producer} with epoch {epoch} was granted twice"
        );
    }

    pub fn begin(&mut self) -> TransactionId {
        self.transactions.push(Transaction::Uncommitted);
        TransactionId(self.transactions.len() - 1)
    }

    pub fn advance(&mut self, id: TransactionId, to: Transaction) {
        if to == Transaction::Committed {
            self.committed_at.insert(id, os::now());
        }
        if self.transactions[id.0] != Transaction::Committed {
            self.transactions[id.0] = to;
        }
    }

    /// A reader of committed data has seen `what`, which is a part of this transaction.
    pub fn saw_committed(&mut self, id: TransactionId, what: impl std::fmt::Debug) {
        let before = std::mem::replace(&mut self.transactions[id.0], Transaction::Committed);
        require!(
            "I10",
            before != Transaction::Uncommitted,
            "{what:?} is visible, but {id:?} never asked to commit"
        );
    }

    /// An acknowledgement or a read says where a record is.
    pub fn place(&mut self, id: RecordId, offset: i64) {
        let record = &mut self.records[id.0];
        record.known_at = record.known_at.min(os::now());
        let (partition, first) = (record.partition, *record.offset.get_or_insert(offset));
        let log = self.logs.entry(partition).or_default();
        // A replica that begins behind a record does not know its producer, as in Kafka.
        let is_forgotten =
            partition.kind == TopicKind::Retained || first.min(offset) < log.trimmed_to;
        require!(
            "I1",
            first == offset || is_forgotten,
            "{id:?} is duplicated in {partition:?}, at {first} and {offset}"
        );
        let there = *log.records.entry(offset).or_insert(id);
        require!(
            "I2",
            there == id,
            "offset {offset} of {partition:?} has {id:?}, and had {there:?}"
        );
    }

    /// A reader has got a record. `id` is what its header says.
    pub fn read(
        &mut self,
        at: (Partition, i64),
        id: Option<RecordId>,
        key: &[u8],
        value: Option<&[u8]>,
        is_committed: bool,
    ) {
        let known = id.and_then(|id| Some((id, self.records.get(id.0)?)));
        let same = known.filter(|(id, it)| {
            it.partition == at.0 && key == [it.key] && it.value(*id).as_deref() == value
        });
        let Some((id, record)) = same else {
            return trace::violation(
                "I8",
                format_args!("nobody wrote the record at {at:?}, which claims to be {id:?}"),
            );
        };
        if let Some(transaction) = record.transaction.filter(|_| is_committed) {
            self.saw_committed(transaction, (id, at));
        }
        self.place(id, at.1);
    }

    /// Some replica has served a batch.
    pub fn read_batch(&mut self, partition: Partition, base: i64, checksum: u32, epoch: i32) {
        if partition.kind != TopicKind::Compacted {
            let batches = &mut self.logs.entry(partition).or_default().batches;
            let known = *batches.entry(base).or_insert((checksum, epoch));
            require!(
                "I3",
                known == (checksum, epoch),
                "the batch at {base} of {partition:?} differs between two reads"
            );
        }
    }

    pub fn gap(&mut self, partition: Partition, offsets: Range<i64>, is_committed: bool) {
        if !offsets.is_empty() {
            let gaps = &mut self.logs.entry(partition).or_default().gaps;
            gaps.entry((offsets.start, offsets.end, is_committed))
                .or_insert(os::now());
        }
    }

    pub fn request_trim(&mut self, partition: Partition, to: i64) {
        let log = self.logs.entry(partition).or_default();
        log.trimmed_to = log.trimmed_to.max(to);
    }

    /// A leader has named the log's start.
    pub fn log_start(&mut self, partition: Partition, start: i64) {
        if partition.kind != TopicKind::Retained {
            let trimmed_to = self.logs.entry(partition).or_default().trimmed_to;
            self.gap(partition, trimmed_to..start, false);
        }
    }

    /// The offset after the last one that is known to have a record.
    pub fn end(&self, partition: Partition) -> i64 {
        let last = self
            .logs
            .get(&partition)
            .and_then(|log| log.records.last_key_value());
        last.map_or(0, |(offset, _)| offset + 1)
    }

    fn state(&self, record: &Record) -> Transaction {
        record
            .transaction
            .map_or(Transaction::Committed, |it| self.transactions[it.0])
    }

    /// Whether compaction may have removed the record at `offset`: as aborted, as a tombstone, or
    /// for a later record of its key.
    fn may_be_compacted(&self, record: &Record, offset: i64) -> bool {
        let replaces = |it: &&Record| {
            it.partition == record.partition
                && it.key == record.key
                && self.state(it) != Transaction::Uncommitted
        };
        // A tombstone without an acknowledgement may be gone before anybody has seen it.
        let is_later = |it: &Record| it.offset.map_or(it.value_bytes.is_none(), |at| at > offset);
        self.state(record) != Transaction::Committed
            || record.value_bytes.is_none()
            || self.records.iter().filter(replaces).any(is_later)
    }

    /// Whether some replica may have compacted away a record that was read.
    pub fn may_be_replaced(&self, partition: Partition, offset: i64) -> bool {
        let id = (self.logs.get(&partition)).and_then(|it| it.records.get(&offset));
        partition.kind == TopicKind::Compacted
            && id.is_some_and(|id| self.may_be_compacted(self.get(*id), offset))
    }

    pub fn check_gaps(&self) {
        for (partition, log) in &self.logs {
            for ((from, to, is_committed), ms) in &log.gaps {
                for (offset, id) in log.records.range(from..to) {
                    let (record, is_compacted) =
                        (self.get(*id), partition.kind == TopicKind::Compacted);
                    let is_hidden = *is_committed && self.state(record) != Transaction::Committed;
                    let may_miss =
                        is_hidden || is_compacted && self.may_be_compacted(record, *offset);
                    require!(
                        "I1",
                        may_miss,
                        "a read at {ms} ms (committed: {is_committed}) of {from}..{to} of {partition:?} lacked {id:?}: {record:?}"
                    );
                }
            }
        }
    }

    /// `offsets` are those of all committed records of a log that does not change. A key whose last
    /// record is missing must be missing altogether: otherwise an old value is back.
    pub fn check_last_values(&self, partition: Partition, offsets: &[i64]) {
        let Some(log) = self.logs.get(&partition) else {
            return;
        };
        let last_of = |offsets: &mut dyn Iterator<Item = &i64>| -> BTreeMap<u8, i64> {
            let records = offsets.map(|offset| (self.get(log.records[offset]), *offset));
            let committed = records.filter(|(it, _)| self.state(it) == Transaction::Committed);
            committed.map(|(it, offset)| (it.key, offset)).collect()
        };
        let written = last_of(&mut log.records.keys());
        for (key, offset) in last_of(&mut offsets.iter()) {
            let last = written[&key];
            require!(
                "I1",
                offset == last,
                "a key of {partition:?} has its value of offset {offset} again; the last was at {last}"
            );
        }
    }
}
