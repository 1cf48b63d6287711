//! The Raft quorum of the controllers: proposals, leadership and snapshots. The only module that
//! uses openraft. It replays entries, and does not interpret them otherwise.

mod address_book;
mod admission;
#[cfg(test)]
mod crash_matrix;
mod elections;
mod founding;
mod frame;
mod guard;
mod hand_over;
mod last_leader;
mod leader_watch;
mod lent_stream;
mod log_cache;
mod log_store;
mod log_writer;
mod member;
mod network;
mod open;
mod service;
mod snapshot_file;
mod snapshots;
mod state_machine;
mod status;
mod types;
mod view;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{
    ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError,
};
use ottla_controller_core::quorum;
use ottla_controller_core::raft::RaftTimeouts;
use ottla_metadata::{Endpoint, Predecessor};
use ottla_model::NodeId;
use ottla_proto::v1;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Status;

pub use guard::{Guard, OnFatal};
use member::Member;
pub use open::QuorumParts;
pub use service::RaftHandler;
pub use types::Applied;
use types::{EntryData, TypeConfig, node_id};
pub use view::{MemberView, QuorumView};

/// How often a new leader checks whether all voters have answered it.
const CONTACT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The leader and the membership, as this node knows them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QuorumStatus {
    pub leader: Option<NodeId>,
    pub term: u64,
    /// Whether this node leads, and a majority has followed it lately.
    pub is_leader: bool,
    /// When `is_leader` became true in this term.
    pub leader_since: Option<Instant>,
    /// Whether the quorum has been founded, as far as this node knows.
    pub has_members: bool,
    /// One more than the index in the log of the membership that this node goes by; 0 before
    /// founding.
    pub membership: u64,
}

/// Why an entry was not committed, or may not have been.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// It was not appended: this node does not lead.
    #[error("this controller does not lead the quorum")]
    NotLeader { leader: Option<NodeId> },
    /// It was not appended: this node hands over, and never leads again in this term.
    #[error("this controller is handing over the active role")]
    HandingOver { to: Option<NodeId> },
    /// It was not appended: no majority has answered for longer than the lease.
    #[error("no majority of controllers responds")]
    NoQuorum,
    /// The entry was appended, but leadership was lost. The entry may still be committed.
    #[error("leadership was lost before the entry was committed")]
    Unknown,
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// The consensus as this node takes part in it.
pub struct Quorum {
    member: Member,
    handler: RaftHandler,
    tasks: Mutex<JoinSet<()>>,
}

impl Quorum {
    /// Proposes an entry and waits until it is committed and applied here.
    ///
    /// # Errors
    /// See [`ProposeError`]; only [`ProposeError::Unknown`] and [`ProposeError::Stopped`] leave
    /// open whether the entry takes effect.
    pub async fn propose(&self, entry: Bytes) -> Result<Applied, ProposeError> {
        if self.member.holds_lease() == Some(false) {
            return Err(ProposeError::NoQuorum);
        }
        let written = self.member.raft.client_write(EntryData(entry)).await;
        let error = match written {
            Ok(response) => return Ok(response.data),
            Err(error) => error,
        };
        Err(match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => refused(&forward),
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => ProposeError::Unknown,
            RaftError::APIError(other) => ProposeError::Stopped(other.to_string()),
            RaftError::Fatal(fatal) => ProposeError::Stopped(fatal.to_string()),
        })
    }

    /// How long a member may be silent until it counts as down.
    pub fn contact_timeout(&self, member: NodeId) -> Duration {
        (self.member.elections).timeouts(|it, now| it.contact_timeout(now, member))
    }

    /// Asks another controller for its identity.
    pub async fn greet(&self, to: NodeId, ttl: Duration) -> Result<v1::GreetResponse, Status> {
        self.member.peers.greet(to, ttl).await
    }

    /// Whether this node has applied everything that the current leader is known to have committed.
    pub fn has_applied_all_commits(&self) -> bool {
        let metrics = self.member.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.cluster_committed.is_some_and(|committed| {
            committed.leader_id.term == metrics.current_term
                && metrics.last_applied >= Some(committed)
        })
    }

    /// Asks whichever controller answers at an endpoint for its identity.
    pub async fn greet_at(
        &self,
        to: NodeId,
        endpoint: &Endpoint,
        ttl: Duration,
    ) -> Result<v1::GreetResponse, Status> {
        self.member.peers.greet_at(to, endpoint, ttl).await
    }

    /// Asks a majority whether this node leads still.
    ///
    /// # Errors
    /// [`ProposeError`] if it does not, or no majority answers.
    pub async fn confirm(&self) -> Result<(), ProposeError> {
        let confirming = self.member.raft.ensure_linearizable(ReadPolicy::ReadIndex);
        let confirmed = tokio::time::timeout(self.member.elections.lease(), confirming).await;
        let confirmed = confirmed.map_err(|_| ProposeError::NoQuorum)?;
        let Err(error) = confirmed else {
            return Ok(());
        };
        Err(match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
                refused(&forward)
            }
            RaftError::APIError(_) => ProposeError::NoQuorum,
            RaftError::Fatal(fatal) => ProposeError::Stopped(fatal.to_string()),
        })
    }

    /// The current leader, and changes.
    pub fn status(&self) -> watch::Receiver<QuorumStatus> {
        self.member.status.clone()
    }

    /// The service that peers call.
    pub fn handler(&self) -> RaftHandler {
        self.handler.clone()
    }

    /// The last other leader that this node heard.
    pub fn predecessor(&self) -> Option<Predecessor> {
        self.handler.last_leader().predecessor()
    }

    pub fn guard(&self) -> &Arc<Guard> {
        &self.member.guard
    }

    /// The quorum as this node sees it.
    pub fn view(&self) -> QuorumView {
        view::view(
            &self.member.raft,
            &self.member.peers,
            self.member.store.last_log_id(),
            self.member.elections.lease(),
        )
    }

    /// The members of the quorum. A voter that has not answered a new leader yet counts as down.
    pub fn members_now(&self) -> Vec<quorum::Member> {
        let me = self.guard().identity().node_id;
        self.view().members(me, |id| self.contact_timeout(id))
    }

    /// The members of the quorum. A new leader first gives every voter the time to answer it, so
    /// that one that is only slower than the majority does not count as down.
    pub async fn members(&self) -> Vec<quorum::Member> {
        let elections = &self.member.elections;
        loop {
            let since = self.member.status.borrow().leader_since;
            let timeout = elections.timeouts(RaftTimeouts::step_down_timeout);
            let is_new = since.is_some_and(|since| since.elapsed() < timeout);
            let members = self.members_now();
            if !is_new || members.iter().all(|it| it.is_heard || !it.is_voter) {
                return members;
            }
            tokio::time::sleep(CONTACT_POLL_INTERVAL).await;
        }
    }

    /// Tells which write the Raft log waits for longest, and does not keep the log open.
    pub fn oldest_write(&self) -> impl Fn() -> Option<u64> + Send + Sync + use<> {
        let elections = self.member.elections.clone();
        move || {
            elections
                .timeouts(|it, _| it.oldest_write())
                .map(|began| began.0)
        }
    }

    /// Where a controller is reached.
    pub fn endpoint(&self, id: NodeId) -> Option<Endpoint> {
        self.member.peers.endpoint(id)
    }

    /// Hands leadership to another voter, if this node leads.
    pub async fn hand_over(&self, chosen: Option<NodeId>) {
        self.member.hand_over(chosen).await;
    }

    /// Stops taking part.
    pub async fn shutdown(&self) {
        self.tasks.lock().abort_all();
        if let Err(error) = self.member.raft.shutdown().await {
            tracing::warn!(%error, "Raft did not shut down cleanly");
        }
    }
}

fn refused(forward: &ForwardToLeader<TypeConfig>) -> ProposeError {
    match forward.reason {
        ForwardReason::LeaseExpired => ProposeError::NoQuorum,
        ForwardReason::LeadershipTransfer => ProposeError::HandingOver {
            to: forward.leader_id.map(node_id),
        },
        ForwardReason::NotLeader => ProposeError::NotLeader {
            leader: forward.leader_id.map(node_id),
        },
    }
}

#[cfg(test)]
mod tests;
