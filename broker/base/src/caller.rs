//! Who calls. The door that a call comes through makes a [`Caller`], and every service gets it. If
//! another broker forwards a call, that is the original client.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ottla_access::{Asker, Principal};
use ottla_shell::Connection;

/// The port that a call comes through.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listener {
    Client,
    Internal,
}

/// Who calls a service.
#[derive(Debug, Clone)]
pub struct Caller {
    /// The connection of the call, whose reads limit the memory of responses. `None` for calls that
    /// this broker makes to itself.
    pub connection: Option<Connection>,
    /// The client's address; that of the original client if another broker forwards the call.
    pub address: Option<IpAddr>,
    /// Who the client has proved to be. `None` for calls that a node makes for itself.
    pub principal: Option<Principal>,
    /// The stored password that the client has shown: see `Access::password_version`. `None` for
    /// other proofs, and for forwarded calls.
    pub password_version: Option<u64>,
    /// The name that the client gives itself, for people.
    pub client_id: Arc<str>,
    pub listener: Listener,
}

/// The user that the certificate of a connection stands for.
pub fn certified(connection: Option<&Connection>) -> Option<Principal> {
    let identity = connection?.identity()?;
    identity.user.as_deref().map(Principal::user)
}

impl Caller {
    /// This broker, as the caller of others. `task` says for what, for people.
    pub fn this_broker(task: &str) -> Caller {
        Caller {
            connection: None,
            address: None,
            principal: None,
            password_version: None,
            client_id: Arc::from(task),
            listener: Listener::Internal,
        }
    }

    /// The caller as the rules know it; `None` for a node, which may do everything.
    pub fn asker(&self) -> Option<Asker<'_>> {
        let principal = self.principal.as_ref()?;
        Some(Asker {
            principal,
            address: self.address,
        })
    }

    /// Whom a share of workers is counted for: the user, or else the address with the client id.
    pub fn tenant(&self) -> String {
        match self.principal.as_ref().filter(|it| !it.is_anonymous()) {
            Some(user) => user.to_string(),
            None => format!("{:?} {:.128}", self.address, self.client_id),
        }
    }

    /// Whether nobody on the way can read what the client sends.
    pub fn is_encrypted(&self) -> bool {
        let connection = self.connection.as_ref();
        connection.is_some_and(Connection::is_encrypted)
    }

    /// The listener whose addresses the client is told; `None` for the client port.
    pub fn listener_name(&self) -> Option<&str> {
        self.connection.as_ref()?.listener()
    }

    /// Whether another broker forwards the call.
    pub fn is_forwarded(&self) -> bool {
        self.listener == Listener::Internal
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.client_id.as_ref() {
            "" => f.write_str("a client")?,
            id => write!(f, "{}", id.escape_debug())?,
        }
        if let Some(principal) = self.principal.as_ref().filter(|it| !it.is_anonymous()) {
            write!(f, " ({})", principal.to_string().escape_debug())?;
        }
        match self.address {
            Some(address) => write!(f, " at {address}")?,
            None => f.write_str(" at an unknown address")?,
        }
        match self.listener {
            Listener::Client => Ok(()),
            Listener::Internal => f.write_str(", through another broker"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_is_named_in_one_line_whatever_it_calls_itself() {
        let caller = Caller {
            connection: None,
            address: Some(IpAddr::from([192, 0, 2, 1])),
            principal: Some(Principal::anonymous()),
            password_version: None,
            client_id: Arc::from("a\nb"),
            listener: Listener::Client,
        };
        assert_eq!(caller.to_string(), "a\\nb at 192.0.2.1");
    }
}
