//! Decides which nodes fail in a round. Pure.

use std::collections::BTreeSet;

use ottla_client::v1::ClusterView;
use ottla_views::drills::Target;

/// What fails in a round.
#[derive(Debug, PartialEq, Eq)]
pub struct Plan {
    pub nodes: Nodes,
    /// The partitions of the drill that lose their leader.
    pub affected: BTreeSet<usize>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Nodes {
    One(i32),
    /// All of them, in this order.
    All(Vec<i32>),
}

impl Plan {
    /// The plan for a cluster of these nodes. `None` if no controller is active, or if no partition
    /// has a leader.
    pub fn new(target: Target, view: &ClusterView, topic: &str, nodes: &[i32]) -> Option<Plan> {
        let all = |partitions: BTreeSet<usize>| {
            let active = view.active_controller_id?;
            let mut order = nodes.to_vec();
            order.sort_by_key(|id| (*id == active, *id));
            Some(Plan {
                nodes: Nodes::All(order),
                affected: partitions,
            })
        };
        match target {
            // Leaders leave a node before it stops.
            Target::Rolling => all(BTreeSet::new()),
            Target::AllNodes => all(partitions_of(view, topic, |_| true)),
            _ => {
                let victim = choose(target, view, topic)?;
                Some(Plan {
                    nodes: Nodes::One(victim),
                    affected: led_by(victim, view, topic),
                })
            }
        }
    }

    /// The one node that fails.
    pub fn victim(&self) -> Option<i32> {
        match self.nodes {
            Nodes::One(id) => Some(id),
            Nodes::All(_) => None,
        }
    }
}

/// The active controller, or the broker that leads most of the topic's partitions. Of several such
/// brokers, the one with the lowest id.
fn choose(target: Target, view: &ClusterView, topic: &str) -> Option<i32> {
    if target == Target::Controller {
        return view.active_controller_id;
    }
    let unfenced = view.brokers.iter().filter(|broker| !broker.fenced);
    let mut counted: Vec<(usize, i32)> = unfenced
        .map(|broker| (led_by(broker.node_id, view, topic).len(), broker.node_id))
        .filter(|(led, _)| *led > 0)
        .collect();
    counted.sort_by_key(|(led, id)| (std::cmp::Reverse(*led), *id));
    counted.first().map(|(_, id)| *id)
}

/// The topic's partitions that a broker leads.
pub fn led_by(broker: i32, view: &ClusterView, topic: &str) -> BTreeSet<usize> {
    partitions_of(view, topic, |leader| leader == Some(broker))
}

/// The topic's partitions with such a leader.
fn partitions_of(
    view: &ClusterView,
    topic: &str,
    with: impl Fn(Option<i32>) -> bool,
) -> BTreeSet<usize> {
    let topics = view.topics.iter().filter(|view| view.name == topic);
    let found = topics
        .flat_map(|view| &view.partitions)
        .filter(|partition| with(partition.leader_id));
    found
        .filter_map(|partition| usize::try_from(partition.partition).ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::{BrokerView, PartitionView, TopicView};

    use super::*;

    fn view(leaders: &[Option<i32>]) -> ClusterView {
        let partition = |(index, leader_id): (usize, &Option<i32>)| PartitionView {
            partition: index as i32,
            leader_id: *leader_id,
            ..PartitionView::default()
        };
        let broker = |node_id| BrokerView {
            node_id,
            ..BrokerView::default()
        };
        ClusterView {
            active_controller_id: Some(3),
            brokers: [1, 2, 3].map(broker).to_vec(),
            topics: vec![TopicView {
                name: "t".to_owned(),
                partitions: leaders.iter().enumerate().map(partition).collect(),
                ..TopicView::default()
            }],
            ..ClusterView::default()
        }
    }

    #[test]
    fn the_broker_that_leads_most_is_killed_and_the_lowest_among_equals() {
        let chosen = |leaders: &[Option<i32>]| choose(Target::Broker, &view(leaders), "t");
        assert_eq!(chosen(&[Some(1), Some(2), Some(2)]), Some(2));
        assert_eq!(chosen(&[Some(3), Some(2)]), Some(2));
        assert_eq!(chosen(&[None]), None);
        assert_eq!(choose(Target::Controller, &view(&[]), "t"), Some(3));
    }

    #[test]
    fn only_the_drills_own_topic_counts() {
        let view = view(&[Some(1), Some(2), Some(1)]);
        assert_eq!(led_by(1, &view, "t"), [0, 2].into());
        assert_eq!(led_by(1, &view, "other"), BTreeSet::new());
    }

    #[test]
    fn the_active_controller_is_restarted_last() {
        let view = view(&[Some(1), None]);
        let plan = Plan::new(Target::Rolling, &view, "t", &[1, 3, 4, 2]).unwrap();
        assert_eq!(plan.nodes, Nodes::All(vec![1, 2, 4, 3]));
        assert_eq!((plan.victim(), plan.affected.len()), (None, 0));
        let plan = Plan::new(Target::AllNodes, &view, "t", &[1, 2, 3]).unwrap();
        assert_eq!(plan.affected, [0, 1].into());
        let nobody = ClusterView::default();
        assert_eq!(Plan::new(Target::Rolling, &nobody, "t", &[1]), None);
    }
}
