//! Distinguishes a dead broker from a lost connection. When a control stream closes, the controller
//! probes the broker's internal port. If the connection is refused or another process responds, the
//! broker is fenced at once. If there is no response, the session timeout decides.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use ottla_controller_core::Request;
use ottla_metadata::{BrokerRegistration, Cause, Endpoint};
use ottla_model::{BrokerEpoch, IncarnationId, NodeId};
use ottla_proto::v1;
use ottla_proto::v1::replica_service_client::ReplicaServiceClient;
use ottla_shell::Dialer;

use crate::active::Decisions;
use crate::connection::{channel, is_refused};
use crate::quorum::QuorumStatus;

/// The pauses before the probes. A process that ends closes its sockets one by one, so one probe is
/// not enough.
const LOOKS: [Duration; 3] = [
    Duration::ZERO,
    Duration::from_millis(30),
    Duration::from_millis(150),
];
/// The timeout for fencing. After that, the session timeout decides.
const FENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval and number of probes of brokers that do not connect to a new active controller.
/// After that, the session timeout decides.
const UNSEEN_PAUSE: Duration = Duration::from_millis(100);
const UNSEEN_LOOKS: usize = 20;

/// A broker whose control stream closed.
#[derive(Debug, Clone)]
pub struct Suspect {
    pub broker: NodeId,
    pub epoch: BrokerEpoch,
    pub incarnation: IncarnationId,
    pub internal_endpoint: Endpoint,
}

/// How brokers are probed.
#[derive(Debug, Clone)]
pub struct Prober {
    pub dialer: Dialer,
    pub timeout: Duration,
}

/// What a probe found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Found {
    Gone,
    Alive,
    Unknown,
}

/// The dead brokers that were already logged.
#[derive(Debug, Default)]
struct Told(BTreeSet<(NodeId, BrokerEpoch)>);

impl Told {
    fn is_news(&mut self, suspect: &Suspect) -> bool {
        self.0.insert((suspect.broker, suspect.epoch))
    }
}

/// Probes a broker whose stream closed, and fences it if its process ended.
pub async fn look_after(decisions: Decisions, suspect: Suspect, prober: Prober) {
    for pause in LOOKS {
        tokio::time::sleep(pause).await;
        if prober.finds_gone(&suspect).await {
            fence(&decisions, &suspect, true).await;
            return;
        }
    }
    // The broker may have been fenced, or have registered again, during the probes.
    if decisions.is_in_session(suspect.broker, suspect.epoch) {
        tracing::info!(
            "the control stream of broker {} closed, but its process was not found gone: the \
             session timeout decides",
            suspect.broker
        );
    }
}

/// Each time this controller becomes active, probes the brokers that do not connect to it. They may
/// have died while no controller was active, so no stream of theirs closes here.
pub async fn look_after_unseen(decisions: Decisions, prober: Prober) {
    let mut status = decisions.status();
    loop {
        // An error means that the consensus is gone.
        let Ok(term) = status
            .wait_for(|now| now.is_leader)
            .await
            .map(|now| now.term)
        else {
            return;
        };
        let is_over = |now: &QuorumStatus| !now.is_leader || now.term != term;
        let mut told = Told::default();
        for _ in 0..UNSEEN_LOOKS {
            tokio::time::sleep(UNSEEN_PAUSE).await;
            if is_over(&status.borrow()) {
                break;
            }
            look_at_unseen(&decisions, &prober, &mut told).await;
        }
        if status.wait_for(is_over).await.is_err() {
            return;
        }
    }
}

/// Probes every broker that has not connected.
async fn look_at_unseen(decisions: &Decisions, prober: &Prober, told: &mut Told) {
    let unseen = decisions.unseen_brokers().into_iter().map(|broker| {
        let suspect = Suspect {
            broker: broker.broker,
            epoch: broker.epoch,
            incarnation: broker.incarnation,
            internal_endpoint: broker.internal_endpoint,
        };
        async move { prober.finds_gone(&suspect).await.then_some(suspect) }
    });
    let gone = join_all(unseen).await.into_iter().flatten();
    let fencing = gone.map(|suspect| {
        let is_news = told.is_news(&suspect);
        async move { fence(decisions, &suspect, is_news).await }
    });
    join_all(fencing).await;
}

/// Fences a broker whose process ended.
async fn fence(decisions: &Decisions, suspect: &Suspect, is_news: bool) {
    let request = Request::Fence {
        broker: suspect.broker,
        broker_epoch: suspect.epoch,
        cause: Cause::ConnectionClosed,
    };
    match decisions.ask(request, FENCE_TIMEOUT).await {
        Err(error) if is_news => {
            tracing::info!(broker = %suspect.broker, %error, "could not fence a broker whose process ended");
        }
        _ => {}
    }
}

impl Prober {
    /// Whether the broker's process has certainly ended.
    async fn finds_gone(&self, suspect: &Suspect) -> bool {
        self.probe(suspect).await == Found::Gone
    }

    /// Whether the process of this registration answers.
    pub async fn finds_alive(&self, broker: &BrokerRegistration) -> bool {
        let suspect = Suspect {
            broker: broker.broker,
            epoch: broker.epoch,
            incarnation: broker.incarnation,
            internal_endpoint: broker.internal_endpoint.clone(),
        };
        self.probe(&suspect).await == Found::Alive
    }

    async fn probe(&self, suspect: &Suspect) -> Found {
        let endpoint = &suspect.internal_endpoint;
        if is_refused(endpoint, self.timeout).await {
            return Found::Gone;
        }
        let channel = channel(suspect.broker, endpoint, &self.dialer, Arc::default());
        let mut client = ReplicaServiceClient::new(channel);
        let probed = tokio::time::timeout(self.timeout, client.probe(v1::ProbeRequest {})).await;
        let Ok(Ok(answer)) = probed else {
            return Found::Unknown;
        };
        match IncarnationId::from_slice(&answer.into_inner().incarnation_id) {
            Some(incarnation) if incarnation == suspect.incarnation => Found::Alive,
            _ => Found::Gone,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_stays_gone_is_told_of_once() {
        let suspect = |broker, epoch| Suspect {
            broker: NodeId(broker),
            epoch: BrokerEpoch(epoch),
            incarnation: IncarnationId::from_random(1),
            internal_endpoint: Endpoint::new("127.0.0.1", 1),
        };
        let mut told = Told::default();
        assert!(told.is_news(&suspect(1, 5)));
        assert!(!told.is_news(&suspect(1, 5)));
        assert!(told.is_news(&suspect(2, 5)));
        // Another run of it.
        assert!(told.is_news(&suspect(1, 8)));
    }
}
