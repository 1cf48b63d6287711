//! The rules of the second version of the protocol: each transaction has an epoch of its own.

use super::*;

#[test]
fn each_transaction_has_an_epoch_of_its_own() {
    let (mut coordinator, mut owner) = coordinator_in(State::Empty);
    for number in 1..4 {
        assert_eq!(coordinator.add(owner, &[1]), Ok(number));
        let next = producer(0, owner.epoch.0 + 1);
        assert_eq!(coordinator.end(owner, true), Ok(next));
        // The marker fences what comes late.
        let decided = (number, next, true, partitions(&[1]));
        assert_eq!(coordinator.pending(), [decided]);
        assert_eq!(coordinator.add(owner, &[1]), Err(Refusal::Fenced));
        assert_eq!(coordinator.add(next, &[1]), Err(Refusal::Unfinished));
        assert_eq!(coordinator.end(next, true), Err(Refusal::Unfinished));
        coordinator.mark_all();
        owner = next;
    }
}

#[test]
fn a_repeated_request_to_end_has_the_same_reply() {
    for commits in [true, false] {
        let (mut coordinator, owner) = coordinator_in(State::Ongoing);
        let next = coordinator.end(owner, commits);
        for _ in 0..2 {
            assert_eq!(coordinator.end(owner, commits), next);
            coordinator.fail_over();
            assert_eq!(coordinator.end(owner, commits), next);
            coordinator.mark_all();
        }
        coordinator.add(next.unwrap(), &[1]).unwrap();
        for commits in [true, false] {
            assert_eq!(coordinator.end(owner, commits), Err(Refusal::Fenced));
        }
        assert_eq!(coordinator.is(), State::Ongoing);
    }
}

#[test]
fn a_decision_is_not_reversed() {
    for state in [State::PrepareCommit, State::CompleteCommit] {
        let (mut coordinator, owner) = coordinator_in(state);
        let refused = Err(Refusal::WrongState { state });
        assert_eq!(coordinator.end(owner, false), refused);
    }
    for state in [State::PrepareAbort, State::CompleteAbort] {
        let (mut coordinator, owner) = coordinator_in(state);
        assert_eq!(coordinator.end(owner, true), Err(Refusal::Aborted));
    }
}

#[test]
fn a_request_to_end_is_refused_once_its_producer_has_a_new_epoch() {
    let (mut coordinator, owner) = coordinator_in(State::Ongoing);
    coordinator.init_again(owner).unwrap_err();
    assert_eq!(coordinator.end(owner, true), Err(Refusal::Aborted));
    coordinator.mark_all();
    coordinator.init_again(owner).unwrap();
    for commits in [true, false] {
        assert_eq!(coordinator.end(owner, commits), Err(Refusal::Fenced));
    }
}

#[test]
fn a_transaction_without_partitions_ends_at_once_with_a_new_epoch() {
    for commits in [true, false] {
        let (mut coordinator, owner) = coordinator_in(State::Empty);
        let next = producer(0, 1);
        assert_eq!(coordinator.end(owner, commits), Ok(next));
        assert_eq!(coordinator.end(owner, commits), Ok(next));
        assert!(coordinator.pending().is_empty());
        assert_eq!(coordinator.end(next, commits), Ok(producer(0, 2)));
        assert_eq!(coordinator.add(producer(0, 2), &[1]), Ok(1));
    }
}

#[test]
fn the_next_transaction_has_a_new_producer_id_when_the_epochs_are_used_up() {
    let (mut coordinator, last) = with_last_epoch();
    coordinator.add(last, &[1]).unwrap();
    let next = producer(1, 0);
    assert_eq!(coordinator.end(last, true), Ok(next));
    let decided = (1, producer(0, i16::MAX), true, partitions(&[1]));
    assert_eq!(coordinator.pending(), [decided]);
    assert_eq!(coordinator.add(next, &[1]), Err(Refusal::Unfinished));
    for _ in 0..2 {
        assert_eq!(coordinator.end(last, true), Ok(next));
        coordinator.fail_over();
        coordinator.mark_all();
    }
    assert_eq!(coordinator.add(next, &[1]), Ok(2));
    assert_eq!(coordinator.end(last, true), Err(Refusal::UnknownProducer));
}

#[test]
fn a_producer_may_change_the_version_between_transactions() {
    let (mut coordinator, owner) = coordinator_in(State::Ongoing);
    assert_eq!(coordinator.end_one(owner, true), Ok(owner));
    coordinator.mark_all();
    assert_eq!(coordinator.add(owner, &[1]), Ok(2));
    let next = coordinator.end(owner, true).unwrap();
    coordinator.mark_all();
    let classic = coordinator.add_with(next, &[1], |add| add.version = Version::One);
    assert_eq!(classic.unwrap().number, TransactionNumber(3));
    assert_eq!(coordinator.describe().version, Version::One);
    assert_eq!(coordinator.end_one(next, false), Ok(next));
}

#[test]
fn a_pause_holds_commits_back_and_ends_with_its_coordinator() {
    let (mut coordinator, producer) = coordinator_in(State::Ongoing);
    coordinator.state.pause_commits(1);
    assert_eq!(coordinator.end(producer, true), Err(Refusal::Unfinished));
    assert!(!coordinator.state.resume_commits(2));
    assert!(coordinator.state.resume_commits(1));
    coordinator.end(producer, true).unwrap();
    coordinator.state.pause_commits(3);
    assert!(!coordinator.state.are_commits_complete());
    coordinator.mark_all();
    assert!(coordinator.state.are_commits_complete());
    coordinator.fail_over();
    assert!(!coordinator.state.resume_commits(3));
}
