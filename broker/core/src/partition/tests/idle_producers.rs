//! A producer that writes again after it has expired, and after compaction has removed its latest
//! batches.

use std::iter::once;

use ottla_model::batch::empty_batches;

use super::*;

const EXPIRATION_MS: i64 = 86_400_000;

/// A batch of producer 7, written so long after its first batch.
fn batch_after(idle_ms: i64, sequence: i32) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(ProducerId(7), ProducerEpoch(0), sequence);
    let record = NewRecord {
        timestamp: TimestampMs(WALL.0 - EXPIRATION_MS + idle_ms),
        ..NewRecord::default()
    };
    builder.push(&record).unwrap();
    builder.build().unwrap()
}

fn first_batch() -> Bytes {
    stamped(&batch_after(0, 0), 0, 5)
}

fn only_the_first_batch() -> Producers {
    let mut producers = Producers::new();
    producers.observe(&header(&first_batch()));
    producers
}

fn elect(mut replica: Replica) -> Replica {
    replica.step(Input::Assignment(Assignment {
        min_insync_replicas: 1,
        ..assignment(1, 6, 6, &[1])
    }));
    replica
}

/// A leader that has copied the offsets 0 to 2 as a follower: the first batch, and these.
fn elected_after_copying(later: &[Bytes]) -> Replica {
    let batches = [&[first_batch()], later].concat();
    let mut follower = Replica::follower(&[], 0);
    follower.data(LeaderData {
        to: Offset(3),
        headers: Vec::from_iter(batches.iter().flat_map(|it| BatchHeader::decode(it))),
        batches: batches.concat().into(),
        ..push(5, &[], 3)
    });
    follower.data(LeaderData {
        from: follower.core.log.end(),
        to: Offset(3),
        ..push(5, &[], 3)
    });
    assert_eq!(follower.core.log.end(), Offset(3));
    elect(follower)
}

/// A replica that has started with a log of the offsets 0 to 2.
fn restarted() -> Replica {
    let log = LogState {
        log_start: Offset(0),
        log_end: Offset(3),
        epochs: vec![(LeaderEpoch(5), Offset(0))],
        producers: only_the_first_batch(),
    };
    let mut restarted = Replica::with_log(&[], 0);
    restarted.core = Partition::new(restarted.core.setup, log);
    restarted
}

/// A replica that has observed every batch, and then read its producers from the log.
fn reloaded() -> Replica {
    let others = (0..7).map(|it| stamped(&producer_batch(8, 0, it, 1), i64::from(it) + 1, 5));
    let headers = Vec::from_iter(once(first_batch()).chain(others).map(|it| header(&it)));
    let (mut replica, mut effects) = (Replica::with_log(&[], 0), Vec::new());
    let log = &mut replica.core.log;
    log.append(&headers);
    log.truncate(Offset(3), &mut effects);
    assert!(effects.contains(&Effect::ReloadProducers), "{effects:?}");
    log.producers_reloaded(only_the_first_batch(), &mut effects);
    replica
}

/// Leaders that cannot know whether the producer wrote the batch at offset 1.
fn leaders_after_compaction() -> [(&'static str, Replica); 6] {
    let last = stamped(&batch(1), 2, 5);
    let filler = empty_batches(Offset(1), Offset(2), LeaderEpoch(5)).into();
    let mut tiered = Replica::with_log(&[], 0);
    tiered.core.log.restart_at(Offset(3), &[], &mut Vec::new());
    tiered
        .core
        .log
        .add_earlier_producers(&only_the_first_batch());
    [
        ("filler", elected_after_copying(&[filler, last.clone()])),
        ("gap", elected_after_copying(&[last])),
        ("gap at the end", elected_after_copying(&[])),
        ("restart", elect(restarted())),
        ("reload", elect(reloaded())),
        ("object store", elect(tiered)),
    ]
}

/// Whether the batch is a duplicate.
fn write(leader: &mut Replica, batch: Bytes) -> Result<bool, ErrorCode> {
    let effects = leader.produce_batch(Acks::None, batch);
    let result = effects.into_iter().find_map(|effect| match effect {
        Effect::Reply { result, .. } => Some(result),
        _ => None,
    });
    result.unwrap().map(|it| it.duplicate).map_err(|it| it.code)
}

#[test]
fn an_expired_producer_continues_after_the_batches_that_compaction_removed() {
    for (case, mut leader) in leaders_after_compaction() {
        let results = [2, 2, 4, 3].map(|it| write(&mut leader, batch_after(EXPIRATION_MS, it)));
        let refused = Err(ErrorCode::OutOfOrderSequenceNumber);
        assert_eq!(results, [Ok(false), Ok(true), refused, Ok(false)], "{case}");
    }
}

#[test]
fn a_producer_that_cannot_have_expired_must_not_skip_a_sequence() {
    for (case, mut leader) in leaders_after_compaction() {
        let result = write(&mut leader, batch_after(EXPIRATION_MS - 1, 2));
        assert_eq!(result, Err(ErrorCode::OutOfOrderSequenceNumber), "{case}");
        assert_eq!(write(&mut leader, batch_after(0, 0)), Ok(true), "{case}");
    }
}

#[test]
fn timestamps_do_not_matter_if_the_replica_has_seen_all_later_batches() {
    let mut leader = elected_after_copying(&[stamped(&batch(2), 1, 5)]);
    let result = write(&mut leader, batch_after(EXPIRATION_MS, 2));
    assert_eq!(result, Err(ErrorCode::OutOfOrderSequenceNumber));
}

#[test]
fn timestamps_do_not_matter_if_the_replica_has_copied_the_batches_after_a_truncation() {
    let mut replica = restarted();
    replica.core.log.truncate(Offset(0), &mut Vec::new());
    let copied = [first_batch(), stamped(&batch(2), 1, 5)];
    replica.core.log.append(&copied.map(|it| header(&it)));
    let result = write(&mut elect(replica), batch_after(EXPIRATION_MS, 2));
    assert_eq!(result, Err(ErrorCode::OutOfOrderSequenceNumber));
}

#[test]
fn a_producer_with_an_open_transaction_has_not_expired() {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(ProducerId(7), ProducerEpoch(0), 0);
    builder.set_transactional();
    builder.push(&NewRecord::default()).unwrap();
    let mut in_transaction = Producers::new();
    in_transaction.observe(&header(&stamped(&builder.build().unwrap(), 0, 5)));
    let next = header(&batch_after(EXPIRATION_MS, 2));
    let outdated = [only_the_first_batch(), in_transaction]
        .map(|it| it.may_be_outdated(&next, Offset(3), EXPIRATION_MS));
    assert_eq!(outdated, [true, false]);
}

#[test]
fn a_short_expiration_does_not_wait_for_the_usual_interval() {
    let mut leader = Replica::leader(&[1]);
    leader.core.setup.producer_expiration_ms = 1_000;
    leader
        .core
        .log
        .append(&[header(&stamped(&batch_after(0, 0), 0, 1))]);
    let counts = [0, 1_000, 1_999, 2_000].map(|elapsed_ms| {
        let (now, wall_ms) = (
            leader.now + Duration::from_millis(elapsed_ms as u64),
            TimestampMs(WALL.0 + elapsed_ms),
        );
        leader
            .core
            .step(now, Input::Tick { wall_ms }, &mut Vec::new());
        leader.core.log.producer_count()
    });
    assert_eq!(counts, [1, 1, 1, 0]);
}
