//! The cluster's metadata as this client knows them, merged from what brokers report. Epochs only
//! rise, so a broker that lags behind cannot undo a newer leader change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_model::error::ApiError;
use ottla_model::{LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, TopicId};
use ottla_proto::convert::endpoint_text;
use ottla_proto::v1;

/// A broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerInfo {
    /// Its id, unique in the cluster.
    pub node_id: NodeId,
    /// The address for clients, as `host:port`.
    pub endpoint: String,
    /// The address for other nodes; empty if unknown.
    pub internal_endpoint: String,
    /// The rack or zone; empty if none is set.
    pub rack: String,
    /// A fenced broker leads no partitions.
    pub fenced: bool,
    /// Whether it is stopping, and hands its partitions over.
    pub in_controlled_shutdown: bool,
    /// Rises with each registration, so with each start.
    pub broker_epoch: i64,
    /// The version of Ottla that it runs.
    pub version: String,
}

/// A controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerInfo {
    /// Its id, unique in the cluster.
    pub node_id: NodeId,
    /// The address for other nodes, as `host:port`; empty if unknown.
    pub internal_endpoint: String,
}

/// A partition's leader and replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionInfo {
    /// Its index in the topic.
    pub partition: PartitionIndex,
    /// `None` while it has no leader.
    pub leader: Option<NodeId>,
    /// Rises with each change of the leader.
    pub leader_epoch: LeaderEpoch,
    /// Rises with each change of the partition.
    pub partition_epoch: PartitionEpoch,
    /// The brokers that store it, the preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas: those that have all acknowledged records.
    pub isr: Vec<NodeId>,
    /// Replicas outside the ISR that may still be elected (KIP-966).
    pub elr: Vec<NodeId>,
    /// The fewest in-sync replicas with which writes are accepted.
    pub min_insync_replicas: i32,
    /// Whether a replica is not in sync. Those that a reassignment adds do not count.
    pub is_under_replicated: bool,
}

/// A topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicInfo {
    /// Its name.
    pub name: Arc<str>,
    /// Its id. A topic that is deleted and created again gets another one.
    pub id: TopicId,
    /// Whether the cluster keeps its own data in it.
    pub internal: bool,
    /// Ordered by index.
    pub partitions: Vec<PartitionInfo>,
}

impl TopicInfo {
    /// A partition by its index.
    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionInfo> {
        let at = self
            .partitions
            .binary_search_by_key(&index, |p| p.partition);
        at.ok().map(|at| &self.partitions[at])
    }

    /// How many partitions the topic has.
    pub fn partition_count(&self) -> i32 {
        self.partitions
            .last()
            .map_or(0, |last| last.partition.0 + 1)
    }
}

/// What tells a cluster from all others, also from those with the same chosen id.
pub(crate) fn unique_id(view: &v1::ClusterView) -> &str {
    if view.instance_id.is_empty() {
        &view.cluster_id
    } else {
        &view.instance_id
    }
}

/// The cluster's metadata, merged from the reports of one or more brokers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterSnapshot {
    /// The cluster's id, which never changes.
    pub cluster_id: String,
    /// See [`unique_id`].
    pub(crate) unique_id: String,
    /// The highest metadata offset that a broker has reported.
    pub metadata_offset: i64,
    /// `None` if the reporting broker does not know it.
    pub active_controller: Option<NodeId>,
    /// The voters of the quorum.
    pub controllers: Vec<ControllerInfo>,
    /// All registered brokers, also fenced ones.
    pub brokers: BTreeMap<NodeId, BrokerInfo>,
    topics: BTreeMap<TopicId, Arc<TopicInfo>>,
    names: BTreeMap<Arc<str>, TopicId>,
    replaced: Option<ApiError>,
}

impl ClusterSnapshot {
    /// The error with which every call, producer and consumer fails while another cluster answers
    /// at this cluster's addresses. `None` in normal operation.
    pub fn replaced(&self) -> Option<&ApiError> {
        self.replaced.as_ref()
    }

    /// Sets or clears [`ClusterSnapshot::replaced`]. True if that is a change.
    pub(crate) fn set_replaced(&mut self, error: Option<ApiError>) -> bool {
        let is_news = self.replaced != error;
        self.replaced = error;
        is_news
    }

    /// A topic by its name.
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicInfo>> {
        self.topics.get(self.names.get(name)?)
    }

    /// A topic by its id.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicInfo>> {
        self.topics.get(&id)
    }

    /// All topics, ordered by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicInfo>> {
        self.names.values().filter_map(|id| self.topics.get(id))
    }

    /// A partition of a topic.
    pub fn partition(&self, topic: TopicId, index: PartitionIndex) -> Option<&PartitionInfo> {
        self.topics.get(&topic)?.partition(index)
    }

    /// A partition's leader and its epoch; `None` if no leader is known.
    pub fn leader(
        &self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Option<(&BrokerInfo, LeaderEpoch)> {
        let partition = self.partition(topic, index)?;
        let broker = self.brokers.get(&partition.leader?)?;
        Some((broker, partition.leader_epoch))
    }

    /// Merges the first response of a watch, which describes the whole cluster. Brokers and topics
    /// that are missing from it are removed, unless the reporting broker lags behind.
    pub(crate) fn merge_all(&mut self, view: &v1::ClusterView) {
        let current = view.metadata_offset >= self.metadata_offset;
        if current {
            self.brokers.clear();
            self.controllers.clear();
            let ids = view
                .topics
                .iter()
                .map(|topic| TopicId::from_slice(&topic.topic_id));
            let kept: BTreeSet<TopicId> = ids.flatten().collect();
            let gone: Vec<_> = self
                .topics
                .keys()
                .filter(|id| !kept.contains(id))
                .copied()
                .collect();
            for id in gone {
                self.remove_topic(id);
            }
        }
        self.merge_change(view, &[]);
    }

    /// Merges a later response, which describes what changed.
    pub(crate) fn merge_change(&mut self, view: &v1::ClusterView, deleted: &[bytes::Bytes]) {
        let lags = view.metadata_offset < self.metadata_offset;
        if !view.cluster_id.is_empty() {
            self.cluster_id.clone_from(&view.cluster_id);
            unique_id(view).clone_into(&mut self.unique_id);
        }
        if !lags {
            self.metadata_offset = view.metadata_offset;
            self.active_controller = view.active_controller_id.map(NodeId);
            if !view.controllers.is_empty() {
                self.controllers = view.controllers.iter().map(controller_info).collect();
            }
        }
        for broker in &view.brokers {
            self.merge_broker(broker, lags);
        }
        for topic in &view.topics {
            self.merge_topic(topic, lags);
        }
        for id in deleted.iter().filter_map(|id| TopicId::from_slice(id)) {
            self.remove_topic(id);
        }
    }

    /// Merges a leader hint from an error response. True if it is newer.
    pub(crate) fn merge_leader(
        &mut self,
        topic: TopicId,
        index: PartitionIndex,
        hint: &v1::LeaderHint,
    ) -> bool {
        let Some(info) = self.topics.get_mut(&topic) else {
            return false;
        };
        let Ok(at) = info
            .partitions
            .binary_search_by_key(&index, |p| p.partition)
        else {
            return false;
        };
        if hint.leader_epoch <= info.partitions[at].leader_epoch.0 {
            return false;
        }
        let node = NodeId(hint.node_id);
        if let Some(endpoint) = &hint.endpoint {
            let endpoint = endpoint_text(endpoint);
            self.brokers
                .entry(node)
                .and_modify(|broker| broker.endpoint.clone_from(&endpoint))
                .or_insert_with(|| unknown_broker(node, endpoint));
        }
        let partition = &mut Arc::make_mut(info).partitions[at];
        partition.leader = Some(node);
        partition.leader_epoch = LeaderEpoch(hint.leader_epoch);
        true
    }

    fn merge_broker(&mut self, view: &v1::BrokerView, lags: bool) {
        let info = broker_info(view);
        let known = self.brokers.get(&info.node_id);
        let older = known.is_some_and(|known| known.broker_epoch > info.broker_epoch);
        let outdated = older || (lags && known.is_some());
        if !outdated {
            self.brokers.insert(info.node_id, info);
        }
    }

    fn merge_topic(&mut self, view: &v1::TopicView, lags: bool) {
        let Some(id) = TopicId::from_slice(&view.topic_id) else {
            return;
        };
        if let Some(other) = self
            .names
            .get(view.name.as_str())
            .copied()
            .filter(|o| *o != id)
        {
            // The topic was deleted and created again; a broker that lags behind still reports the
            // old one.
            if lags {
                return;
            }
            self.remove_topic(other);
        }
        let name: Arc<str> = Arc::from(view.name.as_str());
        self.names.insert(Arc::clone(&name), id);
        let info = self.topics.entry(id).or_insert_with(|| {
            Arc::new(TopicInfo {
                name,
                id,
                internal: view.internal,
                partitions: Vec::new(),
            })
        });
        let info = Arc::make_mut(info);
        for partition in view.partitions.iter().map(partition_info) {
            merge_partition(&mut info.partitions, partition);
        }
    }

    fn remove_topic(&mut self, id: TopicId) {
        if let Some(info) = self.topics.remove(&id)
            && self.names.get(&info.name) == Some(&id)
        {
            self.names.remove(&info.name);
        }
    }
}

fn merge_partition(partitions: &mut Vec<PartitionInfo>, new: PartitionInfo) {
    match partitions.binary_search_by_key(&new.partition, |p| p.partition) {
        Err(at) => partitions.insert(at, new),
        Ok(at) => {
            let known = &mut partitions[at];
            let rank = |p: &PartitionInfo| (p.leader_epoch, p.partition_epoch);
            if rank(&new) >= rank(known) {
                *known = new;
            }
        }
    }
}

fn partition_info(view: &v1::PartitionView) -> PartitionInfo {
    let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
    PartitionInfo {
        partition: PartitionIndex(view.partition),
        leader: view.leader_id.map(NodeId),
        leader_epoch: LeaderEpoch(view.leader_epoch),
        partition_epoch: PartitionEpoch(view.partition_epoch),
        replicas: nodes(&view.replicas),
        isr: nodes(&view.isr),
        elr: nodes(&view.elr),
        min_insync_replicas: view.min_insync_replicas,
        is_under_replicated: view.is_under_replicated(),
    }
}

fn broker_info(view: &v1::BrokerView) -> BrokerInfo {
    let text = |endpoint: &Option<v1::Endpoint>| endpoint.as_ref().map(endpoint_text);
    BrokerInfo {
        node_id: NodeId(view.node_id),
        endpoint: text(&view.client_endpoint).unwrap_or_default(),
        internal_endpoint: text(&view.internal_endpoint).unwrap_or_default(),
        rack: view.rack.clone(),
        fenced: view.fenced,
        in_controlled_shutdown: view.in_controlled_shutdown,
        broker_epoch: view.broker_epoch,
        version: view.version.clone(),
    }
}

fn controller_info(view: &v1::ControllerView) -> ControllerInfo {
    ControllerInfo {
        node_id: NodeId(view.node_id),
        internal_endpoint: view
            .internal_endpoint
            .as_ref()
            .map(endpoint_text)
            .unwrap_or_default(),
    }
}

/// A broker that is known only from a leader hint, until the watch describes it.
fn unknown_broker(node_id: NodeId, endpoint: String) -> BrokerInfo {
    BrokerInfo {
        node_id,
        endpoint,
        internal_endpoint: String::new(),
        rack: String::new(),
        fenced: false,
        in_controlled_shutdown: false,
        broker_epoch: -1,
        version: String::new(),
    }
}

#[cfg(test)]
mod tests;
