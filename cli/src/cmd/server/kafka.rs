//! A node with Kafka's configuration: where that is found, what is said of it, and what users of
//! Kafka's images expect once the node serves.

use std::net::{Ipv6Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_node::Node;
use ottla_node::config::{FromKafka, Outcome, Sources};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::output;

/// Where Kafka's images look for a mounted file.
const MOUNTED: [&str; 3] = [
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
];
const READY_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// How long a topic may wait for enough brokers.
const CREATION_TIMEOUT: Duration = Duration::from_secs(120);
const CREATION_BACKOFF: Duration = Duration::from_secs(1);

pub fn sources(file: Option<&Path>, in_image: bool, overrides: &[String]) -> Sources {
    let mut mounted = MOUNTED
        .iter()
        .map(PathBuf::from)
        .filter(|it| in_image && it.exists());
    let variables = std::env::vars_os().map(|(name, value)| {
        (
            name.to_string_lossy().into_owned(),
            value.to_string_lossy().into_owned(),
        )
    });
    Sources {
        file: file.map(Path::to_owned).or_else(|| mounted.next()),
        variables: variables.collect(),
        overrides: overrides.to_vec(),
        has_ipv6: UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok(),
        warn: Some(|warning| output::note(warning)),
    }
}

/// What was taken and what has no effect, for `check-config`.
pub fn report(kafka: &FromKafka) -> String {
    let (mut taken, mut ignored) = (String::new(), String::new());
    for (name, outcome) in &kafka.report {
        match outcome {
            Outcome::Taken(key) => taken += &format!("  {name:<52} {key}\n"),
            Outcome::NoEffect(why) => ignored += &format!("  {name:<52} {why}\n"),
        }
    }
    let parts = [("taken", taken), ("no effect", ignored)].into_iter();
    let parts = parts.filter(|(_, lines)| !lines.is_empty());
    parts
        .map(|(title, lines)| format!("\nKafka's settings, {title}:\n{lines}"))
        .collect()
}

pub fn log(kafka: &FromKafka) {
    kafka.warnings.iter().for_each(|warning| warn!("{warning}"));
    let ignored = kafka
        .report
        .iter()
        .filter(|(_, it)| matches!(it, Outcome::NoEffect(_)));
    let ignored: Vec<_> = ignored.map(|(name, _)| name.as_str()).collect();
    if !ignored.is_empty() {
        info!(
            settings = ignored.join(", "),
            "these settings have no effect; `ottla server check-config` says why"
        );
    }
}

/// Waits until the node serves, creates the configured topics, and says so in the words that
/// Testcontainers and start scripts wait for.
pub async fn announce(node: &Node, id: i32, kafka: &FromKafka) {
    while !node.is_ready() {
        sleep(READY_CHECK_INTERVAL).await;
    }
    let configured = &kafka.bootstrap.cluster_id;
    if let Some(own) = node
        .cluster_id()
        .filter(|it| !configured.is_empty() && it != configured)
    {
        warn!("the cluster keeps its id {own}; the id {configured} counts only for a new cluster");
    }
    let deadline = Instant::now() + CREATION_TIMEOUT;
    for topic in &kafka.topics {
        while let Err(error) = node.create_topic(topic.clone(), deadline).await {
            let lacks_brokers = error.code == ottla_model::ErrorCode::InvalidReplicationFactor;
            if Instant::now() >= deadline || !(lacks_brokers || error.code.is_retriable()) {
                warn!(topic = %topic.name, %error, "cannot create a topic of the configuration");
                break;
            }
            sleep(CREATION_BACKOFF).await;
        }
    }
    // Nobody may read it.
    let _ = output::print_text(&format!(
        "Ottla serves. In Kafka's words: Transitioning from RECOVERY to RUNNING; \
         [KafkaServer id={id}] started; Kafka Server started\n"
    ));
}
