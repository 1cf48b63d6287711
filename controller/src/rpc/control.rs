//! `Control`: the stream of a broker to the active controller, for registration, heartbeats and
//! controlled shutdown. When it closes, the controller probes the broker's port.

use futures::StreamExt as _;
use futures::stream::BoxStream;
use ottla_controller_core::{BeatState, Reply, Request};
use ottla_metadata::Endpoint;
use ottla_model::error::ApiError;
use ottla_model::{BrokerEpoch, ErrorCode, IncarnationId, MetadataOffset, NodeId};
use ottla_proto::v1;
use ottla_proto::v1::control_request::Message as FromBroker;
use ottla_proto::v1::control_response::Message as ToBroker;
use ottla_shell::Peer;
use ottla_shell::tasks::Task;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::convert::{endpoint_to_wire, registration};
use super::{ControllerHandler, DECISION_TIMEOUT};
use crate::liveness::{self, Suspect};

/// Answers that wait for one broker.
const BUFFERED_MAX: usize = 16;
/// How long the first message may take.
const HELLO_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

type Responses = mpsc::Sender<Result<v1::ControlResponse, Status>>;

/// Serves a stream until it ends.
pub fn serve(
    handler: ControllerHandler,
    peer: Peer,
    messages: Streaming<v1::ControlRequest>,
) -> BoxStream<'static, Result<v1::ControlResponse, Status>> {
    let (sender, receiver) = mpsc::channel(BUFFERED_MAX);
    Task::request(async move {
        if let Err(last) = follow(&handler, &peer, messages, &sender).await {
            // The broker may have disconnected.
            drop(sender.send(last).await);
        }
    })
    .start();
    ReceiverStream::new(receiver).boxed()
}

/// A registered broker.
struct Registered {
    broker: NodeId,
    epoch: BrokerEpoch,
    incarnation: IncarnationId,
    internal_endpoint: Endpoint,
    /// A warning for the broker although the registration succeeded; may be empty.
    warning: String,
}

/// The last message of a stream.
type Last = Result<v1::ControlResponse, Status>;

async fn follow(
    handler: &ControllerHandler,
    peer: &Peer,
    mut messages: Streaming<v1::ControlRequest>,
    responses: &Responses,
) -> Result<(), Last> {
    let hello = tokio::time::timeout(HELLO_TIMEOUT, messages.message()).await;
    let hello = match hello {
        Ok(Ok(Some(message))) => message.message,
        Ok(Ok(None)) => return Ok(()),
        Ok(Err(status)) => return Err(Err(status)),
        Err(_) => {
            let late = "timed out waiting for the broker's registration";
            return Err(Err(Status::deadline_exceeded(late)));
        }
    };
    let Some(FromBroker::Registration(wire)) = hello else {
        let text = "the first message of a control stream must be a registration";
        return Err(Err(Status::invalid_argument(text)));
    };
    peer.check(NodeId(wire.broker_id)).map_err(Err)?;
    let broker = register(handler, wire).await.map_err(Ok)?;
    tracing::info!(broker = %broker.broker, epoch = %broker.epoch, "broker registered");
    handler.decisions.on_connected(broker.broker, broker.epoch);
    let ended = converse(handler, &mut messages, responses, &broker).await;
    handler
        .decisions
        .on_disconnected(broker.broker, broker.epoch);
    let suspect = Suspect {
        broker: broker.broker,
        epoch: broker.epoch,
        incarnation: broker.incarnation,
        internal_endpoint: broker.internal_endpoint,
    };
    if handler.decisions.status().borrow().is_leader {
        Task::finite(
            "broker-probe",
            liveness::look_after(handler.decisions.clone(), suspect, handler.prober.clone()),
        )
        .start();
    }
    ended
}

async fn register(
    handler: &ControllerHandler,
    wire: v1::BrokerRegistration,
) -> Result<Registered, v1::ControlResponse> {
    if !handler.decisions.status().borrow().is_leader {
        // A broker that looks for the active controller shows that it reaches this one.
        handler.note_contact(wire.broker_id, &wire.incarnation_id);
        return Err(not_active(handler));
    }
    let image = handler.feed.current().image;
    if wire.cluster_id.is_empty()
        && let Err(message) = image.check_configured_id(&wire.configured_cluster_id)
    {
        return Err(refused(ApiError::new(
            ottla_model::ErrorCode::InconsistentClusterId,
            message,
        )));
    }
    let ours = image.cluster_id;
    let request = registration(wire, ours).map_err(refused)?;
    let (broker, incarnation) = (request.broker, request.incarnation);
    let internal_endpoint = request.internal_endpoint.clone();
    let client_endpoint = request.client_endpoint.clone();
    let last_known = request.last_broker_epoch;
    let known = image.brokers.get(&broker).map(|known| known.directory);
    let is_emptied = known.is_some_and(|known| known != request.directory);
    let request = Request::RegisterBroker(request);
    let decided = handler.decide_by(request, DECISION_TIMEOUT).await;
    match decided {
        Ok(decided) => match decided.reply {
            Reply::BrokerRegistered {
                broker_epoch,
                outdated,
                same_address_as,
                outvoted,
            } => {
                if let Some(served) = outdated {
                    tracing::warn!(broker = %broker, served_epoch = %served,
                        last_known_epoch = ?last_known, "the broker's data directory is an older \
                        copy; its replicas leave every ISR and are copied again from their leaders");
                }
                if is_emptied {
                    tracing::warn!(broker = %broker, "the broker has a new data directory; its \
                        replicas leave every ISR and are copied again from their leaders");
                }
                let warning = address_warning(broker, same_address_as, &client_endpoint);
                let warning = with_outvoted(warning, &outvoted);
                Ok(Registered {
                    broker,
                    epoch: broker_epoch,
                    incarnation,
                    internal_endpoint,
                    warning,
                })
            }
            other => Err(refused(ApiError::new(
                ErrorCode::UnknownServerError,
                format!("unexpected reply type to a registration: {other:?}"),
            ))),
        },
        Err(error)
            if matches!(
                error.code,
                ErrorCode::NotController | ErrorCode::NoControllerQuorum
            ) =>
        {
            Err(not_active(handler))
        }
        Err(error) => Err(refused(error)),
    }
}

/// The warning about a client address that two brokers share; empty if there is none.
fn address_warning(broker: NodeId, other: Option<NodeId>, address: &Endpoint) -> String {
    let Some(other) = other else {
        return String::new();
    };
    let warning = format!(
        "brokers {broker} and {other} both advertise {address} to clients, which reach only one of \
         them there; set advertise.client of one to an address of its own"
    );
    tracing::warn!("{warning}");
    warning
}

/// Adds a warning about static settings that are not in effect.
fn with_outvoted(warning: String, outvoted: &[String]) -> String {
    if outvoted.is_empty() {
        return warning;
    }
    let separator = if warning.is_empty() { "" } else { ". " };
    format!(
        "{warning}{separator}not in effect until most brokers are configured alike: {}",
        outvoted.join(", ")
    )
}

/// Sends the broker its epoch, then responds to its heartbeats until the stream closes or this
/// controller is no longer active.
async fn converse(
    handler: &ControllerHandler,
    messages: &mut Streaming<v1::ControlRequest>,
    responses: &Responses,
    broker: &Registered,
) -> Result<(), Last> {
    let millis =
        |duration: std::time::Duration| u32::try_from(duration.as_millis()).unwrap_or(u32::MAX);
    let registered = v1::Registered {
        broker_epoch: broker.epoch.0,
        beat_interval_ms: millis(handler.timings.beat_interval),
        session_timeout_ms: millis(handler.timings.session_timeout),
        warning: broker.warning.clone(),
    };
    let registered = response(ToBroker::Registered(registered));
    if responses.send(Ok(registered)).await.is_err() {
        return Ok(());
    }
    let mut status = handler.decisions.status();
    let mut deciding = tokio::task::JoinSet::new();
    loop {
        let message = tokio::select! {
            _ = status.wait_for(|now| !now.is_leader) => return Err(Ok(not_active(handler))),
            message = messages.message() => message,
        };
        let beat = match message {
            Ok(Some(message)) => message.message,
            // It does not matter how the connection ended.
            Ok(None) | Err(_) => return Ok(()),
        };
        let Some(FromBroker::Beat(beat)) = beat else {
            let text = "a control stream carries one registration";
            return Err(Err(Status::invalid_argument(text)));
        };
        let state = BeatState {
            applied: MetadataOffset(beat.metadata_offset),
            ready: beat.ready,
            wants_shutdown: beat.wants_shutdown,
        };
        let outcome = handler
            .decisions
            .on_beat(broker.broker, broker.epoch, state);
        if !outcome.registered && status.borrow().is_leader {
            let id = broker.broker;
            let message = format!("another process registered as broker {id}");
            let error = ApiError::new(ErrorCode::StaleBrokerEpoch, message);
            return Err(Ok(refused(error)));
        }
        while deciding.try_join_next().is_some() {}
        if let Some(request) = outcome.needs_decision.filter(|_| deciding.is_empty()) {
            let decisions = handler.decisions.clone();
            Task::request(async move {
                if let Err(error) = decisions.ask(request, DECISION_TIMEOUT).await {
                    tracing::debug!(%error, "the controller rejected a change that a heartbeat requires");
                }
            }).start_in(&mut deciding);
        }
        let reply = v1::BeatReply {
            fenced: outcome.fenced,
            may_shut_down: outcome.may_shut_down,
            ahead: outcome.ahead,
            committed_offset: handler.feed.current().image.offset.0,
        };
        let reply = response(ToBroker::BeatReply(reply));
        if responses.send(Ok(reply)).await.is_err() {
            return Ok(());
        }
    }
}

fn response(message: ToBroker) -> v1::ControlResponse {
    v1::ControlResponse {
        message: Some(message),
    }
}

fn refused(error: ApiError) -> v1::ControlResponse {
    response(ToBroker::Refused((&error).into()))
}

/// The response of a controller that is not active, with the active one if known.
fn not_active(handler: &ControllerHandler) -> v1::ControlResponse {
    let status = *handler.decisions.status().borrow();
    let leader = status.leader.filter(|_| !status.is_leader);
    let endpoint = leader.and_then(|leader| handler.quorum.endpoint(leader));
    response(ToBroker::NotActive(v1::NotActive {
        active_id: leader.map(|leader| leader.0),
        endpoint: endpoint.as_ref().map(endpoint_to_wire),
    }))
}
