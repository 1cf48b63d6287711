//! Rebuilds the producer state of a lost manifest from the headers of uploaded batches, so that a
//! retry of such a batch is still recognised as a duplicate. Compaction in the store keeps the
//! headers of each producer's latest batches.

use ottla_model::Offset;
use ottla_model::batch::BatchHeader;

use super::Entry;
use crate::producers::Producers;

/// Producers retry only their latest batches, and they wait while the segments are read.
const SCANNED_BYTES_MAX: u64 = 256 * 1024 * 1024;

#[derive(Debug)]
pub struct ProducerScan {
    local_start: Offset,
    next: Offset,
    non_transactional: Producers,
    /// A gap may hide the latest batch of a transactional producer. An outdated sequence number
    /// would refuse that producer's next batch.
    after_last_gap: Producers,
}

impl ProducerScan {
    pub fn below(local_start: Offset) -> ProducerScan {
        ProducerScan {
            local_start,
            next: Offset::ZERO,
            non_transactional: Producers::default(),
            after_last_gap: Producers::default(),
        }
    }

    /// The segments to read, in ascending order.
    pub fn select(&self, mut older: Vec<Entry>) -> Vec<Entry> {
        older.retain(|it| it.base < self.local_start);
        older.sort_by_key(|it| it.base);
        let mut bytes = 0;
        let first = older.iter().rposition(|it| {
            bytes += it.bytes;
            bytes >= SCANNED_BYTES_MAX
        });
        older.split_off(first.unwrap_or(0))
    }

    pub fn observe(&mut self, header: &BatchHeader) {
        if header.is_filler() || header.base_offset >= self.local_start {
            return;
        }
        if header.base_offset != self.next {
            self.after_last_gap = Producers::default();
        }
        self.after_last_gap.observe(header);
        if header.attributes.is_transactional() {
            // Compaction clears the transactional flag of an emptied batch. So an earlier batch of
            // this producer may be in `non_transactional`, with an outdated sequence number.
            self.non_transactional.forget(header.producer_id);
        } else {
            self.non_transactional.observe(header);
        }
        self.next = header.next_offset();
    }

    pub fn finish(self) -> Producers {
        let mut producers = match self.next >= self.local_start {
            true => self.after_last_gap.below(self.next),
            false => Producers::default(),
        };
        producers.add_earlier(&self.non_transactional);
        producers
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::{Attributes, BatchBuilder, NewRecord};
    use ottla_model::compression::Compression;
    use ottla_model::{ProducerEpoch, ProducerId, TimestampMs};

    use super::*;
    use crate::producers::Sequence;

    /// Each offset has a producer of its own. The odd ones are transactional.
    fn header(offset: i64) -> BatchHeader {
        let mut builder = BatchBuilder::new(Compression::None);
        builder
            .push(&NewRecord {
                timestamp: TimestampMs(1),
                key: None,
                value: None,
                headers: &[],
            })
            .unwrap();
        BatchHeader {
            base_offset: Offset(offset),
            producer_id: ProducerId(offset),
            producer_epoch: ProducerEpoch(0),
            base_sequence: 0,
            attributes: Attributes(if offset % 2 == 1 { 0x10 } else { 0 }),
            ..BatchHeader::decode(&builder.build().unwrap()).unwrap()
        }
    }

    #[test]
    fn a_gap_forgets_only_the_transactional_producers_before_it() {
        for (uploaded, rebuilt) in [
            (vec![2, 3, 4, 5, 9], vec![2, 3, 4, 5]),
            (vec![0, 1, 4, 5], vec![0, 4, 5]),
            (vec![1, 2], vec![2]),
        ] {
            let mut scan = ProducerScan::below(Offset(6));
            uploaded
                .into_iter()
                .for_each(|it| scan.observe(&header(it)));
            let producers = scan.finish();
            assert_eq!(
                Vec::from_iter(producers.active().map(|it| it.id.0)),
                rebuilt
            );
            assert!(producers.open_transactions().is_empty());
        }
    }

    #[test]
    fn an_emptied_batch_does_not_stand_for_a_later_transactional_one() {
        let emptied = BatchHeader {
            record_count: 0,
            ..header(0)
        };
        let later = BatchHeader {
            producer_id: emptied.producer_id,
            base_sequence: 1,
            ..header(1)
        };
        let next = BatchHeader {
            base_sequence: 2,
            ..later
        };
        let mut scan = ProducerScan::below(Offset(5));
        for header in [emptied, later, header(4)] {
            scan.observe(&header);
        }
        assert_eq!(scan.finish().check(&next), Ok(Sequence::New));
    }
}
