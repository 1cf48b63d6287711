//! A mirror's leader, and the barrier after which it takes producers.

use ottla_model::batch::{Ending, Marker, next_batch, skipped_batches};
use ottla_model::mirror::PROMOTED_EPOCH;

use super::*;

fn assigned(writes: Writes, epoch: i32) -> Input {
    Input::Assignment(Assignment {
        writes,
        min_insync_replicas: 1,
        ..assignment(1, epoch, epoch, &[1])
    })
}

fn mirror() -> Replica {
    let mut leader = Replica::with_log(&[], 0);
    leader.step(assigned(Writes::Mirror, 1));
    leader
}

fn promote(leader: &mut Replica) -> Vec<Effect> {
    leader.step(assigned(Writes::Producers, PROMOTED_EPOCH.0))
}

fn transactional(producer: i64) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(ProducerId(producer), ProducerEpoch(4), 0);
    builder.set_transactional();
    builder.push(&NewRecord::default()).unwrap();
    builder.build().unwrap()
}

fn appended(effects: &[Effect]) -> Vec<BatchHeader> {
    let mut headers = Vec::new();
    for effect in effects {
        let Effect::Append { batches, .. } = effect else {
            continue;
        };
        let mut rest = &batches[..];
        while let Ok((header, _, behind)) = next_batch(rest) {
            headers.push(header);
            rest = behind;
        }
    }
    headers
}

fn copy(leader: &mut Replica, batch: &Bytes) -> Vec<BatchHeader> {
    let batches = stamped(batch, leader.core.log_end().0, 1);
    let headers = vec![header(&batches)];
    appended(&leader.step(Input::Mirrored(Mirrored { headers, batches })))
}

fn replayed(log: &[BatchHeader]) -> Producers {
    let mut producers = Producers::new();
    log.iter().for_each(|it| producers.observe(it));
    producers
}

#[test]
fn producers_get_a_final_error_and_a_retriable_one_during_the_switch() {
    let mut leader = mirror();
    let refused = failures(&leader.produce(Acks::All, 1));
    assert_eq!(refused, [(1, ErrorCode::PolicyViolation)]);
    leader.step(assigned(Writes::Switching, 1));
    assert!(failures(&leader.produce(Acks::All, 1))[0].1.is_retriable());
    assert_eq!(leader.core.log_end(), Offset(0));
}

#[test]
fn the_sources_batches_skip_the_checks_for_producers() {
    let mut leader = mirror();
    for sequence in [5, 5, 90] {
        assert_eq!(
            copy(&mut leader, &producer_batch(7, 0, sequence, 200)).len(),
            1
        );
    }
    assert_eq!(leader.core.log_end(), Offset(600));
}

#[test]
fn a_response_that_arrives_after_the_barrier_is_not_appended() {
    let mut leader = mirror();
    promote(&mut leader);
    assert_eq!(copy(&mut leader, &batch(1)), []);
}

#[test]
fn a_marker_of_this_cluster_does_not_end_a_transaction_of_the_source() {
    let mut leader = mirror();
    copy(&mut leader, &transactional(7));
    let marker = Marker {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(4),
        ending: Ending::Committed,
        coordinator_epoch: 0,
    };
    let writer = Writer::Coordinator { transaction: 1 };
    let effects = leader.write(Acks::All, marker.batch(WALL).unwrap(), writer);
    assert_eq!((appended(&effects), failures(&effects)), (vec![], vec![]));
}

#[test]
fn a_new_producer_with_a_mirrored_id_is_neither_a_duplicate_nor_fenced() {
    for source_epoch in [0, 9] {
        let mut leader = mirror();
        let mut log = copy(&mut leader, &producer_batch(7, source_epoch, 0, 1));
        assert_eq!(appended(&promote(&mut leader)), [], "no offset is spent");
        assert_eq!(leader.core.barrier_offset(), Some(Offset(1)));
        let own = producer_batch(7, 0, 0, 1);
        for _ in 0..2 {
            assert_eq!(failures(&leader.produce_batch(Acks::All, own.clone())), []);
            assert_eq!(leader.core.log_end(), Offset(2));
        }
        // A replica that replays the log forgets at the same offset.
        log.push(header(&stamped(&own, 1, PROMOTED_EPOCH.0)));
        let state = leader.core.producers().unwrap().encode();
        assert_eq!(replayed(&log).encode(), state);
        assert!(Producers::decode(&state).unwrap().is_past_barrier());
    }
}

#[test]
fn the_barrier_aborts_open_transactions_even_if_its_leader_fails_halfway() {
    let mut leader = mirror();
    let mut log = [7, 8]
        .map(|it| copy(&mut leader, &transactional(it)))
        .concat();
    let markers = appended(&promote(&mut leader));
    let ended = |it: &BatchHeader| (it.producer_id.0, it.producer_epoch.0, it.ends());
    let aborted = |producer| (producer, 4, Some(Ending::Aborted));
    assert_eq!(
        Vec::from_iter(markers.iter().map(ended)),
        [aborted(7), aborted(8)]
    );

    log.push(markers[0]);
    let mut next = Replica::with_log(&[], 0);
    let setup = PartitionSetup {
        local: NodeId(1),
        id: next.core.id(),
        replica_lag_time_max: LAG_MAX,
        producer_expiration_ms: 86_400_000,
    };
    let epochs = [(LeaderEpoch(1), Offset(0)), (PROMOTED_EPOCH, Offset(2))];
    let state = LogState {
        log_start: Offset(0),
        log_end: Offset(3),
        epochs: epochs.into_iter().collect(),
        producers: replayed(&log),
    };
    next.core = Partition::new(setup, state);
    let rest = appended(&next.step(assigned(Writes::Producers, PROMOTED_EPOCH.0 + 1)));
    assert_eq!(Vec::from_iter(rest.iter().map(ended)), [aborted(8)]);
    assert_eq!(next.core.barrier_offset(), Some(Offset(2)));
    assert!(next.core.producers().unwrap().is_empty());
}

/// Has the replica follow a leader whose log ends at `end`, so that it reloads its producers.
fn truncate_as_follower(replica: &mut Replica, epoch: i32, end: i64) {
    replica.step(Input::Assignment(assignment(2, epoch, epoch, &[1, 2])));
    replica.step(Input::LeaderConnected { leader: NodeId(2) });
    let effects = replica.step(Input::LeaderDiverged {
        leader_epoch: LeaderEpoch(epoch),
        epoch: LeaderEpoch(1),
        end_offset: Offset(end),
    });
    assert!(effects.contains(&Effect::ReloadProducers), "{effects:?}");
}

#[test]
fn a_leader_that_is_reloading_its_producers_passes_the_barrier_afterwards() {
    let mut leader = mirror();
    let log = Vec::from_iter((0..7).map(|it| copy(&mut leader, &producer_batch(7, 0, it, 1))[0]));
    truncate_as_follower(&mut leader, 2, 1);
    promote(&mut leader);
    leader.step(Input::ProducersReloaded(replayed(&log[..1])));
    let effects = leader.produce_batch(Acks::All, producer_batch(7, 0, 0, 1));
    assert_eq!(appended(&effects).len(), 1, "it is no duplicate");
}

#[test]
fn a_replica_whose_abort_markers_were_truncated_writes_them_again() {
    let mut leader = mirror();
    let log = copy(&mut leader, &transactional(7));
    assert_eq!(appended(&promote(&mut leader)).len(), 1);
    truncate_as_follower(&mut leader, PROMOTED_EPOCH.0 + 1, 1);
    leader.step(Input::ProducersReloaded(replayed(&log)));
    let markers = appended(&leader.step(assigned(Writes::Producers, PROMOTED_EPOCH.0 + 2)));
    let endings = Vec::from_iter(markers.iter().map(BatchHeader::ends));
    assert_eq!(endings, [Some(Ending::Aborted)]);
}

#[test]
fn a_skip_during_a_reload_of_producers_ends_only_earlier_transactions() {
    let begin = |producer, at| header(&stamped(&transactional(producer), at, 1));
    let skip = BatchHeader::decode(&skipped_batches(Offset(2), Offset(9), LeaderEpoch(1))).unwrap();
    let log = [begin(7, 0), begin(8, 1), skip, begin(8, 9)];
    for read_to in 1..=log.len() {
        let (mut read, mut meanwhile) = (replayed(&log[..read_to]), replayed(&log[..1]));
        meanwhile.begin_reading();
        log[1..].iter().for_each(|it| meanwhile.observe(it));
        read.absorb(meanwhile);
        assert_eq!(Vec::from_iter(read.in_transaction()), [ProducerId(8)]);
    }
}
