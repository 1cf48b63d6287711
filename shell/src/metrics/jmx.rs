//! Further names for Kafka's metrics. Sources use the names of Strimzi's rules for the JMX
//! exporter. Dashboards also use those of its example rules, of Confluent's, and of no rules.

use std::fmt::Write as _;

use super::Sheet;

/// Kafka's MBeans: the domain and type, and the names. A name that ends in `PerSec` is a meter, and
/// any other a gauge.
const BEANS: [(&str, &[&str]); 9] = [
    (
        "kafka_controller_ControllerStats",
        &["UncleanLeaderElectionsPerSec"],
    ),
    (
        "kafka_controller_KafkaController",
        &[
            "ActiveBrokerCount",
            "ActiveControllerCount",
            "FencedBrokerCount",
            "GlobalPartitionCount",
            "GlobalTopicCount",
            "OfflinePartitionsCount",
            "PreferredReplicaImbalanceCount",
        ],
    ),
    ("kafka_log_Log", &["Size"]),
    ("kafka_log_LogManager", &["OfflineLogDirectoryCount"]),
    (
        "kafka_network_SocketServer",
        &["NetworkProcessorAvgIdlePercent"],
    ),
    (
        "kafka_server_BrokerTopicMetrics",
        &[
            "BytesInPerSec",
            "BytesOutPerSec",
            "FailedFetchRequestsPerSec",
            "FailedProduceRequestsPerSec",
            "MessagesInPerSec",
            "ReplicationBytesInPerSec",
            "ReplicationBytesOutPerSec",
            "TotalFetchRequestsPerSec",
            "TotalProduceRequestsPerSec",
        ],
    ),
    (
        "kafka_server_KafkaRequestHandlerPool",
        &["RequestHandlerAvgIdlePercent"],
    ),
    (
        "kafka_server_ReplicaManager",
        &["IsrExpandsPerSec", "IsrShrinksPerSec"],
    ),
    (
        "kafka_server_ReplicaManager",
        &[
            "AtMinIsrPartitionCount",
            "LeaderCount",
            "OfflineReplicaCount",
            "PartitionCount",
            "UnderMinIsrPartitionCount",
            "UnderReplicatedPartitions",
        ],
    ),
];

/// The values of a sheet under their further names, in the text format.
pub(super) fn aliases(sheet: &Sheet) -> String {
    let (mut by_rules, mut without_rules) = (String::new(), String::new());
    for (bean, names) in BEANS {
        for name in names {
            let attribute = match *name {
                "RequestHandlerAvgIdlePercent" => "OneMinuteRate",
                meter if meter.ends_with("PerSec") => "Count",
                _ => "Value",
            };
            let plain = format!("{bean}_{name}").to_lowercase();
            let of_strimzi = plain
                .replace("persec", "_total")
                .replace("percent", "_percent");
            // Writing to a string cannot fail.
            for sample in sheet.samples(&of_strimzi) {
                if plain != of_strimzi {
                    let _ = writeln!(by_rules, "{plain}{sample}");
                }
                let (joint, rest) = sample
                    .strip_prefix('{')
                    .map_or(('}', sample), |it| (',', it));
                let _ = writeln!(
                    without_rules,
                    "{bean}_{attribute}{{name=\"{name}\"{joint}{rest}"
                );
            }
        }
    }
    by_rules + &without_rules
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Family;

    #[test]
    fn meters_and_gauges_keep_their_labels() {
        let mut sheet = Sheet::default();
        let meter = Family::counter(
            "kafka_server_brokertopicmetrics_bytesin_total",
            "",
            &["topic"],
        );
        sheet.open(&meter).put(&[&"t"], 7);
        let gauge = Family::gauge("kafka_server_replicamanager_leadercount", "", &[]);
        sheet.open(&gauge).put(&[], 2);
        assert_eq!(
            Vec::from_iter(aliases(&sheet).lines()),
            [
                r#"kafka_server_brokertopicmetrics_bytesinpersec{topic="t"} 7"#,
                r#"kafka_server_BrokerTopicMetrics_Count{name="BytesInPerSec",topic="t"} 7"#,
                r#"kafka_server_ReplicaManager_Value{name="LeaderCount"} 2"#,
            ]
        );
    }
}
