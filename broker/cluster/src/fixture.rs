//! What the tests of the broker's crates need: a configuration, a caller and metadata.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_access::{Policy, Principal};
use ottla_broker_base::config::{BrokerConfig, ScrubPace};
use ottla_broker_base::identity::BrokerIdentity;
use ottla_broker_base::sizing::Machine;
use ottla_broker_base::{Caller, Listener, LoginPolicy};
use ottla_log::RealDisk;
use ottla_metadata::{
    BrokerRegistered, ClusterCreated, Endpoint, MetadataDelta, MetadataImage, MetadataRecord,
    PartitionCreated, TopicCreated,
};
use ottla_model::{
    ClusterId, DirectoryId, IncarnationId, NodeId, PartitionIndex, TopicId, TopicName,
};
use ottla_shell::Dialer;

use crate::image::ImageChange;

/// Somebody who may do everything.
pub const SUPER_USER: &str = "root";

pub const TOPIC: TopicId = TopicId::from_bytes([5; 16]);

/// Broker 1 of a cluster with one controller.
pub fn config(dir: &Path, identity: BrokerIdentity, controller: SocketAddr) -> BrokerConfig {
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
        configured_cluster_id: String::new(),
        controllers: tokio::sync::watch::Sender::new(FromIterator::from_iter([(
            NodeId(9),
            Endpoint::new("127.0.0.1", controller.port()),
        )])),
        replica_lag_time_max: Duration::from_secs(10),
        producer_expiration_ms: 86_400_000,
        retention_check_interval: Duration::from_secs(300),
        compaction_check_interval: Duration::from_secs(15),
        compaction_bytes_per_second: 1 << 20,
        compaction_memory_bytes: 1 << 20,
        journal_file_bytes: 16 << 20,
        checkpoint_bytes: 1 << 20,
        extent_min_bytes: Some(8 << 10),
        open_segments_max: 64,
        tail_cache_bytes: 1 << 20,
        disk_reserve_bytes: 0,
        erasure_deadline: Duration::from_secs(3_600),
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
        certificates: Default::default(),
        schema_worker: None,
        log_filter: None,
    }
}

/// A client of the broker.
pub fn caller() -> Caller {
    Caller {
        connection: None,
        address: None,
        principal: Some(Principal::anonymous()),
        client_id: Arc::from("test"),
        listener: Listener::Client,
        password_version: None,
    }
}

/// The metadata of a new cluster with broker 1 and one topic.
pub fn first_change() -> ImageChange {
    let here = Endpoint::new("127.0.0.1", 1);
    let records: [MetadataRecord; 4] = [
        ClusterCreated {
            given_id: None,
            cluster_id: ClusterId::from_random(1),
        }
        .into(),
        BrokerRegistered {
            began_unclean: false,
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
            is_pinned: false,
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

/// A store with the metadata of [`first_change`], and its directory.
#[cfg(test)]
pub(crate) fn lone_image() -> (tempfile::TempDir, Arc<super::image::ImageStore>) {
    let dir = tempfile::tempdir().expect("a directory");
    let identity = BrokerIdentity::open(&RealDisk, dir.path(), NodeId(1), 7).expect("an identity");
    let image = super::image::ImageStore::open(Arc::new(RealDisk), dir.path(), identity);
    image.publish(first_change());
    (dir, Arc::new(image))
}
