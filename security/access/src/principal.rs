//! The identity of a client.

use std::fmt;
use std::sync::Arc;

/// The identity of a client: the name of a user. Written `User:NAME`, as in Kafka.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Principal(Arc<str>);

impl Principal {
    /// The prefix of a principal in text.
    pub const PREFIX: &str = "User:";

    /// The user with this name.
    pub fn user(name: &str) -> Principal {
        Principal(Arc::from(name))
    }

    /// A client that has not authenticated.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    pub fn is_anonymous(&self) -> bool {
        *self == Principal::anonymous()
    }

    /// Reads `User:NAME`. `None` for another type of principal or an empty name.
    pub fn parse(text: &str) -> Option<Principal> {
        let name = text.strip_prefix(Principal::PREFIX)?;
        (!name.is_empty()).then(|| Principal::user(name))
    }

    /// The user's name.
    pub fn name(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", Principal::PREFIX, self.0)
    }
}
