//! An in-memory cluster: a few nodes on real sockets over one shared state, so that a new leader
//! has everything. Each node has a runtime of its own and can be killed.

mod groups;
mod rpc;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crate::{Client, ClientConfig};
use bytes::{Bytes, BytesMut};
use ottla_model::batch::{BatchHeader, stamp, validate_batch};
use ottla_model::{ErrorCode, LeaderEpoch, Offset, TopicId};
use ottla_proto::v1;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::watch;

pub use groups::Group;

/// A fault of the next append to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Rejected and not appended.
    Refuse(ErrorCode),
    /// Appended and then rejected.
    AppendAndRefuse(ErrorCode),
    /// Appended; then the stream breaks before the response.
    AppendAndBreak,
    /// Not appended and never answered.
    Ignore,
}

#[derive(Debug, Default)]
pub struct Partition {
    pub leader: i32,
    pub epoch: i32,
    pub log_start: i64,
    pub batches: Vec<Bytes>,
    pub faults: VecDeque<Fault>,
    producers: BTreeMap<i64, VecDeque<(i32, i32, i64)>>,
}

impl Partition {
    pub fn end(&self) -> i64 {
        let last = self
            .batches
            .last()
            .and_then(|batch| BatchHeader::decode(batch));
        last.map_or(0, |header| header.next_offset().0)
    }

    /// Appends with Kafka's rules for sequences.
    fn append(&mut self, batch: &Bytes) -> Result<i64, ErrorCode> {
        let header = validate_batch(batch).map_err(|_| ErrorCode::CorruptMessage)?;
        let base = self.end();
        if header.is_idempotent() {
            let known = self.producers.entry(header.producer_id.0).or_default();
            let (first, last) = (header.base_sequence, header.last_sequence());
            if let Some((_, _, base)) = known.iter().find(|(f, l, _)| (*f, *l) == (first, last)) {
                return Ok(*base);
            }
            if first != known.back().map_or(0, |(_, last, _)| last + 1) {
                return Err(ErrorCode::OutOfOrderSequenceNumber);
            }
            known.push_back((first, last, base));
            if known.len() > 5 {
                known.pop_front();
            }
        }
        let mut bytes = BytesMut::from(&batch[..]);
        stamp(&mut bytes, Offset(base), LeaderEpoch(self.epoch), None);
        self.batches.push(bytes.freeze());
        Ok(base)
    }
}

#[derive(Debug)]
pub struct Topic {
    pub id: TopicId,
    pub partitions: Vec<Partition>,
}

#[derive(Debug, Default)]
pub struct State {
    cluster_id: String,
    pub topics: BTreeMap<String, Topic>,
    endpoints: BTreeMap<i32, u16>,
    /// What nodes that are cut off from the others still say of the cluster.
    cut_off: BTreeMap<i32, v1::ClusterView>,
    offset: i64,
    producer_ids: i64,
    pub group: Group,
    /// What the calls so far had in the header `authorization`.
    pub authorizations: BTreeSet<Option<String>>,
}

/// The active controller, of which there is only the number.
const CONTROLLER: i32 = 100;

#[derive(Clone)]
pub struct Shared {
    state: Arc<Mutex<State>>,
    changes: watch::Sender<i64>,
}

impl Shared {
    /// Changes the cluster and notifies watches and waiting fetches.
    pub fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        state.offset += 1;
        self.changes.send_replace(state.offset);
        result
    }

    async fn wait_for(&self, is_so: impl Fn(&State) -> bool) {
        let mut changes = self.changes.subscribe();
        while !is_so(&self.state.lock()) {
            // The sender is in `self`.
            let _ = changes.changed().await;
        }
    }

    /// The cluster as a node knows it.
    fn view_of(&self, node: i32) -> v1::ClusterView {
        let known = self.state.lock().cut_off.get(&node).cloned();
        known.unwrap_or_else(|| self.view())
    }

    fn view(&self) -> v1::ClusterView {
        let state = self.state.lock();
        let endpoint = |port: u16| v1::Endpoint {
            host: "127.0.0.1".to_owned(),
            port: u32::from(port),
        };
        let brokers = state.endpoints.iter().map(|(node, port)| v1::BrokerView {
            node_id: *node,
            client_endpoint: Some(endpoint(*port)),
            fenced: state.cut_off.contains_key(node),
            ..v1::BrokerView::default()
        });
        let partition = |(index, p): (usize, &Partition)| v1::PartitionView {
            partition: index as i32,
            leader_id: Some(p.leader),
            leader_epoch: p.epoch,
            ..v1::PartitionView::default()
        };
        let topics = state.topics.iter().map(|(name, topic)| v1::TopicView {
            name: name.clone(),
            topic_id: Bytes::copy_from_slice(topic.id.as_bytes()),
            partitions: topic.partitions.iter().enumerate().map(partition).collect(),
            internal: false,
        });
        v1::ClusterView {
            cluster_id: state.cluster_id.clone(),
            metadata_offset: state.offset,
            active_controller_id: Some(CONTROLLER),
            brokers: brokers.collect(),
            topics: topics.collect(),
            ..v1::ClusterView::default()
        }
    }
}

pub struct FakeCluster {
    pub shared: Shared,
    runtimes: BTreeMap<i32, Runtime>,
}

impl FakeCluster {
    pub fn start(nodes: i32) -> FakeCluster {
        FakeCluster::at("fake", &vec![0; nodes as usize])
    }

    /// A cluster whose nodes listen on these ports; 0 is any.
    fn at(cluster_id: &str, ports: &[u16]) -> FakeCluster {
        let state = State {
            cluster_id: cluster_id.to_owned(),
            ..State::default()
        };
        let shared = Shared {
            state: Arc::new(Mutex::new(state)),
            changes: watch::Sender::new(0),
        };
        let mut runtimes = BTreeMap::new();
        for (node, port) in (0..).zip(ports) {
            let listener = std::net::TcpListener::bind(("127.0.0.1", *port)).unwrap();
            let port = listener.local_addr().unwrap().port();
            shared.change(|state| state.endpoints.insert(node, port));
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()
                .unwrap();
            runtime.spawn(rpc::serve(node, shared.clone(), listener));
            runtimes.insert(node, runtime);
        }
        FakeCluster { shared, runtimes }
    }

    /// Ends this cluster and starts another one, without topics, at its addresses.
    pub fn replace(mut self, cluster_id: &str) -> FakeCluster {
        let ports: Vec<u16> = self
            .shared
            .state
            .lock()
            .endpoints
            .values()
            .copied()
            .collect();
        for (_, runtime) in std::mem::take(&mut self.runtimes) {
            // Waits until its sockets are closed, on a thread where blocking is allowed.
            let ended = std::thread::spawn(move || {
                runtime.shutdown_timeout(std::time::Duration::from_secs(10));
            });
            ended.join().unwrap();
        }
        FakeCluster::at(cluster_id, &ports)
    }

    /// A cluster with a topic whose partitions are led by the nodes in turn.
    pub fn with_topic(nodes: i32, name: &str, partitions: i32) -> FakeCluster {
        let cluster = FakeCluster::start(nodes);
        cluster.create_topic(name, partitions);
        cluster
    }

    pub fn create_topic(&self, name: &str, partitions: i32) {
        self.shared.change(|state| {
            let nodes = state.endpoints.len() as i32;
            let partition = |index| Partition {
                leader: index % nodes,
                ..Partition::default()
            };
            let topic = Topic {
                id: TopicId::from_random(rand::random()),
                partitions: (0..partitions).map(partition).collect(),
            };
            state.topics.insert(name.to_owned(), topic);
        });
    }

    pub fn bootstrap(&self) -> Vec<String> {
        let state = self.shared.state.lock();
        state
            .endpoints
            .values()
            .map(|port| format!("127.0.0.1:{port}"))
            .collect()
    }

    /// Tells clients that a node is at another port, and returns its own.
    pub fn advertise(&self, node: i32, port: u16) -> u16 {
        let changed = self.shared.change(|it| it.endpoints.insert(node, port));
        changed.unwrap()
    }

    pub async fn client(&self) -> Client {
        Client::connect(ClientConfig::new(self.bootstrap()))
            .await
            .unwrap()
    }

    pub fn partition<T>(
        &self,
        topic: &str,
        index: usize,
        use_it: impl FnOnce(&mut Partition) -> T,
    ) -> T {
        let mut state = self.shared.state.lock();
        use_it(&mut state.topics.get_mut(topic).unwrap().partitions[index])
    }

    /// Gives a partition another leader and announces it.
    pub fn move_leader(&self, topic: &str, index: usize, leader: i32) {
        self.shared.change(|state| {
            let partition = &mut state.topics.get_mut(topic).unwrap().partitions[index];
            partition.leader = leader;
            partition.epoch += 1;
        });
    }

    /// Cuts a node off from the others, but not from clients: it learns of no change any more, and
    /// knows no active controller. The others fence it.
    pub fn cut_off(&self, node: i32) {
        let last = v1::ClusterView {
            active_controller_id: None,
            ..self.shared.view()
        };
        self.shared.change(|state| state.cut_off.insert(node, last));
    }

    /// Ends a node as `kill -9` does: its sockets close without notice.
    pub fn kill(&mut self, node: i32) {
        self.runtimes.remove(&node).unwrap().shutdown_background();
    }

    /// Waits until the group's state is as expected.
    pub async fn wait_for_group(&self, what: &str, is_so: impl Fn(&Group) -> bool) {
        let waiting = self.shared.wait_for(|state| is_so(&state.group));
        let waited = tokio::time::timeout(std::time::Duration::from_secs(20), waiting).await;
        assert!(waited.is_ok(), "waited in vain until {what}");
    }

    /// Changes the group, or reads its state.
    pub fn group<T>(&self, use_it: impl FnOnce(&mut Group) -> T) -> T {
        self.shared.change(|state| use_it(&mut state.group))
    }

    /// The values in a partition's log, in order.
    pub fn values(&self, topic: &str, index: usize) -> Vec<String> {
        let batches = self.partition(topic, index, |partition| partition.batches.clone());
        let records = batches
            .iter()
            .flat_map(|batch| ottla_model::batch::decode_records(batch, 1 << 26).unwrap());
        let text = |value: Bytes| String::from_utf8(value.to_vec()).unwrap();
        records.map(|record| text(record.value.unwrap())).collect()
    }
}

impl Drop for FakeCluster {
    fn drop(&mut self) {
        for (_, runtime) in std::mem::take(&mut self.runtimes) {
            runtime.shutdown_background();
        }
    }
}
