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

/// Finds the transactions whose commit marker may be among some lost offsets. A commit marker too
/// many only splits a committed transaction in two.
#[derive(Debug)]
pub struct LostCommits {
    lost: Range<Offset>,
    /// The producers with a transaction that is open at the lost offsets, with its last batch.
    open: BTreeMap<ProducerId, Offset>,
    /// Those of them whose next marker aborts, which must be that of another transaction.
    merged: Vec<ProducerId>,
}

impl LostCommits {
    pub fn new(lost: Range<Offset>) -> LostCommits {
        LostCommits {
            lost,
            open: BTreeMap::new(),
            merged: Vec::new(),
        }
    }

    /// Takes the batches before the lost offsets, in their order.
    pub fn observe_before(&mut self, header: &BatchHeader) {
        if header.ends().is_some() {
            self.open.remove(&header.producer_id);
        } else if header.attributes.is_transactional() {
            self.open.insert(header.producer_id, header.base_offset);
        }
    }

    /// Leaves out the transactions that were aborted, or are still open.
    pub fn keep_committed(&mut self, known: &Producers) {
        let start = self.lost.start;
        self.open.retain(|producer, last_batch| {
            let aborted = known.aborted_in(*last_batch, start);
            let first_open = known.open_transactions().get(producer);
            aborted.iter().all(|aborted| aborted.producer != *producer)
                && first_open.is_none_or(|first| *first >= start)
        });
    }

    /// Whether there are more transactions than lost offsets, so that later batches must decide.
    pub fn is_undecided(&self) -> bool {
        let count = self.open.len() + self.merged.len();
        !self.open.is_empty() && count as i64 > self.lost.end.0 - self.lost.start.0
    }

    /// Takes the batches after the lost offsets, in their order.
    pub fn observe_after(&mut self, header: &BatchHeader) {
        let Some(ending) = header.ends() else {
            return;
        };
        if self.open.remove(&header.producer_id).is_some() && ending == Ending::Aborted {
            self.merged.push(header.producer_id);
        }
    }

    /// The commit markers, from the first lost offset on.
    pub fn markers(&self, epoch: LeaderEpoch) -> Bytes {
        let producers = self.merged.iter().chain(self.open.keys());
        let placed = producers.zip(self.lost.start.0..self.lost.end.0);
        let commit =
            |(producer, at): (&_, _)| marker(*producer, Ending::Committed, Offset(at), epoch);
        placed.flat_map(commit).collect()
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
