//! Kafka's settings for SASL: mechanisms, JAAS, Bitnami's users, OAuth and re-authentication.

use std::collections::BTreeMap;

use ottla_access::{Credential, Mechanism};
use ottla_auth::{ITERATIONS_DEFAULT, SaslMechanism, Secret};
use ottla_java::jaas;

use super::Translation;
use super::settings::{Refusal, list, text_of};
use crate::config::TokensSection;
use crate::config::listener::ListenerEntry;

pub(super) type Users = BTreeMap<String, Vec<(Mechanism, Credential)>>;
/// The options of a JAAS login module.
type Module = BTreeMap<String, String>;

pub(super) const MECHANISMS: &str = "sasl.enabled.mechanisms";
/// The password of every user of Bitnami's image, unless a variable has another.
pub(super) const BITNAMI_PASSWORD: &str = "bitnami";
const JAAS_FILE_OPTION: &str = "-Djava.security.auth.login.config=";
const JWKS: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// Kafka's own callback handlers, which do what Ottla does.
const HANDLERS: [&str; 4] = [
    "oauthbearer.OAuthBearerValidatorCallbackHandler",
    "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    "plain.internals.PlainServerCallbackHandler",
    "scram.internals.ScramServerCallbackHandler",
];

/// The SASL of a listener for clients.
pub(super) struct Sasl {
    pub mechanisms: Vec<SaslMechanism>,
    pub users: Users,
    pub reauthentication_ms: Option<i64>,
}

/// The options `user_NAME="PASSWORD"`.
pub(super) fn passwords(modules: Vec<Module>) -> impl Iterator<Item = (String, String)> {
    let options = modules.into_iter().flatten();
    options.filter_map(|(name, it)| Some((name.strip_prefix("user_")?.to_owned(), it)))
}

pub(super) fn users(
    passwords: impl IntoIterator<Item = (String, String)>,
) -> Result<Users, Refusal> {
    let user = |(name, password): (String, String)| {
        // The salt is the same on all brokers, so that a session of the console is, too.
        let salt = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
        let password = Secret::new(password);
        let derive = |it: &Mechanism| {
            ottla_auth::derive(*it, &password, salt.as_ref(), ITERATIONS_DEFAULT)
                .map(|derived| (*it, derived))
        };
        let credentials: Result<_, _> = Mechanism::ALL.iter().map(derive).collect();
        let credentials =
            credentials.map_err(|it| Refusal::new(&format!("the user {name}"), it.to_string()))?;
        Ok((name, credentials))
    };
    passwords.into_iter().map(user).collect()
}

/// The name of a setting for one mechanism of a listener.
pub(super) fn of_mechanism(listener: &str, mechanism: SaslMechanism, name: &str) -> String {
    format!("listener.name.{listener}.{mechanism}.{name}").to_lowercase()
}

impl Translation {
    pub(super) fn client_sasl(&mut self, entry: &ListenerEntry) -> Result<Sasl, Refusal> {
        let listener = &entry.name;
        let mut known = self.bitnami_users()?;
        let (given, name) = self.of_listener(listener, MECHANISMS);
        let default = if known.is_empty() && !self.settings.is_bitnami() {
            "GSSAPI"
        } else {
            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
        };
        let mechanisms = self.mechanisms(listener, &name, given.as_deref().unwrap_or(default))?;
        known.extend(passwords(self.jaas_modules(
            listener,
            &mechanisms,
            known.is_empty(),
        )?));
        if known.is_empty() && (given.is_none() || mechanisms == [SaslMechanism::Plain]) {
            if !self.settings.is_bitnami() {
                let name = of_mechanism(listener, SaslMechanism::Plain, "sasl.jaas.config");
                return Err(self.settings.refuse(
                    &name,
                    "PLAIN needs users, as user_NAME=\"PASSWORD\", here or in the JAAS file of \
                     KAFKA_OPTS",
                ));
            }
            self.warnings.push(format!(
                "the listener {listener} has Bitnami's default user, whose password is public; set \
                 KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"
            ));
            known.insert("user".to_owned(), BITNAMI_PASSWORD.to_owned());
        }
        if let Some((user, password)) = self
            .bitnami_login("inter.broker")
            .filter(|_| entry.client_port)
        {
            known.entry(user).or_insert(password);
        }
        Ok(Sasl {
            reauthentication_ms: self.reauthentication_ms(listener, &mechanisms)?,
            mechanisms,
            users: users(known)?,
        })
    }

    fn mechanisms(
        &mut self,
        listener: &str,
        name: &str,
        given: &str,
    ) -> Result<Vec<SaslMechanism>, Refusal> {
        let mut all = Vec::new();
        for text in list(given) {
            let Some(mechanism) = SaslMechanism::from_name(&text.to_uppercase()) else {
                let message = format!(
                    "{text} is not supported; use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"
                );
                return Err(self.settings.refuse(name, message));
            };
            let handler = of_mechanism(listener, mechanism, "sasl.server.callback.handler.class");
            let class = self
                .settings
                .peek(&handler)
                .and_then(|it| it.strip_prefix("org.apache.kafka.common.security."));
            if class.is_some_and(|it| HANDLERS.contains(&it)) {
                self.settings.take(&handler, "listeners");
            }
            if mechanism != SaslMechanism::OauthBearer || self.oauth(listener)? {
                all.push(mechanism);
            } else {
                self.warnings.push(format!(
                    "the listener {listener} offers no OAUTHBEARER: unsigned tokens are not \
                     accepted, and {JWKS} is missing"
                ));
            }
        }
        match all.is_empty() {
            true => Err(self.settings.refuse(
                name,
                format!("has no usable mechanism; OAUTHBEARER needs {JWKS}"),
            )),
            false => Ok(all),
        }
    }

    /// The setting of a mechanism, or else of its listener, or else the general one.
    fn most_specific(
        &mut self,
        listener: &str,
        mechanism: SaslMechanism,
        name: &str,
    ) -> Option<String> {
        self.settings
            .take(&of_mechanism(listener, mechanism, name), "listeners")
            .or_else(|| self.of_listener(listener, name).0)
    }

    /// Takes the issuer of a listener's tokens. Returns whether there is one.
    fn oauth(&mut self, listener: &str) -> Result<bool, Refusal> {
        if self.settings.peek("ottla.security.tokens.keys").is_some() {
            return Ok(true);
        }
        let mut take = |name| self.most_specific(listener, SaslMechanism::OauthBearer, name);
        let Some(url) = take(JWKS) else {
            return Ok(false);
        };
        let file = url.strip_prefix("file://").or(url.strip_prefix("file:"));
        let tokens = TokensSection {
            keys: file.unwrap_or(&url).to_owned(),
            issuer: take("sasl.oauthbearer.expected.issuer").unwrap_or_default(),
            audiences: list(&take("sasl.oauthbearer.expected.audience").unwrap_or_default())
                .map(str::to_owned)
                .collect(),
            user_claim: take("sasl.oauthbearer.sub.claim.name").unwrap_or_else(|| "sub".to_owned()),
        };
        if url.starts_with("http://") {
            self.warnings.push(format!(
                "{JWKS} has no TLS: whoever can change the keys can sign any token"
            ));
        }
        if tokens.audiences.is_empty() {
            self.warnings.push(
                "tokens for any audience are accepted; set sasl.oauthbearer.expected.audience"
                    .to_owned(),
            );
        }
        match *self.tokens.get_or_insert_with(|| tokens.clone()) == tokens {
            true => Ok(true),
            false => Err(self.settings.refuse(
                JWKS,
                "all listeners must have the same sasl.oauthbearer settings",
            )),
        }
    }

    /// The shortest time of a listener's mechanisms.
    fn reauthentication_ms(
        &mut self,
        listener: &str,
        mechanisms: &[SaslMechanism],
    ) -> Result<Option<i64>, Refusal> {
        const NAME: &str = "connections.max.reauth.ms";
        let times = mechanisms
            .iter()
            .filter_map(|it| self.most_specific(listener, *it, NAME));
        let times: Result<Vec<i64>, _> = times.map(|it| it.parse()).collect();
        let times = times.map_err(|_| self.settings.refuse(NAME, "is no whole number"))?;
        Ok(times.into_iter().filter(|it| *it > 0).min())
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

    /// The user and the password in Bitnami's variables for `controller` or `inter.broker`.
    pub(super) fn bitnami_login(&mut self, role: &str) -> Option<(String, String)> {
        let password = self
            .settings
            .take(&format!("{role}.password"), "links between nodes")?;
        Some((self.bitnami_user(role), password))
    }

    pub(super) fn bitnami_user(&mut self, role: &str) -> String {
        let default = if role == "controller" {
            "controller_user"
        } else {
            "user"
        };
        self.settings
            .take(&format!("{role}.user"), "links between nodes")
            .unwrap_or_else(|| default.to_owned())
    }

    /// The login modules of a listener: in its settings, and for the other mechanisms in the file
    /// that `KAFKA_OPTS` names. Unless that file is needed, it may be missing.
    pub(super) fn jaas_modules(
        &mut self,
        listener: &str,
        mechanisms: &[SaslMechanism],
        needs_file: bool,
    ) -> Result<Vec<Module>, Refusal> {
        self.settings.ignore(
            "sasl.jaas.config",
            "as in Kafka, it needs the listener's prefix",
        );
        let (mut modules, mut lacks_plain) = (Vec::new(), false);
        for mechanism in mechanisms {
            let name = of_mechanism(listener, *mechanism, "sasl.jaas.config");
            let options = self
                .settings
                .take(&name, "listeners")
                .map(|it| jaas::options(&it));
            lacks_plain |= options.is_none() && *mechanism == SaslMechanism::Plain;
            modules.extend(
                options
                    .transpose()
                    .map_err(|it| self.settings.refuse(&name, it))?,
            );
        }
        if modules.is_empty() || lacks_plain {
            modules.extend(self.jaas_file(listener, needs_file && modules.is_empty())?);
        }
        Ok(modules)
    }

    fn jaas_file(&mut self, listener: &str, is_needed: bool) -> Result<Vec<Module>, Refusal> {
        let named = self.jvm_options(JAAS_FILE_OPTION).pop();
        let Some((variable, path)) =
            named.filter(|it| is_needed || std::path::Path::new(&it.1).exists())
        else {
            return Ok(Vec::new());
        };
        self.settings.take(variable, super::jvm::USE);
        let sections =
            text_of(&path).and_then(|it| jaas::sections(&it).map_err(|it| format!("{path}: {it}")));
        let mut sections = sections.map_err(|it| self.settings.refuse(variable, it))?;
        let own = sections.remove(&format!("{}.KafkaServer", listener.to_lowercase()));
        Ok(own
            .or_else(|| sections.remove("KafkaServer"))
            .unwrap_or_default())
    }
}
