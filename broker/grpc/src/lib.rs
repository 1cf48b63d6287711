//! `ottla.v1` at a broker. Each file translates a call or a small group of calls into those of the
//! use cases. The services that carry records are in `ottla-broker-grpc-data`.

mod access;
mod admin;
mod backup;
mod cluster;
mod connections;
mod drills;
mod groups;
mod health;
mod history;
#[cfg(test)]
mod matrix;
mod mirrors;
mod operations;
mod quorum;
mod routes;
mod schemas;
mod timeseries;
mod transactions;
mod view;
mod watch;

pub use health::Health;
pub use ottla_broker_grpc_data::{ClientLayers, ProbeIdentity, serve_followers};
pub use routes::{add_internal_services, client_routes};
