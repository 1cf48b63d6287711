//! Which requests of a browser are the visitor's own. A page of another site can make the browser
//! send requests here, and can let its own name point to this address. Pure.

use http::header::{HOST, HeaderMap, HeaderName, ORIGIN};
use http::{HeaderValue, Method};

use crate::answer::Failure;

/// Endings of names that nobody can register, so that no foreign site has them.
const PRIVATE: [&str; 7] = [
    "localhost",
    "local",
    "internal",
    "lan",
    "home.arpa",
    "svc",
    "test",
];

/// The names under which this node may be addressed.
#[derive(Debug, Clone, Default)]
pub struct Hosts {
    names: Vec<String>,
    /// `console.hosts`: names of proxies, with or without a port.
    proxies: Vec<String>,
}

impl Hosts {
    pub fn new(advertised: &[String], proxies: Vec<String>) -> Hosts {
        let names = advertised.iter().chain(&proxies);
        Hosts {
            names: names.map(|it| name_of(it).to_ascii_lowercase()).collect(),
            proxies,
        }
    }

    /// Refuses what a foreign page may have caused.
    pub fn check(&self, method: &Method, headers: &HeaderMap) -> Result<(), Failure> {
        let host = text(headers, &HOST).unwrap_or_default();
        if !self.is_own(name_of(host)) {
            return Err(Failure::refused(format!(
                "this node is not known as '{}'; use its address, or add the name to \
                 console.hosts in its configuration",
                name_of(host).escape_debug()
            )));
        }
        let is_read = method == Method::GET || method == Method::HEAD;
        if is_read || is_same_site(headers, host) || self.is_from_proxy(headers) {
            return Ok(());
        }
        let message = "a page of another site may not change anything here; a proxy must pass on \
                       the header Host with its port, or be listed in console.hosts";
        Err(Failure::refused(message.to_owned()))
    }

    /// Whether a page of this console has sent the request through a proxy that replaced `Host`.
    fn is_from_proxy(&self, headers: &HeaderMap) -> bool {
        let Some((_, origin)) = text(headers, &ORIGIN).and_then(|it| it.split_once("://")) else {
            return false;
        };
        match headers.get("sec-fetch-site") {
            Some(site) => site == "same-origin" && self.is_own(name_of(origin)),
            // Browsers send that header only over HTTPS and to localhost.
            None => self
                .proxies
                .iter()
                .any(|it| it.eq_ignore_ascii_case(origin)),
        }
    }

    /// Whether a foreign site cannot have this name.
    fn is_own(&self, name: &str) -> bool {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let is_address = name.parse::<std::net::Ipv4Addr>().is_ok() || name.starts_with('[');
        let is_private = PRIVATE.iter().any(|ending| {
            let rest = name.strip_suffix(ending);
            rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        });
        let is_in_cluster = name.ends_with(".cluster.local");
        is_address
            || !name.contains('.')
            || is_private
            || is_in_cluster
            || self.names.contains(&name)
    }
}

fn text<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Option<&'h str> {
    headers.get(name).map(HeaderValue::to_str)?.ok()
}

/// The name of a host without its port.
fn name_of(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Whether a request that changes something comes from a page of this node, or from no page.
fn is_same_site(headers: &HeaderMap, host: &str) -> bool {
    match text(headers, &ORIGIN) {
        Some(origin) => {
            let of = origin.split_once("://").map(|(_, of)| of);
            of.is_some_and(|of| of.eq_ignore_ascii_case(host))
        }
        None if headers.contains_key(ORIGIN) => false,
        // Browsers name the origin of every change; programs need not.
        None => {
            let site = headers.get("sec-fetch-site").map(HeaderValue::as_bytes);
            matches!(site, None | Some(b"same-origin" | b"none"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(method: Method, headers: &[(&'static str, &str)]) -> bool {
        let hosts = Hosts::new(&[], vec!["ottla.example.com".to_owned()]);
        let headers = headers.iter().map(|(name, value)| {
            let value = HeaderValue::from_str(value).unwrap();
            (HeaderName::from_static(name), value)
        });
        hosts.check(&method, &headers.collect()).is_ok()
    }

    #[test]
    fn names_that_anybody_can_register_are_refused() {
        for host in [
            "127.0.0.1:9092",
            "[::1]:9092",
            "10.1.2.3",
            "localhost:9092",
            "broker-1:9092",
            "ottla-0.ottla.default.svc:9092",
            "ottla-0.ottla.default.svc.cluster.local:9092",
            "OTTLA.example.com:9092",
        ] {
            assert!(is_allowed(Method::GET, &[("host", host)]), "{host}");
        }
        for host in [
            "evil.example:9092",
            "notlocalhost.com",
            "127.0.0.1.evil.example",
        ] {
            assert!(!is_allowed(Method::GET, &[("host", host)]), "{host}");
        }
    }

    #[test]
    fn forms_work_behind_a_proxy_that_replaces_the_host() {
        for (origin, site, expected) in [
            ("https://ottla.example.com:8443", Some("same-origin"), true),
            ("http://localhost:8080", Some("same-origin"), true),
            ("http://ottla.example.com", None, true),
            ("http://ottla.example.com:8000", None, false),
            ("https://ottla.example.com:8000", Some("same-site"), false),
            ("https://evil.example", Some("same-origin"), false),
        ] {
            let mut headers = vec![("host", "127.0.0.1:9092"), ("origin", origin)];
            headers.extend(site.map(|it| ("sec-fetch-site", it)));
            assert_eq!(is_allowed(Method::POST, &headers), expected, "{origin}");
        }
    }

    #[test]
    fn only_pages_of_this_node_and_programs_change_something() {
        let host = ("host", "127.0.0.1:9092");
        let post =
            |more: &[(&'static str, &str)]| is_allowed(Method::POST, &[&[host], more].concat());
        assert!(post(&[]));
        assert!(post(&[("origin", "http://127.0.0.1:9092")]));
        assert!(post(&[("sec-fetch-site", "same-origin")]));
        assert!(!post(&[("origin", "http://evil.example")]));
        assert!(!post(&[("origin", "http://127.0.0.1:8000")]));
        assert!(!post(&[("origin", "null")]));
        assert!(!post(&[("sec-fetch-site", "cross-site")]));
        assert!(is_allowed(
            Method::GET,
            &[host, ("origin", "http://evil.example")]
        ));
    }
}
