//! The configuration that comes with a user's certificate: a file for `ottla`, and one for Kafka's
//! clients. Pure.

use std::fmt::Write as _;

use super::authority::Issued;

/// The names of the files beside the configuration.
pub const AUTHORITIES: &str = "ca.crt";
pub const CERTIFICATE: &str = "client.crt";
pub const KEY: &str = "client.key";

/// The client configuration of `ottla`.
pub fn for_ottla(bootstrap: &[String]) -> String {
    let mut text = String::new();
    let mut set = |name: &str, value: toml::Value| text += &format!("{name} = {value}\n");
    if !bootstrap.is_empty() {
        set("bootstrap", bootstrap.to_vec().into());
    }
    set("authorities", AUTHORITIES.into());
    set("certificate", CERTIFICATE.into());
    set("key", KEY.into());
    text
}

/// The properties of Kafka's clients. They contain the certificates, because a path in them would
/// be relative to the program's working directory.
pub fn for_kafka(bootstrap: &[String], authorities: &str, own: &Issued) -> String {
    let mut text = String::new();
    let mut set = |name: &str, value: &str| {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{name}={value}");
    };
    if !bootstrap.is_empty() {
        set("bootstrap.servers", &bootstrap.join(","));
    }
    set("security.protocol", "SSL");
    set("ssl.truststore.type", "PEM");
    set("ssl.truststore.certificates", &lines(authorities));
    set("ssl.keystore.type", "PEM");
    set("ssl.keystore.certificate.chain", &lines(&own.certificate));
    set("ssl.keystore.key", &lines(&own.key));
    text
}

/// A value of several lines: each ends with an escaped line break, and is continued.
fn lines(value: &str) -> String {
    let lines: Vec<&str> = value.lines().collect();
    lines.join("\\n\\\n")
}
