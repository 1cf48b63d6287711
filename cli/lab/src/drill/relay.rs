//! Relays through which the nodes of a drill's own cluster reach each other, so that one of them
//! can be cut off. While it is, its connections stay open and carry nothing. What was under way
//! arrives afterwards, as in a network that loses packets for a while and whose ends send them
//! again.
//!
//! All relays and [`Relays::cut`] run on one thread: a connection is either known when a node is
//! cut off, or accepted later.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use ottla_node::config::Endpoint;
use ottla_platform::platform;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

/// How much a connection holds in each direction, in bytes.
const BUFFER_BYTES: usize = 64 << 10;
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// A relay for each node. They end when this is dropped.
pub struct Relays {
    listeners: BTreeMap<i32, TcpListener>,
    cut: watch::Sender<Option<Cut>>,
    tasks: JoinSet<()>,
}

/// The node that is cut off.
#[derive(Debug, Clone)]
struct Cut {
    node: i32,
    process: u32,
    /// The ports from which its process has connected to others.
    ports: BTreeSet<u16>,
}

/// A connection: the port that it comes from, and the node that it leads to.
#[derive(Debug, Clone, Copy)]
struct Link {
    from_port: u16,
    to: i32,
}

impl Cut {
    fn stops(&self, link: Link) -> bool {
        self.node == link.to || self.ports.contains(&link.from_port)
    }
}

impl Relays {
    /// Opens the relays of these nodes. They forward nothing before [`Relays::lead_to`].
    pub async fn open(nodes: impl IntoIterator<Item = i32>) -> io::Result<Relays> {
        let mut listeners = BTreeMap::new();
        for node in nodes {
            listeners.insert(node, TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?);
        }
        Ok(Relays {
            listeners,
            cut: watch::channel(None).0,
            tasks: JoinSet::new(),
        })
    }

    /// The address of each node's relay.
    pub fn addresses(&self) -> io::Result<BTreeMap<i32, Endpoint>> {
        let address = |(node, listener): (&i32, &TcpListener)| {
            Ok((*node, Endpoint::from(listener.local_addr()?)))
        };
        self.listeners.iter().map(address).collect()
    }

    /// Starts to forward to a node, which listens on this port.
    pub fn lead_to(&mut self, node: i32, port: u16) {
        if let Some(listener) = self.listeners.remove(&node) {
            let relay = relay(listener, node, port, self.cut.clone());
            self.tasks.spawn(relay);
        }
    }

    /// Cuts a node off from the others: both the connections to it and those of its process.
    pub fn cut(&self, node: i32, process: u32) -> anyhow::Result<()> {
        let ports = platform()
            .tcp_ports(process)
            .context("cannot find the connections of the node")?;
        self.cut.send_replace(Some(Cut {
            node,
            process,
            ports,
        }));
        Ok(())
    }

    /// Connects the node again.
    pub fn mend(&self) {
        self.cut.send_replace(None);
    }
}

async fn relay(listener: TcpListener, to: i32, port: u16, cut: watch::Sender<Option<Cut>>) {
    let mut links = JoinSet::new();
    let lookups = Arc::new(Mutex::new(Instant::now()));
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = links.join_next() => continue,
        };
        let Ok((near, from)) = accepted else {
            // The process has no file left for a connection, until others close.
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let link = Link {
            from_port: from.port(),
            to,
        };
        let (cut, lookups) = (cut.clone(), Arc::clone(&lookups));
        links.spawn(async move {
            update_ports(&cut, link, &lookups).await;
            // A connection that breaks ends on both sides.
            let _ = forward(near, link, port, cut.subscribe()).await;
        });
    }
}

/// The node that is cut off may have opened a new connection. Without `/proc`, finding its ports
/// runs a program, which must not stall the other connections. `last_lookup` is when the last
/// lookup began; one lookup serves all connections that were accepted before.
async fn update_ports(cut: &watch::Sender<Option<Cut>>, link: Link, last_lookup: &Mutex<Instant>) {
    let accepted = Instant::now();
    let mut last_lookup = last_lookup.lock().await;
    let process = cut
        .borrow()
        .as_ref()
        .filter(|it| !it.stops(link))
        .map(|it| it.process);
    let Some(process) = process.filter(|_| *last_lookup <= accepted) else {
        return;
    };
    *last_lookup = Instant::now();
    let ports = spawn_blocking(move || platform().tcp_ports(process).unwrap_or_default()).await;
    cut.send_if_modified(|cut| {
        if let Some(cut) = cut.as_mut().filter(|it| it.process == process) {
            cut.ports.extend(ports.unwrap_or_default());
        }
        false
    });
}

async fn forward(
    near: TcpStream,
    link: Link,
    port: u16,
    mut cut: watch::Receiver<Option<Cut>>,
) -> io::Result<()> {
    connected(&mut cut, link).await;
    let far = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
    let there = copy(near_in, far_out, link, cut.clone());
    let back = copy(far_in, near_out, link, cut);
    tokio::try_join!(there, back).map(drop)
}

async fn copy(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: Link,
    mut cut: watch::Receiver<Option<Cut>>,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let read = from.read(&mut buffer).await;
        // The end of a connection does not get through either.
        connected(&mut cut, link).await;
        match read? {
            0 => return to.shutdown().await,
            read => to.write_all(&buffer[..read]).await?,
        }
    }
}

/// Waits until neither end of a connection is cut off.
async fn connected(cut: &mut watch::Receiver<Option<Cut>>, link: Link) {
    let is_open = |cut: &Option<Cut>| cut.as_ref().is_none_or(|cut| !cut.stops(link));
    // An error means that the relays end.
    let _ = cut.wait_for(is_open).await;
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_node_that_is_cut_off_neither_hears_nor_is_heard_until_it_is_mended() {
        let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let mut relays = Relays::open([1, 2]).await.unwrap();
        let port = |node| relays.addresses().unwrap()[&node].port();
        let (first, second) = (port(1), port(2));
        for node in [1, 2] {
            relays.lead_to(node, server.local_addr().unwrap().port());
        }
        let connect = |port| TcpStream::connect((Ipv4Addr::LOCALHOST, port));
        let mut to_first = connect(first).await.unwrap();
        to_first.write_all(b"a").await.unwrap();
        let (mut at_first, _) = server.accept().await.unwrap();
        assert_eq!(at_first.read_u8().await.unwrap(), b'a');

        // This process stands for another node, so that only what leads to node 1 is cut.
        let mut child = std::process::Command::new("sleep").arg("60").spawn();
        let other = child.as_ref().unwrap().id();
        relays.cut(1, other).unwrap();
        to_first.write_all(b"b").await.unwrap();
        let mut to_second = connect(second).await.unwrap();
        to_second.write_all(b"c").await.unwrap();
        let (mut at_second, _) = server.accept().await.unwrap();
        assert_eq!(at_second.read_u8().await.unwrap(), b'c');
        let silent = timeout(Duration::from_millis(50), at_first.read_u8()).await;
        assert!(silent.is_err(), "{silent:?}");
        relays.mend();
        assert_eq!(at_first.read_u8().await.unwrap(), b'b');

        // As the process of node 1, it reaches nobody, with a new connection neither.
        relays.cut(1, std::process::id()).unwrap();
        to_second.write_all(b"d").await.unwrap();
        let _new = connect(second).await.unwrap();
        let silent = timeout(Duration::from_millis(50), at_second.read_u8()).await;
        assert!(silent.is_err(), "{silent:?}");
        assert!(
            timeout(Duration::from_millis(50), server.accept())
                .await
                .is_err()
        );
        relays.mend();
        assert_eq!(at_second.read_u8().await.unwrap(), b'd');
        assert!(server.accept().await.is_ok());
        let child = child.as_mut().unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
