//! The gRPC services of a broker's ports.

use std::sync::Arc;

use ottla_broker_admin::BrokerCell;
use ottla_broker_base::Listener;
use ottla_broker_grpc_data::decompressing;
use ottla_broker_grpc_data::held_body::HoldUntilSent;
use ottla_broker_grpc_data::replica::ProbeIdentity;
use ottla_broker_grpc_data::services::{self, ClientLayers};
use ottla_model::limits::{
    ADMIN_MESSAGE_BYTES_MAX, CLIENT_MESSAGE_BYTES_MAX, CLUSTER_MESSAGE_BYTES_MAX,
    SMALL_MESSAGE_BYTES_MAX,
};
use ottla_proto::v1::access_service_server::AccessServiceServer;
use ottla_proto::v1::admin_service_server::AdminServiceServer;
use ottla_proto::v1::cluster_service_server::ClusterServiceServer;
use ottla_proto::v1::drill_service_server::DrillServiceServer;
use ottla_proto::v1::group_service_server::GroupServiceServer;
use ottla_proto::v1::mirror_service_server::MirrorServiceServer;
use ottla_proto::v1::operations_service_server::OperationsServiceServer;
use ottla_proto::v1::schema_service_server::SchemaServiceServer;
use ottla_proto::v1::transaction_service_server::TransactionServiceServer;
use tonic::service::{Routes, RoutesBuilder};

use super::access::AccessRpc;
use super::admin::AdminRpc;
use super::cluster::ClusterRpc;
use super::drills::DrillRpc;
use super::groups::GroupRpc;
use super::health::Health;
use super::mirrors::MirrorRpc;
use super::operations::OperationsRpc;
use super::schemas::SchemaRpc;
use super::transactions::TransactionRpc;
use super::watch::Watches;

/// The services for clients.
pub fn client_routes(layers: &ClientLayers, health: &Health) -> Routes {
    let mut routes = RoutesBuilder::default();
    health.add_to(&mut routes);
    services::add_for_clients(&mut routes, layers);
    let cell = &layers.cell;
    let admin = AdminServiceServer::new(AdminRpc(cell.clone()))
        .max_decoding_message_size(ADMIN_MESSAGE_BYTES_MAX);
    let access = AccessServiceServer::new(AccessRpc(cell.clone()))
        .max_decoding_message_size(ADMIN_MESSAGE_BYTES_MAX);
    let groups = GroupServiceServer::new(GroupRpc(cell.clone()))
        .max_decoding_message_size(CLUSTER_MESSAGE_BYTES_MAX);
    let cluster = ClusterServiceServer::new(ClusterRpc {
        cell: cell.clone(),
        watches: Arc::new(Watches::default()),
    })
    .max_decoding_message_size(CLUSTER_MESSAGE_BYTES_MAX);
    let operations = OperationsServiceServer::new(OperationsRpc(cell.clone()))
        .max_decoding_message_size(CLUSTER_MESSAGE_BYTES_MAX);
    let drills = DrillServiceServer::new(DrillRpc(cell.clone()))
        .max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX);
    let mirrors = MirrorServiceServer::new(MirrorRpc(cell.clone()))
        .max_decoding_message_size(ADMIN_MESSAGE_BYTES_MAX);
    let schemas = SchemaServiceServer::new(SchemaRpc(cell.clone()))
        .max_decoding_message_size(CLIENT_MESSAGE_BYTES_MAX / 2);
    routes
        .add_service(layers.wrap(decompressing!(admin)))
        .add_service(layers.wrap(decompressing!(access)))
        .add_service(layers.wrap(HoldUntilSent::new(decompressing!(cluster))))
        .add_service(layers.wrap(decompressing!(drills)))
        .add_service(layers.wrap(decompressing!(groups)))
        .add_service(layers.wrap(decompressing!(mirrors)))
        .add_service(layers.wrap(decompressing!(schemas)))
        .add_service(layers.wrap(decompressing!(transactions(cell, Listener::Client))))
        .add_service(layers.wrap(decompressing!(operations)));
    add_reflection(&mut routes);
    routes.routes()
}

/// Adds the services for other nodes.
pub fn add_internal_services(
    routes: &mut RoutesBuilder,
    cell: &BrokerCell,
    identity: ProbeIdentity,
    health: &Health,
) {
    health.add_to(routes);
    services::add_for_nodes(routes, cell, identity);
    routes.add_service(transactions(cell, Listener::Internal));
}

fn transactions(cell: &BrokerCell, listener: Listener) -> TransactionServiceServer<TransactionRpc> {
    let cell = cell.clone();
    TransactionServiceServer::new(TransactionRpc { cell, listener })
}

/// Adds reflection of the services for clients, in both versions: older tools support only
/// `v1alpha`.
fn add_reflection(routes: &mut RoutesBuilder) {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(ottla_proto::CLIENT_DESCRIPTORS)
            .register_encoded_file_descriptor_set(ottla_proto::ERROR_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    // The descriptors are our own and were checked when they were compiled.
    if let (Ok(v1), Ok(v1alpha)) = (builder().build_v1(), builder().build_v1alpha()) {
        routes
            .add_service(v1.max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX))
            .add_service(v1alpha.max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX));
    }
}
