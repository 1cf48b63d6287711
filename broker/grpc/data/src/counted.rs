//! Counts the calls of clients and their errors, and notes the software of each connection. Calls
//! from other brokers are not counted: those brokers count the requests behind them.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::{HeaderMap, Request, Response, header};
use ottla_broker_admin::Broker;
use ottla_broker_base::{Caller, Listener};
use ottla_model::ErrorCode;
use ottla_proto::status::{canonical_name, from_status};
use ottla_shell::metrics::{Clients, Counter, Metrics, Requests, product};
use ottla_shell::{Connection, Usage};
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::{Code, Status};
use tower::Service;

use super::call::{TOPIC, client_id};

const PROTOCOL: &str = "grpc";
/// Streams whose messages are counted one by one.
const STREAMS: [&str; 3] = ["Produce", "Fetch", "PublishStream"];

/// A service whose calls are counted.
#[derive(Debug, Clone)]
pub struct Counted<S> {
    service: S,
    requests: Requests,
    clients: Clients,
}

impl<S> Counted<S> {
    pub fn new(service: S, metrics: &Metrics) -> Counted<S> {
        Counted {
            service,
            requests: metrics.requests().clone(),
            clients: metrics.clients().clone(),
        }
    }

    fn introduce(&self, request: &Request<Body>) {
        let Some(connection) = request.extensions().get::<Connection>() else {
            return;
        };
        connection.introduce(|| {
            let agent = request.headers().get(header::USER_AGENT);
            let agent = agent.and_then(|agent| str::from_utf8(agent.as_bytes()).ok());
            let agent = agent.unwrap_or_default();
            let usage = connection.usage();
            usage.name(client_id(agent));
            let (name, version) = product(agent);
            self.clients.enter_listed(PROTOCOL, name, version, usage)
        });
    }
}

impl<S: NamedService> NamedService for Counted<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Counted<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        self.introduce(&request);
        let connection = request.extensions().get::<Connection>().cloned();
        let requests = self.requests.clone();
        let uri = request.uri().clone();
        let answering = self.service.call(request);
        Box::pin(async move {
            let mut response = answering.await?;
            let method = uri.path().rsplit('/').next().unwrap_or_default();
            let usage = connection.as_ref().map(|it| &**it.usage());
            count(&requests, usage, method, response.headers());
            response.headers_mut().remove(TOPIC);
            Ok(response)
        })
    }
}

fn count(requests: &Requests, usage: Option<&Usage>, method: &str, headers: &HeaderMap) {
    let status = Status::from_header_map(headers).filter(|status| status.code() != Code::Ok);
    // Clients choose the path, so only methods that exist may become a label.
    let is_unknown =
        |status: &Status| status.code() == Code::Unimplemented && from_status(status).is_none();
    let api = match &status {
        Some(status) if is_unknown(status) => "unknown",
        _ => method,
    };
    if !STREAMS.contains(&api) {
        requests.of(PROTOCOL, api).inc();
        if let Some(usage) = usage {
            usage.request();
        }
    }
    if let Some(status) = status {
        let code = match from_status(&status) {
            Some(error) => error.code.name().to_owned(),
            None => canonical_name(status.code()),
        };
        requests.failed(PROTOCOL, api, &code);
        // A client that waits for a node to start does nothing wrong.
        let is_early = code == ErrorCode::NodeStarting.name();
        if let Some(usage) = usage.filter(|_| !is_early) {
            let topic = status.metadata().get_bin(TOPIC);
            let topic = topic.and_then(|name| name.to_bytes().ok());
            let topic = String::from_utf8_lossy(topic.as_deref().unwrap_or_default());
            usage.failed(api, &code, &topic);
        }
    }
}

/// Counts the requests of one stream.
pub struct StreamCounts {
    api: &'static str,
    /// `None` for a stream from another broker.
    counters: Option<(Requests, Counter)>,
    connection: Option<Connection>,
}

impl StreamCounts {
    pub fn new(broker: &Broker, caller: &Caller, api: &'static str) -> Arc<StreamCounts> {
        let requests = &broker.measures.requests;
        let counts = caller.listener == Listener::Client;
        let counters = counts.then(|| (requests.clone(), requests.of(PROTOCOL, api)));
        Arc::new(StreamCounts {
            api,
            counters,
            connection: caller.connection.clone(),
        })
    }

    pub fn request(&self) {
        if let Some((_, served)) = &self.counters {
            served.inc();
        }
        if let Some(connection) = &self.connection {
            connection.usage().request();
        }
    }

    /// A request failed, or the part of it that is about a topic.
    pub fn failed(&self, code: ErrorCode, topic: &str) {
        if let Some((requests, _)) = &self.counters {
            requests.failed(PROTOCOL, self.api, code.name());
        }
        if let Some(connection) = &self.connection {
            connection.usage().failed(self.api, code.name(), topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::error::ApiError;
    use ottla_proto::status::to_status;

    use super::*;

    #[test]
    fn errors_count_by_code_and_invented_methods_as_one() {
        let metrics = Metrics::new();
        let headers = |status: Status| {
            let mut headers = HeaderMap::new();
            status.add_header(&mut headers).unwrap();
            headers
        };
        let missing = ApiError::new(ErrorCode::UnknownTopicOrPartition, "no topic");
        let requests = metrics.requests();
        count(requests, None, "DeleteTopic", &headers(to_status(&missing)));
        count(requests, None, "DeleteTopic", &HeaderMap::new());
        count(requests, None, "Produce", &HeaderMap::new());
        for method in ["A", "B"] {
            count(requests, None, method, &headers(Status::unimplemented("")));
        }
        let text = metrics.text();
        let api = |api| format!("{{api=\"{api}\",protocol=\"grpc\"}}");
        for line in [
            format!("ottla_requests_total{} 2\n", api("DeleteTopic")),
            format!("ottla_requests_total{} 2\n", api("unknown")),
            "{api=\"DeleteTopic\",code=\"UNKNOWN_TOPIC_OR_PARTITION\",protocol=\"grpc\"} 1\n"
                .to_owned(),
            "{api=\"unknown\",code=\"UNIMPLEMENTED\",protocol=\"grpc\"} 2\n".to_owned(),
        ] {
            assert!(text.contains(&line), "{line}\n{text}");
        }
        assert!(!text.contains("Produce"));
    }
}
