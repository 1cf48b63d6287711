//! Translates Kafka's configuration, from `server.properties` and the variables of its images, into
//! that of a node. The result is checked like a file.

mod format;
mod jvm;
mod links;
mod listeners;
mod quorum;
mod sasl;
mod security;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use ottla_access::{AccessChange, Policy};
use ottla_controller::bootstrap::Bootstrap;
use ottla_model::TopicName;
use ottla_model::admin::CreateTopic;
use ottla_model::config::Scope;
use toml::Value;

pub use self::format::{Format, ScramUser};
pub use self::links::{LinkSasl, LinkSecurity, LinkSettings};
pub use self::settings::{Outcome, Sources};
use self::settings::{Refusal, Settings};
use super::file::{ConfigFile, NodeSection};
use super::{ConfigError, Endpoint, NodeConfig, Overrides, TokensSection, check};

/// What a node has only from Kafka's configuration.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct FromKafka {
    /// What became of each setting, under the name by which it was given.
    pub report: BTreeMap<String, Outcome>,
    pub warnings: Vec<String>,
    pub policy: Policy,
    /// Topics to create once the broker serves.
    pub topics: Vec<CreateTopic>,
    pub bootstrap: Bootstrap,
    /// Whether a new controller adds itself to the quorum.
    pub joins_by_itself: bool,
    /// The SCRAM credentials that a new cluster begins with.
    pub initial_users: Vec<AccessChange>,
    /// `None` if `[security]` protects the links.
    pub links: Option<LinkSettings>,
    /// The issuer of OAuth tokens.
    pub tokens: Option<TokensSection>,
    /// The address of the JMX exporter.
    pub exporter: Option<SocketAddr>,
    /// Settings that DescribeConfigs shows as they were given.
    pub described: Vec<(&'static str, String)>,
}

/// Kafka's numbers that a key of the file has in the same unit, with the range of that key.
const NUMBERS: [(&str, &str, i64, i64); 9] = [
    (
        "broker.heartbeat.interval.ms",
        "broker.beat_interval_ms",
        10,
        1_500,
    ),
    (
        "broker.session.timeout.ms",
        "controller.session_timeout_ms",
        3_000,
        600_000,
    ),
    (
        "log.cleaner.backoff.ms",
        "broker.compaction_check_interval_ms",
        100,
        86_400_000,
    ),
    (
        "log.cleaner.dedupe.buffer.size",
        "log.compaction_memory_bytes",
        64 << 10,
        16 << 30,
    ),
    (
        "log.retention.check.interval.ms",
        "broker.retention_check_interval_ms",
        100,
        86_400_000,
    ),
    ("max.connections", "limits.connections", 1, 1_000_000),
    (
        "producer.id.expiration.ms",
        "broker.producer_expiration_ms",
        1_000,
        i32::MAX as i64,
    ),
    (
        "replica.lag.time.max.ms",
        "broker.replica_lag_time_max_ms",
        500,
        600_000,
    ),
    (
        "sasl.server.max.receive.size",
        "limits.sasl_max_receive_bytes",
        1_024,
        16 << 20,
    ),
];

/// Kafka's defaults where Ottla's differ and an application would notice.
const DEFAULTS: [(&str, &str); 5] = [
    ("auto.create.topics.enable", "true"),
    ("balancer.enable", "false"),
    ("default.replication.factor", "1"),
    ("min.insync.replicas", "1"),
    ("transaction.state.log.min.isr", "2"),
];

const DESCRIBED: [&str; 6] = [
    "authorizer.class.name",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "inter.broker.listener.name",
    "super.users",
];

/// A century.
const NEVER_MS: &str = "3153600000000";

/// The translation in progress.
struct Translation {
    settings: Settings,
    file: ConfigFile,
    /// The setting of Kafka's that a key of the file comes from, for errors.
    origins: BTreeMap<String, String>,
    warnings: Vec<String>,
    has_ipv6: bool,
    warn: fn(&str),
    /// Its servers are filled in last.
    bootstrap: Bootstrap,
    /// `controller.quorum.bootstrap.servers`.
    servers: Vec<Endpoint>,
    tokens: Option<TokensSection>,
}

impl NodeConfig {
    /// The configuration that Kafka's settings stand for. Without any, it is a single node.
    pub fn from_kafka(sources: &Sources, overrides: Overrides) -> Result<NodeConfig, ConfigError> {
        translate(sources, overrides).map_err(|it| ConfigError::Kafka {
            name: it.name,
            message: it.message,
        })
    }
}

fn translate(sources: &Sources, overrides: Overrides) -> Result<NodeConfig, Refusal> {
    let mut it = Translation::new(sources)?;
    it.identity()?;
    let dir = it.data_dir(overrides)?;
    let format = it.format(&dir)?;
    let initial_users = format
        .users
        .iter()
        .map(ScramUser::change)
        .collect::<Result<_, _>>();
    let initial_users = initial_users.map_err(|it| Refusal::new("--add-scram", it))?;
    let topics = it.topics()?;
    it.quorum(&format, &topics)?;
    let listeners = it.listeners()?;
    let mut sasl = it.secure_listeners()?;
    it.cluster_settings()?;
    it.file_keys()?;
    let policy = it.acl_policy()?;
    it.check_tls_promises()?;
    it.tiered_storage()?;
    let links = it.links(&listeners)?;
    let exporter = it.exporter();
    let joins = it
        .settings
        .flag("controller.quorum.auto.join.enable", "controllers")?;
    let described = DESCRIBED.map(|name| Some((name, it.settings.peek(name)?.to_owned())));
    it.warnings.extend(it.settings.warnings());
    let report = it.settings.finish(&it.file, listeners.controllers)?;
    let mut config = check::check(&it.file, !it.servers.is_empty()).map_err(|problem| {
        let origin = it
            .origins
            .iter()
            .rev()
            .find(|(key, _)| problem.key.starts_with(*key));
        Refusal::new(
            origin.map_or(&problem.key, |(_, origin)| origin),
            problem.message,
        )
    })?;
    for listener in &mut config.listeners {
        if let (Some(security), Some(sasl)) = (&mut listener.security, sasl.remove(&listener.name))
        {
            (security.mechanisms, security.users) = (sasl.mechanisms, sasl.users);
            security.reauthentication_ms = sasl.reauthentication_ms;
        }
    }
    it.bootstrap.servers = it.servers.iter().map(crate::node::endpoint).collect();
    config.kafka = Some(FromKafka {
        bootstrap: it.bootstrap,
        joins_by_itself: joins.unwrap_or(false),
        initial_users,
        links,
        tokens: it.tokens,
        exporter,
        described: described.into_iter().flatten().collect(),
        report,
        warnings: it.warnings,
        policy,
        topics,
    });
    Ok(config)
}

impl Translation {
    fn new(sources: &Sources) -> Result<Translation, Refusal> {
        let node = NodeSection {
            cores: None,
            memory_bytes: None,
            id: 1,
            roles: Vec::new(),
            data_dir: None,
            rack: None,
        };
        Ok(Translation {
            settings: Settings::read(sources)?,
            file: ConfigFile::for_node(node),
            origins: BTreeMap::new(),
            warnings: Vec::new(),
            has_ipv6: sources.has_ipv6,
            warn: sources.warn.unwrap_or(|_| {}),
            bootstrap: Bootstrap::default(),
            servers: Vec::new(),
            tokens: None,
        })
    }

    /// Takes a setting for a key of the file.
    fn take(&mut self, name: &str, key: &str) -> Option<String> {
        let value = self.settings.take(name, key)?;
        self.origins
            .insert(key.to_owned(), self.settings.origin(name));
        Some(value)
    }

    fn data_dir(&mut self, overrides: Overrides) -> Result<PathBuf, Refusal> {
        const KEY: &str = "node.data_dir";
        if let Some(dir) = overrides.data_dir {
            self.file.node.data_dir = Some(dir.clone());
            return Ok(dir);
        }
        let name = self
            .settings
            .first_of(&["log.dirs", "log.dir", "metadata.log.dir"]);
        let given = self.take(name, KEY).unwrap_or_default();
        let mut dirs: Vec<_> = settings::list(&given).map(PathBuf::from).collect();
        if dirs.is_empty() {
            dirs.push(self.settings.image_data_dir());
        }
        if let Some(dir) = dirs.iter().find(|it| it.join("meta.properties").exists()) {
            return Err(self.settings.refuse(name, format!(
                "{} has the data of Apache Kafka, which Ottla cannot read; use an empty directory or volume",
                dir.display()
            )));
        }
        self.file.node.data_dir = dirs.first().cloned();
        if !given.is_empty() && self.has_broker() {
            let origin = self.settings.origin(name);
            self.origins.insert("log.dirs".to_owned(), origin);
            self.file.log.dirs = Some(dirs.clone());
        }
        Ok(dirs.swap_remove(0))
    }

    /// `name:partitions:replicas[:cleanup.policy]`, as `KAFKA_CREATE_TOPICS` has them.
    fn topics(&mut self) -> Result<Vec<CreateTopic>, Refusal> {
        const USE: &str = "topics that are created at the start";
        let given = self.settings.take("create.topics", USE).unwrap_or_default();
        self.settings.take("create.topics.separator", USE);
        let topic = |entry: &str| {
            let parts: Vec<_> = entry.split(':').collect();
            let policy = parts
                .get(3)
                .map(|it| ("cleanup.policy".to_owned(), (*it).to_owned()));
            let is_valid = policy
                .iter()
                .all(|(name, it)| Scope::Topic.check(name, it).is_ok());
            Some(CreateTopic {
                name: TopicName::new(parts[0])
                    .ok()
                    .filter(|_| is_valid && parts.len() <= 4)?,
                partitions: parts.get(1).map(|it| it.parse()).transpose().ok()?,
                replication_factor: parts.get(2).map(|it| it.parse()).transpose().ok()?,
                assignments: Vec::new(),
                configs: Vec::from_iter(policy),
                validate_only: false,
                request_id: None,
            })
        };
        let entries = given.split(|it: char| it == ',' || it == ';' || it.is_whitespace());
        let wrong = |entry| {
            self.settings.refuse(
                "create.topics",
                format!("'{entry}' is not name:partitions:replicas[:cleanup.policy]"),
            )
        };
        let entries = entries.filter(|it| !it.is_empty());
        entries
            .map(|entry| topic(entry).ok_or_else(|| wrong(entry)))
            .collect()
    }

    fn cluster_settings(&mut self) -> Result<(), Refusal> {
        let is_broker = self.has_broker();
        let mut set: BTreeMap<_, _> = DEFAULTS.map(|(name, it)| (name, it.to_owned())).into();
        if let Some(enabled) = self.settings.flag(
            "auto.leader.rebalance.enable",
            "auto.leader.rebalance.delay.ms",
        )? {
            set.extend((!enabled).then(|| ("auto.leader.rebalance.delay.ms", NEVER_MS.to_owned())));
        }
        for key in Scope::Cluster
            .keys()
            .iter()
            .filter(|it| !it.is_dynamic_only)
        {
            let Some(value) = self.settings.take(key.name, "a setting of the cluster") else {
                continue;
            };
            // Any negative retention keeps everything.
            let keeps_all = key.name.starts_with("log.retention.")
                && value.parse::<i64>().is_ok_and(i64::is_negative);
            let value = if keeps_all { "-1".to_owned() } else { value };
            let value = Scope::Cluster.check(key.name, &value).map_err(|_| {
                self.settings.refuse(
                    key.name,
                    format!("cannot be '{value}': expected {}", key.expected()),
                )
            })?;
            set.extend(key.has_effect.then(|| (key.name, value.to_owned())));
            if !is_broker {
                self.settings
                    .ignore(key.name, "it counts where brokers have it");
            } else if !key.has_effect {
                self.settings.ignore(key.name, key.why_no_effect());
            }
        }
        let set = set.into_iter().filter(|_| is_broker);
        self.file.cluster = set
            .map(|(name, value)| (name.to_owned(), value.into()))
            .collect();
        Ok(())
    }

    /// Kafka's plugins each have their own settings, so the store is named in Ottla's.
    fn tiered_storage(&mut self) -> Result<(), Refusal> {
        let name = "remote.log.storage.system.enable";
        let value = self.settings.take(name, "tiered_storage");
        match value.is_some_and(|it| !it.eq_ignore_ascii_case("false")) {
            true if self.file.tiered_storage.is_none() => {
                let message = "name the object store in ottla.tiered_storage.url";
                Err(self.settings.refuse(name, message.to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Kafka's numbers with a key in the file, and any key as `ottla.SECTION.KEY`.
    fn file_keys(&mut self) -> Result<(), Refusal> {
        let mut values = Vec::new();
        for (name, key, least, most) in NUMBERS {
            let Some(value) = self.take(name, key) else {
                continue;
            };
            let number: i64 = value.parse().map_err(|_| {
                self.settings
                    .refuse(name, format!("'{value}' is no whole number"))
            })?;
            let nearest = number.clamp(least, most);
            if nearest != number {
                self.settings.take(name, &format!("{key}, as {nearest}"));
            }
            values.push((key.to_owned(), Value::from(nearest)));
        }
        for name in self.settings.names_below("ottla.") {
            let path = name.trim_start_matches("ottla.");
            // The names of variables cannot tell an underscore from a dot.
            let path = path.replace("tiered.storage.", "tiered_storage.");
            let sections = if path.starts_with("security.tokens.") {
                2
            } else {
                1
            };
            let parts: Vec<_> = path
                .splitn(sections + 1, '.')
                .map(|it| it.replace('.', "_"))
                .collect();
            let key = parts.join(".");
            let text = self.take(&name, &key).unwrap_or_default();
            let value = text.parse().unwrap_or(Value::String(text));
            // The parser's message would quote the value, which has credentials.
            if key == "traces.headers" && !value.is_table() {
                return Err(self
                    .settings
                    .refuse(&name, "write a table, as { NAME = \"VALUE\" }"));
            }
            if key == "security.super_users" && !value.is_array() {
                return Err(self
                    .settings
                    .refuse(&name, "write a list, as [\"User:a\", \"User:b\"]"));
            }
            if key.starts_with("security.")
                && self.settings.peek("ottla.security.certificate").is_none()
            {
                let message = "needs the node's certificate in ottla.security.certificate, .key and .authorities; for ACLs without one, use authorizer.class.name and super.users";
                return Err(self.settings.refuse(&name, message));
            }
            values.push((key, value));
        }
        let invalid = |error: &dyn ToString| {
            Refusal::new("ottla.*", error.to_string().trim().replace('\n', " "))
        };
        let mut file = Value::try_from(&self.file).map_err(|it| invalid(&it))?;
        for (key, value) in values {
            let mut place = Some(&mut file);
            for part in key.split('.') {
                let table = place.and_then(Value::as_table_mut);
                place = table.map(|it| it.entry(part).or_insert(Value::Table(toml::Table::new())));
            }
            *place.ok_or_else(|| invalid(&format!("{key} is no key of a section")))? = value;
        }
        self.file = file.try_into().map_err(|it| invalid(&it))?;
        Ok(())
    }
}
