//! Connections to the internal ports of other nodes, encrypted if the cluster is.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::NodeId;
use ottla_tls::{Identity, NodeRef, NodeTls, RevocationList};

use tokio::time::timeout;

use crate::env::{self, Socket};
use crate::link::{Link, LinkClient};
use crate::transport::Transport;

/// The name that a node asks for. Nodes are known by their ids instead.
const SERVER_NAME: &str = "ottla.internal";

/// How a node connects to others.
#[derive(Debug, Clone, Default)]
pub struct Dialer(Option<Secured>);

/// In place of the id of a node that is known only by its address.
pub const ANY_NODE: NodeId = NodeId(-1);

#[derive(Debug, Clone)]
enum Secured {
    Certificates(Encrypted),
    Links(Arc<dyn LinkClient>, Link),
}

#[derive(Debug, Clone)]
struct Encrypted {
    tls: Arc<NodeTls>,
    is_required: bool,
    revoked: Arc<RevocationList>,
}

impl Dialer {
    /// Encrypts connections. Unless that is required, it connects without encryption to a node that
    /// cannot encrypt.
    pub fn encrypted(tls: Arc<NodeTls>, is_required: bool, revoked: Arc<RevocationList>) -> Dialer {
        Dialer(Some(Secured::Certificates(Encrypted {
            tls,
            is_required,
            revoked,
        })))
    }

    /// Connects as Kafka's listener between brokers says.
    pub fn of_links(client: Arc<dyn LinkClient>) -> Dialer {
        Dialer(Some(Secured::Links(client, Link::Broker)))
    }

    /// The dialer for calls of controllers, and calls to them.
    #[must_use]
    pub fn for_controllers(&self) -> Dialer {
        let mut dialer = self.clone();
        if let Some(Secured::Links(_, link)) = &mut dialer.0 {
            *link = Link::Controller;
        }
        dialer
    }

    /// Whether connections follow Kafka's listeners, whose login takes several round trips.
    pub fn follows_listeners(&self) -> bool {
        matches!(self.0, Some(Secured::Links(..)))
    }

    /// Connects to a node's internal port. Each attempt may take `patience`.
    pub async fn dial(
        &self,
        node: NodeId,
        address: (&str, u16),
        patience: Duration,
    ) -> io::Result<Transport> {
        let Encrypted {
            tls,
            is_required,
            revoked,
        } = match &self.0 {
            None => return connect(address, patience).await.map(Transport::Plain),
            Some(Secured::Links(client, link)) => {
                return client.connect(*link, node, address, patience).await;
            }
            Some(Secured::Certificates(encrypted)) => encrypted,
        };
        let stream = connect(address, patience).await?;
        match timeout(patience, encrypt(stream, tls, node, revoked)).await? {
            Err(error) if !is_required => {
                tracing::debug!(%node, %error, "connects to a node without encryption");
                connect(address, patience).await.map(Transport::Plain)
            }
            encrypted => encrypted,
        }
    }
}

async fn connect((host, port): (&str, u16), patience: Duration) -> io::Result<Box<dyn Socket>> {
    timeout(patience, env::connect(host, port)).await?
}

async fn encrypt(
    stream: Box<dyn Socket>,
    tls: &NodeTls,
    node: NodeId,
    revoked: &Arc<RevocationList>,
) -> io::Result<Transport> {
    let config = tls.config(NodeRef(node.0)).map_err(io::Error::other)?;

    let identity = Identity {
        node: Some(NodeRef(node.0)),
        user: None,
    };
    Transport::connect(stream, Arc::new(config), SERVER_NAME, identity, revoked).await
}
