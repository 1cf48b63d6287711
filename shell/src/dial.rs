//! Connections to the internal ports of other nodes, encrypted if the cluster is.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::NodeId;
use ottla_tls::{Identity, NodeRef, NodeTls, RevocationList};
use rustls::pki_types::ServerName;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::env::{self, Socket};
use crate::transport::Transport;

/// The name that a node asks for. Nodes are known by their ids instead.
const SERVER_NAME: &str = "ottla.internal";

/// How a node connects to others.
#[derive(Debug, Clone, Default)]
pub struct Dialer(Option<Encrypted>);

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
        Dialer(Some(Encrypted {
            tls,
            is_required,
            revoked,
        }))
    }

    /// Connects to a node's internal port. Each attempt may take `patience`.
    pub async fn dial(
        &self,
        node: NodeId,
        address: (&str, u16),
        patience: Duration,
    ) -> io::Result<Transport> {
        let Some(Encrypted {
            tls,
            is_required,
            revoked,
        }) = &self.0
        else {
            return connect(address, patience).await.map(Transport::Plain);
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
    let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
    let connector = TlsConnector::from(Arc::new(config));
    let stream = connector.connect(name, stream).await?;
    let identity = Identity {
        node: Some(NodeRef(node.0)),
        user: None,
    };
    Transport::established(stream.into(), identity, revoked)
}
