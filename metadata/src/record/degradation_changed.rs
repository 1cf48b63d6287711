//! A node's disks or its link were found degraded, or have recovered.

use std::time::Duration;

use ottla_model::latency::{Degradation, Resource, ResourceKind};
use ottla_model::{NodeId, PartitionIndex, TopicId, TopicIdPartition};

use super::RecordError;
use super::wire::{WireRecord, bad, uuid};

/// Replaces all degradations of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DegradationChanged {
    pub node: NodeId,
    /// Empty if the node has recovered.
    pub degradations: Vec<Degradation>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(int32, tag = "1")]
    node: i32,
    #[prost(message, repeated, tag = "2")]
    degradations: Vec<DegradationWire>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct DegradationWire {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(string, tag = "2")]
    path: String,
    #[prost(uint64, tag = "3")]
    latency_ms: u64,
    #[prost(message, repeated, tag = "4")]
    partitions: Vec<PartitionWire>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct PartitionWire {
    #[prost(bytes = "vec", tag = "1")]
    topic: Vec<u8>,
    #[prost(int32, tag = "2")]
    partition: i32,
}

impl WireRecord for DegradationChanged {
    const ID: u32 = 25;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        let partition = |id: &TopicIdPartition| PartitionWire {
            topic: id.topic.as_bytes().to_vec(),
            partition: id.partition.0,
        };
        let degradation = |it: &Degradation| DegradationWire {
            kind: it.resource.kind as u32,
            path: it.resource.path.clone(),
            latency_ms: u64::try_from(it.latency.as_millis()).unwrap_or(u64::MAX),
            partitions: it.partitions.iter().map(partition).collect(),
        };
        Wire {
            node: self.node.0,
            degradations: self.degradations.iter().map(degradation).collect(),
        }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<DegradationChanged, RecordError> {
        let partition = |it: &PartitionWire| {
            let topic = uuid(Self::ID, "topic", TopicId::from_slice, &it.topic)?;
            Ok::<_, RecordError>(TopicIdPartition::new(topic, PartitionIndex(it.partition)))
        };
        let mut degradations = Vec::new();
        for it in wire.degradations {
            let kind = ResourceKind::from_number(it.kind).ok_or_else(|| bad(Self::ID, "kind"))?;
            let (path, partitions) = (it.path, it.partitions.iter().map(partition));
            degradations.push(Degradation {
                resource: Resource { kind, path },
                latency: Duration::from_millis(it.latency_ms),
                partitions: partitions.collect::<Result<_, _>>()?,
            });
        }
        let node = NodeId(wire.node);
        Ok(DegradationChanged { node, degradations })
    }
}
