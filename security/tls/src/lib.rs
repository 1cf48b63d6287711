//! Encrypted connections: certificates from files, replaced while the process runs, and who a peer
//! is. Accepts and opens nothing itself.

mod client;
mod files;
mod hello;
mod identity;
#[cfg(feature = "issue")]
pub mod issue;
mod leaf;
mod loaded;
mod mapping;
mod node;
mod public;
mod revocation;
mod server;
mod subject;
mod validity;
mod verifier;

#[cfg(test)]
mod tests;

pub use client::{ClientTls, kafka_client};
pub use files::{Files, TlsError, in_memory, provider as crypto, read_pem};
pub use hello::{HELLO_BYTES_MAX, Hello, hello};
pub use identity::{Identity, NodeRef};
pub use mapping::PrincipalMapping;
pub use node::NodeTls;
pub use public::public_authorities;
pub use revocation::{RevocationList, RevocationWatch};
pub use server::{ClientCertificates, ServerOptions, ServerTls};
pub use validity::{expires_at, is_valid_for_host, verify_node, verify_server};
pub use verifier::HostNames;
