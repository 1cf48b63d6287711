//! The batches of a publisher's numbered calls. A call reaches only some partitions, so a partition
//! accepts any later call, and remembers the batches of the last [`CALLS_KEPT`] numbers.
//!
//! Replicas rebuild their state from headers, so the header has everything. This is a format of
//! feature level 5:
//!
//! | field | bits, from the highest |
//! |---|---|
//! | producer id | 8: `0x4f`; 20: the number's upper bits; 36: the publisher's producer id |
//! | producer epoch | 15 of the call's digest |
//! | base sequence | 19: the number's lower bits; 3: the batch's index; 9 more of the digest |
//!
//! Until the leader stamps a batch, its leader epoch is a [`Condition`].

use std::collections::VecDeque;
use std::ops::Range;

use ottla_model::batch::BatchHeader;
use ottla_model::limits::PRODUCER_BATCHES;
use ottla_model::{LeaderEpoch, ProducerEpoch, ProducerId};

use super::{RememberedBatch, Sequence, SequenceError};
use crate::gateway::CALLS_KEPT;
use crate::transactions::Producer;

const TAG: i64 = 0x4f;
const TAG_SHIFT: u32 = 56;
const ID_BITS: u32 = 36;
const NUMBER_BITS: u32 = 19;
const INDEX_BITS: u32 = 3;
const DIGEST_BITS: u32 = 9;
pub const CALL_NUMBER_MAX: u64 = (1 << (TAG_SHIFT - ID_BITS + NUMBER_BITS)) - 1;
pub(super) const BATCHES_KEPT_MAX: usize = CALLS_KEPT as usize * PRODUCER_BATCHES;
/// A partition remembers a publisher so many times as long as a Kafka producer. With the default
/// settings, that is longer than the coordinator lets a call be repeated.
pub(super) const EXPIRATIONS: i64 = 8;
pub(super) const IDS: Range<ProducerId> =
    ProducerId(TAG << TAG_SHIFT)..ProducerId((TAG + 1) << TAG_SHIFT);

pub fn is_numbered(id: ProducerId) -> bool {
    IDS.contains(&id)
}

/// Whether the header has room for a publisher's producer id.
pub fn can_number(id: ProducerId) -> bool {
    id.0 >> ID_BITS == 0
}

/// The producer in the headers of a call's batches.
pub fn producer_of_call(id: ProducerId, number: u64, digest: u64) -> Producer {
    Producer {
        id: ProducerId(TAG << TAG_SHIFT | ((number >> NUMBER_BITS) as i64) << ID_BITS | id.0),
        epoch: ProducerEpoch((digest >> DIGEST_BITS) as i16 & i16::MAX),
    }
}

/// The base sequence of the call's batch with this index in its partition.
pub fn sequence_of_call(number: u64, index: usize, digest: u64) -> i32 {
    let position = (number % (1 << NUMBER_BITS)) << INDEX_BITS | index as u64;
    ((position << DIGEST_BITS) | (digest % (1 << DIGEST_BITS))) as i32
}

/// The lower bits of the call's number.
pub(super) fn number_in(sequence: i32) -> i32 {
    sequence >> (INDEX_BITS + DIGEST_BITS)
}

/// When a partition may append a batch that it does not have yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    Always,
    /// Only once the partition has reached this base sequence, which is an earlier call's.
    /// Otherwise the earlier call would be overtaken, and could never be appended.
    After(i32),
    /// The batch only asks for the offset of an earlier attempt. Its records mean nothing.
    Never,
}

impl Condition {
    pub fn of(header: &BatchHeader) -> Condition {
        match header.leader_epoch.0 {
            _ if !is_numbered(header.producer_id) => Condition::Always,
            -2 => Condition::Never,
            sequence @ 0.. => Condition::After(sequence),
            _ => Condition::Always,
        }
    }

    pub fn as_leader_epoch(self) -> LeaderEpoch {
        LeaderEpoch(match self {
            Condition::Always => -1,
            Condition::Never => -2,
            Condition::After(sequence) => sequence,
        })
    }
}

/// `known` are the producer's remembered batches. Each has its producer epoch as `last_sequence`.
pub(super) fn check(
    known: &VecDeque<RememberedBatch>,
    header: &BatchHeader,
) -> Result<Sequence, SequenceError> {
    let sequence = header.base_sequence;
    let digest = |sequence: i32, epoch: i32| (sequence % (1 << DIGEST_BITS), epoch);
    let own = digest(sequence, header.producer_epoch.0.into());
    let from_call_on = known.iter().rev();
    let from_call_on =
        from_call_on.take_while(|it| number_in(it.base_sequence) >= number_in(sequence));
    for batch in from_call_on.filter(|it| number_in(it.base_sequence) == number_in(sequence)) {
        if digest(batch.base_sequence, batch.last_sequence) != own {
            return Err(SequenceError::OtherContent);
        } else if batch.base_sequence == sequence {
            return Ok(Sequence::Duplicate(*batch));
        }
    }
    let last = known.back().map(|it| it.base_sequence);
    match Condition::of(header) {
        _ if last > Some(sequence) => Err(SequenceError::Overtaken),
        Condition::Never => Err(SequenceError::NotStored),
        Condition::After(previous) if last < Some(previous) => Err(SequenceError::Early),
        _ => Ok(Sequence::New),
    }
}

/// Whether the oldest remembered batch has to go, when the one with this base sequence is added.
pub(super) fn is_full(known: &VecDeque<RememberedBatch>, added: i32) -> bool {
    let is_too_old =
        |it: &RememberedBatch| number_in(added) - number_in(it.base_sequence) >= CALLS_KEPT as i32;
    known.len() >= BATCHES_KEPT_MAX || known.front().is_some_and(is_too_old)
}
