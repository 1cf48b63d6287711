//! Settings as Kafka's clients take them: from a file of Java properties, and as `key=value`. Pure,
//! except for reading the file.

use std::collections::BTreeMap;

use ottla_java::client::{self, ClientSecurity};
use ottla_java::properties::read_file;

use super::flags::Given;
use crate::exit::{CommandError, CommandResult};
use crate::output;

/// Settings that a tool has not looked at yet. Each tool takes those that it knows.
#[derive(Debug, Default)]
pub struct Properties {
    values: BTreeMap<String, String>,
}

impl Properties {
    /// The settings of a file and of repeated `key=value` flags, which take precedence.
    pub fn given(given: &Given, file: &str, pairs: Option<&str>) -> CommandResult<Properties> {
        let mut values = match given.text(file) {
            Some(path) => read_file(path)?,
            None => BTreeMap::new(),
        };
        let pairs = pairs.map(|flag| given.texts(flag)).unwrap_or_default();
        values.extend(pairs.into_iter().map(pair));
        Ok(Properties { values })
    }

    /// The settings of a client. Kafka trims their values, unlike those of formatters and readers.
    pub fn of_client(given: &Given, pairs: Option<&str>) -> CommandResult<Properties> {
        let mut properties = Properties::given(given, "command-config", pairs)?;
        if properties.values.contains_key("authorities") {
            output::note(
                "WARN: --command-config needs Kafka's properties, such as client.properties; this \
                 file looks like the TOML file for --client-config",
            );
        }
        client::resolve(&mut properties.values)?;
        Ok(properties)
    }

    pub fn take(&mut self, name: &str) -> Option<String> {
        self.values.remove(name)
    }

    /// A setting that is true or false; anything but `true` is false, as in Kafka.
    pub fn take_bool(&mut self, name: &str) -> Option<bool> {
        let value = self.take(name)?;
        Some(value.trim().eq_ignore_ascii_case("true"))
    }

    pub fn take_number<T: std::str::FromStr>(&mut self, name: &str) -> CommandResult<Option<T>> {
        let Some(value) = self.take(name) else {
            return Ok(None);
        };
        let number = value.trim().parse().ok();
        let wrong = || CommandError::usage(format_args!("{name} cannot be '{value}'"));
        number.map(Some).ok_or_else(wrong)
    }

    /// Takes the settings of TLS and SASL.
    pub fn take_security(&mut self) -> CommandResult<ClientSecurity> {
        Ok(ClientSecurity::take(&mut self.values)?)
    }

    /// Sets a value that takes precedence over the given one.
    pub fn put(&mut self, name: &str, value: &str) {
        self.values.insert(name.to_owned(), value.to_owned());
    }

    /// Warns of the settings that were not taken. Kafka's clients ignore those that they do not
    /// know, so that tools and applications can share a file.
    pub fn ignore_rest(self) {
        let names: Vec<String> = self.values.into_keys().collect();
        if let Some(warning) = ignored(&names) {
            output::note(warning);
        }
    }

    /// Refuses the settings that were not taken.
    pub fn refuse_rest(self) -> CommandResult {
        match self.values.keys().next() {
            Some(name) => Err(CommandError::usage(format_args!(
                "the property {name} is not supported; leave it out"
            ))),
            None => Ok(()),
        }
    }
}

/// Shows only names that look like settings: a line whose continuation is missing may be a secret.
fn ignored(names: &[String]) -> Option<String> {
    let shown = names.iter().map(|name| {
        let is_plain = name
            .bytes()
            .all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_'));
        if is_plain { name.as_str() } else { "…" }
    });
    let mut shown: Vec<&str> = shown.collect();
    shown.dedup();
    (!shown.is_empty()).then(|| format!("WARN: this tool ignores {}", shown.join(", ")))
}

/// Splits `key=value`. Without an equals sign the value is empty.
fn pair(text: &str) -> (String, String) {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    (key.to_owned(), value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_no_tool_takes_is_refused_by_name() {
        let mut properties = Properties::default();
        properties.put("acks", "1");
        properties.put("sasl.mechanism", "PLAIN");
        properties.put("parse.key", " TRUE");
        assert_eq!(properties.take_number("acks").unwrap(), Some(1));
        assert_eq!(properties.take_bool("parse.key"), Some(true));
        let refused = properties.refuse_rest().unwrap_err().to_string();
        assert!(refused.contains("sasl.mechanism"), "{refused}");
        assert_eq!(pair("a=b=c"), ("a".to_owned(), "b=c".to_owned()));
    }

    #[test]
    fn a_warning_names_ignored_settings_but_no_line_of_a_key() {
        let names = ["MIGHAgEA", "Zm9v", "acks"].map(str::to_owned);
        assert_eq!(ignored(&names).unwrap(), "WARN: this tool ignores …, acks");
        assert_eq!(ignored(&[]), None);
    }
}
