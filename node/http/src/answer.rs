//! Answers: pages for people and the same data for programs, files, and errors.

use axum::body::Body;
use bytes::Bytes;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName, LOCATION, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use http::{HeaderValue, Response, StatusCode};
use maud::Markup;
use ottla_client::{ClientError, ConsumeError, ProduceError};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::status::grpc_code;
use serde::Serialize;

use crate::base_path::LinkRoot;
use crate::pages::layout::{self, Document, Identity};

/// Scripts, styles and requests of the pages come from this node only, and no other site shows them
/// in a frame.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
                      connect-src 'self'; form-action 'self'; base-uri 'none'; \
                      frame-ancestors 'none'";

/// What a page shows: the same for people and for programs.
pub trait Page: Serialize {
    fn title(&self) -> String;
    fn html(&self) -> Markup;
}

#[derive(Debug, Clone)]
enum Content {
    Bytes(Bytes),
    Document(Box<Document>),
    /// A path from the console's root.
    Redirect(String),
}

/// An answer.
#[derive(Debug, Clone)]
pub struct Answer {
    status: StatusCode,
    kind: &'static str,
    content: Content,
    more: Vec<(HeaderName, HeaderValue)>,
}

impl Answer {
    pub fn new(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Answer {
        Answer {
            status,
            kind,
            content: Content::Bytes(body.into()),
            more: Vec::new(),
        }
    }

    /// The first word of the title selects the entry of the menu.
    pub fn html(status: StatusCode, title: &str, content: Markup) -> Answer {
        Answer {
            content: Content::Document(Box::new(Document::new(title, content))),
            ..Answer::new(status, "text/html; charset=utf-8", "")
        }
    }

    /// A page that only people need.
    pub fn form(title: &str, content: Markup) -> Answer {
        Answer::html(StatusCode::OK, title, content)
    }

    /// The same page, with an error above it.
    #[must_use]
    pub fn with_error(mut self, failure: Failure) -> Answer {
        if let Content::Document(document) = &mut self.content {
            document.error = Some(failure.error);
        }
        Answer {
            status: failure.status,
            ..self
        }
    }

    /// The status of a page that shows an error above its form.
    pub fn form_error(&self) -> Option<StatusCode> {
        matches!(&self.content, Content::Document(it) if it.error.is_some()).then_some(self.status)
    }

    #[must_use]
    pub fn with_identity(mut self, identity: Identity) -> Answer {
        if let Content::Document(document) = &mut self.content {
            document.identity = identity;
        }
        self
    }

    pub fn json(status: StatusCode, value: &impl Serialize) -> Answer {
        // Only maps whose keys are no text cannot be written.
        /// Indentation can make deeply nested JSON a hundred times as large.
        const INDENTED_BYTES_MAX: usize = 64 * 1024;
        let mut json = serde_json::to_vec(value).unwrap_or_default();
        if json.len() <= INDENTED_BYTES_MAX {
            json = serde_json::to_vec_pretty(value).unwrap_or_default();
        }
        json.push(b'\n');
        Answer::new(status, "application/json", json)
    }

    pub fn text(status: StatusCode, text: String) -> Answer {
        Answer::new(status, "text/plain; charset=utf-8", text)
    }

    /// A page for whoever asks.
    pub fn page(page: &impl Page, wants_json: bool) -> Answer {
        match wants_json {
            true => Answer::json(StatusCode::OK, page),
            false => Answer::html(StatusCode::OK, &page.title(), page.html()),
        }
    }

    /// Leads a browser to another page, after a change.
    pub fn see(path: &str) -> Answer {
        Answer {
            content: Content::Redirect(path.to_owned()),
            ..Answer::text(StatusCode::SEE_OTHER, String::new())
        }
    }

    pub fn failed(failure: &Failure, wants_json: bool) -> Answer {
        match wants_json {
            true => Answer::json(failure.status, failure),
            false => Answer::html(failure.status, "Error", layout::failure(failure)),
        }
    }

    #[must_use]
    pub fn with(mut self, name: HeaderName, value: HeaderValue) -> Answer {
        self.more.push((name, value));
        self
    }

    pub fn into_response(mut self, root: &LinkRoot) -> Response<Body> {
        let mut response = Response::new(match self.content {
            Content::Bytes(bytes) => Body::from(bytes),
            Content::Document(page) => Body::from(root.rebase(page.render().into_string())),
            Content::Redirect(path) => {
                // Paths are escaped.
                let location = HeaderValue::from_str(&root.link(&path));
                self.more.extend(location.map(|it| (LOCATION, it)));
                Body::from(format!("see {path}\n"))
            }
        });
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        for (name, value) in [
            (CONTENT_TYPE, self.kind),
            (CACHE_CONTROL, "no-store"),
            (CONTENT_SECURITY_POLICY, POLICY),
            (REFERRER_POLICY, "same-origin"),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (X_FRAME_OPTIONS, "DENY"),
            (
                HeaderName::from_static("cross-origin-resource-policy"),
                "same-origin",
            ),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        headers.extend(
            self.more
                .into_iter()
                .map(|(name, value)| (Some(name), value)),
        );
        response
    }
}

/// A request that failed.
#[derive(Debug, Clone, Serialize)]
pub struct Failure {
    #[serde(skip)]
    pub status: StatusCode,
    /// The name of the cluster's error, for programs.
    pub code: Option<String>,
    pub error: String,
}

impl Failure {
    fn new(status: StatusCode, error: String) -> Failure {
        Failure {
            status,
            code: None,
            error,
        }
    }

    pub fn invalid(error: String) -> Failure {
        Failure::new(StatusCode::BAD_REQUEST, error)
    }

    pub fn refused(error: String) -> Failure {
        Failure::new(StatusCode::FORBIDDEN, error)
    }

    pub fn conflict(error: String) -> Failure {
        Failure::new(StatusCode::CONFLICT, error)
    }

    pub fn not_found(what: &str) -> Failure {
        Failure::new(StatusCode::NOT_FOUND, format!("there is no {what}"))
    }

    pub fn unavailable(error: &str) -> Failure {
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, error.to_owned())
    }

    pub fn too_late(error: &str) -> Failure {
        Failure::new(StatusCode::GATEWAY_TIMEOUT, error.to_owned())
    }

    fn coded(code: ErrorCode, error: String) -> Failure {
        Failure {
            code: Some(code.to_string()),
            ..Failure::new(status_of(code), error)
        }
    }
}

/// The status for an error of the cluster.
fn status_of(code: ErrorCode) -> StatusCode {
    use tonic::Code;
    match grpc_code(code) {
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied | Code::Unauthenticated => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        let text = error.to_string();
        match (error.code(), &error) {
            (Some(code), _) => Failure::coded(code, text),
            (None, ClientError::Config(_)) => Failure::invalid(text),
            (None, _) => Failure::new(StatusCode::SERVICE_UNAVAILABLE, text),
        }
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Failure {
        Failure::coded(error.code, error.message)
    }
}

impl From<ConsumeError> for Failure {
    fn from(error: ConsumeError) -> Failure {
        match error {
            ConsumeError::Client(error) => error.into(),
            ConsumeError::OffsetOutOfRange { .. } => Failure::invalid(error.to_string()),
            ConsumeError::Refused {
                error: ref cause, ..
            } => Failure::coded(cause.code, error.to_string()),
            other => Failure::new(StatusCode::CONFLICT, other.to_string()),
        }
    }
}

impl From<ottla_schema::Error> for Failure {
    fn from(error: ottla_schema::Error) -> Failure {
        let status = StatusCode::from_u16(error.error_code.status()).ok();
        let status = status.filter(StatusCode::is_client_error);
        Failure::new(
            status.unwrap_or(StatusCode::SERVICE_UNAVAILABLE),
            error.message,
        )
    }
}

impl From<ProduceError> for Failure {
    fn from(error: ProduceError) -> Failure {
        Failure::coded(error.code, error.message)
    }
}
