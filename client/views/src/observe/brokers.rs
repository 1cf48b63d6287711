//! Asks each broker about itself, at its address for clients.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use ottla_client::v1::{
    self, BrokerView, ClusterView, DescribeBrokerResponse, PartitionView, TopicView,
};
use ottla_client::{BrokerTarget, Client, ClientConfig};
use ottla_model::NodeId;
use serde::Serialize;
use tokio::time::timeout;

use crate::clock::now_ms;

/// How long a broker may take to answer.
pub const BROKER_PATIENCE: Duration = Duration::from_secs(2);

/// The answer of a broker, or that there was none.
#[derive(Debug)]
pub struct Asked {
    pub state: BrokerState,
    /// The id of the broker that answered, if it has one.
    answered_by: Option<i32>,
    /// The broker's clock less this machine's, in milliseconds.
    clock: Option<i64>,
    /// The partitions that it leads, with the leader epoch, by topic id and index.
    leads: HashMap<(Bytes, i32), i32>,
    throughput: Option<v1::Throughput>,
    has_offline_log_dir: bool,
    pub tiered_storage_problems: Vec<String>,
    pub certificates: Vec<v1::CertificateView>,
    pub corrupt_ranges: Vec<v1::OffsetRangeView>,
    pub lost_ranges: Vec<v1::OffsetRangeView>,
}

/// What clients write to and read from all brokers, in a second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Throughput {
    pub records_in: u64,
    pub bytes_in: u64,
    pub records_out: u64,
    pub bytes_out: u64,
    /// How many brokers do not tell theirs.
    pub brokers_missing: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerState {
    Well,
    Full,
    /// It answers, but the controllers do not count it as active.
    Fenced,
    Unreachable,
}

/// Asks every unfenced broker.
pub async fn ask(client: &Client, view: &ClusterView) -> BTreeMap<i32, Asked> {
    let unfenced = view.brokers.iter().filter(|broker| !broker.fenced);
    let asked = unfenced.map(|broker| async move {
        let target = match &broker.client_endpoint {
            Some(endpoint) => BrokerTarget::Endpoint(ottla_proto::convert::endpoint_text(endpoint)),
            None => BrokerTarget::Node(NodeId(broker.node_id)),
        };
        let before = now_ms();
        let admin = client.admin();
        let answer = timeout(BROKER_PATIENCE, admin.describe_broker(target)).await;
        // The broker read its clock about half-way through the call.
        let half_way = i64::midpoint(before, now_ms());
        let answer = answer.ok().and_then(Result::ok);
        (broker.node_id, Asked::new(answer, half_way))
    });
    join_all(asked).await.into_iter().collect()
}

/// The active controller according to the other brokers. A broker that has lost the controllers
/// knows of none, although the cluster may have one.
pub async fn active_controller(client: &Client, view: &ClusterView) -> Option<i32> {
    let others = view.brokers.iter().filter(|broker| {
        let is_asked = broker.node_id == view.answered_by;
        !broker.fenced && !is_asked
    });
    let endpoints = others.filter_map(|broker| broker.client_endpoint.as_ref());
    let asked = endpoints.map(|endpoint| async move {
        let config = ClientConfig {
            request_timeout: BROKER_PATIENCE,
            bootstrap: vec![ottla_proto::convert::endpoint_text(endpoint)],
            ..client.config().clone()
        };
        // The first view of a client is that of the broker which it connects to.
        let client = timeout(BROKER_PATIENCE, Client::connect(config)).await;
        let active = client.ok()?.ok()?.cluster().active_controller;
        active.map(|controller| controller.0)
    });
    join_all(asked).await.into_iter().flatten().next()
}

impl Asked {
    fn new(answer: Option<DescribeBrokerResponse>, asked_at_ms: i64) -> Asked {
        let Some(answer) = answer else {
            return Asked {
                state: BrokerState::Unreachable,
                answered_by: None,
                clock: None,
                leads: HashMap::new(),
                throughput: None,
                has_offline_log_dir: false,
                tiered_storage_problems: Vec::new(),
                certificates: Vec::new(),
                corrupt_ranges: Vec::new(),
                lost_ranges: Vec::new(),
            };
        };
        let leads = answer.replicas.into_iter().filter(|replica| replica.leader);
        let leads = leads.filter_map(|replica| {
            let partition = replica.partition?;
            let id = (partition.topic_id, partition.partition);
            Some((id, replica.leader_epoch))
        });
        let clock = answer.broker.as_ref().and_then(|broker| broker.clock_ms);
        Asked {
            state: match &answer.broker {
                Some(broker) if !broker.fenced && answer.disk_full => BrokerState::Full,
                Some(broker) if !broker.fenced => BrokerState::Well,
                _ => BrokerState::Fenced,
            },
            answered_by: answer.broker.map(|broker: BrokerView| broker.node_id),
            clock: clock.map(|clock| clock.saturating_sub(asked_at_ms)),
            leads: leads.collect(),
            throughput: answer.throughput,
            tiered_storage_problems: answer.tiered_storage_problems,
            certificates: answer.certificates,
            corrupt_ranges: answer.corrupt_ranges,
            lost_ranges: answer.lost_ranges,
            has_offline_log_dir: answer.log_dirs.iter().any(|it| !it.error.is_empty()),
        }
    }

    fn is_itself(&self, id: i32) -> bool {
        self.answered_by.is_none_or(|answered| answered == id)
    }
}

/// Marks the brokers that say they are fenced. A broker that has just started may describe the
/// cluster as it was before.
pub fn fence(view: &mut ClusterView, asked: &BTreeMap<i32, Asked>) {
    for broker in &mut view.brokers {
        let asked = asked.get(&broker.node_id);
        broker.fenced |= asked.is_some_and(|it| it.state == BrokerState::Fenced);
    }
}

/// Brokers at whose address another one answers, with that one.
pub fn answered_by_others(asked: &BTreeMap<i32, Asked>) -> BTreeMap<i32, i32> {
    let others = asked.iter().filter(|(id, it)| !it.is_itself(**id));
    others
        .filter_map(|(id, it)| Some((*id, it.answered_by?)))
        .collect()
}

pub fn with_offline_log_dirs(asked: &BTreeMap<i32, Asked>) -> BTreeSet<i32> {
    let affected = asked.iter().filter(|(_, it)| it.has_offline_log_dir);
    affected.map(|(id, _)| *id).collect()
}

/// Each broker's clock less this machine's.
pub fn clocks(asked: &BTreeMap<i32, Asked>) -> BTreeMap<i32, i64> {
    let themselves = asked.iter().filter(|(id, it)| it.is_itself(**id));
    themselves
        .filter_map(|(id, it)| Some((*id, it.clock?)))
        .collect()
}

/// The throughput of all brokers together.
pub fn throughput(asked: &BTreeMap<i32, Asked>) -> Throughput {
    let mut all = Throughput::default();
    for (id, asked) in asked {
        let Some(own) = asked.throughput.filter(|_| asked.is_itself(*id)) else {
            all.brokers_missing += 1;
            continue;
        };
        all.records_in += own.received_records;
        all.bytes_in += own.received_bytes;
        all.records_out += own.sent_records;
        all.bytes_out += own.sent_bytes;
    }
    all
}

/// Partitions that a broker does not lead though a view of the cluster says so.
#[derive(Debug, Default)]
pub struct NotLedYet(BTreeSet<(Bytes, i32, i32)>);

/// The key of a partition in one leader epoch.
fn epoch_of(topic: &TopicView, partition: &PartitionView) -> (Bytes, i32, i32) {
    let id = topic.topic_id.clone();
    (id, partition.partition, partition.leader_epoch)
}

/// Finds the partitions whose leader answered and does not lead them, in their leader epoch or a
/// later one.
pub fn not_led_yet(view: &ClusterView, asked: &BTreeMap<i32, Asked>) -> NotLedYet {
    let mut found = BTreeSet::new();
    for topic in &view.topics {
        for partition in &topic.partitions {
            let leader = partition
                .leader_id
                .and_then(|id| Some((id, asked.get(&id)?)));
            let Some((id, leader)) = leader else { continue };
            if leader.state == BrokerState::Unreachable || !leader.is_itself(id) {
                continue;
            }
            let key = (topic.topic_id.clone(), partition.partition);
            let epoch = leader.leads.get(&key);
            if epoch.is_none_or(|epoch| *epoch < partition.leader_epoch) {
                found.insert(epoch_of(topic, partition));
            }
        }
    }
    NotLedYet(found)
}

impl NotLedYet {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The names of those that a later view has in the same leader epoch. The others were deleted
    /// or have another leader.
    pub fn still(&self, view: &ClusterView) -> Vec<String> {
        let named = view.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            let still = partitions.filter(|it| self.0.contains(&epoch_of(topic, it)));
            still.map(|it| format!("{}-{}", topic.name, it.partition))
        });
        named.collect()
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::{ReplicaView, TopicPartition};

    use super::*;

    fn view(leaders: &[(i32, i32)]) -> ClusterView {
        let partition = |(index, (leader, epoch)): (usize, &(i32, i32))| PartitionView {
            partition: index as i32,
            leader_id: Some(*leader),
            leader_epoch: *epoch,
            ..PartitionView::default()
        };
        ClusterView {
            topics: vec![TopicView {
                name: "t".to_owned(),
                partitions: leaders.iter().enumerate().map(partition).collect(),
                ..TopicView::default()
            }],
            ..ClusterView::default()
        }
    }

    fn answer(node_id: i32, leads: &[(i32, i32)]) -> Asked {
        let replica = |(partition, epoch): &(i32, i32)| ReplicaView {
            partition: Some(TopicPartition {
                partition: *partition,
                ..TopicPartition::default()
            }),
            leader: true,
            leader_epoch: *epoch,
            ..ReplicaView::default()
        };
        let broker = BrokerView {
            node_id,
            clock_ms: Some(70),
            ..BrokerView::default()
        };
        let answer = DescribeBrokerResponse {
            broker: Some(broker),
            replicas: leads.iter().map(replica).collect(),
            ..DescribeBrokerResponse::default()
        };
        Asked::new(Some(answer), 50)
    }

    #[test]
    fn a_partition_is_led_once_its_leader_says_so_in_that_epoch() {
        let before = view(&[(1, 4), (1, 4), (1, 4), (2, 4)]);
        let asked = [(1, answer(1, &[(0, 4), (1, 3)])), (2, Asked::new(None, 0))].into();
        let missing = not_led_yet(&before, &asked);
        assert_eq!(missing.still(&before), ["t-1", "t-2"]);
        // Meanwhile another broker was elected for one of them.
        let after = view(&[(1, 4), (1, 4), (2, 5), (2, 4)]);
        assert_eq!(missing.still(&after), ["t-1"]);
    }

    #[test]
    fn a_broker_that_has_restarted_is_fenced_until_the_controllers_count_it() {
        let registered = |node_id| BrokerView {
            node_id,
            ..BrokerView::default()
        };
        let mut view = ClusterView {
            brokers: [1, 2, 3].map(registered).to_vec(),
            ..ClusterView::default()
        };
        let restarted = DescribeBrokerResponse {
            broker: Some(BrokerView {
                fenced: true,
                ..registered(2)
            }),
            ..DescribeBrokerResponse::default()
        };
        let unknown = DescribeBrokerResponse::default();
        let asked = [
            (1, answer(1, &[])),
            (2, Asked::new(Some(restarted), 0)),
            (3, Asked::new(Some(unknown), 0)),
        ];
        fence(&mut view, &asked.into());
        let fenced: Vec<_> = view.brokers.iter().map(|broker| broker.fenced).collect();
        assert_eq!(fenced, [false, true, true]);
    }

    #[test]
    fn the_throughput_is_that_of_all_brokers_that_tell_theirs() {
        let telling = |id| {
            let throughput = v1::Throughput {
                received_records: 10,
                sent_bytes: 7,
                ..v1::Throughput::default()
            };
            Asked {
                throughput: Some(throughput),
                ..answer(id, &[])
            }
        };
        let asked = [
            (1, telling(1)),
            (2, telling(2)),
            // An older one, one that is down, and one at whose address another one answers.
            (3, answer(3, &[])),
            (4, Asked::new(None, 0)),
            (5, telling(1)),
        ];
        let all = throughput(&asked.into());
        assert_eq!(
            (all.records_in, all.bytes_out, all.brokers_missing),
            (20, 14, 3)
        );
    }

    #[test]
    fn what_another_broker_answers_is_not_taken_for_the_one_that_was_asked() {
        let asked = [(1, answer(1, &[])), (3, answer(1, &[]))].into();
        assert_eq!(answered_by_others(&asked), [(3, 1)].into());
        assert_eq!(clocks(&asked), [(1, 20)].into());
        assert!(not_led_yet(&view(&[(3, 1)]), &asked).is_empty());
    }
}
