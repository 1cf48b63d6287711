//! The use cases that no record passes through, one file each: authentication, descriptions of the
//! cluster, consumer lag, time series and drills. [`Broker`] joins them with the data plane.

pub mod advertised;
mod broker;
pub mod brokers;
pub mod drills;
pub mod hanging;
pub mod identify;
pub mod lag;
pub mod log_dirs;
pub mod login;
pub mod oversight;
pub mod quorum;
pub mod reassignments;
pub mod settings;
pub mod shown;
pub mod storage_health;
pub mod streams_groups;
pub mod timeseries;
pub mod topics;
mod visit;

pub use broker::{Broker, BrokerCell};
pub use oversight::Oversight;
