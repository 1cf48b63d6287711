//! Rust client for Ottla: producers, consumers and administration.
//!
//! ```no_run
//! use ottla_client::{
//!     Client, ClientConfig, GroupConsumerConfig, Json, ProducerConfig, ProducerRecord,
//! };
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Debug, Serialize, Deserialize)]
//! struct Order {
//!     item: String,
//!     count: u32,
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let client = Client::connect(ClientConfig::new(["127.0.0.1:9092"])).await?;
//!
//!     let producer = client.producer(ProducerConfig::default());
//!     let order = Order { item: "tea".to_owned(), count: 2 };
//!     let record = ProducerRecord::serialize("orders", &order, Json)?;
//!     let delivered = producer.send(record).await?.await?;
//!     println!("written to partition {}", delivered.partition);
//!
//!     let mut consumer = client.group_consumer(GroupConsumerConfig::new("billing", ["orders"]));
//!     loop {
//!         let order: Order = consumer.next().await?.deserialize(Json)?;
//!         println!("{order:?}");
//!     }
//! }
//! ```
//!
//! | to | use |
//! |---|---|
//! | write records | [`Producer`] |
//! | write records of several partitions all or not at all | [`TransactionalProducer`] |
//! | read topics together with other processes, from where they were left | [`GroupConsumer`] |
//! | work off topics as a queue, and acknowledge each record | [`ShareConsumer`] |
//! | read partitions from any position | [`Consumer`] |
//! | read and write types of your own | [`Json`], [`Protobuf`], [`Text`], [`Serializer`] |
//! | manage topics, settings and brokers | [`Admin`] |
//! | manage groups and their offsets | [`Groups`] |
//! | list and abort transactions | [`Transactions`] |
//! | manage permissions, users and quotas | [`Access`] |
//! | call the schema registry | [`Schemas`] |
//! | move partitions, and upgrade a cluster | [`Operations`] |
//!
//! A [`Client`] owns the connections and follows the cluster's metadata, so that producers and
//! consumers move to a new leader as soon as it is elected. The folder `examples/` has a short
//! program for each task.
//!
//! # Closed clusters
//!
//! A closed cluster needs encryption, and a certificate, a password or a token ([`Security`]):
//!
//! ```no_run
//! # async fn connect() -> Result<(), ottla_client::ClientError> {
//! use ottla_client::{Client, ClientConfig, Security, TlsFiles};
//!
//! let tls = TlsFiles {
//!     authorities: Some("certs/ann/ca.crt".into()),
//!     certificate: Some("certs/ann/client.crt".into()),
//!     key: Some("certs/ann/client.key".into()),
//! };
//! let client = Client::connect(ClientConfig {
//!     security: Security { tls: Some(tls), credentials: None },
//!     ..ClientConfig::new(["b1.example.com:9092"])
//! })
//! .await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Features
//!
//! `json`, on by default, adds the format [`Json`].

#![warn(missing_docs)]

mod access;
mod admin;
mod client;
mod cluster;
mod config;
mod connection;
mod consumer;
mod drills;
mod encryption;
mod error;
mod failure;
mod format;
mod groups;
mod link;
mod links;
mod mirrors;
mod operations;
mod producer;
mod retry;
mod schemas;
mod security;
mod share;
mod stream;
mod transactions;

pub use access::Access;
pub use admin::{
    Admin, BrokerTarget, History, HistoryOf, HistoryQuery, ListedOffset, NewTopic, OffsetSpec,
    Trimmed,
};
pub use client::Client;
pub use cluster::{BrokerInfo, ClusterSnapshot, ControllerInfo, PartitionInfo, TopicInfo};
pub use config::ClientConfig;
pub use connection::Connection;
pub use consumer::{
    AutoReset, ConsumedRecord, Consumer, ConsumerConfig, Missed, StartPosition, Trouble,
};
pub use drills::Drill;
#[doc(hidden)]
pub use encryption::{Socket, channel as tls_channel};
pub use error::{ClientError, CommitError, ConsumeError, FailedAttempt, ProduceError};
#[cfg(feature = "json")]
pub use format::Json;
pub use format::{
    DeserializeError, Deserializer, FormatError, Protobuf, Raw, RecordPart, SerializeError,
    Serializer, Text,
};
pub use groups::{
    CommitFuture, GroupConsumer, GroupConsumerConfig, Groups, Rebalance, RebalanceListener,
};
pub use mirrors::Mirrors;
pub use operations::Operations;
pub use ottla_model::compression::Compression;
pub use ottla_model::error::{ApiError, Outcome};
pub use ottla_model::{
    ErrorCode, LeaderEpoch, NodeId, Offset, PartitionEpoch, PartitionIndex, TimestampMs, TopicId,
};
pub use ottla_proto::v1;
pub use producer::{
    Acks, Delivered, DeliveryFuture, Producer, ProducerConfig, ProducerRecord, RecordHeader,
};
pub use schemas::Schemas;
pub use security::{Credentials, Proxy, Security, TlsFiles};
pub use share::{
    AcknowledgeError, AcknowledgeType, FailedAcknowledgements, ShareConsumer, ShareConsumerConfig,
    ShareRecord,
};
pub use transactions::{Transaction, TransactionalConfig, TransactionalProducer, Transactions};

#[cfg(test)]
mod tests;
