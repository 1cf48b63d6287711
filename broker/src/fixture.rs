//! What tests of several modules need.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_access::{Policy, Principal};
use ottla_broker_core::partition::Acks;
use ottla_log::RealDisk;
use ottla_metadata::{
    AccessChanged, BrokerRegistered, ClusterCreated, Endpoint, MetadataDelta, MetadataImage,
    MetadataRecord, PartitionCreated, TopicCreated,
};
use ottla_model::{
    ClusterId, DirectoryId, IncarnationId, NodeId, PartitionIndex, TopicId, TopicIdPartition,
    TopicName,
};
use ottla_shell::Dialer;
use ottla_shell::metrics::Metrics;
use tonic::service::Routes;

use crate::base::config::{BrokerConfig, Runtimes, ScrubPace};
use crate::base::identity::BrokerIdentity;
use crate::base::sizing::Machine;
use crate::base::{Caller, Listener, LoginPolicy};
use crate::cluster::image::ImageChange;
use crate::node::BrokerNode;
use crate::partitions::replica::Replica;
use crate::service::Broker;
use crate::service::publish::{PlainRecord, Publish, publish};

/// Broker 1 of a cluster with one controller.
pub(crate) fn config(dir: &Path, identity: BrokerIdentity, controller: SocketAddr) -> BrokerConfig {
    let here = Endpoint::new("127.0.0.1", 1);
    BrokerConfig {
        node_id: NodeId(1),
        disk: Arc::new(RealDisk),
        data_dir: dir.to_owned(),
        log_dirs: Vec::new(),
        mirror_config_dir: dir.join("mirrors"),
        object_store: None,
        is_store_read_only: false,
        identity,
        incarnation: IncarnationId::from_bytes([1; 16]),
        client_endpoint: here.clone(),
        internal_endpoint: here,
        rack: None,
        machine: Machine {
            cores: 2,
            memory_bytes: 1 << 30,
        },
        version: "0".to_owned(),
        roles: Vec::new(),
        controllers: vec![(NodeId(9), Endpoint::new("127.0.0.1", controller.port()))],
        replica_lag_time_max: Duration::from_secs(10),
        producer_expiration_ms: 1_000,
        retention_check_interval: Duration::from_secs(300),
        compaction_check_interval: Duration::from_secs(15),
        compaction_bytes_per_second: 1 << 20,
        compaction_memory_bytes: 1 << 20,
        journal_file_bytes: 16 << 20,
        checkpoint_bytes: 1 << 20,
        open_segments_max: 64,
        tail_cache_bytes: 1 << 20,
        disk_reserve_bytes: 0,
        scrub: ScrubPace {
            bytes_per_second: 1 << 20,
            interval: Duration::from_secs(3_600),
        },
        shutdown_timeout: Duration::from_secs(1),
        traces: None,
        access: Policy {
            super_users: BTreeSet::from([Principal::user(SUPER_USER)]),
            ..Policy::default()
        },
        dialer: Dialer::default(),
        login: LoginPolicy::default(),
        listeners: Default::default(),
        static_configs: Default::default(),
        described_listeners: Vec::new(),
        log_filter: None,
    }
}

/// A client of the broker.
pub(crate) fn caller() -> Caller {
    Caller {
        connection: None,
        address: None,
        principal: Some(Principal::anonymous()),
        client_id: Arc::from("test"),
        listener: Listener::Client,
    }
}

/// Somebody who may do everything.
pub(crate) const SUPER_USER: &str = "root";

pub(crate) const TOPIC: TopicId = TopicId::from_bytes([5; 16]);

/// A broker that leads the only partition of the topic `t`, and whose controller never answers.
pub(crate) struct LoneBroker {
    pub broker: Arc<Broker>,
    _node: BrokerNode,
    _dir: tempfile::TempDir,
    _controller: TcpListener,
}

impl LoneBroker {
    pub async fn start() -> LoneBroker {
        LoneBroker::start_with(&Metrics::new()).await
    }

    pub async fn start_with(metrics: &Metrics) -> LoneBroker {
        let dir = tempfile::tempdir().expect("a directory");
        let controller = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = controller.local_addr().expect("its address");
        let identity =
            BrokerIdentity::open(&RealDisk, dir.path(), NodeId(1), 7).expect("an identity");
        let config = config(dir.path(), identity, address);
        let node = BrokerNode::start(config, Runtimes::current(), metrics, Arc::new(|_| {}));
        let mut recovered = node.recovered();
        recovered.wait_for(|is| *is).await.expect("it recovers");
        let broker = node.broker().expect("a broker");
        let change = first_change();
        broker.manager.apply(&change);
        broker.image.publish(change);
        LoneBroker {
            broker,
            _node: node,
            _dir: dir,
            _controller: controller,
        }
    }

    /// Replaces what the cluster stores about access.
    pub fn set_access(&self, changes: impl IntoIterator<Item = AccessChanged>) {
        let mut image = MetadataImage::clone(&self.broker.image.current());
        image.access = Arc::default();
        let mut delta = MetadataDelta::new(Arc::new(image));
        for change in changes {
            delta.replay(&change.into()).expect("a change");
        }
        self.broker.image.publish(ImageChange {
            image: Arc::new(delta.apply()),
            delta: Some(Arc::new(delta)),
        });
    }

    /// The services for clients.
    pub fn routes(&self) -> Routes {
        self._node.client_routes()
    }

    pub async fn stop(self) {
        self._node.stop().await;
    }

    pub fn replica(&self) -> Arc<Replica> {
        let id = TopicIdPartition::new(TOPIC, PartitionIndex(0));
        self.broker.manager.get(id).expect("a replica")
    }

    /// Writes one record with a value of so many bytes, and waits until it is committed.
    pub async fn write(&self, bytes: usize) {
        let value = vec![b'v'; bytes];
        let record = PlainRecord {
            value: Some(&value),
            ..PlainRecord::default()
        };
        let request = Publish {
            topic: "t",
            partition: None,
            records: vec![record],
            acks: Acks::All,
            timeout: Duration::from_secs(20),
            trace: None,
        };
        let published = publish(&self.broker, &caller(), &request).await;
        published.expect("it is written");
    }
}

/// The metadata of a new cluster with broker 1 and one topic.
fn first_change() -> ImageChange {
    let here = Endpoint::new("127.0.0.1", 1);
    let records: [MetadataRecord; 4] = [
        ClusterCreated {
            cluster_id: ClusterId::from_random(1),
        }
        .into(),
        BrokerRegistered {
            broker: NodeId(1),
            incarnation: IncarnationId::from_bytes([1; 16]),
            directory: DirectoryId::from_random(1),
            client_endpoint: here.clone(),
            listeners: Default::default(),
            static_configs: Default::default(),
            internal_endpoint: here,
            rack: None,
            version: "0".to_owned(),
        }
        .into(),
        TopicCreated {
            topic: TOPIC,
            name: TopicName::new("t").expect("a name"),
        }
        .into(),
        PartitionCreated {
            topic: TOPIC,
            partition: PartitionIndex(0),
            replicas: vec![NodeId(1)],
            isr: vec![NodeId(1)],
            leader: NodeId(1),
        }
        .into(),
    ];
    let mut delta = MetadataDelta::new(Arc::<MetadataImage>::default());
    for record in &records {
        delta.replay(record).expect("a record that follows");
    }
    ImageChange {
        image: Arc::new(delta.apply()),
        delta: Some(Arc::new(delta)),
    }
}
