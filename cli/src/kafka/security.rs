//! The settings of Kafka's clients for encryption and identity.

use ottla_auth::{Login, Secret};
use ottla_client::{Credentials, Security};
use ottla_java::client::{ClientSecurity, SaslLogin};
use ottla_tls::HostNames;

use super::properties::Properties;
use crate::exit::CommandResult;
use crate::output;

/// What the properties say, for gRPC and for Kafka's protocol.
pub struct Secured {
    pub security: Security,
    pub host_names: HostNames,
    pub login: Option<Login>,
}

/// Takes the settings that say how to connect.
pub fn take(properties: &mut Properties) -> CommandResult<Secured> {
    let ClientSecurity { stores, login } = properties.take_security()?;
    let is_encrypted = stores.is_some();
    Ok(Secured {
        host_names: stores
            .as_ref()
            .map(|it| it.host_names())
            .unwrap_or_default(),
        login: login.as_ref().map(|it| {
            Login::with_password(&it.mechanism, it.user.clone(), Secret::new(&it.password))
        }),
        security: Security {
            tls: stores
                .map(|it| it.files(|it| output::note(it)))
                .transpose()?,
            credentials: login.map(|it| credentials(it, is_encrypted)),
        },
    })
}

fn credentials(login: SaslLogin, is_encrypted: bool) -> Credentials {
    let SaslLogin { user, password, .. } = login;
    let credentials = Credentials::Password { user, password };
    // The tools send the password itself, which SCRAM is chosen to avoid.
    match login.mechanism == "PLAIN" && !is_encrypted {
        true => Credentials::WithoutTls(Box::new(credentials)),
        false => credentials,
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
        Ok(security.security)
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
