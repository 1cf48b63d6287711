//! The server's side: its certificate, and which clients must have one.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;

use crate::files::{Contents, Files, TlsError, provider};
use crate::identity::Identity;
use crate::loaded::Loaded;
use crate::mapping::PrincipalMapping;
use crate::revocation::{RevocationList, RevocationVerifier};

/// For ALPN, the preferred one first. Kafka's clients offer none.
const PROTOCOLS: [&[u8]; 2] = [b"http/1.1", b"h2"];

/// Whether clients need certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientCertificates {
    Ignored,
    /// One that is given must be valid.
    Accepted,
    Required,
}

/// How a port treats its clients.
#[derive(Debug, Clone, Default)]
pub struct ServerOptions {
    pub principal_mapping: Option<PrincipalMapping>,
    /// Whether a client that offers both versions of HTTP gets HTTP/2, which gRPC needs.
    pub prefers_http2: bool,
    /// Whether a certificate stands for no user, because clients log in by SASL.
    pub ignores_subjects: bool,
    /// Whether a certificate stands for no node, because the CA is not the cluster's.
    pub ignores_nodes: bool,
    pub revoked: Arc<RevocationList>,
}

/// The TLS of a port. New connections use the latest certificates.
pub struct ServerTls {
    config: Loaded<ServerConfig>,
    options: ServerOptions,
}

impl ServerTls {
    pub fn load(files: Files, clients: ClientCertificates) -> Result<ServerTls, TlsError> {
        ServerTls::load_with(files, clients, ServerOptions::default())
    }

    pub fn load_with(
        files: Files,
        clients: ClientCertificates,
        options: ServerOptions,
    ) -> Result<ServerTls, TlsError> {
        let revoked = Arc::clone(&options.revoked);
        let make = move |files: &Files, contents: &Contents| {
            let mut config = config(files, clients, contents, &revoked)?;
            if options.prefers_http2 {
                config.alpn_protocols.reverse();
            }
            Ok(config)
        };
        Loaded::load(files, make).map(|config| ServerTls { config, options })
    }

    /// Who the verified certificate of a client stands for.
    pub fn identify(&self, certificate: &CertificateDer<'_>) -> Identity {
        let mut identity = Identity::mapped(certificate, self.options.principal_mapping.as_ref());
        identity.user.take_if(|_| self.options.ignores_subjects);
        identity.node.take_if(|_| self.options.ignores_nodes);
        identity
    }

    pub fn revoked(&self) -> &Arc<RevocationList> {
        &self.options.revoked
    }

    /// Whether certificates stand for users.
    pub fn identifies_users(&self) -> bool {
        !self.options.ignores_subjects
    }

    /// The settings for a new connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.config.latest()
    }

    /// When the certificate in use and its CA expire, in seconds since 1970, by their files.
    pub fn expiries(&self) -> Vec<(PathBuf, i64)> {
        self.config.expiries()
    }

    /// Uses the files as they are now. Returns whether they changed. On an error, the certificates
    /// before stay in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        self.config.reload()
    }
}

fn config(
    files: &Files,
    clients: ClientCertificates,
    contents: &Contents,
    revoked: &Arc<RevocationList>,
) -> Result<ServerConfig, TlsError> {
    let own = files.own(contents)?.ok_or(TlsError::Half)?;
    let builder = ServerConfig::builder_with_provider(provider());
    let builder = builder
        .with_safe_default_protocol_versions()
        .map_err(|error| files.bad_pair(error))?;
    let authorities = match clients {
        ClientCertificates::Ignored => None,
        _ => files.authorities(contents)?,
    };
    let builder = match (authorities, &files.authorities) {
        (Some(authorities), Some(file)) => {
            let trusted = Arc::new(authorities);
            let verifier =
                WebPkiClientVerifier::builder_with_provider(Arc::clone(&trusted), provider());
            let verifier = match clients {
                ClientCertificates::Required => verifier,
                _ => verifier.allow_unauthenticated(),
            };
            let inner = verifier
                .build()
                .map_err(|it| files.bad_authorities(file, it))?;
            let list = Arc::clone(revoked);
            builder.with_client_cert_verifier(Arc::new(RevocationVerifier {
                inner,
                trusted,
                list,
            }))
        }
        _ => builder.with_no_client_auth(),
    };
    let own = crate::leaf::presented(&own).map_err(|error| files.bad_pair(error))?;
    let mut config = builder.with_cert_resolver(own);
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).into();
    Ok(config)
}
