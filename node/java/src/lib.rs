//! Java's formats in the configuration of Kafka's brokers and clients: properties, JAAS login
//! modules, keystores and truststores. Nodes and Kafka's tools read them alike.

pub mod client;
pub mod jaas;
pub mod properties;
mod stores;

pub use stores::Stores;

/// The cause of an error for which a setting or a file's content is to blame. Other errors are
/// those of files that cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSetting(String);

fn invalid(reason: impl std::fmt::Display) -> anyhow::Error {
    InvalidSetting(reason.to_string()).into()
}
