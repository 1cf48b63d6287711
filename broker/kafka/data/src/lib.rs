//! The connections of Kafka's clients, and the APIs that carry records. Responses leave in the
//! order of the requests, as in Kafka. `ottla-broker-kafka` has the other APIs.

mod affinity;
pub mod api;
pub mod call;
mod connection;
pub mod errors;
pub mod fetch;
mod frames;
mod listener;
pub mod login;
pub mod names;
pub mod pause;
mod pipeline;
pub mod produce;
pub mod retriable;
pub mod sessions;
mod share_fetch;
mod socket;

pub use listener::serve;
