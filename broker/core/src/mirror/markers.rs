//! Keeps a copy from passing a transaction marker that the source has compacted away. The
//! transaction would end as its producer's next one does, so aborted records could be committed.
//!
//! Compaction removes a marker only after all records of its transaction. So a gap in a response
//! hides no marker if the source still has such a record afterwards. No clock is involved.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_model::batch::{BatchHeader, Ending, adopt_batch, next_batch};
use ottla_model::{Offset, ProducerId};

use super::StopReason;

/// The transactions that are open in the copy, and whose marker may be in a gap.
#[derive(Debug)]
pub struct MarkerCheck {
    /// With their first offsets.
    unconfirmed: BTreeMap<ProducerId, Offset>,
    read_to: Offset,
    copy_end: Offset,
}

fn batches(mut records: &[u8]) -> impl Iterator<Item = (BatchHeader, &[u8])> {
    std::iter::from_fn(move || {
        let (header, batch, rest) = next_batch(records).ok()?;
        records = rest;
        (header.base_offset.0 < i64::MAX / 2).then_some((header, batch))
    })
}

impl MarkerCheck {
    /// `records` are a response of the source that is yet to be appended at `copy_end`.
    pub fn new(
        mut open: BTreeMap<ProducerId, Offset>,
        copy_end: Offset,
        records: &Bytes,
    ) -> MarkerCheck {
        let (mut unconfirmed, mut next, mut has_gap) = (BTreeMap::new(), copy_end, false);
        for (header, batch) in batches(records).filter(|(it, _)| it.next_offset() > copy_end) {
            has_gap |= header.base_offset > next || header.record_count == 0;
            next = header.next_offset();
            let is_part = header.attributes.is_transactional() && header.record_count > 0;
            if let Some(first) = is_part.then(|| open.remove(&header.producer_id)).flatten() {
                // A record before any gap shows that the marker follows. An abort is always safe.
                let ending = || adopt_batch(&records.slice_ref(batch)).ok()??.0.ends();
                unconfirmed.extend(
                    (has_gap && ending() != Some(Ending::Aborted))
                        .then_some((header.producer_id, first)),
                );
            }
        }
        unconfirmed.extend(open.into_iter().filter(|_| has_gap));
        MarkerCheck {
            unconfirmed,
            read_to: Offset::ZERO,
            copy_end,
        }
    }

    /// Where to read the source next; `None` if the response can be appended.
    pub fn next_read(&self) -> Result<Option<Offset>, StopReason> {
        match self.unconfirmed.values().min() {
            Some(first) if self.read_to >= self.copy_end => {
                Err(StopReason::MissedMarker { first: *first })
            }
            first => Ok(first.map(|first| self.read_to.max(*first))),
        }
    }

    /// The source has deleted the records below its log start.
    pub fn skip_to(&mut self, log_start: Offset) {
        self.read_to = self.read_to.max(log_start);
    }

    pub fn on_read(&mut self, records: &[u8]) {
        for (header, _) in batches(records) {
            self.read_to = self.read_to.max(header.next_offset());
            let first = self.unconfirmed.get(&header.producer_id);
            if header.record_count > 0
                && first.is_some_and(|first| (*first..self.copy_end).contains(&header.base_offset))
            {
                self.unconfirmed.remove(&header.producer_id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::{BatchBuilder, NewRecord, empty_batches, stamp};
    use ottla_model::compression::Compression;
    use ottla_model::{LeaderEpoch, ProducerEpoch};

    use super::*;

    fn record(offset: i64, producer: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), 0);
        builder.set_transactional();
        builder.push(&NewRecord::default()).unwrap();
        let mut bytes = builder.build().unwrap().to_vec();
        stamp(&mut bytes, Offset(offset), LeaderEpoch(0), None);
        bytes
    }

    /// The copy ends at 10, and producer 1 has a transaction since offset 5.
    fn check(response: &[Vec<u8>]) -> MarkerCheck {
        MarkerCheck::new(
            [(ProducerId(1), Offset(5))].into(),
            Offset(10),
            &response.concat().into(),
        )
    }

    #[test]
    fn only_a_gap_directly_behind_an_open_transaction_needs_a_read() {
        let filler = empty_batches(Offset(10), Offset(12), LeaderEpoch(0));
        assert_eq!(check(&[record(10, 2), record(11, 2)]).next_read(), Ok(None));
        assert_eq!(check(&[record(10, 1), record(15, 1)]).next_read(), Ok(None));
        for response in [filler, record(11, 1), record(11, 2)] {
            assert_eq!(check(&[response]).next_read(), Ok(Some(Offset(5))));
        }
    }

    #[test]
    fn a_gap_is_passed_only_while_the_source_has_a_record_of_the_transaction() {
        for (last, verdict) in [
            (9, Ok(None)),
            (11, Err(StopReason::MissedMarker { first: Offset(5) })),
        ] {
            let mut check = check(&[record(11, 1)]);
            check.on_read(&record(6, 2));
            assert_eq!(check.next_read(), Ok(Some(Offset(7))));
            check.on_read(&record(last, 1));
            assert_eq!(check.next_read(), verdict);
        }
    }
}
