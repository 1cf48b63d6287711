//! Hands the requests of the schema registry's clients to its REST API.

use bytes::Bytes;
use http::header::{ACCEPT, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{Response, StatusCode};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use ottla_schema::limits::{ANNEX_BYTES_MAX, SCHEMA_BYTES_MAX};
use ottla_schema::{Code, Error};
use ottla_schema_rest::{CONTENT_TYPE, failure, is_route, serve};
use tonic::body::Body;

use crate::admission::{Admission, is_small};
use crate::answer::Answer;
use crate::door::Site;
use crate::login::CHALLENGE;
use crate::visitor::{Denied, Visitor};

/// Escaping makes a schema longer.
const BODY_BYTES_MAX: usize = 2 * (SCHEMA_BYTES_MAX + ANNEX_BYTES_MAX);
/// The most requests of one tenant that are served at once. They do not wait for the console's.
pub const REQUESTS_MAX: usize = 64;

/// By its path, or by what it accepts: then even an unknown path gets an error that it can read.
pub fn is_meant(request: &hyper::Request<Body>) -> bool {
    let accepted = request
        .headers()
        .get(ACCEPT)
        .and_then(|it| it.to_str().ok());
    is_route(request.uri().path()) || accepted.is_some_and(|it| it.contains("vnd.schemaregistry"))
}

pub async fn answer(
    site: &Site,
    admission: &Admission,
    visitor: &Visitor,
    request: hyper::Request<Body>,
) -> Answer {
    let requests = site.node.metrics().requests();
    requests.of("http", "registry").inc();
    let response = respond(site, admission, visitor, request).await;
    let (head, body) = response.unwrap_or_else(|it| failure(&it)).into_parts();
    if !head.status.is_success() {
        requests.failed("http", "registry", head.status.as_str());
    }
    let answer = Answer::new(head.status, CONTENT_TYPE, body);
    match head.status {
        StatusCode::UNAUTHORIZED => {
            answer.with(WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE))
        }
        StatusCode::TOO_MANY_REQUESTS => answer.with(RETRY_AFTER, HeaderValue::from_static("1")),
        _ => answer,
    }
}

async fn respond(
    site: &Site,
    admission: &Admission,
    visitor: &Visitor,
    request: hyper::Request<Body>,
) -> Result<Response<Bytes>, Error> {
    let (head, body) = request.into_parts();
    site.hosts
        .check(&head.method, &head.headers)
        .map_err(|it| Code::FORBIDDEN.with(it.error))?;
    let registry = site
        .node
        .schema_registry(visitor)
        .await
        .map_err(|denied| match denied {
            Denied::Unknown(message) => Code::UNAUTHENTICATED.with(message),
            Denied::Forbidden(message) => Code::FORBIDDEN.with(message),
            Denied::Unavailable(message) => Code::NO_LEADER.with(message),
        })?;
    let tenant = registry.tenant();
    let _upload = admission.upload(&tenant, is_small(&body)).await;
    let body = Limited::new(body, BODY_BYTES_MAX)
        .collect()
        .await
        .map_err(|error| match error.is::<LengthLimitError>() {
            true => Code::TOO_LARGE.with(format!(
                "a request has at most {BODY_BYTES_MAX} bytes, and a schema {SCHEMA_BYTES_MAX}"
            )),
            false => Code::BAD_REQUEST.with(format!("the request cannot be read: {error}")),
        })?;
    let _place = admission.request(&tenant).await;
    let target = head.uri.path_and_query().map_or("/", |it| it.as_str());
    Ok(serve(registry, head.method, target, body.to_bytes()).await)
}
