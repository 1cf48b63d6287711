//! Transactions on a leader: what may be written to them, and when.

use ottla_model::batch::{Ending, Marker};

use super::*;

const PRODUCER: ProducerId = ProducerId(7);

/// Records of the producer's transaction.
fn part(epoch: i16, sequence: i32, records: i32) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(PRODUCER, ProducerEpoch(epoch), sequence);
    builder.set_transactional();
    for _ in 0..records {
        builder.push(&NewRecord::default()).unwrap();
    }
    builder.build().unwrap()
}

fn confirm(leader: &mut Replica, batch: &Bytes) -> Option<u64> {
    let header = header(batch);
    let (producer, epoch) = (header.producer_id, header.producer_epoch);
    let sequence = Some(header.base_sequence);
    leader.core.begin_confirmation(producer, epoch, sequence)
}

/// Writes a batch, confirmed under this ticket as part of transaction 1. Returns the error, if
/// there is one.
fn write(leader: &mut Replica, batch: Bytes, ticket: Option<u64>) -> Option<ErrorCode> {
    write_to(leader, 1, batch, ticket)
}

fn write_to(
    leader: &mut Replica,
    transaction: i64,
    batch: Bytes,
    ticket: Option<u64>,
) -> Option<ErrorCode> {
    let confirmed = ticket.map(|ticket| Confirmed {
        ticket,
        transaction,
        begins_at_zero: false,
    });
    let effects = leader.write(Acks::None, batch, Writer::Producer { confirmed });
    failures(&effects).first().map(|(_, code)| *code)
}

fn end(leader: &mut Replica, epoch: i16, transaction: i64, ending: Ending) -> Vec<Effect> {
    let marker = Marker {
        producer_id: PRODUCER,
        producer_epoch: ProducerEpoch(epoch),
        ending,
        coordinator_epoch: 0,
    };
    let batch = marker.batch(WALL).unwrap();
    leader.write(Acks::All, batch, Writer::Coordinator { transaction })
}

fn appends(effects: &[Effect]) -> bool {
    effects.iter().any(|it| matches!(it, Effect::Append { .. }))
}

#[test]
fn a_transaction_begins_here_only_once_its_coordinator_has_confirmed_it() {
    let mut leader = Replica::leader_with_followers();
    let refused = Some(ErrorCode::ConcurrentTransactions);
    assert_eq!(write(&mut leader, part(0, 0, 2), None), refused);
    let ticket = confirm(&mut leader, &part(0, 0, 2));
    assert!(ticket.is_some());
    // Two batches may wait for the same confirmation.
    assert_eq!(confirm(&mut leader, &part(0, 2, 1)), ticket);
    assert_eq!(write(&mut leader, part(0, 0, 2), ticket), None);
    assert_eq!(write(&mut leader, part(0, 2, 1), ticket), None);
    assert_eq!(confirm(&mut leader, &part(0, 3, 1)), None, "it is open");
    assert_eq!(write(&mut leader, part(0, 3, 1), None), None);
}

#[test]
fn the_first_batch_of_an_unknown_producer_cannot_be_overtaken() {
    let mut leader = Replica::leader_with_followers();
    let out_of_order = Some(ErrorCode::OutOfOrderSequenceNumber);
    // The first batch was not confirmed in time, and comes again.
    let ticket = confirm(&mut leader, &part(0, 0, 2));
    assert_eq!(confirm(&mut leader, &part(0, 2, 1)), ticket);
    assert_eq!(write(&mut leader, part(0, 2, 1), ticket), out_of_order);
    assert_eq!(write(&mut leader, part(0, 0, 2), ticket), None);
    assert_eq!(write(&mut leader, part(0, 2, 1), ticket), None);

    // With an epoch for each transaction, the first batch need not have asked.
    let mut leader = Replica::leader_with_followers();
    let ticket = confirm(&mut leader, &part(0, 2, 1));
    let confirmed = ticket.map(|ticket| Confirmed {
        ticket,
        transaction: 1,
        begins_at_zero: true,
    });
    let writer = Writer::Producer { confirmed };
    let refused = leader.write(Acks::None, part(0, 2, 1), writer);
    assert_eq!(failures(&refused)[0].1, ErrorCode::OutOfOrderSequenceNumber);
    assert!(appends(&leader.write(Acks::None, part(0, 0, 2), writer)));
}

#[test]
fn a_confirmation_is_void_once_the_transaction_ended() {
    let mut leader = Replica::leader_with_followers();
    let ticket = confirm(&mut leader, &part(0, 0, 2));
    end(&mut leader, 0, 1, Ending::Aborted);
    let refused = Some(ErrorCode::ConcurrentTransactions);
    assert_eq!(write(&mut leader, part(0, 0, 2), ticket), refused);
    let next = confirm(&mut leader, &part(0, 0, 2));
    assert_ne!(next, ticket);
    assert_eq!(write(&mut leader, part(0, 0, 2), next), None);
    assert_eq!(leader.core.stable_offset(), Some(Offset(0)));
}

#[test]
fn a_late_marker_does_not_end_the_next_transaction() {
    let mut leader = Replica::leader_with_followers();
    let ticket = confirm(&mut leader, &part(0, 0, 2));
    write_to(&mut leader, 5, part(0, 0, 2), ticket);
    assert!(appends(&end(&mut leader, 0, 5, Ending::Committed)));
    let ticket = confirm(&mut leader, &part(0, 2, 2));
    write_to(&mut leader, 6, part(0, 2, 2), ticket);
    // The coordinator had sent it twice.
    assert!(!appends(&end(&mut leader, 0, 5, Ending::Committed)));
    assert_eq!(confirm(&mut leader, &part(0, 4, 1)), None, "still open");
    assert!(appends(&end(&mut leader, 0, 6, Ending::Aborted)));
}

#[test]
fn a_marker_of_a_transaction_that_had_nothing_here_does_not_end_the_next_one() {
    let mut leader = Replica::leader_with_followers();
    let ticket = confirm(&mut leader, &part(0, 0, 2));
    write_to(&mut leader, 6, part(0, 0, 2), ticket);
    assert!(!appends(&end(&mut leader, 0, 5, Ending::Committed)));
    assert!(appends(&end(&mut leader, 0, 6, Ending::Aborted)));
}

#[test]
fn a_marker_with_a_newer_epoch_fences_late_batches_and_one_with_an_older_is_refused() {
    let mut leader = Replica::leader_with_followers();
    let ticket = confirm(&mut leader, &part(3, 0, 2));
    write(&mut leader, part(3, 0, 2), ticket);
    end(&mut leader, 4, 1, Ending::Committed);
    let ticket = confirm(&mut leader, &part(3, 2, 1));
    let fenced = Some(ErrorCode::InvalidProducerEpoch);
    assert_eq!(write(&mut leader, part(3, 2, 1), ticket), fenced);
    let effects = end(&mut leader, 3, 2, Ending::Committed);
    assert_eq!(failures(&effects)[0].1, ErrorCode::InvalidProducerEpoch);
}

#[test]
fn consumers_of_committed_records_wait_before_an_open_transaction() {
    let mut leader = Replica::leader_with_followers();
    leader.produce(Acks::None, 3);
    let ticket = confirm(&mut leader, &part(0, 0, 2));
    write(&mut leader, part(0, 0, 2), ticket);
    leader.produce(Acks::None, 1);
    leader.flush(3);
    leader.ack(2, 6);
    leader.ack(3, 6);
    let bounds = leader.core.fetch_bounds(None).unwrap();
    assert_eq!((bounds.limit, bounds.stable), (Offset(6), Some(Offset(3))));
    let ended = end(&mut leader, 0, 1, Ending::Aborted);
    assert!(appends(&ended));
    let bounds = leader.core.fetch_bounds(None).unwrap();
    assert_eq!(bounds.stable, Some(Offset(6)));
    let aborted = leader.core.producers().unwrap();
    assert_eq!(aborted.aborted_in(Offset(0), Offset(6)).len(), 1);
}

#[test]
fn a_producer_in_a_transaction_writes_nothing_outside_of_it() {
    let mut leader = Replica::leader_with_followers();
    let ticket = confirm(&mut leader, &part(0, 0, 2));
    write(&mut leader, part(0, 0, 2), ticket);
    let plain = producer_batch(7, 0, 2, 1);
    let refused = Some(ErrorCode::InvalidTxnState);
    assert_eq!(write(&mut leader, plain, None), refused);
    assert_eq!(write(&mut leader, part(0, 2, 1), None), None);
}

#[test]
fn an_administrators_marker_ends_no_later_transaction() {
    let mut leader = Replica::leader_with_followers();
    let to_abort = |leader: &Replica, epoch| {
        leader
            .core
            .transaction_to_abort(PRODUCER, ProducerEpoch(epoch))
    };
    assert_eq!(to_abort(&leader, 1), Ok(None));
    let ticket = confirm(&mut leader, &part(1, 0, 1));
    assert_eq!(write_to(&mut leader, 4, part(1, 0, 1), ticket), None);
    assert_eq!(to_abort(&leader, 0), Err(ErrorCode::InvalidProducerEpoch));
    let (_, number) = to_abort(&leader, 1).unwrap().unwrap();
    assert!(appends(&end(&mut leader, 1, number, Ending::Aborted)));
    let ticket = confirm(&mut leader, &part(1, 1, 1));
    assert_eq!(write_to(&mut leader, 5, part(1, 1, 1), ticket), None);
    assert!(!appends(&end(&mut leader, 1, number, Ending::Aborted)));
}
