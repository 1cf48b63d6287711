use ottla_model::MetadataOffset;
use ottla_model::tier::{ManifestRef, ObjectId, Tier};

use super::*;

/// Elects the replica alone, with the offsets below 100 uploaded. The last has leader epoch 3.
fn elected(epochs: &[(i32, i64)], log_end: i64, newest_batch: i64) -> Replica {
    let version = MetadataOffset(1);
    let manifest = Some(ManifestRef {
        holds_points: false,
        compactions: 11,
        is_inherited: false,
        id: ObjectId {
            origin: None,
            cluster: ottla_model::ClusterId::from_random(12),
            version,
            nonce: 0,
        },
        bytes: 0,
        last_epoch: LeaderEpoch(3),
        newest_batch: TimestampMs(newest_batch),
    });
    let tier = Tier {
        generation: version,
        version,
        start: Offset(0),
        end: Offset(100),
        manifest,
    };
    let mut replica = Replica::with_log(epochs, log_end);
    replica.step(Input::Assignment(Assignment {
        tier: Some(tier.into()),
        min_insync_replicas: 1,
        ..assignment(1, 9, 9, &[1])
    }));
    replica
}

#[test]
fn an_unclean_leader_continues_behind_the_uploaded_records() {
    for (epochs, end, expected) in [
        (&[(1, 0), (3, 50), (4, 100)][..], 120, (0, 120)),
        (&[(1, 0), (3, 50)], 100, (0, 100)),
        (&[(1, 0), (3, 50)], 99, (100, 100)),
        (&[(1, 0)], 120, (100, 100)),
        (&[(3, 0), (4, 99)], 120, (100, 100)),
        (&[], 0, (100, 100)),
    ] {
        let bounds = elected(epochs, end, 0).core.fetch_bounds(None).unwrap();
        assert_eq!(
            (bounds.local_start.0, bounds.log_end.0),
            expected,
            "{epochs:?}"
        );
        assert_eq!(bounds.log_start, Offset(0));
    }
}

#[test]
fn the_retry_of_an_uploaded_batch_waits_for_its_producer_and_is_a_duplicate() {
    let (mut replica, retry) = (elected(&[], 0, 5), producer_batch(7, 0, 0, 1));
    let refused = failures(&replica.produce_batch(Acks::All, retry.clone()));
    assert_eq!(refused, [(1, ErrorCode::LeaderNotAvailable)]);
    assert_eq!(replica.core.producers_below(Offset(100)), None);

    let (end, mut producers) = (Offset(100), Producers::new());
    producers.observe(&header(&stamped(&retry, 99, 3)));
    replica.step(Input::TieredProducers { end, producers });
    let effects = replica.produce_batch(Acks::All, retry);
    let [
        Effect::Reply {
            result: Ok(ack), ..
        },
    ] = &effects[..]
    else {
        panic!("{effects:?}")
    };
    assert_eq!((ack.base_offset, ack.duplicate), (Offset(99), true));
}

#[test]
fn a_batch_that_is_newer_than_all_uploaded_ones_does_not_wait_for_the_store() {
    let mut replica = elected(&[], 0, 4);
    replica.produce_batch(Acks::All, producer_batch(7, 0, 0, 1));
    assert_eq!(replica.core.log_end(), Offset(101));
}
