//! The use cases of a broker, one file each. They work on domain types, so that every door reaches
//! the same rules. Each call names its caller.

pub mod access;
pub mod admin;
pub mod advertised;
pub mod audit;
mod broker;
pub mod brokers;
mod committed;
pub mod coordinator;
pub mod drills;
pub mod fetch;
pub mod groups;
pub mod hanging;
pub mod identify;
pub mod joining;
pub mod lag;
pub mod log_dirs;
pub mod login;
pub mod logins;
pub mod lookup;
pub mod markers;
pub mod mirrors;
pub mod offsets;
pub mod oversight;
mod permit;
pub mod produce;
pub mod producers;
pub mod publish;
pub mod quorum;
pub mod quotas;
pub mod reassignments;
pub mod records;
pub mod router;
pub mod settings;
pub mod shown;
pub mod subscribe;
pub mod tiered;
pub mod timeseries;
pub mod topics;
pub mod traced;
pub mod transactions;
pub mod trim;
pub mod validation;
mod visit;

pub use broker::{Broker, BrokerCell};
pub use oversight::Oversight;
