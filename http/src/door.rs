//! Serves the connections of HTTP/1 clients.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use http::header::USER_AGENT;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ottla_client::ClientConfig;
use ottla_shell::listener::{Place, ServeHttp};
use ottla_shell::metrics::{Metrics, product};
use ottla_shell::transport::Unserved;
use ottla_shell::{Connection, HeldStream};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::answer::{Answer, Failure};
use crate::console::Consoles;
use crate::drills::Drills;
use crate::hosts::Hosts;
use crate::request::Request;
use crate::router;
use crate::visitor::{Denied, Session, Visitor};

/// How long a client may take to send the head of its next request.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// The longest life of a connection, whatever its client does.
const CONNECTION_MAX: Duration = Duration::from_secs(3600);
/// How long an answer may take.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// The largest head of a request, in bytes.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// The most requests that are answered at once. Further requests wait, except those of probes.
const REQUESTS_MAX: usize = 32;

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
    /// Whether the console's calls with the credentials of `user` name the visitor's address.
    fn forwards_address(&self, user: Option<&str>) -> Result<bool, Denied>;
    /// Opens a session for a visitor that shows a password.
    fn open_session<'a>(&'a self, visitor: &'a Visitor) -> BoxFuture<'a, Result<Session, Denied>>;
}

/// What a port serves over HTTP.
pub struct Site {
    pub(crate) node: Arc<dyn Node>,
    /// `None` on a port without the console.
    pub(crate) consoles: Option<Consoles>,
    /// `None` on a cluster that does not allow drills.
    pub(crate) drills: Option<Arc<dyn Drills>>,
    pub(crate) hosts: Hosts,
    /// Whether requests may change something.
    pub(crate) is_writable: bool,
    requests: Semaphore,
}

impl Site {
    /// Health and metrics only. `names` are host names under which people reach the node, in
    /// addition to those that cannot be foreign.
    pub fn new(node: Arc<dyn Node>, names: Vec<String>) -> Site {
        Site {
            node,
            consoles: None,
            drills: None,
            hosts: Hosts::new(names),
            is_writable: true,
            requests: Semaphore::new(REQUESTS_MAX),
        }
    }

    /// Refuses all changes.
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

    async fn answer(&self, connection: Connection, request: hyper::Request<Incoming>) -> Answer {
        // Probes do not wait for people who wait for records.
        let _place = match router::is_probe(request.method(), request.uri().path()) {
            true => None,
            false => self.requests.acquire().await.ok(),
        };
        if !router::is_monitoring(request.method(), request.uri().path())
            && let Err(failure) = self.hosts.check(request.method(), request.headers())
        {
            return Answer::failed(&failure, false);
        }
        let visitor = Visitor::new(connection, request.headers());
        let request = match Request::read(request).await {
            Ok(request) => request,
            Err(failure) => return Answer::failed(&failure, false),
        };
        let wants_json = request.wants_json;
        let (requests, api) = (self.node.metrics().requests(), router::api(&request));
        requests.of("http", api).inc();
        match router::route(self, &visitor, request).await {
            Ok(answer) => answer,
            Err(failure) => {
                requests.failed("http", api, failure.status.as_str());
                Answer::failed(&failure, wants_json)
            }
        }
    }
}

/// Serves HTTP connections on `runtime`, so that no page delays producers and consumers.
pub fn door(site: Arc<Site>, runtime: Handle) -> ServeHttp {
    Arc::new(move |stream, place| {
        runtime.spawn(serve(Arc::clone(&site), stream, place));
    })
}

async fn serve(site: Arc<Site>, stream: Unserved, place: Place) {
    let stream = match stream.serve().await {
        Ok(stream) => stream,
        Err(error) => {
            tracing::debug!(%error, "cannot serve an HTTP connection");
            return;
        }
    };
    let stream = HeldStream::new(stream, place);
    let visiting = stream.connection().clone();
    let introduced = OnceLock::new();
    let service = service_fn(|request: hyper::Request<Incoming>| async {
        introduced.get_or_init(|| {
            let agent = request.headers().get(USER_AGENT);
            let agent = agent.and_then(|agent| agent.to_str().ok());
            let (name, version) = product(agent.unwrap_or_default());
            let clients = site.node.metrics().clients();
            clients.enter("http", name, version)
        });
        let answer = timeout(ANSWER_MAX, site.answer(visiting.clone(), request)).await;
        let answer = answer.unwrap_or_else(|_| {
            Answer::failed(
                &Failure::too_late("the cluster did not answer in time"),
                false,
            )
        });
        Ok::<_, Infallible>(answer.into_response())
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
