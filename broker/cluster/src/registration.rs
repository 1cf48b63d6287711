//! The registration of this broker with the active controller: the control stream, the broker
//! epoch, heartbeats, and the request for a controlled shutdown.

mod outage;
pub mod refusal;
mod retry;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use ottla_broker_base::config::BrokerConfig;
use ottla_model::error::ApiError;
use ottla_model::{BrokerEpoch, DirectoryId, ErrorCode, MetadataOffset, NodeId};
use ottla_proto::v1;
use ottla_proto::v1::control_request::Message as Say;
use ottla_proto::v1::control_response::Message as Hear;
use ottla_shell::env;
use ottla_shell::tasks::Task;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::controllers::Controllers;
use crate::image::ImageStore;
use outage::{Outage, cause_of};
use refusal::Refused;
use retry::RegistrationRetry;

/// The timeout for opening a control stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for the registration on an open stream. It waits for the controllers' disks.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The longest time between two contacts with a controller that is not the active one.
const CONTACT_INTERVAL: Duration = Duration::from_secs(1);
/// The heartbeat interval while the broker waits to be unfenced or to shut down.
const EAGER_BEAT: Duration = Duration::from_millis(50);

/// How long a controller may lag behind this broker's metadata before their logs count as diverged.
/// A controller that is no longer active detects that much earlier.
const DIVERGED_AFTER: Duration = Duration::from_secs(10);

type Responses = Streaming<v1::ControlResponse>;

/// The state of the registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Standing {
    /// `None` until the first registration of this run.
    pub epoch: Option<BrokerEpoch>,
    pub connected: bool,
    pub fenced: bool,
    pub may_shut_down: bool,
}

/// The registration of this run of the broker.
pub struct Registration {
    config: BrokerConfig,
    previous_epoch: Option<BrokerEpoch>,
    standing: watch::Sender<Standing>,
    ready: AtomicBool,
    wants_shutdown: watch::Sender<bool>,
    /// The session timeout in milliseconds, from the last registration.
    session_timeout: AtomicU32,
}

/// How long a controller may be silent.
struct Patience {
    controller: NodeId,
    silence: Duration,
}

impl Patience {
    /// If the metadata watch names another active controller, the broker leaves a silent one early.
    fn is_over(&self, silent_for: Duration, image: &ImageStore) -> bool {
        let likely = image.likely_controller();
        let is_replaced = likely.is_some_and(|likely| likely != self.controller);
        silent_for > self.silence || is_replaced && silent_for > self.silence / 3
    }
}

enum Ended {
    /// The stream broke; the controller may be gone.
    Broken(Status),
    /// Another controller is active, if known which.
    NotActive(Option<NodeId>),
    /// The controller rejected the registration.
    Refused(ApiError),
    /// This broker has applied metadata that the controllers do not have.
    Diverged,
}

impl Ended {
    /// Why this controller does not serve the broker, for people.
    fn reason(&self) -> String {
        match self {
            Ended::Broken(status) => cause_of(status),
            Ended::NotActive(Some(active)) => format!("controller {active} is active instead"),
            Ended::NotActive(None) => "it knows no active controller".to_owned(),
            Ended::Refused(error) => error.to_string(),
            Ended::Diverged => "its metadata log has diverged from this broker's".to_owned(),
        }
    }
}

impl Registration {
    /// `previous_epoch` is the epoch of the last run, if it ended cleanly.
    pub fn new(config: BrokerConfig, previous_epoch: Option<BrokerEpoch>) -> Registration {
        let fenced = Standing {
            fenced: true,
            ..Standing::default()
        };
        Registration {
            config,
            previous_epoch,
            standing: watch::channel(fenced).0,
            ready: AtomicBool::new(false),
            wants_shutdown: watch::channel(false).0,
            session_timeout: AtomicU32::new(u32::MAX),
        }
    }

    pub fn node_id(&self) -> NodeId {
        self.config.node_id
    }

    pub fn directory(&self) -> DirectoryId {
        self.config.identity.directory_id
    }

    /// The epoch of the current registration.
    pub fn epoch(&self) -> Option<BrokerEpoch> {
        self.standing.borrow().epoch
    }

    /// Whether the controllers count this run of the broker as active, as far as it knows.
    pub fn is_active(&self) -> bool {
        let standing = self.standing.borrow();
        standing.epoch.is_some() && !standing.fenced
    }

    pub fn standing(&self) -> watch::Receiver<Standing> {
        self.standing.subscribe()
    }

    /// The broker has recovered and wants to serve.
    pub fn set_ready(&self) {
        self.ready.store(true, Ordering::Release);
    }

    /// Asks for a controlled shutdown and waits until it is granted, at most for `patience`.
    pub async fn leave(&self, patience: Duration) -> bool {
        self.wants_shutdown.send_replace(true);
        let mut standing = self.standing.subscribe();
        let granted = standing.wait_for(|standing| standing.may_shut_down);
        matches!(timeout(patience, granted).await, Ok(Ok(_)))
    }

    /// Maintains the control stream for the life of the broker. `refused` is called each time a
    /// controller rejects the registration.
    pub fn task(
        self: Arc<Self>,
        controllers: Arc<Controllers>,
        image: Arc<ImageStore>,
        refused: Refused,
    ) -> Task {
        Task::lasting("broker-registration", async move {
            let registered = self.stay_registered(&controllers, &image, &refused);
            tokio::join!(registered, self.report_contacts(&controllers, &image));
        })
    }

    async fn stay_registered(
        &self,
        controllers: &Controllers,
        image: &Arc<ImageStore>,
        refused: &Refused,
    ) {
        let mut outage = Outage::new(Instant::now());
        let mut retry = RegistrationRetry::new(image.watch_likely_controller(), None);
        loop {
            for id in controllers.in_order() {
                let ended = self.serve(id, controllers, image, &outage).await;
                let was_connected = self.standing.borrow().connected;
                // The active controller rejected the registration, which `refused` reports.
                if was_connected || matches!(ended, Ended::Refused(_)) {
                    outage = Outage::new(Instant::now());
                    retry = RegistrationRetry::new(image.watch_likely_controller(), Some(id));
                }
                self.standing
                    .send_modify(|standing| standing.connected = false);
                image.set_active_controller(None);
                let at = controllers.endpoint(id).map(|at| at.to_string());
                let reason = format!("at {}: {}", at.unwrap_or_default(), ended.reason());
                if let Some(line) = outage.note(Instant::now(), id, reason) {
                    tracing::warn!("{line}");
                }
                match ended {
                    Ended::NotActive(Some(active)) if active != id => {
                        image.set_likely_controller(Some(active));
                        break;
                    }
                    Ended::NotActive(_) => {}
                    Ended::Broken(status) => {
                        tracing::debug!(controller = %id, error = %status.message(), "the control stream ended");
                    }
                    Ended::Diverged => {
                        refused(&image.forget_history());
                        sleep(RETRY_PAUSE * 4).await;
                    }
                    Ended::Refused(error) => {
                        refused(&error);
                        sleep(RETRY_PAUSE * 4).await;
                    }
                }
            }
            retry.pause().await;
        }
    }

    /// Reports to the other controllers that this broker can reach them. The active controller asks
    /// them before it fences a broker that it does not hear.
    async fn report_contacts(&self, controllers: &Controllers, image: &ImageStore) {
        loop {
            let session = self.session_timeout.load(Ordering::Relaxed);
            let interval = Duration::from_millis(u64::from(session)) / 3;
            let interval = interval.min(CONTACT_INTERVAL);
            let next = Instant::now() + interval;
            let active = image.active_controller();
            let others = controllers.in_order().into_iter();
            let others = others.filter(|id| Some(*id) != active);
            let reports = others.map(|id| async move {
                if let Some(mut client) = controllers.client(id) {
                    let report = client.report_contact(self.contact());
                    // A report that fails is itself the information: the controller hears nothing.
                    drop(timeout(interval, report).await);
                }
            });
            join_all(reports).await;
            sleep_until(next).await;
        }
    }

    fn contact(&self) -> v1::ReportContactRequest {
        v1::ReportContactRequest {
            broker_id: self.config.node_id.0,
            incarnation_id: Bytes::copy_from_slice(self.config.incarnation.as_bytes()),
        }
    }

    /// One control stream with one controller, until it ends.
    async fn serve(
        &self,
        id: NodeId,
        controllers: &Controllers,
        image: &Arc<ImageStore>,
        outage: &Outage,
    ) -> Ended {
        let Some(mut client) = controllers.client(id) else {
            return Ended::NotActive(None);
        };
        let (sender, receiver) = mpsc::channel(16);
        let first = Say::Registration(self.message(image));
        // The channel is new and has room.
        let _ = sender.try_send(v1::ControlRequest {
            message: Some(first),
        });
        let opening = client.control(ReceiverStream::new(receiver));
        let (stream, answer) = match open(opening, id, image).await {
            Ok(opened) => opened,
            Err(status) => return Ended::Broken(status),
        };
        let registered = match answer.and_then(|answer| answer.message) {
            Some(Hear::Registered(registered)) => registered,
            Some(Hear::NotActive(other)) => return Ended::NotActive(other.active_id.map(NodeId)),
            Some(Hear::Refused(error)) => return self.refused(ApiError::from(&error)),
            _ => {
                return Ended::Broken(Status::internal(
                    "unexpected response type from the controller",
                ));
            }
        };
        let epoch = BrokerEpoch(registered.broker_epoch);
        if let Err(reason) = note(image, epoch).await {
            tracing::error!(broker_epoch = %epoch, reason, "cannot store the broker epoch, which is \
                required before serving; trying again");
            sleep(RETRY_PAUSE * 4).await;
            return Ended::Broken(Status::internal("cannot store the broker epoch"));
        }
        match outage.told(Instant::now()) {
            Some(lasted) => tracing::info!(controller = %id, broker_epoch = %epoch,
                "registered after {} s without an active controller", lasted.as_secs()),
            None => tracing::info!(controller = %id, broker_epoch = %epoch, "registered"),
        }
        if !registered.warning.is_empty() {
            tracing::warn!("{}", registered.warning);
        }
        image.set_likely_controller(Some(id));
        image.set_active_controller(Some(id));
        self.standing.send_modify(|standing| {
            standing.epoch = Some(epoch);
            standing.connected = true;
        });
        let interval = Duration::from_millis(u64::from(registered.beat_interval_ms.max(10)));
        let session_timeout = registered.session_timeout_ms.max(100);
        self.session_timeout
            .store(session_timeout, Ordering::Relaxed);
        let patience = Patience {
            controller: id,
            silence: Duration::from_millis(u64::from(session_timeout)),
        };
        self.beat(stream, sender, image, interval, patience).await
    }

    /// Once this run was registered, a controller of another cluster is the one that is misplaced.
    /// It counts as unreachable, so that it cannot stop every broker.
    fn refused(&self, error: ApiError) -> Ended {
        match (error.code, self.epoch()) {
            (ErrorCode::InconsistentClusterId, Some(_)) => Ended::Broken(Status::unavailable(
                "it belongs to another cluster than this broker",
            )),
            _ => Ended::Refused(error),
        }
    }

    fn message(&self, image: &ImageStore) -> v1::BrokerRegistration {
        let config = &self.config;
        let endpoint = |endpoint: &ottla_metadata::Endpoint| v1::Endpoint {
            host: endpoint.host.clone(),
            port: u32::from(endpoint.port),
        };
        v1::BrokerRegistration {
            cluster_id: image.cluster_text(),
            configured_cluster_id: self.config.configured_cluster_id.clone(),
            broker_id: config.node_id.0,
            incarnation_id: Bytes::copy_from_slice(config.incarnation.as_bytes()),
            directory_id: Bytes::copy_from_slice(config.identity.directory_id.as_bytes()),
            client_endpoint: Some(endpoint(&config.client_endpoint)),
            internal_endpoint: Some(endpoint(&config.internal_endpoint)),
            listeners: (config.listeners.iter())
                .map(|(name, it)| (name.clone(), endpoint(&it.endpoint)))
                .collect(),
            static_configs: config.static_configs.clone().into_iter().collect(),
            rack: config.rack.clone().unwrap_or_default(),
            version: config.version.clone(),
            previous_broker_epoch: self.previous_epoch.map(|epoch| epoch.0),
            last_broker_epoch: image.last_broker_epoch().map(|epoch| epoch.0),
        }
    }

    /// Beats on an open stream until it ends or the controller falls silent.
    async fn beat(
        &self,
        mut stream: Responses,
        sender: mpsc::Sender<v1::ControlRequest>,
        image: &ImageStore,
        interval: Duration,
        patience: Patience,
    ) -> Ended {
        let mut wants_shutdown = self.wants_shutdown.subscribe();
        let mut applied = image.applied();
        let mut heard = Instant::now();
        let mut ahead_since = None;
        // When the unanswered heartbeats were sent. Each gets one reply, in order.
        let mut sent_at = VecDeque::new();
        let mut next = Instant::now();
        loop {
            let eager = {
                let standing = self.standing.borrow();
                standing.fenced || *wants_shutdown.borrow()
            };
            tokio::select! {
                answer = stream.message() => {
                    heard = Instant::now();
                    match answer {
                        Ok(Some(answer)) => {
                            if is_ahead(&answer) {
                                let since = *ahead_since.get_or_insert(heard);
                                if since.elapsed() > DIVERGED_AFTER {
                                    return Ended::Diverged;
                                }
                            } else if matches!(answer.message, Some(Hear::BeatReply(_))) {
                                ahead_since = None;
                            }
                            if let Some(ended) = self.hear(answer, image, sent_at.pop_front()) {
                                return ended;
                            }
                        }
                        Ok(None) => return Ended::Broken(Status::unavailable("closed")),
                        Err(status) => return Ended::Broken(status),
                    }
                }
                () = tokio::time::sleep_until(next) => {
                    if patience.is_over(heard.elapsed(), image) {
                        return Ended::Broken(Status::deadline_exceeded("no response to heartbeats"));
                    }
                    let beat = v1::Beat {
                        metadata_offset: applied.borrow().0,
                        ready: self.ready.load(Ordering::Acquire),
                        wants_shutdown: *wants_shutdown.borrow(),
                    };
                    // A full channel means the last beats are still on their way.
                    let request = v1::ControlRequest { message: Some(Say::Beat(beat)) };
                    sent_at.extend(sender.try_send(request).ok().map(|()| image.now()));
                    next = Instant::now() + if eager { EAGER_BEAT } else { interval };
                }
                changed = wants_shutdown.changed() => {
                    if changed.is_ok() {
                        next = Instant::now();
                    }
                }
                changed = applied.changed(), if eager => {
                    if changed.is_ok() {
                        next = Instant::now();
                    }
                }
            }
        }
    }

    fn hear(
        &self,
        answer: v1::ControlResponse,
        image: &ImageStore,
        asked_at: Option<ottla_model::Instant>,
    ) -> Option<Ended> {
        match answer.message {
            Some(Hear::BeatReply(reply)) => {
                // The reply's offset may be from before the registration was committed.
                let registered = self.epoch().map_or(0, |it| it.0 + 1);
                let committed = MetadataOffset(reply.committed_offset.max(registered));
                image.set_committed(committed, asked_at.unwrap_or(ottla_model::Instant::ZERO));
                self.standing.send_if_modified(|standing| {
                    let before = *standing;
                    standing.fenced = reply.fenced;
                    standing.may_shut_down = reply.may_shut_down;
                    before != *standing
                });
                None
            }
            Some(Hear::NotActive(other)) => Some(Ended::NotActive(other.active_id.map(NodeId))),
            Some(Hear::Refused(error)) => Some(Ended::Refused(ApiError::from(&error))),
            Some(Hear::Registered(_)) | None => None,
        }
    }
}

/// Opens a control stream, and waits for its first response. The wait ends early if the metadata
/// names another active controller.
async fn open(
    opening: impl Future<Output = Result<tonic::Response<Responses>, Status>>,
    controller: NodeId,
    image: &ImageStore,
) -> Result<(Responses, Option<v1::ControlResponse>), Status> {
    let late = || Status::deadline_exceeded("no response in time");
    let opened = timeout(OPEN_TIMEOUT, opening).await.map_err(|_| late())?;
    let (mut stream, began) = (opened?.into_inner(), Instant::now());
    loop {
        if let Ok(answer) = timeout(OPEN_TIMEOUT, stream.message()).await {
            return Ok((stream, answer?));
        }
        let is_replaced = image.likely_controller().is_some_and(|it| it != controller);
        if is_replaced || began.elapsed() >= REGISTER_TIMEOUT {
            return Err(late());
        }
    }
}

/// Stores an epoch in the directory before the first heartbeat under it. A broker is unfenced only
/// after a heartbeat, so it never serves under an epoch that is not stored.
async fn note(image: &Arc<ImageStore>, epoch: BrokerEpoch) -> Result<(), String> {
    let image = Arc::clone(image);
    let noting = env::spawn_blocking(move || image.note_broker_epoch(epoch));
    match noting.await {
        Ok(noted) => noted.map_err(|error| error.to_string()),
        Err(_) => Err("storing it panicked".to_owned()),
    }
}

fn is_ahead(answer: &v1::ControlResponse) -> bool {
    matches!(&answer.message, Some(Hear::BeatReply(reply)) if reply.ahead)
}

#[cfg(test)]
mod tests;
