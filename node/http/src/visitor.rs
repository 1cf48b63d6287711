//! Who asks over HTTP: by a session that a browser keeps, by the header `authorization`, or by the
//! certificate of the connection.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{AUTHORIZATION, COOKIE, HeaderMap, SET_COOKIE};
use http::{HeaderName, HeaderValue};
use ottla_client::Credentials;
use ottla_shell::Connection;

use crate::base_path::BasePath;

/// The prefix makes browsers refuse the cookie from another host, or over a connection that is not
/// encrypted.
const SESSION: &str = "__Host-ottla-session";

/// Somebody who asks.
#[derive(Debug, Clone)]
pub struct Visitor {
    pub connection: Connection,
    /// What the visitor proves its identity with, as in the header `authorization`.
    pub authorization: Option<String>,
}

/// Why a visitor is not served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Denied {
    /// The visitor has to authenticate, or tried and failed.
    Unknown(String),
    /// The node knows who it is, and it may not do that.
    Forbidden(String),
    /// The node cannot tell now.
    Unavailable(String),
}

/// A session that was opened.
#[derive(Debug, Clone)]
pub struct Session {
    pub token: String,
    pub lasts_seconds: i64,
}

impl Visitor {
    pub fn new(connection: Connection, headers: &HeaderMap, base_path: &BasePath) -> Visitor {
        let given = headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok());
        let kept =
            || cookie(headers, &cookie_name(base_path)).map(|session| format!("Session {session}"));
        Visitor {
            connection,
            authorization: given.map(str::to_owned).or_else(kept),
        }
    }

    /// The same proof for the calls that a page makes.
    pub fn credentials(&self) -> Option<Credentials> {
        let (scheme, value) = self.authorization.as_ref()?.split_once(' ')?;
        let value = value.trim().to_owned();
        match scheme.to_ascii_lowercase().as_str() {
            scheme @ ("basic" | "plain") => {
                let separator = if scheme == "basic" { ':' } else { '\0' };
                let decoded = String::from_utf8(BASE64_STANDARD.decode(value).ok()?).ok()?;
                let (user, password) = decoded.split_once(separator)?;
                Some(Credentials::Password {
                    user: user.to_owned(),
                    password: password.to_owned(),
                })
            }
            "bearer" => Some(Credentials::Token(value)),
            "session" => Some(Credentials::Session(value)),
            _ => None,
        }
    }
}

/// Clusters under different paths of one host keep their sessions apart.
fn cookie_name(base_path: &BasePath) -> String {
    format!("{SESSION}{}", base_path.as_str().replace('/', "."))
}

fn cookie<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let all = headers.get_all(COOKIE).iter();
    let pairs = all.filter_map(|it| it.to_str().ok());
    let mut pairs = pairs.flat_map(|it| it.split(';')).map(str::trim);
    pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// Has the browser keep a session, or forget it. No script can read it, and no other site can use
/// it.
pub fn keep(session: Option<&Session>, base_path: &BasePath) -> Option<(HeaderName, HeaderValue)> {
    let (token, seconds) = session.map_or(("", 0), |it| (&it.token, it.lasts_seconds));
    let name = cookie_name(base_path);
    let text =
        format!("{name}={token}; Path=/; Max-Age={seconds}; Secure; HttpOnly; SameSite=Strict");
    Some((SET_COOKIE, HeaderValue::from_str(&text).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn visitor(name: HeaderName, value: &str) -> Visitor {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.parse().unwrap());
        Visitor::new(Connection::new(None), &headers, &BasePath::default())
    }

    #[test]
    fn a_session_is_kept_in_a_cookie_and_programs_send_a_header() {
        let session = Session {
            token: "7.YQ.x".to_owned(),
            lasts_seconds: 60,
        };
        let (_, kept) = keep(Some(&session), &BasePath::default()).unwrap();
        let sent = kept.to_str().unwrap().split(';').next().unwrap();
        let browser = visitor(COOKIE, &format!("other=1; {sent}"));
        assert_eq!(browser.authorization.as_deref(), Some("Session 7.YQ.x"));
        let program = visitor(AUTHORIZATION, "Bearer a.b.c");
        assert!(matches!(program.credentials(), Some(Credentials::Token(_))));
        assert!(visitor(COOKIE, "other=1").credentials().is_none());
    }
}
