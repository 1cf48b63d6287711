//! The services of `ottla.v1` that carry records, and what all gRPC services of a broker share:
//! callers, deadlines, quotas and the memory of responses. `ottla-broker-grpc` has the others.

pub mod call;
mod counted;
mod delete_records;
mod fetch;
mod follower_session;
mod forwarded;
pub mod group_views;
pub mod held_body;
mod identified;
mod list_offsets;
mod log;
mod log_copies;
pub mod named;
mod paced;
mod peer_calls;
mod produce;
mod publish;
mod published_records;
pub mod replica;
mod replicate;
mod revocable;
pub mod services;
mod share;
mod share_peer;
mod subscribe;
mod subscribed_records;

pub use replica::ProbeIdentity;
pub use replicate::serve_followers;
pub use services::ClientLayers;
