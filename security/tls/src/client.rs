//! The client's side: which servers it trusts, and its own certificate if it has one.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::ClientConfig;

use crate::files::{Contents, Files, TlsError, provider};
use crate::leaf::presented;
use crate::loaded::Loaded;
use crate::verifier::{HostNames, ServerVerifier};

/// The TLS of a client. New connections use the latest certificates.
pub struct ClientTls(Loaded<ClientConfig>);

impl ClientTls {
    /// Trusts the authorities in `files`, which must name some.
    pub fn load(files: Files) -> Result<ClientTls, TlsError> {
        ClientTls::load_trusting(files, None, HostNames::default())
    }

    /// Trusts the CAs in `extra_ca`, too.
    pub fn load_trusting(
        files: Files,
        extra_ca: Option<PathBuf>,
        names: HostNames,
    ) -> Result<ClientTls, TlsError> {
        Loaded::load_trusting(files, extra_ca, move |files, contents| {
            config(files, contents, names)
        })
        .map(ClientTls)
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

/// The settings for a connection in Kafka's protocol, from the files as they are now.
pub fn kafka_client(files: &Files, names: HostNames) -> Result<ClientConfig, TlsError> {
    let contents = files.contents(None)?;
    let mut config = config(files, &contents, names)?;
    config.alpn_protocols.clear();

    Ok(config)
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

fn config(files: &Files, contents: &Contents, names: HostNames) -> Result<ClientConfig, TlsError> {
    let authorities = files.needed_authorities(contents)?;
    let builder = ClientConfig::builder_with_provider(provider());
    let builder = builder
        .with_safe_default_protocol_versions()
        .map_err(|error| files.bad_pair(error))?;
    let verifier = ServerVerifier {
        names,
        node: None,
        other: None,
        authorities: Arc::new(authorities),
    };
    let builder = builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match files.own(contents)? {
        Some(own) => builder
            .with_client_cert_resolver(presented(&own).map_err(|error| files.bad_pair(error))?),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}
