//! Runs the election timer: sends heartbeats, asks for pre-votes and starts elections. openraft's
//! own timers are off, because their timeouts cannot change while it runs.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use ottla_controller_core::raft::{
    Effect, ElectionTimer, Input, PreVote, RaftTimeouts, TimeoutConfig,
};
use ottla_model::{Instant, NodeId};
use ottla_shell::{Clock, env};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::member::Member;
use super::types::{Vote, VoteRequest, raft_id};

/// The election timer of this controller. Clones share it.
#[derive(Debug, Clone)]
pub struct Elections(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    timer: Mutex<ElectionTimer>,
    clock: Clock,
    /// The timer's deadline has moved forward.
    is_due_sooner: Notify,
    write_synced: Notify,
}

/// A write that is not synced yet. It counts as synced when this is dropped.
#[derive(Debug)]
pub struct PendingWrite {
    elections: Elections,
    began: Instant,
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        let began = self.began;
        self.elections.note(Input::WriteSynced { began });
        self.elections.0.write_synced.notify_waiters();
    }
}

impl Elections {
    pub fn new(me: NodeId, config: TimeoutConfig) -> Elections {
        let clock = Clock::start();
        let timer = ElectionTimer::new(clock.now(), me, config, env::random());
        Elections(Arc::new(Shared {
            timer: Mutex::new(timer),
            clock,
            is_due_sooner: Notify::new(),
            write_synced: Notify::new(),
        }))
    }

    /// Passes any input but a tick to the timer, and returns its time.
    pub fn note(&self, input: Input) -> Instant {
        let mut timer = self.0.timer.lock();
        let (now, before) = (self.0.clock.now(), timer.next_deadline());
        timer.step(now, input, &mut Vec::new());
        let after = timer.next_deadline();
        if after.is_some_and(|after| before.is_none_or(|before| after < before)) {
            self.0.is_due_sooner.notify_one();
        }
        now
    }

    pub fn begin_write(&self) -> PendingWrite {
        PendingWrite {
            elections: self.clone(),
            began: self.note(Input::WriteBegan),
        }
    }

    /// Waits until the writes that have begun so far are synced.
    pub async fn wait_for_writes(&self) {
        let now = self.0.clock.now();
        loop {
            let synced = self.0.write_synced.notified();
            let oldest = self.timeouts(|it, _| it.oldest_write());
            if oldest.is_none_or(|began| began > now) {
                return;
            }
            synced.await;
        }
    }

    /// Reads the timeouts as they are now.
    pub fn timeouts<T>(&self, read: impl FnOnce(&RaftTimeouts, Instant) -> T) -> T {
        read(self.0.timer.lock().timeouts(), self.0.clock.now())
    }

    /// How long a leader decides without a response from a majority.
    pub fn lease(&self) -> Duration {
        self.timeouts(RaftTimeouts::lease)
    }

    pub fn is_known_dead(&self, leader: NodeId) -> bool {
        self.0.timer.lock().is_known_dead(leader)
    }

    pub fn grant_pre_vote(&self, request: PreVote) -> bool {
        let now = self.0.clock.now();
        let is_granted = self.0.timer.lock().grant_pre_vote(now, request);
        self.0.is_due_sooner.notify_one();
        is_granted
    }

    fn tick(&self) -> Vec<Effect> {
        let (random, mut effects) = (env::random(), Vec::new());
        let mut timer = self.0.timer.lock();
        timer.step(self.0.clock.now(), Input::Tick { random }, &mut effects);
        effects
    }

    /// Returns at the timer's deadline, or when that has moved forward.
    async fn wait(&self) {
        let sooner = self.0.is_due_sooner.notified();
        let deadline = self.0.timer.lock().next_deadline();
        match deadline {
            Some(at) => drop(tokio::time::timeout_at(self.0.clock.at(at), sooner).await),
            None => sooner.await,
        }
    }
}

impl Member {
    /// Carries out the timer's effects until Raft stops.
    pub async fn run_elections(self) {
        let mut pre_votes = FuturesUnordered::new();
        loop {
            for effect in self.elections.tick() {
                let trigger = self.raft.trigger();
                let sent = match effect {
                    Effect::SendHeartbeat => trigger.heartbeat().await,
                    Effect::StartElection => trigger.elect(false).await,
                    Effect::AskPreVote { voter, dead_leader } => {
                        pre_votes.push(self.ask_pre_vote(voter, dead_leader));
                        Ok(())
                    }
                };
                if sent.is_err() {
                    return;
                }
            }
            tokio::select! {
                () = self.elections.wait() => {}
                Some(()) = pre_votes.next() => {}
            }
        }
    }

    async fn ask_pre_vote(&self, voter: NodeId, dead_leader: Option<NodeId>) {
        let (term, last_log_id) = (self.status.borrow().term, self.store.last_log_id());
        let is_granted = match dead_leader {
            _ if self.guard.is_barred() => false,
            Some(leader) => {
                let asked = self.peers.ask_leader_gone(voter, leader, term, last_log_id);
                asked.await.unwrap_or(false)
            }
            None => {
                let vote = Vote::new(term + 1, raft_id(self.guard.identity().node_id));
                let request = VoteRequest::new(vote, last_log_id);
                match self.peers.ask_pre_vote(voter, request).await {
                    Ok(response) if response.vote_granted => true,
                    Ok(response) => {
                        self.adopt_later_term(response.vote).await;
                        false
                    }
                    Err(_) => false,
                }
            }
        };
        self.elections
            .note(Input::PreVoteAnswered { voter, is_granted });
    }

    /// Takes over the vote of a voter that is in a later term. Otherwise a controller with the
    /// longest log and an earlier term would be refused forever.
    async fn adopt_later_term(&self, theirs: Vote) {
        let (term, voted_for) = (theirs.leader_id.term, theirs.leader_id.voted_for);
        if term <= self.status.borrow().term {
            return;
        }
        let vote = Vote::new(term, voted_for);
        // If Raft has stopped, the next effect ends the task.
        drop(self.vote(vote, self.store.last_log_id()).await);
    }
}
