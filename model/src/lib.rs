//! The types that all parts of Ottla share: ids, epochs, offsets, names, limits, units, topic
//! settings, error codes and the record batch. It has no access to sockets, files, clocks or the
//! configuration.

pub mod admin;
mod backoff;
pub mod backup;
pub mod batch;
pub mod checksum;
pub mod compression;
pub mod config;
pub mod dead_letter;
pub mod drill;
pub mod error;
pub mod ids;
pub mod latency;
pub mod limits;
pub mod mirror;
pub mod name;
pub mod offset;
pub mod partitioner;
pub mod replicas;
pub mod tier;
pub mod time;
pub mod units;

pub use backoff::Backoff;
pub use error::ErrorCode;
pub use ids::{
    BrokerEpoch, ClusterId, DirectoryId, IncarnationId, LeaderEpoch, NodeId, PartitionEpoch,
    PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicIdPartition,
};
pub use name::TopicName;
pub use offset::{MetadataOffset, Offset};
pub use time::{Instant, TimestampMs};
