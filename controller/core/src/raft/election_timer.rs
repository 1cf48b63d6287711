//! Starts elections, one at a time, and answers pre-votes.
//!
//! - An election needs the pre-votes of a majority. Each voter has one request at a time, and its
//!   response counts however late it comes.
//! - A controller that waits for its own disk neither stands nor grants a pre-vote. Its timeouts
//!   begin after the sync, because its leader or candidate waits for that sync, too.
//! - Of two controllers that ask at once, the one with the shorter log or the higher id waits.
//! - A leader whose port refuses connections has no lease (ADR 0008).

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_model::{Backoff, Instant, NodeId};

use super::timeouts::{PeerDelays, RaftTimeouts, TimeoutConfig};

/// After the leader's process has ended, voters stand so far apart, in the order of their ids.
const RANK_DELAY: Duration = Duration::from_millis(60);
/// The pauses before a voter that refused is asked again.
const RETRY: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_millis(200));

/// What Raft knows of this controller and the quorum.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RaftState {
    pub term: u64,
    pub is_leader: bool,
    /// Whether this controller is a registered voter.
    pub may_stand: bool,
    /// An election needs a majority of each set. There are two while the membership changes.
    pub voters: Vec<BTreeSet<NodeId>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    State(RaftState),
    /// This controller accepted entries or a heartbeat.
    LeaderHeard {
        leader: NodeId,
        delays: PeerDelays,
    },
    /// Whether the port of the leader of this term refuses connections.
    LeaderProbed {
        leader: NodeId,
        term: u64,
        is_refused: bool,
    },
    /// A heartbeat reached a follower.
    RoundTrip {
        follower: NodeId,
        took: Duration,
    },
    FollowerSync {
        follower: NodeId,
        sync: Duration,
    },
    /// A write to the Raft log, or of a snapshot, begins.
    WriteBegan,
    WriteSynced {
        began: Instant,
    },
    /// Each [`Effect::AskPreVote`] gets one. A call that failed is a refusal.
    PreVoteAnswered {
        voter: NodeId,
        is_granted: bool,
    },
    /// Due at [`ElectionTimer::next_deadline`]. No other input has effects.
    Tick {
        random: u32,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    SendHeartbeat,
    AskPreVote {
        voter: NodeId,
        /// The leader whose process has ended. The voter probes its port, too.
        dead_leader: Option<NodeId>,
    },
    StartElection,
}

/// Another controller asks whether this one would vote for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PreVote {
    pub candidate: NodeId,
    /// The candidate's log, compared with this controller's.
    pub log: Ordering,
    /// Whether this controller leads, and a majority has responded within the lease.
    pub holds_lease: bool,
}

/// What the timeouts run from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LastEvent {
    Start,
    Heartbeat,
    /// This controller voted, for itself or another.
    Vote,
    /// This controller granted a pre-vote, and lets that candidate go first.
    PreVoteGranted,
}

/// A request for a pre-vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Request {
    Sent,
    /// Sent before the last event, so its response does not count.
    Outdated,
    Answered {
        is_granted: bool,
        ask_again_at: Instant,
    },
}

/// The timer of one controller.
#[derive(Debug)]
pub struct ElectionTimer {
    me: NodeId,
    state: RaftState,
    has_state: bool,
    timeouts: RaftTimeouts,
    last_event: LastEvent,
    last_event_at: Instant,
    /// The random part of the election timeout.
    jitter: Duration,
    /// The leader of this term, and since when its port refuses connections.
    dead_leader: Option<(NodeId, Instant)>,
    /// Whether this controller collects pre-votes.
    is_asking: bool,
    requests: BTreeMap<NodeId, Request>,
    retry: Backoff,
    /// A controller lets another go first only once, because that candidate may be unable to win.
    has_waited_for_other: bool,
    next_heartbeat: Instant,
    last_step: Instant,
}

impl ElectionTimer {
    pub fn new(now: Instant, me: NodeId, config: TimeoutConfig, random: u32) -> ElectionTimer {
        ElectionTimer {
            me,
            state: RaftState::default(),
            has_state: false,
            timeouts: RaftTimeouts::new(config),
            last_event: LastEvent::Start,
            last_event_at: now,
            jitter: jitter(&config, random),
            dead_leader: None,
            is_asking: false,
            requests: BTreeMap::new(),
            retry: RETRY,
            has_waited_for_other: false,
            next_heartbeat: now,
            last_step: now,
        }
    }

    pub fn step(&mut self, now: Instant, input: Input, effects: &mut Vec<Effect>) {
        self.last_step = self.last_step.max(now);
        match input {
            Input::State(state) => self.on_state(now, state),
            Input::LeaderHeard { leader, delays } => self.on_leader_heard(now, leader, delays),
            Input::LeaderProbed {
                leader,
                term,
                is_refused,
            } => self.on_leader_probed(now, leader, term, is_refused),
            Input::RoundTrip { follower, took } => self.timeouts.on_round_trip(follower, took),
            Input::FollowerSync { follower, sync } => {
                self.timeouts.on_follower_sync(follower, sync);
            }
            Input::WriteBegan => {
                self.timeouts.on_write_began(now);
                self.stop_asking();
            }
            Input::WriteSynced { began } => {
                self.timeouts.on_write_synced(now, began);
                self.last_event_at = now;
            }
            Input::PreVoteAnswered { voter, is_granted } => self.on_answer(now, voter, is_granted),
            Input::Tick { random } => self.on_tick(now, random, effects),
        }
        self.check_invariants();
    }

    /// Answers a pre-vote.
    pub fn grant_pre_vote(&mut self, now: Instant, request: PreVote) -> bool {
        self.last_step = self.last_step.max(now);
        let hold = match self.last_event {
            LastEvent::Heartbeat if self.dead_leader.is_none() => self.timeouts.lease(now),
            LastEvent::Vote if self.dead_leader.is_none() => self.timeouts.vote_timeout(now),
            _ => Duration::ZERO,
        };
        let is_bound = request.holds_lease || now < self.last_event_at + hold;
        if is_bound || self.timeouts.is_writing() || request.log.is_lt() {
            return false;
        }
        let is_better = request.log.is_gt() || request.candidate < self.me;
        if !self.has_waited_for_other && (is_better || !self.is_asking) {
            self.restart(now, LastEvent::PreVoteGranted);
        }
        true
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        if self.state.is_leader {
            return Some(self.next_heartbeat);
        }
        if !self.state.may_stand || self.timeouts.is_writing() {
            return None;
        }
        if !self.is_asking {
            return Some(self.stands_at());
        }
        if self.has_majority(self.last_step) {
            return Some(self.last_step);
        }
        let due = |voter| match self.requests.get(&voter) {
            None => Some(self.last_step),
            Some(Request::Answered { ask_again_at, .. }) => Some(*ask_again_at),
            Some(Request::Sent | Request::Outdated) => None,
        };
        self.other_voters().into_iter().filter_map(due).min()
    }

    pub fn timeouts(&self) -> &RaftTimeouts {
        &self.timeouts
    }

    /// Whether this controller has found that the port of this leader refuses connections.
    pub fn is_known_dead(&self, leader: NodeId) -> bool {
        self.dead_leader.is_some_and(|(dead, _)| dead == leader)
    }

    fn check_invariants(&self) {
        let may_ask = self.state.may_stand && !self.state.is_leader;
        assert!(
            !self.is_asking || (may_ask && !self.timeouts.is_writing()),
            "a controller that cannot stand asks for pre-votes: {self:?}"
        );
        assert!(
            self.is_asking || self.requests.values().all(|it| *it == Request::Outdated),
            "pre-votes count although none are collected: {:?}",
            self.requests
        );
    }

    fn on_state(&mut self, now: Instant, state: RaftState) {
        // The first state has the term that was read from the disk.
        if std::mem::replace(&mut self.has_state, true) && state.term != self.state.term {
            self.dead_leader = None;
            self.restart(now, LastEvent::Vote);
        }
        if state.is_leader || !state.may_stand {
            self.stop_asking();
        }
        self.state = state;
        let followers = self.state.is_leader.then(|| self.other_voters());
        self.timeouts.set_followers(followers);
    }

    fn on_leader_heard(&mut self, now: Instant, leader: NodeId, delays: PeerDelays) {
        self.timeouts.on_leader_report(leader, delays);
        // The response to a dead leader's last append may wait for a sync. A later one shows that
        // the leader runs, whatever its port did.
        let lease = self.timeouts.lease(now);
        let is_last_append = |(dead, since)| dead == leader && now < since + lease;
        if !self.dead_leader.is_some_and(is_last_append) {
            self.dead_leader = None;
            self.restart(now, LastEvent::Heartbeat);
        }
    }

    fn on_leader_probed(&mut self, now: Instant, leader: NodeId, term: u64, is_refused: bool) {
        if term == self.state.term {
            let dead = self.dead_leader.or(Some((leader, now)));
            self.dead_leader = dead.filter(|_| is_refused);
        }
    }

    fn on_answer(&mut self, now: Instant, voter: NodeId, is_granted: bool) {
        if self.requests.remove(&voter) != Some(Request::Sent) {
            return;
        }
        // An old grant proves nothing: its voter may follow a leader by now.
        let pause = match is_granted {
            true => self.timeouts.vote_timeout(now),
            false => self.retry.on_failure(),
        };
        let answered = Request::Answered {
            is_granted,
            ask_again_at: now + pause,
        };
        self.requests.insert(voter, answered);
    }

    fn on_tick(&mut self, now: Instant, random: u32, effects: &mut Vec<Effect>) {
        if self.next_deadline().is_none_or(|due| now < due) {
            return;
        }
        if self.state.is_leader {
            self.next_heartbeat = now + self.timeouts.config.heartbeat_interval;
            return effects.push(Effect::SendHeartbeat);
        }
        self.is_asking = true;
        if self.has_majority(now) {
            self.jitter = jitter(&self.timeouts.config, random);
            self.dead_leader = None;
            self.restart(now, LastEvent::Vote);
            return effects.push(Effect::StartElection);
        }
        // A voter that still reaches the port grants an ordinary pre-vote after its lease.
        let dead_leader = self.dead_leader.filter(|_| now < self.times_out_at());
        let dead_leader = dead_leader.map(|(leader, _)| leader);
        for voter in self.other_voters() {
            let is_due = self.requests.get(&voter).is_none_or(
                |it| matches!(it, Request::Answered { ask_again_at, .. } if *ask_again_at <= now),
            );
            if is_due {
                self.requests.insert(voter, Request::Sent);
                effects.push(Effect::AskPreVote { voter, dead_leader });
            }
        }
    }

    fn restart(&mut self, now: Instant, event: LastEvent) {
        if event == LastEvent::Vote {
            self.timeouts.on_vote();
        }
        self.last_event = event;
        self.last_event_at = now;
        self.has_waited_for_other = event == LastEvent::PreVoteGranted;
        self.stop_asking();
    }

    fn stop_asking(&mut self) {
        self.is_asking = false;
        self.retry = RETRY;
        self.requests
            .retain(|_, it| !matches!(it, Request::Answered { .. }));
        self.requests
            .values_mut()
            .for_each(|it| *it = Request::Outdated);
    }

    /// When this controller begins to ask for pre-votes.
    fn stands_at(&self) -> Instant {
        let others = self.other_voters();
        match (self.last_event, self.dead_leader) {
            (LastEvent::Start, _) if others.is_empty() => self.last_event_at,
            (LastEvent::PreVoteGranted, _) | (_, None) => self.times_out_at(),
            (_, Some((leader, since))) => {
                let before = others.iter().filter(|it| **it != leader && **it < self.me);
                before.fold(since, |at, _| at + RANK_DELAY)
            }
        }
    }

    fn times_out_at(&self) -> Instant {
        let timeout = self.timeouts.vote_timeout(self.last_step) + self.jitter;
        let lease = match self.last_event {
            LastEvent::Heartbeat => self.timeouts.config.election_timeout_max,
            _ => Duration::ZERO,
        };
        self.last_event_at + lease + timeout
    }

    fn has_majority(&self, now: Instant) -> bool {
        let grants = |voter: &&NodeId| match self.requests.get(voter) {
            Some(Request::Answered {
                is_granted,
                ask_again_at,
            }) => *is_granted && now < *ask_again_at,
            _ => **voter == self.me,
        };
        let mut sets = self.state.voters.iter();
        sets.all(|voters| voters.iter().filter(grants).count() > voters.len() / 2)
    }

    fn other_voters(&self) -> BTreeSet<NodeId> {
        let all = self.state.voters.iter().flatten().copied();
        all.filter(|id| *id != self.me).collect()
    }
}

fn jitter(config: &TimeoutConfig, random: u32) -> Duration {
    let span = config
        .election_timeout_max
        .saturating_sub(config.election_timeout_min);
    span * (random % 1_000) / 1_000
}
