//! The use cases that records and their coordinators need, one file each. They work on domain
//! types, so that every protocol gets the same checks. Each call names its caller.

pub mod access;
pub mod admin;
pub mod append;
pub mod audit;
pub mod committed;
mod context;
pub mod coordinator;
mod data_plane;
pub mod fetch;
#[cfg(feature = "fixture")]
pub mod fixture;
mod group_limit;
pub mod groups;
mod in_place;
pub mod joining;
pub mod level;
pub mod lookup;
pub mod markers;
pub mod offset_import;
pub mod offsets;
mod permit;
pub mod produce;
pub mod producers;
pub mod quotas;
pub mod records;
mod revocation;
pub mod schemas;
pub mod tiered;
pub mod traced;
pub mod transactions;
pub mod trim;
pub mod validation;

pub use context::BrokerContext;
pub use data_plane::DataPlane;
pub use groups::GroupCoordinator;
pub use schemas::SchemaRegistry;
pub use transactions::TransactionCoordinator;
