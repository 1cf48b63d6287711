//! What a listener needs to serve Kafka clients.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_admin::BrokerCell;
use ottla_broker_base::memory::UnreadRoom;
use ottla_shell::listener::{Accepted, ConnectionLimits, ServeKafka};
use ottla_shell::tasks::Task;

use super::api::ApiTable;
use super::connection;

/// Serves Kafka clients with this broker.
pub fn serve(cell: BrokerCell, table: ApiTable) -> ServeKafka {
    let (known, limited) = (cell.clone(), cell.clone());
    let login_memory = Arc::new(UnreadRoom::of_requests());
    ServeKafka {
        serve: Arc::new(move |stream: Accepted| {
            let login_memory = Arc::clone(&login_memory);
            Task::request(connection::serve(cell.clone(), table, login_memory, stream)).start();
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
