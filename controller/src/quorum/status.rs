//! Follows the Raft metrics: publishes the leader and the membership, and reports when Raft stops.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::{RaftMetrics, ServerState};
use ottla_controller_core::raft::{Input, RaftState, RaftTimeouts};
use ottla_metadata::Endpoint;
use tokio::sync::watch;
use tokio::time::Instant;

use super::QuorumStatus;
use super::address_book::Listed;
use super::elections::Elections;
use super::guard::{Guard, Registered};
use super::last_leader::LastLeader;
use super::network::Peers;
use super::types::{Raft, TypeConfig, node_id};
use crate::error::FatalError;
use crate::feed::Feed;

/// The interval at which the status is checked without a change of the metrics. It is longer than
/// the usual time between heartbeats, which change them.
const INTERVAL: Duration = Duration::from_millis(150);

/// Keeps the status up to date.
pub struct StatusFollower {
    raft: Raft,
    guard: Arc<Guard>,
    peers: Peers,
    feed: Arc<Feed>,
    elections: Elections,
    pub(super) last_leader: LastLeader,
    sender: watch::Sender<QuorumStatus>,
}

impl StatusFollower {
    /// The follower, with the status as it is before the consensus runs.
    pub fn new(
        raft: &Raft,
        guard: Arc<Guard>,
        peers: Peers,
        feed: Arc<Feed>,
        elections: &Elections,
    ) -> (StatusFollower, watch::Receiver<QuorumStatus>) {
        let (sender, status) = watch::channel(QuorumStatus::default());
        let follower = StatusFollower {
            raft: raft.clone(),
            guard,
            peers,
            feed,
            elections: elections.clone(),
            last_leader: LastLeader::default(),
            sender,
        };
        follower.note();
        (follower, status)
    }

    /// Runs until the consensus is gone.
    pub async fn run(self) {
        let mut metrics = self.raft.metrics();
        loop {
            self.note();
            let changed = tokio::time::timeout(INTERVAL, metrics.changed()).await;
            if matches!(changed, Ok(Err(_))) {
                self.note();
                return;
            }
        }
    }

    fn note(&self) {
        let metrics = self.raft.metrics().borrow_watched().clone();
        match &metrics.running_state {
            Ok(()) | Err(Fatal::Stopped) => {}
            Err(error) => self.guard.fatal(FatalError::Consensus(error.to_string())),
        }
        let members = metrics.membership_config.nodes();
        let directories: BTreeMap<_, _> = members
            .map(|(id, node)| (node_id(*id), node.directory_id()))
            .collect();
        let written_at = metrics.membership_config.log_id().as_ref();
        let membership = written_at.map_or(0, |log_id| log_id.index + 1);
        // Brokers must not stay with a leader that has lost its majority: another may have been
        // elected.
        let timeout = self.elections.timeouts(RaftTimeouts::step_down_timeout);
        let is_followed = is_followed(&metrics, timeout);
        // Raft shows a later term only once the vote is synced, and this node's disk may hang.
        let successor = self.last_leader.after(metrics.current_term);
        let successor = successor.filter(|_| metrics.state == ServerState::Leader);
        let leads = metrics.state == ServerState::Leader && successor.is_none();
        let is_running = metrics.running_state.is_ok();
        let leader = successor.or(metrics.current_leader.map(node_id));
        let is_leader = is_running && leads && is_followed;
        let before = *self.sender.borrow();
        let since = before.leader_since;
        let since = since.filter(|_| before.term == metrics.current_term);
        let status = QuorumStatus {
            leader: leader.filter(|_| is_running && (!leads || is_followed)),
            term: metrics.current_term,
            is_leader,
            leader_since: is_leader.then(|| since.unwrap_or_else(Instant::now)),
            has_members: !directories.is_empty(),
            membership,
        };
        let members = metrics.membership_config.nodes();
        let members =
            members.map(|(id, it)| (node_id(*id), Endpoint::new(it.host.clone(), it.port)));
        let voters = metrics.membership_config.voter_ids().map(node_id);
        let image = self.feed.current().image;
        self.peers
            .follow(Listed::new(members.collect(), voters.collect(), &image));
        self.guard.set_registered(Registered {
            at: membership,
            is_committed: metrics.membership_config == metrics.committed_membership_config,
            directories,
        });
        self.elections.note(Input::State(self.raft_state(&metrics)));
        self.sender
            .send_if_modified(|current| std::mem::replace(current, status) != status);
    }

    fn raft_state(&self, metrics: &RaftMetrics<TypeConfig>) -> RaftState {
        let (latest, committed) = (
            &metrics.membership_config,
            &metrics.committed_membership_config,
        );
        // Until its removal is committed, a voter may have the only log that can win.
        let mut voters = latest.voter_ids().chain(committed.voter_ids());
        let sets = latest.membership().get_joint_config().iter();
        RaftState {
            term: metrics.current_term,
            is_leader: metrics.state == ServerState::Leader,
            may_stand: voters.any(|id| id == metrics.id) && !self.guard.is_barred(),
            voters: (sets.map(|it| it.iter().copied().map(node_id).collect())).collect(),
        }
    }
}

/// Whether a majority has answered a leader within this time.
pub(super) fn is_followed(metrics: &RaftMetrics<TypeConfig>, within: Duration) -> bool {
    // A single voter is a majority by itself.
    let is_alone = metrics.membership_config.voter_ids().count() == 1;
    let acknowledged = metrics.last_quorum_acked;
    is_alone || acknowledged.is_some_and(|at| at.elapsed() < within)
}
