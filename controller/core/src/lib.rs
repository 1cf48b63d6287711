//! The decisions of the active controller: requests in, metadata records and replies out.
//!
//! Pure: time and randomness are inputs, and the crate uses no sockets, files or quorum. Decisions
//! are made on a scratch image, which contains all committed and proposed records. Only committed
//! records change the cluster.

mod access;
mod admin;
mod alter_partition;
mod backup;
pub mod balance;
mod beat;
pub mod best_log;
pub mod bootstrap;
mod broker;
mod broker_config;
mod cluster_config;
mod config;
mod contacts;
mod controller_core;
mod damage;
mod degraded;
mod draft;
mod draining;
pub mod drill;
mod election;
mod fencing;
mod group_config;
pub mod handover;
mod internal_topic;
mod mirror;
mod partition_change;
mod placement;
mod producer_ids;
pub mod quorum;
pub mod raft;
mod reassignment;
mod registration;
mod release;
mod replication_factor;
mod request;
mod session;
mod settings;
pub mod stopping;
mod tier;
mod topic;
mod topic_config;
mod unregistration;

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod simulation;

pub use beat::{BeatOutcome, BeatState};
pub use config::ControllerConfig;
pub use contacts::Contact;
pub use controller_core::ControllerCore;
pub use request::{
    AlterPartition, AlterPartitions, RegisterBroker, RegisterController, Reply, ReportDamage,
    Request,
};
pub use session::GiveWay;
