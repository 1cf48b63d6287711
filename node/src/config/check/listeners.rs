//! Checks `[[listeners]]`.

use ottla_auth::SaslMechanism;
use ottla_model::limits::LISTENERS_MAX;
use ottla_tls::Files;

use super::{Problem, advertised, listen_address, problem};
use crate::config::file::ConfigFile;
use crate::config::listener::{ClientAuth, Listener, ListenerEntry, ListenerSecurity};
use crate::config::node_config::{Roles, SecuritySettings};

/// The name of the client port, unless an entry takes its place.
const CLIENT_PORT: &str = "CLIENT";
const NAME_BYTES_MAX: usize = 64;

/// All listeners for clients. The first is the client port.
pub(super) fn check(
    file: &ConfigFile,
    roles: Roles,
    security: Option<&SecuritySettings>,
) -> Result<Vec<Listener>, Problem> {
    if file.listeners.len() > LISTENERS_MAX {
        return problem("listeners", format!("a broker has at most {LISTENERS_MAX}"));
    }
    if !roles.broker && !file.listeners.is_empty() {
        return problem("listeners", "only a broker has listeners for clients");
    }
    let mut all = Vec::new();
    match file.listeners.iter().filter(|it| it.client_port).count() {
        0 => {
            let listen = listen_address("listen.client", &file.listen.client)?;
            let given = file.advertise.client.as_ref();
            all.push(Listener {
                name: CLIENT_PORT.to_owned(),
                listen,
                advertise: advertised("advertise.client", given, listen, roles.broker)?,
                security: None,
            });
        }
        1 if file.advertise.client.is_none() => {}
        1 => {
            return problem(
                "advertise.client",
                "leave it out: a listener has client_port = true",
            );
        }
        _ => return problem("listeners", "only one can have client_port = true"),
    }
    let internal = listen_address("listen.internal", &file.listen.internal)?;
    for (index, entry) in file.listeners.iter().enumerate() {
        let key = |name: &str| format!("listeners[{index}].{name}");
        let listener = one(entry, &key, security)?;
        if all.iter().any(|it| it.name == listener.name) {
            return problem(
                key("name"),
                format!("another listener is named {}", listener.name),
            );
        }
        let mut taken = all.iter().map(|it| it.listen).chain([internal]);
        if taken.any(|it| it == listener.listen) {
            return problem(
                key("listen"),
                format!("another port listens on {}", listener.listen),
            );
        }
        all.insert(if entry.client_port { 0 } else { all.len() }, listener);
    }
    Ok(all)
}

fn one(
    entry: &ListenerEntry,
    key: &dyn Fn(&str) -> String,
    security: Option<&SecuritySettings>,
) -> Result<Listener, Problem> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '-');
    if !(1..=NAME_BYTES_MAX).contains(&entry.name.len()) || !entry.name.chars().all(is_plain) {
        return problem(
            key("name"),
            format!("use 1 to {NAME_BYTES_MAX} letters, digits, _ and -"),
        );
    }
    let listen = listen_address(&key("listen"), &entry.listen)?;
    Ok(Listener {
        name: entry.name.to_uppercase(),
        listen,
        advertise: advertised(&key("advertise"), entry.advertise.as_ref(), listen, true)?,
        security: own_security(entry, key, security)?,
    })
}

fn own_security(
    entry: &ListenerEntry,
    key: &dyn Fn(&str) -> String,
    security: Option<&SecuritySettings>,
) -> Result<Option<ListenerSecurity>, Problem> {
    let has_tls = entry.protocol.is_some_and(|it| it.has_tls());
    let has_sasl = entry.protocol.is_some_and(|it| it.has_sasl());
    for (name, is_given) in [
        ("certificate", entry.certificate.is_some()),
        ("key", entry.key.is_some()),
        ("ca", entry.ca.is_some()),
        ("client_auth", entry.client_auth.is_some()),
        (
            "principal_mapping_rules",
            entry.principal_mapping_rules.is_some(),
        ),
    ] {
        if is_given && !has_tls {
            return problem(key(name), "needs the protocol SSL or SASL_SSL");
        }
    }
    if entry.sasl_mechanisms.is_some() && !has_sasl {
        return problem(
            key("sasl_mechanisms"),
            "needs the protocol SASL_PLAINTEXT or SASL_SSL",
        );
    }
    let Some(protocol) = entry.protocol else {
        return Ok(None);
    };
    let mapping = entry
        .principal_mapping_rules
        .as_deref()
        .map(str::parse)
        .transpose();
    let mapping =
        mapping.or_else(|error: String| problem(key("principal_mapping_rules"), error))?;
    let mapping = mapping.or_else(|| security?.principal_mapping.clone());
    Ok(Some(ListenerSecurity {
        protocol,
        tls: has_tls.then(|| files(entry, key, security)).transpose()?,
        client_auth: entry.client_auth.unwrap_or_default(),
        principal_mapping: mapping,
        mechanisms: match has_sasl {
            true => mechanisms(entry, &key("sasl_mechanisms"), security)?,
            false => Vec::new(),
        },
        users: Default::default(),
        reauthentication_ms: None,
    }))
}

fn files(
    entry: &ListenerEntry,
    key: &dyn Fn(&str) -> String,
    security: Option<&SecuritySettings>,
) -> Result<Files, Problem> {
    let mut files = security.map(|it| it.clients.clone()).unwrap_or_default();
    if entry.certificate.is_some() || entry.key.is_some() {
        (files.certificate, files.key) = (entry.certificate.clone(), entry.key.clone());
    }
    files.authorities = entry.ca.clone().or(files.authorities);
    let verifies = entry.client_auth.unwrap_or_default() != ClientAuth::None;
    match (&files.certificate, &files.key, &files.authorities) {
        (None, ..) => problem(key("certificate"), "is missing; TLS needs it"),
        (_, None, _) => problem(key("key"), "is missing; TLS needs it"),
        (.., None) if verifies => problem(key("ca"), "is missing; client certificates need a CA"),
        _ => Ok(files),
    }
}

fn mechanisms(
    entry: &ListenerEntry,
    key: &str,
    security: Option<&SecuritySettings>,
) -> Result<Vec<SaslMechanism>, Problem> {
    let has_issuer = security.is_some_and(|it| it.tokens.is_some());
    let is_possible = |it: &SaslMechanism| has_issuer || *it != SaslMechanism::OauthBearer;
    let Some(names) = &entry.sasl_mechanisms else {
        return Ok(SaslMechanism::ALL.into_iter().filter(is_possible).collect());
    };
    if names.is_empty() {
        return problem(key, "must name a mechanism");
    }
    let named = |name: &String| match SaslMechanism::from_name(&name.to_uppercase()) {
        Some(mechanism) if is_possible(&mechanism) => Ok(mechanism),
        Some(_) => problem(key, "OAUTHBEARER needs [security.tokens]"),
        None => problem(
            key,
            format!(
                "{name} is not supported; use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"
            ),
        ),
    };
    names.iter().map(named).collect()
}
