//! The active controller: the core decides requests, the quorum commits the records, and replies
//! are sent once these are applied. Heartbeats bypass this queue.

mod chunk;
mod events;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_controller_core::{BeatOutcome, BeatState, Contact, ControllerCore, Reply, Request};
use ottla_metadata::{BrokerRegistration, MetadataImage};
use ottla_model::error::ApiError;
use ottla_model::latency::Measurement;
use ottla_model::limits::CONTROLLER_QUEUE_MAX;
use ottla_model::{BrokerEpoch, ErrorCode, Instant, MetadataOffset, NodeId};
use ottla_shell::Clock;
use parking_lot::Mutex;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::metrics::Measures;
use crate::quorum::QuorumStatus;

pub use worker::Worker;

/// A reply, and the metadata offset from which it holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decided {
    pub reply: Reply,
    pub offset: MetadataOffset,
}

/// A request that waits for its decision.
struct Ask {
    request: Request,
    answer: oneshot::Sender<Result<Decided, ApiError>>,
}

/// The latest heartbeat of each broker. It is stored before the core is locked, so that a broker
/// never looks silent because a decision holds the lock.
type Beats = BTreeMap<NodeId, (BrokerEpoch, Instant, BeatState)>;

/// What the worker and the handlers share.
struct Shared {
    core: Mutex<ControllerCore>,
    beats: Mutex<Beats>,
    clock: Clock,
    measures: Arc<Measures>,
    /// Wakes the worker when its next deadline may have changed.
    poke: Notify,
}

/// The handle to the active controller's decisions. Clones refer to the same queue.
#[derive(Clone)]
pub struct Decisions {
    shared: Arc<Shared>,
    asks: mpsc::Sender<Ask>,
    status: watch::Receiver<QuorumStatus>,
}

impl Decisions {
    fn new(
        core: ControllerCore,
        clock: Clock,
        measures: Arc<Measures>,
        status: watch::Receiver<QuorumStatus>,
    ) -> (Decisions, Arc<Shared>, mpsc::Receiver<Ask>) {
        let shared = Arc::new(Shared {
            core: Mutex::new(core),
            beats: Mutex::default(),
            clock,
            measures,
            poke: Notify::new(),
        });
        let (asks, receiver) = mpsc::channel(CONTROLLER_QUEUE_MAX);
        let decisions = Decisions {
            shared: Arc::clone(&shared),
            asks,
            status,
        };
        (decisions, shared, receiver)
    }

    /// Has a request decided, and waits until its records are applied here.
    ///
    /// # Errors
    /// The core's refusal; `NotController` if another controller is active;
    /// `NoControllerQuorum` if none is, or no majority answered in time.
    pub async fn ask(&self, request: Request, timeout: Duration) -> Result<Decided, ApiError> {
        let status = *self.status.borrow();
        if !status.is_leader {
            return Err(not_active(status));
        }
        let (answer, decided) = oneshot::channel();
        let queued = self.asks.try_send(Ask { request, answer });
        queued.map_err(|error| not_queued(&error))?;
        match tokio::time::timeout(timeout, decided).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(no_quorum(
                "this controller lost its active role before the change was committed; the change may still take effect",
            )),
            Err(_) => Err(no_quorum(&format!(
                "no majority of controllers acknowledged the change within {timeout:?}; it may still take effect"
            ))),
        }
    }

    /// A broker beat.
    pub fn on_beat(&self, broker: NodeId, epoch: BrokerEpoch, beat: BeatState) -> BeatOutcome {
        let now = self.shared.clock.now();
        self.shared.beats.lock().insert(broker, (epoch, now, beat));
        self.shared.core.lock().on_beat(now, broker, epoch, beat)
    }

    /// A control stream of a registered broker opened.
    pub fn on_connected(&self, broker: NodeId, epoch: BrokerEpoch) {
        let now = self.shared.clock.now();
        self.shared.core.lock().on_connected(now, broker, epoch);
        self.shared.poke.notify_one();
    }

    /// A control stream of a registered broker closed.
    pub fn on_disconnected(&self, broker: NodeId, epoch: BrokerEpoch) {
        let now = self.shared.clock.now();
        self.shared.core.lock().on_disconnected(now, broker, epoch);
        self.shared.poke.notify_one();
    }

    /// Unfenced brokers that have not connected since this controller became active.
    pub fn unseen_brokers(&self) -> Vec<BrokerRegistration> {
        self.shared.core.lock().unseen_brokers()
    }

    /// Whether a broker's session under this epoch lasts: it is unfenced and its time is not up.
    pub fn is_in_session(&self, broker: NodeId, epoch: BrokerEpoch) -> bool {
        let now = self.shared.clock.now();
        self.shared.core.lock().is_in_session(now, broker, epoch)
    }

    /// The time by the clock of the decisions.
    pub fn now(&self) -> Instant {
        self.shared.clock.now()
    }

    /// Whether the other controllers should be asked which brokers reach them.
    pub fn should_ask_others(&self) -> bool {
        let now = self.shared.clock.now();
        self.shared.core.lock().should_ask_others(now)
    }

    /// Stores the response of another controller, which was asked at `asked_at`.
    pub fn on_contacts(&self, asked_at: Instant, controller: NodeId, contacts: &[Contact]) {
        let mut core = self.shared.core.lock();
        core.on_contacts(asked_at, controller, contacts);
        drop(core);
        self.shared.poke.notify_one();
    }

    /// A registered node reports its latencies.
    pub fn on_latency(&self, node: NodeId, report: Vec<Measurement>) {
        let now = self.shared.clock.now();
        if self.shared.core.lock().on_latency(now, node, report) {
            self.shared.poke.notify_one();
        }
    }

    /// The degraded nodes of this image, and the slow nodes that cannot step aside, with reasons.
    pub fn degraded_nodes(&self, image: &MetadataImage) -> BTreeMap<NodeId, String> {
        let now = self.shared.clock.now();
        self.shared.core.lock().degraded_nodes(now, image)
    }

    /// The current leader, and changes.
    pub fn status(&self) -> watch::Receiver<QuorumStatus> {
        self.status.clone()
    }
}

/// The error of a controller that is not active.
pub fn not_active(status: QuorumStatus) -> ApiError {
    match status.leader {
        Some(leader) if !status.is_leader => {
            let message = format!("this controller is not active; controller {leader} is");
            ApiError::new(ErrorCode::NotController, message)
        }
        _ => no_quorum("no controller is active: no majority of controllers responds"),
    }
}

fn not_queued(error: &TrySendError<Ask>) -> ApiError {
    match error {
        TrySendError::Full(_) => ApiError::new(
            ErrorCode::ThrottlingQuotaExceeded,
            format!(
                "the active controller's queue is full ({CONTROLLER_QUEUE_MAX} requests); try \
                 again later"
            ),
        ),
        TrySendError::Closed(_) => {
            ApiError::new(ErrorCode::NotController, "this controller is stopping")
        }
    }
}

fn no_quorum(message: &str) -> ApiError {
    ApiError::new(ErrorCode::NoControllerQuorum, message)
}

#[cfg(test)]
mod tests {
    use ottla_controller_core::ControllerConfig;
    use ottla_metadata::QuorumChanged;
    use ottla_shell::metrics::Metrics;

    use super::*;

    /// The caller then asks another controller.
    #[tokio::test]
    async fn a_stopping_controller_is_not_active() {
        let (_sender, status) = watch::channel(QuorumStatus {
            is_leader: true,
            ..QuorumStatus::default()
        });
        let core = ControllerCore::new(ControllerConfig::default());
        let measures = Arc::new(Measures::new(&Metrics::new()));
        let (decisions, _, asks) = Decisions::new(core, Clock::start(), measures, status);
        drop(asks);
        let request = Request::ChangeQuorum(QuorumChanged {
            controller: NodeId(2),
            endpoint: None,
        });
        let refused = decisions.ask(request, Duration::from_secs(1)).await;
        assert_eq!(refused.unwrap_err().code, ErrorCode::NotController);
    }
}
