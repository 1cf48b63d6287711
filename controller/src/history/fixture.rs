//! A metadata log for tests of the history.

use std::sync::Arc;

use ottla_metadata::{
    BrokerRegistered, ConfigChanged, ConfigResource, Endpoint, LeaderChange, MetadataDelta,
    MetadataImage, MetadataRecord, PartitionChanged, PartitionCreated, TopicCreated, TopicDeleted,
};
use ottla_metadata::{Cause, ControllerActivated};
use ottla_model::name::TopicName;
use ottla_model::{
    DirectoryId, IncarnationId, MetadataOffset, NodeId, PartitionIndex, TimestampMs, TopicId,
    TopicIdPartition,
};

use crate::feed::CommittedBatch;

/// The end of a log, and the image there.
#[derive(Default)]
pub struct Log {
    pub image: Arc<MetadataImage>,
}

impl Log {
    /// Appends records that were decided together. Returns them with the image before.
    pub fn append(
        &mut self,
        wall_ms: i64,
        records: Vec<MetadataRecord>,
    ) -> (CommittedBatch, Arc<MetadataImage>) {
        let base = Arc::clone(&self.image);
        let mut delta = MetadataDelta::new(Arc::clone(&base));
        for record in &records {
            delta.replay(record).unwrap();
        }
        self.image = Arc::new(delta.apply());
        let batch = CommittedBatch {
            base_offset: base.offset,
            records: records.iter().map(MetadataRecord::encode).collect(),
            wall_ms: TimestampMs(wall_ms),
        };
        (batch, base)
    }

    pub fn end(&self) -> MetadataOffset {
        self.image.offset
    }
}

pub fn id(topic: u128) -> TopicId {
    TopicId::from_random(topic)
}

/// A topic with partitions on the brokers 1, 2 and 3, led by 1.
pub fn topic(number: u128, name: &str, partitions: i32) -> Vec<MetadataRecord> {
    let name = TopicName::new(name).unwrap();
    let mut records = vec![
        TopicCreated {
            topic: id(number),
            name,
        }
        .into(),
    ];
    records.extend((0..partitions).map(|index| partition(number, index)));
    records
}

pub fn partition(topic: u128, index: i32) -> MetadataRecord {
    let nodes = [1, 2, 3].map(NodeId).to_vec();
    PartitionCreated {
        is_pinned: false,
        topic: id(topic),
        partition: PartitionIndex(index),
        replicas: nodes.clone(),
        isr: nodes,
        leader: NodeId(1),
    }
    .into()
}

pub fn deleted(topic: u128) -> MetadataRecord {
    TopicDeleted { topic: id(topic) }.into()
}

/// Broker 1 is gone, and this one leads.
pub fn leads(topic: u128, index: i32, leader: i32) -> MetadataRecord {
    let id = TopicIdPartition::new(id(topic), PartitionIndex(index));
    PartitionChanged {
        isr: Some([2, 3].map(NodeId).to_vec()),
        leader: Some(LeaderChange::To(NodeId(leader))),
        ..PartitionChanged::new(id, Cause::ConnectionClosed)
    }
    .into()
}

pub fn set(name: &str, value: Option<&str>) -> MetadataRecord {
    ConfigChanged {
        resource: ConfigResource::Cluster,
        name: name.to_owned(),
        value: value.map(str::to_owned),
    }
    .into()
}

pub fn registered(broker: i32, process: u8) -> MetadataRecord {
    BrokerRegistered {
        began_unclean: false,
        broker: NodeId(broker),
        incarnation: IncarnationId::from_bytes([process; 16]),
        directory: DirectoryId::from_bytes([1; 16]),
        client_endpoint: Endpoint::new("b", 9092),
        listeners: Default::default(),
        static_configs: Default::default(),
        internal_endpoint: Endpoint::new("b", 9093),
        rack: None,
        version: "1".to_owned(),
    }
    .into()
}

pub fn activated(controller: i32) -> MetadataRecord {
    ControllerActivated {
        controller: NodeId(controller),
        activation_id: 7,
        predecessor: None,
    }
    .into()
}
