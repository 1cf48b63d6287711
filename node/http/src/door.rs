//! Serves the connections of HTTP/1 clients, and the requests over HTTP/2 that are not gRPC.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::header::{CONTENT_TYPE, HOST, USER_AGENT};
use http::{Method, Version};
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ottla_client::ClientConfig;
use ottla_shell::listener::ServeHttp;
use ottla_shell::metrics::{Metrics, product};
use ottla_shell::tasks::Task;
use ottla_shell::transport::{Transport, Unserved};
use ottla_shell::{Connection, FairPermit, HeldStream, Place};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::service::Routes;
use tower::ServiceExt as _;

use crate::admission::{Admission, SMALL_BODY_BYTES_MAX, is_small};
use crate::answer::{Answer, Failure};
use crate::base_path::{BasePath, LinkRoot};
use crate::connect::{self, Connect};
use crate::console::Consoles;
use crate::drills::Drills;
use crate::hosts::Hosts;
use crate::request::{BODY_BYTES_MAX, Request};
use crate::router::{self, Call};
use crate::visitor::{Denied, Session, Visitor};
use crate::{login, node, registry};

/// How long a client may take to send the head of its next request.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// The longest life of a connection, whatever its client does.
const CONNECTION_MAX: Duration = Duration::from_secs(3600);
/// How long an answer may take.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// The largest head of a request, in bytes.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// The most requests of one tenant that the console answers at once.
const REQUESTS_MAX: usize = 32;
/// The most scrapes from one address at once.
const SCRAPES_MAX: usize = 8;
/// Enough for the method and the path of a probe or a scrape.
const OPENING_BYTES: usize = 32;

/// Where HTTP is served, so that it delays no producer or consumer.
#[derive(Clone)]
pub struct HttpRuntimes {
    /// Probes and metrics, which no page may delay.
    pub monitoring: Handle,
    /// The console and the schema registry.
    pub pages: Handle,
}

/// What the door asks its node.
pub trait Node: Send + Sync {
    /// Whether the node has started; otherwise what it is doing.
    fn started(&self) -> Result<(), String>;
    /// Whether the node serves; otherwise why not.
    fn ready(&self) -> Result<(), String>;
    /// What the process logs, as a filter of levels.
    fn log_filter(&self) -> String;
    /// Logs according to another filter from now on.
    fn set_log_filter(&self, filter: &str) -> Result<(), String>;
    /// The node's metrics.
    fn metrics(&self) -> &Metrics;
    /// The name of a visitor; `None` for somebody unknown whom the node serves.
    fn identify<'a>(
        &'a self,
        visitor: &'a Visitor,
    ) -> BoxFuture<'a, Result<Option<String>, Denied>>;
    /// Refuses a visitor that may not see the node's state, or change it.
    fn admit<'a>(
        &'a self,
        visitor: &'a Visitor,
        changes: bool,
    ) -> BoxFuture<'a, Result<(), Denied>>;
    /// The schema registry, with the visitor's permissions.
    fn schema_registry<'a>(
        &'a self,
        visitor: &'a Visitor,
    ) -> BoxFuture<'a, Result<Arc<dyn ottla_schema_rest::Registry>, Denied>>;
    /// Whether the console's calls with the credentials of `user` name the visitor's address.
    fn forwards_address(&self, visitor: &Visitor, user: Option<&str>) -> Result<bool, Denied>;
    /// Opens a session for a visitor that shows a password.
    fn open_session<'a>(&'a self, visitor: &'a Visitor) -> BoxFuture<'a, Result<Session, Denied>>;
}

/// How browsers reach a node, and what they call its cluster.
#[derive(Debug, Default)]
pub struct SiteSettings {
    pub advertised_hosts: Vec<String>,
    /// `console.hosts`.
    pub proxy_hosts: Vec<String>,
    pub base_path: BasePath,
    pub cluster_name: Option<String>,
}

/// What a port serves over HTTP.
pub struct Site {
    pub(crate) node: Arc<dyn Node>,
    /// `None` on a port without the console.
    pub(crate) consoles: Option<Consoles>,
    /// `None` on a cluster whose console runs no drills.
    pub(crate) drills: Option<Arc<dyn Drills>>,
    pub(crate) hosts: Hosts,
    pub(crate) base_path: BasePath,
    pub(crate) cluster_name: Option<String>,
    /// Set by the first page that calls the cluster, so that the drills' pages can show the id.
    pub(crate) cluster_id: OnceLock<String>,
    /// Whether requests may change something.
    pub(crate) is_writable: bool,
    /// Whether the port stands in for that of the JMX exporter.
    is_exporter: bool,
    requests: Admission,
    scrapes: Admission,
    /// `None` on a port without the schema registry.
    registry_requests: Option<Admission>,
    /// `None` on a port without services for clients.
    connect: Option<Connect>,
}

impl Site {
    /// Health and metrics only.
    pub fn new(node: Arc<dyn Node>, settings: SiteSettings) -> Site {
        Site {
            node,
            consoles: None,
            drills: None,
            hosts: Hosts::new(&settings.advertised_hosts, settings.proxy_hosts),
            base_path: settings.base_path,
            cluster_name: settings.cluster_name,
            cluster_id: OnceLock::new(),
            is_writable: true,
            is_exporter: false,
            requests: Admission::new(REQUESTS_MAX),
            scrapes: Admission::new(SCRAPES_MAX),
            registry_requests: None,
            connect: None,
        }
    }

    /// Adds the REST API of the schema registry.
    #[must_use]
    pub fn with_schema_registry(self) -> Site {
        Site {
            registry_requests: Some(Admission::new(registry::REQUESTS_MAX)),
            ..self
        }
    }

    /// Serves the unary calls of these gRPC services by the Connect protocol.
    #[must_use]
    pub fn with_connect(self, services: Routes) -> Site {
        Site {
            connect: Some(Connect::new(services)),
            ..self
        }
    }

    /// Answers every request with Kafka's metrics, without a login, as the JMX exporter does.
    #[must_use]
    pub fn for_exporter(self) -> Site {
        Site {
            is_exporter: true,
            ..self
        }
    }

    /// Refuses changes of the node.
    #[must_use]
    pub fn read_only(self) -> Site {
        Site {
            is_writable: false,
            ..self
        }
    }

    /// Adds the console. It reaches the cluster as `config` says, with the visitor's credentials.
    /// The certificate in `config` is the node's. `extra_ca` is trusted for those of brokers, too.
    #[must_use]
    pub fn with_console(self, config: ClientConfig, extra_ca: Option<PathBuf>) -> Site {
        Site {
            consoles: Some(Consoles::new(config, extra_ca)),
            ..self
        }
    }

    /// Lets the console start drills.
    #[must_use]
    pub fn with_drills(self, drills: Arc<dyn Drills>) -> Site {
        Site {
            drills: Some(drills),
            ..self
        }
    }

    /// Reads a request and takes its permits. A client that has not authenticated may send only a
    /// small body.
    async fn read(
        &self,
        visitor: &Visitor,
        request: hyper::Request<Body>,
    ) -> Result<(Request, Vec<FairPermit>), Answer> {
        let wants_json = crate::request::wants_json(&request);
        let read = async |request, bytes_max| {
            let read = Request::read(request, bytes_max).await;
            read.map_err(|failure| Answer::failed(&failure, wants_json))
        };
        // Probes do not wait for people who wait for records.
        if node::is_probe(request.method(), request.uri().path()) {
            return Ok((read(request, 0).await?, Vec::new()));
        }
        let address = format!("{:?}", visitor.connection.peer());
        if node::is_monitoring(request.method(), request.uri().path()) {
            let request = read(request, SMALL_BODY_BYTES_MAX).await?;
            return Ok((request, vec![self.scrapes.request(&address).await]));
        }
        let is_large = request.body().size_hint().lower() > SMALL_BODY_BYTES_MAX as u64;
        let (user, is_small) = match self.node.identify(visitor).await {
            Ok(user) => (user, is_small(request.body())),
            Err(Denied::Unknown(message)) if is_large => return Err(login::unauthorized(&message)),
            Err(_) => (None, true),
        };
        let tenant = user.map_or(address, |it| format!("User:{it}"));
        let mut permits = Vec::from_iter(self.requests.upload(&tenant, is_small).await);
        let request = read(
            request,
            if is_small {
                SMALL_BODY_BYTES_MAX
            } else {
                BODY_BYTES_MAX
            },
        )
        .await?;
        permits.push(self.requests.request(&tenant).await);
        Ok((request, permits))
    }

    async fn answer(
        self: &Arc<Site>,
        connection: Connection,
        request: hyper::Request<Body>,
    ) -> Answer {
        if self.is_exporter {
            let _permit = self
                .scrapes
                .request(&format!("{:?}", connection.peer()))
                .await;
            let answer = node::metrics(self, Metrics::kafka_text).await;
            return answer.unwrap_or_else(|it| Answer::failed(&it, false));
        }
        if let Some(connect) = self
            .connect
            .as_ref()
            .filter(|_| connect::is_meant(&request))
        {
            return connect.answer(self, connection, request).await;
        }
        let visitor = Visitor::new(connection, request.headers(), &self.base_path);
        if let Some(permits) = self
            .registry_requests
            .as_ref()
            .filter(|_| registry::is_meant(&request))
        {
            return registry::answer(self, permits, &visitor, request).await;
        }
        if !node::is_monitoring(request.method(), request.uri().path())
            && let Err(failure) = self.hosts.check(request.method(), request.headers())
        {
            return Answer::failed(&failure, false);
        }
        match self.read(&visitor, request).await {
            Ok((request, _permit)) => {
                router::route(Call {
                    site: Arc::clone(self),
                    visitor,
                    request,
                })
                .await
            }
            Err(refusal) => refusal,
        }
    }
}

/// Serves HTTP/1 connections, each on the runtime that its first request belongs to.
pub fn door(site: Arc<Site>, runtimes: HttpRuntimes) -> ServeHttp {
    Arc::new(move |stream, place| {
        let opening = open(Arc::clone(&site), runtimes.pages.clone(), stream, place);
        Task::request(opening).start_on(&runtimes.monitoring);
    })
}

/// Serves the site beside gRPC. Browsers and gRPC proxies offer the same protocols by ALPN, so only
/// their requests tell them apart.
pub fn with_http2(routes: Routes, site: Arc<Site>, runtimes: HttpRuntimes) -> Routes {
    let routes = routes.prepare();
    let serve = move |mut request: hyper::Request<Body>| {
        let kind = request.headers().get(CONTENT_TYPE);
        let is_grpc = kind.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
        let connection = request
            .extensions()
            .get::<Connection>()
            .filter(|it| !is_grpc && (it.is_encrypted() || connect::is_meant(&request)));
        let Some(connection) = connection.cloned() else {
            return routes.clone().oneshot(request).left_future();
        };
        if let Some(Ok(host)) = request.uri().authority().map(|it| it.as_str().parse()) {
            request.headers_mut().insert(HOST, host);
        }
        let runtime = match node::is_monitoring(request.method(), request.uri().path()) {
            true => &runtimes.monitoring,
            false => &runtimes.pages,
        };
        respond_on(runtime.clone(), Arc::clone(&site), connection, request)
            .map(Ok)
            .right_future()
    };
    let service =
        tower::service_fn(move |request: hyper::Request<_>| serve(request.map(Body::new)));
    axum::Router::new().fallback_service(service).into()
}

/// The task on the other runtime ends when the client has gone.
async fn respond_on(
    runtime: Handle,
    site: Arc<Site>,
    connection: Connection,
    request: hyper::Request<Body>,
) -> hyper::Response<Body> {
    let mut task = JoinSet::new();
    Task::request(respond(site, connection, request)).start_in_on(&mut task, &runtime);
    let response = task.join_next().await.and_then(Result::ok);
    response.unwrap_or_else(|| {
        let failure = Failure::unavailable("the request was aborted");
        Answer::failed(&failure, false)
            .into_response(&LinkRoot::default())
            .map(Body::new)
    })
}

async fn respond(
    site: Arc<Site>,
    connection: Connection,
    mut request: hyper::Request<Body>,
) -> hyper::Response<Body> {
    let root = site.base_path.strip(request.uri_mut());
    connection.introduce(|| {
        let agent = request.headers().get(USER_AGENT);
        let agent = agent.and_then(|agent| str::from_utf8(agent.as_bytes()).ok());
        let (name, version) = product(agent.unwrap_or_default());
        site.node.metrics().clients().enter("http", name, version)
    });
    // Only for HTTP/1 does hyper leave out the body itself.
    let omits_body = (request.method(), request.version()) == (&Method::HEAD, Version::HTTP_2);
    let answer = timeout(ANSWER_MAX, site.answer(connection, request)).await;
    let answer = answer.unwrap_or_else(|_| {
        let failure = Failure::too_late("the cluster did not answer in time");
        Answer::failed(&failure, false)
    });
    answer.into_response(&root).map(|body| match omits_body {
        true => Body::empty(),
        false => Body::new(body),
    })
}

async fn open(site: Arc<Site>, pages: Handle, stream: Unserved, place: Place) {
    let opened = async {
        let (mut stream, mut opening) = (stream.serve().await?, [0; OPENING_BYTES]);
        timeout(IDLE_MAX, stream.peek(&mut opening)).await??;
        std::io::Result::Ok((stream, node::begins_with_monitoring(&opening)))
    };
    match opened.await {
        Ok((stream, true)) => serve(site, stream, place, Some(pages)).await,
        Ok((stream, false)) => {
            drop(Task::request(serve(site, stream, place, None)).start_on(&pages))
        }
        Err(error) => tracing::debug!(%error, "cannot serve an HTTP connection"),
    }
}

/// With `pages`, only probes and scrapes are answered on the current runtime.
async fn serve(site: Arc<Site>, mut stream: Transport, place: Place, pages: Option<Handle>) {
    if let Err(error) = stream.reattach() {
        return tracing::debug!(%error, "cannot serve an HTTP connection");
    }
    let stream = HeldStream::accepted(stream, place);
    let visiting = stream.connection().clone();
    let service = service_fn(|request: hyper::Request<Incoming>| {
        let is_page = !node::is_monitoring(request.method(), request.uri().path());
        let (site, connection, request) =
            (Arc::clone(&site), visiting.clone(), request.map(Body::new));
        let response = match pages.clone().filter(|_| is_page) {
            Some(pages) => respond_on(pages, site, connection, request).left_future(),
            None => respond(site, connection, request).right_future(),
        };
        response.map(Ok::<_, Infallible>)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_MAX)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    if let Ok(Err(error)) = timeout(CONNECTION_MAX, connection).await {
        tracing::debug!(%error, "an HTTP connection ended");
    }
}
