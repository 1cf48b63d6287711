//! Committed records survive a leader that lacks them.

use super::following::told;
use super::*;

fn committed(epoch: i32, offset: i64) -> CommittedEnd {
    let (epoch, offset) = (LeaderEpoch(epoch), Offset(offset));
    CommittedEnd { epoch, offset }
}

/// A follower with 20 records of epoch 1, of which 15 are committed.
fn follower() -> Replica {
    let mut follower = Replica::follower(&[(1, 0)], 20);
    follower.data(push(5, &[], 15));
    assert_eq!(follower.core.committed_end(), Some(committed(1, 15)));
    follower
}

/// The leader of epoch 2 has only 10 of those records.
fn outdated_leader() -> Replica {
    let mut leader = Replica::with_log(&[(1, 0)], 10);
    leader.step(Input::Assignment(assignment(3, 1, 1, &[1, 3])));
    leader.step(Input::Assignment(assignment(1, 2, 2, &[1, 3])));
    leader
}

fn state_of_follower(committed: Option<CommittedEnd>) -> Input {
    Input::FollowerState(FollowerState {
        follower: NodeId(2),
        broker_epoch: broker_epoch(2),
        leader_epoch: LeaderEpoch(2),
        log_end: Offset(20),
        durable_end: Offset(20),
        last_epoch: LeaderEpoch(1),
        log_start: Offset(0),
        committed,
    })
}

fn yields(effects: &[Effect]) -> bool {
    let successor = [(NodeId(2), broker_epoch(2))];
    (effects.iter())
        .any(|effect| matches!(effect, Effect::AlterPartition { isr, .. } if *isr == successor))
}

#[test]
fn a_follower_truncates_only_above_its_high_watermark() {
    let to = Offset(15);
    assert_eq!(follower().step(told(1, 15))[0], Effect::Truncate { to });
    let (from, to) = (Offset(14), Offset(20));
    assert_eq!(
        follower().step(told(1, 14)),
        [Effect::SetAside { from, to }]
    );
}

#[test]
fn an_unclean_election_allows_the_truncation() {
    let mut follower = follower();
    follower.step(Input::Assignment(Assignment {
        accepts_loss_before: LeaderEpoch(5),
        ..assignment(2, 5, 5, &[1, 2, 3])
    }));
    let to = Offset(10);
    assert_eq!(follower.step(told(1, 10))[0], Effect::Truncate { to });
}

#[test]
fn a_saved_high_watermark_counts_only_if_the_log_has_its_record() {
    for (saved, is_kept) in [((1, 15), true), ((1, 21), false), ((2, 15), false)] {
        let (mut replica, saved) = (
            Replica::with_log(&[(1, 0)], 20),
            committed(saved.0, saved.1),
        );
        replica.core.restore_committed_end(saved);
        assert_eq!(replica.core.committed_end(), is_kept.then_some(saved));
    }
}

#[test]
fn a_leader_that_lacks_committed_records_yields_and_appends_nothing() {
    let mut leader = outdated_leader();
    let effects = leader.step(state_of_follower(Some(committed(1, 15))));
    assert!(yields(&effects), "{effects:?}");
    leader.produce(Acks::All, 1);
    assert_eq!(leader.core.log_end(), Offset(10));
}

#[test]
fn a_leader_does_not_yield_for_records_that_were_never_committed() {
    for known in [None, Some(committed(1, 10))] {
        assert!(!yields(&outdated_leader().step(state_of_follower(known))));
    }
}

#[test]
fn a_leader_that_has_committed_other_records_since_keeps_them() {
    let mut leader = outdated_leader();
    leader.state(3, 10, 1);
    leader.produce(Acks::All, 2);
    leader.flush(1);
    leader.ack(3, 12);
    assert_eq!(leader.core.high_watermark(), Offset(12));
    assert!(!yields(
        &leader.step(state_of_follower(Some(committed(1, 15))))
    ));
}

#[test]
fn a_leader_that_has_just_started_yields_to_a_longer_log_until_it_appends() {
    for has_appended in [false, true] {
        let mut leader = Replica::with_log(&[(1, 0)], 10);
        leader.step(Input::Assignment(assignment(1, 2, 2, &[1, 3])));
        if has_appended {
            leader.produce(Acks::All, 1);
        }
        assert_eq!(yields(&leader.step(state_of_follower(None))), !has_appended);
    }
}

#[test]
fn a_log_that_ends_before_removed_tombstones_is_copied_anew_once() {
    let data = |removed_to| LeaderData {
        tombstones_removed_to: Offset(removed_to),
        ..push(5, &[], 0)
    };
    let restart = Effect::RestartAt { offset: Offset(0) };
    assert!(!follower().data(data(20)).contains(&restart));
    let mut follower = follower();
    assert!(follower.data(data(21)).contains(&restart));
    follower.flush(1);
    follower.data(push(5, &[(0, 1, 5)], 5));
    assert_eq!(follower.core.log_end(), Offset(5));
    assert!(!follower.data(data(21)).contains(&restart));
}
