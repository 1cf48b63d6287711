//! What the corrupt bytes of lost offsets still prove about transactions.

use std::ops::Range;

use bytes::Bytes;
use ottla_model::batch::{each_batch, stamp, validate_batch};
use ottla_model::{LeaderEpoch, Offset};

/// The size of each transaction marker.
const MARKER_BYTES: usize = 78;

/// What lost offsets held.
#[derive(Debug, PartialEq, Eq)]
pub enum Remains {
    /// A marker with one wrong byte, which its checksum has corrected.
    Marker(Bytes),
    /// Batches that ended no transaction.
    OnlyRecords,
    Unknown,
}

impl Remains {
    /// `bytes` lie between the intact batches before and after the lost offsets.
    pub fn of(bytes: &[u8], lost: &Range<Offset>, epoch: LeaderEpoch) -> Remains {
        if let Some(marker) = corrected_marker(bytes, lost, epoch) {
            return Remains::Marker(marker);
        }
        // The headers are not verified, but they must add up in both their sizes and their offsets.
        let end = each_batch(bytes).try_fold((0, lost.start), |(size, next), (header, _)| {
            (header.base_offset == next && header.size != MARKER_BYTES)
                .then(|| (size + header.size, header.next_offset()))
        });
        match end == Some((bytes.len(), lost.end)) {
            true => Remains::OnlyRecords,
            false => Remains::Unknown,
        }
    }
}

fn corrected_marker(bytes: &[u8], lost: &Range<Offset>, epoch: LeaderEpoch) -> Option<Bytes> {
    let mut corrupt: [u8; MARKER_BYTES] = bytes.try_into().ok()?;
    stamp(&mut corrupt, lost.start, epoch, None);
    let mut changes = (0..MARKER_BYTES).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte)));
    changes.find_map(|(at, byte)| {
        let mut batch = corrupt;
        batch[at] = byte;
        let header = validate_batch(&batch).ok()?;
        let is_in_place = (header.base_offset..header.next_offset()) == *lost;
        (is_in_place && header.leader_epoch == epoch && header.ends().is_some())
            .then(|| Bytes::copy_from_slice(&batch))
    })
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::{BatchBuilder, Ending, Marker, NewRecord};
    use ottla_model::compression::Compression;
    use ottla_model::{ProducerEpoch, ProducerId, TimestampMs};

    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(3);
    const TIME: TimestampMs = TimestampMs(1_700_000_000_000);

    fn at(offset: i64, batch: &[u8]) -> Vec<u8> {
        let mut batch = batch.to_vec();
        stamp(&mut batch, Offset(offset), EPOCH, None);
        batch
    }

    fn marker(offset: i64, ending: Ending) -> Vec<u8> {
        let marker = Marker {
            producer_id: ProducerId(2),
            producer_epoch: ProducerEpoch(1),
            ending,
            coordinator_epoch: 4,
        };
        at(offset, &marker.batch(TIME).unwrap())
    }

    fn two_records(offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None);
        let record = NewRecord {
            timestamp: TIME,
            key: None,
            value: Some(b"a value"),
            headers: &[],
        };
        builder.push(&record).unwrap();
        builder.push(&record).unwrap();
        at(offset, &builder.build().unwrap())
    }

    /// The remains of these batches from offset 5 on, with wrong bytes at these positions.
    fn remains(batches: &[&[u8]], end: i64, wrong: &[usize]) -> Remains {
        let mut bytes = batches.concat();
        wrong.iter().for_each(|at| bytes[*at] ^= 0x81);
        Remains::of(&bytes, &(Offset(5)..Offset(end)), EPOCH)
    }

    #[test]
    fn any_one_wrong_byte_of_a_marker_is_corrected() {
        for ending in [Ending::Aborted, Ending::Committed] {
            let marker = marker(5, ending);
            for wrong in 0..marker.len() {
                let intact = Remains::Marker(marker.clone().into());
                assert_eq!(remains(&[&marker], 6, &[wrong]), intact, "byte {wrong}");
            }
        }
    }

    #[test]
    fn corrupt_records_end_no_transaction() {
        let (first, second) = (two_records(5), two_records(7));
        let wrong = [70, first.len() + 17];
        assert_eq!(remains(&[&first, &second], 9, &wrong), Remains::OnlyRecords);
    }

    #[test]
    fn bytes_that_may_have_held_a_marker_prove_nothing() {
        let (records, after) = (two_records(5), marker(7, Ending::Aborted));
        let cases = [
            remains(&[&marker(5, Ending::Aborted)], 6, &[22, 56]),
            remains(&[&records, &after], 8, &[70, records.len() + 22]),
            remains(&[&records, &[0; MARKER_BYTES]], 8, &[70]),
            // The file was cut off behind the records.
            remains(&[&records], 8, &[70]),
            remains(&[], 6, &[]),
        ];
        assert_eq!(cases, [const { Remains::Unknown }; 5]);
    }
}
