//! Connections from node to node. Each side knows the other by the node id in its certificate, so
//! that addresses may change and need not be in certificates.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use crate::files::{Contents, Files, Own, TlsError, certificates_in, provider};
use crate::identity::{Identity, NodeRef};
use crate::loaded::Loaded;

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

    /// The settings for a connection to this node, and to no other.
    pub fn config(&self, node: NodeRef) -> Result<ClientConfig, Error> {
        let parts = self.0.latest();
        let (chain, key) = &parts.own;
        let verifier = WithoutHostName {
            node: Some(node),
            other: parts.other.clone(),
            authorities: Arc::clone(&parts.authorities),
            provider: Arc::clone(&parts.provider),
        };
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&parts.provider))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_auth_cert(chain.clone(), key.clone_key())?;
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

/// Accepts the certificate of one node, whatever its address.
/// Verifies a certificate's chain, and the node that it names instead of a host name.
#[derive(Debug)]
pub(crate) struct WithoutHostName {
    /// `None` for any server.
    pub node: Option<NodeRef>,
    pub other: Option<CertificateDer<'static>>,
    pub authorities: Arc<RootCertStore>,
    pub provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for WithoutHostName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.other.as_ref() == Some(certificate) {
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.authorities,
            chain,
            now,
            algorithms,
        )?;
        match self.node.is_none() || Identity::of(certificate).node == self.node {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(CertificateError::NotValidForName.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = &self.provider.signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
