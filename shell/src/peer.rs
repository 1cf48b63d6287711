//! The node at the other end of an internal call. It may speak only for itself.

use ottla_model::NodeId;
use ottla_tls::NodeRef;
use tonic::{Request, Status};

use crate::connection::Connection;

/// Whoever makes an internal call, as its certificate says.
#[derive(Debug, Clone)]
pub struct Peer(Option<Connection>);

impl Peer {
    pub fn of<T>(request: &Request<T>) -> Peer {
        Peer(request.extensions().get::<Connection>().cloned())
    }

    pub fn at(connection: &Connection) -> Peer {
        Peer(Some(connection.clone()))
    }

    /// Refuses a node that claims to be another. Without certificates that name nodes, claims are
    /// believed.
    pub fn check(&self, claimed: NodeId) -> Result<(), Status> {
        let identity = self
            .0
            .as_ref()
            .filter(|it| it.link().is_none())
            .and_then(Connection::identity);
        match identity {
            Some(identity) if identity.node != Some(NodeRef(claimed.0)) => {
                let is = match identity.node {
                    Some(NodeRef(node)) => format!("of node {node}"),
                    None => "of no node".to_owned(),
                };
                let message = format!("the certificate is {is}, not of node {claimed}");
                tracing::warn!(target: "ottla::audit", %message, "refused an internal call");
                Err(Status::permission_denied(message))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_tls::Identity;

    use super::*;

    #[test]
    fn a_node_speaks_only_for_itself() {
        let mut request = Request::new(());
        assert!(Peer::of(&request).check(NodeId(2)).is_ok());
        for (node, speaks_for_two) in [(None, false), (Some(1), false), (Some(2), true)] {
            let identity = Identity {
                node: node.map(NodeRef),
                user: None,
            };
            let connection = Connection::encrypted(None, identity);
            request.extensions_mut().insert(connection);
            assert_eq!(Peer::of(&request).check(NodeId(2)).is_ok(), speaks_for_two);
        }
    }
}
