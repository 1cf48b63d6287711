//! How nodes secure their links: as the controller listener and the listener between brokers say.

use std::net::{Ipv4Addr, SocketAddr};

use ottla_auth::{SaslMechanism, Secret};
use ottla_controller::bootstrap::Mode;
use ottla_tls::{Files, HostNames, PrincipalMapping};

use super::Translation;
use super::listeners::BetweenNodes;
use super::quorum::VOTERS;
use super::sasl::{self, BITNAMI_PASSWORD, MECHANISMS, Users};
use super::settings::{Refusal, list};
use crate::config::listener::{ClientAuth, ListenerEntry, Protocol};

/// The two links of a node. By default both are `PLAINTEXT`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LinkSettings {
    pub controller: LinkSecurity,
    pub broker: LinkSecurity,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct LinkSecurity {
    pub tls: Option<LinkTls>,
    pub sasl: Option<LinkSasl>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct LinkTls {
    /// A broker may have no certificate for the controller listener.
    pub files: Files,
    pub client_auth: ClientAuth,
    pub principal_mapping: PrincipalMapping,
    pub host_names: HostNames,
}

#[derive(Debug, Clone)]
pub struct LinkSasl {
    /// What this node logs in with.
    pub mechanism: SaslMechanism,
    pub user: String,
    pub password: Secret,
    /// What other nodes may log in with.
    pub mechanisms: Vec<SaslMechanism>,
    /// The users of the listener's JAAS configuration.
    pub users: Users,
    /// This node's own user.
    pub own: Users,
}

impl PartialEq for LinkSasl {
    fn eq(&self, other: &LinkSasl) -> bool {
        (self.mechanism, &self.mechanisms, &self.users, &self.own)
            == (other.mechanism, &other.mechanisms, &other.users, &other.own)
    }
}

impl LinkSettings {
    pub fn is_secured(&self) -> bool {
        *self != LinkSettings::default()
    }
}

impl LinkSecurity {
    pub fn protocol(&self) -> Protocol {
        match (&self.tls, &self.sasl) {
            (None, None) => Protocol::Plaintext,
            (Some(_), None) => Protocol::Ssl,
            (None, Some(_)) => Protocol::SaslPlaintext,
            (Some(_), Some(_)) => Protocol::SaslSsl,
        }
    }
}

impl Translation {
    /// `None` if the node has Ottla's own certificates. A single node needs no credentials for its
    /// links; without them, it keeps its internal port to itself.
    pub(super) fn links(
        &mut self,
        between: &BetweenNodes,
    ) -> Result<Option<LinkSettings>, Refusal> {
        if self.file.security.is_some() {
            return Ok(None);
        }
        let is_local = |it: &str| it.starts_with("localhost:") || it.starts_with("127.");
        let is_local = self
            .file
            .advertise
            .internal
            .as_deref()
            .is_some_and(is_local);
        let links = match self.both_links(between) {
            Ok(links) if !(is_local && links.is_secured() && self.is_single()) => {
                return Ok(Some(links));
            }
            Ok(links) => links,
            Err(refusal) if self.is_single() => {
                self.warnings.push(format!(
                    "no other node can join this one: {}: {}",
                    refusal.name, refusal.message
                ));
                self.settings.take(
                    VOTERS,
                    "controllers; on loopback, so no other node can join",
                );
                LinkSettings::default()
            }
            Err(refusal) => return Err(refusal),
        };
        if let Ok(listen) = self.file.listen.internal.parse::<SocketAddr>()
            && !listen.ip().is_loopback()
        {
            let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, listen.port()));
            self.serve_nodes_at(listen, listen.to_string());
        }
        Ok(Some(links))
    }

    /// Whether the configuration names no other node.
    fn is_single(&self) -> bool {
        self.has_broker()
            && self.has_controller()
            && self.file.controllers.len() == 1
            && self.servers.len() <= 1
            && self.bootstrap.mode != Mode::Join
    }

    fn both_links(&mut self, between: &BetweenNodes) -> Result<LinkSettings, Refusal> {
        let mut controller = ListenerEntry {
            name: between.controller_name.clone(),
            protocol: Some(between.controllers),
            ..ListenerEntry::default()
        };
        if between.controllers.has_tls() {
            self.tls(&mut controller, &|key| {
                format!("the controller listener's {key}")
            })?;
            if self.has_controller() && controller.certificate.is_none() {
                return Err(self.settings.refuse(
                    "ssl.keystore.location",
                    "is missing; the controller listener has TLS",
                ));
            }
        }
        let broker = self
            .file
            .listeners
            .iter()
            .find(|it| it.client_port)
            .cloned()
            .unwrap_or_default();
        Ok(LinkSettings {
            controller: self.link(&controller, "controller")?,
            broker: self.link(&broker, "inter.broker")?,
        })
    }

    /// `role` is the word for the link in the names of settings.
    fn link(&mut self, entry: &ListenerEntry, role: &str) -> Result<LinkSecurity, Refusal> {
        let protocol = entry.protocol.unwrap_or(Protocol::Plaintext);
        Ok(LinkSecurity {
            tls: protocol
                .has_tls()
                .then(|| self.link_tls(entry))
                .transpose()?,
            sasl: protocol
                .has_sasl()
                .then(|| self.link_sasl(&entry.name, role))
                .transpose()?,
        })
    }

    fn link_tls(&mut self, entry: &ListenerEntry) -> Result<LinkTls, Refusal> {
        let client_auth = entry.client_auth.unwrap_or_default();
        let public = || ottla_tls::public_authorities().filter(|_| client_auth == ClientAuth::None);
        let Some(ca) = entry.ca.clone().or_else(public) else {
            let message = format!(
                "is missing; nodes verify each other on the listener {}",
                entry.name
            );
            return Err(self.settings.refuse("ssl.truststore.location", message));
        };
        let rules = entry
            .principal_mapping_rules
            .as_deref()
            .unwrap_or_default()
            .parse();
        let (algorithm, _) = self.of_listener(&entry.name, "ssl.endpoint.identification.algorithm");
        Ok(LinkTls {
            files: Files {
                certificate: entry.certificate.clone(),
                key: entry.key.clone(),
                authorities: Some(ca),
            },
            client_auth,
            principal_mapping: rules
                .map_err(|it: String| self.settings.refuse("ssl.principal.mapping.rules", it))?,
            host_names: if algorithm.as_deref() == Some("") {
                HostNames::Ignored
            } else {
                HostNames::OrCommonName
            },
        })
    }

    fn link_sasl(&mut self, listener: &str, role: &str) -> Result<LinkSasl, Refusal> {
        let usable = |name: &str| {
            SaslMechanism::from_name(&name.to_uppercase())
                .filter(|it| *it != SaslMechanism::OauthBearer)
        };
        let name = format!("sasl.mechanism.{role}.protocol");
        let Some(mechanism) = self
            .settings
            .take(&name, "links between nodes")
            .as_deref()
            .and_then(usable)
        else {
            let message = format!(
                "must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512, because nodes log in at the \
                 listener {listener}"
            );
            return Err(self.settings.refuse(&name, message));
        };
        let enabled = self.of_listener(listener, MECHANISMS).0.unwrap_or_default();
        let others = list(&enabled)
            .filter_map(usable)
            .filter(|it| *it != mechanism);
        let mechanisms = Vec::from_iter([mechanism].into_iter().chain(others));
        let of_bitnami = self.bitnami_login(role);
        let modules = self.jaas_modules(listener, &[mechanism], of_bitnami.is_none())?;
        let of_jaas = modules
            .into_iter()
            .find_map(|mut it| it.remove("username").zip(it.remove("password")));
        let (user, password) = match of_jaas.or(of_bitnami) {
            Some(login) => login,
            None if self.settings.is_bitnami() && !self.is_single() => {
                self.warnings.push(format!(
                    "nodes log in at the listener {listener} with Bitnami's public default password"
                ));
                (self.bitnami_user(role), BITNAMI_PASSWORD.to_owned())
            }
            None => {
                let name = sasl::of_mechanism(listener, mechanism, "sasl.jaas.config");
                return Err(self.settings.refuse(
                    &name,
                    "needs username and password, with which this node logs in at the others",
                ));
            }
        };
        Ok(LinkSasl {
            users: sasl::users(sasl::passwords(self.jaas_modules(
                listener,
                &mechanisms,
                false,
            )?))?,
            own: sasl::users([(user.clone(), password.clone())])?,
            mechanism,
            mechanisms,
            user,
            password: Secret::new(password),
        })
    }
}
