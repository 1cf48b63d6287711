//! The settings of Kafka's clients for encryption and identity.

use ottla_client::{Credentials, Security};
use ottla_java::jaas;

use super::properties::Properties;
use crate::exit::{CommandError, CommandResult};
use crate::output;

/// Takes the settings that say how to connect.
pub fn take(properties: &mut Properties) -> CommandResult<Security> {
    let protocol = properties.take("security.protocol");
    let protocol = protocol.map_or("PLAINTEXT".to_owned(), |it| it.to_uppercase());
    let (is_encrypted, has_user) = match protocol.as_str() {
        "PLAINTEXT" => (false, false),
        "SSL" => (true, false),
        "SASL_PLAINTEXT" => (false, true),
        "SASL_SSL" => (true, true),
        _ => {
            return Err(CommandError::usage(format_args!(
                "security.protocol cannot be '{protocol}'; use PLAINTEXT, SSL, SASL_PLAINTEXT or \
                 SASL_SSL"
            )));
        }
    };
    // As in Kafka, settings that the protocol does not need are no error.
    let stores = properties.take_stores();
    let login = Login::take(properties);
    Ok(Security {
        tls: is_encrypted
            .then(|| stores.files(|it| output::note(it)))
            .transpose()?,
        credentials: has_user
            .then(|| login.credentials(is_encrypted))
            .transpose()?,
    })
}

struct Login {
    mechanism: Option<String>,
    module: Option<String>,
}

impl Login {
    fn take(properties: &mut Properties) -> Login {
        Login {
            mechanism: properties.take("sasl.mechanism"),
            module: properties.take("sasl.jaas.config"),
        }
    }

    fn credentials(self, is_encrypted: bool) -> CommandResult<Credentials> {
        let mechanism = self.mechanism.unwrap_or_else(|| "GSSAPI".to_owned());
        if !["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"].contains(&mechanism.as_str()) {
            return Err(CommandError::usage(format_args!(
                "sasl.mechanism cannot be {mechanism}; use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"
            )));
        }
        let options = jaas::options(&self.module.unwrap_or_default())
            .map_err(|why| CommandError::usage(format_args!("sasl.jaas.config: {why}")))?;
        let option = |name: &str| options.get(name).filter(|it| !it.is_empty()).cloned();
        match (option("username"), option("password")) {
            (Some(user), Some(password)) => {
                let credentials = Credentials::Password { user, password };
                // The tools send the password itself, which SCRAM is chosen to avoid.
                Ok(match mechanism == "PLAIN" && !is_encrypted {
                    true => Credentials::WithoutTls(Box::new(credentials)),
                    false => credentials,
                })
            }
            _ => Err(CommandError::usage(
                "sasl.jaas.config needs a user and a password, such as \
                 org.apache.kafka.common.security.plain.PlainLoginModule required \
                 username=\"USER\" password=\"PASSWORD\";",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(pairs: &[(&str, &str)]) -> Result<Security, String> {
        let mut properties = Properties::default();
        for (name, value) in pairs {
            properties.put(name, value);
        }
        let security = take(&mut properties).map_err(|error| error.to_string())?;
        properties
            .refuse_rest()
            .map_err(|error| error.to_string())?;
        Ok(security)
    }

    #[test]
    fn a_login_module_names_user_and_password() {
        for module in [
            r#"a.b.PlainLoginModule required username="ann" password="s = \"x\";";"#,
            r#"a.b.ScramLoginModule required password="s = \"x\";" username=ann;"#,
        ] {
            let security = taken(&[
                ("security.protocol", "SASL_PLAINTEXT"),
                ("sasl.mechanism", "SCRAM-SHA-256"),
                ("sasl.jaas.config", module),
            ]);
            let expected = Credentials::Password {
                user: "ann".to_owned(),
                password: "s = \"x\";".to_owned(),
            };
            // Compared without showing the password.
            assert!(security.unwrap().credentials == Some(expected), "{module}");
        }
    }

    #[test]
    fn what_is_not_supported_is_named_with_what_to_do() {
        let ssl = ("security.protocol", "SSL");
        let sasl = ("security.protocol", "SASL_SSL");
        for (pairs, said) in [
            (
                vec![ssl, ("ssl.truststore.location", "t.jks")],
                "cannot read t.jks",
            ),
            (vec![sasl], "sasl.mechanism cannot be GSSAPI"),
            (vec![sasl, ("sasl.mechanism", "PLAIN")], "username="),
            (vec![("security.protocol", "TLS")], "cannot be 'TLS'"),
        ] {
            let refused = taken(&pairs).unwrap_err();
            assert!(refused.contains(said), "{pairs:?}: {refused}");
        }
        // Not needed, and so not looked at.
        let plain = taken(&[("ssl.truststore.location", "t.jks")]);
        assert_eq!(plain, Ok(Security::default()));
    }
}
