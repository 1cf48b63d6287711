//! Accepts connections and identifies their protocol by their first bytes. gRPC connections go to
//! the services. Clients of other protocols get an explicit refusal in their own protocol, instead
//! of a connection that hangs.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ottla_model::limits::{H2_CONNECTION_WINDOW, H2_FRAME_SIZE, H2_STREAM_WINDOW};
use ottla_tls::{HELLO_BYTES_MAX, Hello, ServerTls, hello};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::transport::Server;

use crate::door::{Door, OPENING_BYTES_MAX, carries_records, door};
use crate::env;
use crate::env::{Acceptor, Detached, Socket};
use crate::held_stream::HeldStream;
use crate::link::{LinkServer, OnOpen};
use crate::places::{Exceeded, ListenerName, Place, Places};
use crate::tasks::Task;
use crate::transport::{Transport, Unserved, canonical};

/// How long a new connection may take to send enough to identify its protocol; for gRPC, that
/// includes its settings.
const OPENING_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a Kafka client may wait before its first request.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// With [`PortLimits::pings`], an idle connection gets a ping this often, and is closed if there is
/// no answer in time.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest headers of one call, in bytes.
const HEADER_BYTES_MAX: u32 = 16 * 1024;
/// How long a refused client may take to read why.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
const PEEK_PAUSE: Duration = Duration::from_millis(5);

/// The purpose of a port, for the text of refusals.
#[derive(Clone, Default)]
pub struct PortPurpose {
    /// "client" or "internal".
    pub name: &'static str,
    pub listener: ListenerName,
    /// Shared by the ports that have one limit of connections.
    pub places: Places,
    /// What a client should do instead.
    pub hint: String,
    /// Serves Kafka clients; without it they are refused.
    pub kafka: Option<ServeKafka>,
    /// Serves HTTP/1 clients; without it they are refused.
    pub http: Option<ServeHttp>,
    /// Encrypts connections whose clients want that; without it they are refused.
    pub tls: Option<Arc<ServerTls>>,
    /// Whether clients that do not encrypt their connection are refused.
    pub needs_tls: bool,
    /// Whether gRPC is only for those whose certificate names a node.
    pub needs_node: bool,
    /// Takes the place of `tls` and `kafka` on the internal port of a node with Kafka's settings.
    pub links: Option<Arc<dyn LinkServer>>,
    /// Serve the gRPC connections that carry records between brokers, if there are any.
    pub replication: Workers,
    /// Serves replication streams in plain frames, on the runtimes of `replication`.
    pub followers: Option<ServeFollower>,
}

/// The limits of a port.
#[derive(Debug, Clone, Copy)]
pub struct PortLimits {
    pub connections: usize,
    pub streams_per_connection: u32,
    /// Whether gRPC peers must answer pings. A client cannot while it computes, and a ping waits
    /// behind the records on a slow link.
    pub pings: bool,
}

/// An accepted connection, counted as long as it lives.
pub type Accepted = HeldStream<Place>;

/// What a broker does with the connections to its port for clients.
#[derive(Clone)]
pub struct ServeKafka {
    /// Serves a connection of Kafka's protocol. Called on the runtime that will serve it.
    pub serve: Arc<dyn Fn(Accepted) + Send + Sync>,
    /// How long a new connection from an address waits until it is served, whatever its protocol.
    pub pause: Arc<dyn Fn(IpAddr) -> Duration + Send + Sync>,
    /// The limits for a new connection from an address, whatever its protocol.
    pub limits: Arc<dyn Fn(IpAddr) -> ConnectionLimits + Send + Sync>,
}

/// The limits of client connections that can change while a broker runs.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionLimits {
    pub all: usize,
    pub of_address: usize,
    pub per_second: u32,
}

impl ConnectionLimits {
    pub const NONE: ConnectionLimits = ConnectionLimits {
        all: usize::MAX,
        of_address: usize::MAX,
        per_second: u32::MAX,
    };
}

/// Serves a follower's connection. Called on the runtime that will serve it.
pub type ServeFollower = Arc<dyn Fn(Accepted) + Send + Sync>;

/// Serves a connection of HTTP/1, on any runtime.
pub type ServeHttp = Arc<dyn Fn(Unserved, Place) + Send + Sync>;

/// A runtime that serves connections, and its gRPC server.
#[derive(Clone)]
struct Worker {
    runtime: Handle,
    grpc: mpsc::Sender<io::Result<Accepted>>,
}

/// Workers that take connections in turn.
#[derive(Clone, Default)]
pub struct Workers {
    all: Arc<[Worker]>,
    turn: Arc<AtomicUsize>,
}

impl Workers {
    /// Starts a gRPC server on each runtime.
    pub fn start(
        runtimes: &[Handle],
        routes: &Routes,
        limits: PortLimits,
        stop: &watch::Receiver<bool>,
    ) -> Workers {
        let worker = |runtime: &Handle| Worker {
            runtime: runtime.clone(),
            grpc: serve_grpc(runtime, routes.clone(), limits, stop.clone()),
        };
        Workers {
            all: runtimes.iter().map(worker).collect(),
            turn: Arc::default(),
        }
    }

    fn next(&self) -> Option<Worker> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        self.all.get(turn.checked_rem(self.all.len())?).cloned()
    }
}

/// Serves gRPC on the connections that come through the returned sender, on `runtime`.
fn serve_grpc(
    runtime: &Handle,
    routes: Routes,
    limits: PortLimits,
    mut stop: watch::Receiver<bool>,
) -> mpsc::Sender<io::Result<Accepted>> {
    let (sender, receiver) = mpsc::channel(64);
    let server = Server::builder()
        .initial_stream_window_size(H2_STREAM_WINDOW)
        .initial_connection_window_size(H2_CONNECTION_WINDOW)
        .max_frame_size(H2_FRAME_SIZE)
        .max_concurrent_streams(limits.streams_per_connection)
        .http2_keepalive_interval(limits.pings.then_some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .http2_max_header_list_size(HEADER_BYTES_MAX)
        .add_routes(routes);
    Task::lasting("grpc-server", async move {
        let stopped = async move {
            // A dropped sender means that the node is gone.
            let _ = stop.wait_for(|stop| *stop).await;
        };
        let incoming = ReceiverStream::new(receiver);
        if let Err(error) = server.serve_with_incoming_shutdown(incoming, stopped).await {
            tracing::error!(%error, "a gRPC server ended");
        }
    })
    .start_on(runtime);
    sender
}

/// Accepts connections until `stop`, and distributes them to the workers.
pub async fn accept(
    listener: Detached<dyn Acceptor>,
    workers: Workers,
    purpose: PortPurpose,
    limits: PortLimits,
    mut stop: watch::Receiver<bool>,
) {
    let mut listener = match listener.attach() {
        Ok(listener) => listener,
        Err(error) => return env::supervisor().fail(format!("cannot listen: {error}")),
    };
    let purpose = Arc::new(purpose);
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        let (stream, peer) = match accepted {
            Ok((stream, peer)) => (stream, canonical(peer)),
            Err(error) => {
                // The process is probably out of file descriptors. Open connections continue.
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Some((place, wait)) = admit(&purpose, peer, limits.connections) else {
            continue;
        };
        let Some(worker) = workers.next() else {
            return;
        };
        let kafka = purpose.kafka.as_ref();
        let pause = kafka
            .map_or(Duration::ZERO, |kafka| (kafka.pause)(peer.ip()))
            .max(wait);
        let purpose = Arc::clone(&purpose);
        Task::request(async move {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            if let Ok(stream) = stream.attach() {
                dispatch(stream, place, peer, worker, purpose).await;
            }
        })
        .start();
    }
}

/// The place of a connection, and how long it waits for `max.connection.creation.rate`.
fn admit(purpose: &PortPurpose, peer: SocketAddr, most: usize) -> Option<(Place, Duration)> {
    let (address, kafka) = (peer.ip(), purpose.kafka.as_ref());
    let limits = kafka.map_or(ConnectionLimits::NONE, |kafka| (kafka.limits)(address));
    let (most, of_address) = (most.min(limits.all), limits.of_address);
    let listener = purpose.listener.clone();
    match purpose.places.take(listener, address, most, of_address) {
        Ok(place) => match purpose
            .places
            .pace(limits.per_second, tokio::time::Instant::now())
        {
            Some(wait) => return Some((place, wait)),
            None => tracing::warn!(%peer, "refused a connection: max.connection.creation.rate"),
        },
        Err(Exceeded::All) => {
            tracing::warn!(%peer, open = most, "refused a connection: too many are open (max.connections, limits.connections)");
        }
        Err(Exceeded::OfAddress) => {
            tracing::warn!(%peer, open = of_address, "refused a connection: its address has reached max.connections.per.ip");
        }
    }
    None
}

/// Identifies the protocol. HTTP/1 goes to its own runtimes, and all else to the worker.
async fn dispatch(
    stream: Box<dyn Socket>,
    place: Place,
    peer: SocketAddr,
    worker: Worker,
    purpose: Arc<PortPurpose>,
) {
    if purpose.kafka.is_some() {
        // A Kafka client may connect long before its first request. A failure recurs below.
        let _ = tokio::time::timeout(FIRST_REQUEST_TIMEOUT, stream.peek(&mut [0])).await;
    }
    let Ok(Some(door)) = tokio::time::timeout(OPENING_TIMEOUT, opening(&*stream)).await else {
        tracing::debug!(%peer, port = purpose.name, "a connection timed out before its protocol was known");
        return;
    };
    let tls = purpose.tls.clone().filter(|_| door == Door::Tls);
    let is_http = match tls {
        Some(_) => tokio::time::timeout(OPENING_TIMEOUT, offers_http(&*stream)).await,
        None => Ok(door == Door::Http1 && !purpose.needs_tls),
    };
    let (Ok(is_http), Ok(stream)) = (is_http, stream.detach()) else {
        return tracing::info!(%peer, port = purpose.name, "a connection ended in its handshake");
    };
    if let Some(serve) = purpose.http.as_ref().filter(|_| is_http) {
        return serve(Unserved::Tcp { stream, tls }, place);
    }
    Task::request(async move {
        // Registered again with the runtime that will serve it.
        if let Ok(stream) = stream.attach() {
            greet(stream, door, place, peer, worker.grpc, &purpose).await;
        }
    })
    .start_on(&worker.runtime);
}

async fn greet(
    stream: Box<dyn Socket>,
    door: Door,
    place: Place,
    peer: SocketAddr,
    server: mpsc::Sender<io::Result<Accepted>>,
    purpose: &PortPurpose,
) {
    if let Some(links) = &purpose.links {
        if let Some((stream, on_open)) = links.accept(stream, door).await {
            Box::pin(to_grpc(stream, place, server, purpose, Some(on_open))).await;
        }
        return;
    }
    if let (Door::Tls, Some(tls)) = (door, &purpose.tls) {
        // Boxed, so that a connection that has yet to say something takes little memory.
        if let Err(error) = Box::pin(greet_encrypted(stream, tls, place, server, purpose)).await {
            tracing::info!(%peer, port = purpose.name, %error, "cannot encrypt a connection");
        }
        return;
    }
    let is_open = !purpose.needs_tls;
    match (door, &purpose.kafka) {
        (Door::Grpc | Door::Replication, _)
            if is_open && (door == Door::Grpc || purpose.followers.is_some()) =>
        {
            Box::pin(to_grpc(
                Transport::Plain(stream),
                place,
                server,
                purpose,
                None,
            ))
            .await;
        }
        (Door::Kafka, Some(kafka)) if is_open => {
            (kafka.serve)(HeldStream::accepted(Transport::Plain(stream), place));
        }
        (other, _) => {
            tracing::info!(%peer, port = purpose.name, ?other, "refused a connection");
            let refusal = Box::pin(refuse(stream, other, purpose));
            let _ = tokio::time::timeout(REFUSAL_TIMEOUT, refusal).await;
        }
    }
}

/// Hands a connection to this worker's gRPC server, or to a runtime for replication.
async fn to_grpc(
    mut stream: Transport,
    place: Place,
    server: mpsc::Sender<io::Result<Accepted>>,
    purpose: &PortPurpose,
    on_open: Option<OnOpen>,
) {
    if purpose.kafka.is_some()
        && let Err(error) = stream.tcp().watch_host()
    {
        return tracing::debug!(%error, "a client's connection ended before its first call");
    }
    let mut said = Vec::new();
    if !purpose.replication.all.is_empty() {
        // Under TLS the opening cannot be peeked at. A failure recurs in the server.
        let _ = tokio::time::timeout(OPENING_TIMEOUT, read_opening(&mut stream, &mut said)).await;
    }
    let follower = purpose
        .followers
        .clone()
        .filter(|_| door(&said) == Some(Door::Replication));
    let worker = (follower.is_some() || carries_records(&said)).then(|| purpose.replication.next());
    let hold = if follower.is_some() {
        HeldStream::after
    } else {
        HeldStream::http2
    };
    let open = move |stream| {
        let stream = hold(stream, place, said);
        if let Some(on_open) = on_open {
            on_open(stream.connection());
        }
        stream
    };
    let Some(worker) = worker.flatten() else {
        // The server may be stopping.
        let _ = server.send(Ok(open(stream))).await;
        return;
    };
    Task::request(async move {
        if stream.reattach().is_ok() {
            match follower {
                Some(serve) => serve(open(stream)),
                None => drop(worker.grpc.send(Ok(open(stream))).await),
            }
        }
    })
    .start_on(&worker.runtime);
}

async fn read_opening(stream: &mut Transport, said: &mut Vec<u8>) -> io::Result<()> {
    said.reserve(OPENING_BYTES_MAX);
    while door(said).is_none() && stream.read_buf(said).await? > 0 {}
    Ok(())
}

/// Encrypts a connection. Most clients name their protocol: HTTP/1.1, HTTP/2, or both.
/// Kafka's clients name none, nor do some that speak HTTP/1.1.
async fn greet_encrypted(
    stream: Box<dyn Socket>,
    tls: &Arc<ServerTls>,
    place: Place,
    server: mpsc::Sender<io::Result<Accepted>>,
    purpose: &PortPurpose,
) -> io::Result<()> {
    let mut stream = Transport::encrypt(stream, tls).await?;
    if let Some(serve) = &purpose.http {
        // A client of Kafka's protocol may take its time.
        let said = tokio::time::timeout(OPENING_TIMEOUT, stream.opening()).await;
        if said.is_ok_and(|said| said.is_ok_and(|said| door(said) == Some(Door::Http1))) {
            serve(Unserved::Open(stream), place);
            return Ok(());
        }
    }
    let is_node = stream.identity().is_some_and(|it| it.node.is_some());
    if purpose.needs_node && !is_node {
        let message = "the certificate of the peer names no node";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, message));
    }
    match (&purpose.kafka, stream.is_http2()) {
        (Some(kafka), false) => (kafka.serve)(HeldStream::accepted(stream, place)),
        _ => to_grpc(stream, place, server, purpose, None).await,
    }
    Ok(())
}

/// Whether a client that encrypts its connection speaks only HTTP/1.1. Consumes no bytes.
async fn offers_http(stream: &dyn Socket) -> bool {
    let mut said = vec![0; HELLO_BYTES_MAX];
    loop {
        let count = stream.peek(&mut said).await.unwrap_or(0);
        match hello(&said[..count]) {
            Hello::Incomplete if count > 0 => tokio::time::sleep(PEEK_PAUSE).await,
            it => return it == Hello::OffersHttp1,
        }
    }
}

/// Identifies the protocol of a connection, and leaves all its bytes in the socket. `None` if it
/// ends before.
async fn opening(stream: &dyn Socket) -> Option<Door> {
    let mut said = [0; OPENING_BYTES_MAX];
    loop {
        let count = match stream.peek(&mut said).await {
            Ok(0) | Err(_) => return None,
            Ok(count) => count,
        };
        if let Some(door) = door(&said[..count]) {
            return Some(door);
        }
        // A peek returns at once with what there is, so it cannot wait for more.
        tokio::time::sleep(PEEK_PAUSE).await;
    }
}

async fn refuse(mut stream: Box<dyn Socket>, door: Door, purpose: &PortPurpose) {
    let hint = match purpose.needs_tls {
        true => "It serves only encrypted connections (TLS).",
        false => &purpose.hint,
    };
    let text = format!(
        "This is the {} port of an Ottla node. {hint}\n",
        purpose.name
    );
    let answer = match door {
        Door::Http1 => format!(
            "HTTP/1.1 426 Upgrade Required\r\nupgrade: h2c\r\nconnection: close\r\n\
             content-type: text/plain; charset=utf-8\r\ncontent-length: {}\r\n\r\n{text}",
            text.len()
        )
        .into_bytes(),
        Door::Kafka => kafka_refusal(&*stream).await,
        Door::Tls => vec![0x15, 3, 1, 0, 2, 2, 70],
        Door::Grpc | Door::Replication | Door::Unknown => text.into_bytes(),
    };
    // The client may be gone already.
    let _ = stream.write_all(&answer).await;
    let _ = stream.shutdown().await;
    drain(&mut *stream).await;
}

/// Reads what the client still sends. Otherwise closing the socket could discard the response.
async fn drain(stream: &mut dyn Socket) {
    let mut scratch = [0; 4_096];
    let mut left: usize = 64 * 1024;
    while left > 0 {
        match stream.read(&mut scratch).await {
            Ok(0) | Err(_) => return,
            Ok(read) => left = left.saturating_sub(read),
        }
    }
}

/// The refusal for Kafka clients: an `ApiVersions` response, version 0, with error 35
/// (UNSUPPORTED_VERSION), no APIs, and the request's correlation id.
async fn kafka_refusal(stream: &dyn Socket) -> Vec<u8> {
    let mut request = [0; 12];
    let peeked = stream.peek(&mut request).await.unwrap_or(0);
    let mut answer = Vec::with_capacity(14);
    answer.extend_from_slice(&10u32.to_be_bytes());
    answer.extend_from_slice(if peeked == 12 {
        &request[8..12]
    } else {
        &[0; 4]
    });
    answer.extend_from_slice(&35i16.to_be_bytes());
    answer.extend_from_slice(&0u32.to_be_bytes());
    answer
}
