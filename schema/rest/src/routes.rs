//! Which path leads to which handler.

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Body;
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{RawPathParams, Request};
use axum::routing::{MethodFilter, on};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderValue, Method, Response, StatusCode, header};
use ottla_schema::registry::{self, Reply};
use ottla_schema::wire::SchemaId;
use ottla_schema::worker::Workers;
use ottla_schema::{Code, Error, Rendering, Result};
use serde_json::json;
use tower::ServiceExt as _;

use crate::handlers::{Output, json};
use crate::parameters::Call;

pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The first segments of all paths, also of those that are not supported.
const ROOTS: [&str; 10] = [
    "associations",
    "compatibility",
    "config",
    "contexts",
    "dek-registry",
    "exporters",
    "mode",
    "schemas",
    "subjects",
    "v1",
];

/// The work on a request.
pub type Serving<'a> = BoxFuture<'a, Response<Bytes>>;

/// The registry and its workers, for one caller.
pub trait Registry: Workers {
    fn call(&self, request: registry::Request) -> BoxFuture<'_, Result<Reply>>;
    fn render(&self, id: SchemaId, rendering: Rendering) -> BoxFuture<'_, Result<String>>;
    /// Delays or refuses a request whose caller is over its quota, and counts the request's time.
    fn within_quota<'a>(&'a self, serving: Serving<'a>) -> Serving<'a>;
    /// Whom the caller's requests are counted for.
    fn tenant(&self) -> String;
    fn cluster_id(&self) -> String;
}

type Handler = for<'c> fn(&'c Call) -> BoxFuture<'c, Output>;

macro_rules! routes {
    ($($method:ident $($path:literal)|+ => |$call:ident| $output:expr;)*) => {
        &[$((MethodFilter::$method, &[$($path),+], |$call| Box::pin(async move { $output })),)*]
    };
}

const ROUTES: &[(MethodFilter, &[&str], Handler)] = routes! {
    GET "/" => |_it| json(&json!({}));
    GET "/contexts" => |_it| json(&["."]);
    GET "/v1/metadata/id" => |it| it.cluster();
    GET "/v1/metadata/version" => |_it| json(&json!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""}));
    POST "/v1/import" => |it| it.import().await;
    GET "/associations/resources/{namespace}/{name}" => |_it| json(&json!([]));
    GET "/subjects" => |it| it.subjects().await;
    POST "/subjects/{subject}" => |it| it.look_up().await;
    DELETE "/subjects/{subject}" | "/subjects/{subject}/versions/{version}" => |it| it.delete().await;
    GET "/subjects/{subject}/metadata" => |it| it.with_metadata().await;
    GET "/subjects/{subject}/versions" => |it| it.versions().await;
    POST "/subjects/{subject}/versions" => |it| it.register().await;
    GET "/subjects/{subject}/versions/{version}" => |it| json(&it.version().await?);
    GET "/subjects/{subject}/versions/{version}/schema" => |it| Ok(it.version().await?.definition.schema.clone().into());
    GET "/subjects/{subject}/versions/{version}/referencedby" => |it| it.referrers().await;
    GET "/schemas" => |it| it.schemas().await;
    GET "/schemas/types" => |_it| json(&ottla_schema::Format::ALL);
    GET "/schemas/ids/{id}" | "/schemas/guids/{guid}" => |it| it.schema().await;
    GET "/schemas/ids/{id}/schema" => |it| Ok(it.found().await?.definition.schema.clone().into());
    GET "/schemas/ids/{id}/subjects" => |it| it.uses(false).await;
    GET "/schemas/ids/{id}/versions" => |it| it.uses(true).await;
    GET "/schemas/guids/{guid}/ids" => |it| json(&[json!({"context": ".", "id": it.found().await?.id})]);
    POST "/compatibility/subjects/{subject}/versions" | "/compatibility/subjects/{subject}/versions/{version}" => |it| it.check().await;
    GET "/config" | "/config/{subject}" => |it| it.config().await;
    PUT "/config" | "/config/{subject}" => |it| it.set_config().await;
    DELETE "/config" | "/config/{subject}" => |it| it.delete_config().await;
    GET "/mode" | "/mode/{subject}" => |it| it.mode().await;
    PUT "/mode" | "/mode/{subject}" => |it| it.set_mode().await;
    DELETE "/mode" | "/mode/{subject}" => |it| it.delete_mode().await;
};

/// What a request brings along through the router.
#[derive(Clone)]
struct Given(Arc<dyn Registry>, Bytes);

static ROUTER: LazyLock<Router> = LazyLock::new(|| {
    let mut router = Router::new();
    for (method, paths, handler) in ROUTES {
        for path in *paths {
            router = router.route(
                path,
                on(*method, move |path, request| {
                    handle(*handler, path, request)
                }),
            );
        }
    }
    // Serializers rely on the body of a 404.
    let refuse =
        |code: Code, message| move || async move { failure(&code.with(message)).map(Body::from) };
    router
        .fallback(refuse(Code::NO_ROUTE, "HTTP 404 Not Found"))
        .method_not_allowed_fallback(refuse(Code::WRONG_METHOD, "HTTP 405 Method Not Allowed"))
});

async fn handle(
    handler: Handler,
    path: Result<RawPathParams, RawPathParamsRejection>,
    mut request: Request,
) -> Response<Body> {
    let (Ok(path), Some(Given(registry, body))) = (path, request.extensions_mut().remove()) else {
        return failure(&Code::INVALID_SUBJECT.with("the path is not valid UTF-8")).map(Body::from);
    };
    let query = form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes());
    let call = Call {
        registry,
        path: path
            .iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        query: query.into_owned().collect(),
        body,
    };
    match handler(&call).await {
        Ok(body) => respond(StatusCode::OK, body).map(Body::from),
        Err(error) => failure(&error).map(Body::from),
    }
}

fn respond(status: StatusCode, body: Vec<u8>) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(body));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    response
}

pub fn failure(error: &Error) -> Response<Bytes> {
    let status = StatusCode::from_u16(error.error_code.status());
    respond(
        status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
        json(error).unwrap_or_default(),
    )
}

/// Whether a path is the registry's. Its root is not, because the console has that.
pub fn is_route(path: &str) -> bool {
    ROOTS.contains(
        &path
            .split('/')
            .find(|it| !it.is_empty())
            .unwrap_or_default(),
    )
}

/// Serves a request. `target` is the path with its query; empty segments do not count.
pub async fn serve(
    registry: Arc<dyn Registry>,
    method: Method,
    target: &str,
    body: Bytes,
) -> Response<Bytes> {
    let serving = Box::pin(route(Arc::clone(&registry), method, target, body));
    registry.within_quota(serving).await
}

async fn route(
    registry: Arc<dyn Registry>,
    method: Method,
    target: &str,
    body: Bytes,
) -> Response<Bytes> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let segments = Vec::from_iter(path.split('/').filter(|it| !it.is_empty()));
    let request = Request::builder()
        .method(method)
        .uri(format!("/{}?{query}", segments.join("/")));
    let Ok(request) = request.extension(Given(registry, body)).body(Body::empty()) else {
        return failure(&Code::BAD_REQUEST.with("the path is invalid"));
    };
    let Ok(response) = ROUTER.clone().oneshot(request).await;
    let (head, body) = response.into_parts();
    Response::from_parts(
        head,
        axum::body::to_bytes(body, usize::MAX)
            .await
            .unwrap_or_default(),
    )
}
