//! The listeners for clients: as the file has them, and checked.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use ottla_access::{Credential, Mechanism};
use ottla_auth::SaslMechanism;
use ottla_tls::{ClientCertificates, Files, PrincipalMapping};
use serde::{Deserialize, Serialize};

use super::endpoint::Endpoint;

/// `[[listeners]]`: a further port for clients, which are told the addresses of the listeners with
/// the same name.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListenerEntry {
    pub name: String,
    /// `IP:port`.
    pub listen: String,
    /// `host:port`.
    pub advertise: Option<String>,
    /// Whether it takes the place of `listen.client` and `advertise.client`.
    #[serde(default)]
    pub client_port: bool,
    /// Without one, `[security]` says how clients connect.
    pub protocol: Option<Protocol>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// The CAs of client certificates.
    pub ca: Option<PathBuf>,
    pub client_auth: Option<ClientAuth>,
    pub principal_mapping_rules: Option<String>,
    pub sasl_mechanisms: Option<Vec<String>>,
}

/// Kafka's `security.protocol`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Protocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl Protocol {
    pub const ALL: [Protocol; 4] = [
        Self::Plaintext,
        Self::Ssl,
        Self::SaslPlaintext,
        Self::SaslSsl,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Protocol::Plaintext => "PLAINTEXT",
            Protocol::Ssl => "SSL",
            Protocol::SaslPlaintext => "SASL_PLAINTEXT",
            Protocol::SaslSsl => "SASL_SSL",
        }
    }

    pub fn has_tls(self) -> bool {
        matches!(self, Protocol::Ssl | Protocol::SaslSsl)
    }

    pub fn has_sasl(self) -> bool {
        matches!(self, Protocol::SaslPlaintext | Protocol::SaslSsl)
    }
}

/// Kafka's `ssl.client.auth`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientAuth {
    #[default]
    None,
    Requested,
    Required,
}

/// A checked listener.
#[derive(Debug, Clone, PartialEq)]
pub struct Listener {
    /// In upper case.
    pub name: String,
    pub listen: SocketAddr,
    pub advertise: Endpoint,
    /// `None`: as `[security]` says.
    pub security: Option<ListenerSecurity>,
}

/// How the clients of a listener with a protocol of its own connect.
#[derive(Debug, Clone, PartialEq)]
pub struct ListenerSecurity {
    pub protocol: Protocol,
    /// If the protocol has TLS.
    pub tls: Option<Files>,
    pub client_auth: ClientAuth,
    pub principal_mapping: Option<PrincipalMapping>,
    /// Empty without SASL.
    pub mechanisms: Vec<SaslMechanism>,
    /// Users from Kafka's JAAS configuration.
    pub users: BTreeMap<String, Vec<(Mechanism, Credential)>>,
    /// `connections.max.reauth.ms`.
    pub reauthentication_ms: Option<i64>,
}

impl From<ClientAuth> for ClientCertificates {
    fn from(it: ClientAuth) -> ClientCertificates {
        match it {
            ClientAuth::None => ClientCertificates::Ignored,
            ClientAuth::Requested => ClientCertificates::Accepted,
            ClientAuth::Required => ClientCertificates::Required,
        }
    }
}
