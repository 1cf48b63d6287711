//! The mechanisms by which a client can authenticate, with their registered names.

use std::fmt;

use ottla_access::Mechanism;

/// A SASL mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SaslMechanism {
    /// The client sends its password (RFC 4616). Only for encrypted connections.
    Plain,
    /// Both sides prove to know the password (RFC 5802, 7677).
    Scram(Mechanism),
    /// The client sends a signed token (RFC 7628).
    OauthBearer,
}

impl SaslMechanism {
    pub const ALL: [SaslMechanism; 4] = [
        SaslMechanism::Plain,
        SaslMechanism::Scram(Mechanism::ScramSha256),
        SaslMechanism::Scram(Mechanism::ScramSha512),
        SaslMechanism::OauthBearer,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            SaslMechanism::Plain => "PLAIN",
            SaslMechanism::Scram(mechanism) => mechanism.name(),
            SaslMechanism::OauthBearer => "OAUTHBEARER",
        }
    }

    /// The mechanism with exactly this name, as the protocols send it.
    pub fn from_name(name: &str) -> Option<SaslMechanism> {
        SaslMechanism::ALL.into_iter().find(|it| it.name() == name)
    }

    /// The longest message of a client, in bytes.
    pub const fn message_bytes_max(self) -> usize {
        match self {
            SaslMechanism::Plain | SaslMechanism::Scram(_) => 4 * 1_024,
            SaslMechanism::OauthBearer => 64 * 1_024,
        }
    }
}

impl fmt::Display for SaslMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
