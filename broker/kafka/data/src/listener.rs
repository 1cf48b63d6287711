//! What a listener needs to serve Kafka clients.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_admin::BrokerCell;
use ottla_broker_base::memory::UnreadRoom;
use ottla_shell::listener::{Accepted, ConnectionLimits, ServeKafka};
use tokio::runtime::Handle;

use super::affinity::{Affinity, Shards};
use super::api::ApiTable;
use super::connection;

/// Serves Kafka clients with this broker.
pub fn serve(cell: BrokerCell, table: ApiTable, shards: Vec<Handle>) -> ServeKafka {
    let shards = Arc::new(Shards::new(shards));
    let (known, limited) = (cell.clone(), cell.clone());
    let login_memory = Arc::new(UnreadRoom::of_requests());
    ServeKafka {
        serve: Arc::new(move |stream: Accepted| {
            let login_memory = Arc::clone(&login_memory);
            let affinity = Affinity::new(&shards);
            let serving = connection::serve(
                cell.clone(),
                table,
                login_memory,
                Arc::clone(&affinity),
                stream,
            );
            affinity.run(Box::pin(serving));
        }),
        pause: Arc::new(move |address| {
            let broker = known.ready();
            broker.map_or(Duration::ZERO, |it| it.pause_of_connection(address))
        }),
        limits: Arc::new(move |address| {
            let Some(broker) = limited.ready() else {
                return ConnectionLimits::NONE;
            };
            let image = broker.image.current();
            let config = image.broker_config(broker.config.node_id);
            ConnectionLimits {
                all: config.connections,
                of_address: config.connections_max(address),
                per_second: config.connection_rate,
            }
        }),
    }
}
