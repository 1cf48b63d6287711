//! A numbered call is recognised on every replica after its batch was deleted.

use super::*;
use crate::producers::{Sequence, numbered};

fn call(number: u64) -> Bytes {
    let producer = numbered::producer_of_call(ProducerId(7), number, 0);
    let sequence = numbered::sequence_of_call(number, 0, 0);
    producer_batch(producer.id.0, producer.epoch.0, sequence, 1)
}

fn offset_of(producers: &Producers, number: u64) -> Option<i64> {
    match producers.check(&header(&call(number))) {
        Ok(Sequence::Duplicate(batch)) => Some(batch.base_offset.0),
        _ => None,
    }
}

/// What a leader stores when retention deletes the first two of three calls.
fn deleted_by_a_leader() -> Bytes {
    let mut leader = Replica::leader_with_followers();
    for number in 1..=3 {
        leader.produce_batch(Acks::All, call(number));
    }
    leader.flush(3);
    leader.ack(2, 3);
    leader.ack(3, 3);
    match &leader.step(Input::Retain { from: Offset(2) })[..] {
        [
            Effect::StoreDeletedBatches { encoded },
            Effect::AdvanceLogStart { .. },
            ..,
        ] => encoded.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn deleted_calls_are_stored_before_the_log_start_moves() {
    let offsets = |log_start| {
        let producers = Producers::at_log_start(&deleted_by_a_leader(), Offset(log_start));
        [1, 2, 3].map(|number| offset_of(&producers, number))
    };
    assert_eq!(offsets(2), [Some(0), Some(1), None]);
    // After a crash between the two changes, the log still has the second call.
    assert_eq!(offsets(1), [Some(0), None, None]);
}

#[test]
fn a_follower_that_begins_behind_deleted_calls_stores_and_recognises_them() {
    let leader_epoch = LeaderEpoch(5);
    let pushed = Input::LeaderData(LeaderData {
        log_start: Offset(2),
        ..push(5, &[(2, 5, 1)], 3)
    });
    let diverged = Input::LeaderDiverged {
        leader_epoch,
        epoch: LeaderEpoch::NONE,
        end_offset: Offset(2),
    };
    for input in [pushed, diverged] {
        let (mut follower, encoded) = (Replica::follower(&[], 0), deleted_by_a_leader());
        follower.step(Input::LeaderDeletedBatches {
            leader_epoch,
            encoded: encoded.clone(),
        });
        let restart = Effect::RestartAt { offset: Offset(2) };
        let expected = [Effect::StoreDeletedBatches { encoded }, restart];
        assert_eq!(follower.step(input)[..2], expected);
        assert_eq!(offset_of(follower.core.producers().unwrap(), 2), Some(1));
    }
}

#[test]
fn the_stored_state_is_bounded_and_has_the_most_recent_producers() {
    let (mut producers, count) = (Producers::new(), 20_000);
    let of_producer = |offset: i64| {
        let producer = numbered::producer_of_call(ProducerId(offset), 1, 0);
        header(&stamped(&producer_batch(producer.id.0, 0, 0, 1), offset, 0))
    };
    (0..count).for_each(|offset| producers.observe(&of_producer(offset)));
    let kept = Producers::at_log_start(&producers.encode_deleted(Offset(count)), Offset(count));
    assert_eq!(kept.len(), 5_957);
    assert_eq!(kept.last_offsets().last(), Some(&Offset(count - 1)));
}
