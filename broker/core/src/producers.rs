//! The state of a partition's idempotent producers: it detects duplicate batches, refuses batches
//! out of order (KIP-98, KIP-360), and knows the transactions. It can be rebuilt from the log.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_model::batch::{BatchHeader, Ending, Marker, stamp};
use ottla_model::limits::{PRODUCER_BATCHES, PRODUCERS_PER_PARTITION_MAX};
use ottla_model::mirror::PROMOTED_EPOCH;
use ottla_model::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TimestampMs};

/// How a batch relates to its producer's earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sequence {
    /// It continues them, and is to be appended.
    New,
    /// It is already in the log, at these offsets.
    Duplicate(RememberedBatch),
}

/// Why a batch does not continue its producer's earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    #[error(
        "producer {producer} sent a batch with sequence {sequence}; the sequence and the producer epoch must not be negative"
    )]
    Malformed { producer: ProducerId, sequence: i32 },
    #[error("producer {producer} with epoch {given} is fenced by a newer one with epoch {known}")]
    Fenced {
        producer: ProducerId,
        given: ProducerEpoch,
        known: ProducerEpoch,
    },
    #[error("producer {producer} sent sequence {given}, but {expected} was expected")]
    OutOfOrder {
        producer: ProducerId,
        given: i32,
        expected: i32,
    },
    #[error("the sequence was used for a call with other content")]
    OtherContent,
    #[error("the sequence is too old, or was used for other content: a later call is stored")]
    Overtaken,
    #[error("an earlier batch of the producer was not appended; try again")]
    Early,
    #[error("no earlier attempt has stored the batch")]
    NotStored,
}

impl SequenceError {
    /// The code on the wire.
    pub fn code(self) -> ErrorCode {
        match self {
            SequenceError::Malformed { .. } => ErrorCode::InvalidRecord,
            SequenceError::Fenced { .. } => ErrorCode::InvalidProducerEpoch,
            SequenceError::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
            SequenceError::OtherContent | SequenceError::Overtaken => {
                ErrorCode::DuplicateSequenceNumber
            }
            SequenceError::Early => ErrorCode::NotLeaderOrFollower,
            SequenceError::NotStored => ErrorCode::UnknownProducerId,
        }
    }
}

/// The last sequence of a producer of which the log has only a marker. Any sequence may follow.
const ANY: i32 = -2;

/// One of a producer's last batches. The marker of a newer epoch counts as one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RememberedBatch {
    pub base_sequence: i32,
    /// For a [`numbered`] batch, its producer epoch.
    pub last_sequence: i32,
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The batch's largest timestamp; the append time, if the topic uses that.
    pub timestamp: TimestampMs,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Producer {
    epoch: ProducerEpoch,
    /// The last batches of this epoch, oldest first, never empty.
    batches: VecDeque<RememberedBatch>,
    /// Whether the log had earlier batches of this producer than these.
    has_earlier: bool,
    /// When the last batch was first seen by [`Producers::expire`]; `None` until then.
    seen: Option<TimestampMs>,
}

impl Producer {
    fn last(&self) -> &RememberedBatch {
        self.batches
            .back()
            .expect("a known producer has at least one batch")
    }
}

/// The idempotent producers of one partition, at most [`PRODUCERS_PER_PARTITION_MAX`]. A new one
/// replaces the one that has been inactive longest.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Producers {
    by_id: BTreeMap<ProducerId, Producer>,
    /// The producers by their last offset, which orders them by activity.
    by_last_offset: BTreeMap<Offset, ProducerId>,
    transactions: Transactions,
    /// Present while the state is read from the log.
    meanwhile: Option<Meanwhile>,
    /// Whether the producers of a mirror's source are forgotten. Their ids are another cluster's.
    is_past_barrier: bool,
}

/// The most batches that a partition remembers of a producer.
fn batches_kept(id: ProducerId) -> usize {
    match is_numbered(id) {
        true => numbered::BATCHES_KEPT_MAX,
        false => PRODUCER_BATCHES,
    }
}

/// The sequence number after `sequence`; 2³¹−1 is followed by 0.
fn next_sequence(sequence: i32) -> i32 {
    sequence.checked_add(1).unwrap_or(0)
}

/// A producer as admin output shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActiveProducer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub last_sequence: i32,
    /// The largest timestamp of its last batch.
    pub last_timestamp: TimestampMs,
    /// Where its open transaction begins.
    pub transaction_start: Option<Offset>,
}

impl Producers {
    /// All producers, in ascending order of their ids.
    pub fn active(&self) -> impl Iterator<Item = ActiveProducer> + '_ {
        self.by_id.iter().map(|(id, producer)| ActiveProducer {
            id: *id,
            epoch: producer.epoch,
            last_sequence: match is_numbered(*id) {
                true => numbered::number_in(producer.last().base_sequence),
                false => producer.last().last_sequence,
            },
            last_timestamp: producer.last().timestamp,
            transaction_start: self.transactions.open.get(id).copied(),
        })
    }

    pub fn new() -> Producers {
        Producers::default()
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Checks whether a batch continues its producer's earlier ones. An unknown producer (new,
    /// expired, or without records in the log) may start with any sequence.
    pub fn check(&self, header: &BatchHeader) -> Result<Sequence, SequenceError> {
        if !header.is_idempotent() {
            return Ok(Sequence::New);
        }
        let producer = header.producer_id;
        if header.base_sequence < 0 || header.producer_epoch.0 < 0 {
            let sequence = header.base_sequence;
            return Err(SequenceError::Malformed { producer, sequence });
        }
        let known = self.by_id.get(&producer);
        if is_numbered(producer) {
            return numbered::check(known.map_or(&VecDeque::new(), |it| &it.batches), header);
        }
        let Some(known) = known else {
            return Ok(Sequence::New);
        };
        if header.producer_epoch < known.epoch {
            return Err(SequenceError::Fenced {
                producer,
                given: header.producer_epoch,
                known: known.epoch,
            });
        }
        let expected = if header.producer_epoch > known.epoch {
            0
        } else {
            let (first, last) = (header.base_sequence, header.last_sequence());
            let same = |batch: &&RememberedBatch| {
                batch.base_sequence == first && batch.last_sequence == last
            };
            if let Some(batch) = known.batches.iter().find(same) {
                return Ok(Sequence::Duplicate(*batch));
            }
            match known.last().last_sequence {
                ANY => return Ok(Sequence::New),
                last => next_sequence(last),
            }
        };
        if header.base_sequence != expected {
            return Err(SequenceError::OutOfOrder {
                producer,
                given: header.base_sequence,
                expected,
            });
        }
        Ok(Sequence::New)
    }

    /// Records a batch that is in the log, with its final offsets. Batches are passed in the log's
    /// order. A batch that was passed before has no effect.
    pub fn observe(&mut self, header: &BatchHeader) {
        if header.begins_skip() {
            self.observe_transaction(header);
        }
        if !header.is_idempotent() {
            return;
        }
        // The markers that the barrier writes do not pass it: a replica may have only some.
        if header.leader_epoch < PROMOTED_EPOCH {
            self.is_past_barrier = false;
        } else if !header.attributes.is_control() {
            self.pass_barrier();
        }
        self.observe_transaction(header);
        if header.attributes.is_control() {
            return self.observe_marker(header);
        }
        let (epoch, last_sequence) = match is_numbered(header.producer_id) {
            true => (ProducerEpoch(0), header.producer_epoch.0.into()),
            false => (header.producer_epoch, header.last_sequence()),
        };
        let batch = RememberedBatch {
            base_sequence: header.base_sequence,
            last_sequence,
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            timestamp: header.max_timestamp,
        };
        self.remember(header.producer_id, epoch, batch);
    }

    fn observe_transaction(&mut self, header: &BatchHeader) {
        match &mut self.meanwhile {
            Some(meanwhile) => meanwhile.observe(header),
            None => self.transactions.observe(header),
        }
    }

    pub(crate) fn is_past_barrier(&self) -> bool {
        self.is_past_barrier
    }

    /// Forgets the producers of a mirror's source, once.
    pub(crate) fn pass_barrier(&mut self) {
        if !std::mem::replace(&mut self.is_past_barrier, true) {
            self.by_id.clear();
            self.by_last_offset.clear();
        }
    }

    /// The producers with an open transaction, in ascending order of their ids.
    pub fn in_transaction(&self) -> impl ExactSizeIterator<Item = ProducerId> + '_ {
        self.transactions.open.keys().copied()
    }

    /// The first offsets of the open transactions.
    pub fn open_transactions(&self) -> &BTreeMap<ProducerId, Offset> {
        &self.transactions.open
    }

    /// Batches from `from` on that abort the open transactions.
    pub(crate) fn abort_markers(&self, from: Offset, epoch: LeaderEpoch) -> Bytes {
        let markers = self
            .in_transaction()
            .zip(from.0..)
            .flat_map(|(producer_id, offset)| {
                let marker = Marker {
                    producer_id,
                    producer_epoch: self.epoch_of(producer_id).unwrap_or_default(),
                    ending: Ending::Aborted,
                    coordinator_epoch: 0,
                };
                let time = self
                    .by_id
                    .get(&producer_id)
                    .map_or(0, |it| it.last().timestamp.0);
                let batch = marker.batch(TimestampMs(time.max(0)));
                let mut batch = batch.expect("a marker fits into a batch").to_vec();
                stamp(&mut batch, Offset(offset), epoch, None);
                batch
            });
        markers.collect()
    }

    /// A marker can raise the producer's epoch, which fences earlier transactions.
    fn observe_marker(&mut self, header: &BatchHeader) {
        let known = self.by_id.get(&header.producer_id).map(|it| it.epoch);
        let sequence = match known {
            Some(epoch) if epoch >= header.producer_epoch => return,
            Some(_) => -1,
            None => ANY,
        };
        let marker = RememberedBatch {
            base_sequence: sequence,
            last_sequence: sequence,
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            timestamp: header.max_timestamp,
        };
        self.remember(header.producer_id, header.producer_epoch, marker);
    }

    fn remember(&mut self, id: ProducerId, epoch: ProducerEpoch, batch: RememberedBatch) {
        match self.by_id.get_mut(&id) {
            Some(known) => {
                let previous = known.last().last_offset;
                if epoch < known.epoch || batch.last_offset <= previous {
                    return;
                }
                if epoch > known.epoch {
                    known.epoch = epoch;
                    known.batches.clear();
                    known.has_earlier = true;
                }
                while match is_numbered(id) {
                    true => numbered::is_full(&known.batches, batch.base_sequence),
                    false => known.batches.len() == PRODUCER_BATCHES,
                } {
                    known.batches.pop_front();
                    known.has_earlier = true;
                }
                known.batches.push_back(batch);
                known.seen = None;
                self.by_last_offset.remove(&previous);
            }
            None => {
                if self.by_id.len() == PRODUCERS_PER_PARTITION_MAX {
                    self.forget_silent();
                }
                let producer = Producer {
                    epoch,
                    batches: VecDeque::from([batch]),
                    has_earlier: false,
                    seen: None,
                };
                self.by_id.insert(id, producer);
            }
        }
        self.by_last_offset.insert(batch.last_offset, id);
    }

    /// Forgets the producer that was inactive longest, preferably one without a transaction.
    fn forget_silent(&mut self) {
        let open = &self.transactions.open;
        let mut all = self.by_last_offset.iter();
        let idle = all.find(|(_, id)| !open.contains_key(id));
        let idle = idle.or_else(|| self.by_last_offset.first_key_value());
        if let Some((_, id)) = idle {
            self.forget(*id);
        }
    }

    /// Forgets the producer's batches, so that any sequence may follow.
    pub(crate) fn forget(&mut self, id: ProducerId) {
        if let Some(producer) = self.by_id.remove(&id) {
            self.by_last_offset.remove(&producer.last().last_offset);
        }
    }

    /// The first offset of the producer's open transaction, with the epoch that it has.
    pub fn open_transaction(&self, id: ProducerId) -> Option<(Offset, ProducerEpoch)> {
        let first = self.transactions.open.get(&id)?;
        Some((*first, self.by_id.get(&id)?.epoch))
    }

    /// Whether compaction may have removed the sequences that this batch skips. Compaction may
    /// remove the latest batches of an expired producer. This state lacks no batch from
    /// `observed_from` on.
    pub(crate) fn may_be_outdated(
        &self,
        header: &BatchHeader,
        observed_from: Offset,
        expiration_ms: i64,
    ) -> bool {
        let Some(last) = self.by_id.get(&header.producer_id).map(Producer::last) else {
            return false;
        };
        let idle_ms = header.max_timestamp.0.saturating_sub(last.timestamp.0);
        last.last_offset < observed_from
            && idle_ms >= expiration_ms
            && !self.transactions.open.contains_key(&header.producer_id)
            && matches!(
                self.check(header),
                Err(SequenceError::OutOfOrder { given, expected, .. }) if given > expected
            )
    }

    /// Whether earlier batches determine the sequence of this one.
    pub fn expects_sequence(&self, header: &BatchHeader) -> bool {
        let known = self.by_id.get(&header.producer_id);
        known.is_some_and(|it| it.epoch < header.producer_epoch || it.last().last_sequence != ANY)
    }

    /// The epoch of a producer.
    pub fn epoch_of(&self, id: ProducerId) -> Option<ProducerEpoch> {
        self.by_id.get(&id).map(|it| it.epoch)
    }

    /// The last stable offset: all transactions that begin below it have ended.
    pub fn stable_end(&self, high_watermark: Offset) -> Offset {
        let first_open = self.transactions.first_open();
        first_open.map_or(high_watermark, |first| first.min(high_watermark))
    }

    /// The aborted transactions with records in this range, which is below the last stable offset.
    pub fn aborted_in(&self, from: Offset, to: Offset) -> Vec<Aborted> {
        self.transactions.aborted_in(from, to)
    }

    /// Whether the partition can have further transactions.
    pub fn can_begin_transaction(&self) -> bool {
        let Transactions { open, aborted, .. } = &self.transactions;
        aborted.len() + open.len() < ABORTED_MAX && open.len() < PRODUCERS_PER_PARTITION_MAX
    }

    /// The records below this offset are deleted.
    pub(crate) fn advance_start(&mut self, to: Offset) {
        self.transactions.advance_start(to);
    }

    /// Forgets aborted transactions of which the log holds only the markers, at these offsets.
    pub fn forget_aborted(&mut self, markers: &[Offset]) {
        self.transactions.forget(markers);
    }

    /// Notes apart what is appended until the state is read from the log.
    pub(crate) fn begin_reading(&mut self) {
        self.transactions = Transactions::default();
        self.meanwhile = Some(Meanwhile::default());
    }

    /// Removes the batches at and above `to`, after the log was truncated there. Returns whether
    /// the state must be read from the log again: a producer may have older batches there than
    /// those kept here.
    #[must_use]
    pub fn truncate(&mut self, to: Offset) -> bool {
        let mut must_reload = match &mut self.meanwhile {
            Some(meanwhile) => {
                meanwhile.truncate(to);
                false
            }
            None => self.transactions.truncate(to),
        };
        for (_, id) in self.by_last_offset.split_off(&to) {
            let Some(producer) = self.by_id.get_mut(&id) else {
                continue;
            };
            producer.batches.retain(|batch| batch.last_offset < to);
            match producer.batches.back() {
                Some(batch) => {
                    self.by_last_offset.insert(batch.last_offset, id);
                }
                None => {
                    must_reload |= producer.has_earlier;
                    self.by_id.remove(&id);
                }
            }
        }
        // The barrier's own markers may have been cut. The log tells.
        if self.by_id.is_empty() && (must_reload || self.meanwhile.is_some()) {
            self.is_past_barrier = false;
        }
        must_reload
    }

    /// What compaction has to know: the last offsets of the remembered batches, ascending, and the
    /// aborted transactions.
    pub fn known(&self) -> (Vec<Offset>, Vec<Aborted>) {
        let aborted = self.transactions.aborted.iter().copied();
        (self.last_offsets(), aborted.collect())
    }

    /// The last offsets of all remembered batches, ascending.
    pub fn last_offsets(&self) -> Vec<Offset> {
        let batches = self.by_id.values().flat_map(|producer| &producer.batches);
        let mut offsets: Vec<_> = batches.map(|batch| batch.last_offset).collect();
        offsets.sort_unstable();
        offsets
    }

    /// Removes the producers that were inactive for `expiration_ms`, by the broker's clock and not
    /// by the timestamps of clients. A producer that was read from the log counts as active at the
    /// first call.
    pub fn expire(&mut self, wall_ms: TimestampMs, expiration_ms: i64) {
        let (by_last_offset, open) = (&mut self.by_last_offset, &self.transactions.open);
        self.by_id.retain(|id, producer| {
            let seen = *producer.seen.get_or_insert(wall_ms);
            let times = if is_numbered(*id) {
                numbered::EXPIRATIONS
            } else {
                1
            };
            let is_recent = wall_ms.0.saturating_sub(seen.0) < expiration_ms.saturating_mul(times);
            let keep = is_recent || open.contains_key(id);
            if !keep {
                by_last_offset.remove(&producer.last().last_offset);
            }
            keep
        });
    }

    /// Adds the batches that were appended while this state was read from the log.
    pub fn absorb(&mut self, later: Producers) {
        if later.is_past_barrier {
            self.pass_barrier();
        }
        for id in later.by_last_offset.into_values() {
            let Some(producer) = later.by_id.get(&id) else {
                continue;
            };
            for batch in &producer.batches {
                self.remember(id, producer.epoch, *batch);
            }
        }
        if let Some(meanwhile) = later.meanwhile {
            meanwhile.add_to(&mut self.transactions);
        }
    }
}

mod deleted;
pub mod numbered;
mod saved;
#[cfg(test)]
mod tests;
mod tiered;
mod transactions;

use numbered::is_numbered;
pub use transactions::{ABORTED_MAX, Aborted};
use transactions::{Meanwhile, Transactions};
