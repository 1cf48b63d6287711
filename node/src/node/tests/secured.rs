//! Secured nodes, as their clients see them. The certificate for clients is of another CA than the
//! cluster's.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyper_util::rt::TokioIo;
use ottla_access::{
    AccessChange, Host, Mechanism, Operation, Pattern, PatternKind, Permission, ResourceKind, Rule,
    Who,
};
use ottla_client::Proxy;
use ottla_shell::HeldStream;
use ottla_shell::transport::Transport;
use ottla_tls::issue::{Folder, Validity};
use ottla_tls::{ClientCertificates, ClientTls, Files, ServerTls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::body::Body;
use tonic::transport::{Endpoint, Server};
use tower::ServiceExt as _;

use super::*;

/// The only address from which the topic `t` may be read.
const ALLOWED: &str = "127.0.0.2";
/// The address of the brokers.
const OTHER: &str = "127.0.0.1";
const RECORD: &str = "GET /api/v1/topics/t/messages/0/0";

struct Secured {
    dir: tempfile::TempDir,
    ports: [u16; 2],
    nodes: Vec<Node>,
}

async fn eventually<T>(attempt: impl AsyncFn() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(value) = attempt().await {
            return value;
        }
        assert!(Instant::now() < deadline, "not in time");
        sleep(Duration::from_millis(50)).await;
    }
}

/// The status of the response to a request over HTTP/1.1.
async fn status(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &str,
    headers: &str,
) -> u16 {
    let head = format!("{request} HTTP/1.1\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut line = [0; 12];
    stream.read_exact(&mut line).await.unwrap();
    str::from_utf8(&line[9..]).unwrap().parse().unwrap()
}

/// The response to a frame of Kafka's protocol; `None` if the connection is closed.
async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    frame: &[u8],
) -> Option<Vec<u8>> {
    stream.write_u32(frame.len() as u32).await.ok()?;
    stream.write_all(frame).await.ok()?;
    stream.flush().await.ok()?;
    let mut response = vec![0; stream.read_u32().await.ok()? as usize];
    stream.read_exact(&mut response).await.ok()?;
    Some(response)
}

impl Secured {
    /// `more` continues the section `[security]`.
    async fn start(count: i32, more: &str) -> Secured {
        let (dir, validity) = (tempfile::tempdir().unwrap(), Validity::from_now(1));
        for ca in ["own", "public"] {
            let certs = Folder::new(&dir.path().join(ca), false);
            certs.init(validity).unwrap();
            certs.user("admin", &[], validity).unwrap();
            certs.user("eve", &[], validity).unwrap();
            for id in 1..=count {
                certs.node(id, &[OTHER.parse().unwrap()], validity).unwrap();
            }
        }
        let (first, mut nodes) = (ports(), Vec::new());
        for id in 1..=count {
            let [client, internal] = if id == 1 { first } else { ports() };
            let controller = if id == 1 { "'controller'" } else { "" };
            let text = format!(
                "node = {{ id = {id}, roles = ['broker', {controller}], data_dir = '{id}' }}
                listen = {{ client = '{OTHER}:{client}', internal = '{OTHER}:{internal}' }}
                controllers = [{{ id = 1, address = '{OTHER}:{}' }}]
                [security]
                certificate = 'own/node-{id}/node.crt'
                key = 'own/node-{id}/node.key'
                authorities = 'own/ca.crt'
                client_certificate = 'public/node-{id}/node.crt'
                client_key = 'public/node-{id}/node.key'
                client_certificate_ca = 'public/ca.crt'
                principal_mapping_rules = 'RULE:^CN=(.*)$/$1/U'
                super_users = ['User:ADMIN', 'User:NODE-1']
                {more}",
                first[1]
            );
            let file = dir.path().join("ottla.toml");
            std::fs::write(&file, text).unwrap();
            let config = NodeConfig::load(&file, Overrides::default()).unwrap();
            nodes.push(Node::start(config, Hooks::default()).await.unwrap());
        }
        for node in &nodes {
            eventually(async || node.broker.as_ref()?.ready().ok()).await;
        }
        Secured {
            dir,
            ports: first,
            nodes,
        }
    }

    /// Writes a record to `t` on the last broker, and adds its ACL and the user `team:bob`.
    async fn fill(&self) {
        let admin = Client::connect(self.config("own/admin")).await.unwrap();
        let password = ottla_auth::Secret::new("pw");
        let mechanism = Mechanism::ScramSha256;
        let credential = ottla_auth::derive(mechanism, &password, &[1; 16], 4_096).ok();
        let user = AccessChange::SetCredential {
            user: "team:bob".into(),
            mechanism,
            credential,
        };
        ottla_views::access::alter(&admin, &[user, host_acl()], true)
            .await
            .unwrap();
        let topic = NewTopic {
            assignments: vec![vec![NodeId(self.nodes.len() as i32)]],
            ..NewTopic::new("t")
        };
        admin.admin().create_topic(topic).await.unwrap();
        let producer = admin.producer(ProducerConfig::default());
        let sent = producer.send(ProducerRecord::new("t", "tea")).await;
        sent.unwrap().await.unwrap();
    }

    fn files(&self, own: Option<&str>) -> Files {
        let file = |ending| own.map(|it| self.dir.path().join(it).with_extension(ending));
        Files {
            certificate: file("crt"),
            key: file("key"),
            authorities: Some(self.dir.path().join("public/ca.crt")),
        }
    }

    fn config(&self, user: &str) -> ClientConfig {
        let mut config = ClientConfig::new([format!("{OTHER}:{}", self.ports[0])]);
        config.security.tls = Some(self.files(Some(&format!("{user}/client"))));
        config
    }

    async fn tcp(&self, from: &str) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(format!("{from}:0").parse().unwrap()).unwrap();
        let address = ([127, 0, 0, 1], self.ports[0]).into();
        socket.connect(address).await.unwrap()
    }

    async fn tls(&self, from: &str, alpn: &[&str]) -> TlsStream<TcpStream> {
        let mut config = (*ClientTls::load(self.files(None)).unwrap().config()).clone();
        config.alpn_protocols = alpn.iter().map(|it| it.as_bytes().to_vec()).collect();
        let (name, stream) = (OTHER.try_into().unwrap(), self.tcp(from).await);
        let connector = TlsConnector::from(Arc::new(config));
        connector.connect(name, stream).await.unwrap()
    }

    async fn http(&self, from: &str, request: &str, headers: &str) -> u16 {
        status(self.tls(from, &["http/1.1"]).await, request, headers).await
    }

    async fn stop(self) {
        for node in self.nodes {
            node.shutdown(Departure::WithTheCluster).await;
        }
    }
}

fn host_acl() -> AccessChange {
    AccessChange::AddRule(Rule {
        pattern: Pattern {
            resource: ResourceKind::Topic,
            kind: PatternKind::Literal,
            name: "t".to_owned(),
        },
        who: Who::parse("User:*").unwrap(),
        host: Host::parse(ALLOWED).unwrap(),
        operation: Operation::Read,
        permission: Permission::Allow,
    })
}

fn as_bob() -> String {
    let credentials = BASE64_STANDARD.encode("team:bob\0pw");
    format!("authorization: Plain {credentials}\r\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn host_acls_see_the_visitor_of_the_console_on_every_broker() {
    let cluster = Secured::start(2, "anonymous_clients = true").await;
    cluster.fill().await;
    // The node is a super user. An anonymous visitor is not.
    for login in [as_bob(), String::new()] {
        assert_eq!(cluster.http(ALLOWED, RECORD, &login).await, 200, "{login}");
        let claim = format!("{login}ottla-client-address: {ALLOWED}\r\n");
        let status = cluster.http(OTHER, RECORD, &claim).await;
        assert!(matches!(status, 403 | 404), "{status}");
    }
    let claim = Proxy {
        host_names: Default::default(),
        client_address: ALLOWED.parse().ok(),
        extra_ca: None,
    };
    let eve = Client::connect_as_proxy(cluster.config("own/eve"), claim).await;
    let refused = eve.unwrap().admin().describe_topic("t").await.unwrap_err();
    assert!(refused.to_string().contains("EVE may not"), "{refused}");
    assert!(
        Client::connect(cluster.config("public/admin"))
            .await
            .is_err()
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_console_without_tls_refuses_visitors_with_host_acls() {
    let more = "client_tls = 'refused'\nanonymous_clients = true\nopen_without_rules = true";
    let cluster = Secured::start(1, more).await;
    let topics = async || status(cluster.tcp(ALLOWED).await, "GET /api/v1/topics", "").await;
    assert_eq!(topics().await, 200);
    let config = ClientConfig::new(cluster.config("").bootstrap);
    let client = Client::connect(config).await.unwrap();
    ottla_views::access::alter(&client, &[host_acl()], true)
        .await
        .unwrap();
    assert_eq!(topics().await, 403);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_have_not_logged_in_delay_nobody() {
    let cluster = Secured::start(1, "[limits]\nsasl_max_receive_bytes = 8388608").await;
    let mut stalled = Vec::new();
    let form = b"POST /login HTTP/1.1\r\ncontent-length: 9\r\n\r\n";
    for start in [&[0, 0x80, 0, 0][..], form].repeat(33) {
        let mut stream = cluster.tls(OTHER, &[]).await;
        stream.write_all(start).await.unwrap();
        stalled.push(stream);
    }
    let mut large = cluster.tls(OTHER, &[]).await;
    let served = async {
        large.write_u32(0x80_0001).await.unwrap();
        assert!(large.read_u8().await.is_err());
        let mut kafka = cluster.tls(OTHER, &[]).await;
        exchange(&mut kafka, &INTRODUCTION[4..]).await.unwrap();
        let large = "content-length: 40000\r\n";
        assert_eq!(cluster.http(OTHER, "POST /topics", large).await, 401);
    };
    timeout(Duration::from_secs(8), served).await.unwrap();
    cluster.fill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sasl_handshake_version_0_is_followed_by_raw_tokens() {
    let cluster = Secured::start(1, "").await;
    cluster.fill().await;
    for (token, is_right) in [("\0team:bob\0pw", true), ("\0team:bob\0no", false)] {
        let mut stream = cluster.tls(OTHER, &[]).await;
        let handshake = exchange(&mut stream, b"\0\x11\0\0\0\0\0\x01\0\0\0\x05PLAIN").await;
        assert_eq!(handshake.unwrap()[4..6], [0, 0]);
        let response = exchange(&mut stream, token.as_bytes()).await;
        assert_eq!(response, is_right.then(Vec::new));
        let metadata = exchange(&mut stream, b"\0\x03\0\x01\0\0\0\x02\0\0\0\0\0\0").await;
        assert_eq!(metadata.is_some(), is_right);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kafka_connection_outlasts_the_timeout_of_incomplete_openings() {
    let cluster = Secured::start(1, "client_tls = 'allowed'").await;
    let (mut idle, mut incomplete) = (cluster.tcp(OTHER).await, cluster.tcp(OTHER).await);
    incomplete.write_all(b"P").await.unwrap();
    let closed = timeout(PATIENCE, incomplete.read_u8()).await;
    assert!(closed.unwrap().is_err());
    assert!(exchange(&mut idle, &INTRODUCTION[4..]).await.is_some());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_offers_both_http_versions_gets_grpc_and_pages() {
    let cluster = Secured::start(1, "").await;
    let mut stream = Some(TokioIo::new(cluster.tls(OTHER, &["h2", "http/1.1"]).await));
    let connector = tower::service_fn(move |_| std::future::ready(stream.take().ok_or("closed")));
    let endpoint = Endpoint::from_static("http://n1.example.com");
    let channel = endpoint.connect_with_connector(connector).await.unwrap();
    let mut health = tonic_health::pb::health_client::HealthClient::new(channel.clone());
    let check = tonic_health::pb::HealthCheckRequest::default();
    health.check(check).await.unwrap();
    // Only the console needs its name in `console.hosts`.
    for (path, status) in [("/readyz", 200), ("/metrics", 401), ("/login", 403)] {
        let request = http::Request::get(path).body(Body::empty()).unwrap();
        let response = channel.clone().oneshot(request).await.unwrap();
        assert_eq!(response.status(), status, "{path}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn traces_are_exported_with_mtls_and_headers() {
    let collector = tokio::net::TcpListener::bind((OTHER, 0)).await.unwrap();
    let traces = format!(
        "[traces]\nendpoint = 'https://{}'\nsample_ratio = 1.0\nheaders = ['Api-Key=a=']
        ca = 'own/ca.crt'\ncertificate = 'public/eve/client.crt'\nkey = 'public/eve/client.key'",
        collector.local_addr().unwrap()
    );
    let cluster = Secured::start(1, &traces).await;
    cluster.fill().await;
    let files = cluster.files(Some("own/node-1/node"));
    let tls = ServerTls::load(files, ClientCertificates::Required).unwrap();
    let accepted = timeout(PATIENCE, collector.accept()).await.unwrap();
    let stream = Transport::encrypt(Box::new(accepted.unwrap().0), &tls).await;
    let incoming = tokio_stream::once(stream.map(|it| HeldStream::new(it, ())));
    let (sender, mut headers) = tokio::sync::mpsc::unbounded_channel();
    let service = tower::service_fn(move |request: http::Request<Body>| {
        let sent = sender.send(request.headers().clone());
        std::future::ready(sent.map(|()| http::Response::new(Body::empty())))
    });
    tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
    let headers = timeout(PATIENCE, headers.recv()).await.unwrap();
    assert_eq!(headers.unwrap()["api-key"], "a=");
    cluster.stop().await;
}
