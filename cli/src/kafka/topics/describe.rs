//! `kafka-topics --describe`: a line for each topic, and one for each of its partitions.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use futures::{StreamExt as _, stream};
use ottla_client::Client;
use ottla_client::v1::{DescribeTopicResponse, DescribedConfig, PartitionView};
use ottla_model::TopicId;
use ottla_model::config::Scope;

use crate::exit::CommandResult;
use crate::kafka::flags::Given;
use crate::output::print_text;

/// Flags that leave out partitions. With one of them, no line describes the topic.
pub const PARTITION_FILTERS: [&str; 4] = [
    "under-replicated-partitions",
    "unavailable-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
];

/// How many topics are requested at the same time.
const CONCURRENT: usize = 16;

/// What is shown.
#[derive(Debug, Clone, Copy, Default)]
pub struct Shown {
    under_replicated: bool,
    unavailable: bool,
    under_min_isr: bool,
    at_min_isr: bool,
    /// Only topics with settings of their own, without partitions.
    overrides: bool,
}

impl Shown {
    pub fn of(given: &Given) -> Shown {
        let [under_replicated, unavailable, under_min_isr, at_min_isr] =
            PARTITION_FILTERS.map(|flag| given.has(flag));
        Shown {
            under_replicated,
            unavailable,
            under_min_isr,
            at_min_isr,
            overrides: given.has("topics-with-overrides"),
        }
    }

    fn all_partitions(self) -> bool {
        !(self.under_replicated || self.unavailable || self.under_min_isr || self.at_min_isr)
    }

    fn has(self, partition: &PartitionView, live: &BTreeSet<i32>) -> bool {
        let in_sync = partition.isr.len();
        let min_isr = usize::try_from(partition.min_insync_replicas).unwrap_or(0);
        let is_led = partition.leader_id.is_some();
        let is_available = partition.leader_id.is_some_and(|id| live.contains(&id));
        self.all_partitions()
            || (self.under_replicated && partition.is_under_replicated())
            || (self.unavailable && !is_available)
            || (self.under_min_isr && (!is_led || in_sync < min_isr))
            || (self.at_min_isr && in_sync == min_isr)
    }
}

/// Prints the topics in the given order.
pub async fn describe(client: &Client, names: &[&str], shown: &Shown) -> CommandResult {
    let cluster = client.cluster();
    let brokers = cluster.brokers.values().filter(|broker| !broker.fenced);
    let live = brokers.map(|broker| broker.node_id.0).collect();
    let admin = client.admin();
    // Without the permission for them, inherited values are left out.
    let of_cluster = admin.cluster_configs().await.unwrap_or_default();
    let replies = stream::iter(names).map(|name| admin.describe_topic(name));
    let mut replies = replies.buffered(CONCURRENT);
    while let Some(reply) = replies.next().await {
        let mut reply = reply?;
        for config in &mut reply.configs {
            config.is_set |= is_inherited(&config.name, &of_cluster);
        }
        print_text(&text(&reply, *shown, &live))?;
    }
    Ok(())
}

/// Whether the cluster sets a default for a topic's setting. Kafka lists it like the topic's own.
fn is_inherited(name: &str, of_cluster: &[DescribedConfig]) -> bool {
    let is_set = |name| of_cluster.iter().any(|it| it.is_set && it.name == name);
    let key = Scope::Topic.key(name);
    key.is_ok_and(|key| key.inherited_from().any(is_set))
}

fn text(reply: &DescribeTopicResponse, shown: Shown, live: &BTreeSet<i32>) -> String {
    let topic = reply.topic.clone().unwrap_or_default();
    let own = reply.configs.iter().filter(|config| config.is_set);
    let own: Vec<String> = own
        .map(|config| format!("{}={}", config.name, config.value))
        .collect();
    let mut text = String::new();
    // Writing to a string cannot fail.
    if shown.all_partitions() && !(shown.overrides && own.is_empty()) {
        let id = TopicId::from_slice(&topic.topic_id).unwrap_or(TopicId::ZERO);
        let factor = topic.partitions.first().map_or(0, |it| it.replicas.len());
        let _ = writeln!(
            text,
            "Topic: {}\tTopicId: {id}\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}",
            topic.name,
            topic.partitions.len(),
            own.join(",")
        );
    }
    if shown.overrides {
        return text;
    }
    for partition in topic.partitions.iter().filter(|it| shown.has(it, live)) {
        let leader = partition.leader_id.map(|leader| leader.to_string());
        let _ = writeln!(
            text,
            "\tTopic: {}\tPartition: {}\tLeader: {}\tReplicas: {}\tIsr: {}\tElr: {}\tLastKnownElr: ",
            topic.name,
            partition.partition,
            leader.as_deref().unwrap_or("none"),
            listed(&partition.replicas),
            listed(&partition.isr),
            listed(&partition.elr),
        );
    }
    text
}

fn listed(ids: &[i32]) -> String {
    let ids: Vec<String> = ids.iter().map(i32::to_string).collect();
    ids.join(",")
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::TopicView;

    use super::*;

    fn reply() -> DescribeTopicResponse {
        let partition = |partition, leader_id, isr: &[i32]| PartitionView {
            partition,
            leader_id,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            min_insync_replicas: 2,
            ..PartitionView::default()
        };
        let config = |name: &str, is_set| DescribedConfig {
            is_static: false,
            name: name.to_owned(),
            value: "1".to_owned(),
            is_set,
            ..DescribedConfig::default()
        };
        DescribeTopicResponse {
            topic: Some(TopicView {
                name: "t".to_owned(),
                topic_id: vec![1; 16].into(),
                partitions: vec![
                    partition(0, Some(1), &[1, 2, 3]),
                    partition(1, Some(2), &[1, 2]),
                    partition(2, None, &[3]),
                ],
                ..TopicView::default()
            }),
            configs: vec![config("a", true), config("b", false), config("c", true)],
        }
    }

    fn shown(shown: Shown) -> String {
        text(&reply(), shown, &BTreeSet::from([1]))
    }

    #[test]
    fn topics_and_partitions_have_a_line_each() {
        let text = shown(Shown::default());
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 4);
        assert_eq!(
            lines[0],
            "Topic: t\tTopicId: AQEBAQEBAQEBAQEBAQEBAQ\tPartitionCount: 3\tReplicationFactor: 3\t\
             Configs: a=1,c=1"
        );
        assert_eq!(
            lines[3],
            "\tTopic: t\tPartition: 2\tLeader: none\tReplicas: 1,2,3\tIsr: 3\tElr: \tLastKnownElr: "
        );
    }

    #[test]
    fn filters_leave_only_the_partitions_that_they_name() {
        let partitions = |filter: Shown| {
            let text = shown(filter);
            let named = (0..3).filter(|index| text.contains(&format!("\tPartition: {index}\t")));
            assert!(!text.contains("TopicId"), "{text}");
            named.collect::<Vec<i32>>()
        };
        let none = Shown::default;
        let under_replicated = Shown {
            under_replicated: true,
            ..none()
        };
        assert_eq!(partitions(under_replicated), [1, 2]);
        assert_eq!(
            partitions(Shown {
                unavailable: true,
                ..none()
            }),
            [1, 2]
        );
        assert_eq!(
            partitions(Shown {
                under_min_isr: true,
                ..none()
            }),
            [2]
        );
        assert_eq!(
            partitions(Shown {
                at_min_isr: true,
                ..none()
            }),
            [1]
        );
        let overrides = shown(Shown {
            overrides: true,
            ..none()
        });
        assert_eq!(overrides.lines().count(), 1);
    }
}
