//! The encoding of a partition's producer state. It is stored with the log, so that a restart does
//! not have to read the whole log. The storage checks the integrity of the bytes.
//!
//! Big endian: version; number of producers; for each its id, its epoch, whether the log held
//! earlier batches of it, and its batches, each with its first and last sequence and offset and its
//! timestamp. Version 2 continues with the transactions: the last marker, or -1; the open ones,
//! each with producer and first offset; the aborted ones, each with producer, first offset, marker,
//! and the offset that was stable then. Without transactions, version 1 is written.
//! Version 3 has the layout of 2, and stands for a mirrored log that is past its barrier.

use std::collections::{BTreeMap, VecDeque};

use ottla_model::limits::{PRODUCER_BATCHES, PRODUCERS_PER_PARTITION_MAX};
use ottla_model::{Offset, ProducerEpoch, ProducerId, TimestampMs};

use super::{Aborted, Producer, Producers, RememberedBatch, Transactions};

const VERSION: u8 = 1;
const WITH_TRANSACTIONS: u8 = 2;
const PAST_BARRIER: u8 = 3;
pub(super) const PRODUCER_BYTES: usize = 12;
pub(super) const BATCH_BYTES: usize = 32;
const OPEN_BYTES: usize = 16;
const ABORTED_BYTES: usize = 32;

impl Producers {
    /// The encoded state. It omits when producers were active, as does a state read from the log.
    pub fn encode(&self) -> Vec<u8> {
        let one = PRODUCER_BYTES + PRODUCER_BATCHES * BATCH_BYTES;
        let mut out = Vec::with_capacity(5 + self.by_id.len() * one);
        let has_transactions = self.is_past_barrier || !self.transactions.is_empty();
        out.push(match (self.is_past_barrier, has_transactions) {
            (true, _) => PAST_BARRIER,
            (false, true) => WITH_TRANSACTIONS,
            (false, false) => VERSION,
        });
        out.extend((self.by_id.len() as u32).to_be_bytes());
        for (id, producer) in &self.by_id {
            out.extend(id.0.to_be_bytes());
            out.extend(producer.epoch.0.to_be_bytes());
            out.push(u8::from(producer.has_earlier));
            out.push(producer.batches.len() as u8);
            for batch in &producer.batches {
                out.extend(batch.base_sequence.to_be_bytes());
                out.extend(batch.last_sequence.to_be_bytes());
                out.extend(batch.base_offset.0.to_be_bytes());
                out.extend(batch.last_offset.0.to_be_bytes());
                out.extend(batch.timestamp.0.to_be_bytes());
            }
        }
        if has_transactions {
            self.transactions.encode(&mut out);
        }
        out
    }

    /// Decodes what [`Producers::encode`] returned; `None` if the bytes are invalid or have another
    /// version.
    pub fn decode(bytes: &[u8]) -> Option<Producers> {
        let mut reader = Reader { rest: bytes };
        let [version] = reader.take()?;
        let count = u32::from_be_bytes(reader.take()?) as usize;
        let is_known = (VERSION..=PAST_BARRIER).contains(&version);
        if !is_known || count > PRODUCERS_PER_PARTITION_MAX {
            return None;
        }
        let mut producers = Producers {
            is_past_barrier: version == PAST_BARRIER,
            ..Producers::default()
        };
        for _ in 0..count {
            let id = ProducerId(i64::from_be_bytes(reader.take()?));
            let producer = reader.producer(id)?;
            let last = producer.last().last_offset;
            let is_new = producers.by_id.insert(id, producer).is_none();
            if !is_new || producers.by_last_offset.insert(last, id).is_some() {
                return None;
            }
        }
        if version >= WITH_TRANSACTIONS {
            producers.transactions = reader.transactions()?;
        }
        reader.rest.is_empty().then_some(producers)
    }
}

impl Transactions {
    fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(16 + self.open.len() * OPEN_BYTES + self.aborted.len() * ABORTED_BYTES);
        let last_marker = self.last_marker.map_or(-1, |marker| marker.0);
        out.extend(last_marker.to_be_bytes());
        out.extend((self.open.len() as u32).to_be_bytes());
        for (producer, first) in &self.open {
            out.extend(producer.0.to_be_bytes());
            out.extend(first.0.to_be_bytes());
        }
        out.extend((self.aborted.len() as u32).to_be_bytes());
        for it in &self.aborted {
            for number in [it.producer.0, it.first.0, it.last.0, it.stable.0] {
                out.extend(number.to_be_bytes());
            }
        }
    }
}

struct Reader<'a> {
    rest: &'a [u8],
}

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*bytes)
    }

    fn number(&mut self) -> Option<i64> {
        self.take().map(i64::from_be_bytes)
    }

    /// A count of parts that have `bytes` each, all of which are there.
    fn count(&mut self, bytes: usize) -> Option<usize> {
        let count = u32::from_be_bytes(self.take()?) as usize;
        (count <= self.rest.len() / bytes).then_some(count)
    }

    fn transactions(&mut self) -> Option<Transactions> {
        let last_marker = self.number()?;
        let mut open = BTreeMap::new();
        for _ in 0..self.count(OPEN_BYTES)? {
            open.insert(ProducerId(self.number()?), Offset(self.number()?));
        }
        let mut aborted = VecDeque::new();
        for _ in 0..self.count(ABORTED_BYTES)? {
            aborted.push_back(Aborted {
                producer: ProducerId(self.number()?),
                first: Offset(self.number()?),
                last: Offset(self.number()?),
                stable: Offset(self.number()?),
            });
        }
        let last_marker = (last_marker >= 0).then_some(Offset(last_marker));
        Some(Transactions::new(open, aborted, last_marker))
    }

    fn producer(&mut self, id: ProducerId) -> Option<Producer> {
        let epoch = ProducerEpoch(i16::from_be_bytes(self.take()?));
        let [has_earlier] = self.take()?;
        let [count] = self.take()?;
        let mut batches: VecDeque<RememberedBatch> = VecDeque::new();
        for _ in 0..count {
            let batch = RememberedBatch {
                base_sequence: i32::from_be_bytes(self.take()?),
                last_sequence: i32::from_be_bytes(self.take()?),
                base_offset: Offset(i64::from_be_bytes(self.take()?)),
                last_offset: Offset(i64::from_be_bytes(self.take()?)),
                timestamp: TimestampMs(i64::from_be_bytes(self.take()?)),
            };
            let goes_on = batches
                .back()
                .is_none_or(|last| last.last_offset < batch.base_offset);
            if !goes_on || batch.last_offset < batch.base_offset {
                return None;
            }
            batches.push_back(batch);
        }
        let is_known = (1..=super::batches_kept(id)).contains(&batches.len());
        is_known.then_some(Producer {
            epoch,
            batches,
            has_earlier: has_earlier != 0,
            seen: None,
        })
    }
}
