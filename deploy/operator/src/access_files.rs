//! What a user needs to connect, as the Secret has it: a configuration for `ottla`, and one for
//! Kafka's clients. Pure.

use std::collections::BTreeMap;

use crate::authority::Issued;

/// What the user proves its identity with.
pub enum Proof<'a> {
    Certificate(&'a Issued),
    Password(&'a str),
}

/// The files of a user. `trusted` has the certificates of the authority.
pub fn files(
    user: &str,
    proof: &Proof<'_>,
    bootstrap: &str,
    trusted: &str,
) -> BTreeMap<&'static str, String> {
    let addresses: Vec<&str> = bootstrap.split(',').collect();
    let mut ottla = format!("bootstrap = {addresses:?}\nauthorities = \"ca.crt\"\n");
    let mut kafka = format!(
        "bootstrap.servers={bootstrap}\nssl.truststore.type=PEM\n\
         ssl.truststore.certificates={}\n",
        lines(trusted)
    );
    let mut files = BTreeMap::from([("ca.crt", trusted.to_owned())]);
    match proof {
        Proof::Certificate(own) => {
            ottla.push_str("certificate = \"client.crt\"\nkey = \"client.key\"\n");
            kafka.push_str(&format!(
                "security.protocol=SSL\nssl.keystore.type=PEM\n\
                 ssl.keystore.certificate.chain={}\nssl.keystore.key={}\n",
                lines(&own.certificate),
                lines(&own.key)
            ));
            files.insert("client.crt", own.certificate.clone());
            files.insert("client.key", own.key.clone());
        }
        Proof::Password(password) => {
            ottla.push_str(&format!("user = {user:?}\npassword_file = \"password\"\n"));
            kafka.push_str(&format!(
                "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
                 sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
                 username=\"{user}\" password=\"{}\";\n",
                jaas_escaped(password)
            ));
            files.insert("user", user.to_owned());
            files.insert("password", (*password).to_owned());
        }
    }
    files.insert("client.toml", ottla);
    files.insert("client.properties", kafka);
    files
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
        let password = Proof::Password("p4ss");
        let files = files("bob", &password, "b1:9092,b2:9092", "CA\n");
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
