//! Kafka's `config.providers`: `${provider:[path:]key}` in a value stands for a property of another
//! file, a file of a directory, or an environment variable.

use std::collections::BTreeMap;

use anyhow::Context as _;
use regex::Regex;

use super::{read_bytes, read_file};
use crate::invalid;

const VARIABLE: &str = r"\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Replaces the variables. As in Kafka, one with an unknown provider or key stays as it is.
/// Returns the names of the settings that still have such a variable.
pub fn resolve(values: &mut BTreeMap<String, String>) -> anyhow::Result<Vec<String>> {
    let names = values.remove("config.providers").unwrap_or_default();
    let classes: BTreeMap<&str, String> = names
        .split(',')
        .map(str::trim)
        .filter_map(|name| {
            Some((
                name,
                values.remove(&format!("config.providers.{name}.class"))?,
            ))
        })
        .collect();
    let syntax = Regex::new(VARIABLE).context("invalid pattern")?;
    let parameters = values.extract_if(.., |name, _| {
        name.starts_with("config.providers.") && name.contains(".param.")
    });
    let parameters = BTreeMap::from_iter(parameters);
    let mut unresolved = Vec::new();
    for (name, value) in values {
        let (mut resolved, mut copied) = (String::new(), 0);
        for variable in syntax.captures_iter(value) {
            let path = variable.get(2).map_or("", |it| it.as_str());
            if let Some(class) = classes.get(&variable[1])
                && is_allowed(&parameters, &variable[1], path, &variable[3])?
                && let Some(provided) = provide(class.trim(), path, &variable[3])?
                && let Some(whole) = variable.get(0)
            {
                resolved += &value[copied..whole.start()];
                resolved += &provided;
                copied = whole.end();
            } else {
                unresolved.push(name.clone());
            }
        }
        *value = resolved + &value[copied..];
    }
    Ok(unresolved)
}

/// Applies a provider's `allowed.paths` and `allowlist.pattern`.
fn is_allowed(
    parameters: &BTreeMap<String, String>,
    provider: &str,
    path: &str,
    key: &str,
) -> anyhow::Result<bool> {
    let parameter = |name| parameters.get(&format!("config.providers.{provider}.param.{name}"));
    let pattern = parameter("allowlist.pattern").map(|it| Regex::new(&format!("^(?:{it})$")));
    let pattern = pattern.transpose().context("invalid allowlist.pattern")?;
    let target = std::path::Path::new(path).join(key);
    let is_within = |folders: &String| {
        target.iter().all(|it| it != "..")
            && folders
                .split(',')
                .any(|it| !it.trim().is_empty() && target.starts_with(it.trim()))
    };
    Ok(pattern.is_none_or(|it| it.is_match(key))
        && parameter("allowed.paths").is_none_or(is_within))
}

fn provide(class: &str, path: &str, key: &str) -> anyhow::Result<Option<String>> {
    match class.strip_prefix(PACKAGE) {
        Some("FileConfigProvider") => Ok(read_file(path)?.remove(key)),
        Some("DirectoryConfigProvider") => {
            // As in Kafka, the value has the line ends of its file.
            let file = format!("{path}/{key}");
            let value = ottla_text::decode(&read_bytes(&file)?);
            Ok(Some(value.with_context(|| format!("cannot read {file}"))?))
        }
        Some("EnvVarConfigProvider") => Ok(std::env::var(key).ok()),
        _ => Err(invalid(format_args!(
            "the config provider {class} is not supported; use Kafka's FileConfigProvider, \
             DirectoryConfigProvider or EnvVarConfigProvider"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(class: &str, value: &str) -> Option<String> {
        let mut values = BTreeMap::from([
            ("config.providers".to_owned(), "o, p".to_owned()),
            (
                "config.providers.p.class".to_owned(),
                format!("{PACKAGE}{class}ConfigProvider"),
            ),
            ("a".to_owned(), value.to_owned()),
        ]);
        resolve(&mut values).ok()?;
        values.remove("a")
    }

    #[test]
    fn variables_come_from_files_directories_and_the_environment() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("f"), "k=v").unwrap();
        let dir = dir.path().display();
        let twice = format!("<${{p:{dir}/f:k}}${{other:k}}${{p:{dir}/f:k}}>");
        assert_eq!(resolved("File", &twice).unwrap(), "<v${other:k}v>");
        assert_eq!(
            resolved("Directory", &format!("${{p:{dir}:f}}")).unwrap(),
            "k=v"
        );
        assert_eq!(resolved("EnvVar", "${p:PATH}"), std::env::var("PATH").ok());
        assert_eq!(resolved("Vault", "${p:k}"), None);
    }
}
