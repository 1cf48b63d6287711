//! Which clients have to authenticate, and how they may.

use std::sync::Arc;

use arc_swap::ArcSwap;
use ottla_auth::{SaslMechanism, TokenRules};

/// How clients authenticate.
#[derive(Debug, Clone, Default)]
pub struct LoginPolicy {
    /// Whether a client that has not authenticated is refused.
    pub is_required: bool,
    /// The largest Kafka request before a login, where one is required.
    pub request_bytes_max: usize,
    /// Whether something before this broker encrypts the connections of clients.
    pub is_behind_tls: bool,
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
        SaslMechanism::ALL.into_iter().filter(is_offered).collect()
    }
}
