//! The messages, a file for each group of APIs. Names and versions are Kafka's.

pub mod acls;
pub mod api_versions;
pub mod cluster;
pub mod configs;
pub mod consumer_groups;
pub mod delegation_tokens;
pub mod fetch;
pub mod group_admin;
pub mod group_offsets;
pub mod groups;
pub mod metadata;
pub mod offsets;
pub mod produce;
pub mod quotas;
pub mod reassignments;
pub mod sasl;
pub mod scram;
pub mod share_groups;
pub mod streams_groups;
pub mod topics;
pub mod transactions;

use crate::Text;
use crate::message::parts;

parts! {
    /// The leader of a partition, for a client that asked another broker (KIP-951).
    LeaderIdAndEpoch {
        0+ leader_id: i32 = -1,
        0+ leader_epoch: i32 = -1,
    }

    /// The address of a broker.
    NodeEndpoint {
        0+ node_id: i32,
        0+ host: Text,
        0+ port: i32,
        0+ rack: Option<Text>,
    }
}
