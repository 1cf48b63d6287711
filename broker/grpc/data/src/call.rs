//! What a gRPC call says besides its message: who calls, how long the caller waits, and the trace
//! that the call belongs to.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use ottla_access::Principal;
use ottla_broker_admin::Broker;
use ottla_broker_base::{Caller, Listener, TRACE_PARENT, TraceContext};
use ottla_broker_cluster::peers::{ON_BEHALF_OF, PRINCIPAL};
use ottla_model::error::ApiError;
use ottla_proto::status::to_status;
use ottla_shell::Connection;
use tokio::time::Instant;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Extensions, Request, Response, Status};

/// The longest time that a call may take.
const PATIENCE_MAX: Duration = Duration::from_secs(120);
/// How long a write waits for its replicas if the request does not say.
const WRITE_PATIENCE_DEFAULT: Duration = Duration::from_secs(30);
/// The header in which [`about`] names the topic. It does not leave this broker.
pub const TOPIC: &str = "ottla-topic-bin";
/// No topic has a longer name.
const TOPIC_BYTES_MAX: usize = 249;
/// The longest client id that is kept.
const CLIENT_ID_BYTES_MAX: usize = 128;

/// In the extensions of a request: see [`Caller::password_version`].
#[derive(Clone, Copy)]
pub(crate) struct PasswordVersion(pub u64);

/// Who makes a call. Another broker may call on behalf of a client.
pub fn caller<T>(request: &Request<T>, listener: Listener) -> Caller {
    caller_of(request.metadata(), request.extensions(), listener)
}

fn caller_of(metadata: &MetadataMap, extensions: &Extensions, listener: Listener) -> Caller {
    let connection = extensions.get::<Connection>().cloned();
    // A client id may have letters beyond ASCII, as in Kafka.
    let header = |name| str::from_utf8(metadata.get(name)?.as_encoded_bytes()).ok();
    let forwarded = header(ON_BEHALF_OF).filter(|_| listener == Listener::Internal);
    let (address, client_id) = match forwarded.and_then(|text| text.split_once(' ')) {
        Some((address, client_id)) => (address.parse::<IpAddr>().ok(), client_id),
        None => {
            let client_id = client_id(header("user-agent").unwrap_or_default());
            let peer = connection.as_ref().and_then(Connection::peer);
            let proxied = proxied_address(connection.as_ref(), metadata.as_ref());
            (proxied.or(peer), client_id)
        }
    };
    let principal = match listener {
        Listener::Client => {
            let known = extensions.get::<Principal>().cloned();
            Some(known.unwrap_or_else(Principal::anonymous))
        }
        Listener::Internal => forwarded_principal(metadata),
    };
    let end = client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX);
    Caller {
        connection,
        address,
        principal,
        password_version: extensions.get::<PasswordVersion>().map(|it| it.0),
        client_id: Arc::from(&client_id[..end]),
        listener,
    }
}

/// The address of the HTTP client that a node's console calls for. Nobody but a node can claim one.
pub fn proxied_address(connection: Option<&Connection>, headers: &HeaderMap) -> Option<IpAddr> {
    connection?.identity()?.node?;
    let address = headers.get(ottla_proto::CLIENT_ADDRESS_HEADER)?;
    address.to_str().ok()?.parse().ok()
}

/// A client of which nothing is known but its connection and its name.
pub fn client_of(connection: Option<Connection>, agent: &str) -> Caller {
    let client_id = client_id(agent);
    let end = client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX);
    Caller {
        address: connection.as_ref().and_then(Connection::peer),
        connection,
        principal: Some(Principal::anonymous()),
        client_id: Arc::from(&client_id[..end]),
        listener: Listener::Client,
        password_version: None,
    }
}

/// Whom another broker calls for. A node that calls for itself names nobody.
fn forwarded_principal(metadata: &MetadataMap) -> Option<Principal> {
    let named = metadata.get_bin(PRINCIPAL);
    let name = named.and_then(|value| value.to_bytes().ok());
    match name {
        Some(name) => Some(Principal::user(&String::from_utf8_lossy(&name))),
        None => {
            let is_for_client = metadata.contains_key(ON_BEHALF_OF);
            is_for_client.then(Principal::anonymous)
        }
    }
}

/// The name of a client in its user agent: the first product is its own, and libraries follow.
/// Ottla's client marks the end of the name, which may then have spaces.
pub fn client_id(agent: &str) -> &str {
    let marked = agent.rsplit_once(" ottla-client/");
    marked
        .or_else(|| agent.split_once(' '))
        .map_or(agent, |(name, _)| name)
}

/// Names the topic that a refused call was about, for whoever counts the client's errors.
pub fn about(topic: &str, mut status: Status) -> Status {
    let end = topic.floor_char_boundary(TOPIC_BYTES_MAX);
    let name = MetadataValue::from_bytes(&topic.as_bytes()[..end]);
    status.metadata_mut().insert_bin(TOPIC, name);
    status
}

/// The trace that a call belongs to. Without traces, nobody looks.
pub fn trace<T>(broker: &Broker, request: &Request<T>) -> Option<TraceContext> {
    broker.config.traces.as_ref()?;
    TraceContext::parse(request.metadata().get(TRACE_PARENT)?.as_bytes())
}

/// How long a write waits for its replicas. Zero means the default.
pub fn write_patience(timeout_ms: u32) -> Duration {
    match timeout_ms {
        0 => WRITE_PATIENCE_DEFAULT,
        ms => Duration::from_millis(u64::from(ms)),
    }
}

/// The time that a call may still take: its `grpc-timeout`, or a default.
pub fn time_left<T>(request: &Request<T>, default: Duration) -> Duration {
    let header = request.metadata().get("grpc-timeout");
    let parsed = header.and_then(|value| parse_timeout(value.to_str().ok()?));
    parsed.unwrap_or(default).min(PATIENCE_MAX)
}

/// A gRPC timeout: up to eight digits and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number.checked_mul(3_600)?),
        "M" => Duration::from_secs(number.checked_mul(60)?),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

const DEFAULT_PATIENCE: Duration = Duration::from_secs(10);

/// The part of a call's timeout that is reserved for the response.
const MARGIN: Duration = Duration::from_millis(50);

/// When a change must be made: before the caller stops waiting.
pub fn deadline<T>(request: &Request<T>) -> Instant {
    Instant::now() + time_left(request, DEFAULT_PATIENCE).saturating_sub(MARGIN)
}

/// How long a call that can be repeated waits out transient errors. After that, its client may
/// reach a broker with a better view.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(20);

/// The time for the broker's own retries. The client gets their error before its deadline.
pub(crate) fn retry_timeout<T>(request: &Request<T>) -> Duration {
    (time_left(request, Duration::MAX) * 9 / 10).min(RETRY_TIMEOUT)
}

/// The status of a call that can be repeated. Retry policies see only gRPC's code, so every
/// transient error is UNAVAILABLE.
pub(crate) fn repeatable_status(error: &ApiError) -> Status {
    let status = to_status(error);
    match ottla_broker_core::gateway::is_transient(error) {
        true => Status::with_details(
            tonic::Code::Unavailable,
            status.message(),
            status.details().to_vec().into(),
        ),
        false => status,
    }
}

/// The response to a call, or its error as a status.
pub fn answer<T>(result: Result<T, ApiError>) -> Result<Response<T>, Status> {
    result.map(Response::new).map_err(|error| to_status(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_timeouts_are_read() {
        assert_eq!(parse_timeout("250m"), Some(Duration::from_millis(250)));
        assert_eq!(parse_timeout("3S"), Some(Duration::from_secs(3)));
        for text in ["", "S", "1x", "-1S"] {
            assert_eq!(parse_timeout(text), None, "{text}");
        }
    }

    #[test]
    fn a_client_id_may_have_accents() {
        let agent = http::HeaderValue::from_bytes("büro tonic/0.14".as_bytes()).unwrap();
        let mut request = http::Request::new(());
        request.headers_mut().insert("user-agent", agent);
        let caller = caller(&Request::from_http(request), Listener::Client);
        assert_eq!(&*caller.client_id, "büro");
    }

    #[test]
    fn the_id_of_ottlas_client_may_have_spaces() {
        assert_eq!(client_id("my app ottla-client/0.5.0 tonic/0.14"), "my app");
        assert_eq!(client_id("shop grpc-python/1.80 grpc-c/50"), "shop");
        assert_eq!(client_id("curl/8.14"), "curl/8.14");
    }

    #[test]
    fn only_another_broker_may_call_on_behalf_of_a_client() {
        let mut request = Request::new(());
        let headers = request.metadata_mut();
        headers.insert("user-agent", "ottla/0.2.0 tonic/0.14".parse().unwrap());
        headers.insert(ON_BEHALF_OF, "192.0.2.7 my app".parse().unwrap());
        let client = caller(&request, Listener::Client);
        assert_eq!((client.address, &*client.client_id), (None, "ottla/0.2.0"));
        let forwarded = caller(&request, Listener::Internal);
        let address = Some(IpAddr::from([192, 0, 2, 7]));
        assert_eq!(
            (forwarded.address, &*forwarded.client_id),
            (address, "my app")
        );
    }
}
