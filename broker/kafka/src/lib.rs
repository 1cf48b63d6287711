//! The wire protocol of Apache Kafka at a broker. Each file translates a group of APIs into calls
//! of the use cases. Connections, `Produce` and `Fetch` are in `ottla-broker-kafka-data`.

mod acls;
mod allowed;
mod altered;
mod apis;
mod cluster;
mod config_changes;
mod configs;
mod delegation_tokens;
mod elections;
mod features;
mod group_admin;
mod group_offsets;
mod groups;
mod log_dirs;
mod loggers;
mod markers;
mod metadata;
mod offsets;
mod operation;
mod quotas;
mod reassignments;
mod scram;
mod share_admin;
mod streams_groups;
mod topics;
mod transactions;
mod voters;

/// The answers that a controller listener shares with brokers.
pub mod for_controllers {
    pub use crate::apis::versions;
    pub use crate::cluster::{describe_controllers, describe_quorum};
    pub use crate::voters::{add_voter, remove_voter};
}

use std::ops::RangeInclusive;

use ottla_broker_admin::BrokerCell;
use ottla_shell::listener::ServeKafka;

/// Serves Kafka clients with this broker.
pub fn serve(cell: BrokerCell, shards: Vec<tokio::runtime::Handle>) -> ServeKafka {
    ottla_broker_kafka_data::serve(cell, apis::TABLE, shards)
}

/// The key, the name and the versions of each API that is advertised.
pub fn kafka_apis() -> impl Iterator<Item = (i16, &'static str, RangeInclusive<i16>)> {
    apis::APIS
        .iter()
        .map(|it| (it.key, it.name, it.advertised.clone()))
}
