//! Kafka's settings for TLS and ACLs.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_access::{Policy, Principal};
use ottla_java::Stores;

use super::Translation;
use super::sasl::Sasl;
use super::settings::{Refusal, list, text_of};
use crate::config::listener::{ClientAuth, ListenerEntry, Protocol};

/// Where Apache's and Confluent's images look for the files that variables name.
const SECRETS: &str = "/etc/kafka/secrets";
/// Where Bitnami's image looks for stores.
const BITNAMI_CERTS: [&str; 2] = [
    "/bitnami/kafka/config/certs",
    "/opt/bitnami/kafka/config/certs",
];
/// The settings of stores, each with the variable that names a file for it.
const STORES: [(&str, Option<&str>); 8] = [
    ("ssl.keystore.location", Some("ssl.keystore.filename")),
    ("ssl.keystore.password", Some("ssl.keystore.credentials")),
    ("ssl.key.password", Some("ssl.key.credentials")),
    ("ssl.keystore.key", None),
    ("ssl.keystore.certificate.chain", None),
    ("ssl.truststore.location", Some("ssl.truststore.filename")),
    (
        "ssl.truststore.password",
        Some("ssl.truststore.credentials"),
    ),
    ("ssl.truststore.certificates", None),
];
const AUTHORIZERS: [&str; 3] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

fn bitnami_file(name: &str) -> Option<String> {
    BITNAMI_CERTS
        .map(|it| format!("{it}/{name}"))
        .into_iter()
        .find(|it| Path::new(it).exists())
}

impl Translation {
    /// Sets TLS and SASL of each listener. Returns what a file has no keys for.
    pub(super) fn secure_listeners(&mut self) -> Result<BTreeMap<String, Sasl>, Refusal> {
        let (mut entries, mut users) = (std::mem::take(&mut self.file.listeners), BTreeMap::new());
        for (index, entry) in entries.iter_mut().enumerate() {
            let key = |name: &str| format!("listeners[{index}].{name}");
            if entry.protocol.is_some_and(Protocol::has_tls) {
                self.tls(entry, &key)?;
            }
            if entry.protocol.is_some_and(Protocol::has_sasl) {
                users.insert(entry.name.clone(), self.client_sasl(entry)?);
            }
        }
        self.file.listeners = entries;
        Ok(users)
    }

    /// A listener's own setting, or else the general one; and the name of that.
    pub(super) fn of_listener(&mut self, listener: &str, name: &str) -> (Option<String>, String) {
        let own = format!("listener.name.{}.{name}", listener.to_lowercase());
        let is_own = self.settings.peek(&own).is_some();
        let name = if is_own {
            self.settings.first_of(&[&own, name])
        } else {
            name
        };
        (self.settings.take(name, "listeners"), name.to_owned())
    }

    /// Adds the stores that Bitnami's image finds by their names. Returns whether there is a
    /// keystore.
    fn bitnami_stores(
        &mut self,
        properties: &mut BTreeMap<String, String>,
    ) -> Result<bool, Refusal> {
        let mut take = |name| self.settings.take(name, "listeners");
        let is_pem = take("tls.type").is_some_and(|it| it.eq_ignore_ascii_case("PEM"));
        let ending = if is_pem { "pem" } else { "jks" };
        let keystore = bitnami_file(&format!("kafka.keystore.{ending}"));
        let has_own = ["ssl.keystore.location", "ssl.keystore.key"]
            .iter()
            .any(|it| properties.contains_key(*it));
        let keystore = keystore.filter(|_| !has_own);
        let key = bitnami_file("kafka.keystore.key").filter(|_| is_pem && keystore.is_some());
        let key = key
            .map(|it| text_of(&it))
            .transpose()
            .map_err(|it| Refusal::new("KAFKA_TLS_TYPE", it))?;
        let truststore = take("tls.truststore.file")
            .or_else(|| bitnami_file(&format!("kafka.truststore.{ending}")));
        let (password, is_found) = (take("certificate.password"), keystore.is_some());
        for (name, value) in [
            ("ssl.keystore.location", keystore),
            ("ssl.keystore.key", key),
            ("ssl.truststore.location", truststore),
            ("ssl.keystore.password", password.clone()),
            ("ssl.truststore.password", password.clone()),
            ("ssl.key.password", password),
        ] {
            if let Some(value) = value {
                properties.entry(name.to_owned()).or_insert(value);
            }
        }
        Ok(is_found)
    }

    /// With SASL, only the listener's own setting counts (KIP-684). Bitnami's image requires
    /// certificates by default.
    fn client_auth(
        &mut self,
        entry: &ListenerEntry,
        is_bitnami: bool,
    ) -> Result<Option<ClientAuth>, Refusal> {
        let own = [
            format!("listener.name.{}.ssl.client.auth", entry.name),
            format!("tls.{}.client.auth", entry.name),
        ];
        let name =
            self.settings
                .first_of(&[&own[0], &own[1], "ssl.client.auth", "tls.client.auth"]);
        let is_ssl = entry.protocol == Some(Protocol::Ssl);
        let value = self
            .settings
            .take(name, "listeners")
            .filter(|_| is_ssl || own.iter().any(|it| it == name));
        match value.map(|it| it.to_lowercase()).as_deref() {
            None => Ok((is_bitnami && is_ssl).then_some(ClientAuth::Required)),
            Some("none") => Ok(None),
            Some("requested") => Ok(Some(ClientAuth::Requested)),
            Some("required") => Ok(Some(ClientAuth::Required)),
            Some(_) => Err(self
                .settings
                .refuse(name, "use none, requested or required")),
        }
    }

    pub(super) fn tls(
        &mut self,
        entry: &mut ListenerEntry,
        key: &dyn Fn(&str) -> String,
    ) -> Result<(), Refusal> {
        let mut properties = BTreeMap::new();
        for (name, of_image) in STORES {
            let mut value = self.of_listener(&entry.name, name).0;
            if let Some(variable) = of_image.filter(|_| value.is_none())
                && let Some(file) = self.settings.take(variable, "listeners")
            {
                let path = format!("{SECRETS}/{file}");
                let read = || text_of(&path).map_err(|it| self.settings.refuse(variable, it));
                value = Some(if name.ends_with("password") {
                    read()?.trim_end().to_owned()
                } else {
                    path.clone()
                });
            }
            properties.extend(value.map(|value| (name.to_owned(), value)));
        }
        let is_bitnami = self.bitnami_stores(&mut properties)?;
        let files = Stores::take(&mut properties)
            .files(self.warn)
            .map_err(|it| {
                Refusal::new(&format!("the listener {}", entry.name), format!("{it:#}"))
            })?;
        (entry.certificate, entry.key, entry.ca) =
            (files.certificate, files.key, files.authorities);
        entry.client_auth = self.client_auth(entry, is_bitnami)?;
        let (versions, name) = self.of_listener(&entry.name, "ssl.enabled.protocols");
        if versions.is_some_and(|it| !list(&it).any(|it| it == "TLSv1.2")) {
            return Err(self
                .settings
                .refuse(&name, "Ottla always accepts TLSv1.2 and TLSv1.3"));
        }
        let (rules, name) = self.of_listener(&entry.name, "ssl.principal.mapping.rules");
        entry.principal_mapping_rules = Some(rules.unwrap_or_else(|| "DEFAULT".to_owned()));
        for (field, name) in [
            ("principal_mapping_rules", name.as_str()),
            ("certificate", "ssl.keystore.location"),
            ("ca", "ssl.truststore.location"),
        ] {
            self.origins.insert(key(field), self.settings.origin(name));
        }
        Ok(())
    }

    /// ACLs count with an authorizer, as in Kafka, or with a key of `[security]` about them.
    pub(super) fn acl_policy(&mut self) -> Result<Policy, Refusal> {
        const USE: &str = "ACLs";
        const OPEN: &str = "allow.everyone.if.no.acl.found";
        let own = ["mode", "super_users", "open_without_rules"];
        let own @ [_, has_users, has_open] = own.map(|it| {
            self.settings
                .peek(&format!("ottla.security.{it}"))
                .is_some()
        });
        let class = self.settings.take("authorizer.class.name", USE);
        if class.is_none() && !own.contains(&true) {
            for name in ["super.users", OPEN] {
                self.settings.ignore(name, "there is no authorizer");
            }
            let warning =
                "ACLs are not enforced; set authorizer.class.name, or ottla.security.mode=closed";
            self.warnings
                .extend(self.file.security.iter().map(|_| warning.to_owned()));
            return Ok(Policy {
                ignores_rules: true,
                ..Policy::default()
            });
        }
        if class.is_some_and(|it| !AUTHORIZERS.contains(&it.as_str())) {
            return Err(self.settings.refuse(
                "authorizer.class.name",
                format!("only {} is supported", AUTHORIZERS[0]),
            ));
        }
        let (section, open) = (self.file.security.as_ref(), self.settings.flag(OPEN, USE)?);
        let own_open = section.filter(|_| has_open).map(|it| it.open_without_rules);
        if open.zip(own_open).is_some_and(|(kafka, own)| kafka != own) {
            return Err(self.settings.refuse(
                OPEN,
                "contradicts ottla.security.open_without_rules; set only one",
            ));
        }
        let own_users = section
            .filter(|_| has_users)
            .into_iter()
            .flat_map(|it| &it.super_users);
        let users = self.settings.take("super.users", USE).unwrap_or_default();
        if users.replace(' ', "").contains(",User:") {
            let name = self.settings.origin("super.users");
            self.warnings.push(format!(
                "{name} separates users by ';', and a comma is part of a name"
            ));
        }
        let users = users.split(';').map(str::trim).filter(|it| !it.is_empty());
        let user = |text| {
            Principal::parse(text).ok_or_else(|| {
                self.settings
                    .refuse("super.users", format!("'{text}' is not User:NAME"))
            })
        };
        Ok(Policy {
            super_users: users
                .chain(own_users.map(String::as_str))
                .map(user)
                .collect::<Result<_, _>>()?,
            is_closed: true,
            opens_resources_without_rules: open.or(own_open).unwrap_or(false),
            only_reports: section
                .is_some_and(|it| it.mode == crate::config::SecurityMode::Transition),
            ..Policy::default()
        })
    }

    /// Refuses options of the JVM and keys of `[security]` whose protection would not hold.
    pub(super) fn check_tls_promises(&self) -> Result<(), Refusal> {
        for key in ["client_tls", "anonymous_clients", "principal_mapping_rules"] {
            let name = format!("ottla.security.{key}");
            if self.settings.peek(&name).is_some() && self.has_broker() {
                let message = "does not apply to Kafka's listeners; use their protocols, ssl.client.auth and ssl.principal.mapping.rules";
                return Err(self.settings.refuse(&name, message));
            }
        }
        let mut protocols = self.file.listeners.iter().filter_map(|it| it.protocol);
        if !protocols.any(Protocol::has_tls) && self.file.security.is_none() {
            return Ok(());
        }
        let has_crl = self.file.tls.as_ref().is_some_and(|it| it.crl.is_some());
        for variable in ["opts", "extra.args", "jvm.performance.opts"] {
            let options = self
                .settings
                .peek(variable)
                .unwrap_or_default()
                .replace(['"', '\''], "");
            for (option, value) in options
                .split_whitespace()
                .filter_map(|it| it.split_once('='))
            {
                let remedy = match option {
                    "-Dcom.sun.net.ssl.checkRevocation"
                        if value.eq_ignore_ascii_case("true") && !has_crl =>
                    {
                        format!(
                            "name a file of revocation lists in {}",
                            self.settings.origin("ottla.tls.crl")
                        )
                    }
                    "-Djdk.tls.server.protocols" if !value.contains("TLSv1.2") => {
                        "Ottla always accepts TLSv1.2 and TLSv1.3".to_owned()
                    }
                    "-Djdk.tls.server.cipherSuites" => "Ottla's cipher suites are fixed".to_owned(),
                    _ => continue,
                };
                return Err(self
                    .settings
                    .refuse(variable, format!("{option} cannot be honoured: {remedy}")));
            }
        }
        Ok(())
    }
}
