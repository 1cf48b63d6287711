//! Chooses what fails in a round on a deployed cluster, and the shape of the drill's topic. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ottla_client::NewTopic;
use ottla_client::v1::{ClusterView, FaultKind, InjectFaultRequest};
use ottla_views::drills::Target;

use crate::drill::run::PARTITIONS;
use crate::error::usage;

/// A week: longer than a drill, and a bound for a topic that is kept or cannot be deleted.
const RETENTION_MS: u64 = 7 * 24 * 3_600_000;

/// What fails at once.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Choice {
    Node(i32),
    Rack(String),
}

impl Choice {
    pub(super) fn request(&self, target: Target, duration_ms: u32) -> InjectFaultRequest {
        let kind = match target {
            Target::Pause => FaultKind::Pause,
            Target::Isolate => FaultKind::Isolate,
            Target::SlowDisk => FaultKind::SlowDisk,
            Target::HungDisk => FaultKind::HungDisk,
            Target::SlowLink => FaultKind::SlowLink,
            _ => FaultKind::Crash,
        };
        let (node_ids, rack) = match self {
            Choice::Node(id) => (vec![*id], String::new()),
            Choice::Rack(rack) => (Vec::new(), rack.clone()),
        };
        InjectFaultRequest {
            kind: kind.into(),
            node_ids,
            rack,
            duration_ms,
            ..InjectFaultRequest::default()
        }
    }
}

/// Everything that a round may choose, and first what it chooses now: the active controller, or the
/// broker or rack that leads the most partitions. Never empty.
pub fn candidates(
    target: Target,
    named: Option<&Choice>,
    view: &ClusterView,
) -> anyhow::Result<Vec<Choice>> {
    let mut led: BTreeMap<i32, usize> = BTreeMap::new();
    let partitions = view.topics.iter().flat_map(|it| &it.partitions);
    for leader in partitions.filter_map(|it| it.leader_id) {
        *led.entry(leader).or_default() += 1;
    }
    let mut weights: BTreeMap<Choice, usize> = BTreeMap::new();
    for broker in &view.brokers {
        let choice = match target {
            Target::Controller => break,
            Target::Rack if broker.rack.is_empty() => continue,
            Target::Rack => Choice::Rack(broker.rack.clone()),
            _ => Choice::Node(broker.node_id),
        };
        *weights.entry(choice).or_default() += led.get(&broker.node_id).unwrap_or(&0);
    }
    if target == Target::Controller {
        let active = view.active_controller_id;
        anyhow::ensure!(active.is_some(), "no controller is active");
        let ids = view.controllers.iter().map(|it| it.node_id).chain(active);
        weights.extend(ids.map(|id| (Choice::Node(id), usize::from(Some(id) == active))));
    }
    let mut all: Vec<_> = weights.into_iter().collect();
    all.retain(|(choice, _)| named.is_none_or(|named| named == choice));
    all.sort_by_key(|(_, weight)| Reverse(*weight));
    match named {
        _ if !all.is_empty() => Ok(all.into_iter().map(|(choice, _)| choice).collect()),
        Some(Choice::Node(id)) => Err(usage(format_args!("the cluster has no broker {id}"))),
        Some(Choice::Rack(rack)) => Err(usage(format_args!("no broker is in the rack {rack:?}"))),
        None => Err(usage("no broker has a rack; set node.rack on every node")),
    }
}

/// Every broker leads partitions of both protocols, which are replicated at least as well as the
/// cluster's other topics.
pub fn topic(name: String, view: &ClusterView) -> NewTopic {
    let brokers = view.brokers.iter().filter(|it| !it.draining).count();
    let partitions = view.topics.iter().flat_map(|it| &it.partitions);
    let most = partitions.map(|it| it.replicas.len()).max().unwrap_or(0);
    let replicas = most.max(3).min(brokers);
    let min_isr = if replicas >= 3 { 2 } else { 1 };
    let configs = [
        ("min.insync.replicas", min_isr.to_string()),
        // The audit reads every record, whatever the cluster's defaults are.
        ("cleanup.policy", "delete".to_owned()),
        ("retention.ms", RETENTION_MS.to_string()),
        ("retention.bytes", "-1".to_owned()),
    ];
    NewTopic {
        partitions: i32::try_from(PARTITIONS.max(2 * brokers)).ok(),
        replication_factor: i16::try_from(replicas).ok(),
        configs: configs.map(|(key, value)| (key.to_owned(), value)).into(),
        ..NewTopic::new(name)
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::{BrokerView, ControllerView, PartitionView, TopicView};

    use super::Choice::{Node, Rack};
    use super::*;

    fn view(racks: &[&str], leaders: &[i32]) -> ClusterView {
        let broker = |(rack, node_id): (&&str, i32)| BrokerView {
            node_id,
            rack: (*rack).to_owned(),
            ..BrokerView::default()
        };
        let controller = |node_id| ControllerView {
            node_id,
            ..ControllerView::default()
        };
        let partition = |leader: &i32| PartitionView {
            leader_id: Some(*leader),
            replicas: vec![1, 2, 3, 4],
            ..PartitionView::default()
        };
        ClusterView {
            active_controller_id: Some(8),
            controllers: [7, 8, 9].map(controller).into(),
            brokers: racks.iter().zip(1..).map(broker).collect(),
            topics: vec![TopicView {
                partitions: leaders.iter().map(partition).collect(),
                ..TopicView::default()
            }],
            ..ClusterView::default()
        }
    }

    #[test]
    fn what_leads_the_most_fails_first() {
        let view = view(&["a", "b", "b"], &[1, 1, 1, 2, 2, 3, 3]);
        let of = |target| candidates(target, None, &view).unwrap();
        assert_eq!(of(Target::Controller), [Node(8), Node(7), Node(9)]);
        assert_eq!(of(Target::Pause), [Node(1), Node(2), Node(3)]);
        assert_eq!(of(Target::Rack), [Rack("b".into()), Rack("a".into())]);
    }

    #[test]
    fn what_is_named_must_have_a_broker() {
        let view = view(&["", "", ""], &[1]);
        let of = |target, named| candidates(target, named, &view).map_err(|it| it.to_string());
        assert_eq!(of(Target::Broker, Some(&Node(3))), Ok(vec![Node(3)]));
        assert!(
            of(Target::Broker, Some(&Node(8)))
                .unwrap_err()
                .contains("no broker 8")
        );
        assert!(of(Target::Rack, None).unwrap_err().contains("node.rack"));
    }

    #[test]
    fn the_topic_covers_every_broker_twice_and_is_replicated_like_the_others() {
        let shape = |brokers: usize, leaders: &[i32]| {
            let topic = topic("t".to_owned(), &view(&vec![""; brokers], leaders));
            (topic.partitions, topic.replication_factor)
        };
        assert_eq!(shape(2, &[]), (Some(12), Some(2)));
        assert_eq!(shape(9, &[]), (Some(18), Some(3)));
        assert_eq!(shape(9, &[1]), (Some(18), Some(4)));
    }
}
