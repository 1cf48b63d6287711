//! The unary calls of `ottla.v1` by the Connect protocol. A request becomes a gRPC request to the
//! services of the same port, which authenticate it and apply ACLs and quotas.

use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;
use http::header::{ALLOW, AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, USER_AGENT};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use ottla_proto::status::{canonical_name, from_status};
use ottla_shell::Connection;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, SerializeOptions};
use serde_json::json;
use tokio::time::{Instant, timeout_at};
use tonic::body::Body;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use crate::admission::{Admission, is_small};
use crate::answer::Answer;
use crate::door::Site;
use crate::json_nulls;
use crate::visitor::{Denied, Visitor};

const JSON: &str = "application/json";
const PROTOBUF: &str = "application/proto";
const BODY_BYTES_MAX: usize = 2 << 20;
/// How long a refusal waits for the rest of its request.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
/// The most requests of one tenant that are served at once.
const REQUESTS_MAX: usize = 256;
/// Below the time after which any HTTP request is given up.
const TIMEOUT_MS_MAX: u64 = 25_000;
/// The compression flag and the length before a gRPC message.
const PREFIX_BYTES: usize = 5;

static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(ottla_proto::CLIENT_DESCRIPTORS).expect("the build has checked them")
});

pub fn is_meant(request: &hyper::Request<Body>) -> bool {
    request.uri().path().starts_with("/ottla.v1.")
}

pub struct Connect {
    services: Routes,
    admission: Admission,
}

impl Connect {
    pub fn new(services: Routes) -> Connect {
        Connect {
            services: services.prepare(),
            admission: Admission::new(REQUESTS_MAX),
        }
    }

    pub async fn answer(
        &self,
        site: &Site,
        connection: Connection,
        request: hyper::Request<Body>,
    ) -> Answer {
        let (head, mut body) = request.into_parts();
        let answer = self.route(site, connection, head, &mut body).await;
        // HTTP/2 resets a stream whose request is unread, and curl then discards the response.
        let mut rest = Limited::new(body, BODY_BYTES_MAX);
        let discard = async { while let Some(Ok(_)) = rest.frame().await {} };
        // After the timeout, the response is sent all the same.
        let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard).await;
        answer
    }

    async fn route(
        &self,
        site: &Site,
        connection: Connection,
        head: Parts,
        body: &mut Body,
    ) -> Answer {
        if let Err(refusal) = site.hosts.check(&head.method, &head.headers) {
            return failure(
                StatusCode::FORBIDDEN,
                &Status::permission_denied(refusal.error),
            );
        }
        let Some(method) = find_method(head.uri.path()) else {
            return failure(
                StatusCode::NOT_FOUND,
                &Status::unimplemented("there is no such call"),
            );
        };
        if head.method != Method::POST {
            return failure(
                StatusCode::METHOD_NOT_ALLOWED,
                &Status::invalid_argument("use POST"),
            )
            .with(ALLOW, HeaderValue::from_static("POST"));
        }
        if method.is_client_streaming() || method.is_server_streaming() {
            let status = Status::unimplemented("streams need gRPC; use Publish or Read instead");
            return failure(StatusCode::NOT_IMPLEMENTED, &status);
        }
        let Some(format) = header(&head, CONTENT_TYPE.as_str()).and_then(format_of) else {
            let message = format!("Content-Type must be {JSON} in UTF-8, or {PROTOBUF}");
            return failure(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                &Status::invalid_argument(message),
            );
        };
        let Some(timeout) = timeout_of(&head) else {
            let status = Status::invalid_argument("Connect-Timeout-Ms must be a number");
            return failure(StatusCode::BAD_REQUEST, &status);
        };
        let call = UnaryCall {
            head,
            connection,
            method,
            is_json: format == JSON,
            deadline: Instant::now() + timeout,
        };
        let served = timeout_at(call.deadline, self.serve(site, &call, body)).await;
        match served.unwrap_or_else(|_| Err(deadline_exceeded())) {
            Ok(message) => Answer::new(StatusCode::OK, format, message),
            Err(status) => failure(http_status(status.code()), &status),
        }
    }

    async fn serve(&self, site: &Site, call: &UnaryCall, body: &mut Body) -> Result<Bytes, Status> {
        if header(&call.head, CONTENT_ENCODING.as_str()).is_some_and(|it| it != "identity") {
            return Err(Status::unimplemented(
                "the only supported Content-Encoding is identity",
            ));
        }
        let tenant = call.tenant(site).await?;
        let _upload = self.admission.upload(&tenant, is_small(body)).await;
        let body = Limited::new(body, BODY_BYTES_MAX)
            .collect()
            .await
            .map_err(|error| {
                Status::invalid_argument(match error.is::<LengthLimitError>() {
                    true => format!("a request has at most {BODY_BYTES_MAX} bytes"),
                    false => format!("the request cannot be read: {error}"),
                })
            })?;
        let _place = self.admission.request(&tenant).await;
        let Ok(response) = self
            .services
            .clone()
            .oneshot(call.grpc_request(body.to_bytes())?)
            .await;
        let (head, mut body) = response.into_parts();
        let (mut status, mut message) = (Status::from_header_map(&head.headers), Vec::new());
        while let Some(frame) = body.frame().await.transpose()? {
            message.extend_from_slice(frame.data_ref().map_or(&[], |it| it));
            status = status.or(frame.trailers_ref().and_then(Status::from_header_map));
        }
        match status.unwrap_or_else(|| Status::internal("the response has no status")) {
            status if status.code() != Code::Ok || message.len() < PREFIX_BYTES => Err(status),
            _ => call.response_body(Bytes::from(message).slice(PREFIX_BYTES..)),
        }
    }
}

struct UnaryCall {
    head: Parts,
    connection: Connection,
    method: MethodDescriptor,
    is_json: bool,
    deadline: Instant,
}

impl UnaryCall {
    /// Authenticates before the body is read. The console's cookie does not count.
    async fn tenant(&self, site: &Site) -> Result<String, Status> {
        let credentials = self
            .head
            .headers
            .get_all(AUTHORIZATION)
            .iter()
            .map(|it| (AUTHORIZATION, it.clone()))
            .collect();
        match site
            .node
            .identify(&Visitor::new(
                self.connection.clone(),
                &credentials,
                &site.base_path,
            ))
            .await
        {
            Ok(Some(user)) => Ok(format!("User:{user}")),
            Ok(None) => Ok(format!("{:?}", self.connection.peer())),
            Err(Denied::Unknown(message)) => Err(Status::unauthenticated(message)),
            Err(Denied::Forbidden(message)) => Err(Status::permission_denied(message)),
            Err(Denied::Unavailable(message)) => Err(Status::unavailable(message)),
        }
    }

    fn grpc_request(&self, mut message: Bytes) -> Result<http::Request<Body>, Status> {
        if self.is_json {
            message = self.parse_json(&message).map_err(|error| {
                Status::invalid_argument(format!(
                    "the body is not a valid {}: {:.500}",
                    self.method.input().name(),
                    error.to_string()
                ))
            })?;
        }
        let left_ms = self.deadline.duration_since(Instant::now()).as_millis();
        if left_ms == 0 {
            return Err(deadline_exceeded());
        }
        let mut request = http::Request::post(self.head.uri.path())
            .header(CONTENT_TYPE, "application/grpc")
            .header("grpc-timeout", format!("{left_ms}m"))
            .extension(self.connection.clone());
        for name in [AUTHORIZATION.as_str(), USER_AGENT.as_str(), "traceparent"] {
            for value in self.head.headers.get_all(name) {
                request = request.header(name, value);
            }
        }
        let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        request
            .body(Body::new(Full::new(Bytes::from(framed))))
            .map_err(internal)
    }

    /// An unknown field is an error: a misspelt `producer` must not make a call unsafe to repeat.
    fn parse_json(&self, json: &[u8]) -> serde_json::Result<Bytes> {
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let mut reader = serde_json::Deserializer::from_slice(json);
        let mut message = DynamicMessage::deserialize(self.method.input(), &mut reader)?;
        reader.end()?;
        if json.windows(4).any(|it| it == b"null") {
            let mut marked = serde_json::from_slice(json)?;
            json_nulls::mark(&self.method.input(), &mut marked);
            message = DynamicMessage::deserialize(self.method.input(), marked)?;
        }
        Ok(message.encode_to_vec().into())
    }

    /// JSON has all fields, also partition 0 and offset 0.
    fn response_body(&self, message: Bytes) -> Result<Bytes, Status> {
        if !self.is_json {
            return Ok(message);
        }
        let message = DynamicMessage::decode(self.method.output(), message).map_err(internal)?;
        let (mut json, options) = (
            Vec::new(),
            SerializeOptions::new().skip_default_fields(false),
        );
        message
            .serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)
            .map_err(internal)?;
        json.push(b'\n');
        Ok(json.into())
    }
}

fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("the call did not finish within its timeout")
}

/// `None` if the type or the character set is not served.
fn format_of(content_type: &str) -> Option<&'static str> {
    let mut parts = content_type.split(';').map(str::trim);
    let named = parts.next()?;
    let is_other_charset = |(name, value): (&str, &str)| {
        let is_utf8 = |it: &&str| it.eq_ignore_ascii_case(value.trim_matches('"'));
        name.eq_ignore_ascii_case("charset") && !["utf-8", "utf8"].iter().any(is_utf8)
    };
    let format = [JSON, PROTOBUF]
        .into_iter()
        .find(|it| it.eq_ignore_ascii_case(named));
    format.filter(|it| {
        *it != JSON
            || !parts
                .filter_map(|it| it.split_once('='))
                .any(is_other_charset)
    })
}

/// `None` if the header is malformed.
fn timeout_of(head: &Parts) -> Option<Duration> {
    let ms = match header(head, "connect-timeout-ms") {
        Some(text) if text.starts_with('+') => return None,
        Some(text) => text.parse().ok()?,
        None => TIMEOUT_MS_MAX,
    };
    Some(Duration::from_millis(ms.min(TIMEOUT_MS_MAX)))
}

fn internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name)?.to_str().ok()
}

fn find_method(path: &str) -> Option<MethodDescriptor> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    DESCRIPTORS
        .get_service_by_name(service)?
        .methods()
        .find(|it| it.name() == method)
}

fn failure(http: StatusCode, status: &Status) -> Answer {
    let details = tonic_types::Status::decode(status.details())
        .unwrap_or_default()
        .details;
    let details = details.iter().map(|detail| {
        let name = detail.type_url.rsplit('/').next();
        let mut shown = json!({"type": name, "value": STANDARD_NO_PAD.encode(&detail.value)});
        if let Some(error) = from_status(status).filter(|_| name == Some("google.rpc.ErrorInfo")) {
            shown["debug"] = json!({"reason": error.code.name()});
        }
        shown
    });
    let code = canonical_name(status.code())
        .to_lowercase()
        .replace("cancelled", "canceled");
    let error =
        json!({"code": code, "message": status.message(), "details": Vec::from_iter(details)});
    Answer::new(http, JSON, format!("{error}\n"))
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Cancelled => StatusCode::from_u16(499).expect("it has three digits"),
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
