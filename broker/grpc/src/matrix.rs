//! Every call of gRPC asks the rules: somebody without a right is refused or sees nothing, and
//! whoever has just the right one is served. A call without a row fails the test.

mod rows;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use ottla_access::{
    AccessChange, Host, Operation, Pattern, PatternKind, Permission, Principal, ResourceKind, Rule,
    Who,
};
use ottla_broker_admin::{Broker, BrokerCell};
use ottla_broker_replicas::fixture::{LoneBroker, SUPER_USER, TOPIC};
use ottla_metadata::AccessChanged;
use ottla_shell::Connection;
use ottla_tls::{Identity, NodeRef};
use prost::Message as _;
use tokio::time::{Instant, timeout_at};
use tonic::body::Body;
use tonic::service::Routes;
use tower::ServiceExt as _;

use self::rows::{Right, Stranger, rows};
use crate::{ClientLayers, Health, client_routes};

fn routes_of(lone: &LoneBroker<Arc<Broker>>) -> Routes {
    let layers = ClientLayers {
        cell: BrokerCell::default(),
        config: Arc::new(lone.broker.config.clone()),
        metrics: lone.metrics.clone(),
    };
    layers.cell.set(Arc::clone(&lone.broker));
    client_routes(&layers, &Health::starting())
}

/// How long a call may take that waits for controllers or records. Such a call was permitted.
const PATIENCE: Duration = Duration::from_millis(300);

/// The calls of all services for clients, as `Service/Call`.
fn calls() -> Vec<String> {
    let all = prost_types::FileDescriptorSet::decode(ottla_proto::CLIENT_DESCRIPTORS);
    let files = all.expect("descriptors").file.into_iter();
    let services = files.flat_map(|file| file.service);
    let calls = services.flat_map(|service| {
        let name = service.name().to_owned();
        let calls = service.method.into_iter();
        calls.map(move |call| format!("{name}/{}", call.name()))
    });
    calls.collect()
}

fn allow((operation, resource, name): Right) -> AccessChanged {
    AccessChanged(AccessChange::AddRule(Rule {
        pattern: Pattern {
            resource,
            kind: PatternKind::Literal,
            name: name.to_owned(),
        },
        who: Who::One(Principal::user("entitled")),
        host: Host::Any,
        operation,
        permission: Permission::Allow,
    }))
}

/// Somebody who calls: nobody known, a user, or a node with its certificate.
fn connection(who: Option<&str>) -> Connection {
    let identity = Identity {
        node: who.and_then(|who| who.strip_prefix("node-")?.parse().ok().map(NodeRef)),
        user: who.map(str::to_owned),
    };
    Connection::encrypted(None, identity)
}

/// Makes a call. Returns all that comes back soon, its headers and trailers as text.
async fn call(routes: &Routes, name: &str, message: &[u8], who: Option<&str>) -> Vec<u8> {
    send(routes, request(name, message, who)).await
}

fn request(name: &str, message: &[u8], who: Option<&str>) -> http::Request<Body> {
    let length = u32::try_from(message.len()).expect("a short message");
    let frame = [&[0][..], &length.to_be_bytes(), message].concat();
    let name = name.split(' ').next().unwrap_or(name);
    let mut request = http::Request::post(format!("/ottla.v1.{name}"))
        .header("content-type", "application/grpc")
        .body(Body::new(Full::new(Bytes::from(frame))))
        .expect("a request");
    request.extensions_mut().insert(connection(who));
    request
}

async fn send(routes: &Routes, request: http::Request<Body>) -> Vec<u8> {
    let until = Instant::now() + PATIENCE;
    let calling = routes.clone().oneshot(request);
    let Ok(Ok(response)) = timeout_at(until, calling).await else {
        return Vec::new();
    };
    let mut seen = format!("{:?}", response.headers()).into_bytes();
    let mut body = response.into_body();
    while let Ok(Some(Ok(frame))) = timeout_at(until, body.frame()).await {
        match frame.into_data() {
            Ok(data) => seen.extend_from_slice(&data),
            Err(frame) => seen.extend(format!("{:?}", frame.trailers_ref()).into_bytes()),
        }
    }
    seen
}

fn has(seen: &[u8], part: &[u8]) -> bool {
    seen.windows(part.len()).any(|it| it == part)
}

/// Whether somebody was refused: by the status of the call, or by an error of its only part.
fn is_refused(seen: &[u8]) -> bool {
    let signs: [&[u8]; 3] = [b"may%20not%20", b" may not ", b"AUTHORIZATION_FAILED"];
    signs.iter().any(|sign| has(seen, sign))
}

#[tokio::test]
async fn every_call_asks_the_rules() {
    let lone = LoneBroker::start(Broker::start);
    let (rows, routes) = (rows(), routes_of(&lone));
    let mut wrong = Vec::new();
    for name in calls() {
        let Some(row) = rows.get(name.as_str()) else {
            wrong.push(format!("{name} has no row"));
            continue;
        };
        // A rule about something else closes the cluster.
        let unrelated = allow((Operation::Read, ResourceKind::Topic, "unrelated"));
        lone.set_access(row.rights.iter().copied().map(allow).chain([unrelated]));
        for who in [None, Some("stranger"), Some("node-7")] {
            let seen = call(&routes, &name, &row.request, who).await;
            let shows = has(&seen, TOPIC.as_bytes()) || has(&seen, b"\x01t");
            let is_right = match row.stranger {
                Stranger::IsRefused => is_refused(&seen),
                Stranger::SeesNothing => !is_refused(&seen) && !shows,
            };
            if !is_right {
                let seen = String::from_utf8_lossy(&seen).into_owned();
                wrong.push(format!("{name}: {who:?} is not {:?}: {seen}", row.stranger));
            }
        }
        for who in ["entitled", SUPER_USER] {
            let seen = call(&routes, &name, &row.request, Some(who)).await;
            if is_refused(&seen) {
                let seen = String::from_utf8_lossy(&seen).into_owned();
                wrong.push(format!("{name}: refuses {who}, who has the right: {seen}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    lone.stop().await;
}

#[tokio::test]
async fn publishers_and_subscribers_need_each_of_their_acls() {
    let lone = LoneBroker::start(Broker::start);
    let routes = routes_of(&lone);
    for (name, row) in rows::gateway::rows() {
        for lacking in row.rights.iter().map(Some).chain([None]) {
            let rights = row.rights.iter().filter(|it| Some(*it) != lacking).copied();
            lone.set_access(
                rights
                    .chain([(Operation::Read, ResourceKind::Topic, "unrelated")])
                    .map(allow),
            );
            let seen = call(&routes, name, &row.request, Some("entitled")).await;
            assert_eq!(
                is_refused(&seen),
                lacking.is_some(),
                "{name} without {lacking:?}"
            );
        }
    }
    lone.stop().await;
}

#[tokio::test]
async fn nobody_learns_what_exists_from_a_refusal() {
    let lone = LoneBroker::start(Broker::start);
    let routes = routes_of(&lone);
    lone.set_access([allow((Operation::Read, ResourceKind::Topic, "unrelated"))]);
    let refused = rows().into_iter();
    let refused = refused.filter(|(_, row)| row.stranger == Stranger::IsRefused);
    for (name, row) in refused {
        // Names are written with their length, and quoted in errors.
        let of_missing = replaced(&row.request, b"\x01t", b"\x01u");
        let existing = call(&routes, name, &row.request, Some("stranger")).await;
        let missing = call(&routes, name, &of_missing, Some("stranger")).await;
        let expected = replaced(&existing, b"\x01t", b"\x01u");
        let expected = replaced(&expected, b"'t'", b"'u'");
        let (expected, missing) = (without_details(&expected), without_details(&missing));
        assert_eq!(expected, missing, "{name}");
    }
    lone.stop().await;
}

#[tokio::test]
async fn a_refused_deletion_of_a_group_names_the_user() {
    let lone = LoneBroker::start(Broker::start);
    lone.set_access([allow((Operation::Read, ResourceKind::Topic, "unrelated"))]);
    let (name, routes) = ("GroupService/DeleteGroup", routes_of(&lone));
    let seen = call(&routes, name, &rows()[name].request, Some("stranger")).await;
    assert!(
        has(&seen, b"stranger"),
        "{}",
        String::from_utf8_lossy(&seen)
    );
    lone.stop().await;
}

#[tokio::test]
async fn the_settings_of_a_topic_need_describe_configs() {
    let lone = LoneBroker::start(Broker::start);
    let (routes, name) = (routes_of(&lone), "AdminService/DescribeTopic");
    for (also, is_shown) in [(Operation::Read, false), (Operation::DescribeConfigs, true)] {
        lone.set_access(
            [Operation::Describe, also].map(|it| allow((it, ResourceKind::Topic, "t"))),
        );
        let seen = call(&routes, name, &rows()[name].request, Some("entitled")).await;
        assert!(!is_refused(&seen));
        assert_eq!(has(&seen, b"retention.ms"), is_shown);
    }
    lone.stop().await;
}

#[tokio::test]
async fn an_open_node_ignores_credentials_that_a_proxy_adds() {
    let lone = LoneBroker::start(Broker::start);
    let routes = routes_of(&lone);
    for credentials in ["Bearer a.b.c", "Basic YW5uYTpiZXJ0YQ==", "Negotiate x", ""] {
        let mut request = request("AdminService/ListTopics", &[], None);
        let value = http::HeaderValue::from_static(credentials);
        request.headers_mut().insert("authorization", value);
        let seen = send(&routes, request).await;
        assert!(has(&seen, TOPIC.as_bytes()), "{credentials}");

        let visitor = lone.broker.visitor(connection(None), Some(credentials));
        let visitor = visitor.await.expect("it is admitted");
        assert_eq!(visitor.principal, Some(Principal::anonymous()));
    }
    lone.stop().await;
}

/// The details of a status repeat its message in another encoding.
fn without_details(seen: &[u8]) -> String {
    let text = String::from_utf8_lossy(seen).into_owned();
    let parts = text.split("\"grpc-status-details-bin\": ");
    let first = parts.clone().take(1).map(str::to_owned);
    let rest = parts
        .skip(1)
        .map(|it| it.split_once(", ").map_or("", |(_, rest)| rest).to_owned());
    first.chain(rest).collect()
}

fn replaced(text: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    let mut new = text.to_vec();
    for at in 0..new.len() {
        if new[at..].starts_with(from) {
            new[at..at + to.len()].copy_from_slice(to);
        }
    }
    new
}
