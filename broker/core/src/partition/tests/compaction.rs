//! What a replica knows of the compaction of the others.

use super::*;

fn report(leader: &mut Replica, follower: i32, compacted_to: i64) -> Option<Offset> {
    leader.step(Input::FollowerAck(FollowerAck {
        follower: NodeId(follower),
        broker_epoch: broker_epoch(follower),
        leader_epoch: leader.core.leader_epoch(),
        durable_end: Offset(10),
        log_start: Offset(0),
        compacted_to: Offset(compacted_to),
    }));
    leader.core.others_compacted_to()
}

#[test]
fn a_leader_counts_replicas_that_are_away_or_lost_their_log() {
    let mut leader = Replica::leader(&[1, 2]);
    leader.state(2, 0, -1);
    leader.produce(Acks::None, 10);
    assert_eq!(report(&mut leader, 2, 8), Some(Offset(0)));
    leader.state(3, 0, -1);
    assert_eq!(report(&mut leader, 3, 5), Some(Offset(5)));
    leader.state(3, 0, -1);
    assert_eq!(leader.core.others_compacted_to(), Some(Offset(0)));
    leader.step(Input::Assignment(Assignment {
        replicas: vec![NodeId(1), NodeId(2)],
        ..assignment(1, 1, 2, &[1, 2])
    }));
    assert_eq!(leader.core.others_compacted_to(), Some(Offset(8)));
}

#[test]
fn a_follower_knows_only_what_its_current_leader_reported() {
    let mut follower = Replica::follower(&[], 0);
    follower.data(LeaderData {
        compacted_to: Offset(4),
        ..push(5, &[(0, 5, 10)], 10)
    });
    assert_eq!(follower.core.others_compacted_to(), Some(Offset(4)));
    follower.step(Input::Assignment(assignment(3, 6, 6, &[1, 3])));
    assert_eq!(follower.core.others_compacted_to(), Some(Offset(0)));
}
