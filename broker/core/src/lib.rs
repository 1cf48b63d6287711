//! The rules of one partition replica: who may write, when a record is committed, which replicas
//! are in sync, and where two logs diverge. Pure: time is an argument, and work is returned as
//! effects.
//!
//! Does not depend on files, sockets, threads, topic names or other partitions.

pub mod backup;
pub mod catch_up;
pub mod costly_producers;
pub mod drill;
pub mod freshness;
pub mod gateway;
pub mod groups;
pub mod leader_epochs;
pub mod mirror;
pub mod partition;
pub mod producers;
pub mod repair;
pub mod share;
pub mod tier;
pub mod timeseries;
pub mod transactions;

pub use leader_epochs::LeaderEpochs;
pub use partition::{
    Acks, Assignment, Effect, FetchBounds, FollowerAck, FollowerDescription, FollowerPosition,
    FollowerState, Input, LeaderData, LogState, Partition, PartitionDescription, PartitionSetup,
    Produce, ProduceAck, ProduceError, ProduceFault, ReplyId, Role, Stamp, Trim, Writer,
};
pub use producers::Producers;

#[cfg(test)]
mod tests;
