//! Logging in and out.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{HeaderValue, WWW_AUTHENTICATE};
use http::{Method, StatusCode};

use crate::answer::{Answer, Failure};
use crate::door::Site;
use crate::node::State;
use crate::pages::layout::segment;
use crate::pages::login::Login;
use crate::request::{Fields, Request};
use crate::router::api;
use crate::visitor::{Denied, Visitor, keep};

pub const CHALLENGE: &str = "Basic realm=\"ottla\"";

/// Leads a browser to the form on which people log in. A program is told what it needs.
pub fn ask_to_log_in(request: &Request, denied: &Denied) -> Result<Answer, Failure> {
    let message = match denied {
        Denied::Unknown(message) => message,
        Denied::Forbidden(message) => return Err(Failure::refused(message.clone())),
        Denied::Unavailable(message) => return Err(Failure::unavailable(message)),
    };
    let is_page = api(request) == "console" && request.method == Method::GET;
    if !is_page {
        return Ok(unauthorized(message));
    }
    let path: Vec<String> = request.path.iter().map(|it| segment(it)).collect();
    let wanted = format!("/{}{}", path.join("/"), request.query.text());
    let query = Fields::default().with("to", Some(&wanted));
    Ok(Answer::see(&format!("/login{query}")))
}

/// Tells a program that it has to authenticate.
pub fn unauthorized(message: &str) -> Answer {
    let challenge = HeaderValue::from_static(CHALLENGE);
    Answer::json(StatusCode::UNAUTHORIZED, &state_of(message)).with(WWW_AUTHENTICATE, challenge)
}

fn state_of(reason: &str) -> State {
    State {
        ok: false,
        reason: Some(reason.to_owned()),
    }
}

/// Shows the form, checks a password, or ends a session.
pub async fn log_in(site: &Site, visitor: &Visitor, request: &Request) -> Result<Answer, Failure> {
    let fields = match request.method {
        Method::POST => &request.form,
        _ => &request.query,
    };
    let to = fields.get("to").filter(|to| is_here(to));
    let to = to.unwrap_or("/").to_owned();
    if request.method != Method::POST {
        return Ok(Answer::page(&Login { to, error: None }, request.wants_json));
    }
    let (user, password) = (fields.need("user")?, fields.need("password")?);
    let authorization = BASE64_STANDARD.encode(format!("{user}\0{password}"));
    let shown = Visitor {
        authorization: Some(format!("Plain {authorization}")),
        ..visitor.clone()
    };
    match site.node.open_session(&shown).await {
        Ok(session) => {
            let answer = Answer::see(&to);
            Ok(match keep(Some(&session), &site.base_path) {
                Some((name, value)) => answer.with(name, value),
                None => answer,
            })
        }
        Err(Denied::Unavailable(message)) => Err(Failure::unavailable(&message)),
        Err(Denied::Unknown(error) | Denied::Forbidden(error)) => {
            let error = Some(error);
            Ok(Answer::page(&Login { to, error }, request.wants_json))
        }
    }
}

/// Whether a link leads to a page of this node. Browsers read `\` as `/`, and skip tabs and line
/// ends.
fn is_here(link: &str) -> bool {
    let is_path = link.starts_with('/') && !link[1..].starts_with(['/', '\\']);
    let path = link
        .split('?')
        .next()
        .unwrap_or_default()
        .to_lowercase()
        .replace("%2e", ".");
    let leaves_base_path = path.split(['/', '\\', '#']).any(|it| it == "..");
    is_path && !leaves_base_path && !link.chars().any(char::is_control)
}

pub fn log_out(site: &Site) -> Answer {
    let answer = Answer::see("/login");
    match keep(None, &site.base_path) {
        Some((name, value)) => answer.with(name, value),
        None => answer,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_logs_in_stays_on_this_node() {
        for link in ["/", "/topics/orders?partition=3", "/topics/a%2F%2Fb"] {
            assert!(is_here(link), "{link}");
        }
        for link in [
            "",
            "topics",
            "/../other",
            "https://x.example",
            "//x.example",
            "/\\x.example",
            "/\t/x.example",
            "/\n\\x.example",
        ] {
            assert!(!is_here(link), "{link}");
        }
    }
}
