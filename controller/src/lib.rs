//! The controller node: the quorum and its storage, the decision loop of the active controller, the
//! liveness of brokers, and the services on the internal port. The crate `ottla-controller-core`
//! makes the decisions, such as the choice of leaders and in-sync replicas.

mod active;
mod aside;
mod balancer;
mod config;
mod connection;
mod contacts;
mod dir_lock;
mod error;
pub mod feed;
mod history;
mod identity;
mod liveness;
mod log_surveys;
mod metrics;
mod node;
mod old_level;
mod quorum;
mod rpc;
mod sizes;
mod versions;

pub use active::{Decided, Decisions};
pub use config::{ControllerNodeConfig, LOG_FILE_BYTES, QuorumConfig, Voter};
pub use error::{FatalError, StartError};
pub use identity::{NEW_CLUSTER_FILE, has_cluster};
pub use node::{ControllerNode, ControllerStatus};

#[cfg(test)]
mod tests;
pub use ottla_controller_core::bootstrap;
