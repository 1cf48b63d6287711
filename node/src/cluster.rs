//! A cluster inside a program, for its tests: real nodes on free loopback ports, with their disks
//! in memory.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use ottla_log::SimDisk;
use ottla_shell::env::{self, Acceptor, Detached, Env, Network, Socket, Tcp};
use parking_lot::Mutex;
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use crate::config::{NodeConfig, Overrides};
use crate::hooks::Hooks;
use crate::node::{Departure, Node, NodeError};

/// The first nodes are controllers as well as brokers.
const CONTROLLERS_MAX: usize = 3;
/// The size of the files of the journal and of the Raft log. They are allocated ahead.
const FILE_BYTES: u64 = 1 << 20;
const READY_TIMEOUT: Duration = Duration::from_secs(60);
const READY_POLL: Duration = Duration::from_millis(5);

/// A cluster inside this process. Its nodes have the ids 1, 2, 3 and so on. It writes no files,
/// keeps no history of the metadata, and ends when it is dropped.
///
/// ```
/// use ottla_client::{Client, ClientConfig};
/// use ottla_node::Cluster;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut cluster = Cluster::start(3).await?;
/// // Kafka's clients take the same addresses as `bootstrap.servers`.
/// let client = Client::connect(ClientConfig::new([cluster.bootstrap()])).await?;
/// cluster.cut_power(2).await?;
/// cluster.start_stopped().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Cluster {
    members: Vec<Member>,
    network: Arc<ReservedPorts>,
}

#[derive(Debug)]
struct Member {
    config: NodeConfig,
    disk: SimDisk,
    node: Option<Node>,
}

impl Cluster {
    /// Starts this many brokers, and returns when all of them serve.
    pub async fn start(nodes: usize) -> Result<Cluster, NodeError> {
        Cluster::start_with(nodes, "").await
    }

    /// Like [`Cluster::start`], with further sections for the configuration file of each node, such
    /// as `[cluster]` or `[broker]`.
    pub async fn start_with(nodes: usize, sections: &str) -> Result<Cluster, NodeError> {
        if nodes == 0 {
            return Err(NodeError("a cluster needs at least one node".to_owned()));
        }
        let network = Arc::new(ReservedPorts::default());
        let ports = (0..nodes).map(|_| Ok([network.reserve()?, network.reserve()?]));
        let ports: io::Result<Vec<_>> = ports.collect();
        let ports =
            ports.map_err(|error| NodeError(format!("cannot listen on loopback: {error}")))?;
        let member = |index| {
            let config = config(index, &ports, sections)?;
            Ok(Member {
                config,
                disk: SimDisk::new(),
                node: None,
            })
        };
        let members = (0..nodes).map(member).collect::<Result<_, _>>()?;
        let mut cluster = Cluster { members, network };
        cluster.start_stopped().await?;
        Ok(cluster)
    }

    /// The addresses for clients, separated by commas. They stay the same over restarts.
    pub fn bootstrap(&self) -> String {
        let addresses = self
            .members
            .iter()
            .map(|it| it.config.listen.client.to_string());
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Stops a node as SIGTERM does: its leaders move first. Does nothing if it is stopped.
    pub async fn stop(&mut self, id: i32) -> Result<(), NodeError> {
        if let Some(node) = self.member(id)?.node.take() {
            node.shutdown(Departure::FromTheCluster).await;
        }
        Ok(())
    }

    /// Stops a node as a power failure does: what it has not synced is lost or torn.
    pub async fn cut_power(&mut self, id: i32) -> Result<(), NodeError> {
        let member = self.member(id)?;
        // Threads of the node may still use the old disk, on which everything fails from now on.
        member.disk.lose_power_after(0);
        member.disk = member.disk.fork();
        member.disk.crash_keeping_some(env::random());
        if let Some(node) = member.node.take() {
            node.shutdown(Departure::WithTheCluster).await;
        }
        Ok(())
    }

    /// Starts the nodes that are stopped, and returns when all nodes serve.
    pub async fn start_stopped(&mut self) -> Result<(), NodeError> {
        for member in self.members.iter_mut().filter(|it| it.node.is_none()) {
            let env = Env {
                disk: Arc::new(member.disk.clone()),
                network: self.network.clone(),
                ..Env::system()
            };
            let config = member.config.clone();
            member.node = Some(Node::start_in(env, config, Hooks::default()).await?);
        }
        for (node, id) in self
            .members
            .iter()
            .filter_map(|it| it.node.as_ref())
            .zip(1..)
        {
            let ready = timeout(READY_TIMEOUT, async {
                while !node.is_ready() {
                    sleep(READY_POLL).await;
                }
            });
            let why = tokio::select! {
                ready = ready => ready.err().map(|_| format!("it is not ready after {READY_TIMEOUT:?}")),
                reason = node.wait_failed() => Some(reason),
            };
            if let Some(why) = why {
                return Err(NodeError(format!("node {id} did not start: {why}")));
            }
        }
        Ok(())
    }

    fn member(&mut self, id: i32) -> Result<&mut Member, NodeError> {
        let count = self.members.len();
        let member = self.members.iter_mut().find(|it| it.config.id.0 == id);
        member.ok_or_else(|| NodeError(format!("there is no node {id}; the ids are 1 to {count}")))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let nodes = self.members.drain(..).filter_map(|it| it.node);
        let stopping = join_all(nodes.map(|node| node.shutdown(Departure::WithTheCluster)));
        // On another thread, because this one may be that of a runtime.
        let stop = || {
            Builder::new_current_thread()
                .enable_all()
                .build()
                .map(|it| it.block_on(stopping))
        };
        let _ = std::thread::scope(|scope| scope.spawn(stop).join());
    }
}

/// `ports` has the client port and the internal port of each node.
fn config(
    index: usize,
    ports: &[[SocketAddr; 2]],
    sections: &str,
) -> Result<NodeConfig, NodeError> {
    let controllers = if ports.len() < CONTROLLERS_MAX {
        1
    } else {
        CONTROLLERS_MAX
    };
    let roles = if index < controllers {
        r#""controller", "broker""#
    } else {
        r#""broker""#
    };
    let (id, [client, internal]) = (index + 1, ports[index]);
    // First, so that errors name the caller's lines.
    let mut text = format!(
        "{sections}\n[node]\nid = {id}\nroles = [{roles}]\ndata_dir = \"/data\"\n\
         [listen]\nclient = \"{client}\"\ninternal = \"{internal}\"\n"
    );
    for ([_, address], id) in ports.iter().take(controllers).zip(1..) {
        let _ = write!(
            text,
            "[[controllers]]\nid = {id}\naddress = \"{address}\"\n"
        );
    }
    let config = NodeConfig::parse("sections".as_ref(), &text, Overrides::default());
    let mut config = config.map_err(|error| NodeError(error.to_string()))?;
    config.log.journal_file_bytes = FILE_BYTES;
    config.log.checkpoint_bytes = 4 * FILE_BYTES;
    config.controller.log_file_bytes = FILE_BYTES;
    Ok(config)
}

/// TCP with ports that are bound before the nodes start, so that nobody else takes them meanwhile.
#[derive(Debug, Default)]
struct ReservedPorts(Mutex<BTreeMap<SocketAddr, TcpListener>>);

impl ReservedPorts {
    fn reserve(&self) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        self.0.lock().insert(address, listener);
        Ok(address)
    }
}

impl Network for ReservedPorts {
    fn bind(&self, address: SocketAddr) -> io::Result<Detached<dyn Acceptor>> {
        let reserved = self.0.lock().remove(&address);
        reserved.map_or_else(|| Tcp.bind(address), Tcp::adopt)
    }

    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        Tcp.connect(host, port)
    }
}

#[cfg(test)]
mod tests;
