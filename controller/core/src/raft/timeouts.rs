//! The timeouts of the quorum. Each is its configured length plus two round trips and two syncs, as
//! they were measured lately.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ottla_model::{Instant, NodeId};

/// The most that one round trip or sync counts, so that a hung disk gives no endless timeout.
const SAMPLE_MAX: Duration = Duration::from_secs(5);

/// The configured timing of the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeoutConfig {
    pub heartbeat_interval: Duration,
    /// An election timeout is a random time between both bounds.
    pub election_timeout_min: Duration,
    /// Also the length of the leader's lease.
    pub election_timeout_max: Duration,
    /// Whether measured round trips and syncs are added to the timeouts.
    pub is_adaptive: bool,
}

impl Default for TimeoutConfig {
    fn default() -> TimeoutConfig {
        TimeoutConfig {
            heartbeat_interval: Duration::from_millis(100),
            election_timeout_min: Duration::from_millis(400),
            election_timeout_max: Duration::from_millis(600),
            is_adaptive: true,
        }
    }
}

/// The round trip to another controller, and how long the sender's log takes to sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PeerDelays {
    pub round_trip: Duration,
    pub sync: Duration,
}

/// The last five measurements. Their median ignores a single stall.
#[derive(Debug, Clone, Copy, Default)]
struct Samples([Duration; 5]);

impl Samples {
    fn push(&mut self, sample: Duration) {
        self.0.rotate_right(1);
        self.0[0] = sample.min(SAMPLE_MAX);
    }

    fn latest(&self) -> Duration {
        self.0[0]
    }

    fn median(&self) -> Duration {
        let mut sorted = self.0;
        sorted.sort_unstable();
        sorted[2]
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Peer {
    round_trips: Samples,
    sync: Duration,
}

/// The measurements of one controller, and the timeouts that follow from them.
#[derive(Debug)]
pub struct RaftTimeouts {
    pub(super) config: TimeoutConfig,
    /// When each write began that is not synced yet, oldest first.
    writes: VecDeque<Instant>,
    syncs: Samples,
    last_sample_at: Instant,
    /// From a vote of this controller until it leads, or hears a leader.
    is_electing: bool,
    /// A leader has its followers here, and a follower its leader.
    peers: BTreeMap<NodeId, Peer>,
    /// While this controller leads: the other voters.
    followers: Option<BTreeSet<NodeId>>,
}

impl RaftTimeouts {
    pub(super) fn new(config: TimeoutConfig) -> RaftTimeouts {
        RaftTimeouts {
            config,
            writes: VecDeque::new(),
            syncs: Samples::default(),
            last_sample_at: Instant::ZERO,
            is_electing: false,
            peers: BTreeMap::new(),
            followers: None,
        }
    }

    /// How long a leader decides without a response from a majority, and how long a follower
    /// refuses pre-votes after a heartbeat.
    pub fn lease(&self, now: Instant) -> Duration {
        self.config.election_timeout_max + self.allowance(now)
    }

    /// How long a leader stays active without a response from a majority.
    pub fn step_down_timeout(&self, now: Instant) -> Duration {
        2 * self.lease(now)
    }

    /// How long a candidate may take to send its vote request, or to send its first heartbeat.
    pub fn vote_timeout(&self, now: Instant) -> Duration {
        self.config.election_timeout_min + self.allowance(now)
    }

    /// How long a member may be silent until its leader counts it as down.
    pub fn contact_timeout(&self, now: Instant, member: NodeId) -> Duration {
        let peer = self.peers.get(&member).copied().unwrap_or_default();
        2 * (self.config.election_timeout_max + self.allowance_for(now, peer))
    }

    /// What this controller reports to another with its appends and responses.
    pub fn report_to(&self, now: Instant, peer: NodeId) -> PeerDelays {
        let peer = self.peers.get(&peer).copied().unwrap_or_default();
        PeerDelays {
            round_trip: peer.round_trips.median(),
            sync: self.finished_sync(now),
        }
    }

    /// What the measurements add to each timeout. A leader goes by its fastest majority, so that
    /// one slow follower changes nothing.
    pub(super) fn allowance(&self, now: Instant) -> Duration {
        let counts = |id: &NodeId| self.followers.as_ref().is_none_or(|it| it.contains(id));
        let known = self.peers.iter().filter(|(id, _)| counts(id));
        let mut all: Vec<_> = known.map(|(_, it)| self.allowance_for(now, *it)).collect();
        all.sort_unstable();
        if let Some(followers) = &self.followers {
            all.truncate(followers.len().div_ceil(2));
        }
        let own = || self.allowance_for(now, Peer::default());
        all.pop().unwrap_or_else(own)
    }

    fn allowance_for(&self, now: Instant, peer: Peer) -> Duration {
        if !self.config.is_adaptive {
            return Duration::ZERO;
        }
        let waiting = self.writes.front().map(|began| now.since(*began));
        let waiting = waiting.unwrap_or_default().min(SAMPLE_MAX);
        let sync = self.finished_sync(now).max(waiting).max(peer.sync);
        2 * (peer.round_trips.median() + sync)
    }

    /// An idle quorum syncs nothing, so the median may be old. The latest sync counts too, for
    /// twice its duration, or until an election has a winner.
    fn finished_sync(&self, now: Instant) -> Duration {
        let (latest, usual) = (self.syncs.latest(), self.syncs.median());
        match self.is_electing || now.since(self.last_sample_at) < 2 * latest {
            true => latest.max(usual),
            false => usual,
        }
    }

    /// When the oldest write began that is not synced yet.
    pub fn oldest_write(&self) -> Option<Instant> {
        self.writes.front().copied()
    }

    pub(super) fn is_writing(&self) -> bool {
        !self.writes.is_empty()
    }

    pub(super) fn on_write_began(&mut self, now: Instant) {
        self.writes.push_back(now);
    }

    pub(super) fn on_write_synced(&mut self, now: Instant, began: Instant) {
        if let Some(at) = self.writes.iter().position(|it| *it == began) {
            self.writes.remove(at);
        }
        // Writes that waited for the same sync are one measurement.
        if began >= self.last_sample_at {
            self.syncs.push(now.since(began));
            self.last_sample_at = now;
        }
    }

    pub(super) fn on_vote(&mut self) {
        self.is_electing = true;
    }

    pub(super) fn on_round_trip(&mut self, follower: NodeId, round_trip: Duration) {
        let peer = self.peers.entry(follower).or_default();
        peer.round_trips.push(round_trip);
    }

    pub(super) fn on_follower_sync(&mut self, follower: NodeId, sync: Duration) {
        self.peers.entry(follower).or_default().sync = sync.min(SAMPLE_MAX);
    }

    pub(super) fn on_leader_report(&mut self, leader: NodeId, delays: PeerDelays) {
        let peer = Peer {
            round_trips: Samples([delays.round_trip.min(SAMPLE_MAX); 5]),
            sync: delays.sync.min(SAMPLE_MAX),
        };
        self.peers.retain(|id, _| *id == leader);
        self.peers.insert(leader, peer);
        self.is_electing = false;
    }

    pub(super) fn set_followers(&mut self, followers: Option<BTreeSet<NodeId>>) {
        self.is_electing &= followers.is_none();
        self.followers = followers;
    }
}
