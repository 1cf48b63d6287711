//! The settings by which a Kafka client encrypts its connections and logs in.

use std::collections::BTreeMap;

use crate::properties::resolve_providers;
use crate::{Stores, invalid, jaas};

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// Replaces the variables of config providers, and trims the values, as Kafka's clients do.
pub fn resolve(values: &mut BTreeMap<String, String>) -> anyhow::Result<()> {
    resolve_providers(values)?;
    for value in values.values_mut() {
        *value = value.trim_matches(|it| it <= ' ').to_owned();
    }
    Ok(())
}

/// Not `Debug`: it has passwords.
pub struct ClientSecurity {
    /// `None` without TLS.
    pub stores: Option<Stores>,
    /// `None` without SASL.
    pub login: Option<SaslLogin>,
}

pub struct SaslLogin {
    /// `PLAIN`, `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    pub mechanism: String,
    pub user: String,
    pub password: String,
}

impl ClientSecurity {
    /// Removes the settings from `properties`. Reads no file.
    pub fn take(properties: &mut BTreeMap<String, String>) -> anyhow::Result<ClientSecurity> {
        let protocol = properties.remove("security.protocol");
        let protocol = protocol.map_or("PLAINTEXT".to_owned(), |it| it.to_uppercase());
        let (is_encrypted, has_user) = match protocol.as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                return Err(invalid(format_args!(
                    "security.protocol cannot be '{protocol}'; use PLAINTEXT, SSL, SASL_PLAINTEXT \
                     or SASL_SSL"
                )));
            }
        };
        // As in Kafka, settings that the protocol does not need are no error.
        let stores = Stores::take(properties);
        let mechanism = properties.remove("sasl.mechanism");
        let module = properties.remove("sasl.jaas.config");
        Ok(ClientSecurity {
            stores: is_encrypted.then_some(stores),
            login: has_user.then(|| login(mechanism, module)).transpose()?,
        })
    }
}

fn login(mechanism: Option<String>, module: Option<String>) -> anyhow::Result<SaslLogin> {
    let mechanism = mechanism.unwrap_or_else(|| "GSSAPI".to_owned());
    if !MECHANISMS.contains(&mechanism.as_str()) {
        return Err(invalid(format_args!(
            "sasl.mechanism cannot be {mechanism}; use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"
        )));
    }
    let options = jaas::options(&module.unwrap_or_default())
        .map_err(|why| invalid(format_args!("sasl.jaas.config: {why}")))?;
    let option = |name: &str| options.get(name).filter(|it| !it.is_empty()).cloned();
    match (option("username"), option("password")) {
        (Some(user), Some(password)) => Ok(SaslLogin {
            mechanism,
            user,
            password,
        }),
        _ => Err(invalid(
            "sasl.jaas.config needs a user and a password, such as \
             org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"USER\" password=\"PASSWORD\";",
        )),
    }
}
