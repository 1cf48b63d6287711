//! The metrics of a broker that was in use.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_admin::Broker;
use ottla_broker_replicas::fixture::LoneBroker;
use ottla_broker_service::fixture::produce;

fn lone_broker() -> LoneBroker<Arc<Broker>> {
    let lone = LoneBroker::start(Broker::start);
    super::register(&lone.metrics, &lone.broker);
    lone
}

/// The value of a series, by its name and labels.
fn value(text: &str, series: &str) -> Option<f64> {
    let line = text.lines().find(|line| {
        let rest = line.strip_prefix(series);
        rest.is_some_and(|rest| rest.starts_with(' '))
    })?;
    line.rsplit(' ').next()?.parse().ok()
}

#[tokio::test]
async fn a_broker_says_what_it_holds_and_what_it_did() {
    let lone = lone_broker();
    let metrics = lone.metrics.clone();
    produce(&lone.broker.data, 100).await;
    produce(&lone.broker.data, 100).await;
    let text = metrics.text();
    for (series, expected) in [
        (
            "ottla_partition_high_watermark{topic=\"t\",partition=\"0\"}",
            2.0,
        ),
        ("ottla_partition_leader{topic=\"t\",partition=\"0\"}", 1.0),
        (
            "ottla_partition_in_sync_replicas{topic=\"t\",partition=\"0\"}",
            1.0,
        ),
        ("ottla_topic_received_records_total{topic=\"t\"}", 2.0),
        ("ottla_produce_seconds_count", 2.0),
        ("ottla_under_replicated_partitions", 0.0),
        ("ottla_replicas", 1.0),
        ("ottla_metrics_left_out{kind=\"partition\"}", 0.0),
        // Its controller never answers.
        ("ottla_broker_fenced", 1.0),
    ] {
        assert_eq!(value(&text, series), Some(expected), "{series}\n{text}");
    }
    assert!(value(&text, "ottla_journal_sync_seconds_count") > Some(0.0));
    assert!(value(&text, "ottla_disk_size_bytes") >= value(&text, "ottla_disk_free_bytes"));
    let kafka = metrics.kafka_text();
    for (series, expected) in [
        ("kafka_server_replicamanager_leadercount", 1.0),
        (
            "kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"}",
            2.0,
        ),
        (
            "kafka_log_log_logendoffset{topic=\"t\",partition=\"0\"}",
            2.0,
        ),
        (
            "kafka_topic_partition_current_offset{partition=\"0\",topic=\"t\"}",
            2.0,
        ),
        ("kafka_topic_partitions{topic=\"t\"}", 1.0),
    ] {
        assert_eq!(value(&kafka, series), Some(expected), "{series}\n{kafka}");
    }
}

/// The broker's parts must be free when it is gone, even if the metrics are still there.
#[tokio::test]
async fn metrics_do_not_keep_a_broker() {
    let lone = lone_broker();
    let metrics = lone.metrics.clone();
    let weak = std::sync::Arc::downgrade(&lone.broker);
    assert!(metrics.text().contains("ottla_replicas 1"));
    lone.stop().await;
    let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
    while weak.strong_count() > 0 {
        assert!(tokio::time::Instant::now() < deadline, "it is still held");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(!metrics.text().contains("ottla_replicas 1"));
}
