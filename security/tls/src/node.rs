//! Connections from node to node. Each side knows the other by the node id in its certificate, so
//! that addresses may change and need not be in certificates.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, Error, RootCertStore};

use crate::files::{Contents, Files, Own, TlsError, certificates_in, provider};
use crate::identity::{Identity, NodeRef};
use crate::leaf::presented;
use crate::loaded::Loaded;
use crate::verifier::{HostNames, ServerVerifier};

/// The TLS with which a node connects to others. New connections use the latest certificates.
pub struct NodeTls(Loaded<Parts>);

struct Parts {
    own: Own,
    /// Accepted from any node, besides its own.
    other: Option<CertificateDer<'static>>,
    authorities: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl NodeTls {
    /// Needs a certificate, its key, and authorities.
    pub fn load(files: Files) -> Result<NodeTls, TlsError> {
        Loaded::load(files, parts).map(NodeTls)
    }

    /// Accepts from nodes the certificate in the file `other`, too. At its port for clients, a node
    /// may have one that does not name it.
    pub fn load_for_clients(files: Files, other: &Path) -> Result<NodeTls, TlsError> {
        let other = certificates_in(other)?.into_iter().next();
        let make = move |files: &Files, contents: &Contents| {
            Ok(Parts {
                other: other.clone(),
                ..parts(files, contents)?
            })
        };
        Loaded::load(files, make).map(NodeTls)
    }

    /// The node that the own certificate stands for.
    pub fn own(&self) -> Option<NodeRef> {
        let parts = self.0.latest();
        parts.own.0.first().and_then(|it| Identity::of(it).node)
    }

    /// The settings for a connection to this node, and to no other. A negative id stands for any
    /// node.
    pub fn config(&self, node: NodeRef) -> Result<ClientConfig, Error> {
        let parts = self.0.latest();

        let verifier = ServerVerifier {
            names: HostNames::Ignored,
            node: Some(node),
            other: parts.other.clone(),
            authorities: Arc::clone(&parts.authorities),
        };
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&parts.provider))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(presented(&parts.own)?);
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }

    /// Uses the files as they are now. Returns whether they changed. On an error, the certificates
    /// before stay in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        self.0.reload()
    }
}

impl fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NodeTls").field(&self.own()).finish()
    }
}

fn parts(files: &Files, contents: &Contents) -> Result<Parts, TlsError> {
    let parts = Parts {
        own: files.own(contents)?.ok_or(TlsError::Half)?,
        other: None,
        authorities: Arc::new(files.needed_authorities(contents)?),
        provider: provider(),
    };
    Ok(parts)
}
