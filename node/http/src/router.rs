//! Which path leads to which handler, and who gets that far.

use std::sync::{Arc, LazyLock};

use axum::body::Body;
use axum::extract::RawPathParams;
use axum::routing::{MethodFilter, on};
use axum::{Extension, Router};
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
use crate::pages::layout::Identity;
use crate::pages::topics::create::SETTING;
use crate::pages::{
    brokers, clients, drills, groups, history, leaders, mirrors, quorum, reassignments, records,
    schemas, topic, topics, transactions,
};
use crate::request::{Fields, Request};
use crate::visit::{Outcome, Visit};
use crate::visitor::Visitor;

const STYLE: &str = include_str!("assets/console.css");
const SCRIPT: &str = include_str!("assets/console.js");
/// What is escaped in a segment, so that a path has one spelling.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-');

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

/// A route with data, or one that changes the cluster, lists the fields that it accepts.
macro_rules! routes {
    ($(
        $($method:ident)|+ $($path:literal)|+ $(with $fields:expr)?
            => $kind:ident |$call:ident| $outcome:expr;
    )*) => {
        &[$((
            &[$(MethodFilter::$method),+],
            &[$($path),+],
            Handler::$kind(|$call| Box::pin(async move {
                $($call.request.accept_only(&$fields)?;)?
                $outcome
            })),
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
    POST "/logout" => Public |it| Ok(log_out(&it.site));
    GET | POST "/drills" | "/drills/{*rest}" => Drills |it| drills::answer(it.site.drills.as_ref(), &it.request.rest(), &it.request).await;

    GET "/" with ["range"] => Page |it| it.with_charts(Scope::Cluster).await;
    GET "/charts" with ["range"] => Page |it| it.charts(Scope::Cluster).await;
    GET "/brokers" with [] => Page |it| it.page(&brokers::list(it.client).await?);
    GET "/brokers/{id}" with ["range"] => Page |it| it.with_charts(Scope::Broker(it.number("id")?)).await;
    GET "/brokers/{id}/charts" with ["range"] => Page |it| it.charts(Scope::Broker(it.number("id")?)).await;
    GET "/topics" with ["search", "internal", "sort", "page"] => Page |it| it.page(&topics::list(it).await?);
    GET "/create-topic" => Page |it| Ok(topics::create::form(it));
    GET "/restore-topic" => Page |it| it.or_form(topics::restore::plan(it).await, async { Ok(topics::restore::form(it)) }).await;
    GET "/topics/{name}" with ["range"] => Page |it| it.with_charts(Scope::Topic(it.name().into())).await;
    GET "/topics/{name}/charts" with ["range"] => Page |it| it.charts(Scope::Topic(it.name().into())).await;
    GET "/topics/{name}/consumers" with ["search"] => Page |it| it.page(&groups::list::of_topic(it).await?);
    GET "/topics/{name}/settings" with [] => Page |it| topic::settings::show(it).await;
    GET "/topics/{name}/partitions" => Page |it| topic::changes::partitions_form(it).await;
    GET "/topics/{name}/replication-factor" => Page |it| topic::changes::replication_factor_form(it).await;
    GET "/topics/{name}/delete" => Page |it| topic::changes::delete_form(it).await;
    GET "/topics/{name}/delete-records" => Page |it| it.or_form(topic::delete_records::plan(it).await, async { Ok(topic::delete_records::form(it)) }).await;
    GET "/topics/{name}/produce" => Page |it| records::produce::form(it).await;
    GET "/topics/{name}/messages" with records::SEARCH_FIELDS => Page |it| it.or_form(records::search(it).await, async { Ok(records::form(it)) }).await;
    GET "/topics/{name}/messages/{partition}/{offset}" with [] => Page |it| it.page(&records::one(it).await?);
    GET "/topics/{name}/messages/{partition}/{offset}/value" => Page |it| it.download().await;
    GET "/groups" with ["search"] => Page |it| it.page(&groups::list::all(it).await?);
    GET "/groups/{name}/delete" => Page |it| groups::delete_form(it).await;
    GET "/groups/{name}" with ["range"] => Page |it| it.with_charts(Scope::Group(it.name().into())).await;
    GET "/groups/{name}/charts" with ["range"] => Page |it| it.charts(Scope::Group(it.name().into())).await;
    GET "/groups/{name}/reset" => Page |it| it.or_form(groups::reset::plan(it).await, async { Ok(groups::reset::form(it)) }).await;
    GET "/clients" with ["search", "client", "protocol", "broker", "errors"] => Page |it| it.page(&clients::list(it.console, it.client, it.query()).await);
    GET | POST "/access" | "/access/{*rest}" => Page |it| it.access().await;
    GET "/history" with ["topic", "partition", "broker", "limit"] => Page |it| it.page(&history::load(it.client, it.query()).await?);
    GET "/leaders" with ["topic", "search"] => Page |it| it.page(&leaders::load(it.client, it.query())?);
    GET "/mirrors" with [] => Page |it| it.page(&mirrors::list(it.client, None).await?);
    GET "/mirrors/{name}" with [] => Page |it| it.page(&mirrors::list(it.client, Some(it.name())).await?);
    GET "/quorum" with [] => Page |it| it.page(&quorum::load(it.client).await?);
    GET "/reassignments" with [] => Page |it| it.page(&reassignments::list(it).await?);
    GET "/reassignments/new" => Page |it| reassignments::start::form(it).await;
    GET "/register-schema" => Page |it| schemas::register::form(it).await;
    GET "/registry/{name}/delete" => Page |it| schemas::changes::delete_form(it).await;
    GET "/registry" with ["prefix", "deleted", "offset"] => Page |it| it.page(&schemas::list(it.client, it.query()).await?);
    GET "/registry/{name}" with ["version", "from"] => Page |it| it.page(&schemas::describe(it.client, it.name(), &it.query()).await?);
    GET "/transactions" with ["search"] => Page |it| it.page(&transactions::list(it.client, it.query()).await?);
    GET "/transactions/{name}" with [] => Page |it| it.page(&transactions::describe(it.client, it.name()).await?);

    POST "/topics" with ["name", "partitions", "replication_factor", "configs", SETTING] => Page |it| it.or_form(topics::create::create(it).await, async { Ok(topics::create::form(it)) }).await;
    POST "/restore-topic" with topics::restore::FIELDS => Page |it| it.or_form(topics::restore::restore(it).await, async { Ok(topics::restore::form(it)) }).await;
    POST "/topics/{name}/settings" with ["setting", "value", "ask"] => Page |it| it.or_form(topic::settings::alter(it).await, topic::settings::show(it)).await;
    POST "/topics/{name}/partitions" with ["partitions"] => Page |it| it.or_form(topic::changes::add_partitions(it).await, topic::changes::partitions_form(it)).await;
    POST "/topics/{name}/replication-factor" with ["replication_factor", "ask"] => Page |it| it.or_form(topic::changes::set_replication_factor(it).await, topic::changes::replication_factor_form(it)).await;
    POST "/topics/{name}/delete" with ["name", "topic_id"] => Page |it| it.or_form(topic::changes::delete(it).await, topic::changes::delete_form(it)).await;
    POST "/topics/{name}/delete-records" with ["name", "topic_id", "offsets", "before", "partition"] => Page |it| it.or_form(topic::delete_records::delete(it).await, topic::delete_records::plan(it)).await;
    POST "/topics/{name}/messages" with records::produce::FIELDS => Page |it| it.or_form(records::produce::produce(it).await, records::produce::form(it)).await;
    POST "/check-schema" with schemas::register::FIELDS => Page |it| it.or_form(schemas::register::check(it).await, schemas::register::form(it)).await;
    POST "/register-schema" with schemas::register::FIELDS => Page |it| it.or_form(schemas::register::register(it).await, schemas::register::form(it)).await;
    POST "/schema-compatibility" with ["subject", "level"] => Page |it| schemas::changes::set_compatibility(it).await;
    POST "/registry/{name}/delete" with ["version", "permanent", "name"] => Page |it| it.or_form(schemas::changes::delete(it).await, schemas::changes::delete_form(it)).await;
    POST "/reassignments/new" with ["replicas:*", "topic", "balance", "without"] => Page |it| it.or_form(reassignments::start::start(it).await, reassignments::start::form(it)).await;
    POST "/reassignments/throttle" with ["rate"] => Page |it| reassignments::set_throttle(it).await;
    POST "/groups/{name}/reset" with ["to", "topic", "planned"] => Page |it| it.or_form(groups::reset::execute(it).await, async { Ok(groups::reset::form(it)) }).await;
    POST "/groups/{name}/delete" with [] => Page |it| it.delete_group().await;
    POST "/transactions/{name}/abort" with ["number"] => Page |it| it.abort_transaction().await;
    POST "/mirrors/{name}/pause" with ["topic"] => Page |it| it.pause_mirror(true).await;
    POST "/mirrors/{name}/resume" with ["topic"] => Page |it| it.pause_mirror(false).await;
    POST "/reassignments/cancel" with ["topic", "partition"] => Page |it| it.cancel_reassignment().await;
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

/// Whether a route of the console or of the schema registry begins with this segment.
pub fn is_reserved(segment: &str) -> bool {
    let mut paths = ROUTES.iter().flat_map(|(_, paths, _)| *paths);
    paths.any(|it| it.split('/').nth(1) == Some(segment))
        || segment == "api"
        || ottla_schema_rest::is_route(segment)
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
pub async fn route(call: Call) -> Answer {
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
        return Answer::failed(&Failure::invalid("the path is too long".to_owned()), false);
    };
    let Ok(mut response) = ROUTER.clone().oneshot(request).await;
    response
        .extensions_mut()
        .remove()
        .expect("`handle` serves every route")
}

async fn handle(
    handler: Handler,
    path: Result<RawPathParams, axum::extract::rejection::RawPathParamsRejection>,
    request: axum::extract::Request,
) -> Extension<Answer> {
    let call: Arc<Call> = request
        .extensions()
        .get()
        .cloned()
        .expect("`route` has added the call");
    let path = Fields::of(path.iter().flatten());
    let (requests, api) = (call.site.node.metrics().requests(), api(&call.request));
    requests.of("http", api).inc();
    let mut identity = Identity {
        cluster: call.site.cluster_name.clone(),
        user: None,
    };
    let answer = admit(handler, &call, path, &mut identity)
        .await
        .unwrap_or_else(|failure| {
            requests.failed("http", api, failure.status.as_str());
            Answer::failed(&failure, call.request.wants_json)
        });
    if let Some(status) = answer.form_error() {
        requests.failed("http", api, status.as_str());
    }
    Extension(answer.with_identity(identity))
}

/// Runs a handler for those that it is meant for, and fills in the identity of its page.
async fn admit(handler: Handler, call: &Call, path: Fields, identity: &mut Identity) -> Outcome {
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
    identity.user.clone_from(&user);
    identity.cluster = site
        .cluster_name
        .as_ref()
        .or(site.cluster_id.get())
        .cloned();
    let serve = match page {
        Ok(serve) => serve,
        Err(drills) => return drills(call).await,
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
    let cluster_id = site
        .cluster_id
        .get_or_init(|| client.cluster().cluster_id.clone());
    identity.cluster.get_or_insert_with(|| cluster_id.clone());
    serve(&Visit {
        node: &*site.node,
        console,
        client,
        visitor,
        user,
        request,
        path,
    })
    .await
}
