use ottla_model::LeaderEpoch;
use ottla_model::batch::{Attributes, Ending};

use super::*;

fn header(id: i64, epoch: i16, sequence: i32, count: i32, base_offset: i64) -> BatchHeader {
    BatchHeader {
        base_offset: Offset(base_offset),
        size: 100,
        leader_epoch: LeaderEpoch(0),
        magic: 2,
        crc: 0,
        attributes: Attributes(0),
        last_offset_delta: count - 1,
        base_timestamp: TimestampMs(0),
        max_timestamp: TimestampMs(0),
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch),
        base_sequence: sequence,
        record_count: count,
    }
}

/// Producer 1 in epoch 0 with single-record batches of the sequences 0 to `count` - 1, at the
/// same offsets.
fn after(count: i32) -> Producers {
    let mut producers = Producers::new();
    for sequence in 0..count {
        producers.observe(&header(1, 0, sequence, 1, i64::from(sequence)));
    }
    producers
}

fn base_of(result: Result<Sequence, SequenceError>) -> i64 {
    match result {
        Ok(Sequence::Duplicate(batch)) => batch.base_offset.0,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_of_the_last_five_batches_is_recognised() {
    let producers = after(8);
    for sequence in 3..8 {
        let found = producers.check(&header(1, 0, sequence, 1, 0));
        assert_eq!(base_of(found), i64::from(sequence));
    }
    assert_eq!(
        producers.check(&header(1, 0, 2, 1, 0)),
        Err(SequenceError::OutOfOrder {
            producer: ProducerId(1),
            given: 2,
            expected: 8
        })
    );
}

#[test]
fn a_batch_of_other_length_is_no_repetition() {
    assert!(after(8).check(&header(1, 0, 7, 2, 0)).is_err());
}

#[test]
fn an_older_epoch_is_fenced_and_a_newer_one_starts_at_zero() {
    let mut producers = after(3);
    assert_eq!(producers.check(&header(1, 1, 0, 1, 0)), Ok(Sequence::New));
    assert!(producers.check(&header(1, 1, 3, 1, 0)).is_err());
    producers.observe(&header(1, 1, 0, 1, 3));
    let fenced = producers.check(&header(1, 0, 3, 1, 0)).unwrap_err();
    assert_eq!(fenced.code(), ErrorCode::InvalidProducerEpoch);
}

#[test]
fn sequences_wrap_to_zero() {
    let mut producers = Producers::new();
    producers.observe(&header(1, 0, i32::MAX - 1, 2, 0));
    assert_eq!(producers.check(&header(1, 0, 0, 5, 0)), Ok(Sequence::New));
    let mut producers = Producers::new();
    producers.observe(&header(1, 0, i32::MAX, 3, 0));
    assert_eq!(producers.check(&header(1, 0, 2, 1, 0)), Ok(Sequence::New));
}

#[test]
fn an_unknown_producer_may_begin_anywhere_but_not_below_zero() {
    let producers = Producers::new();
    assert_eq!(producers.check(&header(9, 3, 77, 1, 0)), Ok(Sequence::New));
    let malformed = producers.check(&header(9, 3, -1, 1, 0)).unwrap_err();
    assert_eq!(malformed.code(), ErrorCode::InvalidRecord);
}

#[test]
fn a_cut_within_the_remembered_batches_is_exact() {
    let mut producers = after(8);
    assert!(!producers.truncate(Offset(5)));
    assert_eq!(base_of(producers.check(&header(1, 0, 4, 1, 0))), 4);
    assert_eq!(producers.check(&header(1, 0, 5, 1, 0)), Ok(Sequence::New));
}

#[test]
fn a_cut_below_the_remembered_batches_needs_the_log() {
    assert!(after(8).truncate(Offset(2)));
    let mut fresh = after(3);
    assert!(!fresh.truncate(Offset(0)), "nothing older was ever there");
    assert!(fresh.is_empty());
}

#[test]
fn what_came_while_the_log_was_read_is_added_behind_it() {
    let mut later = Producers::new();
    later.observe(&header(1, 0, 8, 1, 8));
    later.observe(&header(2, 0, 0, 1, 9));
    let mut read = after(8);
    read.absorb(later);
    let mut all = after(9);
    all.observe(&header(2, 0, 0, 1, 9));
    assert_eq!(
        read.check(&header(1, 0, 9, 1, 0)),
        all.check(&header(1, 0, 9, 1, 0))
    );
    assert_eq!(base_of(read.check(&header(1, 0, 4, 1, 0))), 4);
    assert_eq!(base_of(read.check(&header(2, 0, 0, 1, 0))), 9);
}

#[test]
fn a_silent_producer_is_forgotten_by_the_partitions_clock() {
    let mut producers = after(3);
    producers.expire(TimestampMs(1_000), 100);
    assert_eq!(producers.len(), 1, "seen now for the first time");
    producers.expire(TimestampMs(1_099), 100);
    assert_eq!(producers.len(), 1);
    producers.expire(TimestampMs(1_100), 100);
    assert_eq!(producers.len(), 0);
}

#[test]
fn the_producer_that_was_silent_longest_makes_room() {
    let mut producers = Producers::new();
    let most = PRODUCERS_PER_PARTITION_MAX as i64;
    for id in 0..most {
        producers.observe(&header(id, 0, 0, 1, id));
    }
    producers.observe(&header(0, 0, 1, 1, most));
    producers.observe(&header(most, 0, 0, 1, most + 1));
    assert_eq!(producers.len(), PRODUCERS_PER_PARTITION_MAX);
    assert!(producers.check(&header(0, 0, 5, 1, 0)).is_err(), "known");
    assert_eq!(producers.check(&header(1, 0, 5, 1, 0)), Ok(Sequence::New));
}

#[test]
fn the_bytes_of_saved_producers_never_change() {
    let mut producers = after(1);
    producers.observe(&header(7, 3, 2, 4, 10));
    let hex: String = producers
        .encode()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let expected = [
        "01",
        "00000002",
        "0000000000000001",
        "0000",
        "00",
        "01",
        "0000000000000000",
        "0000000000000000",
        "0000000000000000",
        "0000000000000000",
        "0000000000000007",
        "0003",
        "00",
        "01",
        "0000000200000005",
        "000000000000000a",
        "000000000000000d",
        "0000000000000000",
    ];
    assert_eq!(hex, expected.concat());
}

#[test]
fn bytes_that_are_no_producers_are_refused() {
    let mut producers = after(9);
    producers.observe(&header(7, 3, 2, 4, 10));
    let bytes = producers.encode();
    assert!(Producers::decode(&bytes).is_some());
    for length in 0..bytes.len() {
        assert!(Producers::decode(&bytes[..length]).is_none(), "{length}");
    }
    let longer = [&bytes[..], &[0]].concat();
    assert!(Producers::decode(&longer).is_none());
    let newer = [&[3], &bytes[1..]].concat();
    assert!(Producers::decode(&newer).is_none());
}

/// A batch of a transaction, or the marker that ends it.
fn in_transaction(mut header: BatchHeader, ending: Option<Ending>) -> BatchHeader {
    header.attributes = Attributes(match ending {
        None => 1 << 4,
        Some(_) => 0b11 << 4,
    });
    header.base_sequence = match ending {
        None => header.base_sequence,
        Some(Ending::Committed) => -1,
        Some(Ending::Aborted) => -2,
    };
    header
}

#[test]
fn a_transaction_holds_back_what_comes_after_it_until_its_marker() {
    let mut producers = Producers::new();
    producers.observe(&header(9, 0, 0, 5, 0));
    assert_eq!(producers.stable_end(Offset(5)), Offset(5));
    producers.observe(&in_transaction(header(1, 0, 0, 5, 5), None));
    producers.observe(&in_transaction(header(2, 0, 0, 5, 10), None));
    producers.observe(&in_transaction(header(1, 0, 5, 5, 15), None));
    assert_eq!(producers.stable_end(Offset(20)), Offset(5));
    assert_eq!(producers.stable_end(Offset(3)), Offset(3));
    let (aborted, committed) = (Some(Ending::Aborted), Some(Ending::Committed));
    producers.observe(&in_transaction(header(1, 0, 0, 1, 20), aborted));
    assert_eq!(producers.stable_end(Offset(21)), Offset(10));
    producers.observe(&in_transaction(header(2, 0, 0, 1, 21), committed));
    assert_eq!(producers.stable_end(Offset(22)), Offset(22));

    let found = |from, to| {
        let found = producers.aborted_in(Offset(from), Offset(to));
        let parts = found
            .iter()
            .map(|it| (it.producer.0, it.first.0, it.last.0));
        parts.collect::<Vec<_>>()
    };
    assert_eq!(found(0, 5), []);
    assert_eq!(found(0, 6), [(1, 5, 20)]);
    assert_eq!(found(20, 22), [(1, 5, 20)]);
    assert_eq!(found(21, 22), []);
}

#[test]
fn the_marker_of_a_newer_epoch_fences_and_the_next_transaction_begins_at_zero() {
    let mut producers = Producers::new();
    producers.observe(&in_transaction(header(1, 4, 0, 3, 0), None));
    let ending = Some(Ending::Committed);
    producers.observe(&in_transaction(header(1, 5, 0, 1, 3), ending));
    let late = producers.check(&header(1, 4, 3, 1, 0)).unwrap_err();
    assert_eq!(late.code(), ErrorCode::InvalidProducerEpoch);
    assert_eq!(producers.check(&header(1, 5, 0, 1, 0)), Ok(Sequence::New));
    assert!(producers.check(&header(1, 5, 3, 1, 0)).is_err());
    // Of this one, the log has no records any more.
    producers.observe(&in_transaction(header(2, 5, 0, 1, 4), ending));
    assert_eq!(producers.check(&header(2, 5, 9, 1, 0)), Ok(Sequence::New));
    assert!(producers.check(&header(2, 4, 9, 1, 0)).is_err());
}

#[test]
fn the_marker_of_the_same_epoch_leaves_the_sequence_as_it_is() {
    let mut producers = Producers::new();
    producers.observe(&in_transaction(header(1, 4, 0, 3, 0), None));
    let ending = Some(Ending::Aborted);
    producers.observe(&in_transaction(header(1, 4, 0, 1, 3), ending));
    assert_eq!(producers.check(&header(1, 4, 3, 1, 0)), Ok(Sequence::New));
}

#[test]
fn a_cut_marker_needs_the_log_and_a_cut_beginning_does_not() {
    let mut producers = Producers::new();
    producers.observe(&in_transaction(header(1, 0, 0, 3, 0), None));
    let ending = Some(Ending::Committed);
    producers.observe(&in_transaction(header(1, 0, 0, 1, 3), ending));
    producers.observe(&in_transaction(header(1, 0, 3, 3, 4), None));
    let mut cut = producers.clone();
    assert!(!cut.truncate(Offset(4)));
    assert_eq!(cut.stable_end(Offset(4)), Offset(4));
    assert!(producers.truncate(Offset(3)));
}

/// Whatever was sent, and wherever it was saved: what was saved, and the batches since, come to the
/// same as all of them.
mod saved_in_between {
    use proptest::prelude::*;

    use super::*;

    /// A plain batch, one in a transaction, or a marker.
    fn kind_of(header: BatchHeader, kind: u8) -> BatchHeader {
        match kind {
            0 | 1 => header,
            2 | 3 => in_transaction(header, None),
            4 => in_transaction(header, Some(Ending::Aborted)),
            _ => in_transaction(header, Some(Ending::Committed)),
        }
    }

    proptest! {
        /// What is appended while the log is read is not lost, and does not count twice.
        #[test]
        fn and_read_while_more_is_appended(
            sent in prop::collection::vec((0..4_i64, 0..6_u8), 0..60),
            from in 0..60_usize,
            to in 0..60_usize,
        ) {
            let headers = sent.iter().enumerate().map(|(at, (id, kind))| {
                kind_of(header(*id, 0, at as i32, 1, at as i64), *kind)
            });
            let headers: Vec<_> = headers.collect();
            let (mut all, mut read, mut later) = <(Producers, Producers, Producers)>::default();
            headers.iter().for_each(|it| all.observe(it));
            let from = from.min(headers.len());
            let to = to.clamp(from, headers.len());
            later.begin_reading();
            headers[from..].iter().for_each(|it| later.observe(it));
            headers[..to].iter().for_each(|it| read.observe(it));
            read.absorb(later);
            prop_assert_eq!(&read.transactions, &all.transactions);
        }

        #[test]
        fn is_gone_on_from(
            sent in prop::collection::vec((0..4_i64, 0..3_i16, 1..4_i32, 0..6_u8), 0..60),
            at in 0..60_usize,
        ) {
            let mut base = 0;
            let mut all = Producers::new();
            let mut after = Producers::new();
            for (number, (id, epoch, count, kind)) in sent.iter().enumerate() {
                if number == at {
                    after = Producers::decode(&after.encode()).unwrap();
                    prop_assert_eq!(&after, &all);
                }
                let header = header(*id, *epoch, base as i32, *count, base);
                let header = kind_of(header, *kind);
                all.observe(&header);
                after.observe(&header);
                base += i64::from(*count);
            }
            prop_assert_eq!(&Producers::decode(&after.encode()).unwrap(), &all);
        }
    }
}

/// The batch with this index of a numbered call, whose digest is its number.
fn of_call(number: u64, index: usize, offset: i64, condition: numbered::Condition) -> BatchHeader {
    with_digest(number, number, index, offset, condition)
}

fn with_digest(
    digest: u64,
    number: u64,
    index: usize,
    offset: i64,
    condition: numbered::Condition,
) -> BatchHeader {
    let producer = numbered::producer_of_call(ProducerId(7), number, digest);
    let sequence = numbered::sequence_of_call(number, index, digest);
    BatchHeader {
        leader_epoch: condition.as_leader_epoch(),
        ..header(producer.id.0, producer.epoch.0, sequence, 1, offset)
    }
}

#[test]
fn all_batches_of_the_last_32_calls_are_recognised_also_after_a_restart() {
    use numbered::Condition::{Always, Never};
    let mut producers = Producers::new();
    let batches = || (1..=40).flat_map(|number| (0..5).map(move |index| (number, index)));
    for ((number, index), offset) in batches().zip(0..) {
        let batch = of_call(number, index, offset, Always);
        assert_eq!(producers.check(&batch), Ok(Sequence::New));
        producers.observe(&batch);
    }
    let producers = Producers::decode(&producers.encode()).unwrap();
    for ((number, index), offset) in batches().zip(0..) {
        for condition in [Always, Never] {
            let found = producers.check(&of_call(number, index, 0, condition));
            match number {
                9.. => assert_eq!(base_of(found), offset),
                _ => assert_eq!(found, Err(SequenceError::Overtaken)),
            }
        }
    }
}

#[test]
fn a_numbered_batch_may_leave_a_gap_but_not_overtake_its_predecessor() {
    use numbered::Condition::{After, Always, Never};
    let mut producers = Producers::new();
    let first = of_call(3, 0, 0, Always);
    let second = of_call(900, 0, 1, After(first.base_sequence));
    assert_eq!(producers.check(&second), Err(SequenceError::Early));
    producers.observe(&first);
    assert_eq!(producers.check(&second), Ok(Sequence::New));
    let asked = producers.check(&of_call(900, 0, 1, Never));
    assert_eq!(asked, Err(SequenceError::NotStored));
    // The lower bits of this number are lower than those of the first.
    let much_later = of_call((1 << 19) + 1, 0, 1, Always);
    assert_eq!(producers.check(&much_later), Ok(Sequence::New));
}

#[test]
fn any_bit_of_the_digest_tells_other_content() {
    let mut producers = Producers::new();
    producers.observe(&with_digest(0, 3, 0, 0, numbered::Condition::Always));
    for (bit, index) in (0..24).zip([0, 1].into_iter().cycle()) {
        let other = with_digest(1 << bit, 3, index, 1, numbered::Condition::Always);
        assert_eq!(producers.check(&other), Err(SequenceError::OtherContent));
    }
}
