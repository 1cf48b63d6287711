//! One connection of a Kafka client. It reads ahead while earlier requests are served, and sends
//! the responses in the order of the requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use ottla_access::Principal;
use ottla_broker_admin::login::Login;
use ottla_broker_admin::{Broker, BrokerCell};
use ottla_broker_base::memory::{CallBudget, UnreadRoom};
use ottla_broker_base::{Caller, Listener, certified};
use ottla_broker_share as share;
use ottla_kafka::messages::api_versions::ApiVersionsRequest;
use ottla_kafka::messages::sasl::{SaslAuthenticateRequest, SaslHandshakeRequest};
use ottla_kafka::messages::share_groups::{ShareAcknowledgeRequest, ShareFetchRequest};
use ottla_kafka::{DecodeError, Message as _, RequestHeader};
use ottla_model::error::ApiError;
use ottla_shell::Connection;
use ottla_shell::listener::Accepted;
use ottla_shell::metrics::Counter;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::affinity::Affinity;
use super::api::{Api, ApiTable};
use super::call::{Answer, Answering, Call, PROTOCOL};
use super::frames::{FrameError, FrameReader, LoginLimits};
use super::login::raw_token;
use super::pause::{Pause, Toll};
use super::pipeline::{IN_FLIGHT_MAX, answer_in_order};
use super::sessions::FetchSession;
use super::socket::SharedSocket;

/// After a request has taken this long to begin, the connection is watched for its end.
const ABANDON_CHECK_DELAY: std::time::Duration = std::time::Duration::from_millis(250);

/// Why a connection was closed.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{api} request, version {version}: {error}")]
    Malformed {
        api: &'static str,
        version: i16,
        error: DecodeError,
    },
    #[error("malformed header: {0}")]
    Header(DecodeError),
    #[error("API {key}, version {version}, is not supported")]
    Unsupported { key: i16, version: i16 },
    #[error("{api} request before the client authenticated, or after its identity expired")]
    NotAuthenticated { api: &'static str },
    #[error("{0}")]
    Failed(String),
    #[error("idle")]
    Idle,
    #[error("{0}")]
    Revoked(ApiError),
    #[error("the client left during a request")]
    Abandoned,
}

/// Serves a connection until the client closes it.
pub async fn serve(
    cell: BrokerCell,
    table: ApiTable,
    login_memory: Arc<UnreadRoom>,
    affinity: Arc<Affinity>,
    stream: Accepted,
) {
    let connection = stream.connection().clone();
    let peer = connection.peer();
    let broker = match cell
        .get()
        .and_then(|it| it.check_metadata_is_fresh().map(|()| it))
    {
        Ok(broker) => Arc::clone(broker),
        Err(error) => {
            // The client connects again.
            tracing::debug!(?peer, %error, "closed the connection of a Kafka client");
            return;
        }
    };
    match converse(broker, table, &login_memory, &affinity, connection, stream).await {
        Ok(()) => {}
        Err(
            fault @ (Fault::Frame(FrameError::Broken(_))
            | Fault::Idle
            | Fault::Revoked(_)
            | Fault::Abandoned),
        ) => {
            tracing::debug!(?peer, %fault, "the connection of a Kafka client ended");
        }
        Err(fault) => {
            tracing::warn!(?peer, %fault, "closed the connection of a Kafka client");
        }
    }
}

async fn converse(
    broker: Arc<Broker>,
    table: ApiTable,
    login_memory: &Arc<UnreadRoom>,
    affinity: &Affinity,
    connection: Connection,
    stream: Accepted,
) -> Result<(), Fault> {
    let socket = SharedSocket::new(stream, &broker.measures.fetch_sendfile);
    let (read, mut write) = (&socket, &socket);
    let room = CallBudget::of_call(&broker.incoming, Some(&connection));
    let mut frames = FrameReader::new(read, room);
    let login = LoginLimits {
        frame_bytes: broker.config.login_at(Some(&connection)).request_bytes_max,
        budget: CallBudget::of_call(login_memory, Some(&connection)),
    };
    let (queue, waiting) = mpsc::channel(IN_FLIGHT_MAX);
    let image = Arc::clone(&broker.image);
    let mut client = Client::new(Arc::clone(&broker), table, connection.clone());
    let (authenticated, cancellable) = (
        Arc::clone(&client.login),
        Arc::clone(&client.is_cancellable),
    );
    let reading = async {
        // Owned, so that the responses end with the requests.
        let queue = queue;
        loop {
            let bytes_max = || image.current().cluster_config().request_bytes_max;
            let idle_timeout = image.current().cluster_config().idle_timeout;

            let next = frames.next(bytes_max, client.must_log_in().then_some(&login));
            let next = timeout(idle_timeout, next).await.map_err(|_| Fault::Idle)?;
            let Some((frame, room)) = next? else { break };
            // The response to a consumer that has to pause left after this wait for a request
            // began.
            client.pause.over().await;
            if affinity.move_for(&frame).await {
                // Without a free descriptor, the client thread goes on watching the socket.
                let _ = socket.reattach();
            }
            cancellable.store(false, Ordering::Relaxed);
            let has_left = async {
                sleep(ABANDON_CHECK_DELAY).await;
                cancellable.load(Ordering::Relaxed) && frames.is_closed().await
            };
            let answering = tokio::select! {
                biased;
                answering = client.begin(frame) => answering?,
                true = has_left => return Err(Fault::Abandoned),
            };
            drop(room);
            // The writer ends first only with an error.
            let queued = timeout(idle_timeout, queue.send(answering)).await;
            drop(queued.map_err(|_| Fault::Idle)?);
            client.pause.over().await;
        }
        // Fetches that still wait must not lock records for a client that is gone.
        client.end_share_sessions();
        Ok(())
    };
    let writing = answer_in_order(waiting, |it| send(it, &socket, &connection, affinity));
    let is_guarded =
        broker.config.is_secured() || broker.config.login_at(Some(&connection)).checks_credentials;
    let revoked = broker.wait_until_revoked(|| authenticated.check_not_revoked(&broker));
    tokio::select! {
        biased;
        error = revoked, if is_guarded => return Err(Fault::Revoked(error)),
        served = futures::future::try_join(reading, writing) => served?,
    };
    // The client may be gone.
    let _ = write.shutdown().await;
    Ok(())
}

async fn send(
    answer: Answer,
    socket: &SharedSocket,
    connection: &Connection,
    affinity: &Affinity,
) -> Result<(), Fault> {
    match answer {
        Answer::Nothing => {}
        Answer::Close(why) => return Err(Fault::Failed(why)),
        Answer::Send {
            pieces,
            files,
            unread,
            trace,
        } => {
            let progressed = |bytes| match &unread {
                Some(unread) => unread.took(bytes),
                None => connection.took(bytes),
            };
            let written = socket.send(&pieces, files, progressed).await;
            written.map_err(FrameError::from)?;
            drop(trace);
        }
    }
    affinity.answered();
    Ok(())
}

/// The client of a connection.
struct Client {
    table: ApiTable,
    broker: Arc<Broker>,
    caller: Caller,
    budget: CallBudget,
    session: Arc<FetchSession>,
    login: Arc<Login>,
    /// Whether the last request was `SaslHandshake` version 0.
    has_raw_sasl: bool,
    pause: Arc<Pause>,
    is_cancellable: Arc<AtomicBool>,
    /// The counters of the APIs that the client has used.
    served: Vec<(i16, Counter)>,
}

impl Drop for Client {
    fn drop(&mut self) {
        self.end_share_sessions();
    }
}

impl Client {
    fn new(broker: Arc<Broker>, table: ApiTable, connection: Connection) -> Client {
        let budget = CallBudget::of_stream(&broker.unread, Some(&connection));
        Client {
            table,
            broker,
            caller: Caller {
                address: connection.peer(),
                principal: Some(Principal::anonymous()),
                connection: Some(connection),
                client_id: Arc::from(""),
                listener: Listener::Client,
                password_version: None,
            },
            budget,
            session: Arc::default(),
            login: Arc::default(),
            has_raw_sasl: false,
            pause: Arc::default(),
            is_cancellable: Arc::default(),
            served: Vec::new(),
        }
    }

    fn count(&mut self, api: &Api) {
        if let Some(connection) = &self.caller.connection {
            connection.usage().request();
        }
        if let Some((_, served)) = self.served.iter().find(|(key, _)| *key == api.key) {
            served.inc();
            return;
        }
        let served = self.broker.measures.requests.of(PROTOCOL, api.name);
        served.inc();
        self.served.push((api.key, served));
        // Most clients introduce themselves with their first request.
        if let Some(connection) = &self.caller.connection
            && api.key != ApiVersionsRequest::KEY
        {
            let (clients, usage) = (&self.broker.measures.clients, connection.usage());
            connection.introduce(|| clients.enter_listed(PROTOCOL, "", "", usage));
        }
    }

    fn end_share_sessions(&self) {
        let apis = [ShareFetchRequest::KEY, ShareAcknowledgeRequest::KEY];
        if self.served.iter().any(|(key, _)| apis.contains(key)) {
            share::sessions::disconnect(&self.broker.shares, &self.caller);
        }
    }

    fn principal(&self) -> Option<Principal> {
        let certified = certified(self.caller.connection.as_ref());
        self.login.principal(self.broker.clock.wall().0, certified)
    }

    fn must_log_in(&self) -> bool {
        self.broker.config.login_of(&self.caller).is_required && self.principal().is_none()
    }

    /// Notes who the client is. One that has to authenticate first may ask for nothing else.
    fn check_login(&mut self, api: &Api) -> Result<(), Fault> {
        const TO_LOG_IN: [i16; 3] = [
            ApiVersionsRequest::KEY,
            SaslHandshakeRequest::KEY,
            SaslAuthenticateRequest::KEY,
        ];
        let principal = self.principal();
        let is_open =
            !self.broker.config.login_of(&self.caller).is_required || TO_LOG_IN.contains(&api.key);
        if principal.is_none() && !is_open {
            return Err(Fault::NotAuthenticated { api: api.name });
        }
        self.broker
            .check_metadata_is_fresh()
            .map_err(Fault::Revoked)?;
        self.caller.password_version = self.login.password_version();
        self.caller.principal = Some(principal.unwrap_or_else(Principal::anonymous));
        Ok(())
    }

    /// Begins to serve a request.
    async fn begin(&mut self, frame: Bytes) -> Result<Answering, Fault> {
        if self.has_raw_sasl && self.login.is_in_progress() {
            let answer = raw_token(&self.login, &self.broker, &self.caller, &frame).await;
            return Ok(Box::pin(std::future::ready(answer)));
        }
        let flexible_from = |key| self.table.get(key).map(|api| api.flexible_from);
        let read = RequestHeader::read(frame, flexible_from);
        let (header, reader) = read.map_err(Fault::Header)?;
        let (key, version) = (header.api_key, header.api_version);
        let known = self.table.get(key).filter(|api| {
            let served = api.served_from..=*api.advertised.end();
            served.contains(&version)
        });
        let Some(api) = known else {
            if key == ApiVersionsRequest::KEY {
                let answer = (self.table.unknown_api_versions)(header.correlation_id);
                return Ok(Box::pin(std::future::ready(answer)));
            }
            return Err(Fault::Unsupported { key, version });
        };
        self.check_login(api)?;
        self.count(api);
        self.has_raw_sasl = (key, version) == (SaslHandshakeRequest::KEY, 0);
        let client_id = header.client_id.as_deref().unwrap_or_default();
        if *self.caller.client_id != *client_id {
            self.caller.client_id = Arc::from(client_id);
            if let Some(connection) = &self.caller.connection {
                connection.usage().name(client_id);
            }
        }
        // It is a slice of the frame, of which `Produce` must be the only owner.
        drop(header.client_id);
        let toll = Arc::new(Toll::new(&self.broker, &self.caller, &self.pause));
        let call = Call {
            broker: Arc::clone(&self.broker),
            caller: self.caller.clone(),
            api: api.name,
            version,
            correlation_id: header.correlation_id,
            budget: self.budget.clone(),
            session: Arc::clone(&self.session),
            login: Arc::clone(&self.login),
            toll: Arc::clone(&toll),
            is_cancellable: Arc::clone(&self.is_cancellable),
        };
        let malformed = |error| Fault::Malformed {
            api: api.name,
            version,
            error,
        };
        let begin = async { (api.begin)(call, reader).await };
        let answering = toll.timed(begin).await.map_err(malformed)?;
        Ok(match toll.is_timed() {
            true => Box::pin(async move { toll.timed(answering).await }),
            false => answering,
        })
    }
}
