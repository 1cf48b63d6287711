//! How a client proves who it is, and which connections are safe enough for that.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
pub use ottla_tls::Files as TlsFiles;
use ottla_tls::public_authorities;

use crate::error::ClientError;

/// How a client encrypts its connections and proves who it is. By default it does neither.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Security {
    /// Encrypts connections. The files are in PEM form: the authorities that the client trusts, by
    /// default those of the operating system, and its own certificate with its key, if it has one.
    /// They are read again for each new connection, so that certificates can be renewed.
    pub tls: Option<TlsFiles>,
    /// What the client proves its identity with, if not with its certificate. Only sent over
    /// connections that are encrypted, or to this machine, unless it is
    /// [`Credentials::WithoutTls`].
    pub credentials: Option<Credentials>,
}

/// How a node's console calls brokers for an HTTP client. Not part of the stable API.
#[doc(hidden)]
#[derive(Debug, Clone, Default)]
pub struct Proxy {
    /// Brokers accept it only from a connection with a node's certificate.
    pub client_address: Option<IpAddr>,
    /// CAs that are trusted in addition.
    pub extra_ca: Option<PathBuf>,
    /// Kafka's tools check host names as their properties say.
    pub host_names: ottla_tls::HostNames,
}

/// What a client proves its identity with. Its `Debug` output has no secrets.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Credentials {
    /// A user's name and password.
    Password {
        /// The user's name.
        user: String,
        /// The user's password.
        password: String,
    },
    /// A token (JWT) of an identity provider.
    Token(String),
    /// The token of a session that a broker began.
    Session(String),
    /// Credentials that are also sent to other hosts without TLS, as with Kafka's
    /// `SASL_PLAINTEXT`. Anybody on the network path can read them.
    WithoutTls(Box<Credentials>),
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Credentials::Password { user, .. } => f
                .debug_struct("Password")
                .field("user", user)
                .finish_non_exhaustive(),
            Credentials::Token(_) => f.write_str("Token(..)"),
            Credentials::Session(_) => f.write_str("Session(..)"),
            Credentials::WithoutTls(inner) => f.debug_tuple("WithoutTls").field(inner).finish(),
        }
    }
}

impl Credentials {
    /// The value of the header `authorization`.
    pub(crate) fn header(&self) -> Result<HeaderValue, ClientError> {
        let refuse = |reason: &str| Err(ClientError::Config(reason.to_owned()));
        let text = match self {
            Credentials::Password { user, .. } if user.is_empty() => {
                return refuse("the user's name is empty");
            }
            // `Basic` ends the name at its first colon.
            Credentials::Password { user, password } if user.contains(':') => {
                format!("Plain {}", STANDARD.encode(format!("{user}\0{password}")))
            }
            Credentials::Password { user, password } => {
                format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
            }
            Credentials::Token(token) => format!("Bearer {token}"),
            Credentials::Session(token) => format!("Session {token}"),
            Credentials::WithoutTls(inner) => return inner.header(),
        };
        let is_complete = text.split(' ').nth(1).is_some_and(|part| !part.is_empty());
        match HeaderValue::from_str(&text) {
            Ok(mut value) if is_complete && text.matches(' ').count() == 1 => {
                value.set_sensitive(true);
                Ok(value)
            }
            _ => refuse("the token is empty, or has blanks or characters that no token has"),
        }
    }
}

impl Security {
    /// The files to use, with the authorities of the operating system if none are given.
    pub(crate) fn files(&self) -> Option<TlsFiles> {
        let mut files = self.tls.clone()?;
        files.authorities = files.authorities.or_else(public_authorities);
        Some(files)
    }

    /// Refuses to send credentials where others could read them. `endpoint` is `host:port`.
    pub(crate) fn check(&self, endpoint: &str) -> Result<(), String> {
        let needs_no_tls = matches!(self.credentials, None | Some(Credentials::WithoutTls(_)));
        if needs_no_tls || self.tls.is_some() || is_loopback(endpoint) {
            return Ok(());
        }
        Err(format!(
            "credentials are not sent to {endpoint} over a connection that is not encrypted; \
             encrypt it with the certificate of the cluster's CA"
        ))
    }
}

/// Splits `host:port`. The brackets of an IPv6 address are removed.
pub(crate) fn host_and_port(endpoint: &str) -> Option<(&str, u16)> {
    let (host, port) = endpoint.rsplit_once(':')?;
    let inner = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    Some((inner.unwrap_or(host), port.parse().ok()?))
}

/// Whether an address is on this machine, so that nobody on the way can read what is sent.
fn is_loopback(endpoint: &str) -> bool {
    let host = host_and_port(endpoint).map_or("", |(host, _)| host);
    match host.parse::<IpAddr>() {
        Ok(address) => address.is_loopback(),
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn password(user: &str) -> Credentials {
        Credentials::Password {
            user: user.to_owned(),
            password: "hunter2".to_owned(),
        }
    }

    #[test]
    fn credentials_are_sent_in_a_header_that_is_not_shown() {
        for (credentials, header) in [
            (password("ann"), "Basic YW5uOmh1bnRlcjI="),
            (password("a:b"), "Plain YTpiAGh1bnRlcjI="),
            (Credentials::Token("a.b-c".to_owned()), "Bearer a.b-c"),
            (Credentials::Session("s==".to_owned()), "Session s=="),
        ] {
            let value = credentials.header().unwrap();
            assert_eq!(value.to_str().unwrap(), header);
            let secret = header.split(' ').nth(1).unwrap();
            let security = Security {
                credentials: Some(credentials),
                ..Security::default()
            };
            let shown = format!("{security:?} {value:?}");
            assert!(!shown.contains(secret), "{shown}");
            assert!(!shown.contains("hunter2"), "{shown}");
        }
    }

    #[test]
    fn what_cannot_be_sent_is_refused_without_being_shown() {
        for wrong in [
            password(""),
            Credentials::Token(String::new()),
            Credentials::Token("secret\n".to_owned()),
            Credentials::Session("secret two".to_owned()),
        ] {
            let refused = wrong.header().unwrap_err().to_string();
            assert!(!refused.contains("secret"), "{refused}");
        }
    }

    #[test]
    fn credentials_leave_this_machine_only_encrypted() {
        let plain = Security {
            credentials: Some(password("ann")),
            ..Security::default()
        };
        for here in ["127.0.0.1:1", "127.8.0.1:1", "localhost:1", "[::1]:1"] {
            assert_eq!(plain.check(here), Ok(()), "{here}");
        }
        for elsewhere in ["b1:1", "192.0.2.1:1", "[2001:db8::1]:1", "localhost.a:1"] {
            let refused = plain.check(elsewhere).unwrap_err();
            assert!(refused.contains("encrypt it"), "{refused}");
            let encrypted = Security {
                tls: Some(TlsFiles::default()),
                ..plain.clone()
            };
            assert_eq!(encrypted.check(elsewhere), Ok(()));
            assert_eq!(Security::default().check(elsewhere), Ok(()));
            let allowed = Security {
                credentials: Some(Credentials::WithoutTls(Box::new(password("ann")))),
                tls: None,
            };
            assert_eq!(allowed.check(elsewhere), Ok(()));
        }
    }
}
