//! What a user needs to connect: a configuration for `ottla`, one for Kafka's clients, and the
//! files that they name. Pure.

use std::collections::BTreeMap;

pub(super) const AUTHORITIES: &str = "ca.crt";
pub(super) const CERTIFICATE: &str = "client.crt";
pub(super) const KEY: &str = "client.key";
pub(super) const FOR_OTTLA: &str = "client.toml";
pub(super) const FOR_KAFKA: &str = "client.properties";
const PASSWORD: &str = "password";

/// How a client authenticates.
#[derive(Clone, Copy)]
pub enum ClientLogin<'a> {
    /// With mTLS. Both are in PEM form.
    Certificate { certificate: &'a str, key: &'a str },
    /// With a password; Kafka's clients use SCRAM-SHA-512.
    Password { user: &'a str, password: &'a str },
}

/// The files of a user, by name. `trusted` has the certificates of the CAs.
pub fn client_files(
    login: ClientLogin<'_>,
    bootstrap: &[&str],
    trusted: &str,
) -> BTreeMap<&'static str, String> {
    let own = match login {
        ClientLogin::Certificate { certificate, key } => [(CERTIFICATE, certificate), (KEY, key)],
        ClientLogin::Password { user, password } => [("user", user), (PASSWORD, password)],
    };
    let mut files = BTreeMap::from([
        (AUTHORITIES, trusted.to_owned()),
        (FOR_OTTLA, for_ottla(login, bootstrap)),
        (FOR_KAFKA, for_kafka(login, bootstrap, trusted)),
    ]);
    files.extend(own.map(|(name, text)| (name, text.to_owned())));
    files
}

/// The client configuration of `ottla`.
fn for_ottla(login: ClientLogin<'_>, bootstrap: &[&str]) -> String {
    let mut text = String::new();
    let mut set = |name: &str, value: toml::Value| text += &format!("{name} = {value}\n");
    if !bootstrap.is_empty() {
        set("bootstrap", bootstrap.to_vec().into());
    }
    set("authorities", AUTHORITIES.into());
    match login {
        ClientLogin::Certificate { .. } => {
            set("certificate", CERTIFICATE.into());
            set("key", KEY.into());
        }
        ClientLogin::Password { user, .. } => {
            set("user", user.into());
            set("password_file", PASSWORD.into());
        }
    }
    text
}

/// The properties of Kafka's clients. They contain the certificates, because a path in them would
/// be relative to the program's working directory.
fn for_kafka(login: ClientLogin<'_>, bootstrap: &[&str], trusted: &str) -> String {
    let mut text = String::new();
    let mut set = |name: &str, value: &str| text += &format!("{name}={value}\n");
    if !bootstrap.is_empty() {
        set("bootstrap.servers", &bootstrap.join(","));
    }
    let protocol = match login {
        ClientLogin::Certificate { .. } => "SSL",
        ClientLogin::Password { .. } => "SASL_SSL",
    };
    set("security.protocol", protocol);
    set("ssl.truststore.type", "PEM");
    set("ssl.truststore.certificates", &lines(trusted));
    match login {
        ClientLogin::Certificate { certificate, key } => {
            set("ssl.keystore.type", "PEM");
            set("ssl.keystore.certificate.chain", &lines(certificate));
            set("ssl.keystore.key", &lines(key));
        }
        ClientLogin::Password { user, password } => {
            let module = format!(
                "org.apache.kafka.common.security.scram.ScramLoginModule required \
                 username=\"{user}\" password=\"{}\";",
                jaas_escaped(password)
            );
            set("sasl.mechanism", "SCRAM-SHA-512");
            set("sasl.jaas.config", &module);
        }
    }
    text
}

/// A quoted JAAS value in a properties file, which Java reads as ISO 8859-1.
fn jaas_escaped(value: &str) -> String {
    let escaped = value.encode_utf16().map(|unit| match u8::try_from(unit) {
        Ok(b'\\') => r"\\\\".to_owned(),
        Ok(b'"') => r#"\\""#.to_owned(),
        Ok(b'\n') => r"\\n".to_owned(),
        Ok(b'\r') => r"\\r".to_owned(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    });
    escaped.collect()
}

/// A value of several lines: each ends with an escaped line break, and is continued.
fn lines(value: &str) -> String {
    let lines: Vec<&str> = value.lines().collect();
    lines.join("\\n\\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_gets_files_for_both_protocols() {
        let password = ClientLogin::Password {
            user: "bob",
            password: "p4ss",
        };
        let files = client_files(password, &["b1:9092", "b2:9092"], "CA\n");
        let toml: toml::Table = files["client.toml"].parse().unwrap();
        assert_eq!(toml["bootstrap"].as_array().unwrap().len(), 2);
        assert_eq!(toml["user"].as_str(), Some("bob"));
        assert!(files["client.properties"].contains("username=\"bob\" password=\"p4ss\";"));
        assert_eq!(files["password"], "p4ss");
    }

    #[test]
    fn java_reads_any_password() {
        assert_eq!(jaas_escaped("a\\\"ä\n"), r#"a\\\\\\"\u00e4\\n"#);
    }
}
