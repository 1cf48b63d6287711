//! The active controller hands over to another.

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use ottla_controller_core::raft::RaftTimeouts;
use ottla_model::NodeId;
use tokio::time::timeout;

use super::QuorumStatus;
use super::member::Member;
use super::types::{node_id, raft_id};
use crate::connection::is_refused;

/// How long it may take to see whether another controller's port is closed.
const LOOK_TIMEOUT: Duration = Duration::from_millis(150);
/// How often each voter is asked to take over.
const ATTEMPTS: usize = 2;

impl Member {
    /// Hands leadership to another voter, if this node leads. If that voter starts no election,
    /// the next is asked: a leader that has begun to hand over never decides again in its term. The
    /// successor must be able to reach this node, which learns from it that it leads.
    pub async fn hand_over(&self, chosen: Option<NodeId>) {
        let (mut status, began) = (self.status.clone(), *self.status.borrow());
        if !began.is_leader {
            return;
        }
        let successors = self.successors(chosen).await;
        if successors.is_empty() {
            tracing::info!("no other controller can be reached to take over the active role");
            return;
        }
        // A controller whose disk hangs learns of its successor, but stays in its own term.
        let me = self.guard.identity().node_id;
        let has_successor = |it: &QuorumStatus| it.leader.is_some_and(|leader| leader != me);
        for to in successors.repeat(ATTEMPTS) {
            tracing::info!(%to, "handing over the active role");
            let trigger = self.raft.trigger();
            if trigger.transfer_leader(raft_id(to)).await.is_err() {
                return;
            }
            let is_electing = status.wait_for(|it| it.term != began.term || has_successor(it));
            let limit = self.elections.timeouts(RaftTimeouts::vote_timeout);
            if timeout(limit, is_electing).await.is_ok() {
                break;
            }
        }
        let moved = status.wait_for(has_successor);
        let moved = timeout(self.elections.lease() * 2, moved).await;
        match moved.map(|status| status.map(|status| status.leader)) {
            Ok(Ok(Some(leader))) => tracing::info!(%leader, "another controller is active"),
            // The others elect one.
            _ => tracing::info!(
                "no other controller became active in time; the controllers hold an election"
            ),
        }
    }

    /// The voters that may take over: `chosen`, then those that responded lately, by the length of
    /// their logs. None if `chosen` cannot take over.
    async fn successors(&self, chosen: Option<NodeId>) -> Vec<NodeId> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let (voters, lease) = (self.peers.voters(), self.elections.lease());
        let responds = |id: &u64| {
            let heard = metrics.heartbeat.as_ref().and_then(|all| *all.get(id)?);
            heard.is_some_and(|at| at.elapsed() < lease)
        };
        let others = metrics.replication.iter().flatten();
        let mut others: Vec<_> = others
            .map(|(id, at)| (chosen == Some(node_id(*id)), responds(id), at, node_id(*id)))
            .filter(|(.., id)| voters.contains(id) && !self.peers.is_removed(*id))
            .collect();
        others.sort_unstable();
        let reachable = others.into_iter().rev().map(async |(.., id)| {
            // A controller that is shutting down too may no longer respond.
            let endpoint = self.peers.endpoint(id)?;
            (!is_refused(&endpoint, LOOK_TIMEOUT).await).then_some(id)
        });
        let reachable = futures::future::join_all(reachable).await;
        let reachable: Vec<_> = reachable.into_iter().flatten().collect();
        match chosen {
            Some(chosen) if !reachable.contains(&chosen) => Vec::new(),
            _ => reachable,
        }
    }
}
