use bytes::Bytes;

use super::*;
use crate::batch::{BatchBuilder, NewRecord};
use crate::checksum::crc32c;
use crate::compression::Compression;

const NOW: i64 = 1_700_000_000_000;
const UNVALIDATED: (&str, &str) = ("compression.validation.enable", "false");

const ATTRIBUTES: usize = 21;
const MAX_TIMESTAMP: usize = 35;
const PRODUCER_ID: usize = 43;
const PRODUCER_EPOCH: usize = 51;
const BASE_SEQUENCE: usize = 53;

fn batch(compression: Compression, times: &[i64]) -> Bytes {
    let mut builder = BatchBuilder::new(compression);
    for time in times {
        let record = NewRecord {
            timestamp: TimestampMs(*time),
            ..NewRecord::default()
        };
        builder.push(&record).unwrap();
    }
    builder.build().unwrap()
}

/// The batch with other bytes at a place, and the checksum of what it is then.
fn resealed(batch: &Bytes, at: usize, with: &[u8]) -> Bytes {
    let mut bytes = batch.to_vec();
    bytes[at..at + with.len()].copy_from_slice(with);
    let crc = crc32c(&bytes[ATTRIBUTES..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

fn validate(batch: &mut Bytes, settings: &[(&str, &str)]) -> Result<BatchHeader, ErrorCode> {
    let config = TopicConfig::resolve(settings.iter().copied());
    validate_produced(batch, &config, TimestampMs(NOW)).map_err(|error| error.code())
}

fn judged(batch: &Bytes) -> Result<(), ErrorCode> {
    validate(&mut batch.clone(), &[]).map(drop)
}

/// A batch of `count` records with values of this size.
fn filled(compression: Compression, count: usize, bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(compression);
    builder.set_producer(ProducerId(7), ProducerEpoch(1), 5);
    builder.set_transactional();
    for index in 0..count {
        let record = NewRecord {
            value: Some(&vec![index as u8; bytes]),
            ..NewRecord::default()
        };
        builder.push(&record).unwrap();
    }
    builder.build().unwrap()
}

/// The header of a batch with other records, compressed as it says.
fn with_records(batch: &Bytes, compression: Compression, records: &[u8]) -> Bytes {
    let mut header = BatchHeader::decode(batch).unwrap();
    let config = TopicConfig::resolve([("max.message.bytes", "100000000")]);
    rebuilt(&mut header, records, Some(compression), &config).unwrap()
}

#[test]
fn compressed_records_that_consumers_could_not_read_are_refused() {
    let plain = filled(Compression::None, 3, 50_000);
    let records = &plain[HEADER_BYTES..];
    let first = &records[..records.len() / 3];
    for compression in &Compression::ALL[1..] {
        let with = |records: &[u8]| with_records(&plain, *compression, records);
        assert_eq!(judged(&with(records)), Ok(()), "{compression}");
        for faulty in [
            resealed(&with(records), HEADER_BYTES, &[0xee; 20]),
            with(&records[..records.len() - 1]),
            with(first),
            with(&first.repeat(3)),
            with(&[records, first].concat()),
            with(&[0xff; 9]),
            with(&[]),
        ] {
            assert_eq!(
                judged(&faulty),
                Err(ErrorCode::InvalidRecord),
                "{compression}"
            );
            assert!(validate(&mut faulty.clone(), &[UNVALIDATED]).is_ok());
            let compacted = [UNVALIDATED, ("cleanup.policy", "compact")];
            assert!(validate(&mut faulty.clone(), &compacted).is_err());
        }
    }
}

#[test]
fn decompression_is_bounded_for_a_record_and_for_the_batch() {
    let limit = [("max.decompressed.message.bytes", "1000")];
    let of = |compression, bytes| validate(&mut filled(compression, 3, bytes), &limit).map(drop);
    assert_eq!(of(Compression::Zstd, 990), Ok(()));
    assert_eq!(of(Compression::Zstd, 1000), Err(ErrorCode::InvalidRecord));
    assert_eq!(of(Compression::None, 1000), Ok(()));
    let mut bomb = filled(Compression::Zstd, 129, 1 << 20);
    let refused = validate_produced(&mut bomb, &TopicConfig::default(), TimestampMs(NOW));
    assert!(refused.unwrap_err().to_string().contains("134217728"));
}

#[test]
fn a_batch_gets_the_codec_of_its_topic_and_keeps_everything_else() {
    let codecs = ["uncompressed", "gzip", "snappy", "lz4", "zstd"];
    for (codec, name) in Compression::ALL.into_iter().zip(codecs) {
        for sent in Compression::ALL.map(|it| filled(it, 100, 1000)) {
            let mut stored = sent.clone();
            let header = validate(&mut stored, &[("compression.type", name)]).unwrap();
            assert_eq!(header.attributes.compression(), Some(codec));
            assert!(header.attributes.is_transactional() && header.base_sequence == 5);
            let read = |batch| crate::batch::read_stored_batch(batch, 1 << 20).unwrap();
            assert_eq!(read(&stored), (header, read(&sent).1));
        }
    }
}

#[test]
fn the_level_and_the_size_limit_hold_for_a_recompressed_batch() {
    let size = |settings: &[(&str, &str)]| {
        validate(&mut filled(Compression::Zstd, 100, 1000), settings).map(|it| it.size)
    };
    let gzip = |level| {
        size(&[
            ("compression.type", "gzip"),
            ("compression.gzip.level", level),
        ])
    };
    assert!(gzip("9").unwrap() < gzip("1").unwrap());
    let limit = ("max.message.bytes", "50000");
    assert!(size(&[limit]).is_ok());
    let expanded = size(&[limit, ("compression.type", "uncompressed")]);
    assert_eq!(expanded, Err(ErrorCode::MessageTooLarge));
}

#[test]
fn what_producers_write_is_taken() {
    for compression in Compression::ALL {
        for times in [&[NOW][..], &[NOW, NOW + 5, NOW - 9], &[-1, -1], &[0]] {
            assert_eq!(judged(&batch(compression, times)), Ok(()), "{times:?}");
        }
    }
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(ProducerId(0), ProducerEpoch(0), 0);
    builder.push(&NewRecord::default()).unwrap();
    assert_eq!(judged(&builder.build().unwrap()), Ok(()));
}

#[test]
fn a_base_offset_is_the_leaders_to_give() {
    for offset in [1i64, -1, i64::MAX, i64::MIN] {
        let batch = resealed(&batch(Compression::None, &[NOW]), 0, &offset.to_be_bytes());
        assert_eq!(judged(&batch), Err(ErrorCode::InvalidRecord), "{offset}");
    }
}

#[test]
fn attributes_that_nobody_assigned_are_refused() {
    for bit in 6..16u32 {
        let attributes = (1u16 << bit).to_be_bytes();
        let batch = resealed(&batch(Compression::None, &[NOW]), ATTRIBUTES, &attributes);
        assert_eq!(judged(&batch), Err(ErrorCode::InvalidRecord), "bit {bit}");
    }
}

#[test]
fn producer_fields_are_all_there_or_the_producer_is_absent() {
    let plain = batch(Compression::None, &[NOW]);
    let with = |id: i64, epoch: i16, sequence: i32| {
        let batch = resealed(&plain, PRODUCER_ID, &id.to_be_bytes());
        let batch = resealed(&batch, PRODUCER_EPOCH, &epoch.to_be_bytes());
        judged(&resealed(&batch, BASE_SEQUENCE, &sequence.to_be_bytes()))
    };
    // Some clients leave epoch and sequence at 0.
    for (id, epoch, sequence) in [(7, 0, 0), (-1, 0, 0), (-1, 0, -1), (-1, -1, 0)] {
        assert_eq!(with(id, epoch, sequence), Ok(()));
    }
    for (id, epoch, sequence) in [
        (7, -1, -1),
        (7, -1, 0),
        (7, 0, -1),
        (-2, 0, 0),
        (i64::MIN, -1, -1),
    ] {
        let judged = with(id, epoch, sequence);
        let refused = Err(ErrorCode::InvalidRecord);
        assert_eq!(judged, refused, "{id} {epoch} {sequence}");
    }
}

#[test]
fn a_wrong_maximum_timestamp_is_corrected() {
    let wrong = [NOW - 1, NOW + 9, NOW + 11, 0, -1, i64::MAX, i64::MIN];
    for compression in Compression::ALL {
        let whole = batch(compression, &[NOW, NOW + 10, NOW + 5]);
        for max in wrong {
            let mut batch = resealed(&whole, MAX_TIMESTAMP, &max.to_be_bytes());
            let header = validate(&mut batch, &[]).unwrap();
            assert_eq!(batch, whole, "{compression}, {max}");
            assert_eq!(Some(header), BatchHeader::decode(&whole));
        }
        let mut right = whole.clone();
        validate(&mut right, &[]).unwrap();
        assert_eq!(right.as_ptr(), whole.as_ptr(), "it is copied");
        // A damaged batch does not get a right checksum.
        let mut damaged = resealed(&whole, MAX_TIMESTAMP, &(-1i64).to_be_bytes()).to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        assert_eq!(judged(&damaged.into()), Err(ErrorCode::CorruptMessage));
    }
}

/// librdkafka writes a maximum of 0 if its records have no timestamps.
#[test]
fn records_without_timestamps_have_no_maximum() {
    for compression in Compression::ALL {
        let whole = batch(compression, &[-1, -1]);
        let mut claimed = resealed(&whole, MAX_TIMESTAMP, &0i64.to_be_bytes());
        validate(&mut claimed, &[]).unwrap();
        assert_eq!(claimed, whole, "{compression}");
    }
}

#[test]
fn a_maximum_that_cannot_be_found_is_refused() {
    let packed = batch(Compression::Zstd, &[NOW]);
    let unset = resealed(&packed, MAX_TIMESTAMP, &(-1i64).to_be_bytes());
    let garbage = resealed(&unset, 61, &[0xee; 8]);
    let refused = validate(&mut garbage.clone(), &[UNVALIDATED]);
    assert_eq!(refused, Err(ErrorCode::InvalidRecord));
}

#[test]
fn times_outside_the_window_are_refused() {
    for compression in [Compression::None, Compression::Zstd] {
        let of = |time| judged(&batch(compression, &[time]));
        let refused = Err(ErrorCode::InvalidTimestamp);
        assert_eq!(of(NOW + 3_600_000), Ok(()));
        assert_eq!(of(NOW + 3_600_001), refused);
        for time in [i64::MAX, i64::MIN] {
            assert_eq!(of(time), refused, "{time}");
        }
        let mut old = batch(compression, &[-9, -5]);
        assert_eq!(
            validate(&mut old, &[]).unwrap().max_timestamp,
            TimestampMs::NONE
        );
        let narrow = [("message.timestamp.before.max.ms", "1000")];
        let at = |time| validate(&mut batch(compression, &[time]), &narrow).is_ok();
        assert!(at(NOW - 1_000) && !at(NOW - 1_001) && at(-1));
    }
    // One record among good ones.
    let hidden = batch(Compression::None, &[NOW, i64::MIN / 2, NOW]);
    assert_eq!(judged(&hidden), Err(ErrorCode::InvalidTimestamp));
}

#[test]
fn a_topic_with_append_time_does_not_look_at_the_producers() {
    for time in [NOW + 3_600_001, -2, i64::MAX] {
        let mut batch = batch(Compression::None, &[time]);
        let appended = [("message.timestamp.type", "LogAppendTime")];
        assert!(validate(&mut batch, &appended).is_ok(), "{time}");
    }
}
