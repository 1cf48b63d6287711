//! Checks `[security]`. The files themselves are read when the node starts.

use std::path::{Path, PathBuf};

use ottla_access::{Policy, Principal};
use ottla_tls::Files;

use super::{Problem, problem};
use crate::config::file::{ClientTlsMode, SecurityMode, SecuritySection, TokensSection};
use crate::config::node_config::SecuritySettings;

pub(super) fn check(given: &SecuritySection) -> Result<SecuritySettings, Problem> {
    for (key, path) in [
        ("security.certificate", &given.certificate),
        ("security.key", &given.key),
        ("security.authorities", &given.authorities),
    ] {
        if path.as_os_str().is_empty() {
            return problem(key, "must name a file in PEM form");
        }
    }
    let nodes = Files {
        certificate: Some(given.certificate.clone()),
        key: Some(given.key.clone()),
        authorities: Some(given.authorities.clone()),
    };
    let clients = match (&given.client_certificate, &given.client_key) {
        (None, None) => nodes.clone(),
        (Some(certificate), Some(key)) => Files {
            certificate: Some(certificate.clone()),
            key: Some(key.clone()),
            authorities: nodes.authorities.clone(),
        },
        (Some(_), None) => return problem("security.client_key", "is missing"),
        (None, Some(_)) => return problem("security.client_certificate", "is missing"),
    };
    let usual = match given.mode {
        SecurityMode::Closed => ClientTlsMode::Required,
        SecurityMode::Transition => ClientTlsMode::Allowed,
    };
    given.tokens.as_ref().map_or(Ok(()), check_tokens)?;
    let mut policy = Policy {
        is_closed: true,
        only_reports: given.mode == SecurityMode::Transition,
        opens_resources_without_rules: given.open_without_rules,
        ..Policy::default()
    };
    for text in &given.super_users {
        match Principal::parse(text) {
            Some(user) if !user.is_anonymous() => _ = policy.super_users.insert(user),
            _ => {
                let message = format!("'{text}' is no user; write User:NAME");
                return problem("security.super_users", message);
            }
        }
    }
    let mapping = given.principal_mapping_rules.as_deref().map(str::parse);
    let invalid = |error: String| problem("security.principal_mapping_rules", error);
    Ok(SecuritySettings {
        mode: given.mode,
        nodes,
        clients,
        client_certificate_ca: given.client_certificate_ca.clone(),
        client_tls: given.client_tls.unwrap_or(usual),
        principal_mapping: mapping.transpose().or_else(invalid)?,
        anonymous_clients: given.anonymous_clients || given.mode == SecurityMode::Transition,
        policy,
        tokens: given.tokens.clone(),
    })
}

fn check_tokens(given: &TokensSection) -> Result<(), Problem> {
    if given.keys.is_empty() {
        let message = "must name a file, or an address that begins with https://";
        return problem("security.tokens.keys", message);
    }
    if given.keys.starts_with("http://") {
        let message = "must begin with https://: who can change the keys can sign any token";
        return problem("security.tokens.keys", message);
    }
    if given.issuer.is_empty() {
        return problem("security.tokens.issuer", "must not be empty");
    }
    if !given.audiences.is_empty() && given.audiences.iter().all(String::is_empty) {
        let message = "has only empty names; [] accepts tokens for any audience";
        return problem("security.tokens.audiences", message);
    }
    Ok(())
}

impl SecuritySettings {
    /// Calls `change` for each path of a file.
    pub fn for_each_file(&mut self, mut change: impl FnMut(&mut PathBuf)) {
        for files in [&mut self.nodes, &mut self.clients] {
            let all = [
                &mut files.certificate,
                &mut files.key,
                &mut files.authorities,
            ];
            all.into_iter().flatten().for_each(&mut change);
        }
        self.client_certificate_ca.iter_mut().for_each(&mut change);
        if let Some(tokens) = &mut self.tokens
            && !tokens.keys.starts_with("https://")
        {
            let mut path = Path::new(&tokens.keys).to_owned();
            change(&mut path);
            tokens.keys = path.display().to_string();
        }
    }
}
