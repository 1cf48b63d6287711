//! Adds the services that carry records to a port. A service is compiled in the crate that adds
//! it, and this crate is fully optimised.

use std::sync::Arc;

use ottla_broker_admin::BrokerCell;
use ottla_broker_base::Listener;
use ottla_broker_base::config::BrokerConfig;
use ottla_model::limits::{
    CLIENT_MESSAGE_BYTES_MAX, FETCH_MESSAGE_BYTES_MAX, INTERNAL_MESSAGE_BYTES_MAX,
};
use ottla_proto::messages::{PRODUCE_PATH, PUBLISH_STREAM_PATH, ReadByItself};
use ottla_proto::v1::log_service_server::LogServiceServer;
use ottla_proto::v1::replica_service_server::ReplicaServiceServer;
use ottla_proto::v1::share_peer_service_server::SharePeerServiceServer;
use ottla_proto::v1::share_service_server::ShareServiceServer;
use ottla_shell::metrics::Metrics;
use tonic::service::RoutesBuilder;

use super::counted::Counted;
use super::held_body::HoldUntilSent;
use super::identified::Identified;
use super::log::LogRpc;
use super::paced::Paced;
use super::replica::{ProbeIdentity, ReplicaRpc};
use super::share::ShareRpc;
use super::share_peer::SharePeerRpc;

/// A generated server that also takes compressed requests. A channel compresses all its calls.
#[macro_export]
macro_rules! decompressing {
    ($server:expr) => {
        $server
            .accept_compressed(tonic::codec::CompressionEncoding::Gzip)
            .accept_compressed(tonic::codec::CompressionEncoding::Zstd)
    };
}

/// What every service for clients is wrapped in.
pub struct ClientLayers {
    pub cell: BrokerCell,
    pub config: Arc<BrokerConfig>,
    pub metrics: Metrics,
}

impl ClientLayers {
    /// A service whose calls are counted, whose callers are known, and held to their quotas.
    pub fn wrap<S>(&self, service: S) -> Counted<Identified<Paced<S>>> {
        let paced = Paced::new(service, &self.cell);
        let identified = Identified::new(paced, self.cell.clone(), Arc::clone(&self.config));
        Counted::new(identified, &self.metrics)
    }
}

/// Adds `LogService` and `ShareService`.
pub fn add_for_clients(routes: &mut RoutesBuilder, layers: &ClientLayers) {
    let shares = decompressing!(ShareServiceServer::new(ShareRpc(layers.cell.clone())));
    routes
        .add_service(layers.wrap(log_service(&layers.cell, Listener::Client)))
        .add_service(layers.wrap(HoldUntilSent::new(shares)));
}

/// Adds the services for other brokers. They include `LogService`, because brokers forward plain
/// records to each other, and may not be able to reach the address for clients.
pub fn add_for_nodes(routes: &mut RoutesBuilder, cell: &BrokerCell, identity: ProbeIdentity) {
    let shares = SharePeerServiceServer::new(SharePeerRpc(cell.clone()))
        .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
    let replicas = ReplicaServiceServer::new(ReplicaRpc {
        cell: cell.clone(),
        identity,
    })
    .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
    routes
        .add_service(log_service(cell, Listener::Internal))
        .add_service(shares)
        .add_service(HoldUntilSent::new(replicas));
}

fn log_service(
    cell: &BrokerCell,
    listener: Listener,
) -> HoldUntilSent<ReadByItself<ReadByItself<LogServiceServer<LogRpc>>>> {
    let cell = cell.clone();
    let service = decompressing!(LogServiceServer::new(LogRpc { cell, listener }))
        .max_decoding_message_size(CLIENT_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(FETCH_MESSAGE_BYTES_MAX);
    let service = ReadByItself::new(service, PUBLISH_STREAM_PATH);
    HoldUntilSent::new(ReadByItself::new(service, PRODUCE_PATH))
}
