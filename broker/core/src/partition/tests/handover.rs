//! What a leader acknowledges and reports during a planned move.

use super::*;

fn set_handover(leader: &mut Replica, is_handing_over: bool, isr: &[i32]) -> Vec<Effect> {
    let (epoch, version) = (leader.core.leader_epoch(), leader.core.partition_epoch());
    leader.step(Input::Assignment(Assignment {
        is_handing_over,
        ..assignment(1, epoch.0, version.0 + 1, isr)
    }))
}

fn completes(effects: &[Effect]) -> bool {
    let is_report = |it: &Effect| {
        matches!(
            it,
            Effect::AlterPartition {
                completes_handover: true,
                ..
            }
        )
    };
    effects.iter().any(is_report)
}

#[test]
fn a_handover_waits_until_the_isr_has_what_was_acknowledged_with_acks_1() {
    let mut leader = Replica::leader_with_followers();
    leader.produce(Acks::Leader, 2);
    assert_eq!(leader.flush(1), vec![acked(1, 0)]);
    assert!(!completes(&set_handover(&mut leader, true, &[1, 2, 3])));
    leader.produce(Acks::Leader, 1);
    assert_eq!(leader.flush(2), vec![], "it waits for the followers");
    assert!(!completes(&leader.ack(2, 3)));
    assert!(completes(&leader.ack(3, 2)), "later writes do not delay it");
    assert_eq!(leader.ack(3, 3), vec![high_watermark(3), acked(2, 2)]);
}

#[test]
fn a_handover_waits_for_no_write_with_acks_all() {
    let mut leader = Replica::leader_with_followers();
    leader.produce(Acks::All, 2);
    assert!(completes(&set_handover(&mut leader, true, &[1, 2, 3])));
}

#[test]
fn a_handover_does_not_wait_for_a_follower_that_has_left_the_isr() {
    let mut leader = Replica::leader_with_followers();
    leader.produce(Acks::Leader, 2);
    leader.ack(2, 2);
    assert!(!completes(&set_handover(&mut leader, true, &[1, 2, 3])));
    assert!(completes(&set_handover(&mut leader, true, &[1, 2])));
}

#[test]
fn after_a_cancelled_handover_acks_1_waits_only_for_the_leader() {
    let mut leader = Replica::leader_with_followers();
    set_handover(&mut leader, true, &[1, 2, 3]);
    set_handover(&mut leader, false, &[1, 2, 3]);
    leader.produce(Acks::Leader, 1);
    assert_eq!(leader.flush(1), vec![acked(1, 0)]);
}
