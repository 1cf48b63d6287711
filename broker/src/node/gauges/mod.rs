//! What is gathered from a broker's state for each scrape: Ottla's own metrics, and the same state
//! under the names that dashboards for Apache Kafka query.

mod groups;
mod kafka;
mod kafka_exporter;
mod kafka_quotas;
mod mirrors;
mod node;
mod partitions;
mod schemas;
mod share;
mod tiering;
mod topics;

use std::sync::{Arc, Weak};

use ottla_broker_admin::Broker;
use ottla_shell::metrics::{Family, Metrics, Sheet};

/// The most replicas of a broker with values of their own, in the order of their topics' names.
pub const PARTITIONS_MAX: usize = 2_000;
/// The most groups of a coordinator with values of their own, and the most pairs of a group and a
/// topic.
pub const GROUPS_MAX: usize = 1_000;
/// Groups with longer names, in bytes, have no values of their own.
pub const GROUP_NAME_BYTES_MAX: usize = 255;

const LEFT_OUT: Family = Family::gauge(
    "ottla_metrics_left_out",
    "Partitions and groups without values of their own, because there are too many.",
    &["kind"],
);

/// Registers the gauges of a broker, which live as long as the broker does.
pub fn register(metrics: &Metrics, broker: &Arc<Broker>) {
    for gather in [
        node::gather,
        partitions::gather,
        topics::gather,
        groups::gather,
        mirrors::gather,
        schemas::gather,
        share::gather,
        tiering::gather,
    ] {
        let broker = Arc::downgrade(broker);
        metrics.gather(move |sheet| with(&broker, sheet, gather));
    }
    let idle = kafka::IdleTime::default();
    let last = kafka_quotas::LastTime::default();
    let weak = Arc::downgrade(broker);
    metrics.gather_kafka(move |sheet| {
        with(&weak, sheet, |broker, sheet| {
            kafka::gather(broker, &idle, sheet);
            kafka_quotas::gather(broker, &last, sheet);
        });
    });
    let weak = Arc::downgrade(broker);
    metrics.gather_kafka(move |sheet| with(&weak, sheet, kafka_exporter::gather));
}

fn with(broker: &Weak<Broker>, sheet: &mut Sheet, gather: impl Fn(&Broker, &mut Sheet)) {
    if let Some(broker) = broker.upgrade() {
        gather(&broker, sheet);
    }
}

#[cfg(test)]
mod tests;
