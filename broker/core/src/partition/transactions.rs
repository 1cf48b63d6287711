//! Which writes belong to a transaction. The coordinator decides that, and this leader makes sure
//! that nothing is written to a transaction that has ended: also not by a message that was late.

use std::collections::BTreeMap;

use ottla_model::batch::BatchHeader;
use ottla_model::limits::PRODUCERS_PER_PARTITION_MAX;
use ottla_model::{ErrorCode, ProducerEpoch, ProducerId};

use super::effect::ProduceFault;
use super::input::{Confirmed, Produce, Writer};
use super::{Partition, State};
use crate::producers::{Producers, RememberedBatch, Sequence, SequenceError};

/// What a leader knows of the ends of transactions. A new leader begins without it: messages to the
/// one before do not reach it.
#[derive(Debug, Default)]
pub(super) struct Endings {
    /// The confirmations that were asked for, each until the transaction ends.
    asked: BTreeMap<ProducerId, Asked>,
    /// The number of each producer's last transaction that began or ended here, and whether it
    /// ended.
    last: BTreeMap<ProducerId, (i64, bool)>,
}

/// A confirmation that was asked for.
#[derive(Debug, Clone, Copy)]
struct Asked {
    epoch: ProducerEpoch,
    ticket: u64,
    /// The lowest sequence of the batches that wait for it.
    first_sequence: Option<i32>,
}

/// Adds to a map that has a limit. The lowest producer id, which is the oldest, makes room.
fn put<T>(map: &mut BTreeMap<ProducerId, T>, producer: ProducerId, value: T) {
    map.insert(producer, value);
    if map.len() > PRODUCERS_PER_PARTITION_MAX {
        map.pop_first();
    }
}

/// What was written before.
pub(super) enum Earlier {
    Batch(RememberedBatch),
    Marker,
}

impl Endings {
    /// Checks a write against its producer's transaction and earlier batches. `Some` if it has been
    /// written before.
    pub(super) fn earlier(
        &self,
        produce: &Produce,
        producers: &Producers,
    ) -> Result<Option<Earlier>, ProduceFault> {
        let header = &produce.header;
        match produce.writer {
            Writer::Coordinator { transaction } => {
                let (producer, epoch) = (header.producer_id, header.producer_epoch);
                let is_new = self.is_new(transaction, producer, epoch, producers)?;
                Ok((!is_new).then_some(Earlier::Marker))
            }
            Writer::Group { confirmed } => {
                let (producer, epoch) = (header.producer_id, header.producer_epoch);
                check_epoch(producer, epoch, producers)?;
                self.check(confirmed, header, producers)?;
                Ok(None)
            }
            Writer::Producer { confirmed } => match producers.check(header)? {
                Sequence::Duplicate(batch) => Ok(Some(Earlier::Batch(batch))),
                Sequence::New => {
                    self.check(confirmed, header, producers)?;
                    self.check_first(confirmed, header, producers)?;
                    Ok(None)
                }
            },
        }
    }

    /// Whether a marker is to be written: not if it, or a later one, was.
    fn is_new(
        &self,
        transaction: i64,
        producer: ProducerId,
        epoch: ProducerEpoch,
        producers: &Producers,
    ) -> Result<bool, SequenceError> {
        check_epoch(producer, epoch, producers)?;
        Ok(match self.last.get(&producer) {
            Some((last, true)) => transaction > *last,
            Some((last, false)) => transaction >= *last,
            None => true,
        })
    }

    fn ended(&mut self, producer: ProducerId, transaction: i64) {
        // Confirmations that were asked for before the end do not count after it.
        self.asked.remove(&producer);
        put(&mut self.last, producer, (transaction, true));
    }

    /// A batch is appended. If it begins a transaction, an earlier marker must not end it.
    pub(super) fn appended(&mut self, producer: ProducerId, writer: Writer) {
        match writer {
            Writer::Coordinator { transaction } => self.ended(producer, transaction),
            Writer::Producer { confirmed } | Writer::Group { confirmed } => {
                if let Some(confirmed) = confirmed {
                    put(&mut self.last, producer, (confirmed.transaction, false));
                }
            }
        }
    }

    fn is_confirmed(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        confirmed: Option<Confirmed>,
    ) -> bool {
        let asked = self.asked.get(&producer);
        asked.is_some_and(|it| {
            it.epoch == epoch && confirmed.is_some_and(|given| it.ticket == given.ticket)
        })
    }

    /// Refuses a batch that has overtaken the first one of a transaction, where earlier batches do
    /// not tell which sequence is next.
    fn check_first(
        &self,
        confirmed: Option<Confirmed>,
        batch: &BatchHeader,
        producers: &Producers,
    ) -> Result<(), SequenceError> {
        let (producer, given) = (batch.producer_id, batch.base_sequence);
        let Some(confirmed) = confirmed.filter(|_| !producers.expects_sequence(batch)) else {
            return Ok(());
        };
        let asked = self.asked.get(&producer).and_then(|it| it.first_sequence);
        let first = if confirmed.begins_at_zero {
            Some(0)
        } else {
            asked
        };
        match first {
            Some(expected) if given > expected => Err(SequenceError::OutOfOrder {
                producer,
                given,
                expected,
            }),
            _ => Ok(()),
        }
    }

    /// Refuses a batch of a transaction that is not open here, unless it was confirmed that it is.
    fn check(
        &self,
        confirmed: Option<Confirmed>,
        batch: &BatchHeader,
        producers: &Producers,
    ) -> Result<(), ProduceFault> {
        let producer = batch.producer_id;
        let open = producers.open_transaction(producer);
        if !batch.attributes.is_transactional() {
            return match open {
                Some(_) => Err(ProduceFault::OutsideTransaction { producer }),
                None => Ok(()),
            };
        }
        let epoch = batch.producer_epoch;
        let is_confirmed = self.is_confirmed(producer, epoch, confirmed);
        match open {
            Some((_, known)) if known == epoch => Ok(()),
            None if is_confirmed && producers.can_begin_transaction() => Ok(()),
            None if is_confirmed => Err(ProduceFault::TooManyTransactions),
            _ => Err(ProduceFault::NotInTransaction { producer }),
        }
    }
}

fn check_epoch(
    producer: ProducerId,
    given: ProducerEpoch,
    producers: &Producers,
) -> Result<(), SequenceError> {
    match producers.epoch_of(producer) {
        Some(known) if given < known => Err(SequenceError::Fenced {
            producer,
            given,
            known,
        }),
        _ => Ok(()),
    }
}

impl Partition {
    /// Whether offsets can be written to a producer's transaction now.
    pub fn may_commit_offsets(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        confirmed: Option<Confirmed>,
    ) -> bool {
        let (State::Leading(leading), Some(producers)) = (&self.state, self.log.producers()) else {
            return false;
        };
        let is_confirmed = leading.endings.is_confirmed(producer, epoch, confirmed);
        let is_open = match producers.open_transaction(producer) {
            Some((_, known)) => known == epoch,
            None => is_confirmed && producers.can_begin_transaction(),
        };
        is_open && check_epoch(producer, epoch, producers).is_ok()
    }

    /// Whether a transaction with this number has not ended here yet. `None` if this replica cannot
    /// tell.
    pub fn may_end(
        &self,
        transaction: i64,
        producer: ProducerId,
        epoch: ProducerEpoch,
    ) -> Option<bool> {
        let State::Leading(leading) = &self.state else {
            return None;
        };
        let producers = self.log.producers()?;
        let is_new = leading
            .endings
            .is_new(transaction, producer, epoch, producers);
        Some(is_new == Ok(true))
    }

    /// The epoch of the producer's open transaction, and a number for a marker that ends this
    /// transaction and no later one.
    pub fn transaction_to_abort(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<Option<(ProducerEpoch, i64)>, ErrorCode> {
        let (State::Leading(leading), Some(producers)) = (&self.state, self.log.producers()) else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        if self.is_read_only() {
            return Err(ErrorCode::PolicyViolation);
        }
        check_epoch(producer, epoch, producers).map_err(|_| ErrorCode::InvalidProducerEpoch)?;
        // A transaction without a number began under an earlier leader; all later ones have one.
        let number = leading
            .endings
            .last
            .get(&producer)
            .map_or(0, |(number, _)| *number);
        Ok(producers
            .open_transaction(producer)
            .map(|(_, epoch)| (epoch, number)))
    }

    /// Called before a batch of a transaction is produced. Returns a ticket if the coordinator has
    /// to confirm first that the partition belongs to the transaction. Offsets have no sequence.
    /// The ticket is void as soon as the transaction ends here.
    pub fn begin_confirmation(
        &mut self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        sequence: Option<i32>,
    ) -> Option<u64> {
        let open = self.log.producers()?.open_transaction(producer);
        let State::Leading(leading) = &mut self.state else {
            return None;
        };
        if open.is_some_and(|(_, known)| known == epoch) {
            return None;
        }
        if let Some(asked) = leading.endings.asked.get_mut(&producer)
            && asked.epoch == epoch
        {
            asked.first_sequence = match (asked.first_sequence, sequence) {
                (Some(first), Some(sequence)) => Some(first.min(sequence)),
                (first, sequence) => first.or(sequence),
            };
            return Some(asked.ticket);
        }
        self.last_confirmation += 1;
        let asked = Asked {
            epoch,
            ticket: self.last_confirmation,
            first_sequence: sequence,
        };
        put(&mut leading.endings.asked, producer, asked);
        Some(self.last_confirmation)
    }
}
