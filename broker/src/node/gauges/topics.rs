//! What clients write to topics and read from them. Each leader counts for its partitions.

use ottla_broker_admin::Broker;
use ottla_broker_base::traffic::TrafficCounts;
use ottla_shell::metrics::{Family, Sheet};

/// The name of the topics that share their counters.
const OTHER: &str = "other";
const OF_TOPIC: &[&str] = &["topic"];

/// A counter and where its value is.
type Column = (Family, fn(&TrafficCounts) -> u64);

const COLUMNS: [Column; 6] = [
    (
        Family::counter(
            "ottla_topic_received_records_total",
            "Records that clients have written, by topic.",
            OF_TOPIC,
        ),
        |counts| counts.records_in,
    ),
    (
        Family::counter(
            "ottla_topic_received_bytes_total",
            "Bytes of batches that clients have written, by topic.",
            OF_TOPIC,
        ),
        |counts| counts.bytes_in,
    ),
    (
        Family::counter(
            "ottla_topic_sent_records_total",
            "Records that clients have read, by topic. Whole batches count.",
            OF_TOPIC,
        ),
        |counts| counts.records_out,
    ),
    (
        Family::counter(
            "ottla_topic_sent_bytes_total",
            "Bytes of batches that clients have read, by topic.",
            OF_TOPIC,
        ),
        |counts| counts.bytes_out,
    ),
    (
        Family::counter(
            "ottla_topic_write_errors_total",
            "Requests to write to a partition that failed, by topic.",
            OF_TOPIC,
        ),
        |counts| counts.failed_writes,
    ),
    (
        Family::counter(
            "ottla_topic_read_errors_total",
            "Requests to read a partition that failed, by topic.",
            OF_TOPIC,
        ),
        |counts| counts.failed_reads,
    ),
];

/// The counters by the name of the topic.
pub fn traffic(broker: &Broker) -> Vec<(String, TrafficCounts)> {
    let image = broker.image.current();
    let exists = |topic| image.topic(topic).is_some();
    let (topics, others) = broker.measures.traffic.counts(exists);
    let named = topics.into_iter().filter_map(|(id, counts)| {
        let topic = image.topic(id)?;
        Some((topic.name.to_string(), counts))
    });
    let others = others.map(|counts| (OTHER.to_owned(), counts));
    named.chain(others).collect()
}

pub fn gather(broker: &Broker, sheet: &mut Sheet) {
    let traffic = traffic(broker);
    for (family, value) in &COLUMNS {
        let section = sheet.open(family);
        for (topic, counts) in &traffic {
            section.put(&[topic], value(counts));
        }
    }
}
