//! Kafka's settings for TLS, SASL and ACLs.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use ottla_access::{Credential, Mechanism, Policy, Principal};
use ottla_auth::{ITERATIONS_DEFAULT, Secret};
use ottla_java::properties::read_bounded;
use ottla_java::{Stores, jaas};

use super::Translation;
use super::listeners::BetweenNodes;
use super::quorum::VOTERS;
use super::settings::{Refusal, list};
use crate::config::listener::{ClientAuth, ListenerEntry, Protocol};

type Users = BTreeMap<String, Vec<(Mechanism, Credential)>>;

/// Where Apache's and Confluent's images look for the files that variables name.
const SECRETS: &str = "/etc/kafka/secrets";
const JAAS_FILE_OPTION: &str = "-Djava.security.auth.login.config=";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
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

fn text_of(path: &str) -> Result<String, String> {
    let bytes = read_bounded(path).map_err(|error| format!("{error:#}"))?;
    Ok(String::from_utf8_lossy(&bytes)
        .trim_start_matches('\u{feff}')
        .to_owned())
}

impl Translation {
    /// Sets TLS and SASL of each listener. Returns the users of each.
    pub(super) fn secure_listeners(&mut self) -> Result<BTreeMap<String, Users>, Refusal> {
        let (mut entries, mut users) = (std::mem::take(&mut self.file.listeners), BTreeMap::new());
        for (index, entry) in entries.iter_mut().enumerate() {
            let key = |name: &str| format!("listeners[{index}].{name}");
            if entry.protocol.is_some_and(Protocol::has_tls) {
                self.tls(entry, &key)?;
            }
            if entry.protocol.is_some_and(Protocol::has_sasl) {
                users.insert(
                    entry.name.clone(),
                    self.sasl(entry, &key("sasl_mechanisms"))?,
                );
            }
        }
        self.file.listeners = entries;
        Ok(users)
    }

    /// A listener's own setting, or else the general one; and the name of that.
    fn of_listener(&mut self, listener: &str, name: &str) -> (Option<String>, String) {
        let own = format!("listener.name.{}.{name}", listener.to_lowercase());
        let is_own = self.settings.peek(&own).is_some();
        let name = if is_own {
            self.settings.first_of(&[&own, name])
        } else {
            name
        };
        (self.settings.take(name, "listeners"), name.to_owned())
    }

    fn tls(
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
        let files = Stores::take(&mut properties)
            .files(self.warn)
            .map_err(|it| {
                Refusal::new(&format!("the listener {}", entry.name), format!("{it:#}"))
            })?;
        (entry.certificate, entry.key, entry.ca) =
            (files.certificate, files.key, files.authorities);
        // With SASL, only the listener's own setting counts (KIP-684).
        let (client_auth, name) = self.of_listener(&entry.name, "ssl.client.auth");
        let counts = entry.protocol == Some(Protocol::Ssl) || name.starts_with("listener.");
        entry.client_auth = match client_auth
            .filter(|_| counts)
            .map(|it| it.to_lowercase())
            .as_deref()
        {
            None | Some("none") => None,
            Some("requested") => Some(ClientAuth::Requested),
            Some("required") => Some(ClientAuth::Required),
            Some(_) => {
                return Err(self
                    .settings
                    .refuse(&name, "use none, requested or required"));
            }
        };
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

    fn sasl(&mut self, entry: &mut ListenerEntry, key: &str) -> Result<Users, Refusal> {
        let mut passwords = self.bitnami_users()?;
        let (mechanisms, name) = self.of_listener(&entry.name, MECHANISMS);
        let default = if passwords.is_empty() {
            "GSSAPI"
        } else {
            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
        };
        let mechanisms: Vec<_> = list(mechanisms.as_deref().unwrap_or(default))
            .map(str::to_uppercase)
            .collect();
        self.origins
            .insert(key.to_owned(), self.settings.origin(&name));
        if mechanisms.iter().any(|it| it == "GSSAPI") {
            let message = "GSSAPI is not supported; use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512";
            return Err(self.settings.refuse(&name, message));
        }
        let mut modules = Vec::new();
        let listener = entry.name.to_lowercase();
        self.settings.ignore(
            "sasl.jaas.config",
            "as in Kafka, it needs the listener's prefix",
        );
        for mechanism in &mechanisms {
            let name = format!(
                "listener.name.{listener}.{}.sasl.jaas.config",
                mechanism.to_lowercase()
            );
            let options = self
                .settings
                .take(&name, "listeners")
                .map(|it| jaas::options(&it));
            modules.extend(
                options
                    .transpose()
                    .map_err(|it| self.settings.refuse(&name, it))?,
            );
        }
        if modules.is_empty() {
            modules = self.jaas_file(&listener)?;
        }
        let options = modules.into_iter().flatten();
        passwords.extend(
            options.filter_map(|(name, it)| Some((name.strip_prefix("user_")?.to_owned(), it))),
        );
        if passwords.is_empty() && mechanisms == ["PLAIN"] {
            let name = format!("listener.name.{listener}.plain.sasl.jaas.config");
            return Err(self.settings.refuse(
                &name,
                "PLAIN needs users, as user_NAME=\"PASSWORD\", here or in the JAAS file of KAFKA_OPTS",
            ));
        }
        entry.sasl_mechanisms = Some(mechanisms);
        let user = |(name, password): (String, String)| {
            // The salt is the same on all brokers, so that a session of the console is, too.
            let salt = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
            let password = Secret::new(password);
            let derive = |it: &Mechanism| {
                Ok((
                    *it,
                    ottla_auth::derive(*it, &password, salt.as_ref(), ITERATIONS_DEFAULT)?,
                ))
            };
            let credentials: Result<_, ottla_auth::InvalidCredential> =
                Mechanism::ALL.iter().map(derive).collect();
            Ok((
                name.clone(),
                credentials
                    .map_err(|it| Refusal::new(&format!("the user {name}"), it.to_string()))?,
            ))
        };
        passwords.into_iter().map(user).collect()
    }

    fn bitnami_users(&mut self) -> Result<BTreeMap<String, String>, Refusal> {
        let [users, passwords] = ["client.users", "client.passwords"].map(|name| {
            let given = self.settings.take(name, "listeners").unwrap_or_default();
            let entries = given.split([',', ';', ' ']).filter(|it| !it.is_empty());
            entries.map(str::to_owned).collect::<Vec<_>>()
        });
        match users.len() == passwords.len() {
            true => Ok(users.into_iter().zip(passwords).collect()),
            false => Err(self
                .settings
                .refuse("client.passwords", "needs one password for each user")),
        }
    }

    /// The login modules of a listener in the file that `KAFKA_OPTS` names.
    fn jaas_file(&mut self, listener: &str) -> Result<Vec<BTreeMap<String, String>>, Refusal> {
        let path_in = |variable: &'static str| {
            let options = self.settings.peek(variable)?.split_whitespace();
            let mut paths = options
                .filter_map(|it| it.trim_matches(['"', '\'']).strip_prefix(JAAS_FILE_OPTION));
            Some((variable, paths.next_back()?.to_owned()))
        };
        let Some((variable, path)) = path_in("opts").or_else(|| path_in("extra.args")) else {
            return Ok(Vec::new());
        };
        self.settings.take(variable, "only its JAAS file");
        let sections =
            text_of(&path).and_then(|it| jaas::sections(&it).map_err(|it| format!("{path}: {it}")));
        let mut sections = sections.map_err(|it| self.settings.refuse(variable, it))?;
        let own = sections.remove(&format!("{listener}.KafkaServer"));
        Ok(own
            .or_else(|| sections.remove("KafkaServer"))
            .unwrap_or_default())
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

    /// Nodes protect their traffic only with certificates that name them. A single node has none,
    /// and keeps its internal port to itself.
    pub(super) fn secure_nodes(&mut self, between: &BetweenNodes) -> Result<(), Refusal> {
        let is_plaintext = [between.controllers, between.brokers] == [Protocol::Plaintext; 2];
        if is_plaintext || self.file.security.is_some() {
            return Ok(());
        }
        let listen = self.file.listen.internal.parse::<SocketAddr>();
        if let (true, 1, Ok(listen)) = (
            self.has_broker() && self.has_controller(),
            self.file.controllers.len(),
            listen,
        ) {
            let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, listen.port()));
            self.serve_nodes_at(listen, listen.to_string());
            self.settings.take(
                VOTERS,
                "controllers; on loopback, so no other node can join",
            );
            return Ok(());
        }
        let [certificate, key, ca] = ["certificate", "key", "authorities"]
            .map(|it| self.settings.origin(&format!("ottla.security.{it}")));
        Err(self.settings.refuse(
            "listener.security.protocol.map",
            format!(
                "TLS or SASL between nodes needs certificates that name the nodes; make them with \
             `ottla certs node`, and set {certificate}, {key} and {ca}"
            ),
        ))
    }
}
