//! Which clients have to authenticate, and how they may.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ottla_access::{Credential, Mechanism};
use ottla_auth::{SaslMechanism, TokenRules};

/// How the clients of a listener authenticate.
#[derive(Debug, Clone, Default)]
pub struct LoginPolicy {
    /// Whether a client that has not authenticated is refused.
    pub is_required: bool,
    /// The largest Kafka request before a login, where one is required.
    pub request_bytes_max: usize,
    /// Whether credentials in gRPC and HTTP count. Otherwise they may come from a proxy.
    pub checks_credentials: bool,
    /// Whether passwords may come without TLS: behind a proxy, or with `SASL_PLAINTEXT`.
    pub is_behind_tls: bool,
    /// Whether the console's calls come with the certificate of a node.
    pub identifies_nodes: bool,
    /// The enabled SASL mechanisms; `None` for all.
    pub mechanisms: Option<Vec<SaslMechanism>>,
    /// Users from the broker's configuration. They go before those in the metadata.
    pub users: Arc<BTreeMap<String, Vec<(Mechanism, Credential)>>>,
    /// `connections.max.reauth.ms`: after this time, a Kafka client must authenticate again.
    pub reauthentication_ms: Option<i64>,
    /// Which tokens are accepted; `None` for none.
    pub tokens: Option<Arc<ArcSwap<TokenRules>>>,
    /// Notified when a token is signed with an unknown key: the issuer may have new ones.
    pub unknown_key: Arc<tokio::sync::Notify>,
}

impl LoginPolicy {
    /// Whether nobody on the way can read what a client sends.
    pub fn is_private(&self, is_encrypted: bool) -> bool {
        is_encrypted || self.is_behind_tls
    }

    /// The mechanisms that a client may use. A password is sent only over an encrypted connection.
    pub fn mechanisms(&self, is_encrypted: bool) -> Vec<SaslMechanism> {
        let is_offered = |mechanism: &SaslMechanism| match mechanism {
            SaslMechanism::Plain => self.is_private(is_encrypted),
            SaslMechanism::Scram(_) => true,
            SaslMechanism::OauthBearer => self.tokens.is_some() && self.is_private(is_encrypted),
        };
        let all = SaslMechanism::ALL.into_iter();
        all.filter(|it| self.is_enabled(*it))
            .filter(is_offered)
            .collect()
    }

    pub fn is_enabled(&self, mechanism: SaslMechanism) -> bool {
        self.mechanisms
            .as_ref()
            .is_none_or(|it| it.contains(&mechanism))
    }
}
