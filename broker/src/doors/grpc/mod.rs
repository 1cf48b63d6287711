//! The gRPC door: `ottla.v1`. Each file translates one call or a small group of calls. Defaults,
//! deadlines and statuses of gRPC are here; what the calls mean is in the services.

mod access;
mod admin;
mod backup;
mod call;
mod cluster;
mod connections;
mod counted;
mod delete_records;
mod drills;
mod fetch;
mod groups;
mod health;
mod held_body;
mod history;
mod identified;
mod list_offsets;
mod log;
#[cfg(test)]
mod matrix;
mod mirrors;
mod named;
mod operations;
mod paced;
mod produce;
mod publish;
mod quorum;
mod replica;
mod schemas;
mod share;
mod share_peer;
mod subscribe;
mod timeseries;
mod transactions;
mod view;
mod watch;

pub use access::AccessRpc;
pub use admin::AdminRpc;
pub use cluster::ClusterRpc;
pub use counted::Counted;
pub use drills::DrillRpc;
pub use groups::GroupRpc;
pub use health::Health;
pub use held_body::HoldUntilSent;
pub use identified::Identified;
pub use log::LogRpc;
pub use mirrors::MirrorRpc;
pub use operations::OperationsRpc;
pub use paced::Paced;
pub use replica::{ProbeIdentity, ReplicaRpc};
pub use schemas::SchemaRpc;
pub use share::ShareRpc;
pub use share_peer::SharePeerRpc;
pub use transactions::TransactionRpc;
pub use watch::Watches;
