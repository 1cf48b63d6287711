//! The client's side: which servers it trusts, and its own certificate if it has one.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::ClientConfig;

use crate::files::{Contents, Files, TlsError, provider};
use crate::loaded::Loaded;
use crate::node::WithoutHostName;

/// The TLS of a client. New connections use the latest certificates.
pub struct ClientTls(Loaded<ClientConfig>);

impl ClientTls {
    /// Trusts the authorities in `files`, which must name some.
    pub fn load(files: Files) -> Result<ClientTls, TlsError> {
        ClientTls::load_trusting(files, None)
    }

    /// Trusts the CAs in `extra_ca`, too.
    pub fn load_trusting(files: Files, extra_ca: Option<PathBuf>) -> Result<ClientTls, TlsError> {
        Loaded::load_trusting(files, extra_ca, config).map(ClientTls)
    }

    /// The settings for a new connection.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.0.latest()
    }

    /// Uses the files as they are now. Returns whether they changed. On an error, the certificates
    /// before stay in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        self.0.reload()
    }
}

/// The settings for a connection in Kafka's protocol, from the files as they are now. Without
/// `checks_names`, any certificate of a trusted CA is accepted, as with an empty
/// `ssl.endpoint.identification.algorithm`.
pub fn kafka_client(files: &Files, checks_names: bool) -> Result<ClientConfig, TlsError> {
    let contents = files.contents(None)?;
    let mut config = config(files, &contents)?;
    config.alpn_protocols.clear();
    if !checks_names {
        let verifier = WithoutHostName {
            node: None,
            other: None,
            authorities: Arc::new(files.needed_authorities(&contents)?),
            provider: provider(),
        };
        (config.dangerous()).set_certificate_verifier(Arc::new(verifier));
    }
    Ok(config)
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

fn config(files: &Files, contents: &Contents) -> Result<ClientConfig, TlsError> {
    let authorities = files.needed_authorities(contents)?;
    let builder = ClientConfig::builder_with_provider(provider());
    let builder = builder
        .with_safe_default_protocol_versions()
        .map_err(|error| files.bad_pair(error))?;
    let builder = builder.with_root_certificates(authorities);
    let mut config = match files.own(contents)? {
        Some((chain, key)) => builder
            .with_client_auth_cert(chain, key)
            .map_err(|error| files.bad_pair(error))?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}
