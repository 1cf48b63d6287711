//! `ottla server health`: checks at a node's own ports whether it serves. The result does not
//! depend on other nodes, so that a supervisor does not restart a node for the failure of another.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use hyper_util::rt::TokioIo;
use ottla_model::NodeId;
use ottla_node::config::{ClientTlsMode, NodeConfig};
use ottla_node::local_address;
use ottla_proto::status::from_status;
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use ottla_proto::v1::controller_service_client::ControllerServiceClient;
use ottla_proto::v1::{ClusterView, DescribeClusterRequest, InspectQuorumRequest};
use ottla_shell::Dialer;
use ottla_tls::{NodeTls, TlsError};
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::NodeArgs;
use crate::args::OutputArgs;
use crate::duration;
use crate::exit::{CommandError, CommandResult};
use crate::output;

#[derive(Debug, Args)]
pub(super) struct HealthArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten)]
    output: OutputArgs,
    /// How long the node may take to answer, such as 500ms or 5s; a bare number means seconds
    #[arg(long, default_value = "3s", value_name = "DURATION", value_parser = duration::parse)]
    timeout: Duration,
}

/// The health of one node.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct NodeHealth {
    healthy: bool,
    node_id: i32,
    /// Why it is not healthy.
    findings: Vec<String>,
}

pub(super) async fn run(args: HealthArgs) -> CommandResult {
    let config = args.node.load()?;
    let health = ask(&config, args.timeout).await;
    output::print(args.output.output, &health, NodeHealth::to_string)?;
    match health.healthy {
        true => Ok(()),
        false => Err(CommandError::condition_told("the node is unhealthy")),
    }
}

async fn ask(config: &NodeConfig, patience: Duration) -> NodeHealth {
    let id = config.id.0;
    let is_dynamic = config
        .kafka
        .iter()
        .any(|it| !it.bootstrap.servers.is_empty());
    if config
        .links()
        .is_some_and(|it| it.is_secured() || is_dynamic)
    {
        let address = local_address(config.listen.internal);
        let finding = match timeout(patience, why_not_ready(address)).await {
            Ok(Ok(finding)) => finding,
            _ => Some(format!("nothing answers at {address}")),
        };
        return NodeHealth {
            healthy: finding.is_none(),
            node_id: id,
            findings: Vec::from_iter(finding),
        };
    }
    let broker = async {
        if !config.roles.broker {
            return Ok(());
        }
        if config.listeners[0].security.is_some() {
            // The client port may want a login that this node does not have.
            return within(patience, OwnPort::of_nodes(config)?, check_registration).await;
        }
        let port = OwnPort::of_clients(config)?;
        within(patience, port, |channel| broker(channel, id)).await
    };
    let controller = async {
        match config.roles.controller {
            true => within(patience, OwnPort::of_nodes(config)?, controller).await,
            false => Ok(()),
        }
    };
    let (broker, controller) = tokio::join!(broker, controller);
    let finding = |role, outcome: Result<(), String>| {
        let reason = outcome.err()?;
        Some(format!("{role}: {reason}"))
    };
    let findings = [finding("broker", broker), finding("controller", controller)];
    let findings: Vec<_> = findings.into_iter().flatten().collect();
    NodeHealth {
        healthy: findings.is_empty(),
        node_id: id,
        findings,
    }
}

/// Asks `/readyz`, which needs no credentials, and knows of a controller that waits to be added.
async fn why_not_ready(address: SocketAddr) -> io::Result<Option<String>> {
    let (mut stream, mut response) = (
        tokio::net::TcpStream::connect(address).await?,
        String::new(),
    );
    stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").await?;
    stream.take(64 * 1024).read_to_string(&mut response).await?;
    let (head, body) = response
        .split_once("\r\n\r\n")
        .ok_or(ErrorKind::InvalidData)?;
    Ok((head.split(' ').nth(1) != Some("200")).then(|| body.trim().to_owned()))
}

/// A port of the node, and how to connect to it.
struct OwnPort {
    node: NodeId,
    address: SocketAddr,
    dialer: Dialer,
}

impl OwnPort {
    fn of_clients(config: &NodeConfig) -> Result<OwnPort, String> {
        let security = config.security.as_ref();
        let encrypted = security.filter(|it| it.client_tls != ClientTlsMode::Refused);
        let tls = encrypted.map(|it| match &it.clients.certificate {
            Some(other) if it.clients != it.nodes => {
                NodeTls::load_for_clients(it.nodes.clone(), other)
            }
            _ => NodeTls::load(it.nodes.clone()),
        });
        OwnPort::new(config, config.listen.client, tls)
    }

    fn of_nodes(config: &NodeConfig) -> Result<OwnPort, String> {
        let security = config.security.as_ref();
        let tls = security.map(|it| NodeTls::load(it.nodes.clone()));
        OwnPort::new(config, config.listen.internal, tls)
    }

    fn new(
        config: &NodeConfig,
        listen: SocketAddr,
        tls: Option<Result<NodeTls, TlsError>>,
    ) -> Result<OwnPort, String> {
        let tls = tls.transpose().map_err(|error| error.to_string())?;
        let dialer = tls.map(|tls| Dialer::encrypted(Arc::new(tls), true, Arc::default()));
        Ok(OwnPort {
            node: config.id,
            address: local_address(listen),
            dialer: dialer.unwrap_or_default(),
        })
    }

    async fn connect(&self, patience: Duration) -> Result<Channel, String> {
        let address = self.address;
        let place = (&*address.ip().to_string(), address.port());
        let stream = self.dialer.dial(self.node, place, patience).await;
        let stream = stream.map_err(|error| match error.kind() {
            ErrorKind::ConnectionRefused => format!("nothing answers at {address}"),
            _ => format!("cannot connect to {address}: {error}"),
        })?;
        let mut stream = Some(TokioIo::new(stream));
        let connector = tower::service_fn(move |_: Uri| {
            let stream = stream.take();
            async move { stream.ok_or_else(|| io::Error::from(ErrorKind::NotConnected)) }
        });
        let endpoint = Endpoint::from_shared(format!("http://{address}"));
        let endpoint = endpoint.map_err(|error| error.to_string())?;
        let channel = endpoint.connect_with_connector(connector).await;
        channel.map_err(|error| format!("cannot connect to {address}: {error}"))
    }
}

/// Connects to one of the node's ports and sends a request there.
async fn within<F>(
    patience: Duration,
    port: OwnPort,
    question: impl FnOnce(Channel) -> F,
) -> Result<(), String>
where
    F: Future<Output = Result<(), String>>,
{
    let asked = async { question(port.connect(patience).await?).await };
    let late = |_| {
        format!(
            "no answer from {} within {}",
            port.address,
            duration::show(patience)
        )
    };
    timeout(patience, asked).await.map_err(late)?
}

async fn broker(channel: Channel, id: i32) -> Result<(), String> {
    let request = DescribeClusterRequest {
        without_topics: true,
        ..DescribeClusterRequest::default()
    };
    let answer = ClusterServiceClient::new(channel.clone())
        .describe_cluster(request)
        .await;
    let answer = answer.map_err(|status| reason(&status))?;
    serves(&answer.into_inner().cluster.unwrap_or_default(), id)?;
    check_registration(channel).await
}

async fn check_registration(channel: Channel) -> Result<(), String> {
    let health = HealthClient::new(channel)
        .check(HealthCheckRequest::default())
        .await;
    is_registered(&health.map_err(|status| reason(&status))?.into_inner())
}

/// Whether the registration in the broker's view of the cluster is that of this process.
fn is_registered(health: &HealthCheckResponse) -> Result<(), String> {
    match health.status() {
        ServingStatus::Serving => Ok(()),
        _ => Err(
            "it stops, or the controllers do not accept its registration: another node may use \
             its id; the node's log has the reason"
                .to_owned(),
        ),
    }
}

/// Whether a broker serves, by its own view of the cluster.
fn serves(view: &ClusterView, id: i32) -> Result<(), String> {
    if view.answered_by != id {
        return Err(format!("broker {} answers in its place", view.answered_by));
    }
    match view.brokers.iter().find(|broker| broker.node_id == id) {
        None => Err("not registered with the controllers yet".to_owned()),
        Some(broker) if broker.fenced => {
            Err("fenced: it has not caught up yet, or has lost the controllers".to_owned())
        }
        Some(_) => Ok(()),
    }
}

async fn controller(channel: Channel) -> Result<(), String> {
    let answer = ControllerServiceClient::new(channel)
        .inspect_quorum(InspectQuorumRequest {})
        .await;
    let answer = answer.map_err(|status| reason(&status))?.into_inner();
    match answer.quorum.and_then(|quorum| quorum.leader_id) {
        Some(_) => Ok(()),
        None => Err("it knows of no active controller".to_owned()),
    }
}

fn reason(status: &Status) -> String {
    from_status(status).map_or_else(|| status.message().to_owned(), |error| error.message)
}

impl fmt::Display for NodeHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.healthy { "healthy" } else { "unhealthy" };
        writeln!(f, "{:<20}{state}", format!("node {}", self.node_id))?;
        for finding in &self.findings {
            writeln!(f, "{:<20}{finding}", "  because")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_proto::v1::BrokerView;

    use super::*;

    #[test]
    fn a_port_on_every_address_is_asked_on_loopback() {
        let at = |text: &str| local_address(text.parse().unwrap()).to_string();
        assert_eq!(at("0.0.0.0:9092"), "127.0.0.1:9092");
        assert_eq!(at("[::]:9092"), "[::1]:9092");
        assert_eq!(at("192.0.2.7:9092"), "192.0.2.7:9092");
    }

    #[test]
    fn a_broker_serves_once_it_is_registered_and_not_fenced() {
        let view = |answered_by, fenced: &[(i32, bool)]| ClusterView {
            answered_by,
            brokers: fenced
                .iter()
                .map(|(node_id, fenced)| BrokerView {
                    node_id: *node_id,
                    fenced: *fenced,
                    ..BrokerView::default()
                })
                .collect(),
            ..ClusterView::default()
        };
        // What the others do does not count.
        assert_eq!(serves(&view(4, &[(4, false), (5, true)]), 4), Ok(()));
        assert!(serves(&view(4, &[(4, true)]), 4).is_err());
        assert!(serves(&view(4, &[(5, false)]), 4).is_err());
        let other = serves(&view(5, &[(4, false)]), 4).unwrap_err();
        assert!(other.contains("broker 5 answers"), "{other}");
    }

    #[test]
    fn a_broker_whose_id_another_process_uses_is_unhealthy() {
        let health = |status: ServingStatus| HealthCheckResponse {
            status: status.into(),
        };
        assert_eq!(is_registered(&health(ServingStatus::Serving)), Ok(()));
        let other = is_registered(&health(ServingStatus::NotServing)).unwrap_err();
        assert!(other.contains("another node"), "{other}");
    }

    #[tokio::test]
    async fn a_node_that_does_not_run_is_unhealthy() {
        let free = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (client, internal) = (free(), free());
        let (client, internal) = [client, internal].map(|it| it.local_addr().unwrap()).into();
        let text = format!(
            "controllers = [{{ id = 1, address = \"{internal}\" }}]\n\
             [node]\nid = 1\ndata_dir = \"d\"\n\
             [listen]\nclient = \"{client}\"\ninternal = \"{internal}\"\n"
        );
        let config = NodeConfig::parse("f".as_ref(), &text, Default::default()).unwrap();
        let health = ask(&config, Duration::from_secs(10)).await;
        assert!(!health.healthy);
        let said = health.to_string();
        for role in ["broker", "controller"] {
            let part = format!("{role}: nothing answers at 127.0.0.1:");
            assert!(said.contains(&part), "{said}");
        }
    }
}
