//! Which path leads to which handler, and who gets that far.

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Body;
use axum::extract::RawPathParams;
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use futures::future::BoxFuture;
use http::{Method, StatusCode};
use ottla_shell::metrics::Metrics;
use ottla_views::timeseries::Scope;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tower::ServiceExt as _;

use crate::answer::{Answer, Failure};
use crate::door::Site;
use crate::login::{ask_to_log_in, log_in, log_out};
use crate::node::{log, metrics, state};
use crate::pages::{
    brokers, clients, drills, groups, history, layout, leaders, messages, mirrors, quorum,
    reassignments, schemas, topics, transactions,
};
use crate::request::{Fields, Request};
use crate::visit::Visit;
use crate::visitor::Visitor;

const STYLE: &str = include_str!("assets/console.css");
const SCRIPT: &str = include_str!("assets/console.js");
/// What is escaped in a segment, so that a path has one spelling.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.');

type Outcome = Result<Answer, Failure>;

/// A request that is being served.
pub struct Call {
    pub site: Arc<Site>,
    pub visitor: Visitor,
    pub request: Request,
}

type OfNode = for<'c> fn(&'c Call) -> BoxFuture<'c, Outcome>;

#[derive(Clone, Copy)]
enum Handler {
    /// For everybody, on every port.
    Probe(OfNode),
    /// For whoever may see or change the node.
    Node(OfNode),
    /// For everybody, where there is a console.
    Public(OfNode),
    /// Like `Node`, in the console. Needs no cluster that answers.
    Drills(OfNode),
    /// Calls the cluster as the visitor.
    Page(for<'v> fn(&'v Visit<'v>) -> BoxFuture<'v, Outcome>),
}

macro_rules! routes {
    ($($($method:ident)|+ $($path:literal)|+ => $kind:ident |$call:ident| $outcome:expr;)*) => {
        &[$((
            &[$(MethodFilter::$method),+],
            &[$($path),+],
            Handler::$kind(|$call| Box::pin(async move { $outcome })),
        ),)*]
    };
}

const ROUTES: &[(&[MethodFilter], &[&str], Handler)] = routes! {
    GET "/livez" => Probe |_it| Ok(state(Ok(())));
    GET "/startedz" => Probe |it| Ok(state(it.site.node.started()));
    GET "/readyz" => Probe |it| Ok(state(it.site.node.ready()));
    GET "/metrics" => Node |it| metrics(&it.site, Metrics::text).await;
    GET "/metrics/kafka" => Node |it| metrics(&it.site, Metrics::kafka_text).await;
    GET | POST | PUT | DELETE "/log" => Node |it| log(&it.site, &it.request);
    GET "/assets/console.css" => Public |_it| Ok(asset("text/css; charset=utf-8", STYLE));
    GET "/assets/console.js" => Public |_it| Ok(asset("text/javascript; charset=utf-8", SCRIPT));
    GET | POST "/login" => Public |it| log_in(&it.site, &it.visitor, &it.request).await;
    POST "/logout" => Public |_it| Ok(log_out());
    GET | POST "/drills" | "/drills/{*rest}" => Drills |it| drills::answer(it.site.drills.as_ref(), &it.request.rest(), &it.request).await;

    GET "/" => Page |it| it.with_charts(Scope::Cluster).await;
    GET "/charts" => Page |it| it.charts(Scope::Cluster).await;
    GET "/brokers" => Page |it| it.page(&brokers::list(it.client).await?);
    GET "/brokers/{id}" => Page |it| it.with_charts(Scope::Broker(it.number("id")?)).await;
    GET "/brokers/{id}/charts" => Page |it| it.charts(Scope::Broker(it.number("id")?)).await;
    GET "/topics" => Page |it| it.page(&topics::list(it.client, it.query())?);
    GET "/topics/{name}" => Page |it| it.with_charts(Scope::Topic(it.name().into())).await;
    GET "/topics/{name}/charts" => Page |it| it.charts(Scope::Topic(it.name().into())).await;
    GET "/topics/{name}/messages" => Page |it| it.page(&messages::load(it.client, &*it.workers().await?, it.name(), it.query()).await?);
    GET "/topics/{name}/messages/{partition}/{offset}" => Page |it| it.page(&it.message().await?);
    GET "/topics/{name}/messages/{partition}/{offset}/value" => Page |it| it.download().await;
    GET "/groups" => Page |it| it.page(&groups::list(it.client, it.query()).await?);
    GET "/groups/{name}" => Page |it| it.with_charts(Scope::Group(it.name().into())).await;
    GET "/groups/{name}/charts" => Page |it| it.charts(Scope::Group(it.name().into())).await;
    GET "/groups/{name}/reset" => Page |it| it.page(&groups::reset(it.client, it.name(), it.query(), false).await?);
    GET "/clients" => Page |it| it.page(&clients::list(it.console, it.client, it.query()).await);
    GET | POST "/access" | "/access/{*rest}" => Page |it| it.access().await;
    GET "/history" => Page |it| it.page(&history::load(it.client, it.query()).await?);
    GET "/leaders" => Page |it| it.page(&leaders::load(it.client, it.query())?);
    GET "/mirrors" => Page |it| it.page(&mirrors::list(it.client, None).await?);
    GET "/mirrors/{name}" => Page |it| it.page(&mirrors::list(it.client, Some(it.name())).await?);
    GET "/quorum" => Page |it| it.page(&quorum::load(it.client).await?);
    GET "/reassignments" => Page |it| it.page(&reassignments::list(it.client).await?);
    GET "/registry" => Page |it| it.page(&schemas::list(it.client, it.query()).await?);
    GET "/registry/{name}" => Page |it| it.page(&schemas::describe(it.client, it.name(), &it.query()).await?);
    GET "/transactions" => Page |it| it.page(&transactions::list(it.client, it.query()).await?);
    GET "/transactions/{name}" => Page |it| it.page(&transactions::describe(it.client, it.name()).await?);

    POST "/topics" => Page |it| it.create_topic().await;
    POST "/topics/{name}/settings" => Page |it| it.alter_topic().await;
    POST "/topics/{name}/partitions" => Page |it| it.grow_topic().await;
    POST "/topics/{name}/delete" => Page |it| it.delete_topic().await;
    POST "/topics/{name}/messages" => Page |it| it.produce().await;
    POST "/groups/{name}/reset" => Page |it| it.page(&groups::reset(it.client, it.name(), it.form().clone(), true).await?);
    POST "/groups/{name}/delete" => Page |it| it.delete_group().await;
    POST "/transactions/{name}/abort" => Page |it| it.abort_transaction().await;
    POST "/mirrors/{name}/pause" => Page |it| it.pause_mirror(true).await;
    POST "/mirrors/{name}/resume" => Page |it| it.pause_mirror(false).await;
    POST "/reassignments/cancel" => Page |it| it.cancel_reassignment().await;
};

/// Only who may see the console learns what it lacks.
const UNKNOWN: Handler = Handler::Page(|it| {
    Box::pin(std::future::ready(Err(match it.request.method {
        Method::GET | Method::HEAD => Failure::not_found("such page"),
        Method::POST => Failure::not_found("such change"),
        _ => Failure::invalid("only GET and POST are served".to_owned()),
    })))
});

static ROUTER: LazyLock<Router> = LazyLock::new(|| {
    let serve = |handler| move |path, request| handle(handler, path, request);
    let mut router = Router::new();
    for (methods, paths, handler) in ROUTES {
        for (path, method) in paths
            .iter()
            .flat_map(|path| methods.iter().map(move |it| (path, it)))
        {
            router = router.route(path, on(*method, serve(*handler)));
        }
    }
    router
        .fallback(serve(UNKNOWN))
        .method_not_allowed_fallback(serve(UNKNOWN))
});

fn asset(kind: &'static str, content: &'static str) -> Answer {
    Answer::new(StatusCode::OK, kind, content)
}

/// The kind of a request, for its metrics.
pub fn api(request: &Request) -> &'static str {
    match request.path.first().map(String::as_str) {
        Some("livez" | "readyz" | "startedz") => "health",
        Some("metrics") => "metrics",
        _ if request.wants_json => "api",
        _ => "console",
    }
}

/// Answers a request.
pub async fn route(call: Call) -> Response {
    let segments = call
        .request
        .path
        .iter()
        .map(|it| utf8_percent_encode(it, ESCAPED).to_string());
    let path = format!("/{}", Vec::from_iter(segments).join("/"));
    let request = http::Request::builder()
        .method(&call.request.method)
        .uri(path);
    let Ok(request) = request.extension(Arc::new(call)).body(Body::empty()) else {
        return Answer::failed(&Failure::invalid("the path is too long".to_owned()), false)
            .into_response();
    };
    let Ok(response) = ROUTER.clone().oneshot(request).await;
    response
}

async fn handle(
    handler: Handler,
    path: Result<RawPathParams, axum::extract::rejection::RawPathParamsRejection>,
    request: axum::extract::Request,
) -> Response {
    let call: Arc<Call> = request
        .extensions()
        .get()
        .cloned()
        .expect("`route` has added the call");
    let path = Fields::of(path.iter().flatten());
    let (requests, api) = (call.site.node.metrics().requests(), api(&call.request));
    requests.of("http", api).inc();
    let answer = admit(handler, &call, path).await.unwrap_or_else(|failure| {
        requests.failed("http", api, failure.status.as_str());
        Answer::failed(&failure, call.request.wants_json)
    });
    answer.into_response()
}

/// Runs a handler for those that it is meant for.
async fn admit(handler: Handler, call: &Call, path: Fields) -> Outcome {
    let Call {
        site,
        visitor,
        request,
    } = call;
    let is_read = matches!(request.method, Method::GET | Method::HEAD);
    if let Handler::Node(_) | Handler::Drills(_) = handler
        && let Err(denied) = site.node.admit(visitor, !is_read).await
    {
        return ask_to_log_in(request, &denied);
    }
    let (consoles, page) = match (handler, &site.consoles) {
        (Handler::Probe(serve) | Handler::Node(serve), _) | (Handler::Public(serve), Some(_)) => {
            return serve(call).await;
        }
        (_, None) => {
            return Err(Failure::not_found(
                "such page on this port; it has /livez, /readyz, /startedz and /metrics",
            ));
        }
        (Handler::Drills(serve), Some(consoles)) => (consoles, Err(serve)),
        (Handler::Page(serve), Some(consoles)) => (consoles, Ok(serve)),
    };
    let user = match site.node.identify(visitor).await {
        Ok(user) => user,
        Err(denied) => return ask_to_log_in(request, &denied),
    };
    let serve = match page {
        Ok(serve) => serve,
        Err(drills) => return layout::for_user(user, drills(call)).await,
    };
    let unknown = Visitor {
        connection: visitor.connection.clone(),
        authorization: None,
    };
    // Credentials that the node ignores are not sent on.
    let visitor = if user.is_some() { visitor } else { &unknown };
    let named = user.as_deref().filter(|_| visitor.credentials().is_some());
    let address = match (
        site.node.forwards_address(visitor, named),
        visitor.connection.peer(),
    ) {
        (Ok(forwards), Some(address)) => forwards.then_some(address),
        (Ok(_), None) => return Err(Failure::unavailable("the connection is closed")),
        (Err(denied), _) => return ask_to_log_in(request, &denied),
    };
    let console = &consoles.of(visitor, address);
    let client = &console.client().await?;
    layout::for_user(
        user,
        serve(&Visit {
            node: &*site.node,
            console,
            client,
            visitor,
            request,
            path,
        }),
    )
    .await
}
