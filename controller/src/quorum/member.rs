//! The state of this node's Raft member that tasks and services share.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::RaftError;
use tokio::sync::watch;

use super::QuorumStatus;
use super::elections::Elections;
use super::guard::Guard;
use super::log_store::LogStore;
use super::network::Peers;
use super::status::is_followed;
use super::types::{LogId, Raft, TypeConfig, Vote, VoteRequest, VoteResponse};

/// Handles of the member. Clones refer to the same member.
#[derive(Clone)]
pub struct Member {
    pub raft: Raft,
    pub store: LogStore,
    pub peers: Peers,
    pub guard: Arc<Guard>,
    pub elections: Elections,
    pub bootstrap: Arc<ottla_controller_core::bootstrap::Bootstrap>,
    pub status: watch::Receiver<QuorumStatus>,
}

impl Member {
    /// Whether a majority has responded within the lease. `None` if this node does not lead.
    pub fn holds_lease(&self) -> Option<bool> {
        let (lease, metrics) = (self.elections.lease(), self.raft.metrics());
        let metrics = metrics.borrow_watched();
        let leads = metrics.state.is_leader();
        leads.then(|| is_followed(&metrics, lease))
    }

    /// Decides a vote by term and log alone. The lease was checked at the pre-vote, and openraft's
    /// own lease is far longer.
    pub async fn vote(
        &self,
        vote: Vote,
        last_log_id: Option<LogId>,
    ) -> Result<VoteResponse, RaftError<TypeConfig>> {
        // openraft skips its lease for a transfer that its current leader asked for. The metrics
        // may still show an earlier vote.
        let current = self.raft.with_raft_state(|state| *state.vote_ref()).await?;
        let request = VoteRequest {
            vote,
            last_log_id,
            leadership_transfer_from: Some(current),
        };
        self.raft.vote(request).await
    }
}
