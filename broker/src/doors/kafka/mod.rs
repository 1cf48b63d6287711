//! The Kafka door: the wire protocol of Apache Kafka. A connection's requests are served as Kafka's
//! brokers do: responses leave in the order of the requests. Each file translates a group of APIs.

mod acls;
mod allowed;
mod altered;
mod apis;
mod call;
mod cluster;
mod config_changes;
mod configs;
mod connection;
mod elections;
mod errors;
mod features;
mod fetch;
mod frames;
mod group_admin;
mod group_offsets;
mod groups;
mod log_dirs;
mod loggers;
mod login;
mod markers;
mod metadata;
mod offsets;
mod operation;
mod pause;
mod produce;
mod quotas;
mod reassignments;
mod retriable;
mod scram;
mod sessions;
mod share_admin;
mod share_fetch;
mod throttles;
mod topics;
mod transactions;
mod voters;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use ottla_shell::listener::{Accepted, ServeKafka};

use crate::base::memory::UnreadRoom;
use crate::service::BrokerCell;

/// Serves Kafka clients with this broker.
pub fn door(cell: BrokerCell) -> ServeKafka {
    let (known, limited) = (cell.clone(), cell.clone());
    let login_memory = Arc::new(UnreadRoom::of_requests());
    ServeKafka {
        serve: Arc::new(move |stream: Accepted| {
            tokio::spawn(connection::serve(
                cell.clone(),
                Arc::clone(&login_memory),
                stream,
            ));
        }),
        pause: Arc::new(move |address| {
            let broker = known.ready();
            broker.map_or(Duration::ZERO, |it| it.pause_of_connection(address))
        }),
        connections_max: Arc::new(move |address| {
            let image = limited.ready().map(|it| it.image.current());
            image.map_or(usize::MAX, |it| {
                it.cluster_config().connections_max(address)
            })
        }),
    }
}

/// The key, the name and the versions of each API that is advertised.
pub fn kafka_apis() -> impl Iterator<Item = (i16, &'static str, RangeInclusive<i16>)> {
    apis::APIS
        .iter()
        .map(|it| (it.key, it.name, it.advertised.clone()))
}
