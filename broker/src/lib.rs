//! The broker node: puts the broker's crates together, starts and stops them, and keeps the logs in
//! shape. `ARCHITECTURE.md` has the map of those crates.

mod node;
mod upkeep;

pub use node::{BrokerNode, Visit};
pub use ottla_broker_base::config::{
    BrokerConfig, CertificateExpiries, ClientListener, KnownControllers, LogFilter, Runtimes,
    ScrubPace,
};
pub use ottla_broker_base::net::control_channel;
pub use ottla_broker_base::sizing::Machine;
pub use ottla_broker_base::{Fatal, LoginPolicy, TraceContext, identity, traces};
pub use ottla_broker_cluster::controllers::endpoints as controller_endpoints;
pub use ottla_broker_cluster::quorum::{Quorum, VoterChange};
pub use ottla_broker_grpc::ProbeIdentity;
pub use ottla_broker_kafka::{for_controllers, kafka_apis};
