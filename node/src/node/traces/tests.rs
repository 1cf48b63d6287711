//! A node with a collector: what the spans of a request say, whose trace they are in, and that a
//! collector that is away disturbs nobody.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use ottla_client::{
    Client, ClientConfig, Compression, ConsumerConfig, NewTopic, NodeId, ProducerConfig,
    ProducerRecord, RecordHeader, StartPosition,
};
use ottla_proto::v1;
use ottla_proto::v1::log_service_client::LogServiceClient;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Channel, Server};
use tonic::{Request, Response, Status};

use crate::Hooks;
use crate::config::{NodeConfig, Overrides};
use crate::node::{Departure, Node};

const PATIENCE: Duration = Duration::from_secs(60);

/// A collector that passes on what it gets.
struct Collector(mpsc::UnboundedSender<Span>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let resources = request.into_inner().resource_spans.into_iter();
        let scopes = resources.flat_map(|resource| resource.scope_spans);
        for span in scopes.flat_map(|scope| scope.spans) {
            // The test may be over.
            let _ = self.0.send(span);
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

/// The spans that reach a collector.
struct Spans {
    arriving: mpsc::UnboundedReceiver<Span>,
    arrived: Vec<Span>,
}

impl Spans {
    fn collected_at(listener: TcpListener) -> Spans {
        let (sender, arriving) = mpsc::unbounded_channel();
        let service = TraceServiceServer::new(Collector(sender));
        let incoming = TcpListenerStream::new(listener);
        let server = Server::builder().add_service(service);
        tokio::spawn(server.serve_with_incoming(incoming));
        Spans {
            arriving,
            arrived: Vec::new(),
        }
    }

    /// The first request of this name in a trace, and its parts by name.
    async fn request(&mut self, name: &str, trace: [u8; 16]) -> (Span, BTreeMap<String, Span>) {
        loop {
            let is_it = |span: &&Span| span.name == name && span.trace_id == trace;
            if let Some(request) = self.arrived.iter().find(is_it) {
                let parts = self.arrived.iter();
                let parts = parts.filter(|span| span.parent_span_id == request.span_id);
                let parts = parts.map(|span| (span.name.clone(), span.clone()));
                return (request.clone(), parts.collect());
            }
            let next = timeout(PATIENCE, self.arriving.recv()).await;
            let next = next.unwrap_or_else(|_| panic!("no '{name}': {:?}", self.arrived));
            self.arrived.push(next.expect("a collector"));
            // Spans that are sent together arrive together.
            while let Ok(span) = self.arriving.try_recv() {
                self.arrived.push(span);
            }
        }
    }
}

fn value(span: &Span, key: &str) -> String {
    let found = span
        .attributes
        .iter()
        .find(|attribute| attribute.key == key);
    let value = found.and_then(|found| found.value.as_ref()?.value.clone());
    match value {
        Some(any_value::Value::StringValue(text)) => text,
        Some(any_value::Value::IntValue(number)) => number.to_string(),
        other => panic!("{key} is {other:?}: {span:?}"),
    }
}

/// The ports of a node.
#[derive(Clone, Copy)]
struct Ports {
    client: u16,
    internal: u16,
}

/// Starts the only controller of a cluster, which is a broker too.
async fn start(dir: &Path, collector: u16, ratio: f64) -> (Node, Ports) {
    start_as(dir, 1, None, collector, ratio).await
}

async fn start_as(
    dir: &Path,
    id: i32,
    controller: Option<Ports>,
    collector: u16,
    ratio: f64,
) -> (Node, Ports) {
    let bound = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [client, internal] = bound.map(|port| port.local_addr().unwrap().port());
    let ports = Ports { client, internal };
    let roles = match controller {
        None => "[\"controller\", \"broker\"]",
        Some(_) => "[\"broker\"]",
    };
    let controller = controller.unwrap_or(ports).internal;
    let text = format!(
        "[node]\nid = {id}\nroles = {roles}\ndata_dir = \"{}/{id}\"\n\
         [listen]\nclient = \"127.0.0.1:{client}\"\ninternal = \"127.0.0.1:{internal}\"\n\
         [[controllers]]\nid = 1\naddress = \"127.0.0.1:{controller}\"\n\
         [traces]\nendpoint = \"127.0.0.1:{collector}\"\nsample_ratio = {ratio}\n",
        dir.display()
    );
    let config = NodeConfig::parse(&dir.join("ottla.toml"), &text, Overrides::default());
    (
        Node::start(config.unwrap(), Hooks::default())
            .await
            .unwrap(),
        ports,
    )
}

/// A client, and the topic `orders` with one partition on broker 1.
async fn connect(ports: Ports) -> Client {
    create(ports, "orders", 1).await
}

/// A client, and a topic with one partition on this broker.
async fn create(ports: Ports, topic: &str, broker: i32) -> Client {
    let port = ports.client;
    let deadline = Instant::now() + PATIENCE;
    loop {
        let config = ClientConfig::new([format!("127.0.0.1:{port}")]);
        if let Ok(client) = Client::connect(config).await {
            let topic = NewTopic {
                assignments: vec![vec![NodeId(broker)]],
                ..NewTopic::new(topic)
            };
            match client.admin().create_topic(topic).await {
                Ok(_) => return client,
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
        }
        assert!(Instant::now() < deadline, "{port} does not answer");
        sleep(Duration::from_millis(50)).await;
    }
}

fn publish(topic: &str) -> v1::PublishRequest {
    v1::PublishRequest {
        topic: topic.to_owned(),
        records: vec![v1::PlainRecord::default()],
        ..Default::default()
    }
}

fn fetch(offset: i64) -> v1::FetchOnceRequest {
    v1::FetchOnceRequest {
        fetch: Some(v1::FetchRequest {
            partitions: vec![v1::FetchPartition {
                partition: Some(v1::TopicPartition {
                    topic: "orders".to_owned(),
                    ..Default::default()
                }),
                offset,
                ..Default::default()
            }],
            ..Default::default()
        }),
    }
}

fn calls(ports: Ports) -> LogServiceClient<Channel> {
    let address = format!("http://127.0.0.1:{}", ports.client);
    let channel = Channel::from_shared(address).unwrap();
    LogServiceClient::new(channel.connect_lazy())
}

/// A request whose call belongs to a span.
fn within<T>(message: T, trace: u8, flags: &str) -> Request<T> {
    let mut request = Request::new(message);
    let headers = request.metadata_mut();
    headers.insert("traceparent", parent(trace, flags).parse().unwrap());
    request
}

fn parent(trace: u8, flags: &str) -> String {
    let id = format!("{trace:02x}");
    format!("00-{}-{}-{flags}", id.repeat(16), id.repeat(8))
}

#[tokio::test]
async fn a_call_continues_the_trace_of_its_client() {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let collector = listener.local_addr().unwrap().port();
    let mut spans = Spans::collected_at(listener);
    let (node, ports) = start(dir.path(), collector, 0.0).await;
    connect(ports).await;
    let mut log = calls(ports);
    // The client says that this trace is not recorded.
    let unrecorded = within(publish("orders"), 1, "00");
    log.publish(unrecorded).await.unwrap();
    log.publish(within(publish("orders"), 2, "01"))
        .await
        .unwrap();
    let (request, parts) = spans.request("produce orders", [2; 16]).await;
    assert_eq!(request.parent_span_id, [2; 8]);
    assert_eq!(request.kind, i32::from(SpanKind::Server));
    assert_eq!(value(&request, "messaging.destination.name"), "orders");
    assert_eq!(value(&request, "messaging.destination.partition.id"), "0");
    assert_eq!(value(&request, "messaging.batch.message_count"), "1");
    assert_eq!(value(&request, "messaging.kafka.offset"), "1");
    assert_eq!(request.status, None);
    let steps = ["wait", "append", "commit", "respond"].map(|name| &parts[name]);
    let [wait, append, commit, respond] = steps.map(|step| step.end_time_unix_nano);
    // Another thread commits the batch, perhaps before the appending thread runs again.
    for end in [append, commit] {
        assert!((wait..=respond).contains(&end), "{steps:?}");
    }
    for step in steps {
        assert!(step.start_time_unix_nano >= request.start_time_unix_nano);
        assert!(step.end_time_unix_nano <= request.end_time_unix_nano);
    }

    let unknown = v1::ProduceRequest {
        partitions: vec![v1::ProducePartition {
            partition: Some(v1::TopicPartition {
                topic: "nowhere".to_owned(),
                partition: 3,
                ..Default::default()
            }),
            ..Default::default()
        }],
        ..Default::default()
    };
    let stream = tokio_stream::once(unknown);
    let answers = log.produce(within(stream, 7, "01")).await.unwrap();
    answers.into_inner().message().await.unwrap();
    let (request, _) = spans.request("produce", [7; 16]).await;
    assert_eq!(value(&request, "messaging.destination.partition.id"), "3");
    assert_eq!(value(&request, "error.type"), "UNKNOWN_TOPIC_OR_PARTITION");

    log.fetch_once(within(fetch(1), 3, "01")).await.unwrap();
    let (request, parts) = spans.request("fetch orders", [3; 16]).await;
    assert_eq!(request.parent_span_id, [3; 8]);
    assert_eq!(value(&request, "messaging.batch.message_count"), "1");
    for step in ["wait", "read", "send"] {
        assert!(parts.contains_key(step), "{step}: {parts:?}");
    }
    log.fetch_once(within(fetch(9), 4, "01")).await.unwrap();
    let (request, _) = spans.request("fetch orders", [4; 16]).await;
    assert_eq!(value(&request, "error.type"), "OFFSET_OUT_OF_RANGE");
    assert!(request.status.unwrap().message.contains("offset 9"));
    assert!(!spans.arrived.iter().any(|span| span.trace_id == [1; 16]));
    node.shutdown(Departure::WithTheCluster).await;
}

#[tokio::test]
async fn records_carry_their_trace_through_the_broker() {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let collector = listener.local_addr().unwrap().port();
    let mut spans = Spans::collected_at(listener);
    let (node, ports) = start(dir.path(), collector, 0.0).await;
    let client = connect(ports).await;
    let producer = client.producer(ProducerConfig {
        linger: Duration::from_secs(30),
        compression: Compression::Zstd,
        trace_parent: Some(|| Some(parent(5, "01"))),
        ..ProducerConfig::default()
    });
    // A batch without a context does not hide those after it.
    let mut log = calls(ports);
    log.publish(publish("orders")).await.unwrap();
    let current = ProducerRecord::new("orders", "tea");
    let own = ProducerRecord {
        headers: vec![RecordHeader {
            key: "traceparent".to_owned(),
            value: Some(parent(6, "01").into()),
        }],
        ..current.clone()
    };
    let mut sent = Vec::new();
    for record in [current, own] {
        sent.push(producer.send(record).await.unwrap());
    }
    producer.flush().await;
    for delivery in sent {
        delivery.await.unwrap();
    }
    let (request, _) = spans.request("produce orders", [5; 16]).await;
    assert_eq!(request.parent_span_id, [5; 8]);
    let links = request.links.iter().map(|link| link.trace_id.clone());
    assert_eq!(links.collect::<Vec<_>>(), [vec![6; 16]]);
    assert_eq!(value(&request, "messaging.client.id"), "ottla-client");

    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer
        .assign_all("orders", StartPosition::Earliest)
        .await
        .unwrap();
    consumer.next().await.unwrap();
    let record = consumer.next().await.unwrap();
    assert_eq!(
        record.headers[0].value.as_deref(),
        Some(parent(5, "01").as_bytes())
    );
    let (request, parts) = spans.request("fetch orders", [5; 16]).await;
    assert_eq!(request.parent_span_id, [5; 8]);
    assert!(!parts.contains_key("wait"), "{parts:?}");
    node.shutdown(Departure::WithTheCluster).await;
}

#[tokio::test]
async fn a_collector_that_is_away_disturbs_nobody_and_gets_traces_when_it_comes() {
    let dir = tempfile::tempdir().unwrap();
    let reserved = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let collector = reserved.local_addr().unwrap();
    drop(reserved);
    let (node, ports) = start(dir.path(), collector.port(), 1.0).await;
    let client = connect(ports).await;
    let producer = client.producer(ProducerConfig::default());
    let produce = async || {
        let record = ProducerRecord::new("orders", "tea");
        producer.send(record).await.unwrap().await.unwrap();
    };
    for _ in 0..200 {
        produce().await;
    }
    let mut spans = Spans::collected_at(TcpListener::bind(collector).await.unwrap());
    let deadline = Instant::now() + PATIENCE;
    while spans.arriving.is_empty() {
        assert!(Instant::now() < deadline, "no trace arrives");
        produce().await;
    }
    let first = spans.arriving.recv().await.unwrap();
    assert!(first.parent_span_id.is_empty(), "{first:?}");
    // The last traces are sent before the node ends.
    produce().await;
    node.shutdown(Departure::WithTheCluster).await;
}

#[tokio::test]
async fn a_collector_that_does_not_respond_delays_nobody() {
    let dir = tempfile::tempdir().unwrap();
    // Connections are established, but nobody serves them yet.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let collector = silent.local_addr().unwrap().port();
    let (node, ports) = start(dir.path(), collector, 1.0).await;
    connect(ports).await;
    // More requests than the queue holds, each with an error to report.
    let mut log = calls(ports);
    for _ in 0..3_000 {
        log.fetch_once(fetch(7)).await.unwrap();
    }
    let mut spans = Spans::collected_at(silent);
    let first = timeout(PATIENCE, spans.arriving.recv())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(first.name, "fetch orders");
    node.shutdown(Departure::WithTheCluster).await;
}

#[tokio::test]
async fn a_call_that_another_broker_serves_keeps_its_trace() {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let collector = listener.local_addr().unwrap().port();
    let mut spans = Spans::collected_at(listener);
    let (node, ports) = start(dir.path(), collector, 0.0).await;
    let (other, _) = start_as(dir.path(), 2, Some(ports), collector, 0.0).await;
    create(ports, "bills", 2).await;
    let mut log = calls(ports);
    let deadline = Instant::now() + PATIENCE;
    while let Err(status) = log.publish(within(publish("bills"), 8, "01")).await {
        assert!(Instant::now() < deadline, "{status}");
        sleep(Duration::from_millis(50)).await;
    }
    let (request, _) = spans.request("produce bills", [8; 16]).await;
    assert_eq!(request.parent_span_id, [8; 8]);
    other.shutdown(Departure::WithTheCluster).await;
    node.shutdown(Departure::WithTheCluster).await;
}
