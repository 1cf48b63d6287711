//! The metrics of running nodes: the page in the docs names them, dashboards for Apache Kafka get
//! their data, and what several brokers know together is right.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use ottla_client::{
    Client, ClientConfig, GroupConsumerConfig, NewTopic, Producer, ProducerConfig, ProducerRecord,
    ShareConsumerConfig,
};
use ottla_model::{NodeId, PartitionIndex};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::{Departure, Node};
use crate::Hooks;
use crate::config::{NodeConfig, Overrides};

mod secured;
mod supervision;

const PATIENCE: Duration = Duration::from_secs(60);

/// Ports that are free now.
fn ports() -> [u16; 2] {
    let bound = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    bound.map(|port| port.local_addr().unwrap().port())
}

async fn start(dir: &Path, id: i32, ports: [u16; 2], controller: u16) -> Node {
    let config = config(dir, id, ports, controller);
    Node::start(config, Hooks::default()).await.unwrap()
}

/// The first node of a cluster is its controller, on the internal port `controller`.
fn config(dir: &Path, id: i32, [client, internal]: [u16; 2], controller: u16) -> NodeConfig {
    let roles = match id {
        1 => "\"controller\", \"broker\"",
        _ => "\"broker\"",
    };
    let text = format!(
        "[node]\nid = {id}\nroles = [{roles}]\ndata_dir = \"{}/{id}\"\n\
         [listen]\nclient = \"127.0.0.1:{client}\"\ninternal = \"127.0.0.1:{internal}\"\n\
         [log]\ndisk_reserve_bytes = 536870912\n\
         [tiered_storage]\nurl = \"file://{0}/objects\"\n\
         [[controllers]]\nid = 1\naddress = \"127.0.0.1:{controller}\"\n",
        dir.display()
    );
    std::fs::create_dir_all(dir.join(id.to_string())).unwrap();
    NodeConfig::parse(&dir.join("ottla.toml"), &text, Overrides::default()).unwrap()
}

/// A client of a cluster that has just started, and a new topic.
async fn connect(port: u16, topic: NewTopic) -> Client {
    let address = format!("127.0.0.1:{port}");
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Ok(client) = Client::connect(ClientConfig::new([address.clone()])).await {
            match client.admin().create_topic(topic.clone()).await {
                Ok(_) => return client,
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
        }
        assert!(Instant::now() < deadline, "{address} does not answer");
        sleep(Duration::from_millis(100)).await;
    }
}

/// A controller and a broker that a client has used for all that counts. The client is still
/// connected.
async fn used_node(dir: &Path) -> (Node, Client) {
    let ports = ports();
    let node = start(dir, 1, ports, ports[1]).await;
    let client = connect(ports[0], NewTopic::new("orders")).await;
    let producer = client.producer(ProducerConfig::default());
    write(&producer).await;
    let mut member = client.group_consumer(GroupConsumerConfig::new("billing", ["orders"]));
    let read = timeout(PATIENCE, member.next()).await;
    read.expect("in time").expect("a record");
    member.commit().await.expect("a commit");
    write(&producer).await;
    // An error, for the counter of errors.
    let missing = client.admin().delete_topic("missing").await;
    assert!(missing.is_err());
    (node, client)
}

/// Another cluster, whose topic the client's cluster has copied.
async fn mirrored_node(dir: &Path, client: &Client) -> Node {
    let ports = ports();
    let node = start(dir, 1, ports, ports[1]).await;
    connect(ports[0], NewTopic::new("mirrored")).await;
    let source = (
        "bootstrap.servers".to_owned(),
        format!("127.0.0.1:{}", ports[0]),
    );
    client
        .mirrors()
        .create("old", [source].into())
        .await
        .unwrap();
    let deadline = Instant::now() + PATIENCE;
    loop {
        let mirror = client
            .mirrors()
            .describe(None, false)
            .await
            .unwrap()
            .remove(0);
        if mirror
            .topics
            .iter()
            .any(|it| it.lag.is_some_and(|it| it.ms.is_some()))
        {
            return node;
        }
        assert!(Instant::now() < deadline, "{mirror:?}");
        sleep(Duration::from_millis(50)).await;
    }
}

async fn write(producer: &Producer) {
    let record = ProducerRecord::new("orders", "tea");
    let sent = producer.send(record).await.expect("room");
    timeout(PATIENCE, sent)
        .await
        .expect("in time")
        .expect("written");
}

/// What the text says of each metric: type, labels and meaning. Labels are missing without a value.
fn exported(text: &str) -> BTreeMap<String, (String, Option<String>, String)> {
    let mut all = BTreeMap::new();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').unwrap();
            all.insert(name.to_owned(), (String::new(), None, help.to_owned()));
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').unwrap();
            all.get_mut(name).expect("help comes first").0 = kind.to_owned();
        } else {
            let (series, _) = line.rsplit_once(' ').unwrap();
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            // The values of a histogram have names of their own.
            let parts = ["_bucket", "_sum", "_count"].iter();
            let bases = parts.filter_map(|part| name.strip_suffix(part));
            let base = [name].into_iter().chain(bases);
            let base = base.into_iter().find(|name| all.contains_key(*name));
            let labels = labels.trim_end_matches('}').split("\",");
            let labels = labels.filter_map(|label| Some(label.split_once('=')?.0));
            let labels: Vec<_> = labels.filter(|label| *label != "le").collect();
            // The names of the JMX exporter are untyped, and have no help.
            let family = all.entry(base.unwrap_or(name).to_owned()).or_default();
            family.1 = Some(labels.join(", "));
        }
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_of_metrics_names_what_a_node_exports() {
    let dir = tempfile::tempdir().unwrap();
    let (node, client) = used_node(dir.path()).await;
    let start = vec![("orders".to_owned(), 0, 0)];
    let groups = client.groups();
    groups.alter_share_offsets("workers", start).await.unwrap();
    let mut worker = client.share_consumer(ShareConsumerConfig::new("workers", ["orders"]));
    assert!(!worker.receive(PATIENCE).await.unwrap().is_empty());
    let reports = vec![("value.schema.validation".to_owned(), "report".to_owned())];
    let reported = NewTopic {
        configs: reports,
        ..NewTopic::new("reported")
    };
    client.admin().create_topic(reported).await.unwrap();
    let producer = client.producer(ProducerConfig::default());
    let sent = producer
        .send(ProducerRecord::new("reported", "plain"))
        .await;
    sent.unwrap().await.unwrap();
    let _source = mirrored_node(&dir.path().join("source"), &client).await;
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/metrics.md");
    let page = std::fs::read_to_string(path).unwrap();
    let on_page = page.lines().filter(|line| line.starts_with("| `ottla_"));
    let on_page: BTreeSet<&str> = on_page.collect();
    let expiries = ottla_broker::CertificateExpiries::new([("node.crt".into(), 1)].into());
    super::certificates::export(&node.metrics, expiries);
    let text = node.metrics.text();
    let mut rows = BTreeSet::new();
    for (name, (kind, labels, help)) in exported(&text) {
        let labels = labels.unwrap_or_else(|| panic!("{name} has no value after all that"));
        let labels = if labels.is_empty() { "–" } else { &labels };
        rows.insert(format!("| `{name}` | {kind} | {labels} | {help} |"));
    }
    let missing: Vec<_> = rows
        .iter()
        .filter(|row| !on_page.contains(row.as_str()))
        .collect();
    let invented: Vec<_> = on_page.iter().filter(|row| !rows.contains(**row)).collect();
    let lines = |rows: &[&String]| {
        rows.iter()
            .map(|row| format!("{row}\n"))
            .collect::<String>()
    };
    assert!(
        missing.is_empty(),
        "docs/metrics.md must have:\n{}",
        lines(&missing)
    );
    assert!(
        invented.is_empty(),
        "docs/metrics.md must not have:\n{invented:#?}"
    );
    node.shutdown(Departure::WithTheCluster).await;
}

/// The metrics that the panels and variables of Strimzi's dashboards for Kafka, KRaft and
/// kafka_exporter read, with the labels by which they select and sum.
const READ_BY_DASHBOARDS: &[(&str, &[&str])] = &[
    ("kafka_broker_info", &[]),
    ("kafka_cluster_partition_atminisr", &["topic"]),
    ("kafka_cluster_partition_replicascount", &["topic"]),
    ("kafka_cluster_partition_underminisr", &["topic"]),
    (
        "kafka_consumergroup_current_offset",
        &["consumergroup", "partition", "topic"],
    ),
    (
        "kafka_consumergroup_lag",
        &["consumergroup", "partition", "topic"],
    ),
    (
        "kafka_controller_controllerstats_uncleanleaderelections_total",
        &[],
    ),
    (
        "kafka_controller_kafkacontroller_activecontrollercount",
        &[],
    ),
    (
        "kafka_controller_kafkacontroller_offlinepartitionscount",
        &[],
    ),
    ("kafka_log_log_size", &["partition", "topic"]),
    (
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        &[],
    ),
    ("kafka_server_brokertopicmetrics_bytesin_total", &["topic"]),
    ("kafka_server_brokertopicmetrics_bytesout_total", &["topic"]),
    (
        "kafka_server_brokertopicmetrics_failedfetchrequests_total",
        &["topic"],
    ),
    (
        "kafka_server_brokertopicmetrics_failedproducerequests_total",
        &["topic"],
    ),
    (
        "kafka_server_brokertopicmetrics_messagesin_total",
        &["topic"],
    ),
    (
        "kafka_server_brokertopicmetrics_totalfetchrequests_total",
        &["topic"],
    ),
    (
        "kafka_server_brokertopicmetrics_totalproducerequests_total",
        &["topic"],
    ),
    (
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        &[],
    ),
    ("kafka_server_kafkaserver_linux_disk_read_bytes", &[]),
    ("kafka_server_kafkaserver_linux_disk_write_bytes", &[]),
    ("kafka_server_raftmetrics_append_records_rate", &[]),
    ("kafka_server_raftmetrics_commit_latency_avg", &[]),
    ("kafka_server_raftmetrics_current_epoch", &[]),
    ("kafka_server_raftmetrics_current_leader", &[]),
    ("kafka_server_raftmetrics_current_state", &["current_state"]),
    ("kafka_server_raftmetrics_current_vote", &[]),
    ("kafka_server_raftmetrics_fetch_records_rate", &[]),
    ("kafka_server_raftmetrics_high_watermark", &[]),
    ("kafka_server_raftmetrics_log_end_offset", &[]),
    ("kafka_server_replicamanager_leadercount", &[]),
    ("kafka_server_replicamanager_partitioncount", &[]),
    ("kafka_server_replicamanager_underreplicatedpartitions", &[]),
    (
        "kafka_server_socket_server_metrics_connection_count",
        &["listener"],
    ),
    (
        "kafka_topic_partition_current_offset",
        &["partition", "topic"],
    ),
    ("kafka_topic_partition_in_sync_replica", &["topic"]),
    ("kafka_topic_partition_leader_is_preferred", &["topic"]),
    (
        "kafka_topic_partition_oldest_offset",
        &["partition", "topic"],
    ),
    ("kafka_topic_partition_replicas", &["topic"]),
    (
        "kafka_topic_partition_under_replicated_partition",
        &["topic"],
    ),
    ("kafka_topic_partitions", &["topic"]),
    ("process_open_fds", &[]),
    // The alert rules read these as well.
    ("kafka_log_logmanager_offlinelogdirectorycount", &[]),
    ("kafka_server_replicamanager_underminisrpartitioncount", &[]),
];

/// What those dashboards read and a node does not have: there is no JVM, and controllers do not
/// count the bytes between them. `container_*` and `kubelet_*` come from Kubernetes itself.
const WITHOUT_DATA: &[&str] = &[
    "jvm_gc_collection_seconds_count",
    "jvm_gc_collection_seconds_sum",
    "jvm_memory_used_bytes",
    "jvm_threads_current",
    "kafka_server_raftchannelmetrics_incoming_byte_total",
    "kafka_server_raftchannelmetrics_outgoing_byte_total",
    "kafka_server_raftchannelmetrics_request_total",
    "kafka_server_raftchannelmetrics_response_total",
];

#[tokio::test(flavor = "multi_thread")]
async fn dashboards_for_kafka_get_their_data() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _client) = used_node(dir.path()).await;
    let exported = exported(&node.metrics.kafka_text());
    for (name, labels) in READ_BY_DASHBOARDS {
        let found = exported.get(*name).and_then(|known| known.1.clone());
        let found = found.unwrap_or_else(|| panic!("{name} has no value"));
        let found: Vec<_> = found.split(", ").collect();
        let missing: Vec<_> = labels.iter().filter(|it| !found.contains(it)).collect();
        assert!(missing.is_empty(), "{name} has {found:?}, not {missing:?}");
    }
    for name in WITHOUT_DATA {
        assert!(
            !exported.contains_key(*name),
            "{name} has data now: note it"
        );
    }
    node.shutdown(Departure::WithTheCluster).await;
}

/// The sum of a metric over all its labels that have this text.
fn sum(text: &str, name: &str, label: &str) -> f64 {
    let lines = text.lines().filter(|line| line.contains(label));
    let values = lines.filter_map(|line| {
        let rest = line.strip_prefix(name)?;
        rest.starts_with(['{', ' '])
            .then(|| rest.rsplit(' ').next()?.parse::<f64>().ok())?
    });
    values.sum()
}

/// The coordinator of a group has no replica of one of these partitions, and asks its leader.
#[tokio::test(flavor = "multi_thread")]
async fn the_lag_of_a_group_covers_partitions_of_other_brokers() {
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (ports(), ports());
    let nodes = [
        start(dir.path(), 1, first, first[1]).await,
        start(dir.path(), 2, second, first[1]).await,
    ];
    let text = || nodes.each_ref().map(|node| node.metrics.text()).concat();
    let deadline = Instant::now() + PATIENCE;
    while sum(&text(), "ottla_cluster_active_brokers", "") < 2.0 {
        assert!(Instant::now() < deadline, "the brokers do not join");
        sleep(Duration::from_millis(50)).await;
    }
    let topic = NewTopic {
        assignments: vec![vec![NodeId(1)], vec![NodeId(2)]],
        ..NewTopic::new("orders")
    };
    let client = connect(first[0], topic).await;
    let producer = client.producer(ProducerConfig::default());
    let write = async || {
        for partition in [0, 1] {
            let record =
                ProducerRecord::new("orders", "tea").to_partition(PartitionIndex(partition));
            let sent = producer.send(record).await.expect("room");
            sent.await.expect("written");
        }
    };
    write().await;
    let mut member = client.group_consumer(GroupConsumerConfig::new("billing", ["orders"]));
    for _ in 0..2 {
        let read = timeout(PATIENCE, member.next()).await;
        read.expect("in time").expect("a record");
    }
    member.commit().await.expect("a commit");
    write().await;
    let lag = || sum(&text(), "ottla_consumer_group_lag_records", "billing");
    while lag() < 2.0 {
        assert!(Instant::now() < deadline, "the lag is {}", lag());
        sleep(Duration::from_millis(200)).await;
    }
    // The records of the group are on both brokers.
    assert!(sum(&text(), "ottla_replication_seconds_count", "") > 0.0);
    assert!(sum(&text(), "ottla_replication_received_bytes_total", "") > 0.0);
    for node in nodes {
        node.shutdown(Departure::WithTheCluster).await;
    }
}

/// `ApiVersions`, version 3, of a client that names itself `probe`, version `1.0`.
const INTRODUCTION: &[u8] = b"\0\0\0\x17\0\x12\0\x03\0\0\0\x07\0\x01x\0\x06probe\x041.0\0";

#[tokio::test(flavor = "multi_thread")]
async fn kafka_clients_are_counted_by_their_library() {
    let dir = tempfile::tempdir().unwrap();
    let ports = ports();
    let node = start(dir.path(), 1, ports, ports[1]).await;
    let _client = connect(ports[0], NewTopic::new("orders")).await;
    let mut stream = TcpStream::connect(("127.0.0.1", ports[0])).await.unwrap();
    stream.write_all(INTRODUCTION).await.unwrap();
    let mut answer = [0; 8];
    let read = timeout(PATIENCE, stream.read_exact(&mut answer)).await;
    read.expect("in time").expect("an answer");
    assert_eq!(answer[4..], [0, 0, 0, 7]);
    let open = || {
        sum(
            &node.metrics.text(),
            "ottla_connections",
            "client=\"probe\",version=\"1.0\"",
        )
    };
    assert_eq!(open(), 1.0);
    let text = node.metrics.text();
    let served = "api=\"ApiVersions\",protocol=\"kafka\"";
    assert_eq!(sum(&text, "ottla_requests_total", served), 1.0);
    drop(stream);
    let deadline = Instant::now() + PATIENCE;
    while open() > 0.0 {
        assert!(
            Instant::now() < deadline,
            "a closed connection still counts"
        );
        sleep(Duration::from_millis(20)).await;
    }
    node.shutdown(Departure::WithTheCluster).await;
}
