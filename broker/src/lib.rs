//! The broker node: holds partitions, serves produce and fetch, replicates with other brokers and
//! follows the metadata log. A shell: what ISR, high watermark and sequences mean is decided in
//! `ottla-broker-core`.
//!
//! Its rooms may import only those below them: `node`, `doors`, `service`, `coordinators`,
//! `upkeep`, `partitions`, `cluster`, `base`.

mod base;
mod cluster;
mod coordinators;
mod doors;
#[cfg(test)]
mod fixture;
mod node;
mod partitions;
mod service;
mod tier;
mod upkeep;

pub use base::config::{BrokerConfig, ClientListener, LogFilter, Runtimes, ScrubPace};
pub use base::identity;
pub use base::sizing::Machine;
pub use base::{Fatal, LoginPolicy};
pub use base::{TraceContext, traces};
pub use doors::grpc::ProbeIdentity;
pub use doors::kafka::kafka_apis;
pub use node::{BrokerNode, Visit};
