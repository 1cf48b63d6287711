//! Kafka's settings from all their sources, and what becomes of each.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ottla_java::properties;
use ottla_model::config::Scope;
use ottla_views::nearest::nearest;
use serde::Serialize;

use crate::config::Protocol;
use crate::config::file::ConfigFile;

/// Where Kafka's settings come from. Later sources take precedence.
#[derive(Debug, Default)]
pub struct Sources {
    /// `server.properties`.
    pub file: Option<PathBuf>,
    /// The environment.
    pub variables: BTreeMap<String, String>,
    /// `name=value`.
    pub overrides: Vec<String>,
    /// Whether this machine can listen on IPv6.
    pub has_ipv6: bool,
    /// Gets warnings about keystores while they are read.
    pub warn: Option<fn(&str)>,
}

/// What became of a setting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// What it stands for.
    Taken(String),
    /// Why.
    NoEffect(String),
}

/// A setting that stops the start.
#[derive(Debug)]
pub(super) struct Refusal {
    pub name: String,
    pub message: String,
}

impl Refusal {
    pub fn new(name: &str, message: impl Into<String>) -> Refusal {
        Refusal {
            name: name.to_owned(),
            message: message.into(),
        }
    }
}

struct Given {
    /// The variable or the key.
    origin: String,
    value: String,
    outcome: Option<Outcome>,
}

/// By their names, in which any run of `.`, `_` and `-` is one dot: variables cannot tell them
/// apart.
pub(super) struct Settings {
    given: BTreeMap<String, Given>,
    /// The beginning of the variables that the user writes; empty for a file.
    prefix: &'static str,
    /// Where empty values were given, and which value each one removed.
    empty: BTreeMap<String, Option<String>>,
    /// The text with placeholders of each resolved setting, which errors show instead of its value.
    placeholders: BTreeMap<String, String>,
    /// The settings with a placeholder that no provider resolves.
    unresolved: Vec<String>,
}

/// Variables without a prefix that Kafka's images read.
const UNPREFIXED: [&str; 3] = ["CLUSTER_ID", "EXTRA_ARGS", "STORAGE_FORMAT_ARGS"];

/// Settings of a node whose misspelling changes much.
const OF_NODES: [&str; 5] = [
    "advertised.listeners",
    "authorizer.class.name",
    "log.dirs",
    "ssl.client.auth",
    "super.users",
];

/// Why settings that begin so have no effect. The first that fits counts.
const NO_EFFECT: [(&[&str], &str); 10] = [
    (
        &[
            "extra.args",
            "jmx.",
            "heap.opts",
            "opts",
            "jvm.",
            "gc.",
            "metric.reporters",
            "metrics.",
        ],
        "there is no JVM; /metrics serves Prometheus",
    ),
    (
        &["log4j", "tools.log4j"],
        "set levels with --log-level or RUST_LOG",
    ),
    (&["log.cleaner.enable"], "compaction always runs"),
    (
        &["replica.selector.class"],
        "consumers with client.rack always read from a replica in their rack",
    ),
    (&["zookeeper."], "there is no ZooKeeper"),
    (
        &["share.coordinator.", "share.fetch."],
        "the group coordinator stores the state of share groups, in __consumer_offsets",
    ),
    (
        &["group.streams.assignors"],
        "the assignor is always sticky",
    ),
    (
        &["group.streams.topology.description."],
        "descriptions of topologies are not stored",
    ),
    (
        &[
            "num.",
            "socket.",
            "replica.",
            "queued.",
            "background.",
            "log.cleaner.",
        ],
        "Ottla has no such setting; it sizes its threads and buffers itself",
    ),
    (&[""], "Ottla has no such setting"),
];

/// Settings of TLS whose protection would not hold.
const UNSUPPORTED_TLS: [&str; 3] = [
    "ssl.cipher.suites",
    "ssl.engine.factory.class",
    "ssl.provider",
];

/// The beginnings of variables that the scripts of images read themselves, so that the escapes of a
/// properties file do not apply.
const VERBATIM: [&str; 5] = ["OPTS", "JMX_", "JVM_", "OTTLA_", "CREATE_TOPICS"];

/// Bitnami's variables that a variable with the ending `_FILE` may stand for.
const FROM_FILES: [&str; 10] = [
    "certificate.password",
    "client.passwords",
    "client.users",
    "cluster.id",
    "controller.password",
    "controller.user",
    "initial.controllers",
    "inter.broker.password",
    "inter.broker.user",
    "kraft.cluster.id",
];

/// Settings of TLS and SASL that are ignored without a warning.
const HARMLESS: [&str; 13] = [
    "sasl.client.",
    "sasl.kerberos.",
    "sasl.login.",
    "sasl.mechanism",
    "ssl.allow.",
    "ssl.endpoint.",
    "ssl.keymanager.",
    "ssl.keystore.",
    "ssl.key.",
    "ssl.protocol",
    "ssl.secure.random.",
    "ssl.trustmanager.",
    "ssl.truststore.",
];

/// Settings that promise a protection or a feature that Ottla does not have, with the values that
/// promise nothing.
const UNSUPPORTED: [(&str, &[&str]); 6] = [
    ("alter.config.policy.class.name", &[]),
    ("create.topic.policy.class.name", &[]),
    ("delegation.token.master.key", &[]),
    ("delegation.token.secret.key", &[]),
    (
        "principal.builder.class",
        &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
    ),
    ("security.providers", &[]),
];

/// In the names of settings in which a placeholder must not be taken literally.
const SECRET_WORDS: [&str; 4] = ["jaas", "password", "secret", "users"];

/// The ends of the names of limits that Ottla does not enforce, each with what to use instead.
const UNENFORCED_LIMITS: [(&str, &str); 4] = [
    (
        "client.quota.callback.class",
        "quotas for users and client ids",
    ),
    (
        "connection.failed.authentication.delay.ms",
        "the quota connection_creation_rate",
    ),
    (
        "max.connection.creation.rate",
        "kafka-configs to set max.connection.creation.rate",
    ),
    (
        "max.connections",
        "max.connections without a listener's prefix",
    ),
];

fn unenforced_limit(name: &str) -> Option<String> {
    let (_, instead) = UNENFORCED_LIMITS.iter().find(|it| name.ends_with(it.0))?;
    Some(format!("this limit is not enforced; use {instead}"))
}

pub(super) fn list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|it| !it.is_empty())
}

fn normalized(name: &str) -> String {
    let parts = name.split(['.', '_', '-']).filter(|it| !it.is_empty());
    parts.collect::<Vec<_>>().join(".").to_lowercase()
}

/// Kafka's names often differ by a whole word; a typo leaves a word similar.
fn is_typo(name: &str, known: &str) -> bool {
    let mut words = name.split('.').zip(known.split('.'));
    name.split('.').count() == known.split('.').count()
        && words.all(|(word, known)| nearest(word, [known]).is_some())
}

/// Kubernetes tells pods of a service named `kafka` by such variables.
fn is_service_link(name: &str, value: &str) -> bool {
    let words = Vec::from_iter(name.split('_'));
    let is_port =
        |it: &[&str]| matches!(it, ["PORT", number, "TCP"] if number.parse::<u16>().is_ok());
    value.starts_with("tcp://") && name.ends_with("_PORT")
        || name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT") && value.parse::<u16>().is_ok()
        || words.windows(3).any(is_port)
}

fn unescaped(name: &str, variable: &str, value: &str) -> Result<String, Refusal> {
    if VERBATIM.iter().any(|it| name.starts_with(it)) || FROM_FILES.contains(&&*normalized(name)) {
        return Ok(value.to_owned());
    }
    let malformed = || Refusal::new(variable, r"has a malformed \uxxxx; write a backslash as \\");
    properties::value_of_variable(value).ok_or_else(malformed)
}

/// The text of a file that a setting names.
pub(super) fn text_of(path: &str) -> Result<String, String> {
    properties::read_text(path).map_err(|error| format!("{error:#}"))
}

impl Settings {
    pub fn read(sources: &Sources) -> Result<Settings, Refusal> {
        let values = match &sources.file {
            Some(file) => properties::read_file(&file.to_string_lossy())
                .map_err(|error| Refusal::new("--config", format!("{error:#}")))?,
            None => BTreeMap::new(),
        };
        let mut settings = Settings {
            given: BTreeMap::new(),
            prefix: "",
            empty: BTreeMap::new(),
            placeholders: BTreeMap::new(),
            unresolved: Vec::new(),
        };
        values
            .iter()
            .for_each(|(name, value)| settings.put(name, name, value));
        for prefix in ["KAFKA_", "KAFKA_CFG_"] {
            for (variable, value) in &sources.variables {
                let name = variable
                    .strip_prefix(prefix)
                    .filter(|it| !it.starts_with("CFG_"));
                if let Some(name) = name.filter(|_| !is_service_link(variable, value)) {
                    settings.put(name, variable, &unescaped(name, variable, value)?);
                    settings.prefix = if sources.file.is_none() { prefix } else { "" };
                } else if UNPREFIXED.contains(&variable.as_str()) {
                    settings.put(variable, variable, value);
                }
            }
        }
        for pair in &sources.overrides {
            let (name, value) = pair
                .split_once('=')
                .ok_or_else(|| Refusal::new("--override", "write name=value"))?;
            settings.put(name, name, value);
        }
        settings.read_files()?;
        settings.resolve_providers()?;
        Ok(settings)
    }

    fn read_files(&mut self) -> Result<(), Refusal> {
        for name in FROM_FILES {
            let variable = format!("{name}.file");
            // As in Bitnami's image, a file that is missing is passed over.
            self.ignore(&variable, "the file does not exist");
            if let Some(path) = self.peek(&variable).filter(|it| Path::new(it).exists()) {
                let text = text_of(path).map_err(|it| self.refuse(&variable, it))?;
                self.put(name, &self.origin(&variable), &text);
                self.given.remove(&variable);
            }
        }
        Ok(())
    }

    /// Whether the variables are those of Bitnami's image.
    pub fn is_bitnami(&self) -> bool {
        self.prefix == "KAFKA_CFG_"
    }

    /// Replaces the placeholders of config providers, once, in the merged settings.
    fn resolve_providers(&mut self) -> Result<(), Refusal> {
        const PROVIDERS: &str = "config.providers";
        const USE: &str = "placeholders";
        let given = self
            .given
            .iter()
            .map(|(name, it)| (name.clone(), it.value.clone()));
        let mut values = BTreeMap::from_iter(given);
        for provider in list(&self.take(PROVIDERS, USE).unwrap_or_default()) {
            for key in ["class", "param.allowed.paths", "param.allowlist.pattern"] {
                let name = format!("{PROVIDERS}.{provider}.{key}");
                values.extend(self.take(&name, USE).map(|value| (name, value)));
            }
        }
        let unresolved = properties::resolve_providers(&mut values)
            .map_err(|it| self.refuse(PROVIDERS, format!("{it:#}")))?;
        let is_secret = |name: &&String| SECRET_WORDS.iter().any(|it| name.contains(it));
        if let Some(name) = unresolved.iter().find(is_secret) {
            let message = format!(
                "has a placeholder that no config provider resolves; check its key and path, and that {} names its provider, with a class",
                self.origin(PROVIDERS)
            );
            return Err(self.refuse(name, message));
        }
        self.unresolved = unresolved;
        for (name, value) in values {
            if let Some(given) = self.given.get(&name).filter(|it| it.value != value) {
                self.placeholders.insert(name.clone(), given.value.clone());
                self.put(&name, &given.origin.clone(), &value);
            }
        }
        Ok(())
    }

    /// An empty value is none, but for the cleanup policy that keeps everything, and for the check
    /// of host names that it turns off.
    fn put(&mut self, name: &str, origin: &str, value: &str) {
        let given = Given {
            origin: origin.to_owned(),
            value: value.trim().to_owned(),
            outcome: None,
        };
        let name = normalized(name);
        if given.value.is_empty()
            && name != "log.cleanup.policy"
            && !name.ends_with("ssl.endpoint.identification.algorithm")
        {
            let removed = self.given.remove(&name).map(|it| it.origin);
            self.empty.insert(given.origin, removed);
        } else {
            self.given.insert(name, given);
        }
    }

    /// Settings that an empty value removed, unenforced limits, and misspelt names. Call it last.
    pub fn warnings(&self) -> Vec<String> {
        let removed = self.empty.iter().filter_map(|(origin, removed)| {
            let removed = removed.as_ref()?;
            Some(format!("{origin} is empty, and so removes {removed}"))
        });
        let unknown = self.given.iter().filter(|(_, it)| it.outcome.is_none());
        let misspelt = unknown.filter_map(|(name, it)| {
            if let Some(why) = unenforced_limit(name) {
                return Some(format!("{}: {why}", it.origin));
            }
            let known = Scope::Cluster.keys().iter().map(|key| key.name);
            let Some(meant) = nearest(name, known.chain(OF_NODES))
                .filter(|it| *it != name.as_str() && is_typo(name, it))
            else {
                let is_security = name.split('.').any(|it| it == "ssl" || it == "sasl");
                let is_known = HARMLESS.iter().any(|it| name.contains(it));
                return (is_security && !is_known).then(|| format!("{} has no effect", it.origin));
            };
            Some(format!("{} has no effect; is {meant} meant?", it.origin))
        });
        let unresolved = self.unresolved.iter().map(|it| {
            format!(
                "{} has a placeholder that no config provider resolves",
                self.origin(it)
            )
        });
        removed.chain(misspelt).chain(unresolved).collect()
    }

    /// The value of a setting, which does not count as taken.
    pub fn peek(&self, name: &str) -> Option<&str> {
        self.given
            .get(&normalized(name))
            .map(|it| it.value.as_str())
    }

    pub fn take(&mut self, name: &str, used_as: &str) -> Option<String> {
        let given = self.given.get_mut(&normalized(name))?;
        given.outcome = Some(Outcome::Taken(used_as.to_owned()));
        Some(given.value.clone())
    }

    pub fn flag(&mut self, name: &str, used_as: &str) -> Result<Option<bool>, Refusal> {
        let value = self.take(name, used_as).map(|it| it.to_lowercase().parse());
        value
            .transpose()
            .map_err(|_| self.refuse(name, "must be true or false"))
    }

    pub fn ignore(&mut self, name: &str, why: &str) {
        if let Some(given) = self.given.get_mut(&normalized(name)) {
            given.outcome = Some(Outcome::NoEffect(why.to_owned()));
        }
    }

    /// The first of these names that is given, or else the first. The others have no effect.
    pub fn first_of<'n>(&mut self, names: &[&'n str]) -> &'n str {
        let given = names.iter().find(|it| self.peek(it).is_some());
        let first = given.unwrap_or(&names[0]);
        let why = format!("{} takes precedence", self.origin(first));
        for name in names.iter().filter(|it| *it != first) {
            if self
                .given
                .get(&normalized(name))
                .is_some_and(|it| it.outcome.is_none())
            {
                self.ignore(name, &why);
            }
        }
        first
    }

    pub fn names_below(&self, prefix: &str) -> Vec<String> {
        self.given
            .keys()
            .filter(|it| it.starts_with(prefix))
            .cloned()
            .collect()
    }

    /// The name by which a setting was given, or would be.
    pub fn origin(&self, name: &str) -> String {
        match (self.given.get(&normalized(name)), self.prefix) {
            (Some(given), _) => given.origin.clone(),
            (None, "") => name.to_owned(),
            (None, prefix) => format!("{prefix}{}", name.replace(['.', '-'], "_").to_uppercase()),
        }
    }

    pub fn refuse(&self, name: &str, message: impl Into<String>) -> Refusal {
        let mut message = message.into();
        if let Some((value, placeholder)) = self
            .peek(name)
            .zip(self.placeholders.get(&normalized(name)))
        {
            message = message.replace(
                &format!("'{value}'"),
                &format!("the value of '{placeholder}'"),
            );
        }
        Refusal::new(&self.origin(name), message)
    }

    /// Where the image whose variables these are has its volume. Outside an image, Kafka's default.
    pub fn image_data_dir(&self) -> PathBuf {
        let is_wurstmeister = ["advertised.host.name", "create.topics"]
            .iter()
            .any(|it| self.peek(it).is_some());
        let (volume, dir) = match self.prefix {
            "KAFKA_CFG_" => ("/bitnami/kafka", "/bitnami/kafka/data"),
            _ if self.given.is_empty() => ("/var/lib/ottla", "/var/lib/ottla"),
            _ if is_wurstmeister => ("/kafka", "/kafka/ottla"),
            _ => ("/var/lib/kafka/data", "/var/lib/kafka/data"),
        };
        PathBuf::from(if Path::new(volume).is_dir() {
            dir
        } else {
            "/tmp/kafka-logs"
        })
    }

    /// Accounts for the settings that were not taken. One that would protect something is refused.
    pub fn finish(
        &mut self,
        file: &ConfigFile,
        of_controllers: Protocol,
    ) -> Result<BTreeMap<String, Outcome>, Refusal> {
        let protocols = || {
            file.listeners
                .iter()
                .filter_map(|it| it.protocol)
                .chain([of_controllers])
        };
        let (has_tls, has_sasl) = (
            protocols().any(|it| it.has_tls()),
            protocols().any(|it| it.has_sasl()),
        );
        let empty = |origin: &String| (origin.clone(), Outcome::NoEffect("it is empty".to_owned()));
        let mut report: BTreeMap<_, _> = self.empty.keys().map(empty).collect();
        for (name, given) in std::mem::take(&mut self.given) {
            // After `listener.name.`, the name of the setting may begin at any dot.
            let is_own = name.starts_with("listener.name.");
            let tails = || {
                name.match_indices('.')
                    .filter(|_| is_own)
                    .map(|(at, _)| &name[at + 1..])
            };
            let is = |test: &dyn Fn(&str) -> bool| test(&name) || tails().any(test);
            let promises = |it: &str| {
                UNSUPPORTED.iter().any(|(name, idle)| {
                    it == *name
                        && !idle
                            .iter()
                            .any(|idle| idle.eq_ignore_ascii_case(&given.value))
                })
            };
            let protects = |it: &str| {
                // As in Kafka, a callback handler counts only with the prefix of its listener.
                has_tls && UNSUPPORTED_TLS.contains(&it)
                    || has_sasl && is_own && it == "sasl.server.callback.handler.class"
            };

            let is_refused = is(&promises) || is(&protects);
            if given.outcome.is_none() && is_refused {
                return Err(Refusal::new(
                    &given.origin,
                    "Ottla cannot honour this setting, and does not start without what it promises; remove it",
                ));
            }
            let why = NO_EFFECT
                .iter()
                .find(|(starts, _)| starts.iter().any(|it| name.starts_with(it)));
            let why = match name.starts_with("ssl.") || name.starts_with("sasl.") || is_own {
                true => "no listener needs it, or Kafka has no such setting",
                false => why.map_or("", |it| it.1),
            };
            let why = unenforced_limit(&name).unwrap_or_else(|| why.to_owned());
            report.insert(
                given.origin,
                given.outcome.unwrap_or(Outcome::NoEffect(why)),
            );
        }
        Ok(report)
    }
}
