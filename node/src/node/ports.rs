//! Binds a node's ports, and serves them.

use std::net::SocketAddr;
use std::sync::Arc;

use ottla_http::Site;
use ottla_model::limits;
use ottla_shell::env::Env;
use ottla_shell::listener::{self, PortLimits, PortPurpose, Workers};
use ottla_shell::tasks::Task;
use tonic::service::{Routes, RoutesBuilder};

use super::links::{self, Gate};
use super::{Faults, Node, NodeError, Port, Refusal, Security, patiently, site};
use crate::config::NodeConfig;

const EXPORTER_LIMITS: PortLimits = PortLimits {
    connections: 16,
    streams_per_connection: 1,
    pings: true,
};

impl Node {
    /// Adds HTTP to what a port serves.
    pub(super) fn with_http(&self, port: Port, site: Arc<Site>) -> Port {
        let purpose = PortPurpose {
            http: Some(ottla_http::door(site, self.threads.for_http())),
            ..port.purpose
        };
        Port { purpose, ..port }
    }

    pub(super) fn serve_internal(&self, mut port: Port, faults: Faults, security: &Security) {
        let mut routes = RoutesBuilder::default();
        faults.add_to(&mut routes);
        if let Some(controller) = &self.controller {
            controller.add_services(&mut routes);
        }
        if let Some(broker) = &self.broker {
            broker.add_internal_services(&mut routes);
            port.purpose.followers = Some(broker.followers());
        }
        // For the other nodes of the cluster.
        let limits = PortLimits {
            connections: self.files.internal,
            streams_per_connection: limits::STREAMS_PER_CONNECTION_MAX,
            pings: true,
        };
        let (mut routes, stop) = (routes.routes(), self.stop.subscribe());
        if let Some(links) = &security.links {
            links.node.get_or_init(|| self.inspector());
            let gate = Arc::new(Gate::new(Arc::clone(links), Arc::clone(&self.quorum)));
            if links.is_secured {
                routes = links::restricted(routes, self.broker.is_some());
                Task::lasting("link-review", Arc::clone(&gate).review())
                    .start_on(&self.threads.internal);
            }
            port.purpose.links = Some(gate);
        }
        if !self.quorum.bootstrap.servers.is_empty() {
            Task::lasting("quorum-discovery", Arc::clone(&self.quorum).discover())
                .start_on(&self.threads.internal);
        }
        let workers = |runtimes: &[_]| Workers::start(runtimes, &routes, limits, &stop);
        if let Some(broker) = &self.threads.broker {
            port.purpose.replication = workers(&broker.shards);
        }
        let internal = &self.threads.internal;
        let workers = workers(std::slice::from_ref(internal));
        let accepting = listener::accept(port.listener, workers, port.purpose, limits, stop);
        Task::lasting("internal-listener", accepting).start_on(internal);
    }

    pub(super) fn serve_clients(
        &self,
        ports: Vec<Port>,
        state: &Arc<dyn ottla_http::Node>,
        config: &NodeConfig,
    ) {
        let limits = PortLimits {
            connections: self.files.clients,
            streams_per_connection: config.limits.streams_per_connection,
            pings: false,
        };
        let (Some(broker), Some(threads)) = (&self.broker, &self.threads.broker) else {
            return;
        };
        let (routes, kafka) = (broker.client_routes(), broker.kafka(threads.shards.clone()));
        for (port, listener) in ports.into_iter().zip(&config.listeners) {
            let site = site::of_clients(Arc::clone(state), config, listener, &self.hooks);
            let site = Arc::new(site.with_connect(routes.clone()));
            let mut port = self.with_http(port, Arc::clone(&site));
            port.purpose.kafka = Some(kafka.clone());
            let routes = ottla_http::with_http2(routes.clone(), site, self.threads.for_http());
            let stop = self.stop.subscribe();
            let workers = Workers::start(&self.threads.clients, &routes, limits, &stop);
            let accepting = listener::accept(port.listener, workers, port.purpose, limits, stop);
            Task::lasting("client-listener", accepting).start_on(&self.threads.monitoring);
        }
    }

    /// Opens the port of the JMX exporter. A node also serves without it.
    pub(super) fn serve_exporter(&self, state: &Arc<dyn ottla_http::Node>, config: &NodeConfig) {
        let Some(address) = config.kafka.as_ref().and_then(|it| it.exporter) else {
            return;
        };
        let purpose = PortPurpose {
            name: "JMX exporter",
            hint: "It serves metrics over HTTP/1.".to_owned(),
            ..PortPurpose::default()
        };
        let port = match self.env.network.bind(address) {
            Ok(listener) => Port { listener, purpose },
            Err(error) => {
                return tracing::warn!(%address, %error, "cannot open the JMX exporter's port");
            }
        };
        let port = self.with_http(
            port,
            Arc::new(site::of_node(Arc::clone(state), config).for_exporter()),
        );
        let (runtime, stop) = (&self.threads.monitoring, self.stop.subscribe());
        let workers = Workers::start(
            std::slice::from_ref(runtime),
            &Routes::default(),
            EXPORTER_LIMITS,
            &stop,
        );
        let accepting =
            listener::accept(port.listener, workers, port.purpose, EXPORTER_LIMITS, stop);
        Task::lasting("exporter-listener", accepting).start_on(runtime);
    }
}

/// Binds the listeners of a broker. They share one limit of connections.
pub(super) async fn bind_clients(
    env: &Env,
    config: &NodeConfig,
    security: &Security,
) -> Result<Vec<Port>, NodeError> {
    let (shared, mut ports) = (client_purpose(), Vec::new());
    let all = config.listeners.iter().zip(&security.listeners);
    for (listener, protection) in all.filter(|_| config.roles.broker) {
        let purpose = PortPurpose {
            listener: (!ports.is_empty()).then(|| listener.name.as_str().into()),
            tls: protection.tls.clone(),
            needs_tls: protection.needs_tls,
            ..shared.clone()
        };
        let key = match ports.is_empty() && listener.security.is_none() {
            true => "listen.client".to_owned(),
            false => format!("the listener {}", listener.name),
        };
        let port = patiently(|| bind(env, listener.listen, &key, purpose.clone())).await;
        ports.push(port.map_err(NodeError)?);
    }
    Ok(ports)
}

fn client_purpose() -> PortPurpose {
    PortPurpose {
        name: "client",
        hint: "It speaks gRPC (package ottla.v1), Apache Kafka's protocol and HTTP/1.".to_owned(),
        ..PortPurpose::default()
    }
}

pub(super) fn internal_purpose() -> PortPurpose {
    PortPurpose {
        name: "internal",
        hint: "It is for the nodes of the cluster; clients use the client port (9092 by default)."
            .to_owned(),
        ..PortPurpose::default()
    }
}

pub(super) fn bind(
    env: &Env,
    address: SocketAddr,
    key: &str,
    purpose: PortPurpose,
) -> Result<Port, Refusal> {
    let listener = env.network.bind(address).map_err(|error| {
        let remedy = match error.kind() {
            std::io::ErrorKind::AddrInUse => {
                "another process uses it: stop that process, or choose another address"
            }
            std::io::ErrorKind::AddrNotAvailable => {
                "this machine does not have that address: choose one that it has"
            }
            std::io::ErrorKind::PermissionDenied => "choose a port above 1023",
            _ => "choose another address",
        };
        let reason = format!("cannot listen on {address} ({key}): {error}; {remedy}");
        match error.kind() {
            std::io::ErrorKind::AddrInUse => Refusal::passing(reason),
            _ => Refusal::lasting(reason),
        }
    })?;
    Ok(Port { listener, purpose })
}
