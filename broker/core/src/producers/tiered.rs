//! The producers of batches that are only in the object store.

use ottla_model::{LeaderEpoch, Offset};

use super::Aborted;
use super::{PRODUCERS_PER_PARTITION_MAX, Producers, batches_kept};
use crate::tier::Cut;

impl Producers {
    /// Cuts a log that ends at `end`.
    pub(crate) fn cut(&self, end: Offset, leader_epoch: LeaderEpoch) -> Cut {
        let stable = self.stable_end(end);
        let mut aborted = self.aborted_in(stable, end);
        let open = self.transactions.open.iter().zip(end.0..);
        aborted.extend(open.map(|((id, first), marker)| Aborted::new(*id, *first, Offset(marker))));
        Cut {
            leader_epoch,
            stable,
            end,
            aborted,
            markers: self.abort_markers(end, leader_epoch),
        }
    }

    /// The remembered batches below an offset, at which no transaction is open.
    pub(crate) fn below(&self, end: Offset) -> Producers {
        let mut earlier = Producers {
            is_past_barrier: self.is_past_barrier,
            ..Producers::default()
        };
        for (id, producer) in &self.by_id {
            for batch in producer.batches.iter().filter(|it| it.last_offset < end) {
                earlier.remember(*id, producer.epoch, *batch);
            }
        }
        earlier
    }

    /// Adds batches that are older than all in the log.
    pub(crate) fn add_earlier(&mut self, earlier: &Producers) {
        if earlier.is_past_barrier && !earlier.is_empty() {
            self.pass_barrier();
        }
        for (last, id) in earlier.by_last_offset.iter().rev() {
            let older = &earlier.by_id[id];
            let has_room = self.by_id.len() < PRODUCERS_PER_PARTITION_MAX;
            match self.by_id.get_mut(id) {
                Some(known) => {
                    known.has_earlier = true;
                    let first = known.batches[0].base_offset;
                    let room = batches_kept(*id) - known.batches.len();
                    let batches = older.batches.iter().filter(|_| older.epoch == known.epoch);
                    for batch in batches.rev().filter(|it| it.last_offset < first).take(room) {
                        known.batches.push_front(*batch);
                    }
                }
                None if has_room && !self.by_last_offset.contains_key(last) => {
                    self.by_id.insert(*id, older.clone());
                    self.by_last_offset.insert(*last, *id);
                }
                None => {}
            }
        }
    }
}
