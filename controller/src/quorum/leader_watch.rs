//! Detects that the leader's process ended, so that the election need not wait for its lease.
//!
//! Each follower keeps a connection to the leader. When it closes and the leader's port refuses a
//! new one, the election timer is told (ADR 0008).

use std::sync::Arc;
use std::time::Duration;

use ottla_controller_core::raft::Input;
use ottla_metadata::Endpoint;
use ottla_model::{Backoff, NodeId};
use ottla_proto::v1;
use ottla_proto::v1::raft_service_client::RaftServiceClient;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::QuorumStatus;
use super::member::Member;
use super::network::GREET_TIMEOUT;
use crate::connection::{CONNECT_TIMEOUT, channel, is_refused};

/// The pause between two probes of an unreachable leader.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// The pauses after the connection has closed. An exiting process may close its connections before
/// its listener, so the first probe can still reach the port.
const RECONNECT: Backoff = Backoff::new(Duration::from_millis(5), PROBE_INTERVAL);

impl Member {
    /// Watches the process of each leader, until Raft stops.
    pub async fn watch_leaders(self) {
        let (me, mut status) = (self.guard.identity().node_id, self.status.clone());
        loop {
            let QuorumStatus { leader, term, .. } = *status.borrow_and_update();
            let watching = async {
                match leader.filter(|leader| *leader != me) {
                    Some(leader) => self.watch_leader(leader, term).await,
                    None => std::future::pending().await,
                }
            };
            let has_changed = |now: &QuorumStatus| (now.leader, now.term) != (leader, term);
            tokio::select! {
                () = watching => {}
                changed = status.wait_for(has_changed) => if changed.is_err() {
                    return;
                },
            }
        }
    }

    /// Whether the leader's port refuses connections. The election timer learns the result.
    pub async fn probe_leader(&self, leader: NodeId, term: u64) -> bool {
        let Some(endpoint) = self.peers.endpoint(leader) else {
            return false;
        };
        let is_refused = is_refused(&endpoint, CONNECT_TIMEOUT).await;
        self.elections.note(Input::LeaderProbed {
            leader,
            term,
            is_refused,
        });
        is_refused
    }

    async fn watch_leader(&self, leader: NodeId, term: u64) {
        let mut reconnect = RECONNECT;
        loop {
            if let Some(endpoint) = self.peers.endpoint(leader)
                && self.stay_connected(leader, &endpoint).await
            {
                reconnect.on_success();
            }
            if self.probe_leader(leader, term).await {
                tracing::info!(%leader, "the active controller's process ended");
                while self.probe_leader(leader, term).await {
                    sleep(PROBE_INTERVAL).await;
                }
            }
            sleep(reconnect.on_failure()).await;
        }
    }

    /// Returns when the connection to the leader is gone, with `false` if the leader never
    /// responded.
    async fn stay_connected(&self, leader: NodeId, endpoint: &Endpoint) -> bool {
        let closed = Arc::new(Notify::new());
        let channel = channel(leader, endpoint, self.peers.dialer(), Arc::clone(&closed));
        let mut client = RaftServiceClient::new(channel);
        let message = v1::GreetRequest {
            envelope: Some(self.guard.envelope(leader)),
        };
        let greeted = tokio::time::timeout(GREET_TIMEOUT, client.greet(message)).await;
        let is_connected = matches!(greeted, Ok(Ok(_)));
        if is_connected {
            closed.notified().await;
        }
        is_connected
    }
}
