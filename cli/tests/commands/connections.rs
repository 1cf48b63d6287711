//! Who is connected, how much the cluster does, and which groups are behind: `ottla client`, the
//! console's pages as programs read them, and the metrics.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use ottla_client::{Client, ClientConfig, GroupConsumerConfig};
use serde_json::Value;

use crate::cluster::Cluster;

/// How long something that goes on in the background may take.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// A client that speaks Kafka's protocol.
struct KafkaClient {
    stream: TcpStream,
    written: u64,
    read: u64,
}

impl KafkaClient {
    fn connect(cluster: &Cluster) -> KafkaClient {
        KafkaClient {
            stream: TcpStream::connect(&cluster.bootstrap).expect("a connection"),
            written: 0,
            read: 0,
        }
    }

    /// Sends a request of the client `shop`, and reads the response.
    fn ask(&mut self, key: i16, version: i16, body: &[u8]) {
        let header = [
            &key.to_be_bytes()[..],
            &version.to_be_bytes(),
            &[0; 4],
            b"\0\x04shop",
        ];
        let request = [&header.concat(), body].concat();
        let length = u32::try_from(request.len()).expect("a short request");
        let frame = [&length.to_be_bytes()[..], &request].concat();
        self.stream.write_all(&frame).expect("it is sent");
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).expect("a response");
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut response).expect("all of it");
        self.written += frame.len() as u64;
        self.read += 4 + response.len() as u64;
    }
}

/// The whole response to a GET request.
pub fn response(cluster: &Cluster, path: &str) -> String {
    let mut stream = TcpStream::connect(&cluster.bootstrap).expect("a connection");
    let host = &cluster.bootstrap;
    let request = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("it is sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    answer
}

/// What a page of the node says.
pub fn get(cluster: &Cluster, path: &str) -> String {
    let answer = response(cluster, path);
    let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
    assert!(head.starts_with("HTTP/1.1 200"), "{path}: {answer}");
    body.to_owned()
}

pub fn json(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

/// The connections of the client `shop`.
fn shop(cluster: &Cluster) -> Vec<Value> {
    let listed = cluster.ok("client list --connections -o json", "").out;
    let mut listed = json(&listed);
    let connections = listed["connections"].take();
    let Value::Array(mut connections) = connections else {
        panic!("{connections}");
    };
    connections.retain(|it| it["client_id"] == "shop");
    connections
}

#[test]
fn a_connected_client_is_listed_with_what_it_did_and_its_last_error() {
    let cluster = Cluster::of(2, "");
    let mut client = KafkaClient::connect(&cluster);
    // ApiVersions, in which the client names its library.
    client.ask(18, 3, b"\0\x04lib\x041.2\0");
    // ListOffsets of a topic that does not exist.
    let of_topic = [
        b"\xff\xff\xff\xff\0\0\0\x01\0\x04none\0\0\0\x01",
        &[0; 12][..],
    ]
    .concat();
    client.ask(2, 1, &of_topic);

    let connections = shop(&cluster);
    let [connection] = connections.as_slice() else {
        panic!("{connections:?}");
    };
    let address = client.stream.local_addr().expect("an address").to_string();
    for (field, expected) in [
        ("protocol", Value::from("kafka")),
        ("library", "lib".into()),
        ("version", "1.2".into()),
        ("address", address.into()),
        ("broker", 1.into()),
        ("requests", 2.into()),
        ("bytes_in", client.written.into()),
        ("bytes_out", client.read.into()),
        ("errors", 1.into()),
    ] {
        assert_eq!(connection[field], expected, "{field}: {connection}");
    }
    let last = &connection["last_error"];
    assert_eq!(last["api"], "ListOffsets");
    assert_eq!(last["code"], "UNKNOWN_TOPIC_OR_PARTITION");
    assert_eq!(last["topic"], "none");

    let table = cluster.ok("client list", "");
    let row = table.out.lines().find(|line| line.starts_with("shop "));
    let row = row.expect("a row");
    assert!(
        row.contains("lib 1.2") && row.contains("127.0.0.1"),
        "{row}"
    );
    assert_eq!(table.err, "");

    let page = json(&get(&cluster, "/api/v1/clients?errors=1&search=SHOP"));
    assert_eq!((&page["total"], &page["missing"]), (&1.into(), &json("[]")));
    assert_eq!(page["connections"][0]["client_id"], "shop", "{page}");
    let none = json(&get(&cluster, "/api/v1/clients?protocol=grpc&search=shop"));
    assert_eq!(none["total"], 0, "{none}");

    drop(client);
    let began = Instant::now();
    while !shop(&cluster).is_empty() {
        assert!(began.elapsed() < PATIENCE, "it is still listed");
    }
    // What went wrong stays in view for a while.
    cluster.run("topic describe gone", "");
    for said in [
        "ListOffsets of none: UNKNOWN_TOPIC_OR_PARTITION",
        "DescribeTopic of gone: UNKNOWN_TOPIC_OR_PARTITION",
    ] {
        while !cluster.ok("client list --closed", "").out.contains(said) {
            assert!(began.elapsed() < PATIENCE, "{said} is not told");
        }
    }
    // A page may be some tenths of a second old.
    while !get(&cluster, "/clients").contains("Disconnected within the last hour") {
        assert!(began.elapsed() < PATIENCE, "the page does not tell");
    }
}

/// The value of a series.
pub fn metric(text: &str, series: &str) -> Option<f64> {
    let line = text.lines().find(|line| line.starts_with(series))?;
    line.rsplit(' ').next()?.parse().ok()
}

/// A member of the group `stuck` that reads the topic `t` and never commits.
async fn stuck_member(bootstrap: &str) -> impl Sized {
    let client = Client::connect(ClientConfig::new([bootstrap])).await;
    let mut member = client
        .expect("a client")
        .group_consumer(GroupConsumerConfig {
            auto_commit: None,
            ..GroupConsumerConfig::new("stuck", ["t"])
        });
    member.next().await.expect("a record");
    member
}

#[test]
fn a_group_that_never_commits_is_behind_by_what_came_since_it_began() {
    let cluster = Cluster::start();
    cluster.ok("topic create t --partitions 1", "");
    cluster.ok("produce t", &"old\n".repeat(100));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let _member = runtime.block_on(stuck_member(&cluster.bootstrap));
    let series = "ottla_consumer_group_lag_records{group=\"stuck\",topic=\"t\"}";
    let (began, mut new) = (Instant::now(), 0.0);
    let behind = loop {
        let behind = metric(&get(&cluster, "/metrics"), series);
        if let Some(behind) = behind {
            break behind;
        }
        assert!(began.elapsed() < PATIENCE, "it does not count as behind");
        cluster.ok("produce t", "new\n");
        new += 1.0;
    };
    assert!((1.0..=new).contains(&behind), "{behind} of {new}");

    let overview = || json(&get(&cluster, "/api/v1/"));
    let written = || overview()["throughput"]["records_in"].as_u64() > Some(0);
    while !written() {
        assert!(began.elapsed() < PATIENCE, "{}", overview());
        cluster.ok("produce t", "new\n");
    }
    while overview()["groups_behind"][0]["group"] != "stuck" {
        assert!(began.elapsed() < PATIENCE, "{}", overview());
        std::thread::sleep(Duration::from_millis(100));
    }
}
