//! The wire protocol: types and services generated from `ottla/v1/*.proto`, conversions to and from
//! the model, the table that maps error codes to gRPC statuses, and a reader that does not copy
//! large fields of messages. It makes no decisions and has no defaults.

pub mod access;
pub mod admin;
pub mod backup;
pub mod convert;
pub mod drill;
pub mod latency;
pub mod messages;
pub mod mirror;
mod rope;
pub mod status;
mod tier;

/// Package `ottla.v1`.
pub mod v1 {
    // Generated code answers to the `.proto` files, not to our lints.
    #![allow(clippy::all, clippy::too_many_lines, clippy::unwrap_used, missing_docs)]
    tonic::include_proto!("ottla.v1");
}

/// The traits that Ottla's own servers implement. Each one provides tonic's trait of the same name.
///
/// For every `#[async_trait]` method, the compiler proves anew that all state behind `self` is
/// `Sync`, which takes a second for a broker. For a native async method, it reuses the proof.
pub mod handlers {
    use tokio_stream::Stream;
    use tonic::{Request, Response, Status, Streaming};

    use crate::v1;

    include!(concat!(env!("OUT_DIR"), "/handlers.rs"));
}

/// The compiled descriptors of the services for clients and of everything that they use, for
/// reflection.
pub const CLIENT_DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/client.bin"));
/// The compiled descriptors of `google.rpc`, which error details use.
pub const ERROR_DESCRIPTORS: &[u8] = tonic_types::pb::FILE_DESCRIPTOR_SET;
/// The header in which a node's console names the IP address of the client that it calls for.
pub const CLIENT_ADDRESS_HEADER: &str = "ottla-client-address";
