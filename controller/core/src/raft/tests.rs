use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::time::Duration;

use ottla_model::{Instant, NodeId};

use super::*;

const LEADER: NodeId = NodeId(9);

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A controller whose random part of the election timeout is zero.
struct Controller {
    timer: ElectionTimer,
    state: RaftState,
    now: Instant,
}

impl Controller {
    fn started(me: i32, voters: &[i32], config: TimeoutConfig) -> Controller {
        let state = RaftState {
            term: 4,
            is_leader: false,
            may_stand: true,
            voters: vec![voters.iter().copied().map(NodeId).collect()],
        };
        let mut controller = Controller {
            timer: ElectionTimer::new(Instant::ZERO, NodeId(me), config, 0),
            state,
            now: Instant::ZERO,
        };
        controller.change(|_| {});
        controller
    }

    /// One of the voters 1, 2 and 9, which has just heard its leader.
    fn follower(me: i32) -> Controller {
        let mut controller = Controller::started(me, &[1, 2, 9], TimeoutConfig::default());
        controller.hears(PeerDelays::default());
        controller
    }

    fn step(&mut self, input: Input) {
        let mut effects = Vec::new();
        self.timer.step(self.now, input, &mut effects);
        assert_eq!(effects, []);
    }

    fn change(&mut self, change: impl FnOnce(&mut RaftState)) {
        change(&mut self.state);
        self.step(Input::State(self.state.clone()));
    }

    fn hears(&mut self, delays: PeerDelays) {
        let leader = LEADER;
        self.step(Input::LeaderHeard { leader, delays });
    }

    fn finds_port(&mut self, is_refused: bool) {
        self.step(Input::LeaderProbed {
            leader: LEADER,
            term: self.state.term,
            is_refused,
        });
    }

    fn gets_answer(&mut self, voter: i32, is_granted: bool) {
        let voter = NodeId(voter);
        self.step(Input::PreVoteAnswered { voter, is_granted });
    }

    fn syncs_for(&mut self, millis: u64) {
        let began = self.now;
        self.step(Input::WriteBegan);
        assert_eq!(self.runs_for(millis), []);
        self.step(Input::WriteSynced { began });
    }

    fn grants(&mut self, candidate: i32, log: Ordering) -> bool {
        let request = PreVote {
            candidate: NodeId(candidate),
            log,
            holds_lease: false,
        };
        self.timer.grant_pre_vote(self.now, request)
    }

    fn runs_for(&mut self, millis: u64) -> Vec<Effect> {
        let (end, mut effects) = (self.now + ms(millis), Vec::new());
        while let Some(due) = self.timer.next_deadline().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.timer
                .step(self.now, Input::Tick { random: 0 }, &mut effects);
        }
        self.now = end;
        effects
    }

    fn lease(&self) -> Duration {
        self.timer.timeouts().lease(self.now)
    }
}

fn asks(voters: &[i32], dead_leader: Option<NodeId>) -> Vec<Effect> {
    let ask = |voter: &i32| Effect::AskPreVote {
        voter: NodeId(*voter),
        dead_leader,
    };
    voters.iter().map(ask).collect()
}

#[test]
fn a_silent_leader_is_replaced_after_the_lease_and_an_election_timeout() {
    let mut it = Controller::follower(1);
    assert_eq!(it.runs_for(599), []);
    assert!(!it.grants(2, Ordering::Equal));
    assert_eq!(it.runs_for(400), []);
    assert_eq!(it.runs_for(1), asks(&[2, 9], None));
    it.gets_answer(2, true);
    assert_eq!(it.runs_for(0), [Effect::StartElection]);
}

#[test]
fn a_dead_leader_is_replaced_at_once_and_lower_ids_go_first() {
    let (mut first, mut second) = (Controller::follower(1), Controller::follower(2));
    first.finds_port(true);
    second.finds_port(true);
    assert_eq!(first.runs_for(0), asks(&[2, 9], Some(LEADER)));
    assert_eq!(second.runs_for(59), []);
    assert!(second.grants(1, Ordering::Equal));
    assert_eq!(second.runs_for(399), []);
}

#[test]
fn a_late_response_to_a_dead_leader_does_not_renew_its_lease() {
    let mut it = Controller::follower(1);
    it.finds_port(true);
    it.syncs_for(300);
    it.hears(PeerDelays::default());
    assert_eq!(it.runs_for(0), asks(&[2, 9], Some(LEADER)));
}

#[test]
fn a_leader_whose_port_opens_again_is_followed_again() {
    let mut it = Controller::follower(1);
    it.finds_port(true);
    it.runs_for(0);
    it.finds_port(false);
    it.hears(PeerDelays::default());
    it.gets_answer(2, true);
    assert_eq!(it.runs_for(999), []);
}

#[test]
fn a_leader_that_goes_on_sending_heartbeats_is_not_dead() {
    let mut it = Controller::follower(1);
    it.finds_port(true);
    it.runs_for(600);
    it.hears(PeerDelays::default());
    assert!(!it.grants(2, Ordering::Equal));
}

#[test]
fn no_second_election_begins_while_the_vote_is_synced() {
    let mut it = Controller::follower(1);
    it.finds_port(true);
    it.runs_for(0);
    it.gets_answer(2, true);
    assert_eq!(it.runs_for(0), [Effect::StartElection]);
    it.syncs_for(3_000);
    it.change(|state| state.term += 1);
    // The voters' disks may be as slow.
    assert_eq!(it.runs_for(6_000), []);
    assert_eq!(it.runs_for(400), asks(&[2], None));
}

/// An idle quorum learns only from its votes that the disks have become slow.
#[test]
fn a_slow_vote_counts_until_the_election_has_a_winner() {
    let winners: [fn(&mut Controller); 2] = [
        |it| it.hears(PeerDelays::default()),
        |it| it.change(|state| state.is_leader = true),
    ];
    for win in winners {
        let mut it = Controller::follower(2);
        it.syncs_for(1_000);
        it.change(|state| state.term += 1);
        assert_eq!(it.runs_for(2_400), asks(&[1, 9], None));
        assert!(it.grants(1, Ordering::Equal));
        it.gets_answer(1, true);
        it.gets_answer(9, true);
        // The candidate syncs its own vote before it asks for votes.
        assert_eq!(it.runs_for(2_399), []);
        win(&mut it);
        assert_eq!(it.lease(), ms(600));
    }
}

#[test]
fn a_controller_that_waits_for_its_disk_grants_nothing() {
    let mut it = Controller::follower(1);
    it.step(Input::WriteBegan);
    assert_eq!(it.runs_for(60_000), []);
    assert!(!it.grants(2, Ordering::Greater));
}

#[test]
fn a_slow_pre_vote_counts_and_is_not_asked_for_again() {
    let mut it = Controller::follower(1);
    assert_eq!(it.runs_for(9_000), asks(&[2, 9], None));
    it.gets_answer(2, true);
    assert_eq!(it.runs_for(0), [Effect::StartElection]);
}

#[test]
fn a_voter_that_refused_is_asked_again_while_another_is_silent() {
    let mut it = Controller::follower(1);
    it.runs_for(1_000);
    it.gets_answer(2, false);
    assert_eq!(it.runs_for(25), asks(&[2], None));
}

#[test]
fn a_pre_vote_from_before_a_heartbeat_does_not_count() {
    let mut it = Controller::follower(1);
    it.runs_for(1_000);
    it.hears(PeerDelays::default());
    assert_eq!(it.runs_for(1_000), []);
    it.gets_answer(2, true);
    assert_eq!(it.runs_for(0), asks(&[2], None));
}

#[test]
fn an_old_grant_does_not_count() {
    let mut it = Controller::started(1, &[1, 2, 3, 4, 9], TimeoutConfig::default());
    it.runs_for(400);
    it.gets_answer(2, true);
    assert_eq!(it.runs_for(400), asks(&[2], None));
    it.gets_answer(3, true);
    assert_eq!(it.runs_for(0), []);
}

#[test]
fn of_two_candidates_the_longer_log_and_then_the_lower_id_goes_on() {
    let goes_on = |me, other, log| {
        let mut it = Controller::follower(me);
        it.runs_for(1_000);
        it.grants(other, log);
        it.gets_answer(other, true);
        it.runs_for(0) == [Effect::StartElection]
    };
    assert!(goes_on(1, 2, Ordering::Equal));
    assert!(!goes_on(2, 1, Ordering::Equal));
    assert!(!goes_on(1, 2, Ordering::Greater));
    assert!(goes_on(2, 1, Ordering::Less));
}

#[test]
fn a_candidate_that_never_wins_delays_another_only_once() {
    let mut it = Controller::follower(2);
    it.runs_for(700);
    assert!(it.grants(1, Ordering::Equal));
    assert_eq!(it.runs_for(399), []);
    assert!(it.grants(1, Ordering::Equal));
    assert_eq!(it.runs_for(1), asks(&[1, 9], None));
}

#[test]
fn while_the_membership_changes_both_sets_of_voters_must_agree() {
    let mut it = Controller::follower(1);
    it.change(|state| state.voters.push(BTreeSet::from([1, 9].map(NodeId))));
    it.runs_for(1_000);
    it.gets_answer(2, true);
    assert_eq!(it.runs_for(0), []);
    it.gets_answer(9, true);
    assert_eq!(it.runs_for(0), [Effect::StartElection]);
}

#[test]
fn a_single_voter_stands_at_its_start_and_an_observer_never() {
    let mut single = Controller::started(1, &[1], TimeoutConfig::default());
    assert_eq!(single.runs_for(399), [Effect::StartElection]);
    let mut observer = Controller::follower(1);
    observer.change(|state| state.may_stand = false);
    assert_eq!(observer.runs_for(60_000), []);
}

#[test]
fn a_leader_sends_heartbeats_also_while_its_disk_hangs() {
    let mut it = Controller::follower(1);
    it.change(|state| state.is_leader = true);
    it.step(Input::WriteBegan);
    assert_eq!(it.runs_for(250), [Effect::SendHeartbeat; 3]);
}

#[test]
fn timeouts_follow_the_leaders_report_unless_they_are_set() {
    let delays = PeerDelays {
        round_trip: ms(300),
        sync: ms(1_000),
    };
    let mut it = Controller::follower(1);
    it.hears(delays);
    assert_eq!(it.lease(), ms(3_200));
    assert_eq!(it.runs_for(3_599), []);
    let config = TimeoutConfig {
        is_adaptive: false,
        ..TimeoutConfig::default()
    };
    let mut fixed = Controller::started(1, &[1, 2, 9], config);
    fixed.hears(delays);
    assert_eq!(fixed.lease(), ms(600));
}

#[test]
fn one_stall_is_forgotten_and_a_slow_disk_is_not() {
    let mut it = Controller::follower(1);
    it.change(|state| state.may_stand = false);
    for expected in [600, 600, 2_600] {
        it.syncs_for(1_000);
        assert_eq!(it.lease(), ms(2_600));
        it.runs_for(2_000);
        assert_eq!(it.lease(), ms(expected));
    }
}

#[test]
fn a_leaders_lease_follows_its_fastest_majority() {
    let mut it = Controller::follower(1);
    it.change(|state| state.is_leader = true);
    let mut reports = |follower, sync| {
        let (follower, sync) = (NodeId(follower), ms(sync));
        it.step(Input::FollowerSync { follower, sync });
        it.lease()
    };
    assert_eq!(reports(2, 1_000), ms(600));
    assert_eq!(reports(9, 200), ms(1_000));
    let timeout = it.timer.timeouts().contact_timeout(it.now, NodeId(2));
    assert_eq!(timeout, ms(5_200));
}
