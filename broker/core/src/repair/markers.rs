//! The transaction markers that stand in for lost ones. Without its marker, a transaction would
//! merge with its producer's next one, as soon as a replica reads the producer state from the log.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use ottla_model::batch::{BatchHeader, Ending, Marker, stamp};
use ottla_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TimestampMs};

use crate::producers::Producers;

/// The first abort marker among these offsets that the producer state knows, with its offset.
pub fn first_abort_marker(
    known: &Producers,
    offsets: &Range<Offset>,
    epoch: LeaderEpoch,
) -> Option<(Offset, Bytes)> {
    let aborted = known.aborted_in(offsets.start, offsets.end).into_iter();
    let within = aborted.filter(|aborted| offsets.contains(&aborted.last));
    let first = within.min_by_key(|aborted| aborted.last)?;
    let batch = marker(first.producer, Ending::Aborted, first.last, epoch);
    Some((first.last, batch.into()))
}

/// Finds the transactions whose marker may be among some lost offsets.
#[derive(Debug)]
pub struct LostMarkers {
    lost: Range<Offset>,
    /// The transactions that are open at the lost offsets, and whose next batch is not known yet.
    open: BTreeMap<ProducerId, OpenTransaction>,
    /// Those that a later batch has shown to have ended.
    ended: Vec<(ProducerId, OpenTransaction)>,
    /// Those about which the later batches say nothing.
    doubtful: Vec<(ProducerId, OpenTransaction)>,
    /// How the stand-ins end them. Without the producer state, no outcome is known, and only an
    /// abort shows consumers nothing that they must not see.
    ending: Ending,
}

#[derive(Debug, Clone, Copy)]
struct OpenTransaction {
    first_batch: Offset,
    last_batch: Offset,
    epoch: ProducerEpoch,
}

/// What takes the place of lost offsets.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct StandIns {
    /// Markers, from the first lost offset on.
    pub markers: Bytes,
    /// The first record of the transactions whose outcome is lost.
    pub unknown_from: Option<Offset>,
}

impl StandIns {
    /// Whether a replica may write them. A follower gives up no outcome, because its leader may
    /// know it, and then supplies the marker.
    pub fn are_final(&self, is_follower: bool) -> bool {
        !is_follower || self.unknown_from.is_none()
    }
}

impl LostMarkers {
    pub fn new(lost: Range<Offset>) -> LostMarkers {
        LostMarkers {
            lost,
            open: BTreeMap::new(),
            ended: Vec::new(),
            doubtful: Vec::new(),
            ending: Ending::Aborted,
        }
    }

    /// Takes the batches before the lost offsets, in their order.
    pub fn observe_before(&mut self, header: &BatchHeader) {
        if header.ends().is_some() {
            self.open.remove(&header.producer_id);
        } else if header.attributes.is_transactional() {
            let open = self.open.entry(header.producer_id);
            let open = open.or_insert(OpenTransaction {
                first_batch: header.base_offset,
                last_batch: header.base_offset,
                epoch: header.producer_epoch,
            });
            open.last_batch = header.base_offset;
        }
    }

    /// Leaves out the transactions that were aborted, or are still open. A commit marker too many
    /// only splits a committed transaction in two.
    pub fn keep_committed(&mut self, known: &Producers) {
        let start = self.lost.start;
        self.ending = Ending::Committed;
        self.open.retain(|producer, open| {
            let aborted = known.aborted_in(open.last_batch, start);
            let first_open = known.open_transactions().get(producer);
            aborted.iter().all(|aborted| aborted.producer != *producer)
                && first_open.is_none_or(|first| *first >= start)
        });
    }

    /// Whether later batches can change the stand-ins.
    pub fn is_undecided(&self) -> bool {
        let count = self.open.len() + self.ended.len();
        !self.open.is_empty() && (self.ending == Ending::Aborted || count as i64 > self.room())
    }

    fn room(&self) -> i64 {
        self.lost.end.0 - self.lost.start.0
    }

    /// Takes the batches after the lost offsets, in their order.
    pub fn observe_after(&mut self, header: &BatchHeader) {
        let (producer, next_ending) = (header.producer_id, header.ends());
        if self.ending == Ending::Committed && next_ending.is_none() {
            return;
        }
        let Some(open) = self.open.remove(&producer) else {
            return;
        };
        match (self.ending, next_ending) {
            (Ending::Committed, Some(Ending::Aborted)) => self.ended.push((producer, open)),
            (Ending::Committed, _) => {}
            // One offset has no room for a marker and for a batch of the next transaction.
            (Ending::Aborted, Some(_)) if self.room() == 1 => {}
            (Ending::Aborted, None) if header.producer_epoch != open.epoch => {
                self.ended.push((producer, open));
            }
            (Ending::Aborted, _) => self.doubtful.push((producer, open)),
        }
    }

    /// If there are more transactions than lost offsets, the likeliest get the markers.
    pub fn stand_ins(mut self, epoch: LeaderEpoch) -> StandIns {
        if self.ended.len() as i64 >= self.room() {
            self.open.clear();
            self.doubtful.clear();
        }
        let transactions = (self.ended.into_iter().chain(self.open)).chain(self.doubtful);
        let transactions = Vec::from_iter(transactions);
        let firsts = transactions.iter().map(|(_, open)| open.first_batch);
        let placed = (transactions.iter()).zip(self.lost.start.0..self.lost.end.0);
        let markers = placed
            .flat_map(|((producer, _), at)| marker(*producer, self.ending, Offset(at), epoch));
        StandIns {
            markers: markers.collect(),
            unknown_from: firsts.min().filter(|_| self.ending == Ending::Aborted),
        }
    }
}

/// It fences no producer, and its time keeps no segment from retention.
fn marker(producer_id: ProducerId, ending: Ending, at: Offset, epoch: LeaderEpoch) -> Vec<u8> {
    let marker = Marker {
        producer_id,
        producer_epoch: ProducerEpoch(0),
        ending,
        coordinator_epoch: 0,
    };
    let batch = marker.batch(TimestampMs(0));
    let mut batch = batch.expect("a marker fits into a batch").to_vec();
    stamp(&mut batch, at, epoch, None);
    batch
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::Attributes;

    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(3);

    fn end(producer: i64, ending: Ending, at: i64) -> BatchHeader {
        BatchHeader::decode(&marker(ProducerId(producer), ending, Offset(at), EPOCH)).unwrap()
    }

    fn records(producer: i64, epoch: i16, at: i64) -> BatchHeader {
        BatchHeader {
            attributes: Attributes(0b1_0000),
            producer_epoch: ProducerEpoch(epoch),
            ..end(producer, Ending::Committed, at)
        }
    }

    /// Producers 1 and 2 have begun transactions at offsets 1 and 2, and offset 5 is lost.
    fn without_state(later: &[BatchHeader]) -> StandIns {
        let mut lost = LostMarkers::new(Offset(5)..Offset(6));
        for header in [records(1, 0, 1), records(2, 0, 2), records(2, 0, 3)] {
            lost.observe_before(&header);
        }
        for header in later {
            assert!(lost.is_undecided());
            lost.observe_after(header);
        }
        lost.stand_ins(EPOCH)
    }

    fn aborts(producer: i64, unknown_from: i64) -> StandIns {
        StandIns {
            markers: marker(ProducerId(producer), Ending::Aborted, Offset(5), EPOCH).into(),
            unknown_from: Some(Offset(unknown_from)),
        }
    }

    #[test]
    fn a_transaction_whose_marker_follows_is_left_alone() {
        let (first, second) = (end(1, Ending::Committed, 6), end(2, Ending::Aborted, 7));
        assert_eq!(without_state(&[first, second]), StandIns::default());
        assert_eq!(without_state(&[first, records(2, 0, 7)]), aborts(2, 2));
    }

    #[test]
    fn a_new_epoch_shows_whose_marker_was_lost() {
        let later = [records(1, 0, 6), records(2, 1, 7)];
        assert_eq!(without_state(&later), aborts(2, 2));
    }

    #[test]
    fn a_follower_leaves_an_unknown_outcome_to_its_leader() {
        let unknown = without_state(&[end(1, Ending::Committed, 6)]);
        assert!(unknown.are_final(false) && !unknown.are_final(true));
        let known = without_state(&[end(1, Ending::Committed, 6), end(2, Ending::Aborted, 7)]);
        assert!(known.are_final(true));
    }

    #[test]
    fn all_transactions_in_doubt_are_reported() {
        assert_eq!(without_state(&[records(1, 0, 6)]), aborts(2, 1));
    }
}
